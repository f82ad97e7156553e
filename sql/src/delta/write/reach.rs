//! Translates a condition for the kernel, so that a commit can test the files of its rivals.
//!
//! The translation may match more rows than the condition, but never fewer:
//! `day = 3 and lower(name) = 'a'` becomes `day = 3`.
//!
//! The translation travels from a task to the commit as JSON. Those two may run on different
//! releases, so the names of the types' variants and fields must not change.

use datafusion::common::ScalarValue;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use delta_kernel::expressions::{Expression, Predicate, Scalar};
use serde::{Deserialize, Serialize};

/// A condition that the kernel can test against the statistics of a file.
#[derive(Serialize, Deserialize)]
enum Reach {
    Not(Box<Self>),
    Unary {
        op: Test,
        expr: Operand,
    },
    Binary {
        op: Comparison,
        left: Operand,
        right: Operand,
    },
    Junction {
        op: Junction,
        preds: Vec<Self>,
    },
}

#[derive(Serialize, Deserialize)]
enum Test {
    IsNull,
}

#[derive(Serialize, Deserialize)]
enum Comparison {
    LessThan,
    GreaterThan,
    Equal,
}

#[derive(Serialize, Deserialize)]
enum Junction {
    And,
    Or,
}

#[derive(Serialize, Deserialize)]
enum Operand {
    Column { path: Vec<String> },
    Literal(Literal),
}

/// A constant of a condition. Floats and decimals are left out, because their statistics ignore NaN
/// or are rounded.
#[derive(Serialize, Deserialize)]
enum Literal {
    Byte(i8),
    Short(i16),
    Integer(i32),
    Long(i64),
    Date(i32),
    Timestamp(i64),
    TimestampNtz(i64),
    String(String),
}

/// Returns `None` if any file may match. The condition must be coerced and simplified.
pub(crate) fn reach(condition: &Expr) -> Option<String> {
    serde_json::to_string(&translate(condition)?).ok()
}

/// Decodes what [`reach`] has returned. Returns `None` if any file may match.
pub(super) fn decode(json: &str) -> Option<Predicate> {
    serde_json::from_str(json).ok().map(Reach::into_predicate)
}

fn translate(condition: &Expr) -> Option<Reach> {
    let junction = |op, preds| Reach::Junction { op, preds };
    match condition {
        Expr::Alias(alias) => translate(&alias.expr),
        Expr::IsTrue(inner) => translate(inner),
        Expr::IsNull(inner) => Some(Reach::Unary {
            op: Test::IsNull,
            expr: column(inner)?,
        }),
        Expr::InList(list) if !list.negated => {
            let each = list
                .list
                .iter()
                .map(|value| comparison(&list.expr, Operator::Eq, value));
            Some(junction(Junction::Or, each.collect::<Option<_>>()?))
        }
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => match op {
            Operator::And => translate(left)
                .into_iter()
                .chain(translate(right))
                .reduce(|one, other| junction(Junction::And, vec![one, other])),
            Operator::Or => {
                let both = vec![translate(left)?, translate(right)?];
                Some(junction(Junction::Or, both))
            }
            _ => comparison(left, *op, right).or_else(|| comparison(right, op.swap()?, left)),
        },
        _ => None,
    }
}

fn comparison(left: &Expr, operator: Operator, right: &Expr) -> Option<Reach> {
    let left = column(left)?;
    let right = Operand::Literal(literal(right.as_literal()?)?);
    let compare = |op| Reach::Binary { op, left, right };
    match operator {
        Operator::Eq => Some(compare(Comparison::Equal)),
        Operator::Lt => Some(compare(Comparison::LessThan)),
        Operator::Gt => Some(compare(Comparison::GreaterThan)),
        Operator::LtEq => Some(Reach::Not(compare(Comparison::GreaterThan).into())),
        Operator::GtEq => Some(Reach::Not(compare(Comparison::LessThan).into())),
        _ => None,
    }
}

