//! Infers the types of a result's columns from their values.

use jiff::Timestamp;
use jiff::civil::{Date, DateTime};
use jiff::tz::TimeZone;

use crate::input::ValueKind;

/// How many digits the largest decimal type has.
const DIGITS_MAX: usize = 38;
/// Numbers with more digits after the point were computed in floating point.
const FRACTION_MAX: usize = 9;

/// What was found in the values of a column.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Found {
    kind: Option<ValueKind>,
    /// Maximum number of digits before and after the point.
    whole: usize,
    fraction: usize,
    /// Whether some times name a zone, and whether some do not.
    moments: bool,
    clock_times: bool,
}

/// The type in which a column is stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stored {
    Text,
    Boolean,
    Integer,
    Decimal { precision: usize, scale: usize },
    Float,
    Date,
    Time { is_utc: bool },
}

impl Found {
    pub fn add(&mut self, value: &[u8]) {
        if value.is_empty() || self.kind == Some(ValueKind::Text) {
            return;
        }
        let mut kind = ValueKind::of(value);
        match kind {
            ValueKind::Integer | ValueKind::Decimal => {
                let point = value.iter().position(|byte| *byte == b'.');
                let digits = value.iter().filter(|byte| byte.is_ascii_digit()).count();
                let fraction = point.map_or(0, |point| value.len() - point - 1);
                self.whole = self.whole.max(digits - fraction);
                self.fraction = self.fraction.max(fraction);
            }
            // The thirtieth of February, for example.
            ValueKind::Date if day(value).is_none() => kind = ValueKind::Text,
            ValueKind::Time => match microseconds(value) {
                Some((_, true)) => self.moments = true,
                Some((_, false)) => self.clock_times = true,
                None => kind = ValueKind::Text,
            },
            _ => {}
        }
        self.kind = Some(self.kind.map_or(kind, |before| before.and(kind)));
    }

    /// Returns the type that keeps all values as they are.
    pub fn stored(&self) -> Stored {
        let precision = self.whole + self.fraction;
        match self.kind {
            Some(ValueKind::Boolean) => Stored::Boolean,
            // The largest numbers of 64 bits have 19 digits.
            Some(ValueKind::Integer) if self.whole <= 18 => Stored::Integer,
            Some(ValueKind::Integer | ValueKind::Decimal)
                if precision <= DIGITS_MAX && self.fraction <= FRACTION_MAX =>
            {
                Stored::Decimal {
                    precision: precision.max(1),
                    scale: self.fraction,
                }
            }
            Some(ValueKind::Integer) | None => Stored::Text,
            Some(ValueKind::Decimal | ValueKind::Float) => Stored::Float,
            Some(ValueKind::Date) => Stored::Date,
            Some(ValueKind::Time) if self.moments != self.clock_times => Stored::Time {
                is_utc: self.moments,
            },
            Some(ValueKind::Time | ValueKind::Text | ValueKind::Json) => Stored::Text,
        }
    }
}

pub(super) fn day(value: &[u8]) -> Option<Date> {
    str::from_utf8(value).ok()?.parse().ok()
}

/// Returns the microseconds since 1970, and whether the text names a zone. Returns `None` for a
/// time without a date, or one that is finer than a microsecond.
pub(super) fn microseconds(value: &[u8]) -> Option<(i64, bool)> {
    let text = str::from_utf8(value).ok()?;
    let whole =
        |time: Timestamp| (time.subsec_nanosecond() % 1000 == 0).then(|| time.as_microsecond());
    if let Ok(time) = text.parse::<Timestamp>() {
        return Some((whole(time)?, true));
    }
    let is_dated = text.len() > 10 && text.as_bytes()[4] == b'-';
    let time = is_dated.then(|| text.parse::<DateTime>().ok()).flatten()?;
    let time = time.to_zoned(TimeZone::UTC).ok()?.timestamp();
    Some((whole(time)?, false))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_stored_in_the_type_that_keeps_their_values() {
        let decimal = |precision, scale| Stored::Decimal { precision, scale };
        for (values, expected) in [
            (&["1", "-20", ""][..], Stored::Integer),
            (&["123456789012345678901"], decimal(21, 0)),
            (&["12.5", "-3", "0.25"], decimal(4, 2)),
            (&["3.3333333333333335", "1"], Stored::Float),
            (&["1e5", "1"], Stored::Float),
            (&["2026-11-21"], Stored::Date),
            (
                &["2026-11-21T16:48:21+00:00"],
                Stored::Time { is_utc: true },
            ),
            (&["2026-11-21 16:48:21.5"], Stored::Time { is_utc: false }),
            (&["16:48"], Stored::Text),
            (&["2026-11-21T16:48:21.123456789Z"], Stored::Text),
            (&["007", "1"], Stored::Text),
            (&["2026-02-30"], Stored::Text),
            (&["", ""], Stored::Text),
            (&["true", "false"], Stored::Boolean),
        ] {
            let mut found = Found::default();
            values.iter().for_each(|value| found.add(value.as_bytes()));
            assert_eq!(found.stored(), expected, "{values:?}");
        }
    }
}
