//! A dataset in the directory: its blocks in order, and the workers that have them.
//!
//! # The life of a dataset
//!
//! The client opens the dataset, sends blocks from worker to worker, and seals it. Each block is
//! synced on every worker before it is acknowledged. The entry that seals the dataset makes it
//! visible. A job holds a dataset by its id, so it cannot vanish under the job.
//!
//! If a worker takes no copy, the writer asks the leader for another (S22). A job that ends without
//! a result stays a reader of its uploads. The leader removes the uploads and results that killed
//! clients have left (`master/core/src/temporary.rs`).
//!
//! A writer says whether its block is temporary. Only small temporary blocks may use a store's
//! headroom (`worker/store/src/space.rs`), and heartbeats tell the room for both kinds. So small
//! jobs run on full workers.
//!
//! `apply` checks new blocks and results against their owner's limit (`master/core/src/stored.rs`).
//! Clients announce sizes, and running tasks tell theirs with each block, but only so that the
//! leader can stop them sooner.
//!
//! Workers report all their blocks after registration and once a minute; the leader corrects the
//! directory. A lost worker stays listed as a holder, because its disk may come back. Blocks with
//! too few copies are copied, the rarest first. A block is deleted only if the log says that its
//! dataset is gone, or that enough other copies exist.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use vivat_shared::dataset::{BlockSummary, DatasetFile, DatasetSpec, ReplicatedBlock};
use vivat_shared::identity::Name;
use vivat_shared::ids::{BlockId, DatasetId, JobId, WorkerId};

/// One block of a dataset.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockRow {
    /// Its number in the dataset. Numbers rise along the table.
    pub index: u64,
    /// Total size of this block and all before it.
    pub end: u64,
    /// Checksum of its data.
    pub crc32c: u32,
    /// The workers that have it, in order. If empty, every replica is lost (S6).
    pub workers: Vec<WorkerId>,
}

/// The blocks of a dataset in order.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct BlockTable {
    rows: Vec<BlockRow>,
    /// How many blocks each worker has, derived from `rows`.
    holders: BTreeMap<WorkerId, u32>,
}

impl BlockTable {
    /// Returns the number of blocks.
    #[must_use]
    pub fn len(&self) -> u32 {
        u32::try_from(self.rows.len()).unwrap_or(u32::MAX)
    }

    /// Returns true if there are no blocks.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Returns the total size of the first `position` blocks.
    #[must_use]
    pub fn bytes_before(&self, position: u32) -> u64 {
        let last = (position as usize).min(self.rows.len()).checked_sub(1);
        last.and_then(|last| self.rows.get(last))
            .map_or(0, |row| row.end)
    }

    /// Returns the rows in order.
    #[must_use]
    pub fn rows(&self) -> &[BlockRow] {
        &self.rows
    }

    /// Returns the id, size and checksum of the block at a position.
    #[must_use]
    pub fn summary(&self, dataset: DatasetId, position: u32) -> Option<BlockSummary> {
        let row = self.rows.get(position as usize)?;
        Some(BlockSummary {
            id: BlockId {
                dataset,
                index: row.index,
            },
            bytes: row.end - self.bytes_before(position),
            crc32c: row.crc32c,
        })
    }

    /// Returns the position of the block with this number.
    #[must_use]
    pub fn position(&self, index: u64) -> Option<u32> {
        let found = self.rows.binary_search_by_key(&index, |row| row.index);
        found.ok().and_then(|at| u32::try_from(at).ok())
    }

    /// Returns the positions of the blocks that contain a range of the dataset's bytes.
    #[must_use]
    pub fn spanning(&self, start: u64, end: u64) -> std::ops::Range<u32> {
        let at = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        let first = self.rows.partition_point(|row| row.end <= start);
        let before = |row: &BlockRow| row.end < end;
        let last = self.rows.partition_point(before);
        at(first)..at((last + 1).min(self.rows.len())).max(at(first))
    }

    /// Returns true if a worker has any of the blocks.
    #[must_use]
    pub fn is_held_by(&self, worker: WorkerId) -> bool {
        self.holders.contains_key(&worker)
    }

    /// Returns how many blocks each worker has.
    #[must_use]
    pub fn holders(&self) -> &BTreeMap<WorkerId, u32> {
        &self.holders
    }

    /// Appends a block. Its number must be higher than the last one's.
    pub(crate) fn push(&mut self, block: &ReplicatedBlock) {
        let workers: BTreeSet<WorkerId> = block.workers.iter().copied().collect();
        for worker in &workers {
            *self.holders.entry(*worker).or_insert(0) += 1;
        }
        self.rows.push(BlockRow {
            index: block.summary.id.index,
            end: self.bytes_before(u32::MAX) + block.summary.bytes,
            crc32c: block.summary.crc32c,
            workers: workers.into_iter().collect(),
        });
    }

    /// Inserts a block at the position that its number gives it.
    pub(crate) fn insert(&mut self, block: &ReplicatedBlock) {
        let index = block.summary.id.index;
        let at = self.rows.partition_point(|row| row.index < index);
        let behind = self.rows.split_off(at);
        self.push(block);
        for mut row in behind {
            row.end += block.summary.bytes;
            self.rows.push(row);
        }
    }

    /// Adds a holder to a block. Returns false if the worker already was a holder.
    pub(crate) fn add_holder(&mut self, position: u32, worker: WorkerId) -> bool {
        let Some(row) = self.rows.get_mut(position as usize) else {
            return false;
        };
        let Err(at) = row.workers.binary_search(&worker) else {
            return false;
        };
        row.workers.insert(at, worker);
        *self.holders.entry(worker).or_insert(0) += 1;
        true
    }

