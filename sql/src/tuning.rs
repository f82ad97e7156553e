//! How finely a query is divided, and how it joins. A plan decides this once, from the size of the
//! input and of the cluster, and from what went wrong with earlier plans.

use serde::{Deserialize, Serialize};
use vivat_shared::query::TASKS_MAX;
use vivat_shared::stage::{Merging, ReplanReason};

use crate::probe::threshold;

/// A task scans at least this part of a split, and at most this many splits.
pub(crate) const SPLIT_FACTOR: u64 = 8;
/// The rows between stages have no unused columns, so a smaller input is worth a task.
const EXCHANGE_PART: u64 = 64;
/// A task asks for a piece of every part. These have at least this part of a split on average.
const PIECE_PART: u64 = 8_192;
/// So many tasks may each repeat work. For more, a stage does it once.
const REPEATING_TASKS_MAX: u32 = 4;
/// Shuffling a row costs as much as adding this many to the hash table of a broadcast.
const SHUFFLE_COST: u64 = 2;
/// A broadcast of so few rows costs each task less than its start.
const FEW_ROWS: u64 = 4_096;
/// Unpacked and sorted, an input takes this many times its size in memory.
const SORT_FACTOR: u64 = 24;
/// A larger input of a sort is divided further, because small sorts are faster.
const RANGE_BYTES_MAX: u64 = 8 << 20;
/// On one machine, a sort has this many times the ranges, as long as they are no more than these.
const LOCAL_RANGES_FACTOR: usize = 16;
const LOCAL_RANGES_MAX: usize = 256;
/// The part of a slot's memory that the compressed partitions of one task may have.
const PARTITIONS_PART: u64 = 8;
/// The part of it that the estimated size of a broadcast may have.
const BROADCAST_PART: u64 = 16;
/// Even where it fits, a broadcast above this size must be at most this part of the input. Its
/// scan comes first, so the keys of the other side cannot filter it.
const LARGE_BROADCAST_BYTES: u64 = 64 << 20;
const LARGE_BROADCAST_PART: u64 = 8;
/// A task that joins with a broadcast scans this many times the largest one.
const PROBING_FACTOR: u64 = 16;
/// The columns of a scan count as at least this part of its files, because they may be the largest.
const COLUMNS_PART: u64 = 4;
/// A task decodes this part of a split. For less, a third of its time would be its start and end.
const COLUMN_SPLIT_PART: u64 = 4;
/// A scan of few columns keeps about this many tasks.
const COLUMN_TASKS_MIN: u64 = 32;
/// One turn of an aggregate reads about this part of a split.
const TURN_PART: u64 = 32;
/// Each turn asks all parts of its input again, so it reads at least about this much from each.
const TURN_READ_BYTES_MIN: u64 = 64 << 10;
/// A low guess for the size of a group between two stages.
const GROUP_BYTES: u64 = 16;
/// With more partitions, writing costs more than the turns gain.
const FINER_PARTITIONS_MAX: u64 = 64;
/// By how much partitions shrink after memory was short.
const SHRINKING: u64 = 8;

/// How sparing a plan is with memory. Each failure for lack of memory leads to the next.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum MemoryStrategy {
    /// Small sides of joins are broadcast.
    Broadcast,
    /// The stages stay the same, so the finished ones are kept. The others have a task for each
    /// partition, and a join that turns out too large merges its sorted sides.
    SpillingJoins,
    /// Nothing is broadcast, because the estimates were wrong, and partitions are smaller.
    SmallPartitions,
    /// Joins merge sorted tables. Sorts can spill, and hash tables cannot.
    MergedJoins,
    /// The same with a few rows in each batch, because values are long.
    TinyBatches,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Tuning {
    slots: u64,
    split_bytes: u64,
    /// Into how many partitions rows are hashed. With 1, one task runs the whole query.
    pub(crate) partitions: u32,
    merging: Option<Merging>,
    /// Into how many ranges the input must be divided, so that each can be sorted in memory.
    ranges: u64,
    /// The side of a join that is estimated to be smaller than this is broadcast.
    pub(crate) broadcast_bytes: u64,
    pub(crate) strategy: MemoryStrategy,
}

