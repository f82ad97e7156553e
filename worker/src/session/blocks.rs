//! Reports blocks to the leader: all of them periodically, page by page, and lost ones at once.

use std::convert::Infallible;
use std::time::Duration;

use vivat_client::ClientError;
use vivat_client::services::Data;
use vivat_proto::v1;
use vivat_shared::ids::BlockId;
use vivat_shared::limits::BLOCKS_LISTED_MAX;

use super::{CALL_TIMEOUT, Registration, Session, SessionEnd, after_error};

/// Pause before a failed report is repeated.
const PAUSE: Duration = Duration::from_secs(5);

impl Session {
    /// Reports all blocks after the registration and then at each interval. A full report makes up
    /// for lost messages about single blocks.
    pub(super) async fn report_blocks(
        &self,
        registration: Registration,
    ) -> Result<Infallible, SessionEnd> {
        loop {
            let interval = match self.report_all_blocks(registration).await {
                Ok(()) => self.block_report_interval,
                Err(error) => {
                    after_error("block report", error).await?;
                    PAUSE.min(self.block_report_interval)
                }
            };
            // Random, so that workers which lost the same leader do not all report at once.
            let jitter = 0.75 + rand::random::<f64>() / 4.0;
            tokio::time::sleep(interval.mul_f64(jitter)).await;
        }
    }

    async fn report_all_blocks(&self, registration: Registration) -> Result<(), ClientError> {
        let mut after = None;
        loop {
            let answer = self.report_page(registration, after).await?;
            self.blocks.remove(answer.remove);
            after = match answer.last {
                Some(last) => Some(last),
                None => return Ok(()),
            };
        }
    }

    /// Reports one page. Each try lists the blocks again, because an old page would lack newly
    /// written blocks, and the leader considers a block lost if it is missing from its page.
    async fn report_page(
        &self,
        registration: Registration,
        after: Option<BlockId>,
    ) -> Result<Page, ClientError> {
        let blocks = self.blocks.store().list(after, BLOCKS_LISTED_MAX);
        let is_last = blocks.len() < BLOCKS_LISTED_MAX;
        let last = blocks.last().map(|summary| summary.id);
        let request = v1::ReportBlocksRequest {
            worker: Some(registration.worker.into()),
            after: after.map(Into::into),
            blocks: blocks.into_iter().map(Into::into).collect(),
            last: is_last,
        };
        let answer = self
            .call(CALL_TIMEOUT, CALL_TIMEOUT, Data::report_blocks, &request)
            .await?;
        if !(answer.remove.is_empty() && answer.unknown.is_empty()) {
            tracing::debug!(
                remove = answer.remove.len(),
                unknown = answer.unknown.len(),
                "blocks that the directory does not want here, or does not know"
            );
        }
        Ok(Page {
            remove: answer.remove.into_iter().map(Into::into).collect(),
            last: last.filter(|_| !is_last),
        })
    }

    /// Reports lost blocks until a leader has answered. Those left at the end of an epoch are
    /// reported in the next one.
    pub(super) async fn report_lost_blocks(
        &self,
        registration: Registration,
    ) -> Result<Infallible, SessionEnd> {
        loop {
            let lost = self.blocks.lost().await;
            let request = v1::ReportLostBlocksRequest {
                worker: Some(registration.worker.into()),
                blocks: lost.iter().copied().map(Into::into).collect(),
            };
            let answer = self
                .call(
                    CALL_TIMEOUT,
                    CALL_TIMEOUT,
                    Data::report_lost_blocks,
                    &request,
                )
                .await;
            match answer {
                Ok(v1::ReportLostBlocksResponse {}) => {
                    tracing::warn!(blocks = lost.len(), "lost copies reported");
                    self.blocks.forget_lost(&lost);
                }
                Err(error) => after_error("report of lost blocks", error).await?,
            }
        }
    }
}

/// The leader's answer to a page.
struct Page {
    remove: Vec<BlockId>,
    /// The last block of the page, if more pages follow.
    last: Option<BlockId>,
}
