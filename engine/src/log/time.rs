//! The times of logs, in one form.

use crate::scalar::{Moment, shown};

/// Whether the values of a column are converted as times. Its name decides.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TimeColumn {
    /// No value is.
    No,
    /// Dates with a time of day are, but numbers are not: `response_time` is a duration.
    Maybe,
    /// The time of the record. Numbers count from 1970.
    Yes,
}

impl TimeColumn {
    pub fn from_name(name: &str) -> Self {
        match name.to_ascii_lowercase().trim_start_matches('@') {
            "time" | "timestamp" | "ts" | "datetime" | "asctime" | "time_local"
            | "time_iso8601" => Self::Yes,
            other if other.contains("time") => Self::Maybe,
            _ => Self::No,
        }
    }
}

/// Converts times to UTC, in a form of RFC 3339 that sorts as text: `2026-11-21T16:48:21+00:00`.
/// With `Z` at their end, times with a fraction of a second would come before those without.
///
/// Caches the last conversion, because many lines of a log come within the same second.
#[derive(Debug, Default)]
pub struct Times {
    last: Vec<u8>,
    converted: Option<String>,
}

impl Times {
    /// Returns the converted time, or the text as it is if it is not a date with a time of day. A
    /// time without a zone is taken as UTC. One without a year becomes `11-21 16:48:21`, because
    /// any guess of the year would depend on when and where the file is read.
    pub fn convert<'t>(&'t mut self, text: &'t [u8]) -> &'t [u8] {
        if self.last != text {
            text.clone_into(&mut self.last);
            let time = Moment::read(text).filter(|it| it.has_clock());
            self.converted = time.map(|time| match time.has_year() {
                true => format!("{}+00:00", time.utc()),
                false => shown(time.utc()).trim_start_matches("0000-").to_owned(),
            });
        }
        self.converted.as_ref().map_or(text, String::as_bytes)
    }

    /// Returns a value of a column, which is converted if it is a time.
    #[inline]
    pub(crate) fn value<'t>(&'t mut self, column: TimeColumn, text: &'t [u8]) -> &'t [u8] {
        match column {
            TimeColumn::Yes => self.convert(text),
            TimeColumn::Maybe if text.contains(&b':') => self.convert(text),
            TimeColumn::Maybe | TimeColumn::No => text,
        }
    }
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
            ("Sun Dec 04 04:47:44 2005", "2005-12-04T04:47:44+00:00"),
            ("Jan  1 00:00:03", "01-01 00:00:03"),
            ("2026-11-21", "2026-11-21"),
            ("yesterday", "yesterday"),
            ("200", "200"),
            ("", ""),
        ] {
            let found = String::from_utf8_lossy(times.convert(text.as_bytes())).into_owned();
            assert_eq!(found, expected, "{text}");
        }
    }
}
