//! Tells which expressions a rule may compute for other rows than the query does.

use datafusion::arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType, TimeUnit};
use datafusion::common::tree_node::TreeNode;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::functions::expr_fn::abs;
use datafusion::logical_expr::utils::{conjunction, split_binary, split_conjunction};
use datafusion::logical_expr::{
    Case, Expr, ExprSchemable, LogicalPlan, Operator, cast, lit, try_cast,
};

/// The usual functions in the conditions of joins. No value makes them fail, short of an overflow.
const TOTAL_FUNCTIONS: [&str; 26] = [
    "abs",
    "btrim",
    "ceil",
    "character_length",
    "coalesce",
    "concat",
    "contains",
    "date_part",
    "date_trunc",
    "ends_with",
    "floor",
    "get_field",
    "greatest",
    "least",
    "left",
    "lower",
    "ltrim",
    "minus",
    "nullif",
    "plus",
    "replace",
    "right",
    "round",
    "rtrim",
    "starts_with",
    "upper",
];

/// Returns true if some row may make an expression fail, as a divisor of 0 does.
pub(crate) fn may_fail(expr: &Expr, schema: &DFSchema) -> bool {
    let found = expr.exists(|inner| {
        Ok(match inner {
            Expr::BinaryExpr(binary) => {
                matches!(
                    binary.op,
                    Operator::Divide | Operator::IntegerDivide | Operator::Modulo
                ) && binary.right.any_column_refs()
            }
            Expr::Cast(cast) => !is_widening(&cast.expr.get_type(schema)?, cast.field.data_type()),
            // These refuse a negative count, and the position 0.
            Expr::ScalarFunction(call) if matches!(call.name(), "split_part" | "substr") => {
                call.args.get(2).is_some_and(Expr::any_column_refs)
            }
            Expr::ScalarFunction(call) => !TOTAL_FUNCTIONS.contains(&call.name()),
            Expr::HigherOrderFunction(_) | Expr::SimilarTo(_) => true,
            _ => false,
        })
    });
    found.unwrap_or(true)
}

/// Returns true if a value near the limit of its type may make an analyzed expression fail.
pub(crate) fn may_overflow(expr: &Expr, schema: &DFSchema) -> bool {
    let found = expr.exists(|inner| {
        Ok(match inner {
            Expr::ScalarFunction(call) if matches!(call.name(), "abs" | "minus" | "plus") => {
                inner.get_type(schema)?.is_integer()
                    && !call
                        .args
                        .iter()
                        .all(|operand| has_spare_bits(operand, schema))
            }
            Expr::Negative(number) => number.get_type(schema)?.is_integer(),
            Expr::BinaryExpr(binary) if binary.op.is_numerical_operators() => matches!(
                inner.get_type(schema)?,
                DataType::Decimal128(DECIMAL128_MAX_PRECISION, _)
            ),
            _ => false,
        })
    });
    found.unwrap_or(true)
}

/// Returns a key like `n + 1` in a form that gives null instead of an overflow. Such a value equals
/// no integer of its type, so a join has the same rows. Returns `None` for any other key.
pub(super) fn without_overflow(key: &Expr, schema: &DFSchema) -> Option<Expr> {
    if !may_overflow(key, schema) {
        return None;
    }
    Some(try_cast(
        as_decimal(key, schema)?,
        key.get_type(schema).ok()?,
    ))
}

/// Computes a sum of integers with digits to spare.
fn as_decimal(integer: &Expr, schema: &DFSchema) -> Option<Expr> {
    let wide = |operand: &Expr| as_decimal(operand, schema);
    let exact = match integer {
        _ if !may_overflow(integer, schema) => integer.clone(),
        // The analyzer casts each operand to the type of its sum.
        Expr::Cast(own) if own.field.data_type().is_integer() => wide(&own.expr)?,
        Expr::ScalarFunction(call) if integer.get_type(schema).ok()?.is_integer() => {
            match (call.name(), call.args.as_slice()) {
                ("plus", [left, right]) => wide(left)? + wide(right)?,
                ("minus", [left, right]) => wide(left)? - wide(right)?,
                ("abs", [signed]) => abs(wide(signed)?),
                _ => return None,
            }
        }
        _ => return None,
    };
    Some(cast(exact, DataType::Decimal128(28, 0)))
}

