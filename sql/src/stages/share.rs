//! Finds what one task of a stage reads, from the true sizes of the earlier stages' outputs.

use std::ops::Range;
use std::sync::Arc;

use datafusion::common::{Result, internal_datafusion_err};
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::sorts::sort::SortExec;

use super::exchange::{Index, Reading, Run, index_bytes};
use super::skew::{self, Input, STEPS};
use super::{Local, Node, Plan, Role, buckets, sort};
use crate::leaf::{chained, no_rows};

/// The sizes of partitions come from the indexes of at most this many parts.
const SAMPLED_PARTS_MAX: u64 = 16;
/// A task's input is at least this many times as large as these indexes.
const SAMPLES_DIVISOR: u64 = 4;
/// A broadcast that is larger than expected still gets this many tasks.
const PROBING_TASKS_MIN: u64 = 4;

/// What a task reads.
pub(super) struct Share<'n> {
    pub(super) partitions: Range<usize>,
    /// A node that reads something else than these partitions, and the operator that does so.
    pub(super) reader: Option<(&'n Node, Plan)>,
}

impl Local<'_> {
    pub(super) async fn share<'n>(&self, root: &'n Node) -> Result<Share<'n>> {
        let partitions = skew::evenly(root.partitions(), self.task, self.active_tasks(root)?);
        let chain = std::iter::successors(Some(root), |node| node.children.first());
        let bottom = chain.last().unwrap_or(root);
        let reader = match bottom.role {
            Role::Ranges { stage, count } => self.sorted_ranges(bottom, stage, count).await?,
            Role::Slices { stage, .. } => self.slice(bottom, stage).await?,
            Role::Buckets { stage, count } => {
                self.buckets(bottom, stage, &partitions, count).await?
            }
            _ => {
                let end = root.partitions();
                let partitions = partitions.start.min(end)..partitions.end.min(end);
                let even = Share {
                    partitions,
                    reader: None,
                };
                return Ok(self.by_rows(root).await?.unwrap_or(even));
            }
        };
        Ok(Share {
            partitions,
            reader: Some((bottom, reader)),
        })
    }

    /// Returns how many tasks divide the work. Each of them reads all broadcasts. If these have
    /// turned out large, fewer tasks work, so that all their reading stays within that of the scan.
    fn active_tasks(&self, root: &Node) -> Result<u32> {
        let Some((scan_bytes, broadcasts)) = root.probing() else {
            return Ok(self.tasks);
        };
        let broadcast_bytes = broadcasts
            .iter()
            .map(|stage| self.stage_bytes(*stage))
            .sum::<Result<u64>>()?;
        let useful = (scan_bytes / broadcast_bytes.max(1)).max(PROBING_TASKS_MIN);
        Ok(u32::try_from(useful).map_or(self.tasks, |useful| useful.min(self.tasks)))
    }

    /// Returns the share of a task whose partitions are [skewed](skew).
    async fn by_rows<'n>(&self, root: &'n Node) -> Result<Option<Share<'n>>> {
        if self.tasks == 1 || !root.may_merge() {
            return Ok(None);
        }
        // A repeated side must have the same rows each time.
        let inputs = skew::inputs(root, !self.stages.is_volatile);
        let (mut rows, mut largest) = (vec![0; root.partitions()], None::<(Input<'n>, Vec<u64>)>);
        for input in inputs {
            let own = self.estimated_rows(input.stage, rows.len()).await?;
            rows.iter_mut().zip(&own).for_each(|(sum, own)| *sum += own);
            let known = largest.as_ref().and_then(|(_, known)| known.iter().max());
            if input.may_split && own.iter().max() > known {
                largest = Some((input, own));
            }
        }
        let (split, splittable) = largest.unzip();
        let splittable = splittable.unwrap_or_else(|| vec![0; rows.len()]);
        let Some(positions) = skew::positions(&rows, &splittable, self.task, self.tasks) else {
            return Ok(None);
        };

        let [start, end] = [positions.start / STEPS, positions.end.div_ceil(STEPS)]
            .map(|partition| usize::try_from(partition).unwrap_or(usize::MAX));
        let partitions = if positions.is_empty() {
            0..0
        } else {
            start..end
        };
        let mut reader = None;
        if let Some(Input { node, stage, .. }) = split.filter(|_| !positions.is_empty()) {
            let indexes = self.indexes(stage, partitions.clone()).await?;
            let reading = runs_at(&indexes, &partitions, &positions);
            reader = Some((node, self.reader(&node.plan, vec![reading])));
        }
        Ok(Some(Share { partitions, reader }))
    }

    /// Returns the rows of each partition of a stage, or zeros if it is too small to matter.
    async fn estimated_rows(&self, stage: u32, count: usize) -> Result<Vec<u64>> {
        let task_bytes = self.stage_bytes(stage)? / u64::from(self.tasks);
        // An aggregate may have asked for finer partitions than the `count` planned ones.
        let written = self.partitions_of(stage)?;
        let sampled = (task_bytes / SAMPLES_DIVISOR / index_bytes(written)).min(SAMPLED_PARTS_MAX);
        let mut rows = vec![0; count];
        if sampled == 0 {
            return Ok(rows);
        }
        let (parts, weights): (Vec<_>, Vec<_>) = skew::samples(self.parts(stage)?, sampled)
            .into_iter()
            .unzip();
        for (index, bytes) in self
            .fetcher
            .indexes(&parts, written, 0..written)
            .await?
            .iter()
            .zip(weights)
        {
            for partition in 0..written {
                let own: u64 = index.runs(partition).map(|run| run.rows).sum();
                let scaled = u128::from(own) * u128::from(bytes) / u128::from(index.file.bytes);
                rows[partition * count / written] += u64::try_from(scaled).unwrap_or(0);
            }
        }
        Ok(rows)
    }

    /// Returns the entries of some partitions, for each part of a stage.
    pub(super) async fn indexes(&self, stage: u32, wanted: Range<usize>) -> Result<Vec<Index>> {
        self.fetcher
            .indexes(self.parts(stage)?, self.partitions_of(stage)?, wanted)
            .await
    }

    pub(super) fn partitions_of(&self, stage: u32) -> Result<usize> {
        let count = self
            .stages
            .get(stage)
            .and_then(|(stage, _)| stage.division.partitions());
        count.ok_or_else(|| internal_datafusion_err!("stage {stage} has no partitions"))
    }

    /// Sorts the [ranges](super::ranges) of one of so many parts, one after the other.
    async fn sorted_ranges(&self, node: &Node, stage: u32, count: usize) -> Result<Plan> {
        let sort = node.plan.downcast_ref::<SortExec>();
        let sort = sort.ok_or_else(|| internal_datafusion_err!("expected a sort"))?;
        let own = skew::evenly(
            self.partitions_of(stage)?,
            self.task,
            count.try_into().unwrap_or(1),
        );
        let indexes = self.indexes(stage, own.clone()).await?;

        let readings = own.map(|range| runs_of(&indexes, &(range..range + 1)));
        let sorted = readings
            .filter(|reading| !reading.is_empty())
            .map(|reading| {
                let rows = (self.watch)(self.reader(&no_rows(node.plan.schema()), vec![reading]));
                ((self.watch)(self.sorted(sort, rows)), 0)
            });
        Ok(chained(&node.plan, sorted.collect()))
    }

    /// Returns a sort without a limit.
    pub(super) fn sorted(&self, sort: &SortExec, input: Plan) -> Plan {
        if self.stages.tuning.expects_enough_memory() {
            sort::in_memory(sort, input)
        } else {
            Arc::new(SortExec::new(sort.expr().clone(), input))
        }
    }

    /// Reads one of equally long slices of all rows of a stage, in the order of its parts.
    async fn slice(&self, node: &Node, stage: u32) -> Result<Plan> {
        let indexes = self.indexes(stage, 0..1).await?;
        let runs = || {
            indexes
                .iter()
                .flat_map(|index| index.runs(0).map(move |run| (&index.file, run)))
        };
        let count = |rows: u64| usize::try_from(rows).unwrap_or(usize::MAX);
        let own = skew::evenly(
            runs().map(|(_, run)| count(run.rows)).sum(),
            self.task,
            self.tasks,
        );

        let (mut reading, mut skipped, mut end) = (Reading::default(), own.start, 0);
        for (file, run) in runs() {
            let start = end;
            end += count(run.rows);
            if end <= own.start {
                skipped = own.start - end;
            } else if start < own.end {
                reading.push(file, run.bytes);
            }
        }
        let rows = self.reader(&node.plan, vec![reading]);
        Ok(Arc::new(GlobalLimitExec::new(
            rows,
            skipped,
            Some(own.len()),
        )))
    }

    /// Reads the task's [buckets], each as a partition.
    async fn buckets(
        &self,
        node: &Node,
        stage: u32,
        own: &Range<usize>,
        count: usize,
    ) -> Result<Plan> {
        let indexes = self.indexes(stage, 0..count).await?;
        let sizes = indexes.iter().map(|index| {
            let size = |bucket| {
                index
                    .runs(bucket)
                    .map(|run| run.bytes.end - run.bytes.start)
                    .sum::<u64>()
            };
            (0..count)
                .map(|bucket| (bucket, size(bucket)))
                .filter(|(_, bytes)| *bytes > 0)
                .collect()
        });
        let mut readings = Vec::new();
        for (bucket, parts) in buckets::share(&sizes.collect::<Vec<_>>(), own, count) {
            let indexes = parts.into_iter().map(|part| &indexes[part]);
            readings.push(runs_of(indexes, &(bucket..bucket + 1)));
        }
        Ok(self.reader(&node.plan, readings))
    }
}

