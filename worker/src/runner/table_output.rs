//! Plans, stages and commits the result of a query that is a
//! [table of its own](vivat_shared::table_output).

use std::path::Path;
use std::sync::Arc;

use vivat_engine::{EngineError, WholeFile};
use vivat_failpoint::point;
use vivat_files::output::delta::{DeltaTable, Load, Place, only_new_inputs};
use vivat_files::output::objects::Objects;
use vivat_files::output::{AcceptedTask, Directory, Durability, Prepared};
use vivat_files::source::above_glob;
use vivat_shared::attempt::counters::REDUCE_OUTPUT_BYTES;
use vivat_shared::attempt::{CommittedPart, OutputIdentity};
use vivat_shared::cause::FailureCause;
use vivat_shared::compat;
use vivat_shared::details::{FirstLoad, LoadFiles, WrittenFiles};
use vivat_shared::ids::{AttemptId, TaskId, TaskKind};
use vivat_shared::job::{OutputLocation, is_url};
use vivat_shared::query::{ONLY_NEW, PARTS_FORMAT, PROGRAM};
use vivat_shared::table_output::{TableOutput, explained_table};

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
        let (path, display) = match (explained_table(last), &grant.spec.output) {
            (Some(place), _) => (place, place),
            (None, OutputLocation::Objects { url }) => (url.as_str(), url.as_str()),
            (None, OutputLocation::Directory { path, display, .. }) => (&**path, &**display),
            (None, OutputLocation::Dataset { .. }) => {
                return Err(refused(PARTS_FORMAT, "a dataset cannot be a Delta table"));
            }
        };

        let place = if is_url(path) {
            let waiting = self.waiting(grant);
            Place::Objects(Objects::new(&self.stores, path, owner(grant), waiting)?)
        } else {
            self.rules.output(Path::new(path), display)?;
            let mut directory = Directory::new(Path::new(path), display, owner(grant))?;
            directory.durability = Durability::Synced;
            Place::Directory(directory)
        };
        Ok(Some(DeltaTable::new(place, &output, grant.spec.overwrite)))
    }

    /// Looks at the job's Delta table, if it has one.
    pub(super) fn inspect_table(&self, grant: &Grant) -> Result<Option<Load>, Fault> {
        self.refuse_nested_table(grant)
            .map_err(|cause| unless_stopped(grant, cause))?;
        let inspect = |table: DeltaTable| table.inspect(grant.retries > 0);
        let load = self.delta_table(grant)?.map(inspect).transpose();
        load.map_err(|cause| unless_stopped(grant, cause))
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
        let inputs = inputs.iter_mut().zip(only_new);
        for (input, _) in inputs.filter(|(_, is_only_new)| *is_only_new) {
            let place = input.pattern.as_ref().map_or("", |pattern| &pattern.path);
            // A folder is empty if its files were loaded and moved away, or if its name is wrong.
            if input.files.is_empty() && !load.has_loaded_below(above_glob(place)) {
                let path = input.display.clone();
                return Err(FailureCause::InputNotFound { path }.into());
            }
            for mut planned in std::mem::take(&mut input.files) {
                if grant.cancel.is_cancelled() {
                    return Err(Fault::Stopped);
                }
                let whole = || WholeFile {
                    file: planned.file.clone(),
                    opener: self.opener(grant),
                    result: None,
                };
                // An empty file waits for a later load, because its writer may only have begun.
                if load.is_new(&planned.file)? && !whole().is_empty() {
                    if !is_url(&planned.file.path) {
                        self.sample(&mut planned.file)?;
                    }
                    load.add(&planned.file)?;
                    input.files.push(planned);
                }
            }
        }

        if let Some(files) = load.target().files {
            grant.tell(&LoadFiles {
                new: files.new,
                loaded: files.loaded,
            });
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
            Some(table) => {
                let start = grant
                    .details
                    .get()
                    .or_else(|| replaces.map(compat::load_start));
                start.map_or(Ok(()), |start| table.commit(start, &tasks))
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
