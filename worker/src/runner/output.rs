//! Opens the output of an attempt's job, and stages its part there.

use std::io;
use std::sync::Arc;

use vivat_engine::EngineError;
use vivat_failpoint::point;
use vivat_files::output::objects::Objects;
use vivat_files::output::{Directory, Durability, Layout, Output, Owner, Part, Prepared};
use vivat_files::remote::Waiting;
use vivat_ground::Threads;
use vivat_shared::cause::FailureCause;
use vivat_shared::details::{NotedResult, UnguardedOutput};
use vivat_shared::ids::JobId;
use vivat_shared::job::{OutputLocation, is_url};
use vivat_shared::table_output::TableOutput;
use vivat_shared::task_settings::names_results;

use super::log::SlotContext;
use super::work::{Reduced, fault_of, step};
use super::{Fault, Runner};
use crate::fetched::Fetched;
use crate::held::Grant;

impl Runner {
    /// Returns the handle that an attempt's thread uses to wait for remote calls.
    pub(super) fn waiting(&self, grant: &Grant) -> Waiting {
        Waiting {
            runtime: self.runtime.clone(),
            stopped: grant.stopped.clone(),
        }
    }

    /// Returns the job's output, after recording that this worker writes there. A dataset has none.
    pub(super) fn output(&self, grant: &Grant) -> Result<Option<Output>, Fault> {
        let (owner, layout) = (owner(grant), Layout::from_spec(&grant.spec));
        let (staging, output) = match &grant.spec.output {
            OutputLocation::Dataset { .. } => return Ok(None),
            // Nothing is staged beside a Delta table, and no worker may clean up inside it.
            _ if TableOutput::from_spec(&grant.spec).is_some_and(|table| table.is_delta) => {
                return Ok(None);
            }
            OutputLocation::Objects { url } => {
                let stores = self.stores(grant);
                let objects = Objects::new(&stores, url, owner, self.waiting(grant))?;
                let output = Output::from_objects(objects, layout);
                if vivat_shared::secrets::are_named(&grant.spec) {
                    self.dir.remember_job(owner.job);
                    let place = (url.clone(), stores);
                    self.secret_outputs.lock().insert(owner.job, place);
                    return Ok(Some(output));
                }
                (url.into(), output)
            }
            OutputLocation::Directory { path, display, .. } => {
                let mut directory = Directory::new(path.as_ref(), display, owner)?;
                self.rules.output(path.as_ref(), display)?;
                directory.durability = match self.dir.threads() {
                    _ if self.dir.is_temporary(path.as_ref()) => Durability::Temporary,
                    Threads::Own => Durability::SyncedEarly,
                    Threads::Callers => Durability::Synced,
                };
                (
                    directory.staging(),
                    Output::from_directory(directory, layout),
                )
            }
        };
        self.dir
            .remember_staging(owner.job, &staging)
            .map_err(self.storage("a note of the output"))?;
        Ok(Some(output))
    }

    /// Like [`Self::output`], for work that masters grant only if the result is no dataset.
    pub(super) fn required_output(&self, grant: &Grant) -> Result<Output, Fault> {
        let detail = "the job's output is a dataset, but its task names none".to_owned();
        Ok(self
            .output(grant)?
            .ok_or(FailureCause::Internal { detail })?)
    }

    /// Checks that the job may write its output. For a dataset, the log decides that.
    pub(super) fn prepare_output(&self, grant: &Grant) -> Result<Prepared, Fault> {
        if TableOutput::from_spec(&grant.spec).is_some()
            && let Some(load) = self.inspect_table(grant)?
        {
            return self.begin_load(grant, load);
        }
        let Some(output) = self.output(grant)? else {
            return Ok(Prepared::default());
        };
        let prepared = output.prepare(grant.spec.overwrite);
        let prepared = prepared.map_err(|cause| unless_stopped(grant, cause))?;
        check_first_result(grant, &prepared).inspect_err(|_| output.abandon())?;
        Ok(prepared)
    }

