//! Small questions about a logical plan that several passes ask.

use datafusion::common::Result;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, LogicalPlan};

/// Returns an expression for each column of a plan.
pub(super) fn columns(plan: &LogicalPlan) -> Vec<Expr> {
    plan.schema().iter().map(Expr::from).collect()
}

/// Returns true if any expression of a plan or its subqueries, at any depth, passes the test.
pub(crate) fn has_expression(plan: &LogicalPlan, test: fn(&Expr) -> bool) -> Result<bool> {
    let ended = plan.apply_with_subqueries(|plan| {
        plan.apply_expressions(|expr| {
            Ok(if expr.exists(|inner| Ok(test(inner)))? {
                TreeNodeRecursion::Stop
            } else {
                TreeNodeRecursion::Continue
            })
        })
    })?;
    Ok(ended == TreeNodeRecursion::Stop)
}
