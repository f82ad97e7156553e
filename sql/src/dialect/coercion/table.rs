//! What a type becomes when it meets another. A pair without a row is left to DataFusion.
//!
//! This module knows types and literals, but no constructs of SQL.

use chrono::Utc;
use datafusion::arrow::compute::kernels::cast_utils::string_to_datetime;
use datafusion::arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType, IntervalUnit, TimeUnit};
use datafusion::common::{Result, ScalarValue, plan_err};

use super::zones::is_utc;

/// The digits that hold every 64-bit integer, with a sign or without.
pub(crate) const INTEGER_DIGITS: u8 = 20;
const INTERVAL: DataType = DataType::Interval(IntervalUnit::MonthDayNano);

/// Where types meet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    Arithmetic,
    /// Also `in`, `between`, `case x when`, and the keys of joins and set operations.
    Comparison,
    /// The arguments of a function like `coalesce`, and the items of a list.
    Arguments,
    /// The results of `case`, and the inputs of a union. A number can become a text here.
    Branches,
    /// The arguments of `ifnull`. Any value can become a text here.
    IfNull,
}

/// The circumstances under which types meet.
#[derive(Debug, Clone, Copy)]
pub(super) struct Meeting {
    pub(super) place: Place,
    /// No operand has nanoseconds. Those end in the year 2262, while tables mark an open end with
    /// the year 9999.
    pub(super) fits_microseconds: bool,
}

impl Meeting {
    /// Returns what `own` becomes beside `other`.
    pub(super) fn convert(self, own: &DataType, other: &DataType) -> Result<Option<DataType>> {
        use DataType::{
            Boolean, Date32, Decimal128, Float16, Float32, Float64, Int32, Timestamp, UInt64,
        };
        use Place::{Arguments, Arithmetic, Branches, Comparison};

        Ok(Some(match (own, other, self.place) {
            // DataFusion would round the other to 16 bits, so that 2048 equals 2049.
            (Float16, _, _) => Float32,
            // As a double, the `float` 0.1 would be greater than 0.1.
            (_, Float16 | Float32, Comparison) if own.is_decimal() => Float32,
            // DataFusion would cut the float to 15 places, so that `1e-20 > 0.0` is false.
            _ if own.is_decimal() && other.is_floating() => Float64,
            // DataFusion does the same, but predicts a result without places for a division.
            (UInt64, _, Arithmetic) if other.is_signed_integer() => Decimal128(INTEGER_DIGITS, 0),
            // DataFusion would round the text to the places of the decimal.
            (_, Decimal128(digits, places), Comparison) if own.is_string() => {
                let whole = digits.saturating_add_signed(-places).max(INTEGER_DIGITS);
                let spare = DECIMAL128_MAX_PRECISION.saturating_sub(whole).cast_signed();
                Decimal128(DECIMAL128_MAX_PRECISION, spare.max(*places))
            }
            (Boolean, _, Comparison | Arguments | Branches) if other.is_integer() => Int32,

            (Decimal128(INTEGER_DIGITS.., 0), Date32, Arithmetic) => DataType::Int64,
            // DataFusion would count the days since 1970.
            (Date32 | DataType::Date64 | Timestamp(..), _, Comparison | Arguments | Branches)
                if other.is_numeric() =>
            {
                return plan_err!(
                    "a date cannot be compared or mixed with a number: write a date in quotes, \
                     like '2024-02-01', or take a part of it, like year(x)"
                );
            }
            (Date32, Timestamp(unit, zone), _) if zone.as_deref().is_none_or(is_utc) => {
                Timestamp(self.finest_unit().min(*unit), zone.clone())
            }
            (Timestamp(TimeUnit::Nanosecond, zone), _, _) if self.fits_microseconds => {
                Timestamp(TimeUnit::Microsecond, zone.clone())
            }
            (_, Timestamp(_, zone), _) if own.is_string() && self.fits_microseconds => {
                Timestamp(TimeUnit::Microsecond, zone.clone())
            }
            _ => return Ok(None),
        }))
    }

