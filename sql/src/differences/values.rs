//! Decides whether a difference has changed any value of a batch.

use datafusion::arrow::array::{Array, ArrayRef, AsArray, Decimal128Array};
use datafusion::arrow::compute::cast;
use datafusion::arrow::compute::kernels::{cmp, numeric};
use datafusion::arrow::datatypes::{
    DECIMAL128_MAX_PRECISION, DataType, DurationSecondType, Float64Type, Schema, TimeUnit,
    UInt64Type,
};
use datafusion::common::Result;

use super::kinds::Difference;

/// A quotient or an average has so many places more than its dividend.
pub(crate) const ADDED_PLACES: u32 = 4;
const DAY_SECONDS: u64 = 86_400;
/// DuckDB's `decimal` has 3 places, and DataFusion's 10.
const SURPLUS_PLACES: u32 = 7;

/// Returns the places of a decimal.
pub(super) fn places(data_type: &DataType) -> Option<i8> {
    match *data_type {
        DataType::Decimal32(_, places)
        | DataType::Decimal64(_, places)
        | DataType::Decimal128(_, places)
        | DataType::Decimal256(_, places) => Some(places),
        _ => None,
    }
}

fn decimals(values: &ArrayRef) -> Result<Decimal128Array> {
    if let Some(decimals) = values.as_primitive_opt() {
        return Ok(decimals.clone());
    }
    let places = places(values.data_type()).unwrap_or(0);
    let widest = DataType::Decimal128(DECIMAL128_MAX_PRECISION, places);
    Ok(cast(values, &widest)?.as_primitive().clone())
}

/// Multiplies back, which costs far less than a second division.
pub(super) fn is_quotient_cut([dividends, divisors, quotients]: [&ArrayRef; 3]) -> Result<bool> {
    if quotients.data_type().is_integer() {
        let products = numeric::mul_wrapping(quotients, divisors)?;
        return Ok(cmp::neq(&products, dividends)?.true_count() > 0);
    }

    let (dividends, divisors) = (decimals(dividends)?, decimals(divisors)?);
    let quotients = decimals(quotients)?;
    let shift = quotients.scale() - dividends.scale() + divisors.scale();
    // Both sides may wrap around, but a remainder is too small to vanish by that.
    let factor = 10_i128.wrapping_pow(shift.try_into().unwrap_or(0));
    Ok(quotients.iter().enumerate().any(|(row, quotient)| {
        quotient.is_some_and(|quotient| {
            quotient.wrapping_mul(divisors.value(row)) != dividends.value(row).wrapping_mul(factor)
        })
    }))
}

/// Takes the state of `avg`: counts and sums, or the distinct values of one group.
pub(super) fn is_average_cut(state: &[ArrayRef]) -> Result<bool> {
    match state {
        [counts, sums] if let Some(counts) = counts.as_primitive_opt::<UInt64Type>() => {
            Ok(decimals(sums)?
                .iter()
                .zip(counts)
                .any(|(sum, count)| leaves_remainder(sum.unwrap_or(0), count.unwrap_or(0))))
        }
        [distinct] if let Some(list) = distinct.as_list_opt::<i32>() => {
            let values = decimals(list.values())?;
            let sum = values.iter().flatten().fold(0, i128::wrapping_add);
            Ok(leaves_remainder(sum, values.len() as u64))
        }
        _ => Ok(false),
    }
}

fn leaves_remainder(sum: i128, count: u64) -> bool {
    let count = i128::from(count);
    count > 1 && sum % count * 10_i128.pow(ADDED_PLACES) % count != 0
}

/// Tests the one operand on which a difference depends.
pub(super) fn is_met(difference: Difference, values: &ArrayRef) -> Result<bool> {
    use Difference::*;
    Ok(match difference {
        // A smaller fraction is also lost by rounding.
        IntegerCast => any_number(values, |number| number.fract().abs() >= 0.5)?,
        NegativeStart => any_number(values, |start| start < 0.0)?,
        TextCast => any_text(values, |text| {
            text.contains(['.', 'e', 'E']) && text.trim().parse::<f64>().is_ok()
        })?,
        WordClass => any_text(values, |text| {
            !text.is_ascii()
                && text.contains(|sign: char| !sign.is_ascii() && sign.is_alphanumeric())
        })?,
        DecimalPlaces => decimals(values)?
            .iter()
            .flatten()
            .any(|digits| digits % 10_i128.pow(SURPLUS_PLACES) != 0),
        NullsFirst => values.logical_null_count() > 0,
        ListNullsFirst => values
            .as_list_opt::<i32>()
            .is_some_and(|lists| lists.values().logical_null_count() > 0),
        AllHours => cast(values, &DataType::Duration(TimeUnit::Second))?
            .as_primitive::<DurationSecondType>()
            .iter()
            .flatten()
            .any(|seconds| seconds.unsigned_abs() >= DAY_SECONDS),
        AppliedOffset => any_text(values, has_offset)?,
        // No interval is safe from a wrong guess: 21 hours may be a day less 3 hours.
        GuessedDays | TimeAsText | ZoneClock => values.logical_null_count() < values.len(),
        IntegerDivision | DecimalDivision | DecimalAverage | Caret | SimilarTo | LikeEscape
        | IntervalFraction | JsonOfRow | WrittenDuration | NullInJson => false,
    })
}

/// Looks at the columns of a result, if it is written as text.
pub(crate) fn watch_text_result(columns: &Schema, format: &str) {
    Difference::WrittenDuration.note_if(|| {
        format != "parquet"
            && columns
                .fields()
                .iter()
                .any(|column| matches!(column.data_type(), DataType::Duration(_)))
    });
}

/// Returns true for a time like `11:00:00+02`, unless its offset is 0.
pub(crate) fn has_offset(time: &str) -> bool {
    time.rsplit_once(['+', '-']).is_some_and(|(clock, offset)| {
        clock.contains(':') && !offset.trim_matches(['0', ':']).is_empty()
    })
}

fn any_number(values: &ArrayRef, test: fn(f64) -> bool) -> Result<bool> {
    let numbers = cast(values, &DataType::Float64)?;
    Ok(numbers
        .as_primitive::<Float64Type>()
        .iter()
        .flatten()
        .any(test))
}

fn any_text(values: &ArrayRef, test: fn(&str) -> bool) -> Result<bool> {
    let texts = cast(values, &DataType::Utf8View)?;
    Ok(texts.as_string_view().iter().flatten().any(test))
}
