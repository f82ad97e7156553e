//! What the values of a Parquet column mean, and their text.

use std::fmt::Display;
use std::io::Write;

use num_bigint::BigInt;
use parquet::basic::{ConvertedType, LogicalType, TimeUnit, Type as Physical};
use parquet::data_type::Int96;
use parquet::schema::types::ColumnDescriptor;

use super::super::kind::ValueKind;

const DAY_NS: i64 = 86_400_000_000_000;
/// The Julian day of the first of January 1970.
const JULIAN_1970: i64 = 2_440_588;
/// Above these limits, neighbouring doubles and floats may differ by more than 1.
const WHOLE_DOUBLES: f64 = 9_007_199_254_740_992.0;
const WHOLE_FLOATS: f64 = 16_777_216.0;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Meaning {
    /// `true` or `false`.
    Boolean,
    /// A whole number.
    Integer,
    /// A whole number that is never negative.
    Unsigned,
    /// A number with `scale` digits after the point.
    Decimal {
        /// How many.
        scale: u16,
    },
    /// A floating-point number.
    Float,
    /// The days since 1970.
    Date,
    /// The time of a day.
    Time {
        /// Length of the unit in which it is counted.
        unit_ns: i64,
    },
    /// A moment, counted from 1970.
    Timestamp {
        /// Length of the unit in which it is counted.
        unit_ns: i64,
        /// True for an instant in UTC, false for a local wall-clock time.
        is_utc: bool,
    },
    /// Text, or bytes that may be text.
    Text,
    /// An identifier of 16 bytes.
    Uuid,
    /// A floating-point number of 2 bytes.
    Half,
    /// Months, days and milliseconds.
    Interval,
}

impl Meaning {
    pub(super) fn of(column: &ColumnDescriptor) -> Self {
        let of_unit = |unit: &TimeUnit| match unit {
            TimeUnit::MILLIS => 1_000_000,
            TimeUnit::MICROS => 1_000,
            TimeUnit::NANOS => 1,
        };
        let decimal = || Self::Decimal {
            scale: u16::try_from(column.type_scale()).unwrap_or(0),
        };
        let timestamp = |unit_ns, is_utc| Self::Timestamp { unit_ns, is_utc };
        let by_type = match column.physical_type() {
            Physical::BOOLEAN => Self::Boolean,
            Physical::INT32 | Physical::INT64 => Self::Integer,
            Physical::INT96 => timestamp(1, false),
            Physical::FLOAT | Physical::DOUBLE => Self::Float,
            Physical::BYTE_ARRAY | Physical::FIXED_LEN_BYTE_ARRAY => Self::Text,
        };
        match column.logical_type_ref() {
            Some(LogicalType::Decimal(_)) => return decimal(),
            Some(LogicalType::Date) => return Self::Date,
            Some(LogicalType::Time(time)) => {
                let unit_ns = of_unit(&time.unit);
                return Self::Time { unit_ns };
            }
            Some(LogicalType::Timestamp(time)) => {
                return timestamp(of_unit(&time.unit), time.is_adjusted_to_u_t_c);
            }
            Some(LogicalType::Integer(number)) if !number.is_signed => return Self::Unsigned,
            Some(LogicalType::Uuid) => return Self::Uuid,
            Some(LogicalType::Float16) => return Self::Half,
            Some(_) | None => {}
        }
        match column.converted_type() {
            ConvertedType::DECIMAL => decimal(),
            ConvertedType::DATE => Self::Date,
            ConvertedType::TIME_MILLIS => Self::Time { unit_ns: 1_000_000 },
            ConvertedType::TIME_MICROS => Self::Time { unit_ns: 1_000 },
            ConvertedType::TIMESTAMP_MILLIS => timestamp(1_000_000, true),
            ConvertedType::TIMESTAMP_MICROS => timestamp(1_000, true),
            ConvertedType::UINT_8
            | ConvertedType::UINT_16
            | ConvertedType::UINT_32
            | ConvertedType::UINT_64 => Self::Unsigned,
            ConvertedType::INTERVAL => Self::Interval,
            _ => by_type,
        }
    }

