//! The function that turns the texts of a tagged column into values.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::common::cast::as_string_array;
use datafusion::common::utils::take_function_args;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};

use crate::source::Conversion;

/// Returns the call. See [`Conversion::apply`] for `is_lenient`.
pub(super) fn value(text: Expr, conversion: Conversion, is_lenient: bool) -> Expr {
    let function = Value {
        conversion,
        is_lenient,
        signature: Signature::any(1, Volatility::Immutable),
    };
    ScalarUDF::from(function).call(vec![text])
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Value {
    conversion: Conversion,
    is_lenient: bool,
    signature: Signature,
}

impl ScalarUDFImpl for Value {
    fn name(&self) -> &str {
        "value"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.conversion.data_type.clone())
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let [texts] = take_function_args(self.name(), call.args)?;
        let texts = texts
            .cast_to(&DataType::Utf8, None)?
            .into_array(call.number_rows)?;
        let values = self
            .conversion
            .apply(as_string_array(&texts)?, self.is_lenient)?;
        Ok(ColumnarValue::Array(values))
    }
}
