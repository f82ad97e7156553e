//! The directory: all datasets, their names and their blocks. Most other maps are indexes of
//! `datasets`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use vivat_shared::identity::Name;
use vivat_shared::ids::{DatasetId, JobId, WorkerId};
use vivat_shared::logs::job_of_log_dataset;

use super::charges::OwnerSums;
use super::dataset::Dataset;
use super::keys;
use crate::command::Rejection;
use crate::level::Level;
use crate::limits::{DATASETS_MAX, DIRECTORY_BLOCKS_MAX};

/// All datasets.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Directory {
    /// The highest id so far. Ids are never used twice. So if an id is not above this one and has
    /// no dataset here, its dataset is gone for good, unless the id was skipped.
    last: u64,
    /// Ids that were skipped when a backup was restored. Their datasets are unknown here.
    skipped: Vec<RangeInclusive<u64>>,
    datasets: BTreeMap<DatasetId, Arc<Dataset>>,
    /// Outputs that running jobs write into. They have ids but are not datasets yet.
    outputs: BTreeMap<DatasetId, Output>,
    names: BTreeMap<Arc<str>, DatasetId>,
    keys: BTreeMap<Arc<str>, DatasetId>,
    open: BTreeSet<DatasetId>,
    blocks: u64,
    /// Blocks of outputs.
    pending: u64,
    /// Number of datasets of each owner.
    owned: BTreeMap<Name, u32>,
    /// Bytes of each owner's named datasets. They are derived when a snapshot is read.
    #[serde(skip)]
    stored: OwnerSums,
}

/// An output that is not a dataset yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Output {
    job: JobId,
    /// Blocks of its accepted partitions.
    blocks: u64,
}

impl Directory {
    /// Returns a dataset, open or sealed.
    #[must_use]
    pub fn get(&self, dataset: DatasetId) -> Option<&Dataset> {
        self.datasets.get(&dataset).map(Arc::as_ref)
    }

    /// Returns the sealed dataset with this name.
    #[must_use]
    pub fn named(&self, name: &str) -> Option<&Dataset> {
        self.names.get(name).and_then(|dataset| self.get(*dataset))
    }

    /// Returns the dataset that this owner opened with a key.
    #[must_use]
    pub fn of_key(&self, level: Level, owner: Option<&Name>, key: &str) -> Option<&Dataset> {
        let found = self.get(keys::find(&self.keys, level, owner, key)?)?;
        (found.owner.as_ref() == owner || level < Level::V0_2).then_some(found)
    }

    /// Prefixes plain keys that contain the separator with their owner; see the module `keys`.
    pub(super) fn move_keys_to_owners(&mut self, level: Level) {
        let mut moved = Vec::new();
        for (id, dataset) in &mut self.datasets {
            let plain = dataset.key.clone().filter(|key| keys::looks_owned(key));
            let Some(plain) = plain else {
                continue;
            };
            self.keys.remove(&plain);
            let dataset = Arc::make_mut(dataset);
            let key = keys::indexed_key(level, dataset.owner.as_ref(), &plain);
            dataset.key = Some(Arc::clone(&key));
            moved.push((key, *id));
        }
        // Insert them after all removals, because a moved key may take the place of another one.
        self.keys.extend(moved);
    }

    /// Returns all datasets in the order in which they were opened.
    pub fn iter(&self) -> impl Iterator<Item = &Dataset> {
        self.datasets.values().map(Arc::as_ref)
    }

    /// Returns the datasets in a range of ids.
    pub(crate) fn between(
        &self,
        range: impl std::ops::RangeBounds<DatasetId>,
    ) -> impl Iterator<Item = &Dataset> {
        self.datasets
            .range(range)
            .map(|(_, dataset)| dataset.as_ref())
    }

