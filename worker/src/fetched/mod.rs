//! The segments of one partition that a reduce has so far.

mod memory;

use std::collections::HashMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::OwnedSemaphorePermit;
use vivat_engine::{SegmentData, SegmentSource};
use vivat_ground::Threads;
use vivat_shared::attempt::{Counters, counters};

pub(crate) use memory::{Pool, Share};

/// Where the segment of one map task is stored. For a file, `reader_bytes` is the memory that a
/// merge needs for it. It is measured on arrival, because the file may leave the cache later.
#[derive(Clone)]
pub(crate) enum Piece {
    /// The map wrote nothing for this partition.
    Empty,
    /// In a segment file of this worker.
    Local {
        path: PathBuf,
        offset: u64,
        bytes: u64,
        reader_bytes: usize,
    },
    /// Fetched into memory.
    Memory(Arc<[u8]>),
    /// Fetched into a file of its own.
    Scratch {
        path: PathBuf,
        bytes: u64,
        reader_bytes: usize,
    },
}

impl fmt::Debug for Piece {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Empty => f.write_str("Empty"),
            Self::Local { path, bytes, .. } => write!(f, "Local({}, {bytes})", path.display()),
            Self::Memory(data) => write!(f, "Memory({})", data.len()),
            Self::Scratch { path, bytes, .. } => write!(f, "Scratch({}, {bytes})", path.display()),
        }
    }
}

impl Piece {
    fn bytes(&self) -> u64 {
        match self {
            Self::Empty => 0,
            Self::Local { bytes, .. } | Self::Scratch { bytes, .. } => *bytes,
            Self::Memory(data) => data.len() as u64,
        }
    }

    fn data(&self) -> Option<SegmentData> {
        match self {
            Self::Empty => None,
            Self::Local {
                path,
                offset,
                bytes,
                reader_bytes,
            } => Some(SegmentData::File {
                path: path.clone(),
                offset: *offset,
                bytes: *bytes,
                reader_bytes: *reader_bytes,
            }),
            Self::Memory(data) => Some(SegmentData::Memory(data.clone())),
            Self::Scratch {
                path,
                bytes,
                reader_bytes,
            } => Some(SegmentData::File {
                path: path.clone(),
                offset: 0,
                bytes: *bytes,
                reader_bytes: *reader_bytes,
            }),
        }
    }
}

/// Totals of fetching, for the attempt's counters.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct FetchSums {
    /// Bytes in segment files of this worker.
    pub(crate) local_bytes: u64,
    /// Bytes from other workers.
    pub(crate) remote_bytes: u64,
    /// Bytes from other workers that were written to files.
    pub(crate) spilled_bytes: u64,
    /// Time from the first request to the last segment.
    pub(crate) elapsed: Duration,
}

impl FetchSums {
    /// Adds the sums that are not zero. Leaves out the time in simulations.
    pub(crate) fn count(self, threads: Threads, sums: &mut Counters) {
        let elapsed_us = match threads {
            Threads::Own => u64::try_from(self.elapsed.as_micros()).unwrap_or(u64::MAX),
            Threads::Callers(_) => 0,
        };
        for (name, sum) in [
            (counters::SHUFFLE_LOCAL_BYTES, self.local_bytes),
            (counters::SHUFFLE_REMOTE_BYTES, self.remote_bytes),
            (counters::SHUFFLE_SPILLED_BYTES, self.spilled_bytes),
            (counters::SHUFFLE_ELAPSED_US, elapsed_us),
        ] {
            if sum > 0 {
                sums.insert(name.to_owned(), sum);
            }
        }
    }
}

