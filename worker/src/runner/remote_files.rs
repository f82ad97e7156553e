//! Attempts that read from or write to object stores and web servers.

use std::sync::Arc;

use vivat_engine::EngineError;
use vivat_failpoint::point;
use vivat_files::remote::Waiting;
use vivat_files::sink::objects::{ObjectOutput, Owner};
use vivat_shared::cause::FailureCause;
use vivat_shared::ids::{ClusterId, JobId};
use vivat_shared::job::is_url;
use vivat_shared::stage::part_suffix;

use super::commit::{OutputParts, writer};
use super::log::SlotContext;
use super::work::{Reduced, fault_of};
use super::{Fault, Runner};
use crate::fetched::Fetched;
use crate::held::Grant;

impl Runner {
    /// Opens an output for deleting. No attempt can stop that.
    fn objects_to_clean(&self, url: &str, cluster: ClusterId, job: JobId) -> Option<ObjectOutput> {
        let waiting = Waiting {
            runtime: self.runtime.clone(),
            stopped: Default::default(),
        };
        ObjectOutput::new(&self.stores, url, Owner { cluster, job }, waiting).ok()
    }

    /// Returns the handle that an attempt's thread uses to wait for remote calls.
    pub(super) fn waiting(&self, grant: &Grant) -> Waiting {
        Waiting {
            runtime: self.runtime.clone(),
            stopped: grant.stopped.clone(),
        }
    }

    /// Returns the output at a URL, after recording that this worker writes there.
    pub(super) fn objects(&self, grant: &Grant, url: &str) -> Result<ObjectOutput, Fault> {
        let job = grant.attempt.job();
        self.dir
            .remember_staging(job, url.as_ref())
            .map_err(self.storage("a note of the output"))?;
        let owner = Owner {
            cluster: grant.cluster,
            job,
        };
        let output = ObjectOutput::new(&self.stores, url, owner, self.waiting(grant))?;
        Ok(output.with_suffix(part_suffix(&grant.spec)))
    }

    pub(super) fn reduce_to_objects(
        &self,
        grant: &Arc<Grant>,
        fetched: Option<&Fetched>,
        url: &str,
        slot: &SlotContext,
    ) -> Result<Reduced, Fault> {
        let output = self.objects(grant, url)?;
        let mut part = output.part(grant.attempt)?;
        let failed = |cause| unless_stopped(grant, cause);
        let report = match self.reduce_into(&mut part, grant, fetched, slot)? {
            Err(EngineError::Output { source }) => return Err(failed(output.write_cause(&source))),
            report => report.map_err(|error| fault_of(grant, error))?,
        };
        part.finish()
            .map_err(|error| failed(output.cause(&error)))?;
        point("part-done").map_err(|error| failed(output.write_cause(&error)))?;
        Ok((report.output, Vec::new(), report.counters))
    }

    /// Writes the parts of the last round as the objects of the attempts that wrote them. Repeating
    /// this is safe, because the bytes are the same.
    pub(super) fn copy_to_objects(
        &self,
        grant: &Arc<Grant>,
        url: &str,
        output: OutputParts<'_>,
    ) -> Result<(), Fault> {
        let OutputParts { parts, blocks } = output;
        if blocks.is_empty() {
            return Ok(());
        }
        let output = self.objects(grant, url)?;
        for ((partition, part), blocks) in (0_u32..).zip(parts).zip(blocks) {
            let mut object = output.part(writer(grant, partition, part))?;
            let failed = |error: &std::io::Error| output.write_cause(error);
            self.copy_part(grant, part.output, blocks, &mut object, &failed)?;
            object
                .finish()
                .map_err(|error| unless_stopped(grant, output.cause(&error)))?;
        }
        Ok(())
    }

    /// Deletes an attempt's object in the background.
    pub(super) fn discard_object(&self, grant: &Grant, url: &str) {
        let attempt = grant.attempt;
        let Some(output) = self.objects_to_clean(url, grant.cluster, attempt.job()) else {
            return;
        };
        let output = output.with_suffix(part_suffix(&grant.spec));
        self.runtime.spawn(async move {
            if let Err(error) = output.discard(attempt).await {
                tracing::warn!(%attempt, error = %error, "cannot delete an attempt's object");
            }
        });
    }

    /// Deletes the leftover objects of ended jobs in the background. Errors are only logged.
    pub(crate) fn forget_objects(&self, jobs: &[JobId]) {
        let Some(cluster) = self.dir.cluster() else {
            return;
        };
        for &job in jobs {
            let Some(url) = self.dir.staging_of(job).filter(|url| is_url(url)) else {
                continue;
            };
            let Some(output) = self.objects_to_clean(&url, cluster, job) else {
                continue;
            };
            self.runtime.spawn(async move {
                if let Err(error) = output.forget().await {
                    tracing::warn!(job_id = %job, error = %error, "cannot delete a job's objects");
                }
            });
        }
    }
}

/// Converts the error of a remote call. If the attempt was told to stop, the error comes from the
/// cancelled wait and is not a failure.
pub(super) fn unless_stopped(grant: &Grant, cause: FailureCause) -> Fault {
    match grant.cancel.is_cancelled() {
        true => Fault::Stopped,
        false => Fault::Cause(cause),
    }
}
