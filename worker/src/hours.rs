//! The hours of the day in which a worker accepts work, by the machine's clock and time zone.

use std::fmt;
use std::str::FromStr;

use jiff::Timestamp;
use jiff::civil::Time;
use jiff::tz::TimeZone;
use vivat_ground::WallClock;

/// Spans of a day, such as `22:00-06:30,12:00-13:00`. A span that ends before it begins goes
/// through midnight.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hours {
    spans: Vec<(Time, Time)>,
}

/// The text does not name hours.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected hours such as 22:00-06:00, or several separated by commas, not `{text}`")]
pub struct ParseHoursError {
    text: String,
}

impl Hours {
    /// Returns true if the time of day is in one of the spans. A span includes its beginning, not
    /// its end.
    #[must_use]
    pub fn contain(&self, time: Time) -> bool {
        self.spans.iter().any(|&(from, to)| match from < to {
            true => from <= time && time < to,
            // The span goes through midnight, or it is the whole day because it ends where it
            // begins.
            false => from <= time || time < to,
        })
    }

    /// Returns true if the present time is in one of the spans.
    pub(crate) fn are_on(&self, clock: &WallClock) -> bool {
        let now = i64::try_from(clock.now_ms()).unwrap_or(i64::MAX);
        let now = Timestamp::from_millisecond(now).unwrap_or(Timestamp::MAX);
        self.contain(now.to_zoned_datetime(TimeZone::system()).time())
    }
}

impl FromStr for Hours {
    type Err = ParseHoursError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let span = |span: &str| {
            let (from, to) = span.trim().split_once('-')?;
            Some((time(from)?, time(to)?))
        };
        let spans: Option<Vec<_>> = text.split(',').map(span).collect();
        spans
            .map(|spans| Self { spans })
            .ok_or_else(|| ParseHoursError {
                text: text.to_owned(),
            })
    }
}

/// Parses `HH:MM`. 24:00 is the midnight at which the day ends.
fn time(text: &str) -> Option<Time> {
    let (hour, minute) = text.split_once(':')?;
    let (hour, minute) = (hour.parse::<i8>().ok()?, minute.parse::<i8>().ok()?);
    match (hour, minute) {
        (24, 0) => Some(Time::midnight()),
        _ => Time::new(hour, minute, 0, 0).ok(),
    }
}

impl fmt::Display for Hours {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, (from, to)) in self.spans.iter().enumerate() {
            let comma = if number > 0 { "," } else { "" };
            let (from, to) = (from.strftime("%H:%M"), to.strftime("%H:%M"));
            write!(f, "{comma}{from}-{to}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use jiff::civil::time;

    use super::*;

    #[test]
    fn span_through_midnight_has_both_sides_of_it_and_not_its_end() {
        let hours: Hours = "22:00-06:30, 12:00-13:00".parse().unwrap();
        for (hour, minute, is_on) in [
            (22, 0, true),
            (23, 59, true),
            (0, 0, true),
            (6, 29, true),
            (6, 30, false),
            (12, 59, true),
            (13, 0, false),
            (21, 59, false),
        ] {
            assert_eq!(
                hours.contain(time(hour, minute, 0, 0)),
                is_on,
                "{hour}:{minute}"
            );
        }
        assert_eq!(hours.to_string(), "22:00-06:30,12:00-13:00");
    }

    #[test]
    fn whole_day_can_be_said_and_nonsense_cannot() {
        let day: Hours = "00:00-24:00".parse().unwrap();
        assert!(day.contain(time(0, 0, 0, 0)) && day.contain(time(23, 59, 59, 0)));
        for text in ["", "22-6", "25:00-01:00", "22:00", "22:00-06:61", "night"] {
            assert!(text.parse::<Hours>().is_err(), "{text}");
        }
    }
}