/// The segments that a reduce has, by map task.
#[derive(Debug)]
pub(crate) struct Fetched {
    pieces: Vec<Option<(u16, Piece)>>,
    missing: usize,
    /// How often the segment of a map attempt arrived damaged.
    bad: HashMap<(u32, u16), u32>,
    /// The permit to hold segments in memory. Released when the reduce is done.
    pub(crate) turn: Option<OwnedSemaphorePermit>,
    /// The memory that the segments take.
    pub(crate) memory: Option<Arc<Share>>,
    /// How long fetching took.
    pub(crate) elapsed: Duration,
    /// The directory for the segments in files.
    pub(crate) scratch: Option<Scratch>,
}

/// The directory of fetched files. It is deleted when the reduce ends, for whatever reason: done,
/// failed, killed or taken back.
#[derive(Debug)]
pub(crate) struct Scratch {
    pub(crate) path: PathBuf,
    pub(crate) runtime: Handle,
    pub(crate) threads: Threads,
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let path = std::mem::take(&mut self.path);
        let remove = move || {
            if let Err(error) = vivat_disk::remove_tree(&path) {
                let path = path.display();
                tracing::warn!(%path, error = %error, "cannot delete fetched segments");
            }
        };
        match self.threads {
            // The caller may hold a lock or run on an async thread, so another thread deletes it.
            Threads::Own => drop(self.runtime.spawn_blocking(remove)),
            Threads::Callers(_) => remove(),
        }
    }
}

impl Fetched {
    pub(crate) fn none_of(maps: u32) -> Self {
        Self {
            pieces: vec![None; maps as usize],
            missing: maps as usize,
            bad: HashMap::new(),
            turn: None,
            memory: None,
            elapsed: Duration::ZERO,
            scratch: None,
        }
    }

    pub(crate) fn maps(&self) -> usize {
        self.pieces.len()
    }

    /// Returns the segments in the order of their maps, without empty ones.
    pub(crate) fn sources(&self) -> Vec<SegmentSource> {
        (0_u32..)
            .zip(&self.pieces)
            .filter_map(|(map, piece)| {
                let data = piece.as_ref()?.1.data()?;
                Some(SegmentSource { map, data })
            })
            .collect()
    }

    /// Returns the stored size of all segments.
    pub(crate) fn bytes(&self) -> u64 {
        self.pieces
            .iter()
            .flatten()
            .map(|(_, piece)| piece.bytes())
            .sum()
    }

    /// Returns the totals of fetching, for the attempt's counters.
    pub(crate) fn sums(&self) -> FetchSums {
        let mut sums = FetchSums {
            elapsed: self.elapsed,
            ..FetchSums::default()
        };
        for (_, piece) in self.pieces.iter().flatten() {
            match piece {
                Piece::Empty => {}
                Piece::Local { bytes, .. } => sums.local_bytes += bytes,
                Piece::Memory(data) => sums.remote_bytes += data.len() as u64,
                Piece::Scratch { bytes, .. } => {
                    sums.remote_bytes += bytes;
                    sums.spilled_bytes += bytes;
                }
            }
        }
        sums
    }

    /// Drops a segment that was found damaged when it was read. It is missing again.
    pub(crate) fn give_up(&mut self, map: u32) {
        if let Some(slot) = self.pieces.get_mut(map as usize)
            && let Some((attempt, _)) = slot.take()
        {
            self.missing += 1;
            self.note_bad(map, attempt);
        }
    }

    pub(crate) fn note_bad(&mut self, map: u32, attempt: u16) {
        *self.bad.entry((map, attempt)).or_default() += 1;
    }

    /// Returns how often this segment arrived damaged.
    pub(crate) fn times_bad(&self, map: u32, attempt: u16) -> u32 {
        self.bad.get(&(map, attempt)).copied().unwrap_or(0)
    }

    pub(crate) fn has(&self, map: u32) -> bool {
        self.pieces.get(map as usize).is_some_and(Option::is_some)
    }

    pub(crate) fn put(&mut self, map: u32, attempt: u16, piece: Piece) {
        if let Some(slot) = self.pieces.get_mut(map as usize)
            && slot.is_none()
        {
            *slot = Some((attempt, piece));
            self.missing -= 1;
        }
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.missing == 0
    }
}