/// What a plan knows of its surroundings.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PlanContext<'t> {
    pub(crate) input_bytes: u64,
    pub(crate) split_bytes: u64,
    pub(crate) memory_bytes: u64,
    pub(crate) slots: u32,
    /// The number of partitions, if the user has named one.
    pub(crate) partitions: Option<u32>,
    pub(crate) reasons: &'t [ReplanReason],
}

/// How many of its columns a scan of Parquet decodes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ScannedColumns {
    pub(crate) file_bytes: u64,
    pub(crate) used: u64,
    pub(crate) stored: u64,
}

impl Tuning {
    pub(crate) fn new(given: PlanContext<'_>) -> Self {
        let shortages = given
            .reasons
            .iter()
            .filter(|reason| reason.is_shortage())
            .count();
        let is_small = given.input_bytes <= given.split_bytes / SPLIT_FACTOR;
        // A query in one task has no stage to keep.
        let was_one_task = shortages > 0 && given.partitions.map_or(is_small, |named| named == 1);
        let strategy = match shortages + usize::from(was_one_task) {
            0 => MemoryStrategy::Broadcast,
            1 => MemoryStrategy::SpillingJoins,
            2 => MemoryStrategy::SmallPartitions,
            3 => MemoryStrategy::MergedJoins,
            _ => MemoryStrategy::TinyBatches,
        };
        let is_short = strategy >= MemoryStrategy::SmallPartitions;
        let shrinking = if is_short { SHRINKING } else { 1 };
        let slots = given.slots.clamp(1, TASKS_MAX);
        let merging = Merging {
            slots,
            bytes_min: given.split_bytes / EXCHANGE_PART,
            bytes_max: (given.memory_bytes / PARTITIONS_PART / shrinking).max(1),
        };
        let waves = given
            .input_bytes
            .div_ceil(merging.bytes_max)
            .div_ceil(slots.into())
            .clamp(shrinking, TASKS_MAX.into());
        let enough = u32::try_from(u64::from(slots) * waves.next_power_of_two());
        let partitions = match given.partitions {
            Some(named) if !is_short => named,
            Some(_) | None if is_small && !is_short => 1,
            Some(_) | None => enough.unwrap_or(TASKS_MAX).min(TASKS_MAX),
        };
        Self {
            slots: slots.into(),
            split_bytes: given.split_bytes,
            partitions,
            ranges: given
                .input_bytes
                .div_ceil((given.memory_bytes / SORT_FACTOR / shrinking).clamp(1, RANGE_BYTES_MAX)),
            // A join can make far more of a small input, which is why memory was short.
            merging: (given.partitions.is_none() && shortages == 0).then_some(merging),
            broadcast_bytes: if is_short {
                0
            } else {
                let useful = LARGE_BROADCAST_BYTES.max(given.input_bytes / LARGE_BROADCAST_PART);
                useful.min(given.memory_bytes / BROADCAST_PART)
            },
            strategy,
        }
    }

    /// Returns the same for a query that cannot be divided.
    pub(crate) fn in_one_task(self) -> Self {
        let partitions = 1;
        Self { partitions, ..self }
    }

    /// Returns the same without what only decides how the tasks run.
    pub(crate) fn shape(self) -> Self {
        Self {
            merging: None,
            strategy: self.strategy.max(MemoryStrategy::SpillingJoins),
            ..self
        }
    }

    pub(crate) fn is_one_task(&self) -> bool {
        self.partitions == 1
    }

    /// Returns true if a table is not worth a second task, or a stage of its own.
    pub(crate) fn is_small(&self, bytes: u64) -> bool {
        bytes <= self.split_bytes / SPLIT_FACTOR
    }

    /// Returns true if a scan is so short that a filter saves less than a further stage costs.
    pub(crate) fn is_short_scan(&self, bytes: u64) -> bool {
        bytes <= self.split_bytes
    }

    /// Returns true unless an earlier plan has run out of memory.
    pub(crate) fn expects_enough_memory(&self) -> bool {
        self.strategy == MemoryStrategy::Broadcast
    }

