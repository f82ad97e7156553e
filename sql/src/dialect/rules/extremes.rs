//! Hides from DataFusion that a running `min` or `max` is sorted. It would leave out a later sort,
//! although the nulls of such a column come first. It makes the same mistake for a `count` whose
//! frame slides, although that can fall.
//!
//! ```text
//! m = max(x) over (order by t)   =>   case when m is not null then m end
//! n = count(x) over (rows 1 preceding)   =>   abs(n)
//! ```

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::functions::expr_fn::abs;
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
            let plain: Vec<Expr> = plan.schema().iter().map(Expr::from).collect();
            let (mut columns, first_call) = (plain.clone(), window.input.schema().fields().len());
            for (column, call) in columns[first_call..].iter_mut().zip(&window.window_expr) {
                if let Some(hidden) = hidden(call, column.clone())? {
                    let (table, name) = column.qualified_name();
                    *column = hidden.alias_qualified(table, name);
                }
            }
            if columns == plain {
                return Ok(Transformed::no(plan));
            }
            let projection = Projection::try_new(columns, Arc::new(plan))?;
            Ok(Transformed::yes(LogicalPlan::Projection(projection)))
        });
        Ok(rewritten?.data)
    }
}

/// Returns the column of a call in a form whose order DataFusion does not know, if it needs one.
fn hidden(call: &Expr, column: Expr) -> Result<Option<Expr>> {
    let window = match call {
        Expr::Alias(alias) => return hidden(&alias.expr, column),
        Expr::WindowFunction(window) => window,
        _ => return Ok(None),
    };
    Ok(match window.fun.name() {
        "min" | "max" => Some(when(column.clone().is_not_null(), column).end()?),
        "count" if !window.params.window_frame.start_bound.is_unbounded() => Some(abs(column)),
        _ => None,
    })
}
