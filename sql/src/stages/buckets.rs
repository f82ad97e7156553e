//! Brings the rows of a table's partition together, so that it gets few files.
//!
//! The last stage of the query hashes the partitions into buckets. One more stage writes the files.
//! Its tasks find their share from the true sizes: a small bucket goes to one task whole, and a
//! large one is divided by the parts that hold it. So a load of a single day uses all workers, too.

use std::collections::BTreeMap;
use std::ops::Range;

use vivat_shared::limits::STAGES_MAX;
use vivat_shared::query::TASKS_MAX;

use super::{Division, Node, Role, Stage};
use crate::sink::PartitionColumns;
use crate::tuning::Tuning;

/// A task keeps the files of one bucket open at once, so there are more buckets than tasks.
const BUCKETS_MIN: u32 = 64;
const BUCKETS_PER_PARTITION: u32 = 4;
/// A bucket stays whole unless it is so many times as large as the average one.
const WHOLE_FACTOR: u64 = 4;

/// How a stage divides its rows.
#[derive(Debug, Clone)]
pub(crate) struct Bucketing {
    pub(crate) columns: PartitionColumns,
    pub(crate) count: usize,
}

/// Adds the stage that writes, unless one task has all rows anyway.
pub(super) fn add_stage(stages: &mut Vec<Stage>, columns: PartitionColumns, tuning: Tuning) {
    let has_room = stages.len() < STAGES_MAX && !columns.positions.is_empty();
    let Some((stage, last)) = (0..).zip(stages.iter_mut()).last() else {
        return;
    };
    if !has_room || last.root.partitions() == 1 {
        return;
    }
    let count = (tuning.partitions * BUCKETS_PER_PARTITION).clamp(BUCKETS_MIN, TASKS_MAX) as usize;
    last.division = Division::Buckets(Bucketing { columns, count });
    let reader = Node::leaf(&last.root.plan, Role::Buckets { stage, count });
    stages.push(Stage::new(reader));
}

/// Returns the buckets of the task that has the range `own` of `0..count`, each with the numbers of
/// the parts from which it reads them. `parts` has the size of each bucket in each part.
pub(super) fn share(
    parts: &[BTreeMap<usize, u64>],
    own: &Range<usize>,
    count: usize,
) -> BTreeMap<usize, Vec<usize>> {
    let total: u64 = parts.iter().flat_map(BTreeMap::values).sum();
    let is_own = |middle: u64| {
        let place = u128::from(middle) * count as u128 / u128::from(total.max(1));
        usize::try_from(place).is_ok_and(|place| own.contains(&place))
    };
    let whole_max = total / count as u64 * WHOLE_FACTOR;

    let (mut found, mut before) = (BTreeMap::<usize, Vec<usize>>::new(), 0);
    for bucket in 0..count {
        let pieces = parts.iter().enumerate();
        let pieces = pieces.filter_map(|(part, sizes)| Some((part, *sizes.get(&bucket)?)));
        let (start, bytes) = (before, pieces.clone().map(|(_, bytes)| bytes).sum::<u64>());
        for (part, piece_bytes) in pieces {
            let middle = if bytes <= whole_max {
                start + bytes / 2
            } else {
                before + piece_bytes / 2
            };
            if is_own(middle) {
                found.entry(bucket).or_default().push(part);
            }
            before += piece_bytes;
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_bucket_is_divided_among_tasks_and_a_small_one_is_not() {
        let parts = vec![BTreeMap::from([(3, 1_000), (9, 10)]); 4];
        let shares = [0..32, 32..64].map(|own| share(&parts, &own, 64));
        assert_eq!(shares[0], BTreeMap::from([(3, vec![0, 1])]));
        let second = [(3, vec![2, 3]), (9, vec![0, 1, 2, 3])];
        assert_eq!(shares[1], BTreeMap::from(second));
    }
}