    pub(crate) fn slots(&self) -> usize {
        usize::try_from(self.slots).unwrap_or(usize::MAX)
    }

    /// Returns true if a stage should do once what so many tasks need.
    pub(crate) fn is_worth_a_stage(&self, tasks: u32) -> bool {
        tasks > REPEATING_TASKS_MAX
    }

    /// Returns true if a table is so small that all tasks of a join may scan it themselves.
    pub(crate) fn may_each_task_scan(&self, bytes: u64) -> bool {
        self.is_small(bytes.saturating_mul(self.slots.div_ceil(REPEATING_TASKS_MAX.into())))
    }

    /// Returns true if shuffling both sides of a join costs less than a hash table of the first in
    /// each task. The second has so many partitions.
    pub(crate) fn should_shuffle(
        &self,
        [build_rows, probe_rows]: [u64; 2],
        partitions: usize,
    ) -> bool {
        let tasks = self.slots.min(partitions as u64);
        build_rows > threshold(FEW_ROWS, 2)
            && build_rows.saturating_mul(tasks)
                > build_rows
                    .saturating_add(probe_rows)
                    .saturating_mul(SHUFFLE_COST)
    }

    /// Returns how the tasks of a stage follow the size of its input, which has so many parts.
    pub(crate) fn merging(&self, parts: u32) -> Option<Merging> {
        let pieces_bytes = u64::from(parts).saturating_mul(self.split_bytes) / PIECE_PART;
        self.merging.map(|merging| Merging {
            bytes_min: merging.bytes_min.max(pieces_bytes),
            ..merging
        })
    }

    /// Returns a multiple of the `planned` partitions, for an aggregate of about so many groups.
    pub(crate) fn finer_partitions(&self, planned: usize, groups: u64) -> usize {
        let turns = groups.saturating_mul(GROUP_BYTES) / self.turn_bytes();
        let wanted = usize::try_from(turns.min(FINER_PARTITIONS_MAX)).unwrap_or(0);
        planned * (wanted / planned).max(1)
    }

    /// Returns how many partitions of this size an aggregate reads in one turn from so many parts.
    pub(crate) fn partitions_per_turn(&self, partition_bytes: u64, parts: usize) -> usize {
        let turn_bytes = self.turn_bytes().max(parts as u64 * TURN_READ_BYTES_MIN);
        let partitions = turn_bytes.div_ceil(partition_bytes.max(1));
        usize::try_from(partitions.min(TASKS_MAX.into())).unwrap_or(1)
    }

    fn turn_bytes(&self) -> u64 {
        (self.split_bytes / TURN_PART).max(1)
    }

    /// Returns into how many ranges a sort divides the rows of so many parts.
    pub(crate) fn sort_ranges(&self, parts: usize) -> usize {
        let wanted = usize::try_from(self.ranges).unwrap_or(usize::MAX);
        parts
            * wanted
                .div_ceil(parts)
                .min(TASKS_MAX as usize / parts)
                .max(1)
    }

    /// Does the same without a cluster, where a range costs no request. Smaller ranges stay in the
    /// processor's cache, and each uses the memory of the one before.
    pub(crate) fn local_sort_ranges(&self, parts: usize) -> usize {
        let ranges = self.sort_ranges(parts);
        ranges * (LOCAL_RANGES_MAX / ranges).clamp(1, LOCAL_RANGES_FACTOR)
    }

    /// Returns how many tasks scan this many bytes: one for each slot, or several for each.
    pub(crate) fn scan_tasks(&self, bytes: u64) -> u64 {
        if self.is_one_task() {
            1
        } else {
            self.splits(bytes)
        }
    }

    /// Returns how many tasks read this many parts of a scan of Parquet. Decoding a few columns of
    /// a small part costs no more than starting a task and storing its output. So a task then gets
    /// several parts.
    pub(crate) fn column_tasks(&self, parts: u32, columns: ScannedColumns) -> u32 {
        let used_bytes = (columns.file_bytes.saturating_mul(columns.used) / columns.stored.max(1))
            .max(columns.file_bytes / COLUMNS_PART);
        let useful =
            (used_bytes / (self.split_bytes / COLUMN_SPLIT_PART).max(1)).max(COLUMN_TASKS_MIN);
        let parts_per_task = (u64::from(parts) + useful / 2) / useful;
        parts.div_ceil(u32::try_from(parts_per_task).unwrap_or(1).max(1))
    }

