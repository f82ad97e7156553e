//! Chooses the side of a range join that all tasks read.

use std::sync::Arc;

use datafusion::common::JoinType;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::logical_expr::{Expr, LogicalPlan, Operator, Projection};

use crate::choices::{Chooser, Rule, label};
use crate::trees::{RewritePlan, Rewritten};

/// A left side of fewer rows costs little to broadcast.
const SWAPPED_ROWS_MIN: u64 = 10_000;

/// Makes the smaller side of each range join its left one, which all tasks read. DataFusion
/// does so only if it knows both sizes, and it knows none of `range()` or `unnest`.
pub(crate) fn broadcast_smaller_side(
    plan: LogicalPlan,
    chooser: &Chooser,
) -> Rewritten<LogicalPlan> {
    if !chooser.is_on(Rule::RangeIndex) {
        return Ok(Transformed::no(plan));
    }
    plan.rewrite_up_with_subqueries(|plan| {
        let LogicalPlan::Join(join) = &plan else {
            return Ok(Transformed::no(plan));
        };
        if !join.on.is_empty() || !join.filter.as_ref().is_some_and(has_inequality) {
            return Ok(Transformed::no(plan));
        }
        let [left, right] = [&join.left, &join.right].map(|side| chooser.estimate(side).rows());
        let smaller = if left <= right {
            &join.left
        } else {
            &join.right
        };
        let what = format!("{} is the smaller side", label(smaller));
        chooser.note(Rule::RangeIndex, &what, left.min(right));

        let has_mark = matches!(join.join_type, JoinType::LeftMark | JoinType::RightMark);
        let may_swap = right < left / 2 && !has_mark && !join.null_aware;
        if !may_swap || !chooser.accepts(Rule::RangeIndex, left >= SWAPPED_ROWS_MIN) {
            return Ok(Transformed::no(plan));
        }
        let columns = join.schema.iter().map(Expr::from).collect();
        let mut join = join.clone();
        std::mem::swap(&mut join.left, &mut join.right);
        join.join_type = join.join_type.swap();
        let join = Arc::new(LogicalPlan::Join(join).recompute_schema()?);
        let as_before = Projection::try_new(columns, join)?;
        Ok(Transformed::yes(LogicalPlan::Projection(as_before)))
    })
}

fn has_inequality(condition: &Expr) -> bool {
    let inequalities = [Operator::Lt, Operator::LtEq, Operator::Gt, Operator::GtEq];
    condition
        .exists(|expr| {
            Ok(matches!(expr, Expr::BinaryExpr(both) if inequalities.contains(&both.op)))
        })
        .unwrap_or(false)
}