/// Returns true for an integer of 64 bits whose value needs at most 32.
fn has_spare_bits(integer: &Expr, schema: &DFSchema) -> bool {
    match integer {
        Expr::Literal(ScalarValue::Int64(Some(value)), _) => i32::try_from(*value).is_ok(),
        Expr::Cast(cast) if *cast.field.data_type() == DataType::Int64 => cast
            .expr
            .get_type(schema)
            .is_ok_and(|from| from.is_integer() && from.primitive_width() <= Some(4)),
        _ => false,
    }
}

/// Returns a condition that is true for the same rows. A part that may fail gets only the rows that
/// the other parts leave undecided. DataFusion may compute both sides of `and` and `or` for all.
pub(super) fn short_circuited(condition: &Expr, schema: &DFSchema) -> Result<Expr> {
    match condition {
        _ if !may_fail(condition, schema) => Ok(condition.clone()),
        Expr::IsNotTrue(inner) => Ok(short_circuited(inner, schema)?.is_not_true()),
        Expr::BinaryExpr(binary) if binary.op == Operator::Or => {
            let parts = split_binary(condition, Operator::Or).into_iter();
            first_true(parts.map(|part| short_circuited(part, schema)), true)
        }
        Expr::BinaryExpr(binary) if binary.op == Operator::And => {
            let (fallible, safe): (Vec<_>, Vec<_>) = split_conjunction(condition)
                .into_iter()
                .partition(|part| may_fail(part, schema));
            let safe = conjunction(safe.into_iter().cloned());
            let parts = safe.iter().chain(fallible);
            first_true(
                parts.map(|part| Ok(short_circuited(part, schema)?.is_not_true())),
                false,
            )
        }
        _ => Ok(condition.clone()),
    }
}

/// Returns a `case` that gives `result` at the first test that is true, and else the opposite.
fn first_true(tests: impl Iterator<Item = Result<Expr>>, result: bool) -> Result<Expr> {
    let branches = tests
        .map(|test| Ok((Box::new(test?), Box::new(lit(result)))))
        .collect::<Result<_>>()?;
    Ok(Expr::Case(Case::new(
        None,
        branches,
        Some(Box::new(lit(!result))),
    )))
}

/// Returns true if an operator, or one below it, computes a column that may fail.
pub(crate) fn has_failing_column(plan: &LogicalPlan) -> bool {
    computes_failing_column(plan) || plan.inputs().into_iter().any(has_failing_column)
}

/// Returns true if this one operator does.
pub(super) fn computes_failing_column(plan: &LogicalPlan) -> bool {
    let input = match plan {
        LogicalPlan::Projection(projection) => &projection.input,
        LogicalPlan::Aggregate(aggregate) => &aggregate.input,
        LogicalPlan::Window(window) => &window.input,
        _ => return false,
    };
    plan.expressions()
        .iter()
        .any(|column| may_fail(column, input.schema()))
}

fn is_widening(from: &DataType, to: &DataType) -> bool {
    if to.is_string() {
        return from.is_string() || from.is_primitive();
    }
    let is_as_wide = to.primitive_width() >= from.primitive_width();
    match (from, to) {
        (DataType::Decimal128(digits, places), DataType::Decimal128(to_digits, to_places)) => {
            i16::from(*to_digits) - i16::from(*to_places) >= i16::from(*digits) - i16::from(*places)
        }
        (_, DataType::Decimal128(digits, places)) if from.is_integer() => {
            let needed = if from.primitive_width() == Some(8) {
                20
            } else {
                10
            };
            i16::from(*digits) - i16::from(*places) >= needed
        }
        // Nanoseconds end in 2262, and tables often have 9999-12-31 for an open end.
        (_, DataType::Timestamp(TimeUnit::Nanosecond, _)) | (DataType::UInt64, DataType::Int64) => {
            false
        }
        (_, DataType::Int64) => from.is_integer(),
        (_, DataType::Float64) => from.is_numeric(),
        _ if from.is_signed_integer() => to.is_signed_integer() && is_as_wide,
        _ => from.is_temporal() && to.is_temporal(),
    }
}
