//! Lets the calls of `string_agg` in one `select` have different orders.
//!
//! DataFusion demands one sort of the input that suits them all, although each call sorts its own
//! values too. Where the orders differ, we drop that demand.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{Expr, LogicalPlan};

use crate::functions::self_sorting::SelfSorting;
use crate::trees::{RewritePlan, Rewritten};

pub(crate) fn allow(plan: LogicalPlan) -> Rewritten<LogicalPlan> {
    plan.rewrite_up_with_subqueries(|mut plan| {
        let LogicalPlan::Aggregate(aggregate) = &mut plan else {
            return Ok(Transformed::no(plan));
        };
        let calls: Vec<_> = aggregate
            .aggr_expr
            .iter_mut()
            .filter_map(demanding_call)
            .collect();
        let is_mixed = calls
            .windows(2)
            .any(|pair| pair[0].params.order_by != pair[1].params.order_by);
        for call in calls {
            if is_mixed && call.func.name() == "string_agg" {
                call.func = Arc::new(SelfSorting(call.func.clone()).into());
            }
        }
        Ok(Transformed::new_transformed(plan, is_mixed))
    })
}

/// Returns the call, if it demands a sorted input.
fn demanding_call(expr: &mut Expr) -> Option<&mut AggregateFunction> {
    match expr {
        Expr::Alias(alias) => demanding_call(&mut alias.expr),
        Expr::AggregateFunction(call) if !call.params.order_by.is_empty() => {
            matches!(call.func.name(), "string_agg" | "nth_value").then_some(call)
        }
        _ => None,
    }
}