    pub(super) fn kind(self) -> ValueKind {
        match self {
            Self::Boolean => ValueKind::Boolean,
            Self::Integer | Self::Unsigned => ValueKind::Integer,
            Self::Decimal { .. } => ValueKind::Decimal,
            Self::Float | Self::Half => ValueKind::Float,
            Self::Date => ValueKind::Date,
            Self::Time { .. } | Self::Timestamp { .. } => ValueKind::Time,
            Self::Text | Self::Uuid | Self::Interval => ValueKind::Text,
        }
    }

    /// Returns whether a value may contain any character.
    pub(super) fn is_text(self) -> bool {
        self == Self::Text
    }

    /// Returns whether JSON writes such values without quotes.
    pub(super) fn is_json(self) -> bool {
        match self {
            Self::Boolean | Self::Integer | Self::Unsigned | Self::Decimal { .. } => true,
            Self::Float | Self::Half => true,
            Self::Date | Self::Time { .. } | Self::Timestamp { .. } => false,
            Self::Text | Self::Uuid | Self::Interval => false,
        }
    }

    pub(super) fn write_int32(self, value: i32, text: &mut Vec<u8>) {
        match self {
            Self::Unsigned => write_whole(value.cast_unsigned(), text),
            _ => self.write_int64(value.into(), text),
        }
    }

    pub(super) fn write_int64(self, value: i64, text: &mut Vec<u8>) {
        match self {
            Self::Unsigned => write_whole(value.cast_unsigned(), text),
            Self::Decimal { scale } => {
                write_decimal(itoa::Buffer::new().format(value), scale, text);
            }
            Self::Date => write_date(value, text),
            Self::Time { unit_ns } => match value.checked_mul(unit_ns) {
                Some(ns) if (0..DAY_NS).contains(&ns) => write_time(ns, text),
                _ => write_odd_time(i128::from(value) * i128::from(unit_ns), text),
            },
            Self::Timestamp { unit_ns, is_utc } => {
                // Every unit divides a day evenly.
                let day = DAY_NS / unit_ns;
                write_date(value.div_euclid(day), text);
                text.push(b'T');
                write_time(value.rem_euclid(day) * unit_ns, text);
                if is_utc {
                    // Unlike `Z`, this sorts before the digits of a fraction.
                    text.extend_from_slice(b"+00:00");
                }
            }
            _ => write_whole(value, text),
        }
    }

    pub(super) fn write_bytes(self, value: &[u8], text: &mut Vec<u8>) {
        match (self, value) {
            (Self::Decimal { scale }, _) => match whole(value) {
                Some(number) => write_decimal(itoa::Buffer::new().format(number), scale, text),
                None => {
                    let number = BigInt::from_signed_bytes_be(value);
                    write_decimal(&number.to_string(), scale, text);
                }
            },
            (Self::Half, [low, high]) => {
                let number = half(u16::from_le_bytes([*low, *high]));
                write(text, format_args!("{number}"));
            }
            (Self::Uuid, [_, ..]) if value.len() == 16 => {
                for (place, byte) in value.iter().enumerate() {
                    if matches!(place, 4 | 6 | 8 | 10) {
                        text.push(b'-');
                    }
                    write_hex(*byte, text);
                }
            }
            (Self::Interval, _) if value.len() == 12 => {
                let number = |at: usize| {
                    let bytes = value[at..].first_chunk().copied();
                    u32::from_le_bytes(bytes.unwrap_or_default())
                };
                let (months, days, ms) = (number(0), number(4), number(8));
                let (seconds, ms) = (ms / 1000, ms % 1000);
                write(text, format_args!("P{months}M{days}DT{seconds}.{ms:03}S"));
            }
            // Older writers do not mark text as such.
            _ if str::from_utf8(value).is_ok() => text.extend_from_slice(value),
            _ => value.iter().for_each(|byte| write_hex(*byte, text)),
        }
    }
}

fn write(text: &mut Vec<u8>, what: std::fmt::Arguments<'_>) {
    // Writing to memory does not fail.
    let _infallible = text.write_fmt(what);
}

fn write_whole(number: impl itoa::Integer, text: &mut Vec<u8>) {
    text.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
}

fn write_hex(byte: u8, text: &mut Vec<u8>) {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let digits = [byte >> 4, byte & 15].map(|digit| DIGITS[usize::from(digit)]);
    text.extend_from_slice(&digits);
}

