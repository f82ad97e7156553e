//! Dates and times in expressions.
//!
//! [`Moment`] reads the usual forms, and others need `strptime`. If a function gets a time zone,
//! the time is converted to that zone; a time without an offset then counts as UTC.

use jiff::Timestamp;
use jiff::civil::{Date, DateTime};
use jiff::fmt::strtime::BrokenDownTime;
use jiff::tz::TimeZoneDatabase;
pub(crate) use vivat_engine::scalar::{Moment, is_ambiguous, shown, sorted_text, time_key};

use super::function::Function;
use super::node::Node;

/// A unit to which times are rounded down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unit {
    Seconds(i64),
    Days,
    Weeks,
    Months,
    Quarters,
    Years,
}

const DAY_SECONDS: i64 = 24 * 60 * 60;

impl Unit {
    /// Parses a unit, such as `hour` or `15 minutes`.
    fn parse(text: &str) -> Option<Self> {
        let text = text.trim().to_ascii_lowercase();
        let digits = text.find(|it: char| !it.is_ascii_digit())?;
        let count = match &text[..digits] {
            "" => 1,
            digits => digits.parse::<i64>().ok()?,
        };
        let word = text[digits..].trim();
        let seconds = match word.strip_suffix('s').unwrap_or(word) {
            "second" => 1,
            "minute" => 60,
            "hour" => 60 * 60,
            "day" if count == 1 => return Some(Self::Days),
            "week" if count == 1 => return Some(Self::Weeks),
            "month" if count == 1 => return Some(Self::Months),
            "quarter" if count == 1 => return Some(Self::Quarters),
            "year" if count == 1 => return Some(Self::Years),
            _ => return None,
        };
        // The unit must divide a day evenly, so that its steps are the same on all days.
        let seconds = count.checked_mul(seconds).filter(|it| *it > 0)?;
        (DAY_SECONDS % seconds == 0).then_some(Self::Seconds(seconds))
    }
}

impl Function {
    /// Returns true if it has no value for a time without a year, as syslog writes it.
    pub(super) fn needs_year(self) -> bool {
        matches!(self, Self::Year | Self::Week | Self::Weekday)
    }
}

/// Converts constant arguments of functions of time: the names of units and of time zones.
pub(super) fn prepare(function: Function, arguments: &mut [Node]) -> Result<(), String> {
    if function == Function::Strptime {
        return check_form(&arguments[1]);
    }
    let zone_at = match function {
        Function::Year
        | Function::Quarter
        | Function::Month
        | Function::Week
        | Function::Day
        | Function::Weekday
        | Function::Hour
        | Function::Minute
        | Function::Second
        | Function::Date
        | Function::Time => 1,
        Function::Truncate => 2,
        _ => return Ok(()),
    };
    if function == Function::Truncate {
        let unit = match &arguments[0] {
            Node::Text(unit) => Unit::parse(&String::from_utf8_lossy(unit)),
            _ => None,
        };
        let unit = unit.ok_or(
            "`date_trunc` takes a unit first: 'second', 'minute', '15 minutes', 'hour', 'day', \
             'week', 'month', 'quarter' or 'year'",
        )?;
        arguments[0] = Node::Unit(unit);
    }
    let Some(argument) = arguments.get_mut(zone_at) else {
        return Ok(());
    };
    let Node::Text(name) = argument else {
        return Err("a time zone is a name in single quotes: 'Europe/Berlin'".to_owned());
    };
    let name = String::from_utf8_lossy(name).into_owned();
    // The bundled database is the same on every worker, unlike the system's database.
    let zone = TimeZoneDatabase::bundled().get(&name);
    let zone = zone.map_err(|_| {
        format!("there is no time zone `{name}`; names are like 'Europe/Berlin' or 'UTC'")
    })?;
    *argument = Node::Zone(zone);
    Ok(())
}

