//! Plans, stages and commits the result of a query that is a
//! [table of its own](vivat_shared::table_output).

use std::path::Path;
use std::sync::Arc;

use vivat_engine::{EngineError, NewFiles, Target, WholeFile};
use vivat_failpoint::point;
use vivat_files::output::delta::{
    CommitEnd, DeltaTable, Load, Place, VacuumRequest, only_new_inputs,
};
use vivat_files::output::objects::Objects;
use vivat_files::output::{AcceptedTask, Directory, Durability, Prepared};
use vivat_files::source::{OwnOutput, above_glob};
use vivat_shared::attempt::counters::REDUCE_OUTPUT_BYTES;
use vivat_shared::attempt::{CommittedPart, OutputIdentity};
use vivat_shared::cause::FailureCause;
use vivat_shared::compat;
use vivat_shared::details::{DiscardedPlan, FirstLoad, LoadFiles, LoadStart, WrittenFiles};
use vivat_shared::ids::{AttemptId, TaskId, TaskKind};
use vivat_shared::job::is_url;
use vivat_shared::limits::PLANS_DISCARDED_MAX;
use vivat_shared::query::{ONLY_NEW, PARTS_FORMAT, PROGRAM};
use vivat_shared::stage::ReplanReason;
use vivat_shared::table_output::TableOutput;

use super::inputs::Listed;
use super::output::{owner, tell_undeleted, unless_stopped};
use super::work::{Reduced, fault_of, step};
use super::{Fault, Runner, SlotContext};
use crate::held::Grant;

impl Runner {
    /// Returns the Delta table of the job's last step, if it has one.
    fn delta_table(&self, grant: &Grant) -> Result<Option<DeltaTable>, Fault> {
        let Some(last) = grant.spec.steps.last() else {
            return Ok(None);
        };
        let Some(output) = TableOutput::from_step(last).filter(|output| output.is_delta) else {
            return Ok(None);
        };
        let Some((path, display)) = super::rewritten::table_place(last, &grant.spec.output) else {
            return Err(refused(PARTS_FORMAT, "a dataset cannot be a Delta table"));
        };

        let place = if is_url(path) {
            let waiting = self.waiting(grant);
            Place::Objects(Objects::new(
                &self.stores(grant),
                path,
                owner(grant),
                waiting,
            )?)
        } else {
            self.rules.output(Path::new(path), display)?;
            let mut directory = Directory::new(Path::new(path), display, owner(grant))?;
            directory.durability = Durability::Synced;
            Place::Directory(directory)
        };
        let mut table = DeltaTable::new(place, &output, grant.spec.overwrite);
        table.is_embedded = self.dir.is_embedded();
        let own = OwnOutput::new(path, false);
        if !super::rewritten::reads_no_input(last)
            && grant.spec.inputs.iter().any(|input| own.is_named_by(input))
        {
            table.note_reading(outdated_rounds(grant).max());
        }
        Ok(Some(table))
    }

    /// Looks at the job's Delta table, if it has one. A vacuum is checked, but is no load.
    pub(super) fn inspect_table(&self, grant: &Grant) -> Result<Option<Load>, Fault> {
        self.refuse_nested_table(grant)
            .map_err(|cause| unless_stopped(grant, cause))?;
        let Some(table) = self.delta_table(grant)? else {
            return Ok(None);
        };
        let (is_retry, failed) = (grant.retries > 0, |cause| unless_stopped(grant, cause));
        if let Some(request) = VacuumRequest::from_spec(&grant.spec) {
            return table.check_vacuum(request).map(|()| None).map_err(failed);
        }
        grant.tell(&table.check_age(grant.details.get().filter(|_| is_retry))?);
        table.inspect(is_retry).map(Some).map_err(failed)
    }

    /// Notes what the commit will depend on. Only the plan of the first step passes that on.
    pub(super) fn begin_load(&self, grant: &Grant, load: Load) -> Result<Prepared, Fault> {
        let is_first = grant.attempt.task.round.step == 0;
        if is_first
            && let Some(start) = load
                .begin(|warning| grant.tell(&warning))
                .map_err(|cause| unless_stopped(grant, cause))?
        {
            grant.tell(&start);
        }
        Ok(Prepared {
            staging_is_new: true,
            ..Prepared::default()
        })
    }

    /// Takes the files that earlier loads have read out of the inputs that `--only-new` names.
    pub(super) fn keep_new_files(
        &self,
        grant: &Arc<Grant>,
        load: &mut Load,
        inputs: &mut [Listed],
    ) -> Result<(), Fault> {
        let step = step(grant)?;
        let only_new = only_new_inputs(step, inputs.len());
        if grant.spec.steps.len() > 1 && only_new.contains(&true) {
            return Err(refused(ONLY_NEW, "it needs a job of one step"));
        }
        let output = TableOutput::from_step(step).unwrap_or_default();
        let name = output.only_new.as_deref().unwrap_or_default();
        let (opener, failed) = (self.opener(grant), |error| fault_of(grant, error));

        let inputs = inputs.iter_mut().zip(only_new);
        for (input, _) in inputs.filter(|(_, is_only_new)| *is_only_new) {
            let place = input.pattern.as_ref().map_or("", |pattern| &pattern.path);
            // A folder is empty if its files were loaded and moved away, or if its name is wrong.
            if input.files.is_empty() && !load.files.has_loaded_below(above_glob(place)) {
                let path = input.display.clone();
                return Err(FailureCause::InputNotFound { path }.into());
            }
            let is_one_file = matches!(&input.files[..], [only] if only.file.path == place);
            load.files
                .open_source((name, place), is_one_file, &output.reload);

            for mut planned in std::mem::take(&mut input.files) {
                if grant.cancel.is_cancelled() {
                    return Err(Fault::Stopped);
                }
                let mut whole = WholeFile {
                    file: planned.file.clone(),
                    opener: opener.clone(),
                    result: None,
                };
                if load.files.is_new(&whole).map_err(failed)? {
                    if !is_url(&planned.file.path) {
                        self.sample(&mut planned.file)?;
                        whole.file.clone_from(&planned.file);
                    }
                    load.files.add(whole).map_err(failed)?;
                    input.files.push(planned);
                }
            }
        }

        grant.tell_all(&load.files.check_listing()?);
        if let Some(files) = load.target().files {
            grant.tell(&LoadFiles {
                new: files.new,
                loaded: files.loaded,
            });
        }
        if let Some(stale) = &load.stale_ledger {
            grant.tell(stale);
        }
        if load.is_first_of_old_table() {
            grant.tell(&FirstLoad {});
        }
        Ok(())
    }

