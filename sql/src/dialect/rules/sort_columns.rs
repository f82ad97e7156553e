//! Orders the columns that only `order by` needs. DataFusion appends them in the order of a hash
//! set, but every worker must arrive at the same plan.
//!
//! ```text
//! Projection: a                 Projection: a
//!   Sort: c * b            =>     Sort: c * b
//!     Projection: a, c, b           Projection: a, b, c
//! ```

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{LogicalPlan, Sort};

use crate::trees::{RewritePlan, Rewritten, project};

/// Rewrites a plan before the analyzer does.
pub(crate) fn order_by_name(plan: LogicalPlan) -> Rewritten<LogicalPlan> {
    plan.rewrite_up_with_subqueries(|mut plan| {
        if let LogicalPlan::Projection(selected) = &mut plan
            && let LogicalPlan::Sort(sort) = &*selected.input
            && let LogicalPlan::Projection(needed) = &*sort.input
            && needed.expr.len() > selected.expr.len() + 1
        {
            let mut columns = needed.expr.clone();
            columns[selected.expr.len()..].sort_by_cached_key(ToString::to_string);
            selected.input = Arc::new(LogicalPlan::Sort(Sort {
                input: project(columns, needed.input.clone())?,
                ..sort.clone()
            }));
            return Ok(Transformed::yes(plan));
        }
        Ok(Transformed::no(plan))
    })
}
