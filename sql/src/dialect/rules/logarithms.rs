//! Gives a power of the base a whole logarithm. To DataFusion, `log(1000)` is less than 3.

use std::sync::Arc;

use datafusion::arrow::array::{AsArray, Float64Array};
use datafusion::arrow::compute::binary;
use datafusion::arrow::datatypes::{DataType, Float64Type};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::{ColumnarValue, Expr, ExprSchemable, cast, lit};

use crate::functions::scalar;
use crate::trees::Rewritten;

pub(crate) fn make_whole(expr: Expr, schema: &DFSchema) -> Rewritten<Expr> {
    let mut arguments = match &expr {
        Expr::ScalarFunction(call) if call.name() == "log" => call.args.clone(),
        _ => return Ok(Transformed::no(expr)),
    };
    if arguments.len() == 1 {
        arguments.insert(0, lit(10.0));
    }
    let operands = vec![DataType::Float64; 2];
    let function = scalar("logarithm", operands, DataType::Float64, logarithms);
    let floats = arguments
        .into_iter()
        .map(|number| cast(number, DataType::Float64));
    let data_type = expr.get_type(schema).unwrap_or(DataType::Float64);
    let exponent = function.call(floats.collect());
    Ok(Transformed::yes(cast(exponent, data_type)))
}

fn logarithms(arguments: &[ColumnarValue]) -> Result<ColumnarValue> {
    let arrays = ColumnarValue::values_to_arrays(arguments)?;
    let [bases, numbers] = [0, 1].map(|position| arrays[position].as_primitive::<Float64Type>());
    let exponents: Float64Array = binary(bases, numbers, logarithm)?;
    Ok(ColumnarValue::Array(Arc::new(exponents)))
}

fn logarithm(base: f64, number: f64) -> f64 {
    let exponent = number.log10() / base.log10();
    if exponent.is_nan() {
        // All NaNs must have the same bits.
        f64::NAN
    } else if base.powf(exponent.round()).total_cmp(&number).is_eq() {
        exponent.round()
    } else {
        exponent
    }
}
