//! The types that the values of a column seem to have.

use super::{Moment, Numeral, time_of_day};

/// The type of a column's values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ValueKind {
    /// Anything.
    Text,
    /// `true` or `false`.
    Boolean,
    /// Whole numbers.
    Integer,
    /// Numbers with digits after the point.
    Decimal,
    /// Numbers with an exponent, or numbers that are stored in binary.
    Float,
    /// Days.
    Date,
    /// Times of day, or timestamps.
    Time,
    /// Lists and other nested values.
    Json,
}

impl ValueKind {
    /// Returns the name for people and scripts.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::Text => "text",
            Self::Boolean => "boolean",
            Self::Integer => "integer",
            Self::Decimal => "decimal",
            Self::Float => "float",
            Self::Date => "date",
            Self::Time => "time",
            Self::Json => "json",
        }
    }

    /// Returns the type of a value that is not empty. Codes like `007` are text, because a number
    /// would lose their zeros. Only the forms of ISO 8601 are dates and times.
    #[must_use]
    pub fn infer(value: &[u8]) -> Self {
        match value {
            b"true" | b"false" | b"True" | b"False" | b"TRUE" | b"FALSE" => Self::Boolean,
            // JSON has no word for infinity, and writes it as this number.
            b"NaN" | b"inf" | b"-inf" | b"1e999" | b"-1e999" => Self::Float,
            [b'0'..=b'9' | b'-' | b'.', ..] => of_digits(value),
            _ => Self::Text,
        }
    }

    /// Returns the type of a column that has values of both types.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        let order = |kind| match kind {
            Self::Integer => 1,
            Self::Decimal => 2,
            Self::Float => 3,
            Self::Text | Self::Boolean | Self::Date | Self::Time | Self::Json => 0,
        };
        match (self, other) {
            _ if self == other => self,
            (Self::Date, Self::Time) | (Self::Time, Self::Date) => Self::Time,
            _ if order(self) == 0 || order(other) == 0 => Self::Text,
            _ if order(self) > order(other) => self,
            _ => other,
        }
    }
}

fn of_digits(value: &[u8]) -> ValueKind {
    match Numeral::parse(value) {
        Some(number) if matches!(number.whole, [b'0', _, ..]) => ValueKind::Text,
        // No float is as large as the hash `7e81234`.
        Some(number) if number.exponent > Some(f64::MAX_10_EXP.into()) => ValueKind::Text,
        Some(number) if number.exponent.is_some() => ValueKind::Float,
        Some(number) if number.has_point => ValueKind::Decimal,
        Some(_) => ValueKind::Integer,
        None => match Moment::iso(value) {
            Some(moment) if !moment.has_clock() => ValueKind::Date,
            None if time_of_day(value).is_none() => ValueKind::Text,
            Some(_) | None => ValueKind::Time,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ValueKind::{Boolean, Date, Decimal, Float, Integer, Text, Time};

    #[test]
    fn values_have_the_type_that_keeps_them_as_they_are() {
        for (values, kind) in [
            ("0 -1 12345678901234567890123", Integer),
            ("0.5 -1.0 .5 5.", Decimal),
            ("1e5 -1.5E-7 NaN 1e999 -1e999", Float),
            ("2026-11-21", Date),
            (
                "2026-11-21T16:48:21Z 2026-11-21T16:48 16:48:21.5 2026-11-21T16:48:21+01:00",
                Time,
            ),
            ("true False", Boolean),
            (
                "007 1.2.3 - . -. 1e 12a 2026-13-01 2026-11 192.0.2.1 16:4x",
                Text,
            ),
        ] {
            for value in values.split(' ') {
                assert_eq!(ValueKind::infer(value.as_bytes()), kind, "{value}");
            }
        }
        assert_eq!(ValueKind::infer(b"2026-11-21 16:48:21"), Time);
    }

    #[test]
    fn column_has_the_type_that_fits_all_its_values() {
        assert_eq!(Integer.and(Decimal), Decimal);
        assert_eq!(Float.and(Integer), Float);
        assert_eq!(Date.and(Time), Time);
        assert_eq!(Date.and(Integer), Text);
        assert_eq!(Boolean.and(Boolean), Boolean);
    }
}
