//! The due times of a cron line in a zone.
//!
//! croner finds local times, and this module gives each one instant. A time that a change of the
//! clock skips is due at the end of the gap, and a doubled one at its first occurrence. So in
//! Berlin `30 2 * * *` is due at 03:00 on the last Sunday of March, and once on that of October.

use chrono::{DateTime, NaiveDate, NaiveDateTime};
use croner::Cron;
use jiff::Timestamp;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use vivat_core::schedules::{Calendar, Syntax};

use super::{CalendarError, Zone};

/// One field of a cron line.
struct Field {
    name: &'static str,
    /// Its values, in words.
    range: &'static str,
    count: u32,
    /// Where a step without an end stops.
    last: u32,
}

#[rustfmt::skip]
const FIELDS: [Field; 6] = [
    Field { name: "second", range: "0 to 59", count: 60, last: 59 },
    Field { name: "minute", range: "0 to 59", count: 60, last: 59 },
    Field { name: "hour", range: "0 to 23", count: 24, last: 23 },
    Field { name: "day of month", range: "1 to 31", count: 31, last: 31 },
    Field { name: "month", range: "1 to 12, jan to dec", count: 12, last: 12 },
    Field { name: "day of week", range: "0 to 7, sun to sat", count: 7, last: 6 },
];
/// The positions of the two fields of days. If both name days, either may match.
const DAY_FIELDS: [usize; 2] = [3, 5];

/// A cron line that fires, with its zone. Times are in milliseconds since 1970.
#[derive(Debug, Clone)]
pub struct CronLine {
    cron: Cron,
    zone: TimeZone,
}

impl CronLine {
    /// Reads five fields, six with seconds first, or a word like `@daily`.
    ///
    /// # Errors
    ///
    /// If the line is wrong or never fires. The error names the field.
    pub fn new(line: &str, zone: &Zone, syntax: Syntax) -> Result<Self, CalendarError> {
        let line = line.trim().to_owned();
        let spelled = if line.starts_with('@') {
            line.clone()
        } else {
            checked_fields(&line, syntax)?.join(" ")
        };
        let Ok(cron) = spelled.parse::<Cron>() else {
            return Err(CalendarError::Fields { line });
        };
        // croner searches up to its last year. A century has every date on every day of the week.
        let start =
            NaiveDate::from_ymd_opt(croner::YEAR_UPPER_LIMIT - 100, 1, 1).unwrap_or_default();
        if cron
            .find_next_occurrence(&NaiveDateTime::from(start), true)
            .is_err()
        {
            return Err(CalendarError::NeverFires { line });
        }
        let zone = zone.time_zone().clone();
        Ok(Self { cron, zone })
    }

    /// Returns the first due time after a time.
    #[must_use]
    pub fn after(&self, time_ms: u64) -> Option<u64> {
        let time = whole_second(time_ms)?;
        let mut local = local_time(time, self.zone.to_offset(time))?;
        // This repeats only within a change of the clock.
        loop {
            local = self.cron.find_next_occurrence(&local, false).ok()?;
            let due_ms = self.instant_ms(local)?;
            if due_ms > time_ms {
                return Some(due_ms);
            }
        }
    }

    /// Returns the last due time before a time.
    #[must_use]
    pub fn before(&self, time_ms: u64) -> Option<u64> {
        let time = whole_second(time_ms.saturating_add(999))?;
        // While an hour is repeated, its later local times have been due already.
        let offset = match self
            .zone
            .to_ambiguous_timestamp(self.zone.to_datetime(time))
            .offset()
        {
            AmbiguousOffset::Unambiguous { offset } => offset,
            AmbiguousOffset::Fold { before, .. } | AmbiguousOffset::Gap { before, .. } => before,
        };
        let mut local = local_time(time, offset)?;
        loop {
            local = self.cron.find_previous_occurrence(&local, false).ok()?;
            let due_ms = self.instant_ms(local)?;
            if due_ms < time_ms {
                return Some(due_ms);
            }
        }
    }

