//! Watches the floats of a result that is written as JSON, which has no infinity and no NaN.
//!
//! Only the encoder knows which values of a list or a struct belong to the rows that are written.

use std::sync::LazyLock;

use datafusion::arrow::array::{Array, AsArray, Float64Array};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::arrow::error::ArrowError;
use datafusion::arrow::json::writer::{
    Encoder, EncoderFactory, EncoderOptions, NullableEncoder, make_encoder,
};

use super::kinds::Difference;
use crate::types::texts::JsonOfQuery;

static WITHOUT_FACTORY: LazyLock<EncoderOptions> = LazyLock::new(EncoderOptions::default);

/// Writes what [`JsonOfQuery`] writes.
#[derive(Debug)]
pub(crate) struct WatchedJson;

impl EncoderFactory for WatchedJson {
    fn make_default_encoder<'a>(
        &self,
        field: &'a FieldRef,
        array: &'a dyn Array,
        options: &'a EncoderOptions,
    ) -> Result<Option<NullableEncoder<'a>>, ArrowError> {
        if !array.data_type().is_floating() {
            return JsonOfQuery.make_default_encoder(field, array, options);
        }
        let floats = Box::new(Floats {
            values: cast(array, &DataType::Float64)?.as_primitive().clone(),
            encoder: make_encoder(field, array, &WITHOUT_FACTORY)?,
        });
        Ok(Some(NullableEncoder::new(floats, array.logical_nulls())))
    }
}

struct Floats<'a> {
    values: Float64Array,
    encoder: NullableEncoder<'a>,
}

impl Encoder for Floats<'_> {
    fn encode(&mut self, row: usize, out: &mut Vec<u8>) {
        if !self.values.value(row).is_finite() {
            Difference::NullInJson.note_if(|| true);
        }
        self.encoder.encode(row, out);
    }
}
