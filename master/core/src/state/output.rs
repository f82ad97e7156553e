//! The blocks that the accepted reduces of a round have written.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use vivat_shared::dataset::{BlockSummary, ReplicatedBlock};
use vivat_shared::ids::{BlockId, DatasetId, WorkerId};

/// An output that will become a dataset.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatasetOutput {
    /// The dataset's id.
    pub dataset: DatasetId,
    /// The blocks of each accepted partition.
    pub parts: BTreeMap<u32, Vec<ReplicatedBlock>>,
}

impl DatasetOutput {
    pub(crate) fn new(dataset: DatasetId) -> Self {
        Self {
            dataset,
            parts: BTreeMap::new(),
        }
    }

    /// Returns the partition that a block belongs to.
    #[must_use]
    pub fn part_of(id: BlockId) -> Option<u32> {
        u32::try_from(id.index >> 32).ok()
    }

    /// Returns the size of its accepted parts.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        let blocks = self.parts.values().flatten();
        blocks.map(|block| block.summary.bytes).sum()
    }

    /// Adds a worker as holder of a block, if the block has this size and checksum.
    pub(crate) fn add_holder(&mut self, copy: BlockSummary, worker: WorkerId) {
        let part = Self::part_of(copy.id).and_then(|part| self.parts.get_mut(&part));
        for block in part.into_iter().flatten() {
            if block.summary == copy
                && let Err(at) = block.workers.binary_search(&worker)
            {
                block.workers.insert(at, worker);
            }
        }
    }

    /// Removes a worker as holder of a block.
    pub(crate) fn drop_holder(&mut self, id: BlockId, worker: WorkerId) {
        let part = Self::part_of(id).and_then(|part| self.parts.get_mut(&part));
        for block in part.into_iter().flatten() {
            if block.summary.id == id {
                block.workers.retain(|holder| *holder != worker);
            }
        }
    }

    /// Removes a forgotten worker from all blocks.
    pub(crate) fn forget(&mut self, worker: WorkerId) {
        for block in self.parts.values_mut().flatten() {
            block.workers.retain(|holder| *holder != worker);
        }
    }

    /// Returns true if a worker has any of its blocks.
    pub(crate) fn is_held_by(&self, worker: WorkerId) -> bool {
        let mut blocks = self.parts.values().flatten();
        blocks.any(|block| block.workers.contains(&worker))
    }
}
