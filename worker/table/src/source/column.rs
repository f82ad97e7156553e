//! Converts the texts of a column to its type, and notices when one of them has another.

use std::sync::Arc;

use datafusion::arrow::array::{
    ArrayRef, Date32Builder, Decimal128Builder, Int64Builder, StringBuilder,
};
use datafusion::arrow::compute::kernels::cast_utils::Parser;
use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::{DataType, Date32Type};
use datafusion::arrow::error::ArrowError;

use super::values::{Values, is_missing};

/// The digits that always fit 64 bits.
const SHORT_DIGITS: usize = 18;

#[derive(Debug)]
enum Builder {
    Integers(Int64Builder),
    /// With the number of places.
    Decimals(Decimal128Builder, usize),
    Dates(Date32Builder),
    Texts(StringBuilder),
    /// Texts that Arrow converts when the batch is complete.
    Others(StringBuilder),
}

/// Collects the values of a column.
#[derive(Debug)]
pub(super) struct Column {
    builder: Builder,
    data_type: DataType,
    /// The type, widened by every value that is not plainly of it.
    values: Values,
}

impl Column {
    pub(super) fn new(data_type: DataType) -> Self {
        let builder = match &data_type {
            DataType::Int64 => Builder::Integers(Int64Builder::new()),
            DataType::Decimal128(_, places) => {
                let builder = Decimal128Builder::new().with_data_type(data_type.clone());
                Builder::Decimals(builder, places.unsigned_abs().into())
            }
            DataType::Date32 => Builder::Dates(Date32Builder::new()),
            DataType::Utf8 => Builder::Texts(StringBuilder::new()),
            _ => Builder::Others(StringBuilder::new()),
        };
        Self {
            builder,
            values: Values::of(&data_type),
            data_type,
        }
    }

    /// Adds a field of a table. An empty one is missing, and so is `NA` unless the column is text.
    /// Returns false if it is not UTF-8.
    pub(super) fn add_field(&mut self, field: &[u8]) -> bool {
        match &mut self.builder {
            Builder::Integers(builder) if let Some(number) = short_number(field, 0) => {
                builder.append_value(number);
            }
            Builder::Decimals(builder, places) if let Some(it) = short_number(field, *places) => {
                builder.append_value(it.into());
            }
            Builder::Dates(builder) if let Some(day) = plain_date(field) => {
                builder.append_value(day);
            }
            _ => {
                let Ok(text) = str::from_utf8(field) else {
                    return false;
                };
                self.values.add(text);
                self.append(Some(text).filter(|text| !text.is_empty()));
            }
        }
        true
    }

    /// Adds a value that is stored as a text, or a missing one. In a column of texts, an empty one
    /// stays empty.
    pub(super) fn add_text(&mut self, text: Option<&str>) {
        text.into_iter().for_each(|it| self.values.add_text(it));
        self.append(text);
    }

    /// A value that cannot be converted has changed `values`, so its null is never used.
    fn append(&mut self, text: Option<&str>) {
        let value = || text.map(str::trim_ascii).filter(|text| !is_missing(text));
        match &mut self.builder {
            Builder::Integers(builder) => {
                builder.append_option(value().and_then(|it| it.parse().ok()));
            }
            Builder::Decimals(builder, places) => {
                builder.append_option(value().and_then(|it| decimal(it, *places)));
            }
            Builder::Dates(builder) => builder.append_option(value().and_then(Date32Type::parse)),
            Builder::Texts(builder) => builder.append_option(text),
            Builder::Others(builder) => builder.append_option(value()),
        }
    }

    /// Returns the values that were added, and begins anew.
    pub(super) fn finish(&mut self) -> Result<ArrayRef, ArrowError> {
        let (planned, found) = (&self.data_type, self.values.data_type());
        if found != *planned {
            return Err(misfit(&format!("a column of {planned} needs {found}")));
        }
        Ok(match &mut self.builder {
            Builder::Integers(builder) => Arc::new(builder.finish()),
            Builder::Decimals(builder, _) => Arc::new(builder.finish()),
            Builder::Dates(builder) => Arc::new(builder.finish()),
            Builder::Texts(builder) => Arc::new(builder.finish()),
            Builder::Others(builder) => {
                let strict = CastOptions {
                    safe: false,
                    ..CastOptions::default()
                };
                cast_with_options(&builder.finish(), planned, &strict)?
            }
        })
    }
}

/// Returns the error for values that the plan did not expect.
pub(super) fn misfit(detail: &str) -> ArrowError {
    ArrowError::SchemaError(detail.to_owned())
}

/// Reads the usual form of a number with at most this many places, in units of the last place.
fn short_number(field: &[u8], places: usize) -> Option<i64> {
    let digits = field.strip_prefix(b"-").unwrap_or(field);
    if digits.len() > SHORT_DIGITS {
        return None;
    }
    let (mut number, mut whole) = (0_i64, digits.len());
    for (at, byte) in digits.iter().enumerate() {
        match byte {
            b'0'..=b'9' => number = number * 10 + i64::from(byte - b'0'),
            b'.' if whole == digits.len() && at + 1 < whole => whole = at,
            _ => return None,
        }
    }
    let is_code = whole > 1 && digits[0] == b'0';
    if whole == 0 || is_code || whole + places > SHORT_DIGITS {
        return None;
    }
    let lacking = places.checked_sub(digits.len().saturating_sub(whole + 1))?;
    let number = (0..lacking).fold(number, |number, _| number * 10);
    Some(if digits.len() < field.len() {
        -number
    } else {
        number
    })
}

/// Reads any form of a decimal number, in units of the last place.
fn decimal(text: &str, places: usize) -> Option<i128> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    format!("{whole}{fraction:0<places$}").parse().ok()
}

fn plain_date(field: &[u8]) -> Option<i32> {
    let is_plain = matches!(field, [b'0'..=b'9', _, _, _, b'-', _, _, b'-', _, _]);
    Date32Type::parse(str::from_utf8(field).ok().filter(|_| is_plain)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_ways_take_only_values_that_the_inference_gives_the_same_type() {
        let marks = [
            "",
            "-",
            "0",
            "7",
            ".",
            "12",
            "00",
            "e",
            " ",
            "999999999999999",
        ];
        let pairs = marks.iter().flat_map(|a| marks.map(|b| format!("{a}{b}")));
        let pairs: Vec<String> = pairs.collect();
        let texts = pairs
            .iter()
            .flat_map(|a| pairs.iter().map(move |b| format!("{a}{b}")));
        let mut taken = 0;
        for text in texts {
            for (data_type, places) in [(DataType::Int64, 0), (DataType::Decimal128(18, 2), 2)] {
                let Some(number) = short_number(text.as_bytes(), places) else {
                    continue;
                };
                let mut values = Values::of(&data_type);
                values.add(&text);
                assert_eq!(values.data_type(), data_type, "{text}");
                assert_eq!(Some(number.into()), decimal(&text, places), "{text}");
                taken += 1;
            }
        }
        assert!(taken > 500, "{taken}");
    }
}