    /// Returns the outputs that running jobs write into.
    pub(crate) fn outputs(&self) -> impl Iterator<Item = DatasetId> + '_ {
        self.outputs.keys().copied()
    }

    /// Returns the datasets that are not sealed.
    pub fn open(&self) -> impl Iterator<Item = DatasetId> + '_ {
        self.open.iter().copied()
    }

    /// Returns the sealed datasets in the order of their names, after the given name.
    pub fn after<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Dataset> {
        use std::ops::Bound::{Excluded, Unbounded};
        self.names
            .range::<str, _>((Excluded(name), Unbounded))
            .filter_map(|(_, dataset)| self.get(*dataset))
    }

    /// Returns the number of an owner's datasets.
    #[must_use]
    pub fn owned_by(&self, owner: &Name) -> u32 {
        self.owned.get(owner).copied().unwrap_or(0)
    }

    /// Returns the bytes of each owner's named datasets.
    pub(crate) fn stored(&self) -> &OwnerSums {
        &self.stored
    }

    /// Derives [`Self::stored`], which snapshots lack.
    pub(crate) fn index_stored(&mut self) {
        self.stored = OwnerSums::default();
        for dataset in self.datasets.values() {
            self.stored.add(dataset);
        }
    }

    /// Returns the jobs whose outputs have accepted blocks.
    pub(crate) fn jobs_with_blocks(&self) -> BTreeSet<JobId> {
        self.outputs
            .values()
            .filter(|output| output.blocks > 0)
            .map(|output| output.job)
            .collect()
    }

    /// Refuses more blocks than masters have memory for, including those of outputs.
    pub(crate) fn check_blocks(&self, more: u64) -> Result<(), Rejection> {
        if self.blocks + self.pending + more <= DIRECTORY_BLOCKS_MAX {
            return Ok(());
        }
        Err(Rejection::Limit {
            limit: format!("{DIRECTORY_BLOCKS_MAX} blocks of all datasets"),
        })
    }

    /// Refuses another dataset if there are too many, including outputs.
    pub(crate) fn check_datasets(&self) -> Result<(), Rejection> {
        if self.datasets.len() + self.outputs.len() < DATASETS_MAX {
            return Ok(());
        }
        Err(Rejection::Limit {
            limit: format!("{DATASETS_MAX} datasets"),
        })
    }

    /// Returns the job that writes into an output.
    #[must_use]
    pub fn writer(&self, output: DatasetId) -> Option<JobId> {
        self.outputs.get(&output).map(|output| output.job)
    }

    /// Returns true if a dataset existed and was deleted. An id that this directory never issued is
    /// not gone: it may be newer than a restored backup.
    #[must_use]
    pub(crate) fn is_gone(&self, dataset: DatasetId) -> bool {
        dataset.0 <= self.last
            && !self.skipped.iter().any(|range| range.contains(&dataset.0))
            && !self.datasets.contains_key(&dataset)
            && !self.outputs.contains_key(&dataset)
    }

    /// Skips ids that masters may have used after the backup was made. This state cannot know
    /// whether those datasets were deleted.
    pub(crate) fn skip(&mut self, numbers: u64) {
        let first = self.last + 1;
        self.last += numbers;
        self.skipped.push(first..=self.last);
    }

    /// Returns true if this id has been used or skipped.
    pub(crate) fn has_reached(&self, number: u64) -> bool {
        number <= self.last
    }

    /// Skips all ids up to this number.
    pub(crate) fn skip_up_to(&mut self, number: u64) {
        if number > self.last {
            self.skip(number - self.last);
        }
    }

    /// Returns the ids that were skipped when a backup was restored. Blocks with these dataset ids
    /// stay on the workers' disks.
    pub fn forgotten(&self) -> impl Iterator<Item = RangeInclusive<DatasetId>> + '_ {
        let ranges = self.skipped.iter();
        ranges.map(|range| DatasetId(*range.start())..=DatasetId(*range.end()))
    }

    /// Makes forgotten datasets count as deleted, up to an id.
    pub(crate) fn remove_forgotten(&mut self, until: DatasetId) {
        self.skipped.retain(|range| *range.end() > until.0);
    }

    pub(crate) fn mint(&mut self) -> DatasetId {
        self.last += 1;
        DatasetId(self.last)
    }

    /// Reserves an id for the output of a job.
    pub(crate) fn mint_output(&mut self, job: JobId) -> DatasetId {
        let output = self.mint();
        self.outputs.insert(output, Output { job, blocks: 0 });
        output
    }

    /// Updates an output's block count: adds `more` accepted blocks and subtracts `less` lost ones.
    pub(crate) fn change_output(&mut self, output: DatasetId, more: u64, less: u64) {
        if let Some(output) = self.outputs.get_mut(&output) {
            output.blocks = output.blocks + more - less;
            self.pending = self.pending + more - less;
        }
    }

    /// Removes an output from the list, because it became a dataset or was given up.
    pub(crate) fn close_output(&mut self, output: DatasetId) {
        if let Some(output) = self.outputs.remove(&output) {
            self.pending -= output.blocks;
        }
    }

    pub(crate) fn insert(&mut self, dataset: Dataset) {
        let id = dataset.id;
        if let Some(key) = &dataset.key {
            self.keys.insert(Arc::clone(key), id);
        }
        match &dataset.sealed {
            None => {
                self.open.insert(id);
            }
            Some(sealed) if sealed.named => {
                self.names.insert(Arc::from(dataset.spec.name.as_str()), id);
            }
            Some(_) => {}
        }
        self.blocks += u64::from(dataset.blocks.len());
        if let Some(owner) = &dataset.owner {
            *self.owned.entry(owner.clone()).or_insert(0) += 1;
        }
        self.stored.add(&dataset);
        self.datasets.insert(id, Arc::new(dataset));
    }

    /// Removes a dataset with its name and its key.
    pub(crate) fn remove(&mut self, id: DatasetId) -> Option<Arc<Dataset>> {
        let dataset = self.datasets.remove(&id)?;
        self.stored.subtract(&dataset);
        if let Some(key) = &dataset.key {
            self.keys.remove(key);
        }
        self.open.remove(&id);
        if dataset.sealed.as_ref().is_some_and(|sealed| sealed.named) {
            self.names.remove(dataset.spec.name.as_str());
        }
        self.blocks -= u64::from(dataset.blocks.len());
        if let Some(owner) = &dataset.owner
            && let Some(count) = self.owned.get_mut(owner)
        {
            *count -= 1;
            if *count == 0 {
                self.owned.remove(owner);
            }
        }
        Some(dataset)
    }

    /// Writes to a dataset and updates the indexes.
    pub(crate) fn update<T>(
        &mut self,
        id: DatasetId,
        write: impl FnOnce(&mut Dataset) -> T,
    ) -> Option<T> {
        let dataset = Arc::make_mut(self.datasets.get_mut(&id)?);
        let before = u64::from(dataset.blocks.len());
        let was_named = dataset.sealed.as_ref().is_some_and(|sealed| sealed.named);
        self.stored.subtract(dataset);
        let result = write(dataset);
        self.stored.add(dataset);
        self.blocks = self.blocks - before + u64::from(dataset.blocks.len());
        if dataset.sealed.is_some() {
            self.open.remove(&id);
        }
        let is_named = dataset.sealed.as_ref().is_some_and(|sealed| sealed.named);
        let name = dataset.spec.name.as_str();
        match (was_named, is_named) {
            (false, true) => {
                self.names.insert(Arc::from(name), id);
            }
            (true, false) => {
                self.names.remove(name);
            }
            (true, true) | (false, false) => {}
        }
        Some(result)
    }

    /// Removes a forgotten worker from all blocks. Returns the datasets that changed.
    pub(crate) fn forget_worker(&mut self, worker: WorkerId) -> Vec<DatasetId> {
        let held = |dataset: &&Dataset| dataset.blocks.is_held_by(worker);
        let touched: Vec<DatasetId> = self.iter().filter(held).map(|held| held.id).collect();
        for id in &touched {
            self.update(*id, |dataset| dataset.blocks.forget(worker));
        }
        touched
    }

    /// Returns the recorded block count of an output.
    pub(crate) fn output_blocks(&self, output: DatasetId) -> Option<u64> {
        self.outputs.get(&output).map(|output| output.blocks)
    }

    /// Returns true if the indexes match the datasets. Used by `invariants`.
    pub(crate) fn is_consistent(&self) -> bool {
        let mut derived = Self {
            last: self.last,
            skipped: self.skipped.clone(),
            outputs: self.outputs.clone(),
            pending: self.outputs.values().map(|output| output.blocks).sum(),
            ..Self::default()
        };
        for dataset in self.iter() {
            derived.insert(dataset.clone());
        }
        let minted = |id: &DatasetId| id.0 <= self.last || job_of_log_dataset(*id).is_some();
        derived == *self && self.datasets.keys().all(minted)
    }
}
