//! Identifies who sent a request, and checks whether the caller may have what it asks for.

use tonic::{Request, Status};
use vivat_core::command::Rejection;
use vivat_core::command::not_yours;
use vivat_core::{LivenessView, State};
use vivat_proto::error::required;
use vivat_proto::v1;
use vivat_shared::caller::Caller;
use vivat_shared::ids::{JobId, WorkerEpoch};

use super::Services;

/// Returns the sender of a request and its message.
pub(super) fn opened<T>(request: Request<T>) -> Result<(Caller, T), Status> {
    let caller = vivat_ground::caller(request.extensions())?;
    Ok((caller, request.into_inner()))
}

impl Services {
    /// Reads a job's state with a linearizable read. Returns an error if the caller may not see the
    /// job.
    pub(super) async fn read_job<T>(
        &self,
        caller: &Caller,
        job: JobId,
        read: impl FnOnce(&State, &LivenessView) -> Option<T>,
    ) -> Result<T, Status> {
        let found = self
            .leader()?
            .read_decided(|state, liveness| {
                let known = state.job(job).ok_or(Rejection::UnknownJob(job))?;
                if !state.may_see(caller, known) {
                    return Err(not_yours(job));
                }
                read(state, liveness).ok_or(Rejection::UnknownJob(job))
            })
            .await
            .map_err(|error| self.status(error))?;
        found.map_err(|rejection| self.status(rejection.into()))
    }

    /// Returns the worker on whose behalf a call is made. The caller must have that worker's name.
    /// The name is fixed when the worker registers and never changes, so this replica's state is
    /// enough, and reports need not carry a name into the log.
    pub(super) fn calling_worker(
        &self,
        caller: &Caller,
        worker: Option<v1::WorkerEpoch>,
    ) -> Result<WorkerEpoch, Status> {
        let worker: WorkerEpoch = required(worker, "worker")?.into();
        let Caller::Known(identity) = caller else {
            return Ok(worker);
        };
        let is_its_name = self.raft.read(|state| {
            // An unknown worker passes here. It is told later to register again.
            let known = state.worker(worker.worker);
            known.is_none_or(|known| known.name.as_ref() == Some(&identity.name))
        });
        if is_its_name {
            return Ok(worker);
        }
        Err(self.status(not_yours(worker.worker).into()))
    }
}