pub(super) fn write_double(number: f64, text: &mut Vec<u8>) {
    write_float(number, WHOLE_DOUBLES, &number, text);
}

pub(super) fn write_single(number: f32, text: &mut Vec<u8>) {
    write_float(number.into(), WHOLE_FLOATS, &number, text);
}

/// Writes a floating-point number as `shown` displays it. Integers below `whole` are common, and
/// take a fast path that skips the search for the shortest digits.
fn write_float(number: f64, whole: f64, shown: &dyn Display, text: &mut Vec<u8>) {
    #[expect(clippy::cast_possible_truncation, reason = "the result is compared")]
    let rounded = number as i64;
    // The bits also tell 0 from -0.
    match number.abs() < whole && (rounded as f64).to_bits() == number.to_bits() {
        true => write_whole(rounded, text),
        false => write(text, format_args!("{shown}")),
    }
}

/// Decodes a signed big-endian integer of up to 16 bytes.
fn whole(bytes: &[u8]) -> Option<i128> {
    let is_negative = bytes.first().is_some_and(|first| *first >= 0x80);
    let mut wide = [if is_negative { 0xFF } else { 0 }; 16];
    let start = wide.len().checked_sub(bytes.len())?;
    wide[start..].copy_from_slice(bytes);
    Some(i128::from_be_bytes(wide))
}

/// Writes a number whose last `scale` digits are after the point.
fn write_decimal(number: &str, scale: u16, text: &mut Vec<u8>) {
    let scale = usize::from(scale);
    let digits = match number.strip_prefix('-') {
        Some(digits) => {
            text.push(b'-');
            digits
        }
        None => number,
    };
    if digits.len() <= scale {
        text.extend_from_slice(b"0.");
        text.resize(text.len() + scale - digits.len(), b'0');
        text.extend_from_slice(digits.as_bytes());
        return;
    }
    let (whole, fraction) = digits.split_at(digits.len() - scale);
    text.extend_from_slice(whole.as_bytes());
    if scale > 0 {
        text.push(b'.');
        text.extend_from_slice(fraction.as_bytes());
    }
}

/// Writes each two-digit number at its offset in the template `form`, then appends the template.
fn write_pairs<const BYTES: usize, const PAIRS: usize>(
    mut form: [u8; BYTES],
    pairs: [(usize, i64); PAIRS],
    text: &mut Vec<u8>,
) {
    let digit = |number: i64| b'0' + u8::try_from(number % 10).unwrap_or(0);
    for (at, number) in pairs {
        form[at] = digit(number / 10);
        form[at + 1] = digit(number);
    }
    text.extend_from_slice(&form);
}

/// Writes the date that is this many days after the first of January 1970. Every 400 years have the
/// same number of days. Years begin in March here, so that a leap day is the last day of its year.
fn write_date(days: i64, text: &mut Vec<u8>) {
    let days = days.saturating_add(719_468);
    let (era, day) = (days.div_euclid(146_097), days.rem_euclid(146_097));
    let year = (day - day / 1_460 + day / 36_524 - day / 146_096) / 365;
    let day = day - (365 * year + year / 4 - year / 100);
    let month = (5 * day + 2) / 153;
    let day = day - (153 * month + 2) / 5 + 1;
    let month = if month < 10 { month + 3 } else { month - 9 };
    let year = era * 400 + year + i64::from(month <= 2);
    if !(0..10_000).contains(&year) {
        write(text, format_args!("{year:04}-{month:02}-{day:02}"));
        return;
    }
    let pairs = [(0, year / 100), (2, year % 100), (5, month), (8, day)];
    write_pairs(*b"0000-00-00", pairs, text);
}

/// Writes a timestamp of 12 bytes: the nanoseconds of the day, lower half first, and the Julian
/// day. Spark uses years such as 9999, which are out of range for 64-bit nanoseconds since 1970.
pub(super) fn write_int96(value: &Int96, text: &mut Vec<u8>) {
    let &[low, high, day] = value.data() else {
        return;
    };
    let ns = ((u64::from(high) << 32) | u64::from(low)).cast_signed();
    let days = i64::from(day.cast_signed()) - JULIAN_1970 + ns.div_euclid(DAY_NS);
    write_date(days, text);
    text.push(b'T');
    write_time(ns.rem_euclid(DAY_NS), text);
}

