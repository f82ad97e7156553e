//! Reads one block from any worker that has it.
//!
//! Every message is checked against its checksum, and the whole block against the checksum in the
//! directory. If a worker fails in the middle, the next one continues at the byte that was reached.
//! One worker's error says nothing about the other replicas: the block is unreadable only if no
//! worker is left that could have it.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;
use tonic::Request;
use vivat_proto::v1;
use vivat_shared::dataset::{BlockSummary, Holder};
use vivat_shared::ids::WorkerId;

use super::directory::BlockView;
use super::error::{DataError, HolderProblem};
use super::stream::BlockStream;
use super::workers::Workers;
use crate::backoff::Backoff;
use crate::leader::LeaderClient;

/// Time limit for each message. It is long, because the disk may be busy.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(15);
/// How long to retry workers that don't answer. This is longer than a lease, so the leader has
/// stopped listing dead workers by then.
const RETRY_TIMEOUT: Duration = Duration::from_secs(15);

/// A block that is being read.
#[derive(Debug)]
pub struct BlockFetch {
    client: LeaderClient,
    workers: Workers,
    dataset: String,
    position: u32,
    summary: BlockSummary,
    ticket: Bytes,
    /// Workers that haven't been asked yet in this round.
    queue: VecDeque<Holder>,
    lost_holders: Vec<WorkerId>,
    /// Workers that failed in this round.
    asked: Vec<HolderProblem>,
    open: Option<(WorkerId, BlockStream)>,
    /// Number of bytes received so far, and their checksum.
    offset: u64,
    crc32c: u32,
    /// When the retries began. Cleared whenever data arrives.
    dry_since: Option<Instant>,
    backoff: Backoff,
}

impl BlockFetch {
    /// Starts to read the block `position` of the dataset with this name.
    #[must_use]
    pub fn new(
        client: LeaderClient,
        workers: Workers,
        dataset: String,
        position: u32,
        block: BlockView,
    ) -> Self {
        let mut fetch = Self {
            client,
            workers,
            dataset,
            position,
            summary: block.summary,
            ticket: Bytes::new(),
            queue: VecDeque::new(),
            lost_holders: Vec::new(),
            asked: Vec::new(),
            open: None,
            offset: 0,
            crc32c: 0,
            dry_since: None,
            backoff: Backoff::new(Duration::from_millis(50), Duration::from_secs(1)),
        };
        fetch.ask_all(block);
        fetch
    }

    /// Returns the next bytes, or `None` after the last. If the future is dropped, the current
    /// worker may be skipped, but no byte is lost.
    ///
    /// # Errors
    ///
    /// Returns [`DataError::Unreadable`] if no worker is left, and [`DataError::Leader`] if the
    /// leader can't be asked for more holders.
    pub async fn next(&mut self) -> Result<Option<Bytes>, DataError> {
        loop {
            if self.offset == self.summary.bytes {
                self.open = None;
                if self.crc32c == self.summary.crc32c {
                    return Ok(None);
                }
                // Every message matched its checksum, and the worker confirmed the block's
                // checksum. So this is a bug, not damage.
                return Err(self.unreadable());
            }
            let Some((worker, mut stream)) = self.open.take() else {
                self.turn_to_next().await?;
                continue;
            };
            match stream.next().await {
                Ok(None) => {}
                Ok(Some(data)) => {
                    self.open = Some((worker, stream));
                    self.offset += data.len() as u64;
                    self.crc32c = crc32c::crc32c_append(self.crc32c, &data);
                    self.dry_since = None;
                    return Ok(Some(data));
                }
                Err(problem) => {
                    let block = self.summary.id;
                    tracing::debug!(%block, %worker, %problem, "holder left for the next");
                    self.asked.push(HolderProblem { worker, problem });
                }
            }
        }
    }

    /// Opens a stream from the next worker. If none is left, asks the leader for holders again.
    async fn turn_to_next(&mut self) -> Result<(), DataError> {
        let Some(holder) = self.queue.pop_front() else {
            return self.look_again().await;
        };
        let message = v1::ReadBlockRequest {
            block: Some(self.summary.id.into()),
            offset: self.offset,
            bytes: 0,
            worker: holder.worker.0,
            cluster_id: self.workers.cluster_id().to_owned(),
            ticket: self.ticket.clone(),
        };
        let opening = self.workers.call(&holder, |mut service| async move {
            // The request has no deadline, because that would also limit the time for reading the
            // stream.
            service.read_block(Request::new(message)).await
        });
        let (worker, bytes) = (holder.worker, self.summary.bytes - self.offset);
        match BlockStream::open(opening, self.summary, bytes, MESSAGE_TIMEOUT).await {
            Ok(stream) => self.open = Some((worker, stream)),
            Err(problem) => self.asked.push(HolderProblem { worker, problem }),
        }
        Ok(())
    }

    /// Called when all workers have failed. Pauses and starts again with the workers that the
    /// leader lists now, unless none of them can be expected to answer differently.
    async fn look_again(&mut self) -> Result<(), DataError> {
        let since = *self.dry_since.get_or_insert_with(Instant::now);
        let page = self
            .client
            .list_blocks(self.summary.id.dataset, self.position, 1)
            .await?;
        let block = page.items.into_iter().next();
        let Some(block) = block.filter(|block| block.summary == self.summary) else {
            return Err(DataError::Inconsistent {
                dataset: self.dataset.clone(),
                problem: format!("block {} is no longer {}", self.position, self.summary.id),
            });
        };
        let said_no = |worker: WorkerId| {
            let mut asked = self.asked.iter();
            asked.any(|asked| asked.worker == worker && !asked.problem.is_temporary())
        };
        let has_hope = block.holders.iter().any(|holder| !said_no(holder.worker));
        self.lost_holders.clone_from(&block.lost_holders);
        if !has_hope || since.elapsed() >= RETRY_TIMEOUT {
            return Err(self.unreadable());
        }
        tokio::time::sleep(self.backoff.pause()).await;
        self.asked.clear();
        self.ask_all(block);
        Ok(())
    }

    /// Queues all workers that have the block. The first worker rotates from block to block, to
    /// spread the load.
    fn ask_all(&mut self, block: BlockView) {
        self.lost_holders = block.lost_holders;
        self.ticket = block.ticket;
        self.queue = block.holders.into();
        let turns = u32::try_from(self.queue.len()).unwrap_or(u32::MAX);
        if let Some(turn) = self.position.checked_rem(turns) {
            self.queue.rotate_left(turn as usize);
        }
    }

    fn unreadable(&self) -> DataError {
        DataError::Unreadable {
            dataset: self.dataset.clone(),
            position: self.position,
            block: self.summary.id,
            asked: self.asked.clone(),
            lost_holders: self.lost_holders.clone(),
        }
    }
}
