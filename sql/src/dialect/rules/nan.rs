//! Gives a NaN that arithmetic has made the bits of all others. Arrow compares floats by their
//! bits, and on x86 `0e0 / 0` has a minus, so it would be less than every number.
//!
//! ```text
//! a / b * 100   =>   nanvl(a / b * 100, NaN)
//! ```

use datafusion::arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::functions::expr_fn::nanvl;
use datafusion::logical_expr::expr_rewriter::FunctionRewrite;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, lit};

use crate::trees::{RewritePlan, RewriteTree, replace_results};

/// The functions that are not defined for all numbers.
const PARTIAL: [&str; 12] = [
    "acos", "acosh", "asin", "atanh", "cos", "ln", "log10", "log2", "power", "sin", "sqrt", "tan",
];

#[derive(Debug)]
pub(crate) struct OneNan;

impl FunctionRewrite for OneNan {
    fn name(&self) -> &str {
        "one_nan"
    }

    fn rewrite(
        &self,
        expr: Expr,
        schema: &DFSchema,
        _: &ConfigOptions,
    ) -> Result<Transformed<Expr>> {
        let may_make_nan = match &expr {
            Expr::BinaryExpr(binary) => binary.op.is_numerical_operators(),
            Expr::ScalarFunction(call) => PARTIAL.contains(&call.name()),
            other => matches!(other, Expr::Negative(_)),
        };
        if may_make_nan
            && let Ok(data_type) = expr.get_type(schema)
            && data_type.is_floating()
        {
            let nan = lit(ScalarValue::from(f64::NAN).cast_to(&data_type)?);
            // Once is enough for a whole formula.
            let formula = expr.rewrite_children(|operand| {
                Ok(match operand {
                    Expr::ScalarFunction(mut call)
                        if call.name() == "nanvl" && call.args.last() == Some(&nan) =>
                    {
                        Transformed::yes(call.args.swap_remove(0))
                    }
                    other => Transformed::no(other),
                })
            })?;
            return Ok(Transformed::yes(nanvl(formula.data, nan)));
        }
        Ok(Transformed::no(expr))
    }
}

/// Does the same for the results of aggregates and windows, like a sum of both infinities.
pub(crate) fn in_aggregates(plan: LogicalPlan) -> Result<LogicalPlan> {
    let rewritten = plan.rewrite_up_with_subqueries(|plan| {
        replace_results(plan, |_, column, data_type| {
            let is_float = matches!(data_type, DataType::Float32 | DataType::Float64);
            let nan = is_float.then(|| ScalarValue::from(f64::NAN).cast_to(data_type));
            Ok(nan.transpose()?.map(|nan| nanvl(column, lit(nan))))
        })
    });
    Ok(rewritten?.data)
}
