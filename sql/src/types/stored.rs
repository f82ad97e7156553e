//! How files store times: as counts of a unit, or in the twelve bytes of Parquet's `INT96` and
//! `INTERVAL`. The library's own decoders wrap the years of the one and drop the months of the
//! other.

use datafusion::arrow::datatypes::{DataType, IntervalMonthDayNano, TimeUnit};

/// The size of an `INT96` and of an `INTERVAL`.
pub(crate) const STORED_BYTES: i32 = 12;
const MICROSECOND_NS: i64 = 1_000;
const MILLISECOND_NS: i64 = 1_000_000;
const SECOND_NS: i64 = 1_000_000_000;
const DAY_NS: i64 = 86_400 * SECOND_NS;
const JULIAN_DAY_OF_1970: i64 = 2_440_588;

/// Returns the nanoseconds in the unit that a date, a timestamp or a duration counts.
pub(super) fn unit_ns(data_type: &DataType) -> Option<i64> {
    match data_type {
        DataType::Date32 => Some(DAY_NS),
        DataType::Date64 => Some(MILLISECOND_NS),
        DataType::Timestamp(unit, _) | DataType::Duration(unit) => Some(match unit {
            TimeUnit::Second => SECOND_NS,
            TimeUnit::Millisecond => MILLISECOND_NS,
            TimeUnit::Microsecond => MICROSECOND_NS,
            TimeUnit::Nanosecond => 1,
        }),
        _ => None,
    }
}

/// Returns the count that DuckDB and PostgreSQL write for `infinity`. In nanoseconds it is an
/// ordinary time.
pub(crate) fn infinity(data_type: &DataType) -> Option<i64> {
    match data_type {
        DataType::Date32 => Some(i32::MAX.into()),
        DataType::Timestamp(TimeUnit::Nanosecond, _) => None,
        DataType::Date64 | DataType::Timestamp(..) => Some(i64::MAX),
        _ => None,
    }
}

/// Returns a count in the unit of another type, if that holds it exactly.
pub(super) fn recount(count: i64, from: &DataType, to: &DataType) -> Option<i64> {
    if Some(count.saturating_abs()) == infinity(from) {
        return Some(infinity(to)? * count.signum());
    }
    let (from, to) = (unit_ns(from)?, unit_ns(to)?);
    if from >= to {
        count.checked_mul(from / to)
    } else {
        (count % (to / from) == 0).then(|| count / (to / from))
    }
}

/// Returns an `INT96` as a count of this unit since 1970, if that fits.
pub(super) fn int96(bytes: &[u8], unit_ns: i64) -> Option<i64> {
    let of_day = i64::from_le_bytes(*bytes.first_chunk()?);
    let days = i64::from(i32::from_le_bytes(*bytes.last_chunk()?)) - JULIAN_DAY_OF_1970;
    if unit_ns == 1 {
        return (i128::from(days) * i128::from(DAY_NS) + i128::from(of_day))
            .try_into()
            .ok();
    }
    // Spark itself wraps around when it writes its last years.
    Some(
        days.wrapping_mul(DAY_NS / unit_ns)
            .wrapping_add(of_day / unit_ns),
    )
}

/// Decodes an `INTERVAL`.
pub(super) fn interval(bytes: &[u8]) -> Option<IntervalMonthDayNano> {
    let ([months, days, milliseconds], _) = bytes.as_chunks() else {
        return None;
    };
    Some(IntervalMonthDayNano::new(
        i32::from_le_bytes(*months),
        i32::from_le_bytes(*days),
        i64::from(u32::from_le_bytes(*milliseconds)) * MILLISECOND_NS,
    ))
}
