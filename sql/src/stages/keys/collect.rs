//! Gives the filters of a task their sets: it collects the keys, or reads what a stage has stored.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::Arc;

use datafusion::common::{Result, internal_datafusion_err};
use futures_util::TryStreamExt;
use tokio::sync::Mutex;
use vivat_shared::attempt::InputFile;

use super::lists::listed_keys;
use super::set::{KeySet, append_keys};
use super::{FEW_BYTES, KeyFilter, KeySource, StoredSet};
use crate::leaf::one_batch;
use crate::source::Scan;
use crate::stages::exchange::whole;
use crate::stages::{Local, Node, Plan, Stage};

/// The fraction of a slot's memory for the keys of one source, while they are collected.
const KEYS_DIVISOR: usize = 16;
/// The fraction for their lists, which are copied once.
const LISTS_DIVISOR: usize = 2 * KEYS_DIVISOR;
/// The fraction for one set.
const SET_DIVISOR: usize = 64;
/// All tasks of a scan wait for the one that collects their keys. So it reads at most this many
/// times one partition of the scan. That takes about as long as a task would need to shuffle and
/// join the rows that the keys drop.
const PARTITION_FACTOR: u64 = 2;

/// Keeps the sets of a process's last task for the other tasks of its stage. So it never has more
/// than one task needs.
#[derive(Debug, Default)]
pub(in crate::stages) struct KeyCache(Mutex<Option<CachedKeys>>);

#[derive(Debug)]
struct CachedKeys {
    stage: usize,
    /// The stage's inputs. One that has run again has other parts, and may have other keys.
    written: BTreeMap<u32, Vec<InputFile>>,
    root: Node,
}

impl Local<'_> {
    /// Returns the operators of a stage with the sets of their filters.
    pub(in crate::stages) async fn with_keys(&self, stage: &Stage) -> Result<Node> {
        let number = self
            .stages
            .stages
            .iter()
            .position(|other| std::ptr::eq(other, stage))
            .ok_or_else(|| internal_datafusion_err!("the plan has no such stage"))?;
        // Other tasks wait here, so that only one of them reads.
        let mut cache = self.stages.key_cache.0.lock().await;
        if let Some(cached) = &*cache
            && cached.stage == number
            && cached.written == *self.written
        {
            return Ok(cached.root.clone());
        }

        *cache = None;
        let mut root = stage.root.clone();
        self.read_keys(&mut root).await?;
        *cache = Some(CachedKeys {
            stage: number,
            written: self.written.clone(),
            root: root.clone(),
        });
        Ok(root)
    }

    /// Gives the filters of a node's scans their sets.
    async fn read_keys(&self, node: &mut Node) -> Result<()> {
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
        // Each process of the scan reads the set.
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

    /// Returns the keys of a source, unless that means reading more than `bytes_max`, or the set
    /// would have more than `set_bytes_max`.
    async fn collect(
        &self,
        source: &KeySource,
        bytes_max: u64,
        set_bytes_max: usize,
    ) -> Result<Option<KeySet>> {
        let memory_bytes = self.memory_bytes / SET_DIVISOR;
        let bitmap_bytes_max = memory_bytes.min(set_bytes_max / 2);
        let set_bytes_max = memory_bytes.min(set_bytes_max);

        if let Some(number) = source.node.role.stage()
            && let Some((stage, _)) = self.stages.get(number)
            && stage.listed_keys.contains(&source.column)
        {
            let parts = self.parts(number)?;
            let count = self.partitions_of(number)?;
            let bytes_max = bytes_max.min((self.memory_bytes / LISTS_DIVISOR) as u64);
            let Some(attachments) = self.fetcher.attachments(parts, count, bytes_max).await? else {
                return Ok(None);
            };
            // A stage that was kept from an earlier plan may have no lists. Its rows have the keys.
            if let Some(keys) = listed_keys(&attachments, source.column) {
                return Ok(KeySet::from_keys(keys, bitmap_bytes_max, set_bytes_max));
            }
        }

        if self.bytes(&source.node)? > bytes_max {
            return Ok(None);
        }
        let mut node = source.node.clone();
        Box::pin(self.read_keys(&mut node)).await?;
        let keys_max = self.memory_bytes / KEYS_DIVISOR / size_of::<i64>();

        let mut batches = self.rows_of(&node)?;
        let mut keys = Vec::new();
        let mut more = Vec::new();
        while let Some(batch) = batches.try_next().await? {
            append_keys(batch.column(source.column), &mut more)?;
            more.dedup();
            keys.append(&mut more);
            if keys.len() > keys_max {
                return Ok(None);
            }
        }
        Ok(KeySet::from_keys(
            keys.iter().copied(),
            bitmap_bytes_max,
            set_bytes_max,
        ))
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
