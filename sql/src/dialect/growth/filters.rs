//! Takes a filter past fences if it may guard an earlier step, like `1 / n`.
//!
//! ```text
//! Filter: x > 0                              Projection: fence(x + x) as x, q
//!   Projection: fence(x + x) as x, q   =>      Projection: n + n as x, 1 / n as q
//!     Projection: n + n as x, 1 / n as q         Filter: condition_5f0c...(n + n)
//! ```
//!
//! Before each operator, the condition becomes one call that names each of its columns once. So it
//! grows by the size of each step, and does not multiply.

use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::execution::SessionState;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::utils::{conjunction, merge_schema, split_conjunction_owned};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable, Filter, LogicalPlan, Projection,
};
use datafusion::optimizer::OptimizerRule;
use datafusion::optimizer::push_down_filter::PushDownFilter;
use datafusion::physical_expr::create_physical_expr;

use super::fences::{fence, is_fenced, without_fences};
use super::parts::{digest, input_column, input_schema};
use crate::choices::expressions::{may_fail, may_overflow};
use crate::functions::scalar;
use crate::trees::{RewritePlan, RewriteTree, Rewritten};

const CALL_PREFIX: &str = "condition_";

/// Rewrites an optimized plan, in which filters have gone as far as the fences allow.
pub(in crate::dialect) fn pass_fences(
    plan: LogicalPlan,
    state: &SessionState,
) -> Rewritten<LogicalPlan> {
    plan.rewrite_up_with_subqueries(|plan| {
        let filter = match plan {
            LogicalPlan::Filter(filter) if is_fenced(&filter.input)? => filter,
            other => return Ok(Transformed::no(other)),
        };
        let (mut rows, mut kept) = (Arc::unwrap_or_clone(filter.input), Vec::new());
        for condition in split_conjunction_owned(filter.predicate) {
            if may_guard(&condition, &rows)? {
                rows = lower(condition, rows, state)?;
            } else {
                kept.push(condition);
            }
        }
        if let Some(condition) = conjunction(kept) {
            rows = filtered(condition, rows)?;
        }
        Ok(Transformed::yes(rows))
    })
}

fn filtered(condition: Expr, rows: LogicalPlan) -> Result<LogicalPlan> {
    Filter::try_new(condition, Arc::new(rows)).map(LogicalPlan::Filter)
}

/// Filters the rows of a plan below the last operator that the condition may guard.
fn lower(condition: Expr, rows: LogicalPlan, state: &SessionState) -> Result<LogicalPlan> {
    if !may_guard(&condition, &rows)? {
        // The fence keeps it above an earlier filter, which may guard the condition itself.
        return filtered(fence(&condition), rows);
    }
    let call = one_call(condition, rows.schema(), state)?;
    if let LogicalPlan::Projection(mut projection) = rows {
        let inlined = inline(call.clone(), &projection)?;
        if inlined.is_volatile() {
            return filtered(call, LogicalPlan::Projection(projection));
        }
        let input = Arc::unwrap_or_clone(projection.input);
        projection.input = Arc::new(lower(inlined, input, state)?);
        return Ok(LogicalPlan::Projection(projection));
    }

    // DataFusion knows which other operators a filter may pass. This call moves it by one.
    let moved = PushDownFilter::new().rewrite(filtered(call, rows)?, state)?;
    let lowered = moved.data.rewrite_children(|input| match input {
        LogicalPlan::Filter(filter) if is_one_call(&filter.predicate) => {
            lower(filter.predicate, Arc::unwrap_or_clone(filter.input), state).map(Transformed::yes)
        }
        other => Ok(Transformed::no(other)),
    });
    Ok(lowered?.data)
}

fn inline(condition: Expr, projection: &Projection) -> Result<Expr> {
    let inlined = condition.rewrite_up(|part| {
        let Expr::Column(column) = &part else {
            return Ok(Transformed::no(part));
        };
        let item = &projection.expr[projection.schema.index_of_column(column)?];
        without_fences(item).map(Transformed::yes)
    });
    Ok(inlined?.data)
}

fn may_guard(condition: &Expr, rows: &LogicalPlan) -> Result<bool> {
    let needed = positions(condition, rows.schema());
    Ok(!needed.is_empty() && !condition.is_volatile() && may_fail_beside(rows, &needed)?)
}

fn positions(expr: &Expr, schema: &DFSchema) -> Vec<usize> {
    let columns = expr.column_refs().into_iter();
    columns
        .filter_map(|column| schema.maybe_index_of_column(column))
        .collect()
}

/// Returns true if something above the next filter may fail, other than the `needed` columns. The
/// condition computes those for all rows wherever it stands.
fn may_fail_beside(plan: &LogicalPlan, needed: &[usize]) -> Result<bool> {
    match plan {
        LogicalPlan::Filter(_) | LogicalPlan::Limit(_) | LogicalPlan::TableScan(_) => Ok(false),
        LogicalPlan::SubqueryAlias(alias) => may_fail_beside(&alias.input, needed),
        LogicalPlan::Projection(projection) => {
            let (schema, mut needed_below) = (projection.input.schema(), Vec::new());
            for (position, item) in projection.expr.iter().enumerate() {
                if needed.contains(&position) {
                    needed_below.extend(positions(item, schema));
                } else if is_fallible(item, schema)? {
                    return Ok(true);
                }
            }
            may_fail_beside(&projection.input, &needed_below)
        }
        _ => {
            let (inputs, mut found) = (plan.inputs(), false);
            let schema = merge_schema(&inputs);
            for expr in plan.expressions() {
                found = found || is_fallible(&expr, &schema)?;
            }
            for input in inputs {
                found = found || may_fail_beside(input, &[])?;
            }
            Ok(found)
        }
    }
}

fn is_fallible(expr: &Expr, schema: &DFSchema) -> Result<bool> {
    let plain = without_fences(expr)?;
    Ok(may_fail(&plain, schema) || may_overflow(&plain, schema))
}

fn is_one_call(condition: &Expr) -> bool {
    matches!(condition, Expr::ScalarFunction(call) if call.name().starts_with(CALL_PREFIX))
}

/// Plans a condition, and returns a call of it with its columns and subqueries.
pub(in crate::dialect) fn one_call(
    condition: Expr,
    schema: &DFSchema,
    state: &SessionState,
) -> Result<Expr> {
    let (mut arguments, mut types) = (Vec::new(), Vec::new());
    let body = condition.rewrite_up(|part| {
        if !matches!(part, Expr::Column(_) | Expr::ScalarSubquery(_)) {
            return Ok(Transformed::no(part));
        }
        if let Some(known) = arguments.iter().position(|argument| *argument == part) {
            return Ok(Transformed::yes(input_column(known)));
        }
        types.push(part.get_type(schema)?);
        arguments.push(part);
        Ok(Transformed::yes(input_column(arguments.len() - 1)))
    })?;

    let inputs = input_schema(types.clone())?;
    let context = PhysicalPlanningContext::default();
    let planned = create_physical_expr(&body.data, &inputs, state.execution_props(), &context)?;
    let evaluate = move |values: &[ColumnarValue]| {
        let names = inputs.fields().iter().map(|field| field.name());
        let columns = names.zip(ColumnarValue::values_to_arrays(values)?);
        let nullable = columns.map(|(name, column)| (name, column, true));
        planned.evaluate(&RecordBatch::try_from_iter_with_nullable(nullable)?)
    };
    let name = format!("{CALL_PREFIX}{:016x}", digest(&body.data, "")?);
    let function = scalar(&name, types, DataType::Boolean, evaluate);
    Ok(function.call(arguments))
}
