//! Collects what the accepted attempts of a job have staged, and commits it.
//!
//! A step with a close writes its parts to datasets. Then the commit first copies the last round's
//! parts out of their blocks.

use std::collections::BTreeMap;
use std::io::{self, Write};

use vivat_files::output::{Contents, NewResult, Output, Part};
use vivat_files::results::Journal;
use vivat_shared::attempt::{CommittedPart, Outcome, OutputIdentity, PartOutput};
use vivat_shared::cause::FailureCause;
use vivat_shared::dataset::LocatedBlock;
use vivat_shared::ids::{AttemptId, TaskId, TaskKind};
use vivat_shared::limits::STREAM_CHUNK_BYTES;
use vivat_shared::table_output::TableOutput;
use vivat_shared::task_settings::writes_files;

use super::commit_table::commit_table;
use crate::attempt::broadcast::blocks_fault;
use crate::attempt::opener::block_reader;
use crate::attempt::{Attempt, Fault};
use crate::outputs::output_owner;
use crate::outputs::place::{required_output, tell_undeleted};

/// Publishes the parts of the accepted attempts. `blocks` has the blocks of each part, and is empty
/// if the tasks have written their parts to the output themselves.
pub(crate) fn run(
    attempt: &Attempt<'_>,
    parts: &[CommittedPart],
    blocks: &[Vec<LocatedBlock>],
    replaces: Option<&OutputIdentity>,
) -> Result<Outcome, Fault> {
    if let Some(table) = TableOutput::from_spec(attempt.spec) {
        commit_table(attempt, &table, parts, replaces)?;
        return Ok(Outcome::Committed);
    }
    let output = required_output(attempt)?;
    let failed = |cause| attempt.unless_stopped(cause);
    let copied_by = (!blocks.is_empty()).then_some(attempt.id.number);
    if copied_by.is_some() && !output.is_committed().map_err(failed)? {
        for ((partition, part), blocks) in (0..).zip(parts).zip(blocks) {
            let mut copy = output.create_part(Part {
                partition,
                attempt: part.attempt,
                copied_by,
            })?;
            let unwritten = |error: &io::Error| output.cause(error);
            copy_part(attempt, part.output, blocks, &mut copy, &unwritten)?;
            copy.finish().map_err(|error| failed(unwritten(&error)))?;
        }
    }
    let collect = |contents: &Contents| {
        let has_files = writes_files(attempt.spec);
        let mut journal = if has_files && attempt.spec.steps.len() == 1 {
            Journal::default()
        } else {
            failed_inputs(&output, contents, attempt)?
        };
        let mut has_all_failed = journal.has_no_success && journal.has_only_failures();
        if has_files {
            add_accepted(&mut journal, &output, attempt, parts)?;
            has_all_failed |= journal.has_only_failures();
        }
        Ok(NewResult {
            parts: if has_files { &[] } else { parts },
            copied_by,
            journal,
            spec: Some(attempt.spec),
            has_all_failed,
        })
    };
    output.commit(replaces, collect).map_err(failed)?;
    tell_undeleted(attempt, &output);
    Ok(Outcome::Committed)
}

/// Adds the records in the journals of the accepted attempts.
fn add_accepted(
    all: &mut Journal,
    output: &Output,
    attempt: &Attempt<'_>,
    parts: &[CommittedPart],
) -> Result<(), FailureCause> {
    let mut keys = Vec::new();
    for (index, part) in (0..).zip(parts) {
        let task = TaskId {
            round: attempt.id.task.round,
            kind: TaskKind::Reduce,
            index,
        };
        keys.push(output_owner(attempt.grant).journal_key(AttemptId {
            task,
            number: part.attempt,
        }));
    }

    for ((part, key), journal) in parts.iter().zip(&keys).zip(output.read_journals(&keys)?) {
        if journal.inputs.len() as u64 != part.output.records {
            return Err(output.cause(&io::Error::other(format!("{key} is missing or damaged"))));
        }
        all.append(journal);
    }
    Ok(())
}

/// Returns the failed inputs of a first step that has written parts. The commit is not told which
/// attempts of an earlier step were accepted, so it takes the last one of each task that ended.
fn failed_inputs(
    output: &Output,
    contents: &Contents,
    attempt: &Attempt<'_>,
) -> Result<Journal, FailureCause> {
    let first_step = output_owner(attempt.grant).pending_prefix() + "00.";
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

/// Copies a part of a round from its blocks to the job's output.
fn copy_part(
    attempt: &Attempt<'_>,
    part: PartOutput,
    blocks: &[LocatedBlock],
    out: &mut dyn Write,
    failed: &dyn Fn(&io::Error) -> FailureCause,
) -> Result<(), Fault> {
    const WHAT: &str = "a part of the last round";
    let mut reader =
        block_reader(attempt, part.bytes, blocks).map_err(|error| blocks_fault(WHAT, error))?;
    let mut at = 0;
    let mut crc32c = 0;
    let mut piece = vec![0; STREAM_CHUNK_BYTES];
    while at < part.bytes {
        let read = reader
            .read_at(&mut piece, at)
            .map_err(|error| blocks_fault(WHAT, error))?;
        if read == 0 {
            break;
        }
        at += read as u64;
        crc32c = crc32c::crc32c_append(crc32c, &piece[..read]);
        out.write_all(&piece[..read])
            .map_err(|error| failed(&error))?;
    }
    if (at, crc32c) != (part.bytes, part.crc32c) {
        return Err(FailureCause::Storage {
            detail: format!("{WHAT} is not what its reduce wrote"),
        }
        .into());
    }
    Ok(())
}
