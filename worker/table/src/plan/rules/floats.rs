//! Keeps decimals from taking the digits of floats.
//!
//! Literals like `0.05` are decimals, so that sums of prices are exact. But DataFusion would turn a
//! float beside them into a decimal with 15 places, so that `1e-20 > 0.0` is false.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr_rewriter::FunctionRewrite;
use datafusion::logical_expr::{Expr, ExprSchemable, cast, lit, when};

/// The functions whose arguments get one type.
pub(super) const UNITING: [&str; 5] = ["coalesce", "greatest", "least", "nullif", "nvl"];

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
        let united = expression.map_children(|operand| {
            Ok(if has(&operand, DataType::is_decimal) {
                Transformed::yes(cast(operand, DataType::Float64))
            } else {
                Transformed::no(operand)
            })
        })?;
        united.transform_data(|united| compare_zeros(united, schema))
    }
}

/// DataFusion's `nullif` tells 0 from -0, although its `=` does not.
fn compare_zeros(expression: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    if let Expr::ScalarFunction(call) = &expression
        && let ("nullif", [value, other]) = (call.name(), call.args.as_slice())
        && !value.is_volatile()
    {
        let is_equal = value.clone().eq(other.clone());
        let null = ScalarValue::try_from(expression.get_type(schema)?)?;
        return when(is_equal, lit(null))
            .otherwise(value.clone())
            .map(Transformed::yes);
    }
    Ok(Transformed::no(expression))
}
