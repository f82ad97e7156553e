//! Keeps the list of lost blocks for the leader, and the list of blocks that the leader wants
//! deleted.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use vivat_shared::ids::{BlockId, DatasetId};
use vivat_shared::limits::BLOCKS_LISTED_MAX;
use vivat_store::{DamagedBlock, Deletion, Store, Usage};

use super::Blocks;

/// Number of datasets that one heartbeat asks about.
const DATASETS_ASKED_MAX: usize = 256;
/// How often to ask the store for damage that it has found. The store cannot wake a task.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// The two lists.
#[derive(Debug)]
pub(super) struct PendingBlockChanges {
    damaged: Mutex<Receiver<DamagedBlock>>,
    pending: Mutex<Pending>,
    lost_added: Notify,
    deletion_added: Notify,
}

#[derive(Debug, Default)]
struct Pending {
    /// Lost copies that no leader knows about yet.
    lost: BTreeSet<BlockId>,
    /// Blocks and datasets to be deleted.
    blocks: BTreeSet<BlockId>,
    datasets: BTreeSet<DatasetId>,
    /// The last dataset that a heartbeat has asked about.
    asked: Option<DatasetId>,
}

impl PendingBlockChanges {
    pub(super) fn new(damaged: Receiver<DamagedBlock>) -> Self {
        Self {
            damaged: Mutex::new(damaged),
            pending: Mutex::default(),
            lost_added: Notify::new(),
            deletion_added: Notify::new(),
        }
    }

    /// Adds the damaged copies that the store has found to the list of lost ones.
    pub(super) fn look_for_damage(&self) {
        let found: Vec<DamagedBlock> = {
            let damaged = self.damaged.lock();
            damaged.try_iter().collect()
        };
        for DamagedBlock { id, damage } in found {
            tracing::warn!(block = %id, damage = %damage, "a copy is damaged; dropped");
            self.add_lost(id);
        }
    }

    /// Records a block that is missing here although the directory lists it.
    pub(super) fn add_lost(&self, id: BlockId) {
        self.pending.lock().lost.insert(id);
        self.lost_added.notify_one();
    }
}

impl Blocks {
    /// Returns how much of the budget is used. If the store accepts no more blocks, the budget is
    /// reported as fully used.
    pub(crate) fn usage(&self) -> Usage {
        let usage = self.store().usage();
        let stopped = self.store().is_stopped();
        let budget = if stopped { usage.used } else { usage.budget };
        Usage { budget, ..usage }
    }

    /// Waits until there are lost copies that no leader knows about, and returns some of them.
    pub(crate) async fn lost(&self) -> Vec<BlockId> {
        let upkeep = self.upkeep();
        loop {
            upkeep.look_for_damage();
            let lost: Vec<BlockId> = {
                let mut pending = upkeep.pending.lock();
                // A block that has been copied here again is no longer lost.
                pending
                    .lost
                    .retain(|id| self.store().summary(*id).is_none());
                pending
                    .lost
                    .iter()
                    .copied()
                    .take(BLOCKS_LISTED_MAX)
                    .collect()
            };
            if !lost.is_empty() {
                return lost;
            }
            tokio::select! {
                () = upkeep.lost_added.notified() => {}
                () = tokio::time::sleep(LOOK_INTERVAL) => {}
            }
        }
    }

    /// Removes blocks from the list, because a leader knows that they are lost.
    pub(crate) fn forget_lost(&self, known: &[BlockId]) {
        let mut pending = self.upkeep().pending.lock();
        for id in known {
            pending.lost.remove(id);
        }
    }

    /// Returns some of the datasets that have blocks here. Repeated calls go through all of them.
    pub(crate) fn some_datasets(&self) -> Vec<u64> {
        let mut pending = self.upkeep().pending.lock();
        let mut found = self.store().datasets(pending.asked, DATASETS_ASKED_MAX);
        if found.len() < DATASETS_ASKED_MAX {
            let rest = DATASETS_ASKED_MAX - found.len();
            let first = self.store().datasets(None, rest);
            // Wraps around to the first dataset, and stops where this call began.
            let unasked = |id: &DatasetId| pending.asked.is_some_and(|asked| *id <= asked);
            found.extend(first.into_iter().take_while(unasked));
        }
        pending.asked = found.last().copied();
        found.into_iter().map(|dataset| dataset.0).collect()
    }

    /// Deletes copies that the leader does not want. Those in use stay; the next report lists them,
    /// and the leader decides again.
    pub(crate) fn remove(&self, ids: impl IntoIterator<Item = BlockId>) {
        self.upkeep().pending.lock().blocks.extend(ids);
        self.upkeep().deletion_added.notify_one();
    }

    /// Deletes the blocks of datasets that no longer exist. Those in use stay until a later
    /// heartbeat asks about them.
    pub(crate) fn forget(&self, datasets: impl IntoIterator<Item = DatasetId>) {
        self.upkeep().pending.lock().datasets.extend(datasets);
        self.upkeep().deletion_added.notify_one();
    }

    /// Deletes the blocks that are listed for deletion. Runs for as long as the worker lives.
    pub(crate) async fn delete_pending(&self) -> Infallible {
        loop {
            let doomed = {
                let mut pending = self.upkeep().pending.lock();
                (
                    std::mem::take(&mut pending.blocks),
                    std::mem::take(&mut pending.datasets),
                )
            };
            let (blocks, datasets) = doomed;
            if blocks.is_empty() && datasets.is_empty() {
                self.upkeep().deletion_added.notified().await;
                continue;
            }
            let store = self.store().clone();
            let delete = move || {
                let blocks: Vec<BlockId> = blocks.into_iter().collect();
                delete(&store, &blocks);
                for dataset in datasets {
                    delete_dataset(&store, dataset);
                }
            };
            if self.threads().run(delete).await.is_err() {
                tracing::error!("deleting blocks panicked");
            }
        }
    }
}

fn delete_dataset(store: &Store, dataset: DatasetId) {
    let mut after = (dataset.0.checked_sub(1)).map(|before| BlockId {
        dataset: DatasetId(before),
        index: u64::MAX,
    });
    loop {
        let page = store.list(after, BLOCKS_LISTED_MAX);
        let of_it = page.iter().map(|summary| summary.id);
        let ids: Vec<BlockId> = of_it.take_while(|id| id.dataset == dataset).collect();
        let Some(last) = ids.last() else {
            return;
        };
        after = Some(*last);
        delete(store, &ids);
    }
}

fn delete(store: &Store, ids: &[BlockId]) {
    match store.delete(ids) {
        Ok(answers) => {
            for (block, deletion) in answers {
                match deletion {
                    Deletion::Deleted => tracing::debug!(%block, "block deleted"),
                    Deletion::NotHere => {}
                }
            }
        }
        // The next report or heartbeat brings the same order.
        Err(error) => tracing::warn!(error = %error, "cannot delete blocks"),
    }
}
