//! Records written blocks in the directory, in order and in batches.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use vivat_shared::dataset::ReplicatedBlock;
use vivat_shared::ids::DatasetId;
use vivat_shared::limits::BLOCKS_APPENDED_MAX;

use super::error::DataError;
use super::place::Placer;
use super::send::SendProgress;
use crate::leader::LeaderClient;

/// A block that its replicas have stored, and its position in the dataset.
pub(crate) type Placed = (u32, ReplicatedBlock);

/// Receives stored blocks in any order and appends them to the directory in the order of their
/// positions.
pub(crate) struct Appender {
    pub(crate) client: LeaderClient,
    pub(crate) dataset: DatasetId,
    pub(crate) placer: Arc<Placer>,
    pub(crate) progress: Arc<SendProgress>,
    /// The leader abandons the dataset after this long without a request. Keep-alive requests are
    /// sent more often.
    pub(crate) idle: Duration,
    pub(crate) queue: mpsc::Receiver<Placed>,
}

impl Appender {
    /// Runs until the queue is closed. Returns the number of recorded blocks.
    pub(crate) async fn run(mut self) -> Result<u32, DataError> {
        let mut waiting: BTreeMap<u32, ReplicatedBlock> = BTreeMap::new();
        let mut next = 0_u32;
        loop {
            match tokio::time::timeout(self.idle / 4, self.queue.recv()).await {
                Ok(Some((position, block))) => {
                    waiting.insert(position, block);
                }
                Ok(None) => return Ok(next),
                Err(_elapsed) => {
                    self.placer.keep_alive().await?;
                    continue;
                }
            }
            while let Ok((position, block)) = self.queue.try_recv() {
                waiting.insert(position, block);
            }
            next = self.append(&mut waiting, next).await?;
        }
    }

    /// Appends the blocks that follow without a gap. Returns the position after the last one.
    async fn append(
        &self,
        waiting: &mut BTreeMap<u32, ReplicatedBlock>,
        first: u32,
    ) -> Result<u32, DataError> {
        let mut next = first;
        loop {
            let mut batch = Vec::new();
            let begin = next;
            while batch.len() < BLOCKS_APPENDED_MAX
                && let Some(block) = waiting.remove(&next)
            {
                batch.push(block);
                next += 1;
            }
            if batch.is_empty() {
                return Ok(next);
            }
            self.client
                .append_blocks(self.dataset, begin, &batch)
                .await?;
            for block in &batch {
                self.progress.appended(block.summary.bytes);
            }
        }
    }
}
