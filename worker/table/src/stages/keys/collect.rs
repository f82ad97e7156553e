//! Gives the filters of a task their sets: it collects the keys, or reads what a stage has stored.

use std::future::ready;
use std::sync::Arc;

use datafusion::common::{Result, internal_datafusion_err};
use futures_util::TryStreamExt;

use super::set::{BLOOM_BYTES_PER_KEY, KeySet, keys_of};
use super::{FEW_BYTES, KeyFilter, KeySource, StoredSet};
use crate::leaf::one_batch;
use crate::source::Scan;
use crate::stages::exchange::whole;
use crate::stages::{Local, Node, Plan};

/// The fraction of a slot's memory for the keys of one source, while they are collected.
const KEYS_DIVISOR: usize = 16;
/// That for one set. A Bloom filter never needs more.
const SET_DIVISOR: usize = 64;
/// All tasks of a scan wait for the one that collects their keys. So it reads at most this many
/// times what one of them scans.
const PARTITION_FACTOR: u64 = 8;

impl Local<'_> {
    /// Gives the filters of a node's scans their sets.
    pub(in crate::stages) async fn read_keys(&self, node: &mut Node) -> Result<()> {
        for filter in &mut node.key_filters {
            let set = match filter.stored {
                Some(stored) => self.stored_set(stored).await?,
                None => {
                    let own_bytes = filter
                        .partition_bytes
                        .max(filter.scan_bytes / u64::from(self.tasks));
                    let bytes_max = filter.source.bytes_max(own_bytes);
                    self.collect(&filter.source, bytes_max, usize::MAX).await?
                }
            };
            filter.set = set.map(Arc::new);
        }
        for child in &mut node.children {
            Box::pin(self.read_keys(child)).await?;
        }
        Ok(())
    }

    /// Returns the operator of a task that collects one set for other tasks.
    pub(in crate::stages) async fn key_set(&self, node: &Node) -> Result<Plan> {
        let filter = node.key_filters.get(self.task as usize);
        let KeyFilter {
            source,
            scan_bytes,
            partition_bytes,
            ..
        } = filter.ok_or_else(|| internal_datafusion_err!("the stage has no such task"))?;
        let bytes_max = source
            .bytes_max(*scan_bytes)
            .min(FEW_BYTES.max(partition_bytes * PARTITION_FACTOR));
        // Each task of the scan reads the set.
        let set_bytes_max = usize::try_from(FEW_BYTES.max(*partition_bytes)).unwrap_or(usize::MAX);
        let set = self.collect(source, bytes_max, set_bytes_max).await?;
        let batch = KeySet::encode(set.as_ref())?;
        Ok(one_batch(KeySet::schema(), move |_| {
            Ok(ready(Ok(batch.clone())))
        }))
    }

    async fn stored_set(&self, StoredSet { stage, part }: StoredSet) -> Result<Option<KeySet>> {
        let part = self.parts(stage)?.get(part..=part);
        let part = part.ok_or_else(|| internal_datafusion_err!("stage {stage} lacks a set"))?;
        KeySet::decode(self.fetcher.read(&whole(part), KeySet::schema())).await
    }

    /// Returns the keys of a source, unless it has more than `bytes_max`, or the set would have
    /// more than `set_bytes_max`.
    async fn collect(
        &self,
        source: &KeySource,
        bytes_max: u64,
        set_bytes_max: usize,
    ) -> Result<Option<KeySet>> {
        if self.bytes(&source.node)? > bytes_max {
            return Ok(None);
        }
        let mut node = source.node.clone();
        Box::pin(self.read_keys(&mut node)).await?;
        let keys_max = (self.memory_bytes / KEYS_DIVISOR / size_of::<i64>())
            .min(set_bytes_max / BLOOM_BYTES_PER_KEY);

        let (mut batches, mut keys) = (self.rows_of(&node)?, Vec::new());
        while let Some(batch) = batches.try_next().await? {
            for key in keys_of(batch.column(source.column))?.iter().flatten() {
                if keys.last() != Some(&key) {
                    keys.push(key);
                }
            }
            if keys.len() > keys_max {
                return Ok(None);
            }
        }
        let bitmap_bytes_max = (self.memory_bytes / SET_DIVISOR).min(set_bytes_max / 2);
        Ok(Some(KeySet::new(&keys, bitmap_bytes_max)))
    }

    /// Returns the size of the tables and the stages that a node reads, in all tasks.
    fn bytes(&self, node: &Node) -> Result<u64> {
        match (node.role.stage(), Scan::from_plan(&node.plan)) {
            (Some(stage), _) => self.stage_bytes(stage),
            (None, Some(scan)) => Ok(scan.bytes()),
            (None, None) => node.children.iter().map(|child| self.bytes(child)).sum(),
        }
    }
}
