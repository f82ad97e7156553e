//! Decides which joins may be broadcast.
//!
//! DataFusion lets all partitions probe one table, and lets the last of them emit the rows that
//! found no partner. Tasks do not know what the others have matched. So a join can be broadcast
//! only if each of its rows comes from one row of the probing side.
//!
//! Each task builds that table anew. So a side that fits the memory is still shuffled if there are
//! many tasks.

use datafusion::common::JoinType;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::physical_plan::ExecutionPlanProperties;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, PartitionMode};

use crate::choices::range_join::nested_loop;
use crate::inspect::estimated_rows;
use crate::trees::{Plan, RewritePlan, RewriteTree, Rewritten};
use crate::tuning::Tuning;

/// Keys are expected to keep at least this part of a side, because estimates are rough.
const KEPT_PART_MIN: u64 = 8;

/// What the tasks of a join need of its two sides.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sides {
    /// All of the first, and any part of the second.
    Broadcast,
    /// All of both.
    Together,
}

/// Returns `None` unless the operator is a join whose partitions share its first side.
pub(crate) fn sides(plan: &Plan) -> Option<Sides> {
    let join_type = if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
        // `not in` must know whether any row of its list has a null. A right join broadcasts it.
        if join.null_aware && *join.join_type() != JoinType::RightAnti {
            return Some(Sides::Together);
        }
        (*join.partition_mode() != PartitionMode::Partitioned).then_some(*join.join_type())?
    } else if let Some(join) = nested_loop(plan) {
        *join.join_type()
    } else {
        plan.is::<CrossJoinExec>().then_some(JoinType::Inner)?
    };
    Some(match join_type {
        JoinType::Inner
        | JoinType::Right
        | JoinType::RightSemi
        | JoinType::RightAnti
        | JoinType::RightMark => Sides::Broadcast,
        JoinType::Left
        | JoinType::Full
        | JoinType::LeftSemi
        | JoinType::LeftAnti
        | JoinType::LeftMark => Sides::Together,
    })
}

/// Divides both sides of a join by their keys, if it would otherwise need one task, or if its
/// broadcast would cost more.
pub(crate) fn hash_instead(plan: Plan, tuning: Tuning) -> Rewritten<Plan> {
    plan.rewrite_up(|plan| match plan.downcast_ref::<HashJoinExec>() {
        Some(join) if needs_shuffle(&plan, join, tuning) => join
            .builder()
            .with_partition_mode(PartitionMode::Partitioned)
            .build_exec()
            .map(Transformed::yes),
        Some(_) | None => Ok(Transformed::no(plan)),
    })
}

fn needs_shuffle(plan: &Plan, join: &HashJoinExec, tuning: Tuning) -> bool {
    let partitions = join.right().output_partitioning().partition_count();
    if partitions <= 1 || join.null_aware {
        return false;
    }
    match sides(plan) {
        Some(Sides::Together) => true,
        Some(Sides::Broadcast) => estimated_rows(join.left())
            .zip(shuffled_rows(plan, join))
            .is_some_and(|rows| tuning.should_shuffle(rows.into(), partitions)),
        None => false,
    }
}

/// Estimates how many rows of the probing side a shuffle would move. The keys of the other side may
/// drop most of them at their scan.
fn shuffled_rows(plan: &Plan, join: &HashJoinExec) -> Option<u64> {
    let all = estimated_rows(join.right())?;
    let may_drop = matches!(join.join_type(), JoinType::Inner | JoinType::RightSemi);
    let kept = estimated_rows(plan).filter(|_| may_drop).unwrap_or(all);
    Some(kept.clamp(all / KEPT_PART_MIN, all))
}

/// Spells `x is null` above an outer join as `not x is not null`.
///
/// For the plain test, DataFusion estimates that all rows have found a partner. It would then
/// broadcast what `left join ... where b.key is null` leaves of a large table.
pub(crate) fn hide_null_tests(plan: LogicalPlan) -> Rewritten<LogicalPlan> {
    let is_outer = |below: &LogicalPlan| {
        Ok(matches!(below, LogicalPlan::Join(join) if join.join_type.is_outer()))
    };
    plan.rewrite_up_with_subqueries(|mut plan| {
        if let LogicalPlan::Filter(filter) = &mut plan
            && let Expr::IsNull(tested) = &filter.predicate
            && filter.input.exists(is_outer)?
        {
            filter.predicate = Expr::Not(Box::new(tested.clone().is_not_null()));
            return Ok(Transformed::yes(plan));
        }
        Ok(Transformed::no(plan))
    })
}
