//! Multiplies and divides intervals, and measures them.

use std::sync::{Arc, LazyLock};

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

/// Calls are equal only if they share the function, and `group by` compares them.
static TIMES: LazyLock<ScalarUDF> = LazyLock::new(|| {
    let operands = vec![INTERVAL, DataType::Int64];
    scalar("interval_times", operands, INTERVAL, multiply)
});

static SCALED: LazyLock<ScalarUDF> = LazyLock::new(|| {
    let operands = vec![INTERVAL, DataType::Float64];
    let function = |operands: &[_]| scale(operands, |count, factor| count * factor);
    scalar("interval_scaled", operands, INTERVAL, function)
});

static DIVIDED: LazyLock<ScalarUDF> = LazyLock::new(|| {
    let operands = vec![INTERVAL, DataType::Float64];
    let function = |operands: &[_]| scale(operands, |count, divisor| count / divisor);
    scalar("interval_divided", operands, INTERVAL, function)
});

/// Multiplies an interval or a duration. With an integer, the product is exact.
pub(crate) fn times(interval: Expr, factor: Expr, factor_type: &DataType) -> Expr {
    let interval = cast(interval, INTERVAL);
    if factor_type.is_integer() {
        TIMES.call(vec![interval, cast(factor, DataType::Int64)])
    } else {
        SCALED.call(vec![interval, cast(factor, DataType::Float64)])
    }
}

pub(crate) fn divided(interval: Expr, divisor: Expr) -> Expr {
    DIVIDED.call(vec![
        cast(interval, INTERVAL),
        cast(divisor, DataType::Float64),
    ])
}

/// Returns true if a function can make hours of whole days.
pub(crate) fn makes_fractions(function: &ScalarUDF) -> bool {
    *function == *SCALED || *function == *DIVIDED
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

static LENGTH: LazyLock<ScalarUDF> =
    LazyLock::new(|| scalar("interval_length", vec![INTERVAL], NANOSECONDS, measure));
const NANOSECONDS: DataType = DataType::Decimal128(38, 0);

/// Returns the nanoseconds of an interval or a duration. A month has 30 days, as in PostgreSQL.
pub(crate) fn length(interval: Expr) -> Expr {
    LENGTH.call(vec![cast(interval, INTERVAL)])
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

static WITH_DAYS: LazyLock<ScalarUDF> =
    LazyLock::new(|| scalar("interval_with_days", vec![INTERVAL], INTERVAL, carry_days));

/// Makes a day of each 24 hours of a duration.
pub(crate) fn with_days(duration: Expr) -> Expr {
    WITH_DAYS.call(vec![cast(duration, INTERVAL)])
}

pub(crate) const GUESSED_DAYS: &str = "interval_guessed_days";

static WITH_GUESSED_DAYS: LazyLock<ScalarUDF> =
    LazyLock::new(|| scalar(GUESSED_DAYS, vec![INTERVAL], INTERVAL, carry_days));

/// Does the same for an interval that DuckDB may split in another way. The call gets a remark.
pub(crate) fn with_guessed_days(interval: Expr) -> Expr {
    WITH_GUESSED_DAYS.call(vec![cast(interval, INTERVAL)])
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
