//! Reads a file of a dataset for the engine.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use tokio_util::sync::CancellationToken;
use vivat_engine::{InputError, InputOpener, InputReader};
use vivat_shared::attempt::{InputFile, InputOrigin};
use vivat_shared::dataset::LocatedBlock;

use crate::blocks::{BlockInput, BlockReadError, Blocks, Traffic};
use crate::held::Tickets;

/// Counts the bytes that were read, by where they came from.
#[derive(Debug, Default)]
pub(crate) struct Served {
    local: AtomicU64,
    remote: AtomicU64,
    requests: AtomicU64,
}

impl Served {
    /// Returns the bytes read from this worker's disk.
    pub(crate) fn local(&self) -> u64 {
        self.local.load(Ordering::Relaxed)
    }

    /// Returns the bytes read from other workers.
    pub(crate) fn remote(&self) -> u64 {
        self.remote.load(Ordering::Relaxed)
    }

    /// Returns the number of requests to other workers.
    pub(crate) fn requests(&self) -> u64 {
        self.requests.load(Ordering::Relaxed)
    }

    pub(crate) fn add(&self, traffic: Traffic) {
        self.local.fetch_add(traffic.local_bytes, Ordering::Relaxed);
        self.remote
            .fetch_add(traffic.remote_bytes, Ordering::Relaxed);
        self.requests.fetch_add(traffic.requests, Ordering::Relaxed);
    }
}

/// Opens files of datasets. The assignment lists their blocks.
#[derive(Debug)]
pub(crate) struct DatasetOpener<'t> {
    pub(crate) blocks: &'t Blocks,
    /// The blocks that contain the task's split, and the one after them.
    pub(crate) located: &'t [LocatedBlock],
    /// The offset of the first of these blocks in the dataset.
    pub(crate) start: u64,
    pub(crate) tickets: &'t Arc<Tickets>,
    pub(crate) stopped: &'t CancellationToken,
    pub(crate) served: Arc<Served>,
}

impl InputOpener for DatasetOpener<'_> {
    fn open(&self, file: &InputFile) -> Result<Box<dyn InputReader>, InputError> {
        let InputOrigin::Dataset { start, .. } = file.origin else {
            return Err(InputError::Unreachable {
                detail: "it is not a file of a dataset".to_owned(),
            });
        };
        let mut from = self.start;
        let extents = self.located.iter().map(|block| {
            let begin = from;
            from += block.summary.bytes;
            Extent {
                range: begin..from,
                block: block.clone(),
            }
        });
        Ok(Box::new(DatasetInput {
            blocks: self.blocks.clone(),
            extents: extents.collect(),
            start,
            bytes: file.bytes,
            tickets: Arc::clone(self.tickets),
            stopped: self.stopped.clone(),
            served: Arc::clone(&self.served),
            current: None,
            expected_end: u64::MAX,
        }))
    }
}

/// A block with its range in the dataset's bytes.
#[derive(Debug)]
struct Extent {
    range: Range<u64>,
    block: LocatedBlock,
}

/// The block that is being read.
#[derive(Debug)]
struct Current {
    input: BlockInput,
    /// Where the next byte lies in the dataset.
    at: u64,
    /// Where the bytes end that were asked for.
    end: u64,
    /// Bytes that have arrived and have not been used yet.
    piece: Bytes,
    /// The piece came from this worker's disk.
    is_local: bool,
}

#[derive(Debug)]
struct DatasetInput {
    blocks: Blocks,
    extents: Vec<Extent>,
    /// Where the file begins in the dataset's bytes.
    start: u64,
    bytes: u64,
    tickets: Arc<Tickets>,
    stopped: CancellationToken,
    served: Arc<Served>,
    current: Option<Current>,
    /// Where reading will probably end, in the dataset's bytes. Holders send no more than that.
    expected_end: u64,
}

impl InputReader for DatasetInput {
    fn length(&self) -> Option<u64> {
        Some(self.bytes)
    }

    fn check(&mut self) -> Result<(), InputError> {
        // A sealed dataset never changes.
        Ok(())
    }

    fn expect(&mut self, range: Range<u64>) {
        self.expected_end = self.start.saturating_add(range.end);
    }

    fn read_at(&mut self, buffer: &mut [u8], offset: u64) -> Result<usize, InputError> {
        let left = self.bytes.saturating_sub(offset);
        let wanted = usize::try_from(left)
            .unwrap_or(usize::MAX)
            .min(buffer.len());
        if wanted == 0 {
            return Ok(0);
        }
        let at = self.start + offset;
        let current = match self.current.take() {
            Some(current) if current.at == at => current,
            Some(_) | None => self.seek(at)?,
        };
        let mut current = self.fill(current)?;
        let taken = current.piece.len().min(wanted);
        buffer[..taken].copy_from_slice(&current.piece.split_to(taken));
        current.at += taken as u64;
        let source = if current.is_local {
            &self.served.local
        } else {
            &self.served.remote
        };
        source.fetch_add(taken as u64, Ordering::Relaxed);
        if current.at < current.end {
            self.current = Some(current);
        }
        Ok(taken)
    }
}

impl DatasetInput {
    fn seek(&self, at: u64) -> Result<Current, InputError> {
        let extent = self
            .extents
            .iter()
            .find(|extent| extent.range.contains(&at))
            .ok_or_else(|| {
                // A permanent error, because another attempt would fail in the same way.
                InputError::Io(io::Error::other(format!(
                    "a record continues after the next block, at byte {} of the file: \
                     put the dataset again with the format in which it is read",
                    at - self.start
                )))
            })?;
        let expected_end = Some(self.expected_end).filter(|end| *end > at);
        let end = extent.range.end.min(expected_end.unwrap_or(u64::MAX));
        let within = at - extent.range.start..end - extent.range.start;
        let input = self.blocks.read(&extent.block, within);
        let input = input.map_err(|error| unreachable(&error))?;
        let ticket = self.tickets.get(&extent.block.summary.id.dataset);
        Ok(Current {
            input: input.with_ticket(ticket.cloned().unwrap_or_default()),
            at,
            end,
            piece: Bytes::new(),
            is_local: false,
        })
    }

    /// Waits until there is at least one byte to read.
    fn fill(&self, mut current: Current) -> Result<Current, InputError> {
        while current.piece.is_empty() {
            let before = current.input.traffic();
            let came = self.blocks.wait(current.input.next(), &self.stopped);
            let came = came.ok_or(InputError::Stopped)?;
            let Some(piece) = came.map_err(|error| unreachable(&error))? else {
                return Err(InputError::Unreachable {
                    detail: "a block is shorter than expected".to_owned(),
                });
            };
            let after = current.input.traffic();
            let requests = after.requests - before.requests;
            self.served.requests.fetch_add(requests, Ordering::Relaxed);
            current.piece = piece;
            current.is_local = after.local_bytes > before.local_bytes;
        }
        Ok(current)
    }
}

fn unreachable(error: &BlockReadError) -> InputError {
    InputError::Unreachable {
        detail: error.to_string(),
    }
}
