//! Makes 0 and -0 one value where Arrow goes by their bits: in sorts, in distinct aggregates, and
//! in `case f when 0`.
//!
//! ```text
//! order by f, id      =>   order by f + 0, id
//! count(distinct f)   =>   count(distinct f + 0)
//! ```

use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, SortExpr, lit};

use crate::trees::{RewritePlan, Rewritten};

pub(crate) fn in_sorts(plan: LogicalPlan) -> Rewritten<LogicalPlan> {
    plan.rewrite_up_with_subqueries(|plan| {
        let LogicalPlan::Sort(mut sort) = plan else {
            return Ok(Transformed::no(plan));
        };
        let has_changed = add_zero(all_but_last(&mut sort.expr), sort.input.schema())?;
        let plan = LogicalPlan::Sort(sort);
        Ok(Transformed::new_transformed(plan, has_changed))
    })
}

pub(crate) fn in_calls(mut expr: Expr, schema: &DFSchema) -> Rewritten<Expr> {
    let has_changed = match &mut expr {
        Expr::WindowFunction(call) => {
            let call = &mut call.params;
            let distinct = if call.distinct {
                call.args.first_mut()
            } else {
                None
            };
            // The last key counts too, because it tells which rows are peers.
            let order = call.order_by.iter_mut().map(|key| &mut key.expr);
            let keys = call.partition_by.iter_mut().chain(order);
            add_zero(keys.chain(distinct), schema)?
        }
        // Its order must stay equal to its argument.
        Expr::AggregateFunction(call) if call.params.distinct => {
            let keys = call.params.order_by.iter_mut().map(|key| &mut key.expr);
            add_zero(keys.chain(call.params.args.first_mut()), schema)?
        }
        Expr::AggregateFunction(call) => add_zero(all_but_last(&mut call.params.order_by), schema)?,
        Expr::Case(case) if case.expr.is_some() => {
            let values = case
                .when_then_expr
                .iter_mut()
                .map(|(value, _)| &mut **value);
            add_zero(values.chain(case.expr.as_deref_mut()), schema)?
        }
        _ => false,
    };
    Ok(Transformed::new_transformed(expr, has_changed))
}

fn all_but_last(keys: &mut [SortExpr]) -> impl Iterator<Item = &mut Expr> {
    keys.iter_mut().rev().skip(1).map(|key| &mut key.expr)
}

/// Returns true if some key was a float.
fn add_zero<'k>(keys: impl Iterator<Item = &'k mut Expr>, schema: &DFSchema) -> Result<bool> {
    let mut has_changed = false;
    for key in keys {
        if let Ok(data_type) = key.get_type(schema)
            && data_type.is_floating()
        {
            *key = key.clone() + lit(ScalarValue::new_zero(&data_type)?);
            has_changed = true;
        }
    }
    Ok(has_changed)
}
