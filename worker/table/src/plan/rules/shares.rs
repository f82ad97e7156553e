//! Keeps a quantile of 2.8 from becoming 2.799999.
//!
//! DataFusion cuts the weight between two values off after six places. As floats, `0.6 * 3` is just
//! below 1.8, so that loses a millionth. We raise the share by a trace, which the same cut removes.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr_rewriter::FunctionRewrite;
use datafusion::logical_expr::{Expr, lit};

const QUANTILE: &str = "percentile_cont";
/// It exceeds the errors of floats, and stays below the sixth place for a billion values.
const TRACE: f64 = 2.0 * f64::EPSILON;
/// Floats hold shares with this denominator exactly, such as 0, 0.25 and 1.
const EXACT_DENOMINATOR: f64 = 64.0;

#[derive(Debug)]
pub(crate) struct RaisedShares;

impl FunctionRewrite for RaisedShares {
    fn name(&self) -> &str {
        "raised_shares"
    }

    fn rewrite(
        &self,
        mut expr: Expr,
        _: &DFSchema,
        _: &ConfigOptions,
    ) -> Result<Transformed<Expr>> {
        let (arguments, descends) = match &mut expr {
            Expr::AggregateFunction(call) if call.func.name() == QUANTILE => {
                let descends = call.params.order_by.first().is_some_and(|key| !key.asc);
                (&mut call.params.args, descends)
            }
            Expr::WindowFunction(call) if call.fun.name() == QUANTILE => {
                (&mut call.params.args, false)
            }
            _ => return Ok(Transformed::no(expr)),
        };
        if let [_, argument] = arguments.as_mut_slice()
            && let Some(share) = number(argument)
            && (TRACE..1.0 - TRACE).contains(&share)
            && (share * EXACT_DENOMINATOR).fract() > 0.0
        {
            *argument = lit(if descends {
                share - TRACE
            } else {
                share + TRACE
            });
        }
        Ok(Transformed::yes(expr))
    }
}

fn number(expr: &Expr) -> Option<f64> {
    match expr {
        Expr::Cast(cast) if *cast.field.data_type() == DataType::Float64 => number(&cast.expr),
        Expr::Literal(value, _)
            if let Ok(ScalarValue::Float64(number)) = value.cast_to(&DataType::Float64) =>
        {
            number
        }
        _ => None,
    }
}
