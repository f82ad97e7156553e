//! Multiplies intervals, and measures them.

use std::sync::{Arc, LazyLock};

use datafusion::arrow::array::{AsArray, Decimal128Array, IntervalMonthDayNanoArray};
use datafusion::arrow::compute::try_binary;
use datafusion::arrow::datatypes::{
    DataType, Int64Type, IntervalMonthDayNano, IntervalMonthDayNanoType, IntervalUnit,
};
use datafusion::arrow::error::ArrowError;
use datafusion::common::Result;
use datafusion::logical_expr::{ColumnarValue, Expr, ScalarUDF, Volatility, cast, create_udf};

pub(crate) const INTERVAL: DataType = DataType::Interval(IntervalUnit::MonthDayNano);

/// Calls are equal only if they share the function, and `group by` compares them.
static TIMES: LazyLock<ScalarUDF> = LazyLock::new(|| {
    let operands = vec![INTERVAL, DataType::Int64];
    create_udf(
        "interval_times",
        operands,
        INTERVAL,
        Volatility::Immutable,
        Arc::new(multiply),
    )
});

pub(crate) fn times(interval: Expr, factor: Expr) -> Expr {
    TIMES.call(vec![interval, cast(factor, DataType::Int64)])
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

static LENGTH: LazyLock<ScalarUDF> = LazyLock::new(|| {
    create_udf(
        "interval_length",
        vec![INTERVAL],
        NANOSECONDS,
        Volatility::Immutable,
        Arc::new(measure),
    )
});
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
            days * 86_400_000_000_000 + i128::from(interval.nanoseconds)
        });
    Ok(ColumnarValue::Array(Arc::new(
        lengths.with_data_type(NANOSECONDS),
    )))
}
