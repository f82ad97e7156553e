//! Multiplies and divides intervals, and measures them.

use std::sync::Arc;

use datafusion::arrow::array::{AsArray, Decimal128Array, IntervalMonthDayNanoArray};
use datafusion::arrow::compute::kernels::cast::num_cast;
use datafusion::arrow::compute::try_binary;
use datafusion::arrow::datatypes::{
    DataType, Float64Type, Int64Type, IntervalMonthDayNano, IntervalMonthDayNanoType, IntervalUnit,
};
use datafusion::arrow::error::ArrowError;
use datafusion::common::Result;
use datafusion::logical_expr::{ColumnarValue, Expr, ScalarUDF, cast};

use super::scalar;

const INTERVAL: DataType = DataType::Interval(IntervalUnit::MonthDayNano);
pub(crate) const NANOSECONDS_PER_DAY: i64 = 86_400_000_000_000;
const NANOSECONDS: DataType = DataType::Decimal128(38, 0);

const SCALED: &str = "interval_scaled";
const DIVIDED: &str = "interval_divided";
pub(crate) const GUESSED_DAYS: &str = "interval_guessed_days";

/// Multiplies an interval or a duration. With an integer, the product is exact.
pub(crate) fn times(interval: Expr, factor: Expr, factor_type: &DataType) -> Expr {
    if factor_type.is_integer() {
        let operands = vec![INTERVAL, DataType::Int64];
        scalar("interval_times", operands, INTERVAL, multiply).call(vec![
            cast(interval, INTERVAL),
            cast(factor, DataType::Int64),
        ])
    } else {
        scaling_call(SCALED, [interval, factor], |count, factor| count * factor)
    }
}

pub(crate) fn divided(interval: Expr, divisor: Expr) -> Expr {
    scaling_call(DIVIDED, [interval, divisor], |count, divisor| {
        count / divisor
    })
}

fn scaling_call(name: &str, [interval, number]: [Expr; 2], apply: fn(f64, f64) -> f64) -> Expr {
    let compute = move |operands: &[_]| scale(operands, apply);
    scalar(name, vec![INTERVAL, DataType::Float64], INTERVAL, compute).call(vec![
        cast(interval, INTERVAL),
        cast(number, DataType::Float64),
    ])
}

/// Returns true if a function can make hours of whole days.
pub(crate) fn makes_fractions(function: &ScalarUDF) -> bool {
    matches!(function.name(), SCALED | DIVIDED)
}

fn scale(operands: &[ColumnarValue], apply: fn(f64, f64) -> f64) -> Result<ColumnarValue> {
    let operands = ColumnarValue::values_to_arrays(operands)?;
    let scaled: IntervalMonthDayNanoArray = try_binary(
        operands[0].as_primitive::<IntervalMonthDayNanoType>(),
        operands[1].as_primitive::<Float64Type>(),
        |interval, number| {
            scaled(interval, |count| apply(count, number)).ok_or_else(|| {
                ArrowError::ArithmeticOverflow(format!(
                    "an interval multiplied or divided by {number}"
                ))
            })
        },
    )?;
    Ok(ColumnarValue::Array(Arc::new(scaled)))
}

/// Scales each unit, and passes its fraction on to the next smaller one, as DuckDB does. A month
/// has 30 days. The result is rounded to microseconds.
fn scaled(
    interval: IntervalMonthDayNano,
    apply: impl Fn(f64) -> f64,
) -> Option<IntervalMonthDayNano> {
    const SECONDS_PER_DAY: f64 = 86_400.0;
    let six_places = |number: f64| (number * 1e6).round() / 1e6;

    let (months, days) = (apply(interval.months.into()), apply(interval.days.into()));
    let days_of_months = six_places(months.fract() * 30.0);
    let seconds = six_places((days.fract() + days_of_months.fract()) * SECONDS_PER_DAY);
    let days = days.trunc() + days_of_months.trunc() + (seconds / SECONDS_PER_DAY).trunc();
    let microseconds =
        apply(num_cast::<_, f64>(interval.nanoseconds)? / 1e3) + seconds % SECONDS_PER_DAY * 1e6;
    Some(IntervalMonthDayNano::new(
        num_cast(months)?,
        num_cast(days)?,
        num_cast::<_, i64>(microseconds.round())?.checked_mul(1_000)?,
    ))
}

fn multiply(operands: &[ColumnarValue]) -> Result<ColumnarValue> {
    let operands = ColumnarValue::values_to_arrays(operands)?;
    let products: IntervalMonthDayNanoArray = try_binary(
        operands[0].as_primitive::<IntervalMonthDayNanoType>(),
        operands[1].as_primitive::<Int64Type>(),
        |interval, factor| {
            product(interval, factor).ok_or_else(|| {
                ArrowError::ArithmeticOverflow(format!("an interval times {factor}"))
            })
        },
    )?;
    Ok(ColumnarValue::Array(Arc::new(products)))
}

fn product(interval: IntervalMonthDayNano, factor: i64) -> Option<IntervalMonthDayNano> {
    let narrow = |count: i32| factor.checked_mul(count.into())?.try_into().ok();
    let nanoseconds = interval.nanoseconds.checked_mul(factor)?;
    Some(IntervalMonthDayNano::new(
        narrow(interval.months)?,
        narrow(interval.days)?,
        nanoseconds,
    ))
}

/// Returns the nanoseconds of an interval or a duration. A month has 30 days, as in PostgreSQL.
pub(crate) fn length(interval: Expr) -> Expr {
    scalar("interval_length", vec![INTERVAL], NANOSECONDS, measure)
        .call(vec![cast(interval, INTERVAL)])
}

fn measure(operands: &[ColumnarValue]) -> Result<ColumnarValue> {
    let lengths: Decimal128Array = ColumnarValue::values_to_arrays(operands)?[0]
        .as_primitive::<IntervalMonthDayNanoType>()
        .unary(|interval| {
            let days = i128::from(interval.months) * 30 + i128::from(interval.days);
            days * i128::from(NANOSECONDS_PER_DAY) + i128::from(interval.nanoseconds)
        });
    Ok(ColumnarValue::Array(Arc::new(
        lengths.with_data_type(NANOSECONDS),
    )))
}

/// Makes a day of each 24 hours of a duration.
pub(crate) fn with_days(duration: Expr) -> Expr {
    let function = scalar("interval_with_days", vec![INTERVAL], INTERVAL, carry_days);
    function.call(vec![cast(duration, INTERVAL)])
}

/// Does the same for an interval that DuckDB may split in another way. The call gets a remark.
pub(crate) fn with_guessed_days(interval: Expr) -> Expr {
    scalar(GUESSED_DAYS, vec![INTERVAL], INTERVAL, carry_days).call(vec![cast(interval, INTERVAL)])
}

fn carry_days(operands: &[ColumnarValue]) -> Result<ColumnarValue> {
    let carried: IntervalMonthDayNanoArray = ColumnarValue::values_to_arrays(operands)?[0]
        .as_primitive::<IntervalMonthDayNanoType>()
        .try_unary(|interval| {
            let days = i64::from(interval.days) + interval.nanoseconds / NANOSECONDS_PER_DAY;
            let rest = interval.nanoseconds % NANOSECONDS_PER_DAY;
            i32::try_from(days)
                .map(|days| IntervalMonthDayNano::new(interval.months, days, rest))
                .or(Err(days))
        })
        .map_err(|days| ArrowError::ArithmeticOverflow(format!("an interval of {days} days")))?;
    Ok(ColumnarValue::Array(Arc::new(carried)))
}
