//! Hides from DataFusion that a running `min` or `max` is sorted. It would leave out a later sort,
//! although the nulls of such a column come first.
//!
//! ```text
//! m = max(x) over (order by t)   =>   case when m is not null then m end
//! ```

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection, when};
use datafusion::optimizer::AnalyzerRule;

use crate::trees::RewritePlan;

#[derive(Debug)]
pub(crate) struct UnsortedExtremes;

impl AnalyzerRule for UnsortedExtremes {
    fn name(&self) -> &str {
        "unsorted_extremes"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let rewritten = plan.rewrite_up_with_subqueries(|plan| {
            let LogicalPlan::Window(window) = &plan else {
                return Ok(Transformed::no(plan));
            };
            if !window.window_expr.iter().any(is_extreme) {
                return Ok(Transformed::no(plan));
            }

            let mut columns: Vec<Expr> = plan.schema().iter().map(Expr::from).collect();
            let first_call = window.input.schema().fields().len();
            for (column, call) in columns[first_call..].iter_mut().zip(&window.window_expr) {
                if is_extreme(call) {
                    let (table, name) = column.qualified_name();
                    let hidden = when(column.clone().is_not_null(), column.clone()).end()?;
                    *column = hidden.alias_qualified(table, name);
                }
            }
            let projection = Projection::try_new(columns, Arc::new(plan))?;
            Ok(Transformed::yes(LogicalPlan::Projection(projection)))
        });
        Ok(rewritten?.data)
    }
}

fn is_extreme(call: &Expr) -> bool {
    match call {
        Expr::Alias(alias) => is_extreme(&alias.expr),
        Expr::WindowFunction(window) => ["min", "max"].contains(&window.fun.name()),
        _ => false,
    }
}
