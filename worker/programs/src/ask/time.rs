//! Dates and times in expressions.
//!
//! A time is read as people and programs write it: `2026-11-21`, `2026-11-21T16:48:21.5+01:00`,
//! `21.11.2026`, `20261121`, `21/Nov/2026:16:48:21 +0000` as in access logs, and seconds or
//! milliseconds since 1970. Other formats need `strptime`. A time keeps the wall-clock time that it
//! was written with. If a function gets a time zone, the time is converted to that zone; a time
//! without an offset then counts as UTC.

use std::borrow::Cow;
use std::cmp::Ordering;

use jiff::Timestamp;
use jiff::civil::{Date, DateTime};
use jiff::fmt::strtime::BrokenDownTime;
use jiff::tz::{Offset, TimeZone, TimeZoneDatabase};

use super::function::Function;
use super::node::Node;

/// A unit to which times are rounded down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unit {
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

/// Returns the text that a field is ordered by. Dates and times are written in a form that sorts by
/// time, see [`time_key`]. `order-by`, `min` and `max` share this, so they agree.
pub(crate) fn sorted_text(text: &[u8]) -> Cow<'_, [u8]> {
    if sorts_by_time(text) {
        return Cow::Borrowed(text);
    }
    match time_key(text) {
        Some(key) => Cow::Owned(key.into_bytes()),
        None => Cow::Borrowed(text),
    }
}

/// Returns true for texts like `2026-11-21` and `2026-11-21 16:48:21`, which are their own
/// [`time_key`]. Most dates are written like that, and need not be parsed.
fn sorts_by_time(text: &[u8]) -> bool {
    const FORM: &[u8] = b"0000-00-00 00:00:00";
    let is_of_form = |(byte, form): (&u8, &u8)| match form {
        b'0' => byte.is_ascii_digit(),
        sign => byte == sign,
    };
    let is_whole = text.len() == FORM.len() || text.len() == b"0000-00-00".len();
    is_whole && text.iter().zip(FORM).all(is_of_form) && !text.ends_with(b" 00:00:00")
}

/// Returns a text that sorts by time, if this is a date, a time of day or both. A time without an
/// offset counts as UTC, so that all times have one order.
pub(crate) fn time_key(text: &[u8]) -> Option<String> {
    let text = text.trim_ascii();
    if let Some(moment) = Moment::written(text) {
        let time = shown(Offset::UTC.to_datetime(moment.timestamp()?));
        // A date is the same time as its midnight.
        let date = time.strip_suffix(" 00:00:00");
        return Some(date.unwrap_or(&time).to_owned());
    }
    let ((hour, minute, second, part), rest) = clock_of(text)?;
    let is_whole = rest.is_empty();
    is_whole.then(|| format!("{hour:02}:{minute:02}:{second:02}.{part:09}"))
}

/// Returns true if this begins with a date whose first number may be the day or the month:
/// `3/4/2026`.
pub(crate) fn is_ambiguous(text: &[u8]) -> bool {
    fn behind(text: &[u8]) -> Option<&[u8]> {
        leading(text, 2)?.1.strip_prefix(b"/")
    }
    let year = behind(text.trim_ascii()).and_then(behind);
    year.and_then(|year| leading(year, 4)).is_some()
}

/// A time as it was written.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Moment {
    clock: DateTime,
    offset: Option<Offset>,
}

impl Moment {
    /// Reads a written time, a date without separators, or a number of seconds or milliseconds
    /// since 1970.
    pub(crate) fn read(text: &[u8]) -> Option<Self> {
        let text = text.trim_ascii();
        Self::written(text).or_else(|| Self::counted(text))
    }