/// Returns the runs of some partitions, part by part.
pub(super) fn runs_of<'i>(
    indexes: impl IntoIterator<Item = &'i Index>,
    partitions: &Range<usize>,
) -> Reading {
    select(indexes, partitions, |_, _| true)
}

/// Returns the runs that begin at these positions.
fn runs_at(indexes: &[Index], partitions: &Range<usize>, positions: &Range<u64>) -> Reading {
    // For each partition its rows, and those before the next run.
    let mut counts: Vec<(u64, u64)> = partitions
        .clone()
        .map(|partition| {
            indexes
                .iter()
                .flat_map(|index| index.runs(partition))
                .map(|run| run.rows)
                .sum()
        })
        .map(|rows| (rows, 0))
        .collect();
    select(indexes, partitions, |partition, run| {
        let (rows, before) = &mut counts[partition - partitions.start];
        let position = partition as u64 * STEPS + *before * STEPS / *rows;
        *before += run.rows;
        positions.contains(&position)
    })
}

fn select<'i>(
    indexes: impl IntoIterator<Item = &'i Index>,
    partitions: &Range<usize>,
    mut is_wanted: impl FnMut(usize, &Run) -> bool,
) -> Reading {
    let (mut reading, mut runs) = (Reading::default(), Vec::new());
    for index in indexes {
        for partition in partitions.clone() {
            runs.extend(
                index
                    .runs(partition)
                    .filter(|run| is_wanted(partition, run)),
            );
        }
        // The runs of neighbouring partitions in a section are one range.
        runs.sort_by_key(|run| run.bytes.start);
        for run in runs.drain(..) {
            reading.push(&index.file, run.bytes);
        }
    }
    reading
}