    fn instant_ms(&self, local: NaiveDateTime) -> Option<u64> {
        let as_utc = Timestamp::from_second(local.and_utc().timestamp()).ok()?;
        let ambiguous = self
            .zone
            .to_ambiguous_timestamp(Offset::UTC.to_datetime(as_utc));
        let is_skipped = matches!(ambiguous.offset(), AmbiguousOffset::Gap { .. });
        let mut instant = ambiguous.earlier().ok()?;
        if is_skipped {
            instant = self.zone.following(instant).next()?.timestamp();
        }
        u64::try_from(instant.as_millisecond()).ok()
    }
}

impl Calendar for CronLine {
    fn after(&self, time_ms: u64) -> Option<u64> {
        Self::after(self, time_ms)
    }

    fn before(&self, time_ms: u64) -> Option<u64> {
        Self::before(self, time_ms)
    }
}

/// Returns true if release 0.6.0 runs a line every day, and later ones only on the days it names.
pub(super) fn has_other_days_in_0_6(line: &str) -> bool {
    let has_both = |syntax| {
        let fields = checked_fields(line, syntax).ok()?;
        let is_any =
            |position: usize| matches!(fields[position].split(',').next(), Some("*" | "?"));
        Some(DAY_FIELDS.into_iter().filter(|day| !is_any(*day)).count())
    };
    (has_both(Syntax::V0_6), has_both(Syntax::V0_7)) == (Some(2), Some(1))
}

/// Spells a field so that croner reads it as Kubernetes does: `5/20` runs from 5 to the end, and
/// `*/1` names no days.
fn as_in_kubernetes(value: &str, field: &Field) -> String {
    let items = value.split(',').map(|item| match item.split_once('/') {
        Some(("*" | "?", "1")) => "*".to_owned(),
        Some((start, step)) if !start.is_empty() && !start.contains(['*', '?', '-']) => {
            format!("{start}-{}/{step}", field.last)
        }
        Some(_) | None => item.to_owned(),
    });
    // croner looks for a star only in the first item.
    let mut items = Vec::from_iter(items);
    items.sort_by_key(|item| item != "*");
    items.join(",")
}

/// Returns all six fields. Parses each among wildcards, because the errors of croner name none.
fn checked_fields(line: &str, syntax: Syntax) -> Result<Vec<String>, CalendarError> {
    let mut values: Vec<&str> = line.split_whitespace().collect();
    if values.len() == FIELDS.len() - 1 {
        values.insert(0, "0");
    }
    if values.len() != FIELDS.len() {
        let line = line.to_owned();
        return Err(CalendarError::Fields { line });
    }
    let mut fields = Vec::new();
    for (position, (field, value)) in FIELDS.iter().zip(values).enumerate() {
        let spelled = match syntax {
            Syntax::V0_6 => value.to_owned(),
            Syntax::V0_7 => as_in_kubernetes(value, field),
        };
        let mut alone = ["*"; FIELDS.len()];
        alone[position] = &spelled;
        // `*/90` looks like every 90 minutes, but would fire every hour.
        let has_long_step = value
            .split(',')
            .filter_map(|item| item.split_once('/')?.1.parse::<u32>().ok())
            .any(|step| step > field.count);
        let has_empty_item = value.split(',').any(str::is_empty);
        if has_long_step
            || has_empty_item
            || value != "*" && alone.join(" ").parse::<Cron>().is_err()
        {
            return Err(CalendarError::Field {
                line: line.to_owned(),
                field: field.name,
                value: value.to_owned(),
                range: field.range,
            });
        }
        fields.push(spelled);
    }
    Ok(fields)
}

fn whole_second(time_ms: u64) -> Option<Timestamp> {
    Timestamp::from_second(i64::try_from(time_ms / 1_000).ok()?).ok()
}

fn local_time(time: Timestamp, offset: Offset) -> Option<NaiveDateTime> {
    let seconds = time.as_second() + i64::from(offset.seconds());
    Some(DateTime::from_timestamp(seconds, 0)?.naive_utc())
}