    fn counted(text: &[u8]) -> Option<Self> {
        let digits = text.iter().take_while(|it| it.is_ascii_digit()).count();
        let fraction = text[digits..].strip_prefix(b".").unwrap_or_default();
        let is_number = digits + fraction.len() + usize::from(digits < text.len()) == text.len();
        if !is_number || !fraction.iter().all(u8::is_ascii_digit) {
            return None;
        }
        if digits == 8 && text.len() == 8 {
            let date = (
                number(&text[..4])?,
                number(&text[4..6])?,
                number(&text[6..])?,
            );
            return valid(date).map(|date| Self {
                clock: date.at(0, 0, 0, 0),
                offset: None,
            });
        }
        let whole: i64 = str::from_utf8(&text[..digits]).ok()?.parse().ok()?;
        let time = match digits {
            9 | 10 => Timestamp::new(whole, nanoseconds(fraction)),
            12 | 13 => Timestamp::from_millisecond(whole),
            _ => return None,
        };
        let offset = Offset::UTC;
        Some(Self {
            clock: offset.to_datetime(time.ok()?),
            offset: Some(offset),
        })
    }

    /// Reads a written time. Returns `None` for everything else.
    #[inline]
    pub(crate) fn written(text: &[u8]) -> Option<Self> {
        let text = text.trim_ascii();
        let text = text.strip_prefix(b"[").unwrap_or(text);
        let (date, rest) = date_of(text)?;
        let date = valid(date)?;
        let Some(clock) = rest
            .get(1..)
            .filter(|_| matches!(rest[0], b'T' | b't' | b' ' | b':'))
        else {
            let is_end = matches!(rest, [] | [b'Z']);
            return is_end.then(|| Self {
                clock: date.at(0, 0, 0, 0),
                offset: None,
            });
        };
        let (time, rest) = clock_of(clock)?;
        let clock = DateTime::new(
            date.year(),
            date.month(),
            date.day(),
            time.0,
            time.1,
            // A leap second counts as second 59 of its minute.
            time.2.min(59),
            time.3,
        );
        Some(Self {
            clock: clock.ok()?,
            offset: offset_of(rest)?,
        })
    }

    fn timestamp(self) -> Option<Timestamp> {
        let offset = self.offset.unwrap_or(Offset::UTC);
        offset.to_timestamp(self.clock).ok()
    }

    /// Compares two times. Unless both have an offset, their wall-clock times are compared.
    pub(crate) fn compare(self, other: Self) -> Ordering {
        let both = self.offset.and(other.offset);
        let times = both.and_then(|_| self.timestamp().zip(other.timestamp()));
        times.map_or_else(|| self.clock.cmp(&other.clock), |(a, b)| a.cmp(&b))
    }

    /// Returns the seconds since 1970, and the fraction in nanoseconds.
    pub(super) fn since_1970(self) -> Option<(i64, i32)> {
        let time = self.timestamp()?;
        Some((time.as_second(), time.subsec_nanosecond()))
    }

    /// Returns the wall-clock time in a time zone, or as it was written if there is no zone.
    pub(super) fn clock(self, zone: Option<&TimeZone>) -> Option<DateTime> {
        match zone {
            None => Some(self.clock),
            Some(zone) => Some(zone.to_datetime(self.timestamp()?)),
        }
    }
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
            date.checked_sub(jiff::Span::new().days(days)).ok()
        }
        Unit::Months => month_first(date.month()),
        Unit::Quarters => month_first((date.month() - 1) / 3 * 3 + 1),
        Unit::Years => month_first(1),
    };
    date.map(|date| date.to_string())
}

/// Writes a time as databases do.
pub(super) fn shown(time: DateTime) -> String {
    time.to_string().replace('T', " ")
}

#[inline]
fn number(digits: &[u8]) -> Option<i32> {
    let mut number = 0;
    for digit in digits {
        if !digit.is_ascii_digit() {
            return None;
        }
        number = number * 10 + i32::from(digit - b'0');
    }
    Some(number)
}

