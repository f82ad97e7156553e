//! Reads what running attempts have written to standard error so far.
//!
//! A log is stored when its attempt ends. Until then only the attempt's worker has it. The worker
//! serves the log's tail as if it were a block. The caller needs the same ticket as for the stored
//! logs of the job.

use std::time::Duration;

use bytes::Bytes;
use tonic::{Response, Status};
use vivat_proto::v1;
use vivat_shared::dataset::Holder;
use vivat_shared::ids::AttemptId;
use vivat_shared::logs::running_log_block;

use super::Workers;
use super::error::BlockProblem;
use crate::services::timed;

/// Time limit for a worker, which has the text in memory.
const TIMEOUT: Duration = Duration::from_secs(2);

impl Workers {
    /// Returns the end of what a running attempt has written so far.
    ///
    /// # Errors
    ///
    /// Returns [`BlockProblem::Gone`] if the attempt does not run there, or if the worker runs an
    /// older release, and otherwise the worker's error.
    pub async fn running_log(
        &self,
        holder: &Holder,
        attempt: AttemptId,
        ticket: Bytes,
    ) -> Result<Bytes, BlockProblem> {
        let message = v1::ReadBlockRequest {
            block: Some(running_log_block(attempt).into()),
            offset: 0,
            bytes: 0,
            worker: holder.worker.0,
            cluster_id: self.cluster_id().to_owned(),
            ticket,
        };
        let answer = self
            .call(holder, |mut service| async move {
                let answers = service.read_block(timed(message, TIMEOUT)).await?;
                // There is one message.
                let answer = answers.into_inner().message().await?;
                Ok::<_, Status>(Response::new(answer))
            })
            .await?;
        Ok(answer.unwrap_or_default().data)
    }
}
