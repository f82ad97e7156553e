//! Counts how much of the disk blocks use.
//!
//! Space is reserved before it is written: a small block's at once, and a large one's as it grows,
//! because most stay far below their limit. A block counts as the size of its file, rounded up to
//! 4 KiB. That depends only on its length, so the sum is the same after a restart.
//!
//! The last part of the budget is headroom. Only small temporary blocks may use it, so that small
//! jobs still run when datasets, spills or large stages have taken the rest. A store may be opened
//! with its headroom taken: release 0.5.0 let datasets use it, and a budget can be lowered. Such a
//! store has its headroom beyond the budget, until enough blocks are deleted.
//!
//! The file system has other users too: logs, segments, other programs. So its free space is also
//! checked before each block. Space that is reserved but not yet written counts as used, and 1 % of
//! the file system stays free for writers that cannot wait.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use vivat_shared::limits::SMALL_BLOCK_BYTES;

use crate::error::{Limit, StoreError};
use crate::format;

/// File sizes are rounded up to this, the block size of common file systems.
const UNIT_BYTES: u64 = 4096;
/// The part of the file system that blocks leave free.
const KEPT_FREE_PERCENT: u64 = 1;
/// The other files of tasks leave no more than this free.
const KEPT_FREE_BYTES_MAX: u64 = 256 << 20;
/// On the file system, this part of the headroom is for those files. No block may use it.
const TASK_ROOM_DIVISOR: u64 = 4;

/// A block reserves at most this much before its bytes arrive.
pub const FIRST_RESERVATION_BYTES: u64 = SMALL_BLOCK_BYTES;
/// The headroom is this part of the budget, and at most this many bytes.
const HEADROOM: (u64, u64) = (8, 16 << 20);

/// Returns the space that a file of this size counts as.
pub(crate) fn charge(file_bytes: u64) -> u64 {
    file_bytes.div_ceil(UNIT_BYTES).saturating_mul(UNIT_BYTES)
}

/// Returns the space that a block of this size counts as.
pub(crate) fn block_charge(bytes: u64) -> u64 {
    charge(format::file_bytes(bytes).unwrap_or(u64::MAX))
}

/// Returns the size of a block that surely fits into this space.
fn fitting_block_bytes(space: u64) -> u64 {
    let space = space / UNIT_BYTES * UNIT_BYTES;
    let overhead = format::file_bytes(space).unwrap_or(u64::MAX) - space;
    space.saturating_sub(overhead)
}

/// How long a block is expected to stay.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Retention {
    /// Until somebody removes it: a block of a dataset or of a log.
    Lasting,
    /// For about as long as its job: a block of a stage, of an upload or of a printed result.
    Temporary,
}

impl Retention {
    /// Returns whether a block of this size may use the headroom.
    pub(crate) fn headroom(self, block_bytes: u64) -> Headroom {
        match self {
            Self::Temporary if block_bytes <= SMALL_BLOCK_BYTES => Headroom::Use,
            Self::Temporary | Self::Lasting => Headroom::Leave,
        }
    }
}

/// What a reservation may do with the headroom.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Headroom {
    Use,
    Leave,
}

/// The bytes of further blocks that a store would take.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Room {
    /// For blocks that are lasting or large.
    pub lasting_bytes: u64,
    /// For small temporary blocks.
    pub temporary_bytes: u64,
}

/// The space that blocks may use, and what they use, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Usage {
    /// Limit for all blocks.
    pub budget: u64,
    /// Space of finished blocks, and of damaged files that were moved aside.
    pub used: u64,
    /// Space reserved for blocks that are being written, and for spills.
    pub reserved: u64,
}

#[derive(Debug, Default)]
struct Sums {
    used: u64,
    /// The lowest value of `used` since the store was opened.
    used_min: u64,
    reserved: u64,
    /// The part of the reserved bytes that is already written.
    written: u64,
}

struct DiskSpace {
    free_bytes: u64,
    /// [`KEPT_FREE_PERCENT`] of the file system's size.
    kept_bytes: u64,
}

/// The counters of a store.
#[derive(Debug)]
pub(crate) struct Space {
    budget: AtomicU64,
    root: PathBuf,
    sums: Mutex<Sums>,
}

impl Space {
    pub(crate) fn new(root: &Path, budget: u64) -> Self {
        Self {
            budget: AtomicU64::new(budget),
            root: root.to_owned(),
            sums: Mutex::default(),
        }
    }

    pub(crate) fn usage(&self) -> Usage {
        let sums = self.sums.lock();
        Usage {
            budget: self.budget(),
            used: sums.used,
            reserved: sums.reserved,
        }
    }

    pub(crate) fn set_budget(&self, bytes: u64) {
        self.budget.store(bytes, Ordering::Relaxed);
    }

    fn budget(&self) -> u64 {
        self.budget.load(Ordering::Relaxed)
    }

