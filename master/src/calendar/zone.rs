//! A schedule's time zone.

use jiff::Timestamp;
use jiff::fmt::strtime;
use jiff::tz::{TimeZone, TimeZoneDatabase};

use super::CalendarError;

/// A named time zone.
#[derive(Debug, Clone)]
pub struct Zone(TimeZone);

impl Zone {
    /// Returns the zone with a name like `Europe/Berlin`, or UTC.
    ///
    /// # Errors
    ///
    /// If the name is unknown.
    pub fn new(name: Option<&str>) -> Result<Self, CalendarError> {
        let Some(name) = name else {
            return Ok(Self(TimeZone::UTC));
        };
        TimeZoneDatabase::bundled()
            .get(name)
            .map(Self)
            .map_err(|_| CalendarError::Zone {
                name: name.to_owned(),
            })
    }

    #[must_use]
    pub fn time_zone(&self) -> &TimeZone {
        &self.0
    }

    /// Writes a time in this zone, by default as RFC 3339 has it.
    pub(super) fn format(&self, time_ms: u64, format: Option<&str>) -> Result<String, jiff::Error> {
        let time = Timestamp::from_millisecond(i64::try_from(time_ms).unwrap_or(i64::MAX))?
            .to_zoned_datetime(self.0.clone());
        let default = if self.0.iana_name() == Some("UTC") {
            "%FT%TZ"
        } else {
            "%FT%T%:z"
        };
        strtime::format(format.unwrap_or(default), &time)
    }
}
