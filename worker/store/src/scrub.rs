//! Checks blocks in the background at a limited rate, so that a damaged copy is found while there
//! is still another one.
//!
//! [`Scrubber::step`] reads a given amount and uses no clock. [`ScrubDriver`] is the thread that
//! calls it, at the rate that a [`TokenBucket`] allows.
//!
//! A check evicts its block from the page cache. The blocks of a running query are read next, by
//! many tasks, and deleted soon. So new blocks wait while the store keeps getting more.

use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};

use vivat_shared::dataset::BlockSummary;
use vivat_shared::ids::BlockId;
use vivat_shared::limits::STREAM_CHUNK_BYTES;
use vivat_shared::threads::{self, Thread};

use crate::error::{Damage, StoreError, is_disk_fault};
use crate::format::HEADER_BYTES;
use crate::store::Store;
use crate::store::reader::{BlockReader, size};
use crate::system;

/// How often the driver wakes up. The token bucket holds two periods' worth of bytes.
const PERIOD: Duration = Duration::from_millis(250);

/// New blocks are checked once the store has received no block for this many periods: two seconds.
const QUIET_PERIODS: u32 = 8;
/// In a store that is never quiet, they are passed over for at most this many: ten minutes.
const WAITING_PERIODS_MAX: u32 = 2_400;

/// Opening a block counts as this many bytes, so that one step does not open a hundred thousand
/// tiny blocks.
const OPENING_BYTES: u64 = 4096;

/// The result of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ScrubStep {
    /// Bytes of data read, plus 4 KiB for each time a block was opened or passed over.
    pub bytes: u64,
    /// Number of blocks found intact.
    pub whole: u64,
    /// Number of damaged copies, which were moved aside and reported.
    pub damaged: u64,
    /// All blocks have been checked. The next step begins with the first one.
    pub ended_pass: bool,
}

/// A position in a block that has been checked only in part.
#[derive(Debug, Clone, Copy)]
struct ScrubPosition {
    id: BlockId,
    generation: u64,
    offset: u64,
    crc32c: u32,
}

/// Checks all blocks, in the order of their ids, again and again. The position is kept in memory
/// only, so a restart begins with the first block.
#[derive(Debug)]
pub struct Scrubber {
    store: Store,
    /// The last block that has been checked.
    after: Option<BlockId>,
    place: Option<ScrubPosition>,
    new_blocks: NewBlocks,
}

/// Tells which blocks are too new to be checked.
#[derive(Debug)]
struct NewBlocks {
    /// Blocks of this generation and later ones are new.
    from: u64,
    /// The store's next generation in the last period.
    generation: u64,
    /// The periods since the store received a block.
    quiet_periods: u32,
    /// The periods since `from` last rose.
    waiting_periods: u32,
}

impl NewBlocks {
    fn none(generation: u64) -> Self {
        Self {
            from: u64::MAX,
            generation,
            quiet_periods: 0,
            waiting_periods: 0,
        }
    }

    fn begin_period(&mut self, generation: u64) {
        let before = std::mem::replace(&mut self.generation, generation);
        self.quiet_periods = if before == generation {
            self.quiet_periods.saturating_add(1)
        } else {
            0
        };
        self.waiting_periods += 1;
        self.from = self.from.min(before);
        if self.quiet_periods >= QUIET_PERIODS || self.waiting_periods >= WAITING_PERIODS_MAX {
            (self.from, self.waiting_periods) = (generation, 0);
        }
    }
}

impl Scrubber {
    /// Creates a scrubber that begins with the first block.
    #[must_use]
    pub fn new(store: Store) -> Self {
        Self {
            new_blocks: NewBlocks::none(store.next_generation()),
            store,
            after: None,
            place: None,
        }
    }

    /// Notes that a period has begun. From now on, steps pass over new blocks until the store is
    /// quiet.
    pub fn begin_period(&mut self) {
        self.new_blocks.begin_period(self.store.next_generation());
    }

