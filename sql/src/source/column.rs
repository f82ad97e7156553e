//! Converts the texts of a column to its type, and notices when one of them has another.

use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, ArrowPrimitiveType, BinaryBuilder, Date32Builder, Decimal128Builder,
    Int64Builder, PrimitiveBuilder, StringArray, StringBuilder, new_null_array,
};
use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::arrow::error::ArrowError;
use vivat_engine::scalar::{Moment, Numeral, Values, is_missing, short, time_of_day};

use super::values::{arrow_type, column_type};

/// The digits that always fit 64 bits.
const SHORT_DIGITS: usize = 18;

#[derive(Debug)]
enum Builder {
    Integers(Int64Builder),
    /// With the number of places.
    Decimals(Decimal128Builder, usize),
    Dates(Date32Builder),
    /// Timestamps or times of day, with the nanoseconds of their unit.
    Times(Int64Builder, i128),
    /// They are UTF-8. Arrow checks that far faster for a batch than `str` does for each field.
    Texts(BinaryBuilder),
    /// Texts that Arrow converts when the batch is complete.
    Others(StringBuilder),
    /// How many nulls. `None` after a value.
    Nulls(Option<usize>),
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
            DataType::Timestamp(unit, _) | DataType::Time64(unit) => {
                let unit_ns = match unit {
                    TimeUnit::Second => 1_000_000_000,
                    TimeUnit::Millisecond => 1_000_000,
                    TimeUnit::Microsecond => 1_000,
                    TimeUnit::Nanosecond => 1,
                };
                Builder::Times(Int64Builder::new(), unit_ns)
            }
            DataType::Utf8 => Builder::Texts(BinaryBuilder::new()),
            DataType::Null => Builder::Nulls(Some(0)),
            _ => Builder::Others(StringBuilder::new()),
        };
        Self {
            builder,
            values: Values::from_type(column_type(&data_type)),
            data_type,
        }
    }

    /// Adds a field of a table. An empty one is missing, and so is `NA` unless the column is text.
    /// Returns false if it is not UTF-8.
    #[inline]
    pub(super) fn add_field(&mut self, field: &[u8]) -> bool {
        match &mut self.builder {
            Builder::Integers(builder) if let Some(number) = short_number(field, 0) => {
                builder.append_value(number);
            }
            Builder::Decimals(builder, places)
                if let Some(units) = short_number(field, *places) =>
            {
                builder.append_value(units.into());
            }
            Builder::Dates(builder) if let Some(day) = plain_date(field) => {
                builder.append_value(day);
            }
            Builder::Times(builder, _) if let Some(time) = timestamp(field, &self.data_type) => {
                builder.append_value(time);
            }
            Builder::Texts(builder) if !field.is_empty() && field.is_ascii() => {
                builder.append_value(field);
            }
            _ => return self.add_any_field(field),
        }
        true
    }

    /// Adds a field that may have another type than the column.
    #[inline(never)]
    fn add_any_field(&mut self, field: &[u8]) -> bool {
        let Ok(text) = str::from_utf8(field) else {
            return false;
        };
        self.values.add(text);
        self.append(Some(text).filter(|text| !text.is_empty()));
        true
    }

    /// Adds a value that is stored as a text, or a missing one. In a column of texts, an empty one
    /// stays empty.
    pub(super) fn add_text(&mut self, text: Option<&str>) {
        text.into_iter().for_each(|text| self.values.add_text(text));
        self.append(text);
    }

    /// A value that cannot be converted has changed `values`, so its null is never used.
    fn append(&mut self, text: Option<&str>) {
        let value = || text.map(str::trim_ascii).filter(|text| !is_missing(text));
        match &mut self.builder {
            Builder::Integers(builder) => {
                builder.append_option(value().and_then(|text| text.parse().ok()));
            }
            Builder::Decimals(builder, places) => {
                builder.append_option(value().and_then(|text| decimal(text, *places)));
            }
            Builder::Dates(builder) => {
                builder.append_option(value().and_then(|text| plain_date(text.as_bytes())));
            }
            Builder::Times(builder, unit_ns) => builder.append_option(value().and_then(|text| {
                let moment = Moment::iso(text.as_bytes()).map(Moment::elapsed);
                let time = moment.or_else(|| time_of_day(text.as_bytes()))?;
                (time.as_nanos() / *unit_ns).try_into().ok()
            })),
            Builder::Texts(builder) => builder.append_option(text),
            Builder::Others(builder) => builder.append_option(value()),
            Builder::Nulls(count) if text.is_some() => *count = None,
            Builder::Nulls(count) => *count = count.map(|count| count + 1),
        }
    }

    /// Returns the values that were added, and begins anew.
    pub(super) fn finish(&mut self) -> Result<ArrayRef, ArrowError> {
        let (planned, found) = (&self.data_type, arrow_type(self.values.column_type()));
        if found != *planned && !planned.is_null() {
            return Err(misfit(&format!("a column of {planned} needs {found}")));
        }
        let strict = CastOptions {
            safe: false,
            ..CastOptions::default()
        };
        Ok(match &mut self.builder {
            Builder::Integers(builder) => take_values(builder),
            Builder::Decimals(builder, _) => take_values(builder),
            Builder::Dates(builder) => take_values(builder),
            Builder::Texts(builder) => take_texts(builder)?,
            Builder::Times(builder, _) => {
                cast_with_options(&take_values(builder), planned, &strict)?
            }
            Builder::Others(builder) => cast_with_options(&builder.finish(), planned, &strict)?,
            Builder::Nulls(count) => {
                let count = count.replace(0);
                new_null_array(
                    planned,
                    count.ok_or_else(|| misfit("a column of nulls has a value"))?,
                )
            }
        })
    }
}