fn nanoseconds(fraction: &[u8]) -> i32 {
    let digits = fraction.iter().copied().chain(std::iter::repeat(b'0'));
    let digits = digits.take(9);
    digits.fold(0, |sum, digit| sum * 10 + i32::from(digit - b'0'))
}

type YearMonthDay = (i32, i32, i32);
/// Hour, minute, second and nanosecond.
type ClockTime = (i8, i8, i8, i32);

/// Returns the date if there is such a day.
fn valid((year, month, day): YearMonthDay) -> Option<Date> {
    let date = Date::new(
        i16::try_from(year).ok()?,
        i8::try_from(month).ok()?,
        i8::try_from(day).ok()?,
    );
    date.ok()
}

/// Reads the date at the beginning of a text: `2026-11-21`, `21.11.2026` or `21/Nov/2026`. Months
/// and days may have one digit.
#[inline]
fn date_of(text: &[u8]) -> Option<(YearMonthDay, &[u8])> {
    const SHORTEST: &[u8] = b"1.1.2026";
    if text.len() < SHORTEST.len() || !text[0].is_ascii_digit() {
        return None;
    }
    let (first, behind) = leading(text, 4)?;
    let (separator, rest) = behind.split_first()?;
    if text.len() - behind.len() == 4 {
        if !matches!(separator, b'-' | b'/') {
            return None;
        }
        let (month, rest) = leading(rest, 2)?;
        let (day, rest) = leading(rest.strip_prefix(&[*separator])?, 2)?;
        return Some(((first, month, day), rest));
    }
    // A numeric month may follow the day only after a point. In `3/4/2026`, either number could be
    // the day.
    let (month, rest) = match separator {
        b'.' => leading(rest, 2)?,
        b'/' | b'-' | b' ' => month_of(rest)?,
        _ => return None,
    };
    let rest = rest.strip_prefix(&[*separator])?;
    let (year, rest) = rest.split_at_checked(4)?;
    Some(((number(year)?, month, first), rest))
}

/// Reads the number at the beginning of a text, with at most this many digits.
#[inline]
fn leading(text: &[u8], digits_max: usize) -> Option<(i32, &[u8])> {
    let digits = text.iter().take(digits_max);
    let digits = digits.take_while(|it| it.is_ascii_digit()).count();
    match text.split_at(digits) {
        ([], _) => None,
        (digits, rest) => Some((number(digits)?, rest)),
    }
}

/// Reads the English name of a month: `Nov`.
#[inline]
fn month_of(text: &[u8]) -> Option<(i32, &[u8])> {
    const MONTHS: &[u8; 36] = b"JanFebMarAprMayJunJulAugSepOctNovDec";
    let (name, rest) = text.split_at_checked(3)?;
    let (months, _) = MONTHS.as_chunks::<3>();
    let month = months
        .iter()
        .position(|known| known.eq_ignore_ascii_case(name))?;
    Some((i32::try_from(month + 1).ok()?, rest))
}

/// Reads `16:48`, `16:48:21` or `16:48:21.5`. The hour may have one digit.
#[inline]
fn clock_of(text: &[u8]) -> Option<(ClockTime, &[u8])> {
    let two = |text: &[u8]| i8::try_from(number(text.get(..2)?)?).ok();
    let (hour, rest) = leading(text, 2)?;
    let hour = i8::try_from(hour).ok()?;
    let rest = rest.strip_prefix(b":")?;
    let minute = two(rest)?;
    let Some(seconds) = rest[2..].strip_prefix(b":") else {
        return Some(((hour, minute, 0, 0), &rest[2..]));
    };
    let (second, mut rest) = (two(seconds)?, &seconds[2..]);
    let mut part = 0;
    if let [b'.' | b',', fraction @ ..] = rest {
        let digits = fraction.iter().take_while(|it| it.is_ascii_digit()).count();
        part = nanoseconds(&fraction[..digits]);
        rest = &fraction[digits..];
    }
    Some(((hour, minute, second, part), rest))
}