    /// Removes a holder from a block. Returns false if the worker was not a holder.
    pub(crate) fn drop_holder(&mut self, position: u32, worker: WorkerId) -> bool {
        let Some(row) = self.rows.get_mut(position as usize) else {
            return false;
        };
        let Ok(at) = row.workers.binary_search(&worker) else {
            return false;
        };
        row.workers.remove(at);
        if let Some(count) = self.holders.get_mut(&worker) {
            *count -= 1;
            if *count == 0 {
                self.holders.remove(&worker);
            }
        }
        true
    }

    /// Removes a worker from all blocks.
    pub(crate) fn forget(&mut self, worker: WorkerId) {
        if self.holders.remove(&worker).is_none() {
            return;
        }
        for row in &mut self.rows {
            row.workers.retain(|holder| *holder != worker);
        }
    }
}

/// The list of a dataset's files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum FileList {
    /// The list itself.
    Listed(Vec<DatasetFile>),
    /// The list is in this many blocks at the end.
    InBlocks(u32),
}

/// What is fixed when a dataset is sealed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sealed {
    /// The list of its files.
    pub files: FileList,
    /// Number of files.
    pub file_count: u64,
    /// Size of all files.
    pub bytes: u64,
    /// Whether it can be found by its name. A dataset that was replaced or removed while a job
    /// reads it loses its name, and is deleted when the job ends.
    pub named: bool,
}

/// A dataset.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dataset {
    /// Its id.
    pub id: DatasetId,
    /// The idempotency key that it was opened with; `None` if a job wrote it.
    pub key: Option<Arc<str>>,
    /// Its owner; `None` in an unsecured cluster.
    pub owner: Option<Name>,
    /// Name, format, shape and number of replicas. Never changes.
    pub spec: DatasetSpec,
    /// When it was opened, or written by a job, in milliseconds since 1970.
    pub created_at_ms: u64,
    /// The job that wrote it.
    pub job: Option<JobId>,
    /// None while it is open.
    pub sealed: Option<Sealed>,
    /// Its blocks. If the list of files is in blocks, those are the last.
    pub blocks: BlockTable,
    /// Jobs that read it and have not ended, or that keep it for a retry.
    pub readers: BTreeSet<JobId>,
    /// When it is removed.
    #[serde(skip)]
    pub lifetime: Lifetime,
}

/// When a named dataset is removed, if no user removes it before.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Lifetime {
    /// Never.
    #[default]
    Permanent,
    /// When its last reader has succeeded or is forgotten. Without one, when its client is gone.
    Upload,
    /// After [`crate::limits::UNFETCHED_FOR_MS`]. Its client fetches and removes it sooner.
    UntilFetched,
}

impl Dataset {
    /// Returns the number of blocks that hold the list of files.
    #[must_use]
    pub fn list_blocks(&self) -> u32 {
        match self.sealed.as_ref().map(|sealed| &sealed.files) {
            Some(FileList::InBlocks(blocks)) => *blocks,
            Some(FileList::Listed(_)) | None => 0,
        }
    }

    /// Updates the size after blocks were added. The dataset's single file spans all its blocks.
    pub(crate) fn resize(&mut self) {
        let all = self.blocks.bytes_before(u32::MAX);
        let Some(sealed) = &mut self.sealed else {
            return;
        };
        sealed.bytes = all;
        if let FileList::Listed(files) = &mut sealed.files
            && let [file] = files.as_mut_slice()
        {
            file.bytes = all;
        }
    }

    /// Returns its files, if the list is not in blocks.
    #[must_use]
    pub fn listed(&self) -> Option<&[DatasetFile]> {
        match self.sealed.as_ref().map(|sealed| &sealed.files) {
            Some(FileList::Listed(files)) => Some(files),
            Some(FileList::InBlocks(_)) | None => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(bytes: &[u64]) -> BlockTable {
        let mut table = BlockTable::default();
        for (index, bytes) in bytes.iter().enumerate() {
            table.push(&ReplicatedBlock {
                summary: BlockSummary {
                    id: BlockId {
                        dataset: DatasetId(1),
                        index: index as u64 * 10,
                    },
                    bytes: *bytes,
                    crc32c: 0,
                },
                workers: vec![WorkerId(2), WorkerId(1)],
            });
        }
        table
    }

    #[test]
    fn range_of_bytes_lies_in_the_blocks_that_it_touches() {
        let table = table(&[10, 10, 5]);
        assert_eq!(table.spanning(0, 1), 0..1);
        assert_eq!(table.spanning(0, 10), 0..1);
        assert_eq!(table.spanning(9, 11), 0..2);
        assert_eq!(table.spanning(10, 20), 1..2);
        assert_eq!(table.spanning(10, 25), 1..3);
        assert_eq!(table.spanning(24, 25), 2..3);
        assert!(table.spanning(25, 25).is_empty());
    }

    #[test]
    fn holder_that_has_nothing_more_is_none() {
        let mut table = table(&[1, 1]);
        assert!(table.is_held_by(WorkerId(1)));
        assert!(table.drop_holder(0, WorkerId(1)));
        assert!(!table.drop_holder(0, WorkerId(1)));
        assert!(table.drop_holder(1, WorkerId(1)));
        assert!(!table.is_held_by(WorkerId(1)));
        assert!(table.add_holder(1, WorkerId(1)));
        table.forget(WorkerId(2));
        let holders: Vec<_> = table.rows().iter().map(|row| row.workers.clone()).collect();
        assert_eq!(holders, [vec![], vec![WorkerId(1)]]);
    }
}
