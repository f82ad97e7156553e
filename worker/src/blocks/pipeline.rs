//! Writes a block on this worker and sends it on to others at the same time.
//!
//! Each piece goes to two sinks, the local store and the next worker, each with a small buffer. If
//! one sink fails, the other goes on without it. If both have failed, the sender gets an error at
//! once. If a pipeline is dropped before its end, no worker keeps any of the block.

use std::time::Duration;

use bytes::Bytes;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;
use vivat_ground::Threads;
use vivat_shared::dataset::{BlockSummary, Holder};
use vivat_shared::ids::{BlockId, WorkerId};
use vivat_store::{BlockWriter, Created, Retention, StoreError};

use super::error::{FailedHop, KeepError};
use super::hop::{self, Hop};
use super::{Blocks, Identity};
use crate::off_runtime::DropOffRuntime;

/// Capacity of a sink's queue, in pieces. The sink itself may hold the same number again.
const BUFFERED: usize = 4;
/// How long a write to this worker's disk may stall.
const DISK_STALL: Duration = Duration::from_secs(20);
/// How long writing the last pieces and syncing the block may take.
const FINISH_MAX: Duration = Duration::from_secs(30);

/// A piece of a block.
#[derive(Debug, Clone)]
pub(super) enum Piece {
    Data(Bytes),
    /// The last message, with the size and checksum of the block.
    Finish {
        bytes: u64,
        crc32c: u32,
    },
}

/// A ticket as it is shown to a worker.
#[derive(Debug, Default)]
pub(super) struct ShownTicket {
    pub(super) ticket: Bytes,
    /// Its owner, such as `client/alice`. Empty if the caller shows its own ticket.
    pub(super) owner: String,
}

/// A block, and where it goes.
#[derive(Debug)]
pub(super) struct WriteRequest {
    pub(super) block: BlockId,
    pub(super) bytes_max: u64,
    pub(super) retention: Retention,
    /// The workers that get it next.
    pub(super) next: Vec<Holder>,
    /// The write ticket to show to the first worker in `next`.
    pub(super) ticket: ShownTicket,
    /// The ticket that each worker in `next` shows to its successor. A worker without one forwards
    /// the ticket that it received.
    pub(super) next_tickets: Vec<Bytes>,
    /// The identity of this worker.
    pub(super) identity: Identity,
}

/// The result of a pipeline.
#[derive(Debug, Default)]
pub(super) struct End {
    /// Workers that have stored the block durably.
    pub(super) workers: Vec<WorkerId>,
    /// Workers that have not stored it.
    pub(super) failed: Vec<FailedHop>,
    /// This worker's own error, if it has not stored the block.
    pub(super) own: Option<KeepError>,
}

/// A running pipeline.
#[derive(Debug)]
pub(super) struct Pipeline {
    own: Sink<Result<BlockSummary, KeepError>>,
    /// This worker's disk accepted no data for too long.
    is_stalled: bool,
    identity: Identity,
    hop: Option<Hop>,
}

/// One destination of a block.
#[derive(Debug)]
pub(super) struct Sink<T> {
    /// `None` after a failure, and after the last piece.
    pieces: Option<mpsc::Sender<Piece>>,
    task: AbortOnDropHandle<T>,
}

impl<T: Send + 'static> Sink<T> {
    pub(super) fn start<Fut>(
        runtime: &Handle,
        start: impl FnOnce(mpsc::Receiver<Piece>) -> Fut,
    ) -> Self
    where
        Fut: Future<Output = T> + Send + 'static,
    {
        let (pieces, coming) = mpsc::channel(BUFFERED);
        Self {
            pieces: Some(pieces),
            task: AbortOnDropHandle::new(runtime.spawn(start(coming))),
        }
    }

    pub(super) fn is_open(&self) -> bool {
        self.pieces.is_some()
    }

    /// Sends a piece. Returns false if the sink did not accept it in time.
    pub(super) async fn push(&mut self, piece: Piece, timeout: Duration) -> bool {
        // A task that has already ended has failed. It will not accept this piece.
        if self.task.is_finished() {
            self.pieces = None;
        }
        let Some(pieces) = &self.pieces else {
            return true;
        };
        match tokio::time::timeout(timeout, pieces.send(piece)).await {
            Ok(Ok(())) => true,
            // The task has failed, and returns the reason when it is awaited.
            Ok(Err(_)) => {
                self.pieces = None;
                true
            }
            Err(_elapsed) => {
                self.pieces = None;
                false
            }
        }
    }

    /// Returns the result of the task, or `None` if it panicked or took too long.
    pub(super) async fn end(mut self, timeout: Duration) -> Option<T> {
        self.pieces = None;
        tokio::time::timeout(timeout, &mut self.task)
            .await
            .ok()?
            .ok()
    }
}