/// Reads what follows a time of day: nothing, `Z`, or an offset such as `+01:00`, `+0100` or `+01`.
/// Returns `None` for anything else.
#[inline]
fn offset_of(text: &[u8]) -> Option<Option<Offset>> {
    let text = text.trim_ascii();
    let text = text.strip_suffix(b"]").unwrap_or(text);
    let (sign, digits) = match text {
        [] => return Some(None),
        b"Z" | b"z" | b"UTC" | b"GMT" | b"+0000" => return Some(Some(Offset::UTC)),
        [b'+', digits @ ..] => (1, digits),
        [b'-', digits @ ..] => (-1, digits),
        _ => return None,
    };
    let (hours, minutes) = match digits.len() {
        2 => (digits, &b"00"[..]),
        4 => digits.split_at(2),
        5 if digits[2] == b':' => (&digits[..2], &digits[3..]),
        _ => return None,
    };
    let seconds = number(hours)? * 3600 + number(minutes)? * 60;
    Offset::from_seconds(sign * seconds).ok().map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_as_people_and_logs_write_them() {
        for (text, clock, seconds) in [
            ("2026-11-21", "2026-11-21 00:00:00", 1_795_219_200),
            ("2026/11/21 16:48", "2026-11-21 16:48:00", 1_795_279_680),
            ("2026-11-21T16:48:21Z", "2026-11-21 16:48:21", 1_795_279_701),
            (
                "2026-11-21 16:48:21.5+01:00",
                "2026-11-21 16:48:21.5",
                1_795_276_101,
            ),
            (
                "[21/Nov/2026:16:48:21 -0130]",
                "2026-11-21 16:48:21",
                1_795_285_101,
            ),
            ("21.11.2026 8:05", "2026-11-21 08:05:00", 1_795_248_300),
            ("1.2.2026", "2026-02-01 00:00:00", 1_769_904_000),
            ("2026-2-1", "2026-02-01 00:00:00", 1_769_904_000),
            ("1-Feb-2026", "2026-02-01 00:00:00", 1_769_904_000),
            ("20260201", "2026-02-01 00:00:00", 1_769_904_000),
            ("1795279701.25", "2026-11-21 16:48:21.25", 1_795_279_701),
            ("1795279701000", "2026-11-21 16:48:21", 1_795_279_701),
        ] {
            let moment = Moment::read(text.as_bytes()).expect(text);
            assert_eq!(moment.clock(None).map(shown).as_deref(), Some(clock));
            assert_eq!(moment.since_1970().map(|it| it.0), Some(seconds), "{text}");
        }
        for text in [
            "",
            "12",
            "2026-13-01",
            "2026-11-21 25:00",
            "21-11-2026",
            "2026-11-21x",
            "3/4/2026",
            "21.11.26",
            "10.10.10.2026",
            "20261301",
        ] {
            assert!(Moment::read(text.as_bytes()).is_none(), "{text}");
        }
    }

    #[test]
    fn times_are_sorted_by_their_instant_and_other_texts_as_they_are() {
        for (text, expected) in [
            ("21/Nov/2026:16:48:21 +0100", "2026-11-21 15:48:21"),
            ("2026-11-21T16:48:21+01:00", "2026-11-21 15:48:21"),
            ("2026-11-21T16:48:21", "2026-11-21 16:48:21"),
            ("2026-11-21 16:48:21", "2026-11-21 16:48:21"),
            ("2026-11-21 00:00:00", "2026-11-21"),
            ("2026-11-21", "2026-11-21"),
            ("21.11.2026", "2026-11-21"),
            ("8:05", "08:05:00.000000000"),
            ("2026-11-21x", "2026-11-21x"),
            ("Oslo", "Oslo"),
        ] {
            let sorted = sorted_text(text.as_bytes());
            assert_eq!(&*sorted, expected.as_bytes(), "{text}");
        }
    }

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