/// Writes a time of the day, with as many digits of a second as it needs.
fn write_time(ns: i64, text: &mut Vec<u8>) {
    let (seconds, ns) = (ns / 1_000_000_000, ns % 1_000_000_000);
    let pairs = [
        (0, seconds / 3600),
        (3, seconds / 60 % 60),
        (6, seconds % 60),
    ];
    write_pairs(*b"00:00:00", pairs, text);
    if ns > 0 {
        // The leading 1 preserves the fraction's leading zeros.
        let mut digits = itoa::Buffer::new();
        let digits = digits.format(1_000_000_000 + ns).trim_end_matches('0');
        text.push(b'.');
        text.extend_from_slice(&digits.as_bytes()[1..]);
    }
}

/// Writes a time outside the range of a day, such as `24:00:00`.
fn write_odd_time(ns: i128, text: &mut Vec<u8>) {
    let (seconds, ns) = (ns / 1_000_000_000, ns % 1_000_000_000);
    let (hours, minutes) = (seconds / 3600, seconds / 60 % 60);
    write(
        text,
        format_args!("{hours:02}:{minutes:02}:{:02}", seconds % 60),
    );
    if ns > 0 {
        write(text, format_args!(".{ns:09}"));
        while text.pop_if(|digit| *digit == b'0').is_some() {}
    }
}

