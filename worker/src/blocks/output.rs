//! Writes a block on this worker and on others at the same time.

use bytes::Bytes;
use vivat_shared::dataset::{BlockSummary, Holder, ReplicatedBlock};
use vivat_shared::ids::BlockId;
use vivat_store::{Retention, StoreError};

use super::Blocks;
use super::error::{BlockWriteError, FailedHop, KeepError};
use super::pipeline::{End, Pipeline, ShownTicket, WriteRequest};

/// A block that is being written. If it is dropped before [`BlockOutput::finish`], no worker keeps
/// any of it.
#[derive(Debug)]
pub struct BlockOutput {
    block: BlockId,
    /// `None` before the first registration, because then the leader could not be told who has the
    /// block.
    pipeline: Option<Pipeline>,
    bytes: u64,
    crc32c: u32,
}

/// The workers that a block is passed on to.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NextHops {
    /// The workers, in order.
    pub workers: Vec<Holder>,
    /// This worker's ticket to write the dataset's blocks. Empty if the cluster runs without
    /// certificates.
    pub ticket: Bytes,
    /// The ticket that each of `workers` uses to forward the block.
    pub next_tickets: Vec<Bytes>,
}

impl From<Vec<Holder>> for NextHops {
    /// Creates hops without tickets, for a cluster without certificates.
    fn from(workers: Vec<Holder>) -> Self {
        Self {
            workers,
            ..Self::default()
        }
    }
}

/// A block that at least one worker has stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WrittenBlock {
    /// The block and the workers that have stored it durably. This worker may not be among them.
    pub block: ReplicatedBlock,
    /// Workers that have not stored it.
    pub failed: Vec<FailedHop>,
}

impl Blocks {
    /// Starts a block of at most `bytes_max` bytes. It is written on this worker, which passes it
    /// on to the workers in `next`. A block id must never be used for other bytes.
    #[must_use]
    pub fn write(
        &self,
        block: BlockId,
        bytes_max: u64,
        retention: Retention,
        next: impl Into<NextHops>,
    ) -> BlockOutput {
        let NextHops {
            workers,
            ticket,
            next_tickets,
        } = next.into();
        let start = |identity| {
            let order = WriteRequest {
                block,
                bytes_max,
                retention,
                next: workers,
                ticket: ShownTicket {
                    ticket,
                    owner: String::new(),
                },
                next_tickets,
                identity,
            };
            Pipeline::start(self, order)
        };
        BlockOutput {
            block,
            pipeline: self.identity().map(start),
            bytes: 0,
            crc32c: 0,
        }
    }
}

impl BlockOutput {
    /// Returns the number of bytes written so far.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Appends a piece of at most 1 MiB, the limit of a message;
    /// [`vivat_shared::limits::STREAM_CHUNK_BYTES`] is best. Waits while all buffers are full.
    ///
    /// # Errors
    ///
    /// Returns an error if no worker accepts the block any more.
    pub async fn write(&mut self, piece: Bytes) -> Result<(), BlockWriteError> {
        let Some(pipeline) = &mut self.pipeline else {
            return Err(self.nobody(End::default()));
        };
        self.bytes += piece.len() as u64;
        self.crc32c = crc32c::crc32c_append(self.crc32c, &piece);
        if pipeline.push(piece).await {
            return Ok(());
        }
        let end = match self.pipeline.take() {
            Some(pipeline) => pipeline.end().await,
            None => End::default(),
        };
        Err(self.nobody(end))
    }

    /// Waits until each worker has stored the block or failed.
    ///
    /// # Errors
    ///
    /// Returns an error if no worker has stored it.
    pub async fn finish(mut self) -> Result<WrittenBlock, BlockWriteError> {
        let Some(pipeline) = self.pipeline.take() else {
            return Err(self.nobody(End::default()));
        };
        let end = pipeline.finish(self.bytes, self.crc32c).await;
        if end.workers.is_empty() {
            return Err(self.nobody(end));
        }
        Ok(WrittenBlock {
            block: ReplicatedBlock {
                summary: BlockSummary {
                    id: self.block,
                    bytes: self.bytes,
                    crc32c: self.crc32c,
                },
                workers: end.workers,
            },
            failed: end.failed,
        })
    }

    fn nobody(&self, end: End) -> BlockWriteError {
        BlockWriteError {
            block: self.block,
            is_full: matches!(end.own, Some(KeepError::Store(StoreError::Full { .. }))),
            failed: end.failed,
        }
    }
}
