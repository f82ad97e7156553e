//! Marks the places in a syntax tree where a column may be needed by value.

use datafusion::functions::math;
use datafusion::sql::sqlparser::ast::{self, BinaryOperator};

use crate::dialect::syntax::rewrite::build;
use crate::dialect::walk;
use crate::functions::PIN;

/// Marks an expression whose operands decide together.
pub(super) const MARKER: &str = "vivat:use";
/// Marks an operand that is needed by value. Other planners see its type before [`MARKER`] does.
pub(super) const VALUE_MARKER: &str = "vivat:value";

/// Wraps the expressions that may need the value of a column in a marker.
pub(super) fn mark(tree: &mut ast::Statement) {
    walk::for_each_expr(tree, |expression| {
        for operand in value_operands(expression) {
            wrap(operand, VALUE_MARKER);
        }
        if may_need_values(expression) {
            wrap(expression, MARKER);
        }
    });
}

fn wrap(expression: &mut ast::Expr, marker: &str) {
    if names_a_column(expression) {
        build::wrap(expression, marker);
    }
}

/// Returns the operands of arithmetic, and of functions that take only numbers or dates.
fn value_operands(expression: &mut ast::Expr) -> Vec<&mut ast::Expr> {
    use BinaryOperator::{Divide, DuckIntegerDivide, Minus, Modulo, Multiply, Plus};
    match expression {
        ast::Expr::BinaryOp {
            left,
            op: Plus | Minus | Multiply | Divide | DuckIntegerDivide | Modulo,
            right,
        } => vec![left, right],
        ast::Expr::UnaryOp {
            op: ast::UnaryOperator::Plus | ast::UnaryOperator::Minus,
            expr,
        }
        | ast::Expr::Extract { expr, .. }
        | ast::Expr::Ceil { expr, .. }
        | ast::Expr::Floor { expr, .. }
        | ast::Expr::AtTimeZone {
            timestamp: expr, ..
        } => vec![expr],
        ast::Expr::Function(ast::Function {
            name,
            args: ast::FunctionArguments::List(list),
            within_group,
            ..
        }) if takes_values(&name.to_string().to_lowercase()) => list
            .args
            .iter_mut()
            .filter_map(|argument| match argument {
                ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(operand)) => Some(operand),
                _ => None,
            })
            .chain(within_group.iter_mut().map(|key| &mut key.expr))
            .collect(),
        _ => Vec::new(),
    }
}

fn takes_values(name: &str) -> bool {
    const NAMES: [&str; 22] = [
        "avg",
        "sum",
        "median",
        "stddev",
        "stddev_pop",
        "stddev_samp",
        "var",
        "var_pop",
        "var_samp",
        "percentile_cont",
        "quantile_cont",
        "date_part",
        "datepart",
        "date_trunc",
        "datetrunc",
        "date_bin",
        "to_char",
        "date_format",
        "to_local_time",
        "from_unixtime",
        "make_date",
        "make_time",
    ];
    NAMES.contains(&name)
        || math::functions().iter().any(|function| {
            function.name() == name || function.aliases().iter().any(|alias| alias == name)
        })
}

fn may_need_values(expression: &ast::Expr) -> bool {
    match expression {
        ast::Expr::BinaryOp { op, .. } => matches!(
            op,
            BinaryOperator::Eq
                | BinaryOperator::NotEq
                | BinaryOperator::Spaceship
                | BinaryOperator::Lt
                | BinaryOperator::LtEq
                | BinaryOperator::Gt
                | BinaryOperator::GtEq
                | BinaryOperator::Plus
                | BinaryOperator::Minus
                | BinaryOperator::Multiply
                | BinaryOperator::Divide
        ),
        ast::Expr::CompoundFieldAccess { access_chain, .. } => {
            matches!(access_chain.last(), Some(ast::AccessExpr::Subscript(_)))
        }
        ast::Expr::Between { .. }
        | ast::Expr::InList { .. }
        | ast::Expr::InSubquery { .. }
        | ast::Expr::AnyOp { .. }
        | ast::Expr::AllOp { .. }
        | ast::Expr::IsDistinctFrom(..)
        | ast::Expr::IsNotDistinctFrom(..)
        | ast::Expr::Case { .. }
        | ast::Expr::Array(_)
        | ast::Expr::Cast { .. }
        | ast::Expr::AtTimeZone { .. } => true,
        ast::Expr::Function(call) => build::function_name(call) != PIN,
        _ => false,
    }
}

/// Constants get no marker, because the planner takes only literals in some places.
fn names_a_column(expression: &ast::Expr) -> bool {
    walk::has_expr(expression, |inner| {
        matches!(
            inner,
            ast::Expr::Identifier(_)
                | ast::Expr::CompoundIdentifier(_)
                | ast::Expr::Function(ast::Function { over: Some(_), .. })
        )
    })
}