fn column(expr: &Expr) -> Option<Operand> {
    let path = vec![expr.try_as_col()?.name.clone()];
    Some(Operand::Column { path })
}

fn literal(value: &ScalarValue) -> Option<Literal> {
    match value {
        ScalarValue::Int8(number) => number.map(Literal::Byte),
        ScalarValue::Int16(number) => number.map(Literal::Short),
        ScalarValue::Int32(number) => number.map(Literal::Integer),
        ScalarValue::Int64(number) => number.map(Literal::Long),
        ScalarValue::Date32(days) => days.map(Literal::Date),
        ScalarValue::TimestampMicrosecond(us, None) => us.map(Literal::TimestampNtz),
        ScalarValue::TimestampMicrosecond(us, Some(_)) => us.map(Literal::Timestamp),
        other => Some(Literal::String(other.try_as_str()??.to_owned())),
    }
}

impl Reach {
    fn into_predicate(self) -> Predicate {
        match self {
            Self::Not(inner) => Predicate::not(inner.into_predicate()),
            Self::Unary {
                op: Test::IsNull,
                expr,
            } => Predicate::is_null(expr),
            Self::Binary { op, left, right } => match op {
                Comparison::LessThan => Predicate::lt(left, right),
                Comparison::GreaterThan => Predicate::gt(left, right),
                Comparison::Equal => Predicate::eq(left, right),
            },
            Self::Junction { op, preds } => {
                let parts = preds.into_iter().map(Self::into_predicate);
                match op {
                    Junction::And => Predicate::and_from(parts),
                    Junction::Or => Predicate::or_from(parts),
                }
            }
        }
    }
}

impl From<Operand> for Expression {
    fn from(operand: Operand) -> Self {
        match operand {
            Operand::Column { path } => Self::column(path),
            Operand::Literal(literal) => Self::literal(match literal {
                Literal::Byte(number) => Scalar::Byte(number),
                Literal::Short(number) => Scalar::Short(number),
                Literal::Integer(number) => Scalar::Integer(number),
                Literal::Long(number) => Scalar::Long(number),
                Literal::Date(days) => Scalar::Date(days),
                Literal::Timestamp(us) => Scalar::Timestamp(us),
                Literal::TimestampNtz(us) => Scalar::TimestampNtz(us),
                Literal::String(text) => Scalar::String(text),
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use datafusion::prelude::{col, lit};

    use super::*;

    /// `day >= 3 and (shop = 'a' or shop is null)`, as release 0.6.0 encodes it.
    const RELEASED: &str = concat!(
        r#"{"Junction":{"op":"And","preds":[{"Not":{"Binary":{"op":"LessThan","#,
        r#""left":{"Column":{"path":["day"]}},"right":{"Literal":{"Long":3}}}}},"#,
        r#"{"Junction":{"op":"Or","preds":[{"Binary":{"op":"Equal","#,
        r#""left":{"Column":{"path":["shop"]}},"right":{"Literal":{"String":"a"}}}},"#,
        r#"{"Unary":{"op":"IsNull","expr":{"Column":{"path":["shop"]}}}}]}}]}}"#,
    );

    #[test]
    fn a_condition_is_encoded_and_decoded_as_in_earlier_releases() {
        let shops = col("shop").eq(lit("a")).or(col("shop").is_null());
        let condition = col("day").gt_eq(lit(3_i64)).and(shops);
        assert_eq!(reach(&condition).as_deref(), Some(RELEASED));

        let column = |name: &str| Expression::column([name]);
        let expected = Predicate::and(
            Predicate::ge(column("day"), Expression::literal(3_i64)),
            Predicate::or(
                Predicate::eq(column("shop"), Expression::literal("a")),
                Predicate::is_null(column("shop")),
            ),
        );
        assert_eq!(decode(RELEASED), Some(expected));
    }
}
