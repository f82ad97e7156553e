//! Keeps decimals from taking the digits of floats and quotients.
//!
//! Literals like `0.05` are decimals, so that sums of prices are exact. But DataFusion would turn a
//! float beside them into a decimal with 15 places, so that `1e-20 > 0.0` is false. And it would
//! give `1.0 / 3000000` five places, all of them 0.

use std::ops::ControlFlow;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr_rewriter::FunctionRewrite;
use datafusion::logical_expr::{Expr, ExprSchemable, cast};
use datafusion::sql::sqlparser::ast::{
    self, BinaryOperator, CastKind, ExactNumberInfo, Value, visit_expressions,
    visit_expressions_mut,
};

/// The functions whose arguments get one type.
const UNITING: [&str; 5] = ["coalesce", "greatest", "least", "nullif", "nvl"];

/// Makes floats of literals with an exponent, and of quotients with a literal that has a point.
pub(crate) fn mark(tree: &mut ast::Statement) {
    let has_point = |operand: &ast::Expr| {
        visit_expressions(operand, |inner| match number(inner) {
            Some(digits) if digits.contains('.') => ControlFlow::Break(()),
            Some(_) | None => ControlFlow::Continue(()),
        })
        .is_break()
    };
    let _never_breaks = visit_expressions_mut(tree, |expression| {
        if let Some(digits) = number(expression).filter(|digits| digits.contains(['e', 'E'])) {
            *expression = as_float(ast::Expr::value(Value::SingleQuotedString(
                digits.to_owned(),
            )));
        }
        if let ast::Expr::BinaryOp {
            left,
            op: BinaryOperator::Divide,
            right,
        } = expression
            && (has_point(left) || has_point(right))
        {
            **right = as_float((**right).clone());
        }
        ControlFlow::<()>::Continue(())
    });
}

fn number(expression: &ast::Expr) -> Option<&str> {
    match expression {
        ast::Expr::Value(ast::ValueWithSpan {
            value: Value::Number(digits, _),
            ..
        }) => Some(digits),
        _ => None,
    }
}

fn as_float(expression: ast::Expr) -> ast::Expr {
    ast::Expr::Cast {
        kind: CastKind::Cast,
        expr: Box::new(expression),
        data_type: ast::DataType::Double(ExactNumberInfo::None),
        format: None,
    }
}

/// Makes floats of the decimals beside a float. It runs before types are coerced.
#[derive(Debug)]
pub(crate) struct FloatsWin;

impl FunctionRewrite for FloatsWin {
    fn name(&self) -> &str {
        "floats_win"
    }

    fn rewrite(
        &self,
        expression: Expr,
        schema: &DFSchema,
        _: &ConfigOptions,
    ) -> Result<Transformed<Expr>> {
        let unites = match &expression {
            Expr::BinaryExpr(_) | Expr::Between(_) | Expr::InList(_) | Expr::Case(_) => true,
            Expr::ScalarFunction(function) => UNITING.contains(&function.name()),
            _ => false,
        };
        let has = |operand: &Expr, kind: fn(&DataType) -> bool| {
            operand.get_type(schema).is_ok_and(|found| kind(&found))
        };
        let mut has_float = false;
        if unites {
            expression.apply_children(|operand| {
                has_float |= has(operand, DataType::is_floating);
                Ok(TreeNodeRecursion::Continue)
            })?;
        }
        if !has_float {
            return Ok(Transformed::no(expression));
        }
        expression.map_children(|operand| {
            Ok(if has(&operand, DataType::is_decimal) {
                Transformed::yes(cast(operand, DataType::Float64))
            } else {
                Transformed::no(operand)
            })
        })
    }
}
