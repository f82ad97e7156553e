//! Computes arithmetic before `||`, as DuckDB does. The parser gives `||` the precedence of `*`.
//!
//! It reads `'a' || n + 1` as `('a' || n) + 1`, which becomes `'a' || (n + 1)`.

use std::mem;

use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr, Value};

/// Moves an arithmetic operator below the `||` in its operands, which must be regrouped already.
/// Parentheses are nodes of their own, so what they enclose stays together.
pub(in crate::dialect) fn regroup(expr: &mut Expr) {
    use BinaryOperator::{Divide, DuckIntegerDivide, Minus, Modulo, Multiply, Plus};
    *expr = match mem::replace(expr, Expr::value(Value::Null)) {
        Expr::BinaryOp {
            left,
            op: op @ (Plus | Minus | Multiply | Divide | DuckIntegerDivide | Modulo),
            right,
        } => arithmetic(*left, op, *right),
        other => other,
    };
}

/// Applies an operator to the last piece of one concatenation and the first piece of the next.
fn arithmetic(first: Expr, operator: BinaryOperator, second: Expr) -> Expr {
    match (first, second) {
        (first, Expr::BinaryOp { left, op, right }) if op == BinaryOperator::StringConcat => {
            binary(arithmetic(first, operator, *left), op, *right)
        }
        (Expr::BinaryOp { left, op, right }, second) if op == BinaryOperator::StringConcat => {
            binary(*left, op, arithmetic(*right, operator, second))
        }
        (first, second) => binary(first, operator, second),
    }
}

fn binary(left: Expr, op: BinaryOperator, right: Expr) -> Expr {
    Expr::BinaryOp {
        left: Box::new(left),
        op,
        right: Box::new(right),
    }
}