    /// Returns how many tasks join this many parts of a scan with a broadcast. Each builds its hash
    /// table anew, so fewer tasks are faster. But other jobs wait for the end of a task, so it gets
    /// only enough parts to make that cost small.
    pub(crate) fn probing_tasks(&self, parts: u32) -> u32 {
        let part_bytes = self.split_bytes.saturating_mul(SPLIT_FACTOR).max(1);
        let task_bytes = self.broadcast_bytes.saturating_mul(PROBING_FACTOR);
        let parts_per_task = task_bytes.div_ceil(part_bytes).clamp(1, SPLIT_FACTOR);
        let tasks = u64::from(parts).div_ceil(parts_per_task);
        u32::try_from(tasks.next_multiple_of(self.slots)).map_or(parts, |tasks| tasks.min(parts))
    }

    /// Returns how many tasks write the files of a table. They get much, so that files are large.
    pub(crate) fn writing(&self) -> Merging {
        Merging {
            slots: self.slots.try_into().unwrap_or(TASKS_MAX),
            bytes_min: self.split_bytes,
            bytes_max: self.split_bytes.saturating_mul(2 * SPLIT_FACTOR),
        }
    }

    /// Returns the size of the splits of a text.
    pub(crate) fn split_bytes(&self, table_bytes: u64) -> u64 {
        table_bytes.div_ceil(self.splits(table_bytes)).max(1)
    }

    /// Returns how many tasks these bytes are worth, however small the query is.
    pub(crate) fn splits(&self, bytes: u64) -> u64 {
        let useful = bytes.div_ceil((self.split_bytes / SPLIT_FACTOR).max(1));
        let needed = bytes.div_ceil(self.split_bytes.saturating_mul(SPLIT_FACTOR).max(1));
        needed
            .min(TASKS_MAX.into())
            .next_multiple_of(self.slots)
            .min(useful)
            .clamp(1, TASKS_MAX.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn much_memory_allows_a_larger_broadcast_only_for_a_large_input() {
        let broadcast_mib = [300 << 20, 1 << 30, 1 << 40].map(|input_bytes| {
            let tuning = Tuning::new(PlanContext {
                input_bytes,
                split_bytes: 32 << 20,
                memory_bytes: 6 << 30,
                slots: 2,
                partitions: None,
                reasons: &[],
            });
            tuning.broadcast_bytes >> 20
        });
        assert_eq!(broadcast_mib, [64, 128, 384]);
    }

    #[test]
    fn scan_of_few_columns_has_fewer_tasks_unless_it_is_small_or_large() {
        let scans = [(1_024, 16), (1_024, 8), (1_024, 1), (128, 1), (4_096, 1)];
        let tasks = scans.map(|(mib, used): (u64, u64)| {
            let file_bytes = mib << 20;
            let tuning = Tuning::new(PlanContext {
                input_bytes: file_bytes,
                split_bytes: 32 << 20,
                memory_bytes: 2 << 30,
                slots: 256,
                partitions: None,
                reasons: &[],
            });
            let columns = ScannedColumns {
                file_bytes,
                used,
                stored: 16,
            };
            tuning.column_tasks(tuning.scan_tasks(file_bytes).try_into().unwrap(), columns)
        });
        assert_eq!(tasks, [128, 64, 32, 32, 128]);
    }

    #[test]
    fn join_of_a_large_scan_has_short_tasks_unless_its_broadcast_may_be_large() {
        let input_bytes = 24 << 30;
        let tasks = [192 << 20, 768 << 20].map(|memory_bytes| {
            let tuning = Tuning::new(PlanContext {
                input_bytes,
                split_bytes: 32 << 20,
                memory_bytes,
                slots: 2,
                partitions: None,
                reasons: &[],
            });
            tuning.probing_tasks(tuning.scan_tasks(input_bytes).try_into().unwrap())
        });
        assert_eq!(tasks, [96, 32]);
    }
}
