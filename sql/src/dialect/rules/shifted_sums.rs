//! Adds a column of integers up once, for all sums of that column plus a constant.
//!
//! ```text
//! sum(x + 7)   =>   shifted_sum(sum(x), count(x), min(x), max(x), 7)
//! ```
//!
//! DataFusion has such a rule for its own `+`, which wraps around. Here the extremes tell whether
//! `x + 7` overflows in some row.

use std::sync::Arc;

use datafusion::arrow::array::{AsArray, Decimal128Array};
use datafusion::arrow::compute::kernels::numeric;
use datafusion::arrow::datatypes::{DataType, Decimal128Type, Int64Type};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, Result, ScalarValue, internal_err};
use datafusion::functions_aggregate::expr_fn::{count, max, min, sum};
use datafusion::logical_expr::{
    Aggregate, ColumnarValue, Expr, LogicalPlan, Projection, cast, lit,
};

use super::integers::WIDE;
use crate::functions::scalar;
use crate::inspect::columns;
use crate::trees::{RewritePlan, Rewritten};

/// Fewer sums cost less than the four aggregates that would replace them.
const SUMS_MIN: usize = 3;
/// The type of a sum of [`WIDE`] numbers.
const TOTAL: DataType = DataType::Decimal128(38, 0);

/// Rewrites an optimized plan, in which an expression that several sums share has become a column.
pub(crate) fn sum_once(plan: LogicalPlan) -> Rewritten<LogicalPlan> {
    plan.rewrite_up_with_subqueries(|plan| {
        let LogicalPlan::Aggregate(aggregate) = &plan else {
            return Ok(Transformed::no(plan));
        };
        let shared = shared_columns(&aggregate.aggr_expr);
        if shared.is_empty() {
            return Ok(Transformed::no(plan));
        }
        with_shared_sums(aggregate, &shared).map(Transformed::yes)
    })
}

/// Returns the column and the constant of a call like `sum(x + 7)`.
fn shifted_column(call: &Expr) -> Option<(&Column, i64)> {
    use Expr::Literal;
    use ScalarValue::Int64;

    let params = match call {
        Expr::Alias(alias) => return shifted_column(&alias.expr),
        Expr::AggregateFunction(call) if call.func.name() == "sum" => &call.params,
        _ => return None,
    };
    let [Expr::Cast(widened)] = &params.args[..] else {
        return None;
    };
    let Expr::ScalarFunction(addend) = &*widened.expr else {
        return None;
    };
    if params.distinct || params.filter.is_some() || *widened.field.data_type() != WIDE {
        return None;
    }
    match (addend.name(), &addend.args[..]) {
        ("plus", [Expr::Column(column), Literal(Int64(Some(shift)), _)])
        | ("plus", [Literal(Int64(Some(shift)), _), Expr::Column(column)]) => {
            Some((column, *shift))
        }
        ("minus", [Expr::Column(column), Literal(Int64(Some(shift)), _)]) => {
            Some((column, shift.checked_neg()?))
        }
        _ => None,
    }
}

/// Returns the columns that have enough such calls.
fn shared_columns(calls: &[Expr]) -> Vec<&Column> {
    let shifted = calls.iter().filter_map(shifted_column);
    let mut summed: Vec<&Column> = shifted.map(|(column, _)| column).collect();
    summed.sort();
    summed
        .chunk_by(|one, other| one == other)
        .filter(|uses| uses.len() >= SUMS_MIN)
        .map(|uses| uses[0])
        .collect()
}

fn with_shared_sums(aggregate: &Aggregate, shared: &[&Column]) -> Result<LogicalPlan> {
    let mut calls = Vec::new();
    let mut summaries = Vec::new();
    for &column in shared {
        let addend = Expr::Column(column.clone());
        let parts = [
            sum(cast(addend.clone(), WIDE)),
            count(addend.clone()),
            min(addend.clone()),
            max(addend),
        ];
        let mut summary = Vec::new();
        for part in parts {
            let name = format!("vivat:shifted_{}", calls.len());
            calls.push(part.alias(&name));
            summary.push(Expr::Column(Column::new_unqualified(name)));
        }
        summaries.push(summary);
    }

    let operands = [vec![TOTAL], vec![DataType::Int64; 4]].concat();
    let function = scalar("shifted_sum", operands, TOTAL, shifted_sum);
    let mut results = columns(&LogicalPlan::Aggregate(aggregate.clone()));
    let first_call = results.len() - aggregate.aggr_expr.len();
    for (result, call) in results[first_call..].iter_mut().zip(&aggregate.aggr_expr) {
        if let Some((column, shift)) = shifted_column(call)
            && let Some(position) = shared.iter().position(|other| *other == column)
        {
            let mut arguments = summaries[position].clone();
            arguments.push(lit(shift));
            let (table, name) = result.qualified_name();
            *result = function.call(arguments).alias_qualified(table, name);
        } else {
            calls.push(call.clone());
        }
    }

    let fewer = Aggregate::try_new(aggregate.input.clone(), aggregate.group_expr.clone(), calls)?;
    let projection = Projection::try_new(results, Arc::new(LogicalPlan::Aggregate(fewer)))?;
    Ok(LogicalPlan::Projection(projection))
}

fn shifted_sum(arguments: &[ColumnarValue]) -> Result<ColumnarValue> {
    let arguments = ColumnarValue::values_to_arrays(arguments)?;
    let [sums, counts, least, greatest, shifts] = &arguments[..] else {
        return internal_err!("shifted_sum takes five arguments");
    };
    // These fail if any row of a group overflows.
    numeric::add(least, shifts)?;
    numeric::add(greatest, shifts)?;

    let counts = counts.as_primitive::<Int64Type>();
    let shifts = shifts.as_primitive::<Int64Type>();
    let totals: Decimal128Array = sums
        .as_primitive::<Decimal128Type>()
        .iter()
        .zip(counts.iter().zip(shifts))
        .map(|(total, (rows, shift))| Some(total? + i128::from(rows?) * i128::from(shift?)))
        .collect();
    Ok(ColumnarValue::Array(Arc::new(totals.with_data_type(TOTAL))))
}