    /// Runs a task of the last stage, and stages the files that it sends.
    pub(super) fn reduce_to_table(
        &self,
        grant: &Arc<Grant>,
        slot: &SlotContext,
    ) -> Result<Reduced, Fault> {
        let mut files = match self.delta_table(grant)? {
            Some(table) => table.table_files(grant.attempt),
            None => self.required_output(grant)?.table_files(grant.attempt),
        };
        let mut report = match self.reduce_into(&mut files, grant, None, slot)? {
            Err(EngineError::Output { source }) => {
                return Err(unless_stopped(grant, files.cause(&source)));
            }
            report => report.map_err(|error| fault_of(grant, error))?,
        };
        // A load without new files sends nothing, and leaves nothing.
        if report.output.bytes > 0 || self.delta_table(grant)?.is_none() {
            let (count, bytes) = files
                .finish()
                .map_err(|cause| unless_stopped(grant, cause))?;
            point("part-done").map_err(self.storage("a part"))?;
            report.output.bytes = bytes;
            report
                .counters
                .insert(REDUCE_OUTPUT_BYTES.to_owned(), bytes);
            grant.tell(&WrittenFiles { count });
        }
        Ok((report, Vec::new()))
    }

    /// Publishes the files of the accepted attempts.
    pub(super) fn commit_table(
        &self,
        grant: &Grant,
        output: &TableOutput,
        parts: &[CommittedPart],
        replaces: Option<&OutputIdentity>,
    ) -> Result<(), Fault> {
        let tasks = accepted_tasks(grant, parts);
        let committed = match self.delta_table(grant)? {
            Some(table) if let Some(request) = VacuumRequest::from_spec(&grant.spec) => {
                table.vacuum(request).map(|vacuumed| grant.tell(&vacuumed))
            }
            Some(table) => {
                let start = grant
                    .details
                    .get()
                    .or_else(|| replaces.map(compat::load_start));
                match start.map(|start| table.commit(start, &tasks)) {
                    None => Ok(()),
                    Some(Ok(CommitEnd::Done(details))) => {
                        grant.tell_all(&details);
                        Ok(())
                    }
                    Some(Ok(CommitEnd::Outdated(_))) if may_plan_again(grant) => {
                        return Err(Fault::Outdated(ReplanReason::TableChanged));
                    }
                    Some(Ok(CommitEnd::Outdated(cause)) | Err(cause)) => Err(cause),
                }
            }
            None => {
                let place = self.required_output(grant)?;
                place
                    .commit_table(replaces, &tasks, &output.partition_by)
                    .inspect(|()| tell_undeleted(grant, &place))
            }
        };
        committed.map_err(|cause| unless_stopped(grant, cause))
    }
}

/// Returns the rounds since the last retry whose commits have asked for a new plan.
fn outdated_rounds(grant: &Grant) -> impl Iterator<Item = u32> {
    grant
        .details
        .all::<DiscardedPlan>()
        .filter(|plan| plan.retries == grant.retries)
        .filter(|plan| plan.replan_reason() == ReplanReason::TableChanged)
        .map(|plan| plan.round)
}

/// Masters plan only the last step again, and only at a level at which they keep details.
fn may_plan_again(grant: &Grant) -> bool {
    grant.spec.steps.len() == 1
        && grant.details.get::<LoadStart>().is_some()
        && outdated_rounds(grant).count() < PLANS_DISCARDED_MAX
}

/// Returns the target of a job without a load. A vacuum's query has no files, so it does not run.
pub(super) fn first_target(grant: &Grant) -> Target {
    Target {
        files: VacuumRequest::from_spec(&grant.spec).map(|_| NewFiles::default()),
        ..Target::default()
    }
}

/// Returns the attempts whose files a commit publishes.
fn accepted_tasks(grant: &Grant, parts: &[CommittedPart]) -> Vec<AcceptedTask> {
    let accepted = |(index, part): (u32, &CommittedPart)| AcceptedTask {
        attempt: AttemptId {
            task: TaskId {
                round: grant.attempt.task.round,
                kind: TaskKind::Reduce,
                index,
            },
            number: part.attempt,
        },
        bytes: part.output.bytes,
    };
    (0..).zip(parts).map(accepted).collect()
}

fn refused(parameter: &str, detail: &str) -> Fault {
    Fault::Cause(FailureCause::InvalidParameter {
        program: PROGRAM.to_owned(),
        parameter: parameter.to_owned(),
        detail: detail.to_owned(),
    })
}
