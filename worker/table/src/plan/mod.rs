//! Makes DataFusion's plan of a query, or of a program over typed tables.

pub(crate) mod coercion;
pub(crate) mod differences;
pub(crate) mod logical;
pub(crate) mod question;
pub(crate) mod rules;
mod running;
pub(crate) mod script;
pub(crate) mod session;
pub(crate) mod text_values;
pub(crate) mod tuning;
pub(crate) mod usage;

use datafusion::common::Result;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, LogicalPlan};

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