/// Returns the values, and makes room for as many. A builder would grow from nothing again.
pub(super) fn take_values<T: ArrowPrimitiveType>(builder: &mut PrimitiveBuilder<T>) -> ArrayRef {
    let values = builder.finish();
    *builder =
        PrimitiveBuilder::with_capacity(values.len()).with_data_type(values.data_type().clone());
    Arc::new(values)
}

/// The same for texts. The next ones may be a little longer.
fn take_texts(builder: &mut BinaryBuilder) -> Result<ArrayRef, ArrowError> {
    let texts = builder.finish();
    let bytes = texts.values().len();
    *builder = BinaryBuilder::with_capacity(texts.len(), bytes + bytes / 8);
    Ok(Arc::new(StringArray::try_from_binary(texts)?))
}

/// Returns the error for values that the plan did not expect.
pub(super) fn misfit(detail: &str) -> ArrowError {
    ArrowError::SchemaError(detail.to_owned())
}

/// Reads the usual form of a number with at most this many places, in units of the last place.
#[inline]
pub(super) fn short_number(field: &[u8], places: usize) -> Option<i64> {
    let (units, own_places) = short(field)?;
    let lacking = places.checked_sub(own_places.into())?;
    let digits = field.strip_prefix(b"-").unwrap_or(field);
    let is_unusual = matches!(digits, [b'0', b'0'..=b'9', ..] | [.., b'.']);
    let fits = digits.len() + lacking <= SHORT_DIGITS;
    (fits && !is_unusual).then(|| (0..lacking).fold(units, |units, _| units * 10))
}

/// Reads any form of a decimal number, in units of the last place.
fn decimal(text: &str, places: usize) -> Option<i128> {
    let number = Numeral::parse(text.as_bytes())?;
    let lacking = places.checked_sub(number.part.len())?;
    (0..lacking).try_fold(number.units()?, |units, _| units.checked_mul(10))
}

