//! Makes an overflow of integers or of a sum an error. DataFusion lets them wrap around.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DECIMAL256_MAX_PRECISION, DataType};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::{
    Aggregate, AggregateUDF, Between, BinaryExpr, Expr, ExprSchemable, LogicalPlan, Projection,
    Signature, Volatility, Window, WindowFunctionDefinition, binary_expr, cast, lit,
};

use crate::functions::adapters::{Accumulators, Computation};
use crate::functions::arithmetic::Arithmetic;
use crate::functions::decimal_sum::{DecimalSum, UNCHECKED_DIGITS_MAX};
use crate::trees::{RewritePlan, Rewritten};

/// Holds the sum of more 64-bit integers than anybody has.
pub(super) const WIDE: DataType = DataType::Decimal128(28, 0);

/// Replaces `+`, `-` and `*` of integers. It runs before types are coerced.
pub(crate) fn check_arithmetic(sum: Expr, schema: &DFSchema) -> Rewritten<Expr> {
    // DataFusion checks the negation of a constant.
    if let Expr::Negative(number) = &sum
        && !matches!(**number, Expr::Literal(..))
        && let Ok(result) = number.get_type(schema)
        && result.is_signed_integer()
    {
        let zero = lit(ScalarValue::new_zero(&result)?);
        let operands = [zero, cast(Expr::clone(number), result.clone())];
        return Ok(Transformed::yes(checked_call(
            Arithmetic::Minus,
            operands,
            result,
        )));
    }
    if let Some(comparison) = mirrored(&sum)
        && comparison.any_column_refs()
    {
        return Ok(Transformed::yes(comparison));
    }

    let Expr::BinaryExpr(BinaryExpr { left, op, right }) = &sum else {
        return Ok(Transformed::no(sum));
    };
    let Some(operator) = Arithmetic::from_operator(*op) else {
        return Ok(Transformed::no(sum));
    };
    let integer = |operand: &Expr| operand.get_type(schema).ok().filter(DataType::is_integer);
    let Some(result) = integer(left).and(integer(right)).and(integer(&sum)) else {
        return Ok(Transformed::no(sum));
    };
    let operands = [left, right].map(|operand| cast(Expr::clone(operand), result.clone()));
    Ok(Transformed::yes(checked_call(operator, operands, result)))
}

fn checked_call(operator: Arithmetic, operands: [Expr; 2], result: DataType) -> Expr {
    let name = match operator {
        Arithmetic::Plus => "plus",
        Arithmetic::Minus => "minus",
        Arithmetic::Times => "times",
    };
    let signature = Signature::exact(vec![result.clone(); 2], Volatility::Immutable);
    let checked = operator.into_function(name, signature, result);
    checked.call(operands.into())
}

/// Returns `x > -5` for `-x < 5`, because scans cannot skip rows by a call.
fn mirrored(comparison: &Expr) -> Option<Expr> {
    match comparison {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
            let swapped = op.swap()?;
            Some(binary_expr(opposite(left)?, swapped, opposite(right)?))
        }
        Expr::Between(range) => Some(Expr::Between(Between::new(
            Box::new(opposite(&range.expr)?),
            range.negated,
            Box::new(opposite(&range.high)?),
            Box::new(opposite(&range.low)?),
        ))),
        _ => None,
    }
}

/// Returns `-5` for `5`, and `x` for the call that has replaced `-x`.
fn opposite(integer: &Expr) -> Option<Expr> {
    match integer {
        Expr::Literal(ScalarValue::Int64(Some(value)), _) => value.checked_neg().map(lit),
        Expr::ScalarFunction(call) if call.name() == "minus" => match &call.args[..] {
            [Expr::Literal(zero, _), number]
                if *zero == ScalarValue::new_zero(&zero.data_type()).ok()? =>
            {
                Some(number.clone())
            }
            _ => None,
        },
        _ => None,
    }
}