impl Pipeline {
    /// Starts the pipeline.
    pub(super) fn start(blocks: &Blocks, order: WriteRequest) -> Self {
        let (store, threads) = (blocks.store().clone(), blocks.threads());
        let (block, bytes_max, retention) = (order.block, order.bytes_max, order.retention);
        let own = Sink::start(blocks.runtime(), |pieces| async move {
            let created = move || {
                store
                    .create(block, bytes_max, retention)
                    .map_err(KeepError::Store)
            };
            match in_threads(threads, created).await? {
                Created::Writer(writer) => write(writer, threads, pieces).await,
                Created::Already(present) => compare(present, pieces).await,
            }
        });
        Self {
            own,
            is_stalled: false,
            identity: order.identity,
            hop: hop::start(blocks, order),
        }
    }

    /// Sends a piece to each sink that is still open. Returns false if none is.
    pub(super) async fn push(&mut self, data: Bytes) -> bool {
        self.pass(Piece::Data(data)).await;
        self.own.is_open() || self.hop.as_ref().is_some_and(Hop::is_open)
    }

    /// Waits until each worker has stored the block or failed.
    pub(super) async fn finish(mut self, bytes: u64, crc32c: u32) -> End {
        self.pass(Piece::Finish { bytes, crc32c }).await;
        self.end().await
    }

    /// Collects the results without sending [`Piece::Finish`]. Call it when all sinks have failed.
    pub(super) async fn end(self) -> End {
        let hop_end = async {
            match self.hop {
                Some(hop) => hop.end(FINISH_MAX).await,
                None => (Vec::new(), Vec::new()),
            }
        };
        let (own, (mut workers, mut failed)) = tokio::join!(self.own.end(FINISH_MAX), hop_end);
        let worker = self.identity.worker;
        let own = match own {
            Some(Ok(_)) => {
                workers.insert(0, worker);
                None
            }
            Some(Err(error)) if !self.is_stalled => Some(error),
            Some(Err(_)) | None => Some(KeepError::Stalled),
        };
        if let Some(error) = &own {
            let problem = error.to_string();
            failed.insert(0, FailedHop { worker, problem });
        }
        End {
            workers,
            failed,
            own,
        }
    }

    async fn pass(&mut self, piece: Piece) {
        let own = self.own.push(piece.clone(), DISK_STALL);
        let on = async {
            if let Some(hop) = &mut self.hop {
                hop.push(piece).await;
            }
        };
        let (is_taken, ()) = tokio::join!(own, on);
        self.is_stalled |= !is_taken;
    }
}

enum Written {
    Some(BlockWriter),
    All(BlockSummary),
}

/// Writes the pieces as they arrive. If the sender stops before the last piece, the writer is
/// dropped, which deletes what it has written.
async fn write(
    mut writer: BlockWriter,
    threads: Threads,
    mut pieces: mpsc::Receiver<Piece>,
) -> Result<BlockSummary, KeepError> {
    let block = writer.id();
    loop {
        let mut batch = Vec::with_capacity(BUFFERED);
        let idle = DropOffRuntime::new(writer, threads);
        pieces.recv_many(&mut batch, BUFFERED).await;
        let work = move || {
            let writer = idle.into_inner();
            if batch.is_empty() {
                return Err(KeepError::Store(StoreError::Broken { block }));
            }
            append(writer, batch)
        };
        match in_threads(threads, work).await? {
            Written::Some(more) => writer = more,
            Written::All(summary) => return Ok(summary),
        }
    }
}

fn append(mut writer: BlockWriter, batch: Vec<Piece>) -> Result<Written, KeepError> {
    for piece in batch {
        match piece {
            Piece::Data(data) => writer.write(&data).map_err(KeepError::Store)?,
            Piece::Finish { bytes, crc32c } => {
                let received = writer.received().bytes;
                if received != bytes {
                    return Err(KeepError::Length {
                        received,
                        announced: bytes,
                    });
                }
                let finished = writer.finish(Some(crc32c)).map_err(KeepError::Store)?;
                return Ok(Written::All(finished.summary));
            }
        }
    }
    Ok(Written::Some(writer))
}

/// Handles a block that this worker has already: checks whether the sender's block is the same.
async fn compare(
    present: BlockSummary,
    mut pieces: mpsc::Receiver<Piece>,
) -> Result<BlockSummary, KeepError> {
    let block = present.id;
    while let Some(piece) = pieces.recv().await {
        match piece {
            Piece::Data(_) => {}
            Piece::Finish { bytes, crc32c }
                if (bytes, crc32c) == (present.bytes, present.crc32c) =>
            {
                return Ok(present);
            }
            Piece::Finish { .. } => {
                return Err(KeepError::Store(StoreError::Conflict {
                    block,
                    bytes: present.bytes,
                    crc32c: present.crc32c,
                }));
            }
        }
    }
    Err(KeepError::Store(StoreError::Broken { block }))
}

/// Runs `work` on a blocking thread, and turns a panic into an error.
async fn in_threads<T: Send + 'static>(
    threads: Threads,
    work: impl FnOnce() -> Result<T, KeepError> + Send + 'static,
) -> Result<T, KeepError> {
    threads.run(work).await.unwrap_or(Err(KeepError::Panicked))
}