/// Reads a date without a time of day, as days since 1970.
fn plain_date(field: &[u8]) -> Option<i32> {
    let date = Moment::iso(field).filter(|moment| !moment.has_clock())?;
    (date.elapsed().as_hours() / 24).try_into().ok()
}

/// Reads a time if the type is a timestamp of microseconds that holds it as it is.
pub(super) fn timestamp(field: &[u8], data_type: &DataType) -> Option<i64> {
    let DataType::Timestamp(TimeUnit::Microsecond, zone) = data_type else {
        return None;
    };
    Moment::iso(field)
        .filter(|moment| moment.has_offset() == zone.is_some())?
        .microseconds()
}

#[cfg(test)]
mod tests {
    use datafusion::arrow::util::display::array_value_to_string;

    use super::*;

    /// Returns the type of a column, and its last value.
    fn read(texts: &[&str]) -> (DataType, String) {
        let mut values = Values::default();
        texts.iter().for_each(|text| values.add(text));
        let mut column = Column::new(arrow_type(values.column_type()));
        assert!(texts.iter().all(|text| column.add_field(text.as_bytes())));
        let array = column.finish().expect("the values have their type");
        let last = array_value_to_string(&array, texts.len() - 1).expect("it can be shown");
        (array.data_type().clone(), last)
    }

    #[test]
    fn dates_and_times_get_the_type_that_holds_them_all() {
        let micro =
            |zone: Option<&str>| DataType::Timestamp(TimeUnit::Microsecond, zone.map(Into::into));
        let nano = "2026-11-21 16:48:21.1234567";
        for (texts, data_type, last) in [
            (&["1969-12-31"][..], DataType::Date32, "1969-12-31"),
            (
                &["2026-11-21 16:48", "9999-12-31"],
                micro(None),
                "9999-12-31T00:00:00",
            ),
            (
                &["2026-11-21T16:48:21,5+01:00"],
                micro(Some("+00:00")),
                "2026-11-21T15:48:21.500Z",
            ),
            (
                &["16:48"],
                DataType::Time64(TimeUnit::Microsecond),
                "16:48:00",
            ),
            (
                &[nano],
                DataType::Timestamp(TimeUnit::Nanosecond, None),
                "2026-11-21T16:48:21.123456700",
            ),
            (&["9999-12-31", nano], DataType::Utf8, nano),
            (&["Dec 1 2024"], DataType::Utf8, "Dec 1 2024"),
        ] {
            assert_eq!(read(texts), (data_type, last.to_owned()));
        }
    }

    #[test]
    fn time_that_needs_another_type_than_the_planned_one_is_noticed() {
        for (zone, text) in [
            (None, "2026-11-21 16:48:21Z"),
            (None, "2026-11-21 16:48:21.0000001"),
            (Some("+00:00"), "2026-11-21 16:48:21"),
            (Some("+00:00"), "2026-11-21"),
        ] {
            let planned = DataType::Timestamp(TimeUnit::Microsecond, zone.map(Into::into));
            let mut column = Column::new(planned);
            assert!(column.add_field(text.as_bytes()));
            assert!(column.finish().is_err(), "{text}");
        }
    }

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
        let pairs: Vec<String> = marks
            .iter()
            .flat_map(|a| marks.map(|b| format!("{a}{b}")))
            .collect();
        let texts = pairs
            .iter()
            .flat_map(|a| pairs.iter().map(move |b| format!("{a}{b}")));
        let mut taken = 0;
        for text in texts {
            for (data_type, places) in [(DataType::Int64, 0), (DataType::Decimal128(18, 2), 2)] {
                let Some(number) = short_number(text.as_bytes(), places) else {
                    continue;
                };
                let mut values = Values::from_type(column_type(&data_type));
                values.add(&text);
                assert_eq!(arrow_type(values.column_type()), data_type, "{text}");
                assert_eq!(Some(number.into()), decimal(&text, places), "{text}");
                taken += 1;
            }
        }
        assert!(taken > 500, "{taken}");
    }
}