/// Adds integers up as wide decimals, and casts the sum back. It runs after types are coerced.
pub(crate) fn check_sums(plan: LogicalPlan) -> Rewritten<LogicalPlan> {
    plan.rewrite_up_with_subqueries(|plan| {
        let wide = match &plan {
            LogicalPlan::Aggregate(aggregate)
                if let Some(sums) = widened(&aggregate.aggr_expr, &aggregate.input) =>
            {
                let groups = aggregate.group_expr.clone();
                LogicalPlan::Aggregate(Aggregate::try_new(aggregate.input.clone(), groups, sums)?)
            }
            LogicalPlan::Window(window)
                if let Some(sums) = widened(&window.window_expr, &window.input) =>
            {
                LogicalPlan::Window(Window::try_new(sums, window.input.clone())?)
            }
            _ => return Ok(Transformed::no(plan)),
        };
        let columns = plan.schema().iter().zip(wide.schema().iter()).map(
            |((table, before), (wide_table, now))| {
                let column = Expr::from((wide_table, now));
                if before == now {
                    column
                } else {
                    narrowed(column, before.data_type())
                        .alias_qualified(table.cloned(), before.name())
                }
            },
        );
        let narrow = Projection::try_new(columns.collect(), Arc::new(wide.clone()))?;
        Ok(Transformed::yes(LogicalPlan::Projection(narrow)))
    })
}

/// Returns the calls with wide sums, or `None` if none of them needs a wider type.
fn widened(calls: &[Expr], input: &LogicalPlan) -> Option<Vec<Expr>> {
    let (mut calls, mut is_changed) = (calls.to_vec(), false);
    for (function, summed, is_distinct) in calls.iter_mut().filter_map(summed) {
        *summed = match summed.get_type(input.schema()) {
            // 64 bits of nanoseconds are only 292 years.
            Ok(DataType::Duration(_)) => cast(cast(summed.clone(), DataType::Int64), WIDE),
            Ok(data_type) if data_type.is_integer() => cast(summed.clone(), WIDE),
            Ok(DataType::Decimal128(digits, places))
                if is_distinct && may_wrap(function, digits) =>
            {
                cast(
                    summed.clone(),
                    DataType::Decimal256(DECIMAL256_MAX_PRECISION, places),
                )
            }
            Ok(DataType::Decimal32(_, places) | DataType::Decimal64(_, places))
                if function.name() == "sum" =>
            {
                cast(
                    summed.clone(),
                    DataType::Decimal128(UNCHECKED_DIGITS_MAX, places),
                )
            }
            _ => continue,
        };
        is_changed = true;
    }
    is_changed.then_some(calls)
}

fn narrowed(wide: Expr, data_type: &DataType) -> Expr {
    match data_type {
        DataType::Duration(_) => cast(cast(wide, DataType::Int64), data_type.clone()),
        _ => cast(wide, data_type.clone()),
    }
}

/// Gives an optimized plan our `sum` for long decimals, which is faster than a wider type.
pub(crate) fn check_decimal_sums(plan: LogicalPlan) -> Rewritten<LogicalPlan> {
    plan.rewrite_up_with_subqueries(|mut plan| {
        let (calls, input) = match &mut plan {
            LogicalPlan::Aggregate(aggregate) => (&mut aggregate.aggr_expr, &aggregate.input),
            LogicalPlan::Window(window) => (&mut window.window_expr, &window.input),
            _ => return Ok(Transformed::no(plan)),
        };
        let mut has_changed = false;
        for (function, summed, is_distinct) in calls.iter_mut().filter_map(summed) {
            if let Ok(DataType::Decimal128(digits, _)) = summed.get_type(input.schema())
                && !is_distinct
                && may_wrap(function, digits)
            {
                *function = DecimalSum.wrap(function);
                has_changed = true;
            }
        }
        Ok(Transformed::new_transformed(plan, has_changed))
    })
}

/// DataFusion's `avg` widens long decimals by itself.
fn may_wrap(function: &AggregateUDF, digits: u8) -> bool {
    function.name() == "sum" && digits > UNCHECKED_DIGITS_MAX
}

/// Returns the function and the argument of a call of `sum` or `avg`, and true if it is distinct.
/// The integers of `avg` are doubles by now.
fn summed(call: &mut Expr) -> Option<(&mut Arc<AggregateUDF>, &mut Expr, bool)> {
    let (function, arguments, is_distinct) = match call {
        Expr::Alias(alias) => return summed(&mut alias.expr),
        Expr::AggregateFunction(call) => {
            (&mut call.func, &mut call.params.args, call.params.distinct)
        }
        Expr::WindowFunction(call) => {
            let WindowFunctionDefinition::AggregateUDF(function) = &mut call.fun else {
                return None;
            };
            (function, &mut call.params.args, call.params.distinct)
        }
        _ => return None,
    };
    let adds = matches!(function.name(), "sum" | "avg");
    adds.then_some((function, arguments.first_mut()?, is_distinct))
}
