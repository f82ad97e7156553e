//! Numbers with units, as people write and read them: bytes and times.

use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::time::Duration;

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use serde::Serialize;
use vivat_shared::quantity::{bytes, describe_bytes};

/// A text that is not a valid quantity.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{expected}")]
pub struct ParseQuantityError {
    expected: &'static str,
}

/// A number of bytes: `1000`, `64KiB`, `32MiB`, `1.5GiB`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct ByteSize(pub u64);

impl FromStr for ByteSize {
    type Err = ParseQuantityError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        bytes(text).map(Self).map_err(|_| ParseQuantityError {
            expected: "a number of bytes is needed, like 1000, 64KiB, 32MiB or 1.5GiB",
        })
    }
}

impl fmt::Display for ByteSize {
    /// At most four significant digits, for people.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&describe_bytes(self.0))
    }
}

/// A length of time: `500ms`, `10s`, `1m30s`, `2h`; a bare number is seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct TimeSpan(pub Duration);

impl FromStr for TimeSpan {
    type Err = ParseQuantityError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let error = ParseQuantityError {
            expected: "a time is needed, like 500ms, 10s, 1m30s or 2h",
        };
        let text = text.trim();
        if let Ok(seconds) = text.parse::<f64>() {
            return Duration::try_from_secs_f64(seconds)
                .map(Self)
                .map_err(|_| error);
        }
        let span: jiff::SignedDuration = text.parse().map_err(|_| error.clone())?;
        Duration::try_from(span).map(Self).map_err(|_| error)
    }
}

impl TimeSpan {
    /// Creates a span of so many milliseconds.
    pub fn from_ms(ms: u64) -> Self {
        Self(Duration::from_millis(ms))
    }

    /// Returns its milliseconds.
    pub fn as_ms(self) -> u64 {
        u64::try_from(self.0.as_millis()).unwrap_or(u64::MAX)
    }

    /// Reads a time within limits. `expected` describes them.
    pub fn limited(
        text: &str,
        limits: RangeInclusive<Duration>,
        expected: &'static str,
    ) -> Result<Self, ParseQuantityError> {
        let span: Self = text.parse()?;
        match limits.contains(&span.0) {
            true => Ok(span),
            false => Err(ParseQuantityError { expected }),
        }
    }

    /// Formats the largest unit only, for ages: `5s`, `3m`, `2h`, `4d`.
    pub fn coarse(self) -> String {
        let seconds = self.0.as_secs();
        match seconds {
            0..60 => format!("{seconds}s"),
            60..3_600 => format!("{}m", seconds / 60),
            3_600..86_400 => format!("{}h", seconds / 3_600),
            _ => format!("{}d", seconds / 86_400),
        }
    }
}

impl fmt::Display for TimeSpan {
    /// The two largest units, for people.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.0.as_secs();
        match seconds {
            0 if self.0.as_millis() < 100 => write!(f, "{}ms", self.0.as_millis()),
            0..10 => write!(f, "{:.1}s", self.0.as_secs_f64()),
            10..60 => write!(f, "{seconds}s"),
            60..3_600 => write!(f, "{}m{:02}s", seconds / 60, seconds % 60),
            3_600..86_400 => write!(f, "{}h{:02}m", seconds / 3_600, seconds / 60 % 60),
            _ => write!(f, "{}d{:02}h", seconds / 86_400, seconds / 3_600 % 24),
        }
    }
}

/// A point in time in milliseconds since 1970. Written as a date, as a date and a time, or as how
/// long ago it was: `2026-11-20`, `2026-11-20T03:00`, `24h`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Moment(pub u64);

impl FromStr for Moment {
    type Err = ParseQuantityError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim();
        let at = match text.parse::<TimeSpan>() {
            Ok(TimeSpan(ago)) => Timestamp::now().checked_sub(ago).ok(),
            Err(_) => text.parse::<Timestamp>().ok().or_else(|| here(text)),
        };
        at.and_then(|at| u64::try_from(at.as_millisecond()).ok())
            .map(Self)
            .ok_or(ParseQuantityError {
                expected: "a time is needed, like 2026-11-20, 2026-11-20T03:00 or 24h",
            })
    }
}

/// Reads a date and a time of this machine's time zone.
fn here(text: &str) -> Option<Timestamp> {
    let at: DateTime = text.parse().ok()?;
    Some(at.to_zoned_datetime(TimeZone::system()).ok()?.timestamp())
}

/// A number of cores, possibly fractional: `2`, `1.5`, `0.25`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cores {
    percent: u32,
}

impl Cores {
    const PERCENT: u32 = 100;
    const MOST: f64 = 1024.0;

