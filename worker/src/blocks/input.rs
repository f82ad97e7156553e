//! Reads a block from this worker's disk or, if that fails, from the other workers that have it.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use vivat_client::data::{BlockProblem, BlockStream};
use vivat_shared::dataset::{BlockSummary, Holder, LocatedBlock};
use vivat_shared::limits::STREAM_CHUNK_BYTES;
use vivat_store::{BlockReader, StoreError};

use super::error::{BlockReadError, FetchError, Refusal};
use super::fetch::Wanted;
use super::{Blocks, Traffic};

/// Pauses before busy and unreachable holders are asked again.
const PAUSES: [Duration; 2] = [Duration::from_millis(300), Duration::from_secs(1)];

/// A reader of a range of a block, piece by piece.
#[derive(Debug)]
pub struct BlockInput {
    blocks: Blocks,
    block: BlockSummary,
    /// This worker's ticket to read the dataset's blocks.
    ticket: Bytes,
    /// The range that has not been read yet.
    left: Range<u64>,
    source: Source,
    /// Holders to ask in this round. The next one is at the end.
    waiting: Vec<Holder>,
    /// Holders to ask again in the next round.
    again: Vec<Holder>,
    rounds: usize,
    /// True until this worker's disk has been tried.
    is_local_first: bool,
    /// True if the leader's directory lists this worker as a holder.
    is_here: bool,
    refusals: Vec<Refusal>,
    /// The checksum so far, or `None` if the range is not the whole block.
    whole: Option<u32>,
    traffic: Traffic,
}

#[derive(Debug)]
enum Source {
    None,
    /// `None` while a thread reads from it.
    Local(Option<BlockReader>),
    Remote(Holder, Box<BlockStream>),
}

impl Blocks {
    /// Returns a reader of a range of a block. Nothing is requested before the first call of
    /// [`BlockInput::next`].
    ///
    /// # Errors
    ///
    /// Returns [`BlockReadError::Range`] if the range is outside the block.
    pub fn read(
        &self,
        block: &LocatedBlock,
        range: Range<u64>,
    ) -> Result<BlockInput, BlockReadError> {
        let summary = block.summary;
        if range.start > range.end || range.end > summary.bytes {
            return Err(BlockReadError::Range {
                block: summary.id,
                bytes: summary.bytes,
                end: range.end.max(range.start),
            });
        }
        let own_id = self.identity().map(|identity| identity.worker);
        let is_own = |holder: &&Holder| Some(holder.worker) == own_id;
        let others = block.holders.iter().rev();
        Ok(BlockInput {
            blocks: self.clone(),
            block: summary,
            ticket: Bytes::new(),
            whole: (range == (0..summary.bytes)).then_some(0),
            left: range,
            source: Source::None,
            waiting: others.filter(|holder| !is_own(holder)).cloned().collect(),
            again: Vec::new(),
            rounds: 0,
            is_local_first: true,
            is_here: block.holders.iter().any(|holder| is_own(&holder)),
            refusals: Vec::new(),
            traffic: Traffic::default(),
        })
    }
}

impl BlockInput {
    /// Sets the ticket to show to other workers. A cluster without certificates needs none.
    #[must_use]
    pub fn with_ticket(self, ticket: Bytes) -> Self {
        Self { ticket, ..self }
    }

    /// Returns where the bytes so far have come from.
    #[must_use]
    pub fn traffic(&self) -> Traffic {
        self.traffic
    }

    /// Returns the next piece, or `None` at the end. All pieces have been checked. Pieces from this
    /// worker's disk have at most [`STREAM_CHUNK_BYTES`].
    ///
    /// # Errors
    ///
    /// Returns [`BlockReadError::Unreadable`] or [`BlockReadError::Corrupt`].
    pub async fn next(&mut self) -> Result<Option<Bytes>, BlockReadError> {
        while !self.left.is_empty() {
            let (came, is_local) = match &mut self.source {
                Source::None => {
                    self.open().await?;
                    continue;
                }
                Source::Local(reader) => {
                    let read = read_here(&self.blocks, reader, self.left.clone()).await;
                    (read.map(Some), true)
                }
                Source::Remote(_, fetch) => (fetch.next().await.map_err(Into::into), false),
            };
            match came {
                Ok(Some(piece)) => return self.take(piece, is_local).map(Some),
                Ok(None) => {
                    let said = "it sent less than was asked for".to_owned();
                    self.refuse(BlockProblem::Refused { said }.into());
                }
                Err(error) => self.refuse(error),
            }
        }
        Ok(None)
    }

    fn take(&mut self, piece: Bytes, is_local: bool) -> Result<Bytes, BlockReadError> {
        let bytes = piece.len() as u64;
        self.left.start += bytes;
        if is_local {
            self.traffic.local_bytes += bytes;
        } else {
            self.traffic.remote_bytes += bytes;
        }
        if let Some(sum) = &mut self.whole {
            *sum = crc32c::crc32c_append(*sum, &piece);
            let (found, expected) = (*sum, self.block.crc32c);
            if self.left.is_empty() && found != expected {
                return Err(BlockReadError::Corrupt {
                    block: self.block.id,
                    expected,
                    found,
                });
            }
        }
        Ok(piece)
    }