/// Checks that a time format is constant and includes day, month and year.
fn check_form(form: &Node) -> Result<(), String> {
    let is_whole = |form: &[u8]| {
        let written = BrokenDownTime::from(Timestamp::UNIX_EPOCH).to_string(form);
        written.is_ok_and(|written| of_form(written.as_bytes(), form).is_some())
    };
    match form {
        Node::Text(form) if is_whole(form) => Ok(()),
        _ => Err(
            "`strptime` needs a format with day, month and year: '%m/%d/%Y', '%d/%m/%y' or \
             '%m/%d/%Y %I:%M %p'"
                .to_owned(),
        ),
    }
}

/// Reads a time in a form such as `%m/%d/%Y`, and writes it as databases do.
pub(super) fn of_form(text: &[u8], form: &[u8]) -> Option<String> {
    let parts = BrokenDownTime::parse(form, text.trim_ascii()).ok()?;
    let clock = parts.to_datetime().ok()?;
    if parts.hour().is_none() {
        return Some(clock.date().to_string());
    }
    let offset = parts.offset().map(|offset| offset.to_string());
    Some(shown(clock) + &offset.unwrap_or_default())
}

/// Rounds a time down, and writes it. Days and larger units have no time of day.
pub(super) fn truncated(time: DateTime, unit: Unit) -> Option<String> {
    let date = time.date();
    let month_first = |month: i8| Date::new(date.year(), month, 1).ok();
    let date = match unit {
        Unit::Seconds(step) => {
            let second = i64::from(time.hour()) * 3600
                + i64::from(time.minute()) * 60
                + i64::from(time.second());
            let second = second - second % step;
            let (hour, minute) = (second / 3600, second / 60 % 60);
            return Some(format!("{date} {hour:02}:{minute:02}:{:02}", second % 60));
        }
        Unit::Days => Some(date),
        Unit::Weeks => {
            let days = i64::from(date.weekday().to_monday_zero_offset());
            let monday = date.checked_sub(jiff::Span::new().days(days)).ok();
            // Without a year, the weekday is unknown.
            monday.filter(|_| date.year() != 0)
        }
        Unit::Months => month_first(date.month()),
        Unit::Quarters => month_first((date.month() - 1) / 3 * 3 + 1),
        Unit::Years => month_first(1),
    };
    date.map(|date| date.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_in_other_forms_are_read_if_the_form_is_named() {
        for (form, text, expected) in [
            ("%m/%d/%Y", "1/5/2026", Some("2026-01-05")),
            ("%d/%m/%y", " 05/01/26 ", Some("2026-01-05")),
            (
                "%m/%d/%Y %I:%M %p",
                "12/24/2025 8:05 PM",
                Some("2025-12-24 20:05:00"),
            ),
            (
                "%d %b %Y %H:%M %z",
                "5 Jan 2026 08:00 +0100",
                Some("2026-01-05 08:00:00+01"),
            ),
            ("%m/%d/%Y", "13/5/2026", None),
            ("%m/%d/%Y", "1/5/2026 x", None),
        ] {
            assert_eq!(check_form(&Node::Text(form.into())), Ok(()), "{form}");
            let found = of_form(text.as_bytes(), form.as_bytes());
            assert_eq!(found.as_deref(), expected, "{text}");
        }
        for form in ["%m/%Y", "DD/MM/YYYY", "%H:%M", "%"] {
            assert!(check_form(&Node::Text(form.into())).is_err(), "{form}");
        }
        assert!(check_form(&Node::Column(0)).is_err());
    }

    #[test]
    fn times_are_rounded_down_to_units_that_divide_days() {
        let moment = Moment::read(b"2026-11-21 16:48:21").expect("it is a time");
        let clock = moment.clock(None).expect("it has a clock");
        for (unit, expected) in [
            ("15 minutes", "2026-11-21 16:45:00"),
            ("hour", "2026-11-21 16:00:00"),
            ("day", "2026-11-21"),
            ("week", "2026-11-16"),
            ("month", "2026-11-01"),
            ("quarter", "2026-10-01"),
            ("year", "2026-01-01"),
        ] {
            let unit = Unit::parse(unit).expect("it is a unit");
            assert_eq!(truncated(clock, unit).as_deref(), Some(expected));
        }
        for unit in ["7 minutes", "2 days", "fortnight", "0 hours", "15"] {
            assert_eq!(Unit::parse(unit), None, "{unit}");
        }
    }
}
