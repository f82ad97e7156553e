//! Hides from DataFusion that a running `min` or `max` is sorted. It would leave out a later sort,
//! although the nulls of such a column come first. It makes the same mistake for a `count` whose
//! frame slides, although that can fall.
//!
//! ```text
//! m = max(x) over (order by t)   =>   case when m is not null then m end
//! n = count(x) over (rows 1 preceding)   =>   abs(n)
//! ```

use datafusion::common::Result;
use datafusion::functions::expr_fn::abs;
use datafusion::logical_expr::{Expr, LogicalPlan, when};

use crate::trees::{RewritePlan, Rewritten, replace_results};

pub(crate) fn hide_orders(plan: LogicalPlan) -> Rewritten<LogicalPlan> {
    let hide = |plan| replace_results(plan, |call, column, _| hidden(call, column));
    plan.rewrite_up_with_subqueries(hide)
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