    /// Reads about `budget_bytes`, rounded up to the end of a piece of 256 KiB. Stops early when
    /// all blocks have been checked.
    ///
    /// # Errors
    ///
    /// Returns an error of the operating system that says nothing about the block. The next step
    /// tries the same block again.
    pub fn step(&mut self, budget_bytes: u64) -> Result<ScrubStep, StoreError> {
        let mut step = ScrubStep::default();
        while step.bytes < budget_bytes {
            let Some(next) = self.next() else {
                self.after = None;
                step.ended_pass = true;
                break;
            };
            if self
                .generation_of(next.id)
                .is_some_and(|own| own >= self.new_blocks.from)
            {
                step.bytes += OPENING_BYTES;
                self.pass(next.id);
                continue;
            }
            let left = budget_bytes - step.bytes;
            match self.read_on(next, left, &mut step.bytes) {
                Ok(true) => {
                    step.whole += 1;
                    self.pass(next.id);
                }
                Ok(false) => {}
                // A newer program must check its own files.
                Err(StoreError::NotFound { .. } | StoreError::NewerFormat { .. }) => {
                    self.pass(next.id);
                }
                Err(StoreError::Damaged { .. }) => {
                    step.damaged += 1;
                    self.pass(next.id);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(step)
    }

    fn generation_of(&self, id: BlockId) -> Option<u64> {
        let index = self.store.lock_index();
        index.get(&id).map(|entry| entry.generation)
    }

    fn pass(&mut self, id: BlockId) {
        self.after = Some(id);
        self.place = None;
    }

    /// Returns the block that is checked in part, or the next one.
    fn next(&mut self) -> Option<BlockSummary> {
        if let Some(place) = self.place {
            if let Some(summary) = self.store.summary(place.id) {
                return Some(summary);
            }
            self.pass(place.id);
        }
        self.store.list(self.after, 1).first().copied()
    }

    /// Opens a block. A disk error while opening counts as damage, because retrying for ever would
    /// stall the check at this block.
    fn open(&self, id: BlockId) -> Result<BlockReader, StoreError> {
        let generation = self.generation_of(id);
        match (self.store.reader(id), generation) {
            (Err(StoreError::Io { source, .. }), Some(generation)) if is_disk_fault(&source) => {
                let damage = Damage::Unreadable { offset: 0 };
                self.store.mark_damaged(id, generation, damage);
                Err(StoreError::Damaged { block: id, damage })
            }
            (outcome, _) => outcome,
        }
    }

    /// Continues to read a block. Returns true if it has been read to its end and is intact.
    fn read_on(
        &mut self,
        next: BlockSummary,
        left: u64,
        bytes: &mut u64,
    ) -> Result<bool, StoreError> {
        *bytes += OPENING_BYTES;
        let reader = self.open(next.id)?;
        let generation = reader.generation();
        let start = ScrubPosition {
            id: next.id,
            generation,
            offset: 0,
            crc32c: 0,
        };
        let mut place = self
            .place
            .filter(|place| place.generation == generation)
            .unwrap_or(start);
        let length = reader.summary().bytes;
        let end = place.offset.saturating_add(left).min(length);
        while place.offset < end {
            let piece = (length - place.offset).min(STREAM_CHUNK_BYTES as u64);
            let data = read_from_disk(&reader, place.offset, piece)?;
            place.offset += piece;
            place.crc32c = crc32c::crc32c_append(place.crc32c, &data);
            *bytes += piece;
        }
        self.place = Some(place);
        if place.offset < length {
            return Ok(false);
        }
        let (found, expected) = (place.crc32c, reader.summary().crc32c);
        if found != expected {
            return Err(reader.mark_damaged(Damage::Whole { expected, found }));
        }
        Ok(true)
    }
}

/// Evicts the file from the page cache before the read, so that the disk itself is checked, and
/// after it, so that the check does not fill the cache.
fn read_from_disk(
    reader: &BlockReader,
    offset: u64,
    bytes: u64,
) -> Result<bytes::Bytes, StoreError> {
    let forget = || {
        // This is a hint. If the system ignores it, the check may read the cache, which proves less
        // but does no harm.
        system::forget(reader.file());
    };
    forget();
    let data = reader.read(offset, size(bytes));
    forget();
    match data {
        Err(StoreError::Io { source, .. }) if is_disk_fault(&source) => {
            let offset = HEADER_BYTES + offset;
            Err(reader.mark_damaged(Damage::Unreadable { offset }))
        }
        outcome => outcome,
    }
}

/// Limits reading to a steady rate.
#[derive(Debug, Clone)]
pub struct TokenBucket {
    bytes_per_second: u64,
    bytes_max: u64,
    bytes: u64,
    filled_at: Instant,
}

impl TokenBucket {
    /// Creates an empty bucket that saves up at most `bytes_max`.
    #[must_use]
    pub fn new(bytes_per_second: u64, bytes_max: u64, now: Instant) -> Self {
        Self {
            bytes_per_second,
            bytes_max,
            bytes: 0,
            filled_at: now,
        }
    }

    /// Returns how much may be read now.
    pub fn available(&mut self, now: Instant) -> u64 {
        let passed = now.saturating_duration_since(self.filled_at);
        let micros = u64::try_from(passed.as_micros()).unwrap_or(u64::MAX);
        let grown = self.bytes_per_second.saturating_mul(micros) / 1_000_000;
        // A fraction of a byte is counted the next time.
        if grown > 0 {
            self.bytes = self.bytes.saturating_add(grown).min(self.bytes_max);
            self.filled_at = now;
        }
        self.bytes
    }

    /// Records that bytes were read. Spending more than is available delays the next refill.
    pub fn spend(&mut self, bytes: u64) {
        let owed = bytes.saturating_sub(self.bytes);
        self.bytes = self.bytes.saturating_sub(bytes);
        let micros = owed.saturating_mul(1_000_000) / self.bytes_per_second.max(1);
        self.filled_at += Duration::from_micros(micros);
    }
}

/// The thread that checks blocks. It ends when this is dropped.
#[derive(Debug)]
pub struct ScrubDriver {
    stop: Option<Sender<()>>,
    thread: Option<Thread<()>>,
}

impl ScrubDriver {
    /// Starts to check at this rate. 0 means a pause.
    ///
    /// # Errors
    ///
    /// Returns an error if no thread can be started.
    pub fn start(store: Store, bytes_per_second: u64) -> std::io::Result<Self> {
        let (stop, stopped) = channel();
        let mut scrubber = Scrubber::new(store);
        let work = move || {
            let mut bucket = bucket_of(bytes_per_second);
            while stopped.recv_timeout(PERIOD) == Err(RecvTimeoutError::Timeout) {
                scrubber.begin_period();
                let budget = bucket.available(Instant::now());
                if bytes_per_second > 0 && budget > 0 {
                    // An error may be temporary, so the next period tries again. Damaged blocks
                    // have been reported by the step itself.
                    let step = scrubber.step(budget).unwrap_or_default();
                    bucket.spend(step.bytes);
                }
            }
        };
        let thread = threads::named("scrub").spawn(work)?;
        Ok(Self {
            stop: Some(stop),
            thread: Some(thread),
        })
    }
}

fn bucket_of(bytes_per_second: u64) -> TokenBucket {
    let period_millis = u64::try_from(PERIOD.as_millis()).unwrap_or(u64::MAX);
    let most = bytes_per_second.saturating_mul(2 * period_millis) / 1_000;
    TokenBucket::new(bytes_per_second, most.max(1), Instant::now())
}

impl Drop for ScrubDriver {
    fn drop(&mut self) {
        self.stop = None;
        if let Some(thread) = self.thread.take() {
            // A panic of the thread has been printed already.
            thread.join().ok();
        }
    }
}
