//! Divides the partitions of a stage's input among its tasks by their rows.
//!
//! Hashing makes partitions even, unless a key is frequent. If that key is on a side of a join
//! whose rows need not meet one another, its partition is split: several tasks read a piece of it
//! each, and all of the other side's.
//!
//! Each task computes the same division, from the indexes of a few parts. Any division gives the
//! right result, so the sizes need not be exact.

use std::ops::Range;

use datafusion::common::JoinType;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::joins::{HashJoinExec, SortMergeJoinExec};
use vivat_shared::attempt::InputFile;

use super::cut::is_row_by_row;
use super::{Node, Plan, Role};

/// A position among the partitions counts in these fractions of one.
pub(super) const STEPS: u64 = 1 << 16;
/// Tasks get equally many partitions unless one would have this percentage of the mean.
const UNEVEN_PERCENT: u64 = 150;

/// An operator that reads partitions of an earlier stage.
#[derive(Debug, Clone, Copy)]
pub(super) struct Input<'n> {
    pub(super) node: &'n Node,
    pub(super) stage: u32,
    /// The rows of one of its partitions may go to several tasks.
    pub(super) may_split: bool,
}

/// Returns the inputs of a node whose partitions come from hashing alone.
pub(super) fn inputs(node: &Node, may_split: bool) -> Vec<Input<'_>> {
    if let Role::Partitions(stage) = node.role {
        return vec![Input {
            node,
            stage,
            may_split,
        }];
    }
    let mut found = Vec::new();
    for (side, child) in node.children.iter().enumerate() {
        let is_independent = match node.role {
            Role::Broadcast if side == 0 => continue,
            Role::Broadcast => true,
            Role::Each => {
                let other = node.children.get(side ^ 1);
                takes_any_rows(&node.plan, side) && other.is_none_or(is_repeatable)
            }
            _ => false,
        };
        found.extend(inputs(child, may_split && is_independent));
    }
    found
}

/// Returns true if the operator gives the same rows however those of this child are divided,
/// provided that each task has the whole partitions of the other child.
fn takes_any_rows(plan: &Plan, side: usize) -> bool {
    let join_type = if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
        *join.join_type()
    } else if let Some(join) = plan.downcast_ref::<SortMergeJoinExec>() {
        join.join_type()
    } else if let Some(aggregate) = plan.downcast_ref::<AggregateExec>() {
        return *aggregate.mode() == AggregateMode::Partial;
    } else {
        let names = ["LocalLimitExec", "SortExec", "SortExec(TopK)", "UnnestExec"];
        return is_row_by_row(plan) || names.contains(&plan.name());
    };
    // A row of the repeated side must never be a row of the result by itself.
    match join_type {
        JoinType::Inner => true,
        JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark => side == 0,
        JoinType::Right | JoinType::RightSemi | JoinType::RightAnti | JoinType::RightMark => {
            side == 1
        }
        JoinType::Full => false,
    }
}

/// Returns true if each task that computes a partition of this node gets the same rows. That does
/// not hold for windows and limits, which depend on how a sort orders ties.
fn is_repeatable(node: &Node) -> bool {
    let plan = &node.plan;
    let is_known = if let Some(aggregate) = plan.downcast_ref::<AggregateExec>() {
        let mut names = aggregate.aggr_expr().iter().map(|call| call.fun().name());
        names.all(|name| ["avg", "count", "max", "min", "sum"].contains(&name))
    } else {
        is_row_by_row(plan)
            || ["HashJoinExec", "SortExec", "SortMergeJoinExec"].contains(&plan.name())
    };
    let is_stored = node.role.stage().is_some();
    (is_stored || is_known && plan.fetch().is_none()) && node.children.iter().all(is_repeatable)
}

