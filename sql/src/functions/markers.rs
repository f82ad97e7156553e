//! Calls that only mark an expression for a later pass. They give its values, under its name.

use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::Result;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};

/// Marks a division that is meant to drop its remainder, so that it gets no remark.
pub(crate) const WHOLE: &str = "whole";

/// Returns a call that gives its first argument.
pub(crate) fn mark(name: &'static str, volatility: Volatility, arguments: Vec<Expr>) -> Expr {
    ScalarUDF::from(Marker(name, Signature::variadic_any(volatility))).call(arguments)
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Marker(&'static str, Signature);

impl ScalarUDFImpl for Marker {
    fn name(&self) -> &str {
        self.0
    }

    fn schema_name(&self, arguments: &[Expr]) -> Result<String> {
        Ok(arguments[0].schema_name().to_string())
    }

    fn signature(&self) -> &Signature {
        &self.1
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        Ok(given[0].clone())
    }

    fn return_field_from_args(&self, call: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        Ok(call.arg_fields[0].clone())
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Ok(call.args[0].clone())
    }
}