    /// Adds a file that was found while the store is opened.
    pub(crate) fn add_used(&self, charge: u64) {
        let mut sums = self.sums.lock();
        sums.used = sums.used.saturating_add(charge);
        sums.used_min = sums.used;
    }

    /// Subtracts a file that was deleted.
    pub(crate) fn remove_used(&self, charge: u64) {
        let mut sums = self.sums.lock();
        debug_assert!(sums.used >= charge, "{sums:?} less {charge}");
        sums.used = sums.used.saturating_sub(charge);
        sums.used_min = sums.used_min.min(sums.used);
    }

    fn headroom_bytes(&self) -> u64 {
        (self.budget() / HEADROOM.0).min(HEADROOM.1)
    }

    fn free_of_budget(&self, sums: &Sums, headroom: Headroom) -> u64 {
        let (budget, headroom_bytes) = (self.budget(), self.headroom_bytes());
        let limit = match headroom {
            Headroom::Use => budget.max(sums.used_min.saturating_add(headroom_bytes)),
            Headroom::Leave => budget.saturating_sub(headroom_bytes),
        };
        limit.saturating_sub(sums.used.saturating_add(sums.reserved))
    }

    fn free_of_disk(&self, sums: &Sums, headroom: Headroom) -> Result<u64, StoreError> {
        let disk = self.measure_disk()?;
        let kept_bytes = match headroom {
            // A result that nobody fetches stays. If such blocks could take all that tasks may
            // use, the worker would run no task any more.
            Headroom::Use => {
                let task_bytes = (self.headroom_bytes() / TASK_ROOM_DIVISOR).min(disk.kept_bytes);
                disk.kept_bytes.min(KEPT_FREE_BYTES_MAX) + task_bytes
            }
            Headroom::Leave => disk.kept_bytes + self.headroom_bytes(),
        };
        let available = disk.free_bytes.saturating_sub(kept_bytes);
        let promised = sums.reserved.saturating_sub(sums.written);
        Ok(available.saturating_sub(promised))
    }

    /// Returns the bytes of further blocks that would be taken.
    pub(crate) fn room(&self, headroom: Headroom) -> Result<u64, StoreError> {
        let sums = self.sums.lock();
        let of_disk = self.free_of_disk(&sums, headroom)?;
        Ok(fitting_block_bytes(
            self.free_of_budget(&sums, headroom).min(of_disk),
        ))
    }

    /// Reserves space. Returns how much more could be reserved, or an error that says what is full.
    pub(crate) fn reserve(&self, needed: u64, headroom: Headroom) -> Result<u64, StoreError> {
        let mut sums = self.sums.lock();
        let left = |free: u64, limit| {
            free.checked_sub(needed)
                .ok_or_else(|| self.full(needed, free, limit))
        };
        let of_budget = left(self.free_of_budget(&sums, headroom), Limit::Budget)?;
        // The lock must be held here, or two writers would count the same free bytes.
        let of_disk = left(self.free_of_disk(&sums, headroom)?, Limit::FileSystem)?;
        sums.reserved += needed;
        Ok(of_budget.min(of_disk))
    }

    /// Records that a part of the reserved bytes is written.
    pub(crate) fn add_written(&self, bytes: u64) {
        self.sums.lock().written += bytes;
    }

    /// Ends a reservation. `used` is the space that stays in use.
    pub(crate) fn settle(&self, reserved: u64, written: u64, used: u64) {
        let mut sums = self.sums.lock();
        debug_assert!(
            sums.reserved >= reserved && sums.written >= written,
            "{sums:?}"
        );
        sums.reserved = sums.reserved.saturating_sub(reserved);
        sums.written = sums.written.saturating_sub(written);
        sums.used = sums.used.saturating_add(used);
    }

    /// Returns the error for a write that failed because the disk was full, although the space had
    /// been reserved: another program has taken it.
    pub(crate) fn overtaken(&self, needed: u64) -> StoreError {
        let free = self.available().unwrap_or(0).min(needed);
        self.full(needed, free, Limit::FileSystem)
    }

    fn full(&self, needed: u64, free: u64, limit: Limit) -> StoreError {
        StoreError::Full {
            needed,
            free,
            budget: self.budget(),
            limit,
        }
    }

    /// Returns the free space of the file system, less what must stay free.
    pub(crate) fn available(&self) -> Result<u64, StoreError> {
        let disk = self.measure_disk()?;
        Ok(disk.free_bytes.saturating_sub(disk.kept_bytes))
    }

    fn measure_disk(&self) -> Result<DiskSpace, StoreError> {
        let found = rustix::fs::statvfs(&self.root).map_err(|errno| {
            StoreError::io("ask for the free space of", &self.root)(errno.into())
        })?;
        let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
        Ok(DiskSpace {
            free_bytes: bytes(found.f_bavail),
            kept_bytes: bytes(found.f_blocks) / 100 * KEPT_FREE_PERCENT,
        })
    }
}