    /// Returns what a literal in quotes becomes beside `other`, if it is a value of that kind.
    pub(super) fn convert_quoted(self, text: &str, other: &DataType) -> Option<DataType> {
        let target = match (other, self.place) {
            (_, Place::Arithmetic) => return None,
            (_, Place::Branches | Place::IfNull) if other.is_numeric() && is_code(text) => {
                return None;
            }
            (DataType::Float16, _) => number_type(text).and(Some(DataType::Float32))?,
            _ if other.is_floating() => number_type(text).and(Some(other.clone()))?,
            // It keeps its own places, so it is not rounded.
            _ if other.is_numeric() => match number_type(text)? {
                DataType::Int64 if is_value(text, other) => other.clone(),
                own => own,
            },
            (DataType::Timestamp(_, zone), _) => {
                string_to_datetime(&Utc, text).ok()?;
                return Some(DataType::Timestamp(self.finest_unit(), zone.clone()));
            }
            // Arrow would take a bare number for months.
            (DataType::Interval(_) | DataType::Duration(_), _) if number_type(text).is_none() => {
                INTERVAL
            }
            (DataType::Date32, _) => DataType::Date32,
            (DataType::Time32(_) | DataType::Time64(_), _) if number_type(text).is_none() => {
                other.clone()
            }
            (DataType::Boolean, place) if place != Place::IfNull => DataType::Boolean,
            _ => return None,
        };
        is_value(text, &target).then_some(target)
    }

    fn finest_unit(self) -> TimeUnit {
        if self.fits_microseconds {
            TimeUnit::Microsecond
        } else {
            TimeUnit::Nanosecond
        }
    }
}

/// Among several types, an operand follows the one with the lowest rank.
pub(super) fn rank(data_type: &DataType) -> u8 {
    match data_type {
        DataType::Float64 | DataType::Timestamp(..) => 0,
        DataType::Boolean => 2,
        _ => 1,
    }
}

/// Returns true if a file's field with this text is null among values of that type.
pub(crate) fn is_null_word(text: &str, beside: &DataType) -> bool {
    (beside.is_primitive() || *beside == DataType::Boolean)
        && ["", "na", "null"]
            .iter()
            .any(|word| word.eq_ignore_ascii_case(text))
}

/// Returns true if a numeric type can hold the number in a text exactly.
pub(super) fn holds(data_type: &DataType, text: &str) -> bool {
    let survives = |written: DataType| -> Result<bool> {
        let number = ScalarValue::try_from_string(text.to_owned(), &written)?;
        Ok(number.cast_to(data_type)?.cast_to(&written)? == number)
    };
    data_type.is_numeric()
        && number_type(text).is_some_and(|written| survives(written).unwrap_or(false))
}

fn is_value(text: &str, data_type: &DataType) -> bool {
    ScalarValue::try_from_string(text.to_owned(), data_type).is_ok()
}

/// Returns true for digits like `007` and `+49`, which are texts in files too.
fn is_code(text: &str) -> bool {
    matches!(text.as_bytes(), [b'0', b'0'..=b'9', ..] | [b'+', ..])
}

/// Returns the type that a number would have without its quotes.
pub(super) fn number_type(text: &str) -> Option<DataType> {
    if text.parse::<i64>().is_ok() {
        return Some(DataType::Int64);
    }
    text.parse::<f64>()
        .ok()
        .filter(|number| number.is_finite())?;

    let digits = text.bytes().filter(u8::is_ascii_digit).count();
    let places = text
        .split_once('.')
        .map_or(0, |(_, fraction)| fraction.len());
    Some(match (u8::try_from(digits), i8::try_from(places)) {
        (Ok(digits @ ..=DECIMAL128_MAX_PRECISION), Ok(places)) if !text.contains(['e', 'E']) => {
            DataType::Decimal128(digits, places)
        }
        _ => DataType::Float64,
    })
}
