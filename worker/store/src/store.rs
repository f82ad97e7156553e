//! The handle of the store: lists, opens and deletes blocks.
//!
//! The names in a shard change only under the shard's lock, which is also held while its directory
//! is synced. So a finished block cannot be half deleted. And after a failed sync, no other thread
//! can sync that directory again and wrongly conclude that it is durable.

pub(crate) mod reader;
pub(crate) mod spills;
pub(crate) mod writer;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::Sender;

use parking_lot::{Mutex, MutexGuard};
use vivat_disk::FileLock;
use vivat_shared::dataset::BlockSummary;
use vivat_shared::ids::{BlockId, DatasetId};

use crate::error::{Damage, StoreError};
use crate::layout::{Layout, shard_of};
use crate::quarantine::Quarantine;
use crate::space::{
    FIRST_RESERVATION_BYTES, Headroom, Retention, Room, Space, Usage, block_charge,
};
use reader::BlockReader;
use writer::{BlockWriter, Created};

/// A lost copy, to be reported to the directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DamagedBlock {
    /// The block.
    pub id: BlockId,
    /// How it is damaged.
    pub damage: Damage,
}

/// The result of deleting a block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Deletion {
    /// It is deleted, and stays deleted after a power cut.
    Deleted,
    /// It was not here.
    NotHere,
}

/// A finished block.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) bytes: u64,
    pub(crate) crc32c: u32,
    /// Distinguishes this file from an earlier one with the same id.
    pub(crate) generation: u64,
}

impl Entry {
    pub(crate) fn summary(&self, id: BlockId) -> BlockSummary {
        BlockSummary {
            id,
            bytes: self.bytes,
            crc32c: self.crc32c,
        }
    }
}

/// A shard's directory.
#[derive(Debug, Default)]
pub(crate) struct Shard {
    /// The directory exists, and its name is synced.
    pub(crate) is_made: bool,
}

#[derive(Debug)]
pub(crate) struct Inner {
    pub(crate) layout: Layout,
    pub(crate) space: Space,
    pub(crate) shards: Vec<Mutex<Shard>>,
    /// Held while directories of shards are created.
    pub(crate) making: Mutex<()>,
    pub(crate) index: Mutex<BTreeMap<BlockId, Entry>>,
    pub(crate) quarantine: Mutex<Quarantine>,
    /// At most one message for each block, because a copy is reported once.
    pub(crate) damaged: Sender<DamagedBlock>,
    pub(crate) stopped: AtomicBool,
    pub(crate) next_number: AtomicU64,
    /// False if the store is temporary: it ends with the process, so nothing is synced.
    pub(crate) syncs: bool,
    pub(crate) _lock: FileLock,
}

/// An open block store. Clones share it.
#[derive(Debug, Clone)]
pub struct Store {
    pub(crate) inner: Arc<Inner>,
}

impl Store {
    /// Starts a block of at most `bytes_max` bytes, or returns the existing one. Two senders may
    /// write the same block at the same time. The first to finish wins, and the other learns that
    /// the same bytes are stored. So a sender can start again after a broken connection, without
    /// waiting for the old writer to end.
    ///
    /// # Errors
    ///
    /// Returns [`StoreError::Full`], [`StoreError::Stopped`] or an error of the operating system.
    pub fn create(
        &self,
        id: BlockId,
        bytes_max: u64,
        retention: Retention,
    ) -> Result<Created, StoreError> {
        if let Some(here) = self.summary(id) {
            return Ok(Created::Already(here));
        }
        self.check_running()?;
        let first_bytes = match retention {
            // Most of these stay small, and the blocks of all slots must fit into the headroom.
            Retention::Temporary if bytes_max > FIRST_RESERVATION_BYTES => 0,
            Retention::Temporary | Retention::Lasting => bytes_max.min(FIRST_RESERVATION_BYTES),
        };
        let charge = block_charge(first_bytes);
        self.reserve(charge, retention.headroom(first_bytes))?;
        BlockWriter::begin(self.clone(), id, bytes_max, retention, charge).map(Created::Writer)
    }

    /// Returns the size and checksum of a block, if it is here.
    #[must_use]
    pub fn summary(&self, id: BlockId) -> Option<BlockSummary> {
        self.lock_index().get(&id).map(|entry| entry.summary(id))
    }