/// Chooses up to so many parts, large ones more likely. Each has the bytes that it stands for.
pub(super) fn samples(parts: &[InputFile], count: u64) -> Vec<(InputFile, u64)> {
    if parts.len() as u64 <= count {
        return parts
            .iter()
            .map(|part| (part.clone(), part.bytes))
            .collect();
    }
    let step = parts
        .iter()
        .map(|part| part.bytes)
        .sum::<u64>()
        .div_ceil(count);
    let (mut chosen, mut end) = (Vec::new(), step / 2);
    for part in parts {
        let start = end;
        end += part.bytes;
        if let hits @ 1.. = end / step - start / step {
            chosen.push((part.clone(), hits * step));
        }
    }
    chosen
}

/// Returns the positions of one of so many tasks, or `None` if equally many partitions will do.
/// `rows` has the rows of each partition, and `splittable` those of them that may be split.
pub(super) fn positions(
    rows: &[u64],
    splittable: &[u64],
    task: u32,
    tasks: u32,
) -> Option<Range<u64>> {
    let total: u64 = rows.iter().sum();
    let mean = total / u64::from(tasks);
    let even = |task: u32| rows[evenly(rows.len(), task, tasks)].iter().sum::<u64>();
    if (0..tasks).map(even).max()? * 100 <= mean.max(1) * UNEVEN_PERCENT {
        return None;
    }

    // Few rows may still be long. With this weight, no task gets more than three times its number
    // of partitions.
    let base = total / rows.len() as u64 / 2;
    let total = total + base * rows.len() as u64;
    let start = |task: u32| {
        let wanted = u128::from(total) * u128::from(task) / u128::from(tasks);
        let mut left = u64::try_from(wanted).unwrap_or(total);
        for ((own, splittable), partition) in rows.iter().zip(splittable).zip(0_u64..) {
            let weight = own + base;
            if left < weight {
                // Each piece costs the other side's rows again.
                let is_split = *splittable > mean.max(own - splittable);
                let steps = if is_split {
                    left * STEPS / weight
                } else {
                    left * 2 / weight * STEPS
                };
                return partition * STEPS + steps;
            }
            left -= weight;
        }
        rows.len() as u64 * STEPS
    };
    // The samples may have missed the rows of the first partitions.
    Some(if task == 0 { 0 } else { start(task) }..start(task + 1))
}

/// Returns the partitions of a task, if all get equally many.
pub(super) fn evenly(partitions: usize, task: u32, tasks: u32) -> Range<usize> {
    let start = |task: u32| partitions * task as usize / tasks.max(1) as usize;
    start(task)..start(task + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(rows: &[u64], splittable: &[u64], tasks: u32) -> Option<Vec<Range<u64>>> {
        (0..tasks)
            .map(|task| positions(rows, splittable, task, tasks))
            .collect()
    }

    #[test]
    fn no_task_gets_most_partitions_because_one_has_nearly_all_rows() {
        let mut rows = [1; 64];
        rows[5] = 1 << 30;
        let found = all(&rows, &rows, 64).unwrap();
        assert!(
            found.iter().all(|own| own.end - own.start <= 4 * STEPS),
            "{found:?}"
        );
    }

    #[test]
    fn tasks_follow_one_another_and_only_a_splittable_partition_is_split() {
        assert_eq!(all(&[9, 11, 10, 12], &[9, 11, 10, 12], 4), None);
        let rows = [0, 10, 600, 10, 180, 0];
        for (splittable, pieces) in [(rows, 7), ([0; 6], 0), ([0, 0, 200, 0, 0, 0], 0)] {
            let found = all(&rows, &splittable, 8).unwrap();
            assert_eq!((found[0].start, found[7].end), (0, 6 * STEPS));
            assert!(found.windows(2).all(|two| two[0].end == two[1].start));
            assert!(found.iter().all(|own| own.start <= own.end));
            let cuts = found.iter().filter(|own| own.end % STEPS != 0);
            assert_eq!(cuts.count(), pieces, "{found:?}");
        }
    }
}
