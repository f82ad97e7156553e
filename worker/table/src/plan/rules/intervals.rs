//! Compares intervals by their lengths. Arrow compares months, then days, then hours, so 50 hours
//! would be less than a day.
//!
//! ```text
//! b - a > interval 1 day   =>   interval_length(b - a) > interval_length(interval 1 day)
//! ```

use datafusion::arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr_rewriter::FunctionRewrite;
use datafusion::logical_expr::{Expr, ExprSchemable, Operator};

use crate::functions::intervals::length;

#[derive(Debug)]
pub(crate) struct CompareLengths;

impl FunctionRewrite for CompareLengths {
    fn name(&self) -> &str {
        "compare_lengths"
    }

    fn rewrite(
        &self,
        expr: Expr,
        schema: &DFSchema,
        _: &ConfigOptions,
    ) -> Result<Transformed<Expr>> {
        use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
        let operands: Vec<&Expr> = match &expr {
            Expr::BinaryExpr(binary) if matches!(binary.op, Eq | Gt | GtEq | Lt | LtEq | NotEq) => {
                vec![&binary.left, &binary.right]
            }
            Expr::Between(between) => vec![&between.expr, &between.low, &between.high],
            Expr::InList(test) => test.list.iter().take(1).collect(),
            _ => Vec::new(),
        };
        if operands
            .iter()
            .any(|operand| matches!(operand.get_type(schema), Ok(DataType::Interval(_))))
        {
            return expr.map_children(|operand| Ok(Transformed::yes(length(operand))));
        }
        Ok(Transformed::no(expr))
    }
}