    /// Drops a source that failed, and records its error.
    fn refuse(&mut self, error: FetchError) {
        match std::mem::replace(&mut self.source, Source::None) {
            Source::None => {}
            Source::Local(_) => self.refused_here(error),
            Source::Remote(holder, _) => self.refused_by(holder, error),
        }
    }

    fn refused_here(&mut self, error: FetchError) {
        let block = self.block.id;
        tracing::warn!(%block, error = %error, "cannot read a block of this worker");
        self.blocks.upkeep().look_for_damage();
        if let Some(identity) = self.blocks.identity() {
            let worker = identity.worker;
            self.refusals.push(Refusal { worker, error });
        }
    }

    fn refused_by(&mut self, holder: Holder, error: FetchError) {
        let block = self.block.id;
        tracing::warn!(%block, worker = %holder.worker, error = %error, "cannot fetch a block");
        let worker = holder.worker;
        if error.is_transient() {
            self.again.push(holder);
        }
        self.refusals.retain(|refusal| refusal.worker != worker);
        self.refusals.push(Refusal { worker, error });
    }

    /// Opens the next source. Returns an error if none is left.
    async fn open(&mut self) -> Result<(), BlockReadError> {
        if std::mem::take(&mut self.is_local_first) {
            let (store, id) = (self.blocks.store().clone(), self.block.id);
            let open = self.blocks.threads().run(move || store.reader(id)).await;
            match open {
                Ok(Ok(reader)) if reader.summary() == self.block => {
                    self.source = Source::Local(Some(reader));
                }
                // The block on this disk has other content. The next report tells the leader.
                Ok(Ok(_)) => {}
                Ok(Err(StoreError::NotFound { .. })) if self.is_here => {
                    self.blocks.upkeep().add_lost(id);
                    self.refused_here(BlockProblem::Gone.into());
                }
                Ok(Err(StoreError::NotFound { .. })) => {}
                Ok(Err(error)) => self.refused_here(FetchError::Disk(error)),
                Err(_panicked) => self.refused_here(FetchError::Panicked),
            }
            return Ok(());
        }
        if self.waiting.is_empty() {
            self.next_round().await?;
        }
        let (Some(holder), Some(identity)) = (self.waiting.pop(), self.blocks.identity()) else {
            return Err(self.unreadable());
        };
        self.traffic.requests += 1;
        let wanted = Wanted {
            block: self.block,
            range: self.left.clone(),
            ticket: self.ticket.clone(),
        };
        match self.blocks.fetch(identity.cluster, &holder, wanted).await {
            Ok(fetch) => self.source = Source::Remote(holder, Box::new(fetch)),
            Err(problem) => self.refused_by(holder, problem.into()),
        }
        Ok(())
    }

    async fn next_round(&mut self) -> Result<(), BlockReadError> {
        let pause = PAUSES.get(self.rounds).copied();
        let Some(pause) = pause.filter(|_| !self.again.is_empty()) else {
            return Err(self.unreadable());
        };
        self.rounds += 1;
        tokio::time::sleep(pause).await;
        self.waiting = std::mem::take(&mut self.again);
        self.waiting.reverse();
        Ok(())
    }

    fn unreadable(&mut self) -> BlockReadError {
        BlockReadError::Unreadable {
            block: self.block.id,
            offset: self.left.start,
            refusals: std::mem::take(&mut self.refusals),
        }
    }
}

/// Reads the first piece of `left` on a blocking thread, which borrows the reader.
async fn read_here(
    blocks: &Blocks,
    lent: &mut Option<BlockReader>,
    left: Range<u64>,
) -> Result<Bytes, FetchError> {
    // The reader is missing if an earlier call was cancelled while the thread had it.
    let reader = lent.take().ok_or(FetchError::Panicked)?;
    let read = move || {
        let piece = first_piece(&reader, &left);
        (reader, piece)
    };
    let (reader, piece) = blocks
        .threads()
        .run(read)
        .await
        .map_err(|_panicked| FetchError::Panicked)?;
    *lent = Some(reader);
    piece.map_err(FetchError::Disk)
}

/// Reads the first piece of `left`. Pieces end where the checked chunks of the file end, so that no
/// chunk is read twice.
pub(super) fn first_piece(reader: &BlockReader, left: &Range<u64>) -> Result<Bytes, StoreError> {
    let unit = STREAM_CHUNK_BYTES as u64;
    let end = (left.start + 1).next_multiple_of(unit).min(left.end);
    // At most one unit, which is a `usize`.
    let bytes = usize::try_from(end - left.start).unwrap_or(STREAM_CHUNK_BYTES);
    reader.read(left.start, bytes)
}
