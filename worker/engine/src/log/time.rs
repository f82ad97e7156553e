//! The times of logs, in one form.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::fmt::strtime::BrokenDownTime;
use jiff::tz::{Offset, TimeZone};

/// How the Common Log Format writes times: `21/Nov/2026:16:48:21 +0000`.
const COMMON: &str = "%d/%b/%Y:%H:%M:%S %z";

/// Converts times to UTC, in a form of RFC 3339 that sorts as text: `2026-11-21T16:48:21+00:00`.
/// With `Z` at their end, times with a fraction of a second would come before those without.
///
/// Caches the last conversion, because many lines of a log come within the same second.
#[derive(Debug, Default)]
pub struct Times {
    last: Vec<u8>,
    converted: Vec<u8>,
}

impl Times {
    /// Returns the converted time, or the text as it is if it is not a time. A time without a zone
    /// is taken as UTC.
    pub fn convert(&mut self, text: &[u8]) -> &[u8] {
        if self.last != text {
            self.last = text.to_vec();
            self.converted = match str::from_utf8(text).ok().and_then(parsed) {
                Some(time) => time
                    .display_with_offset(Offset::UTC)
                    .to_string()
                    .into_bytes(),
                None => text.to_vec(),
            };
        }
        &self.converted
    }
}

fn parsed(text: &str) -> Option<Timestamp> {
    if let Some(time) = common(text).or_else(|| since_1970(text)) {
        return Some(time);
    }
    if !text.starts_with(|letter: char| letter.is_ascii_digit()) {
        return None;
    }
    // Log4j writes a comma before the fraction.
    let text = text.replace(',', ".");
    text.parse::<Timestamp>().ok().or_else(|| {
        // A date alone stays as it is.
        let time = text.contains(':').then(|| text.parse::<DateTime>().ok());
        Some(time.flatten()?.to_zoned(TimeZone::UTC).ok()?.timestamp())
    })
}

fn common(text: &str) -> Option<Timestamp> {
    // Checked first, because most texts that come here are not times.
    let is_common = text.len() == 26 && text.as_bytes()[2] == b'/';
    let time = is_common.then(|| BrokenDownTime::parse(COMMON, text).ok());
    time.flatten()?.to_timestamp().ok()
}

/// Reads the seconds, milliseconds, microseconds or nanoseconds since 1970. A number with fewer
/// digits is not a time, because no log is from before 1973.
fn since_1970(text: &str) -> Option<Timestamp> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let is_number = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    if !(9..=19).contains(&whole.len()) || !is_number(whole) || !is_number(fraction) {
        return None;
    }
    let unit_ns = match whole.len() {
        ..12 => 1_000_000_000,
        12..15 => 1_000_000,
        15..18 => 1_000,
        18.. => 1,
    };
    let fraction: String = fraction
        .chars()
        .chain("000000000".chars())
        .take(9)
        .collect();
    let (whole, fraction): (i128, i128) = (whole.parse().ok()?, fraction.parse().ok()?);
    Timestamp::from_nanosecond(whole * unit_ns + fraction * unit_ns / 1_000_000_000).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_of_all_logs_get_one_form_that_sorts() {
        let mut times = Times::default();
        for (text, expected) in [
            ("21/Nov/2026:16:48:21 +0000", "2026-11-21T16:48:21+00:00"),
            ("01/Jan/2027:00:30:00 +0100", "2026-12-31T23:30:00+00:00"),
            ("2026-11-21 16:48:21", "2026-11-21T16:48:21+00:00"),
            ("2026-11-21T16:48:21+01:00", "2026-11-21T15:48:21+00:00"),
            ("2026-11-21 16:48:21,5", "2026-11-21T16:48:21.5+00:00"),
            ("1795279701", "2026-11-21T16:48:21+00:00"),
            ("1795279701.25", "2026-11-21T16:48:21.25+00:00"),
            ("1795279701250", "2026-11-21T16:48:21.25+00:00"),
            ("1795279701250999", "2026-11-21T16:48:21.250999+00:00"),
            ("yesterday", "yesterday"),
            ("200", "200"),
            ("", ""),
        ] {
            let found = String::from_utf8_lossy(times.convert(text.as_bytes())).into_owned();
            assert_eq!(found, expected, "{text}");
        }
    }
}