    pub(super) fn reduce_to_output(
        &self,
        grant: &Arc<Grant>,
        fetched: Option<&Fetched>,
        slot: &SlotContext,
    ) -> Result<Reduced, Fault> {
        if TableOutput::from_spec(&grant.spec).is_some() {
            return self.reduce_to_table(grant, slot);
        }
        let output = self.required_output(grant)?;
        let failed = |error: io::Error| unless_stopped(grant, output.cause(&error));
        let run = |part: &mut dyn io::Write| match self.reduce_into(part, grant, fetched, slot)? {
            Err(EngineError::Output { source }) => Err(failed(source)),
            report => report.map_err(|error| fault_of(grant, error)),
        };
        let report = if names_results(step(grant)?) {
            // Its pending files and its journal are all that such a task writes.
            run(&mut io::sink())?
        } else {
            let mut part = output.create_part(part_of(grant))?;
            let report = run(&mut part)?;
            part.finish()
                .and_then(|_| point("part-done"))
                .map_err(failed)?;
            report
        };
        // Older masters hear no details of commits, or of plans of maps. So the first task tells.
        if grant.attempt.task.index == 0 && !output.detects_rivals() {
            grant.tell(&UnguardedOutput {});
        }
        Ok((report, Vec::new()))
    }

    /// Deletes an attempt's part. Blocks of a dataset go after the next report of all blocks.
    pub(super) fn discard_part(&self, grant: &Grant) {
        let (layout, waiting) = (Layout::from_spec(&grant.spec), self.waiting(grant));
        let output = Output::new(
            &grant.spec.output,
            owner(grant),
            layout,
            &self.stores(grant),
            waiting,
        );
        if let Ok(Some(output)) = output {
            output.discard_part(part_of(grant));
        }
    }

    /// Returns a future that deletes the leftover objects of ended jobs. Errors are only logged.
    pub(crate) fn forget_objects(&self, jobs: &[JobId]) -> impl Future<Output = ()> + use<> {
        let open = |&job: &JobId| {
            let (url, stores) = self.secret_outputs.lock().remove(&job).or_else(|| {
                let url = self.dir.staging_of(job).filter(|url| is_url(url))?;
                Some((url, self.stores.clone()))
            })?;
            let waiting = Waiting {
                runtime: self.runtime.clone(),
                stopped: Default::default(),
            };
            let cluster = self.dir.cluster()?;
            let objects = Objects::new(&stores, &url, Owner { cluster, job }, waiting);
            if let Err(error) = &objects {
                tracing::warn!(job_id = %job, error = %error, "cannot delete a job's objects");
            }
            Some((job, objects.ok()?))
        };
        let outputs: Vec<_> = jobs.iter().filter_map(open).collect();
        async move {
            for (job, objects) in outputs {
                if let Err(error) = objects.delete_unlisted_parts().await {
                    tracing::warn!(job_id = %job, error = %error, "cannot delete a job's objects");
                }
            }
        }
    }
}

/// Refuses a result that has appeared since the job's first plan. Masters give the commit what the
/// latest plan of the first step has found, also after a survey or a discarded plan.
fn check_first_result(grant: &Grant, prepared: &Prepared) -> Result<(), FailureCause> {
    if !grant.spec.overwrite || grant.attempt.task.round.step > 0 {
        return Ok(());
    }
    let found = prepared
        .replaces
        .as_ref()
        .filter(|_| prepared.contents.result.is_some());
    let now = NotedResult {
        retries: grant.retries,
        hash: found.map(|identity| identity.device ^ identity.inode),
    };
    if let Some(first) = grant.details.get::<NotedResult>()
        && first.retries == now.retries
        && now.hash.is_some()
        && first.hash != now.hash
    {
        let place = grant.spec.output.display(grant.attempt.job());
        return Err(FailureCause::output_conflict(
            &place,
            "another job has written it while this one ran",
        ));
    }
    grant.tell(&now);
    Ok(())
}

pub(super) fn owner(grant: &Grant) -> Owner {
    Owner {
        cluster: grant.cluster,
        job: grant.attempt.job(),
    }
}

/// Tells the user what a commit has had to leave beside its result.
pub(super) fn tell_undeleted(grant: &Grant, output: &Output) {
    if let Some(files) = output.undeleted() {
        grant.tell(&files);
    }
}

fn part_of(grant: &Grant) -> Part {
    Part {
        partition: grant.attempt.task.index,
        attempt: grant.attempt.number,
        copied_by: None,
    }
}

/// Converts the error of a remote call. If the attempt was told to stop, the error comes from the
/// cancelled wait and is not a failure.
pub(super) fn unless_stopped(grant: &Grant, cause: FailureCause) -> Fault {
    if grant.cancel.is_cancelled() {
        Fault::Stopped
    } else {
        Fault::Cause(cause)
    }
}
