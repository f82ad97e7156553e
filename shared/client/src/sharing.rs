//! Requests to the leader about who else may read and change datasets and jobs.

use vivat_proto::convert::view::{changers_to_wire, shared_to_wire};
use vivat_proto::v1;
use vivat_shared::ids::JobId;
use vivat_shared::sharing::SharedWith;

use crate::error::ClientError;
use crate::leader::LeaderClient;
use crate::services::{Data, Jobs};

/// What leaders of release 0.1.0 lack.
const LACK: &str = "cannot share anything";

impl LeaderClient {
    /// Sets who else may read a dataset, and who may change it. `None` ends the sharing.
    /// Idempotent.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. The leader may refuse with `UnknownDataset`,
    /// `NotAllowed` or `InvalidSpec`, or because a master is too old.
    pub async fn share_dataset(
        &self,
        name: &str,
        with: Option<&SharedWith>,
    ) -> Result<(), ClientError> {
        let message = v1::ShareDatasetRequest {
            name: name.to_owned(),
            shared_with: shared_to_wire(with),
            may_change: changers_to_wire(with),
        };
        self.ask(Data::share_dataset, message)
            .await
            .map_err(|error| error.or_too_old(LACK))?;
        Ok(())
    }

    /// Sets who else may see a job, its logs and the datasets that it writes, and who may cancel
    /// and retry it. `None` ends the sharing. Idempotent.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::share_dataset`], with `UnknownJob` instead of `UnknownDataset`.
    pub async fn share_job(
        &self,
        job: JobId,
        with: Option<&SharedWith>,
    ) -> Result<(), ClientError> {
        let message = v1::ShareJobRequest {
            job: job.0,
            shared_with: shared_to_wire(with),
            may_change: changers_to_wire(with),
        };
        self.ask(Jobs::share_job, message)
            .await
            .map_err(|error| error.or_too_old(LACK))?;
        Ok(())
    }
}
