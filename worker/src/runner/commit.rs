//! Collects what the accepted attempts of a job have staged, and commits it.
//!
//! A step with a close writes its parts to datasets. Then the commit first copies the last round's
//! parts out of their blocks.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use vivat_files::output::{Contents, NewResult, Output, Part};
use vivat_files::results::Journal;
use vivat_shared::attempt::{CommittedPart, Outcome, OutputIdentity};
use vivat_shared::cause::FailureCause;
use vivat_shared::dataset::LocatedBlock;
use vivat_shared::ids::{AttemptId, TaskId, TaskKind};
use vivat_shared::table_output::TableOutput;
use vivat_shared::task_settings::writes_files;

use super::output::{owner, unless_stopped};
use super::{Fault, Runner};
use crate::held::Grant;

/// The parts of a job's output, and the blocks of each. `blocks` is empty if the reduces wrote the
/// parts to the output location themselves.
#[derive(Clone, Copy)]
pub(super) struct OutputParts<'c> {
    pub(super) parts: &'c [CommittedPart],
    pub(super) blocks: &'c [Vec<LocatedBlock>],
}

impl Runner {
    pub(super) fn commit(
        &self,
        grant: &Arc<Grant>,
        OutputParts { parts, blocks }: OutputParts<'_>,
        replaces: Option<&OutputIdentity>,
    ) -> Result<Outcome, Fault> {
        if let Some(table) = TableOutput::from_spec(&grant.spec) {
            self.commit_table(grant, &table, parts, replaces)?;
            return Ok(Outcome::Committed);
        }
        let output = self.required_output(grant)?;
        let failed = |cause| unless_stopped(grant, cause);
        let copied_by = (!blocks.is_empty()).then_some(grant.attempt.number);
        if copied_by.is_some() && !output.is_committed().map_err(failed)? {
            for ((partition, part), blocks) in (0..).zip(parts).zip(blocks) {
                let attempt = part.attempt;
                let mut copy = output.create_part(Part {
                    partition,
                    attempt,
                    copied_by,
                })?;
                let unwritten = |error: &io::Error| output.cause(error);
                self.copy_part(grant, part.output, blocks, &mut copy, &unwritten)?;
                copy.finish().map_err(|error| failed(unwritten(&error)))?;
            }
        }
        let collect = |contents: &Contents| {
            let has_files = writes_files(&grant.spec);
            let mut journal = if has_files && grant.spec.steps.len() == 1 {
                Journal::default()
            } else {
                failed_inputs(&output, contents, grant)?
            };
            let mut has_all_failed = journal.has_no_success && journal.has_only_failures();
            if has_files {
                add_accepted(&mut journal, &output, grant, parts)?;
                has_all_failed |= journal.has_only_failures();
            }
            Ok(NewResult {
                parts: if has_files { &[] } else { parts },
                copied_by,
                journal,
                spec: Some(&grant.spec),
                has_all_failed,
            })
        };
        output.commit(replaces, collect).map_err(failed)?;
        super::output::tell_undeleted(grant, &output);
        Ok(Outcome::Committed)
    }
}

/// Adds the records in the journals of the accepted attempts.
fn add_accepted(
    all: &mut Journal,
    output: &Output,
    grant: &Grant,
    parts: &[CommittedPart],
) -> Result<(), FailureCause> {
    let mut keys = Vec::new();
    for (index, part) in (0..).zip(parts) {
        let task = TaskId {
            round: grant.attempt.task.round,
            kind: TaskKind::Reduce,
            index,
        };
        keys.push(owner(grant).journal_key(AttemptId {
            task,
            number: part.attempt,
        }));
    }

    for ((part, key), journal) in parts.iter().zip(&keys).zip(output.read_journals(&keys)?) {
        if journal.inputs.len() as u64 != part.output.records {
            return Err(output.cause(&io::Error::other(format!("{key} is missing or damaged"))));
        }
        all.inputs.extend(journal.inputs);
    }
    Ok(())
}

/// Returns the failed inputs of a first step that has written parts. The commit is not told which
/// attempts of an earlier step were accepted, so it takes the last one of each task that ended.
fn failed_inputs(
    output: &Output,
    contents: &Contents,
    grant: &Grant,
) -> Result<Journal, FailureCause> {
    let first_step = owner(grant).pending_prefix() + "00.";
    let last_of_each_task: BTreeMap<_, _> = contents
        .journals()
        .into_iter()
        .filter(|key| key.starts_with(&first_step))
        .map(|key| (key.rsplit_once('-').map(|(task, _attempt)| task), key))
        .collect();
    let mut all = Journal {
        has_no_success: true,
        ..Journal::default()
    };
    let keys: Vec<String> = last_of_each_task.into_values().map(str::to_owned).collect();
    for journal in output.read_journals(&keys)? {
        all.has_no_success &= journal.has_no_success;
        all.inputs.extend(journal.inputs);
    }
    Ok(all)
}