    /// Returns all cores that this process may use.
    pub fn all() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let cores = u32::try_from(cores).unwrap_or(u32::MAX);
        Self {
            percent: cores.saturating_mul(Self::PERCENT),
        }
    }

    /// Returns the value in hundredths of a core.
    pub fn percent(self) -> u32 {
        self.percent
    }

    /// Returns how many attempts keep these cores busy.
    pub fn slots(self) -> u32 {
        self.percent.div_ceil(Self::PERCENT)
    }
}

impl FromStr for Cores {
    type Err = ParseQuantityError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let cores = text.trim().parse().ok();
        let cores = cores.filter(|cores: &f64| (0.01..=Self::MOST).contains(cores));
        let cores = cores.ok_or(ParseQuantityError {
            expected: "a number of cores is needed, like 2 or 1.5",
        })?;
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "between 1 and 102400"
        )]
        let percent = (cores * f64::from(Self::PERCENT)).round() as u32;
        Ok(Self { percent })
    }
}

/// Returns a number with its noun, whose plural must end in `s`.
pub fn counted(count: u64, what: &str) -> String {
    match count {
        1 => format!("1 {what}"),
        _ => format!("{count} {what}s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn part_of_a_core_takes_a_whole_slot() {
        let read = |text: &str| text.parse::<Cores>().map(|it| (it.percent(), it.slots()));
        assert_eq!(read("1.5"), Ok((150, 2)));
        assert_eq!(read("4"), Ok((400, 4)));
        assert_eq!(read("0.25"), Ok((25, 1)));
        for text in ["0", "-1", "many", "NaN", "5000"] {
            assert!(read(text).is_err(), "{text}");
        }
    }

    #[test]
    fn sizes_are_read_with_and_without_units() {
        for (text, bytes) in [
            ("0", 0),
            ("1000", 1_000),
            ("64KiB", 65_536),
            ("64 kib", 65_536),
            ("1.5GiB", 1_610_612_736),
            ("16777216TiB", 0),
        ] {
            let read = text.parse::<ByteSize>();
            if text.starts_with("16777216") {
                assert!(read.is_err(), "{text} overflows");
            } else {
                assert_eq!(read, Ok(ByteSize(bytes)), "{text}");
            }
        }
        for text in ["", "x", "1 parsec", "-1", "1.", ".5MiB", "1e3"] {
            assert!(text.parse::<ByteSize>().is_err(), "{text}");
        }
    }

    #[test]
    fn moments_are_dates_times_or_ages() {
        let at = |text: &str| text.parse::<Moment>().map(|Moment(at_ms)| at_ms);
        assert_eq!(at("2026-11-18T11:06:40Z"), Ok(1_795_000_000_000));
        let noon = at("2026-11-18T12:00").unwrap();
        assert_eq!(noon - at("2026-11-18").unwrap(), 12 * 3_600_000);
        let (hour, now) = (at("1h").unwrap(), at("0s").unwrap());
        assert!(
            (3_600_000..3_601_000).contains(&(now - hour)),
            "{now} {hour}"
        );
        assert!(at("yesterday").is_err());
    }

    #[test]
    fn sizes_are_printed_for_people() {
        assert_eq!(ByteSize(0).to_string(), "0B");
        assert_eq!(ByteSize(1_023).to_string(), "1023B");
        assert_eq!(ByteSize(32 << 20).to_string(), "32MiB");
        assert_eq!(ByteSize(1_610_612_736).to_string(), "1.5GiB");
    }

    #[test]
    fn times_are_read_with_units_and_as_seconds() {
        for (text, millis) in [
            ("500ms", 500),
            ("10s", 10_000),
            ("1m30s", 90_000),
            ("2h", 7_200_000),
            ("3", 3_000),
            ("0.25", 250),
        ] {
            let read = text.parse::<TimeSpan>();
            assert_eq!(read, Ok(TimeSpan(Duration::from_millis(millis))), "{text}");
        }
        for text in ["", "soon", "-1s", "-1"] {
            assert!(text.parse::<TimeSpan>().is_err(), "{text}");
        }
        let limited = |text: &str| {
            let limits = Duration::from_secs(1)..=Duration::from_secs(60);
            TimeSpan::limited(text, limits, "1s to 1m").map_err(|error| error.to_string())
        };
        assert_eq!(limited("1m"), Ok(TimeSpan(Duration::from_secs(60))));
        for text in ["0s", "999ms", "61s", "99999999h"] {
            assert_eq!(limited(text), Err("1s to 1m".to_owned()), "{text}");
        }
    }
}
