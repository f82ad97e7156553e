//! Gives a NaN that arithmetic has made the bits of all others. Arrow compares floats by their
//! bits, and on x86 `0e0 / 0` has a minus, so it would be less than every number.
//!
//! ```text
//! a / b * 100   =>   nanvl(a / b * 100, NaN)
//! ```

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::functions::expr_fn::nanvl;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, lit};

use crate::trees::{RewritePlan, RewriteTree, Rewritten, replace_results};

/// The functions that are not defined for all numbers.
const PARTIAL: [&str; 12] = [
    "acos", "acosh", "asin", "atanh", "cos", "ln", "log10", "log2", "power", "sin", "sqrt", "tan",
];

pub(crate) fn in_formulas(expr: Expr, schema: &DFSchema) -> Rewritten<Expr> {
    let may_make_nan = match &expr {
        Expr::BinaryExpr(binary) => binary.op.is_numerical_operators(),
        Expr::ScalarFunction(call) => PARTIAL.contains(&call.name()),
        other => matches!(other, Expr::Negative(_)),
    };
    if may_make_nan
        && let Ok(data_type) = expr.get_type(schema)
        && data_type.is_floating()
    {
        let nan = nan(&data_type)?;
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

/// Does the same for the results of aggregates and windows, like a sum of both infinities.
pub(crate) fn in_aggregates(plan: LogicalPlan) -> Rewritten<LogicalPlan> {
    plan.rewrite_up_with_subqueries(|plan| {
        replace_results(plan, |_, column, data_type| {
            if !matches!(data_type, DataType::Float32 | DataType::Float64) {
                return Ok(None);
            }
            Ok(Some(nanvl(column, nan(data_type)?)))
        })
    })
}

fn nan(data_type: &DataType) -> Result<Expr> {
    ScalarValue::from(f64::NAN).cast_to(data_type).map(lit)
}
