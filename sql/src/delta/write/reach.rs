//! Translates a condition for the kernel, so that a commit can test the files of its rivals.
//!
//! The translation may match more rows than the condition, but never fewer:
//! `day = 3 and lower(name) = 'a'` becomes `day = 3`.

use datafusion::common::ScalarValue;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use delta_kernel::expressions::{Expression, Predicate, Scalar};

/// Returns `None` if any file may match. The condition must be coerced and simplified.
pub(crate) fn reach(condition: &Expr) -> Option<String> {
    serde_json::to_string(&predicate(condition)?).ok()
}

fn predicate(condition: &Expr) -> Option<Predicate> {
    match condition {
        Expr::Alias(alias) => predicate(&alias.expr),
        Expr::IsTrue(inner) => predicate(inner),
        Expr::IsNull(inner) => column(inner).map(Predicate::is_null),
        Expr::InList(list) if !list.negated => {
            let each = list
                .list
                .iter()
                .map(|value| comparison(&list.expr, Operator::Eq, value));
            each.collect::<Option<Vec<_>>>().map(Predicate::or_from)
        }
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => match op {
            Operator::And => predicate(left)
                .into_iter()
                .chain(predicate(right))
                .reduce(Predicate::and),
            Operator::Or => Some(Predicate::or(predicate(left)?, predicate(right)?)),
            _ => comparison(left, *op, right).or_else(|| comparison(right, op.swap()?, left)),
        },
        _ => None,
    }
}

fn comparison(left: &Expr, operator: Operator, right: &Expr) -> Option<Predicate> {
    let (column, value) = (
        column(left)?,
        Expression::literal(scalar(right.as_literal()?)?),
    );
    match operator {
        Operator::Eq => Some(Predicate::eq(column, value)),
        Operator::Lt => Some(Predicate::lt(column, value)),
        Operator::LtEq => Some(Predicate::le(column, value)),
        Operator::Gt => Some(Predicate::gt(column, value)),
        Operator::GtEq => Some(Predicate::ge(column, value)),
        _ => None,
    }
}

fn column(expr: &Expr) -> Option<Expression> {
    Some(Expression::column([expr.try_as_col()?.name.as_str()]))
}

/// Leaves floats and decimals out, because their statistics ignore NaN or are rounded.
fn scalar(value: &ScalarValue) -> Option<Scalar> {
    match value {
        ScalarValue::Int8(number) => number.map(Scalar::Byte),
        ScalarValue::Int16(number) => number.map(Scalar::Short),
        ScalarValue::Int32(number) => number.map(Scalar::Integer),
        ScalarValue::Int64(number) => number.map(Scalar::Long),
        ScalarValue::Date32(days) => days.map(Scalar::Date),
        ScalarValue::TimestampMicrosecond(us, None) => us.map(Scalar::TimestampNtz),
        ScalarValue::TimestampMicrosecond(us, Some(_)) => us.map(Scalar::Timestamp),
        other => other.try_as_str()?.map(Scalar::from),
    }
}
