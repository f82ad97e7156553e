//! Tells which expressions a rule may compute for other rows than the query does.

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::DFSchema;
use datafusion::common::tree_node::TreeNode;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, Operator};

/// The usual functions in the conditions of joins. No value makes them fail, short of an overflow.
const TOTAL_FUNCTIONS: [&str; 28] = [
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
    "split_part",
    "starts_with",
    "substr",
    "upper",
];

/// Returns true if some row may make an expression fail, as a divisor of 0 does.
pub(super) fn may_fail(expr: &Expr, schema: &DFSchema) -> bool {
    let found = expr.exists(|inner| {
        Ok(match inner {
            Expr::BinaryExpr(binary) => {
                matches!(
                    binary.op,
                    Operator::Divide | Operator::IntegerDivide | Operator::Modulo
                ) && binary.right.any_column_refs()
            }
            Expr::Cast(cast) => !is_widening(&cast.expr.get_type(schema)?, cast.field.data_type()),
            Expr::ScalarFunction(call) => !TOTAL_FUNCTIONS.contains(&call.name()),
            Expr::HigherOrderFunction(_) | Expr::SimilarTo(_) => true,
            _ => false,
        })
    });
    found.unwrap_or(true)
}

/// Returns true if an operator, or one below it, computes a column that may fail.
pub(crate) fn has_failing_column(plan: &LogicalPlan) -> bool {
    let columns: &[Expr] = match plan {
        LogicalPlan::Projection(projection) => &projection.expr,
        LogicalPlan::Aggregate(aggregate) => &aggregate.aggr_expr,
        LogicalPlan::Window(window) => &window.window_expr,
        _ => &[],
    };
    plan.inputs().into_iter().any(|input| {
        columns
            .iter()
            .any(|column| may_fail(column, input.schema()))
            || has_failing_column(input)
    })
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
