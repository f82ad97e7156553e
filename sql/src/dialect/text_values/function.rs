//! The function that turns the texts of a tagged column into values.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::common::cast::as_string_array;
use datafusion::logical_expr::{ColumnarValue, Expr, ScalarFunctionArgs, Signature, Volatility};

use crate::functions::adapters::Computation;
use crate::source::Conversion;

/// Returns the call. See [`Conversion::apply`] for `is_lenient`.
pub(super) fn value(text: Expr, conversion: Conversion, is_lenient: bool) -> Expr {
    let result = conversion.data_type.clone();
    let value = Value {
        conversion,
        is_lenient,
    };
    let function = value.into_function("value", Signature::any(1, Volatility::Immutable), result);
    function.call(vec![text])
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Value {
    conversion: Conversion,
    is_lenient: bool,
}

impl Computation for Value {
    fn compute(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let texts = call.args[0]
            .cast_to(&DataType::Utf8, None)?
            .into_array(call.number_rows)?;
        let values = self
            .conversion
            .apply(as_string_array(&texts)?, self.is_lenient)?;
        Ok(ColumnarValue::Array(values))
    }
}
