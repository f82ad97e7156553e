//! The types that the values of a column seem to have.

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
    /// would lose their zeros.
    #[must_use]
    pub fn of(value: &[u8]) -> Self {
        match value {
            b"true" | b"false" | b"True" | b"False" | b"TRUE" | b"FALSE" => Self::Boolean,
            [b'0'..=b'9' | b'-' | b'.', ..] => of_digits(value),
            b"NaN" | b"inf" => Self::Float,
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
    let digits = |text: &[u8]| text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let number = value.strip_prefix(b"-").unwrap_or(value);
    let whole = digits(number);
    let (is_code, rest) = (whole > 1 && number[0] == b'0', &number[whole..]);
    match rest {
        [] if whole > 0 && !is_code => return ValueKind::Integer,
        [b'.', fraction @ ..] => {
            let length = digits(fraction);
            let is_number = whole + length > 0 && !is_code;
            match &fraction[length..] {
                [] if is_number => return ValueKind::Decimal,
                rest if is_number && is_exponent(rest) => return ValueKind::Float,
                _ => {}
            }
        }
        rest if whole > 0 && !is_code && is_exponent(rest) => return ValueKind::Float,
        _ => {}
    }
    date_or_time(value).unwrap_or(ValueKind::Text)
}

fn is_exponent(text: &[u8]) -> bool {
    let digits = match text {
        [b'e' | b'E', b'+' | b'-', digits @ ..] | [b'e' | b'E', digits @ ..] => digits,
        _ => return false,
    };
    !digits.is_empty() && digits.iter().all(u8::is_ascii_digit)
}

fn date_or_time(value: &[u8]) -> Option<ValueKind> {
    let shape = |text: &[u8], of: &[u8]| {
        let fits = |(byte, like): (&u8, &u8)| match like {
            b'0' => byte.is_ascii_digit(),
            b'T' => matches!(byte, b'T' | b' '),
            like => byte == like,
        };
        text.len() >= of.len() && text.iter().zip(of).all(fits)
    };
    let rest = match shape(value, b"0000-00-00") {
        true if value.len() == 10 => {
            let number = |at: usize| (value[at] - b'0') * 10 + value[at + 1] - b'0';
            let is_date = (1..=12).contains(&number(5)) && (1..=31).contains(&number(8));
            return is_date.then_some(ValueKind::Date);
        }
        true if shape(&value[10..], b"T00:00") => &value[11..],
        true => return None,
        false => value,
    };
    let rest = rest.get(5..).filter(|_| shape(rest, b"00:00"))?;
    // Seconds, their fraction and the zone.
    let is_end = |byte: &u8| byte.is_ascii_digit() || b":.,+-Z ".contains(byte);
    rest.iter().all(is_end).then_some(ValueKind::Time)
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
            ("1e5 -1.5E-7 NaN", Float),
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
                assert_eq!(ValueKind::of(value.as_bytes()), kind, "{value}");
            }
        }
        assert_eq!(ValueKind::of(b"2026-11-21 16:48:21"), Time);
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