    /// Returns up to `count_max` blocks after the given one, in the order of ids, for reports that
    /// list them page by page. Reads nothing from the disk.
    #[must_use]
    pub fn list(&self, after: Option<BlockId>, count_max: usize) -> Vec<BlockSummary> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let index = self.lock_index();
        let behind = index.range((from, Bound::Unbounded));
        behind
            .take(count_max)
            .map(|(id, entry)| entry.summary(*id))
            .collect()
    }

    /// Returns up to `count_max` datasets after the given one that have blocks here, in the order
    /// of ids.
    #[must_use]
    pub fn datasets(&self, after: Option<DatasetId>, count_max: usize) -> Vec<DatasetId> {
        let index = self.lock_index();
        let mut from = after.map_or(Bound::Unbounded, behind);
        let mut found = Vec::new();
        while found.len() < count_max {
            let Some((id, _)) = index.range((from, Bound::Unbounded)).next() else {
                break;
            };
            found.push(id.dataset);
            from = behind(id.dataset);
        }
        found
    }

    /// Opens a block for reading. The block may be deleted meanwhile, but the reader can still read
    /// all of it.
    ///
    /// # Errors
    ///
    /// Returns [`StoreError::NotFound`], [`StoreError::Damaged`] or an error of the operating
    /// system.
    pub fn reader(&self, id: BlockId) -> Result<BlockReader, StoreError> {
        // The loop repeats only if the block's file was replaced by a new one in the meantime.
        loop {
            let (summary, generation) = {
                let index = self.lock_index();
                let entry = index.get(&id).ok_or(StoreError::NotFound { block: id })?;
                (entry.summary(id), entry.generation)
            };
            match BlockReader::open(self.clone(), summary, generation) {
                Err(StoreError::Damaged { block, damage }) => {
                    if self.mark_damaged(id, generation, damage) {
                        return Err(StoreError::Damaged { block, damage });
                    }
                }
                outcome => return outcome,
            }
        }
    }

    /// Deletes blocks, with one sync for each shard. The results are in the order of ids.
    ///
    /// # Errors
    ///
    /// Returns [`StoreError::Stopped`] or an error of the operating system. After the latter, some
    /// blocks may already be deleted; retry the call.
    pub fn delete(&self, ids: &[BlockId]) -> Result<Vec<(BlockId, Deletion)>, StoreError> {
        let mut by_shard: BTreeMap<u8, Vec<BlockId>> = BTreeMap::new();
        for &id in ids {
            by_shard.entry(shard_of(id)).or_default().push(id);
        }
        let mut answers = Vec::with_capacity(ids.len());
        for (shard, ids) in by_shard {
            let guard = self.lock_shard(shard);
            self.check_running()?;
            let before = answers.len();
            for id in ids {
                answers.push((id, self.delete_one(id)?));
            }
            let changed = answers[before..]
                .iter()
                .any(|(_, deletion)| *deletion == Deletion::Deleted);
            if changed {
                self.sync_directory(&self.inner.layout.shard(shard))?;
            }
            drop(guard);
        }
        answers.sort_by_key(|(id, _)| *id);
        Ok(answers)
    }

    /// Returns how much of the budget is used.
    #[must_use]
    pub fn usage(&self) -> Usage {
        self.inner.space.usage()
    }

    /// Returns how much more the budget and the file system take.
    ///
    /// # Errors
    ///
    /// Returns an error of the operating system.
    pub fn room(&self) -> Result<Room, StoreError> {
        if self.is_stopped() {
            return Ok(Room::default());
        }
        Ok(Room {
            lasting_bytes: self.inner.space.room(Headroom::Leave)?,
            temporary_bytes: self.inner.space.room(Headroom::Use)?,
        })
    }

    /// Changes the budget. If blocks take more already, new ones are refused, but none is deleted.
    pub fn set_budget(&self, bytes: u64) {
        self.inner.space.set_budget(bytes);
    }

    /// Returns the space that the file system has for blocks, regardless of the budget.
    ///
    /// # Errors
    ///
    /// Returns an error of the operating system.
    pub fn free_bytes(&self) -> Result<u64, StoreError> {
        self.inner.space.available()
    }

    /// Returns true if the store accepts no more blocks; see [`StoreError::Stopped`].
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        self.inner.stopped.load(Ordering::SeqCst)
    }

    /// Deletes one block. The caller holds the lock of its shard.
    fn delete_one(&self, id: BlockId) -> Result<Deletion, StoreError> {
        let entry = self.lock_index().remove(&id);
        let Some(entry) = entry else {
            return Ok(Deletion::NotHere);
        };
        let path = self.inner.layout.block(id);
        match fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                self.lock_index().insert(id, entry);
                Err(StoreError::io("delete", &path)(error))
            }
            Ok(()) | Err(_) => {
                self.inner.space.remove_used(block_charge(entry.bytes));
                Ok(Deletion::Deleted)
            }
        }
    }

    /// Moves a damaged copy aside and reports it. Returns false if the file is gone: it was
    /// deleted, or another caller has reported it.
    pub(crate) fn mark_damaged(&self, id: BlockId, generation: u64, damage: Damage) -> bool {
        let _shard = self.lock_shard(shard_of(id));
        let entry = {
            let mut index = self.lock_index();
            match index.get(&id) {
                Some(entry) if entry.generation == generation => index.remove(&id),
                Some(_) | None => None,
            }
        };
        let Some(entry) = entry else {
            return false;
        };
        let inner = &self.inner;
        self.lock_aside().take(
            &inner.layout.damaged(),
            &inner.layout.block(id),
            block_charge(entry.bytes),
            &inner.space,
        );
        // This fails if nobody receives the reports. The next report of all blocks shows the loss
        // too.
        inner.damaged.send(DamagedBlock { id, damage }).ok();
        true
    }

    pub(crate) fn check_running(&self) -> Result<(), StoreError> {
        if self.is_stopped() {
            return Err(StoreError::Stopped);
        }
        Ok(())
    }

    /// Stops accepting blocks after a failed sync: the kernel may have dropped the data, and a
    /// second sync would not report that again.
    pub(crate) fn stop(&self) {
        self.inner.stopped.store(true, Ordering::SeqCst);
    }

    /// Syncs the names in a directory. The caller holds a lock for that directory.
    pub(crate) fn sync_directory(&self, path: &Path) -> Result<(), StoreError> {
        if !self.inner.syncs {
            return Ok(());
        }
        sync_directory(path).inspect_err(|_| self.stop())
    }

    pub(crate) fn next_number(&self) -> u64 {
        self.inner.next_number.fetch_add(1, Ordering::Relaxed)
    }

    /// Returns a generation that is higher than that of every block so far.
    pub(crate) fn next_generation(&self) -> u64 {
        self.inner.next_number.load(Ordering::Relaxed)
    }

    /// Reserves space. Deletes the damaged files that were moved aside if they are in the way.
    fn reserve(&self, charge: u64, headroom: Headroom) -> Result<u64, StoreError> {
        let space = &self.inner.space;
        // Damaged files are no reason to go beyond the budget.
        let usage = space.usage();
        if usage.used.saturating_add(charge) > usage.budget {
            self.lock_aside().clear(space);
        }
        match space.reserve(charge, headroom) {
            Err(StoreError::Full { .. }) if self.lock_aside().clear(space) => {
                space.reserve(charge, headroom)
            }
            outcome => outcome,
        }
    }

    pub(crate) fn lock_index(&self) -> MutexGuard<'_, BTreeMap<BlockId, Entry>> {
        self.inner.index.lock()
    }

    pub(crate) fn lock_shard(&self, shard: u8) -> MutexGuard<'_, Shard> {
        self.inner.shards[usize::from(shard)].lock()
    }

    fn lock_aside(&self) -> MutexGuard<'_, Quarantine> {
        self.inner.quarantine.lock()
    }
}

/// Returns the bound after all blocks of a dataset.
fn behind(dataset: DatasetId) -> Bound<BlockId> {
    Bound::Excluded(BlockId {
        dataset,
        index: u64::MAX,
    })
}

pub(crate) fn sync_directory(path: &Path) -> Result<(), StoreError> {
    File::open(path)
        .and_then(|directory| directory.sync_all())
        .map_err(StoreError::io("sync", path))
}