/// Returns the value of a floating-point number of 2 bytes.
fn half(bits: u16) -> f32 {
    let (exponent, fraction) = (i32::from(bits >> 10 & 31), f32::from(bits & 1023));
    let size = match exponent {
        0 => fraction * 2_f32.powi(-24),
        31 if fraction > 0.0 => f32::NAN,
        31 => f32::INFINITY,
        _ => (1024.0 + fraction) * 2_f32.powi(exponent - 25),
    };
    if bits >> 15 == 1 { -size } else { size }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(write: impl FnOnce(&mut Vec<u8>)) -> String {
        let mut text = Vec::new();
        write(&mut text);
        String::from_utf8(text).unwrap()
    }

    #[test]
    fn dates_and_times_are_exact_on_both_sides_of_1970() {
        for (days, expected) in [
            (0, "1970-01-01"),
            (-1, "1969-12-31"),
            (19_782, "2024-02-29"),
            (20_778, "2026-11-21"),
            (-141_427, "1582-10-15"),
            (2_932_896, "9999-12-31"),
            (2_932_897, "10000-01-01"),
            (-719_528, "0000-01-01"),
            (-719_529, "-001-12-31"),
        ] {
            assert_eq!(text(|it| write_date(days, it)), expected);
        }
        let micros = |is_utc| Meaning::Timestamp {
            unit_ns: 1_000,
            is_utc,
        };
        let time = |value, is_utc| text(|it| micros(is_utc).write_int64(value, it));
        assert_eq!(
            time(1_795_279_701_250_000, true),
            "2026-11-21T16:48:21.25+00:00"
        );
        assert_eq!(time(-1, false), "1969-12-31T23:59:59.999999");
        for (unit_ns, value, expected) in [
            (1, i64::MIN, "1677-09-21T00:12:43.145224192"),
            (1, i64::MAX, "2262-04-11T23:47:16.854775807"),
            (1_000_000, 1_010, "1970-01-01T00:00:01.01"),
            (1_000_000, -62_135_596_800_000, "0001-01-01T00:00:00"),
            (1_000, i64::MAX, "294247-01-10T04:00:54.775807"),
        ] {
            let is_utc = false;
            let timestamp = Meaning::Timestamp { unit_ns, is_utc };
            assert_eq!(text(|it| timestamp.write_int64(value, it)), expected);
        }
    }

    #[test]
    fn timestamps_of_12_bytes_reach_every_year() {
        for (day, ns, expected) in [
            (2_440_588, 0_u64, "1970-01-01T00:00:00"),
            (2_440_587, 86_399_999_999_000, "1969-12-31T23:59:59.999999"),
            (5_373_484, 1_000_000_000, "9999-12-31T00:00:01"),
            (1_721_426, 0, "0001-01-01T00:00:00"),
        ] {
            let low = u32::try_from(ns & u64::from(u32::MAX)).unwrap();
            let mut value = Int96::new();
            value.set_data(low, u32::try_from(ns >> 32).unwrap(), day);
            assert_eq!(text(|it| write_int96(&value, it)), expected);
        }
    }

    #[test]
    fn times_are_written_even_if_no_clock_shows_them() {
        for (value, expected) in [
            (0, "00:00:00"),
            (86_399_999_999, "23:59:59.999999"),
            (45_296_000_100, "12:34:56.0001"),
            (86_400_000_000, "24:00:00"),
            (-3_600_000_000, "-1:00:00"),
            (i64::MAX, "2562047788:00:54.775807"),
        ] {
            let time = Meaning::Time { unit_ns: 1_000 };
            assert_eq!(text(|it| time.write_int64(value, it)), expected);
        }
    }

    #[test]
    fn floating_point_numbers_have_their_shortest_digits() {
        for number in [
            0.0,
            -0.0,
            5.0,
            -17.0,
            0.1,
            1e-7,
            9_007_199_254_740_991.0,
            9_007_199_254_740_994.0,
            -1.152_921_504_606_847e18,
            1e300,
            f64::NAN,
            f64::INFINITY,
            f64::NEG_INFINITY,
        ] {
            assert_eq!(text(|it| write_double(number, it)), number.to_string());
        }
        for number in [-0.0, 3.0, 0.1, 16_777_215.0, 16_777_218.0, 1.6e9, f32::NAN] {
            assert_eq!(text(|it| write_single(number, it)), number.to_string());
        }
    }

    #[test]
    fn whole_numbers_are_written_to_both_ends_of_their_range() {
        for value in [0, 7, -10, i64::MAX, i64::MIN] {
            let expected = value.to_string();
            assert_eq!(text(|it| Meaning::Integer.write_int64(value, it)), expected);
            let expected = value.cast_unsigned().to_string();
            let unsigned = text(|it| Meaning::Unsigned.write_int64(value, it));
            assert_eq!(unsigned, expected);
        }
        let unsigned = text(|it| Meaning::Unsigned.write_int32(-1, it));
        assert_eq!(unsigned, u32::MAX.to_string());
    }

    #[test]
    fn decimals_keep_their_digits() {
        let decimal = Meaning::Decimal { scale: 3 };
        for (value, expected) in [(5, "0.005"), (-12_340, "-12.340"), (0, "0.000")] {
            assert_eq!(text(|it| decimal.write_int64(value, it)), expected);
            let bytes = value.to_be_bytes();
            assert_eq!(text(|it| decimal.write_bytes(&bytes, it)), expected);
        }
        let small = Meaning::Decimal { scale: 1 };
        for (bytes, expected) in [
            (&b""[..], "0.0"),
            (&[0xFF], "-0.1"),
            (&[0xFF, 0x38], "-20.0"),
            (&[0; 17], "0.0"),
        ] {
            assert_eq!(text(|it| small.write_bytes(bytes, it)), expected);
        }
        let large = [0x7F; 32];
        let digits = text(|it| Meaning::Decimal { scale: 0 }.write_bytes(&large, it));
        assert_eq!(digits.len(), 77);
    }

    #[test]
    fn bytes_that_are_no_text_are_hexadecimal() {
        let bytes: [u8; 16] = std::array::from_fn(|place| 0xF0 + u8::try_from(place).unwrap());
        let uuid = text(|it| Meaning::Uuid.write_bytes(&bytes, it));
        assert_eq!(uuid, "f0f1f2f3-f4f5-f6f7-f8f9-fafbfcfdfeff");
        let raw = text(|it| Meaning::Text.write_bytes(&[0x0A, 0xFF], it));
        assert_eq!(raw, "0aff");
    }

    #[test]
    fn halves_are_read() {
        for (bits, expected) in [
            (0x3C00, 1.0),
            (0xC000, -2.0),
            (0x3555, 0.333_251_95),
            (1, 5.960_464_5e-8),
        ] {
            assert!((half(bits) - expected).abs() < 1e-9, "{bits}");
        }
        assert!(half(0x7C00).is_infinite() && half(0x7E00).is_nan());
    }
}
