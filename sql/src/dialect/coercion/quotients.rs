//! Lets `//` drop the remainder of integers that DataFusion holds as decimals.
//!
//! A rank has no sign, so `rank - 1` needs more than 64 bits. Only its origin tells it from a true
//! decimal like `floor(price)`, whose quotient keeps its fraction.

use datafusion::arrow::datatypes::DataType;
use datafusion::functions::expr_fn::trunc;
use datafusion::logical_expr::binary::binary_numeric_coercion;
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator, cast};

use super::operands::Scope;
use super::table::INTEGER_DIGITS;
use crate::functions::markers::WHOLE;
use crate::inspect::pinned;
use crate::lineage::{Origin, origin};

/// Truncates a division of such integers, and returns true.
pub(super) fn truncate(division: &mut Expr, scope: Scope<'_>) -> bool {
    if let Expr::BinaryExpr(BinaryExpr { left, right, .. }) = &*division
        && let Some(wide) = binary_numeric_coercion(&scope.data_type(left), &scope.data_type(right))
        && is_wide(&wide)
        && is_integer(left, scope)
        && is_integer(right, scope)
    {
        let quotient = cast(Expr::clone(left), wide.clone()) / Expr::clone(right);
        *division = cast(trunc(vec![quotient]), wide);
        return true;
    }
    false
}

fn is_wide(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Decimal128(INTEGER_DIGITS.., 0))
}

fn is_integer(number: &Expr, scope: Scope<'_>) -> bool {
    let data_type = scope.data_type(number);
    if !is_wide(&data_type) {
        return data_type.is_integer() || data_type.is_null();
    }

    let all = |arguments: &[Expr]| arguments.iter().all(|argument| is_integer(argument, scope));
    match pinned(number).unwrap_or(number) {
        Expr::Literal(..) => true,
        Expr::Alias(alias) => is_integer(&alias.expr, scope),
        Expr::Negative(operand) => is_integer(operand, scope),
        Expr::Cast(widened) => scope.data_type(&widened.expr) == DataType::UInt64,
        Expr::Column(column) => scope.inputs.iter().any(|input| {
            let index = input.schema().maybe_index_of_column(column);
            index.is_some_and(|index| has_integers(input, index))
        }),
        Expr::ScalarSubquery(query) => has_integers(&query.subquery, 0),
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
            *op != Operator::Divide && is_integer(left, scope) && is_integer(right, scope)
        }
        Expr::Case(case) => {
            let results = case.when_then_expr.iter().map(|(_, result)| result);
            results
                .chain(&case.else_expr)
                .all(|result| is_integer(result, scope))
        }
        Expr::ScalarFunction(call) => call.name() == WHOLE || all(&call.args),
        Expr::AggregateFunction(call) => all(&call.params.args),
        Expr::WindowFunction(call) => all(&call.params.args),
        _ => false,
    }
}

fn has_integers(plan: &LogicalPlan, column: usize) -> bool {
    match origin(plan, column) {
        Some(Origin::Expression(number, input)) => is_integer(number, Scope::from_plan(&input)),
        Some(Origin::Columns(columns)) => columns
            .into_iter()
            .all(|(input, column)| has_integers(input, column)),
        Some(Origin::Scan(_) | Origin::Literals(_)) | None => {
            plan.schema().field(column).data_type().is_integer()
        }
    }
}
