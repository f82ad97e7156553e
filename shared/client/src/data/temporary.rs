//! Marks the datasets that the cluster removes by itself.

use tonic::Code;
use vivat_proto::v1;
use vivat_proto::v1::mark_temporary_request::What;
use vivat_shared::ids::{DatasetId, JobId};

use crate::error::ClientError;
use crate::leader::LeaderClient;
use crate::services::Data;

impl LeaderClient {
    /// Marks a dataset as an upload: it goes when the jobs that read it have succeeded or are
    /// forgotten. Until a job reads it, repeat the call within [`super::Opened::idle_ms`]. Returns
    /// false if the masters are too old for that.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. The leader may refuse with `UnknownDataset`.
    pub async fn mark_upload(&self, dataset: DatasetId) -> Result<bool, ClientError> {
        self.mark(What::Upload(dataset.0)).await
    }

    /// Sets whether a job's result is removed after three days. Older masters keep it.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. The leader may refuse with `UnknownJob`.
    pub async fn mark_result(&self, job: JobId, is_temporary: bool) -> Result<(), ClientError> {
        let what = if is_temporary {
            What::FetchedJob
        } else {
            What::KeptJob
        };
        self.mark(what(job.0)).await.map(drop)
    }

    async fn mark(&self, what: What) -> Result<bool, ClientError> {
        let request = v1::MarkTemporaryRequest { what: Some(what) };
        let answer = self.ask(Data::mark_temporary, request).await;
        match answer.map_err(|error| error.or_too_old("has no temporary datasets")) {
            Ok(_) => Ok(true),
            Err(error) if error.is_refused_with(Code::FailedPrecondition) => Ok(false),
            Err(error) => Err(error),
        }
    }
}
