//! Receives a range of a block from one worker, and checks each piece as it arrives.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::timeout;
use tonic::{Status, Streaming};
use vivat_proto::v1;
use vivat_shared::dataset::BlockSummary;

use super::error::BlockProblem;

/// A worker's answer to `ReadBlock`. Workers use this, too. It is not part of the API.
#[derive(Debug)]
pub struct BlockStream {
    messages: Streaming<v1::ReadBlockResponse>,
    /// The block that the first message must name, until that message has arrived.
    expected: Option<BlockSummary>,
    left_bytes: u64,
    silence_max: Duration,
}

impl BlockStream {
    /// Waits for the answer to a request for so many bytes of the block. A worker that is silent
    /// for `silence_max`, now or later, counts as unreachable.
    ///
    /// # Errors
    ///
    /// Returns why the worker does not send the block.
    pub async fn open(
        request: impl Future<Output = Result<Streaming<v1::ReadBlockResponse>, BlockProblem>>,
        block: BlockSummary,
        bytes: u64,
        silence_max: Duration,
    ) -> Result<Self, BlockProblem> {
        Ok(Self {
            messages: within(silence_max, request).await??,
            expected: Some(block),
            left_bytes: bytes,
            silence_max,
        })
    }

    /// Returns the next piece, or `None` at the end of the range.
    ///
    /// # Errors
    ///
    /// Returns an error if the worker fails, or sends anything but the bytes that were asked for.
    pub async fn next(&mut self) -> Result<Option<Bytes>, BlockProblem> {
        while self.expected.is_some() || self.left_bytes > 0 {
            let message = within(self.silence_max, self.messages.message()).await??;
            let message =
                message.ok_or_else(|| Status::unavailable("the stream ended too early"))?;
            if let Some(expected) = self.expected.take() {
                let Some(Ok(found)) = message.summary.map(BlockSummary::try_from) else {
                    let said = "an answer without a summary".to_owned();
                    return Err(BlockProblem::Refused { said });
                };
                if found != expected {
                    return Err(BlockProblem::Differs { found });
                }
            }
            let bytes = message.data.len() as u64;
            if crc32c::crc32c(&message.data) != message.crc32c || bytes > self.left_bytes {
                return Err(BlockProblem::Corrupt);
            }
            if bytes > 0 {
                self.left_bytes -= bytes;
                return Ok(Some(message.data));
            }
        }
        Ok(None)
    }
}

async fn within<T>(limit: Duration, work: impl Future<Output = T>) -> Result<T, Status> {
    let done = timeout(limit, work).await;
    done.map_err(|_elapsed| Status::deadline_exceeded("no data arrived in time"))
}
