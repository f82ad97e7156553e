//! Pins the names of the computed keys of grouping sets. DataFusion keeps the name of every other
//! expression that a rule rewrites.
//!
//! ```text
//! Aggregate: rollup (k * 2)   =>   Aggregate: rollup (k * 2 as "t.k * Int64(2)")
//! ```

use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Expr, LogicalPlan};

use crate::trees::{RewritePlan, RewriteTree, Rewritten};

/// Rewrites a plan before the analyzer does.
pub(crate) fn name_keys(plan: LogicalPlan) -> Rewritten<LogicalPlan> {
    plan.rewrite_up_with_subqueries(|plan| {
        let LogicalPlan::Aggregate(aggregate) = &plan else {
            return Ok(Transformed::no(plan));
        };
        if !matches!(aggregate.group_expr[..], [Expr::GroupingSet(_)]) {
            return Ok(Transformed::no(plan));
        }
        plan.rewrite_expressions(|expr| match &expr {
            Expr::GroupingSet(_) => expr.rewrite_children(with_name),
            // Its arguments must stay equal to the keys.
            Expr::AggregateFunction(call) if call.func.name() == "grouping" => {
                expr.rewrite_children(with_name)
            }
            _ => Ok(Transformed::no(expr)),
        })
    })
}

fn with_name(key: Expr) -> Rewritten<Expr> {
    if matches!(key, Expr::Column(_) | Expr::Alias(_)) {
        return Ok(Transformed::no(key));
    }
    let name = key.schema_name().to_string();
    Ok(Transformed::yes(key.alias(name)))
}
