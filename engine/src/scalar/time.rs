//! Reads dates and times as people and programs write them.
//!
//! A date is `2026-11-21`, `21.11.2026`, `21/Nov/2026` or `Sat, November 21st, 2026`. A time of day
//! may follow, with AM or PM and an offset. Forms in which day and month could be swapped are not
//! read. A time keeps the wall-clock time that it was written with.

use std::borrow::Cow;
use std::ops::RangeInclusive;

use jiff::civil::{Date, DateTime, Time};
use jiff::tz::{Offset, TimeZone};
use jiff::{SignedDuration, Timestamp};

use super::number::{Numeral, leading_digits, whole};

/// The English names of months.
pub const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
/// The English names of days.
pub const WEEKDAYS: [&str; 7] = [
    "monday",
    "tuesday",
    "wednesday",
    "thursday",
    "friday",
    "saturday",
    "sunday",
];
const EPOCH: Date = Date::constant(1970, 1, 1);
/// Stands in for a year that is not written. It has a 29 February.
const NO_YEAR: u8 = 0;

/// A date, or a date and a time of day, as it was written.
#[derive(Debug, Clone, Copy)]
pub struct Moment {
    clock: DateTime,
    offset: Option<Offset>,
    has_clock: bool,
}

impl Moment {
    /// Reads what can only be a date or a time. Returns `None` for everything else.
    #[inline]
    #[must_use]
    pub fn written(text: &[u8]) -> Option<Self> {
        // Most texts are too short, or plain dates.
        let plain = match text.len() {
            ..8 => return None,
            10 => Self::iso(text),
            _ => None,
        };
        plain.or_else(|| Self::parse(text).filter(|moment| moment.has_year()))
    }

    /// Reads a text where a time is expected. That may also be a time without a year, as in syslog,
    /// digits like `20261121` and `202611211648`, or seconds to nanoseconds since 1970.
    #[must_use]
    pub fn read(text: &[u8]) -> Option<Self> {
        let moment = Self::iso(text).or_else(|| Self::parse(text));
        moment.or_else(|| Self::counted(text.trim_ascii()))
    }

    /// Reads only the forms of ISO 8601 that databases write.
    #[inline]
    #[must_use]
    pub fn iso(text: &[u8]) -> Option<Self> {
        let [year @ .., b'-', m1, m2, b'-', d1, d2] = text.first_chunk::<10>()? else {
            return None;
        };
        let date = (whole(year)?, whole(&[*m1, *m2])?, whole(&[*d1, *d2])?);
        match &text[10..] {
            [] => Self::new(date, None, None),
            [b'T' | b' ', rest @ ..] if let Some((clock, offset)) = full_clock(rest) => {
                Self::new(date, Some(clock), offset)
            }
            [b'T' | b' ', clock @ ..] if is_iso_clock(clock) => Self::parse(text),
            _ => None,
        }
    }

    #[inline]
    fn new(date: (u32, u32, u32), clock: Option<Clock>, offset: Option<Offset>) -> Option<Self> {
        let (month, day) = (date.1.try_into().ok()?, date.2.try_into().ok()?);
        let date = Date::new(date.0.try_into().ok()?, month, day).ok()?;
        Some(Self {
            clock: date.to_datetime(clock.map_or(Some(Time::MIN), valid)?),
            offset,
            has_clock: clock.is_some(),
        })
    }

    fn parse(text: &[u8]) -> Option<Self> {
        let text = text.trim_ascii();
        let text = text.strip_prefix(b"[").unwrap_or(text);
        let mut rest = Cursor(text.strip_suffix(b"]").unwrap_or(text));
        let is_compact = leading_digits(text).0.len() == 8;
        let (year, month, day) = rest.date()?;
        if matches!(rest.0, [] | [b'Z']) {
            // Alone, `20261121` is a number and `2026.11.21` a version.
            let is_date =
                !is_compact && !matches!(leading_digits(text), ([_, _, _, _], [b'.', ..]));
            return Self::new((year.filter(|_| is_date)?, month, day), None, None);
        }
        if rest.sign(b"Tt:_").is_none() {
            rest.gap(b",")?;
            rest.word(&["at "]);
        }
        let clock = rest.attempt(Cursor::clock);
        let clock = clock.or_else(|| rest.compact_clock().filter(|_| is_compact))?;
        let offset = rest.attempt(Cursor::offset);
        // C's `ctime` writes the year last.
        let year = year.or_else(|| rest.attempt(Cursor::year));
        let date = (year.unwrap_or(NO_YEAR.into()), month, day);
        Self::new(date, Some(clock), offset).filter(|_| rest.0.is_empty())
    }

    fn counted(text: &[u8]) -> Option<Self> {
        let number = Numeral::parse(text).filter(|it| it.exponent.is_none())?;
        let digits = text[0].is_ascii_digit().then_some(number.whole.len())?;
        let compact = || {
            let mut rest = Cursor(text);
            let date = (
                rest.number(4..=4)?,
                rest.number(2..=2)?,
                rest.number(2..=2)?,
            );
            let clock = rest.attempt(Cursor::compact_clock);
            // As milliseconds, twelve digits that begin with such a year would be in 1976.
            let is_likely = clock.is_none() || (1900..2200).contains(&date.0);
            Self::new(date, clock, None).filter(|_| is_likely && rest.0.is_empty())
        };
        if let Some(moment) = matches!(digits, 8 | 12 | 14).then(compact).flatten() {
            return Some(moment);
        }
        let unit_ns = match digits {
            9 | 10 => 1_000_000_000,
            12 | 13 => 1_000_000,
            15 | 16 => 1_000,
            18 | 19 => 1,
            _ => return None,
        };
        let units = Numeral {
            part: &[],
            ..number
        }
        .units()?;
        let part_ns = i128::from(nanoseconds(number.part)) * unit_ns / 1_000_000_000;
        let time = Timestamp::from_nanosecond(units * unit_ns + part_ns).ok()?;
        Some(Self {
            clock: Offset::UTC.to_datetime(time),
            offset: Some(Offset::UTC),
            has_clock: true,
        })
    }

    /// Returns false if the year is unknown. It then counts as 0.
    #[inline]
    #[must_use]
    pub fn has_year(self) -> bool {
        self.clock.year() != i16::from(NO_YEAR)
    }

    /// Returns true if it has a time of day.
    #[inline]
    #[must_use]
    pub fn has_clock(self) -> bool {
        self.has_clock
    }

    /// Returns true if it has an offset from UTC.
    #[inline]
    #[must_use]
    pub fn has_offset(self) -> bool {
        self.offset.is_some()
    }

    /// Returns the time in UTC. A time without an offset counts as UTC. This is not a `Timestamp`,
    /// because those end before 9999-12-31.
    #[inline]
    #[must_use]
    pub fn utc(self) -> DateTime {
        match self.offset {
            None | Some(Offset::UTC) => self.clock,
            Some(offset) => self
                .clock
                .saturating_sub(offset.duration_since(Offset::UTC)),
        }
    }

    /// Returns the time that has passed since 1970 began.
    #[inline]
    #[must_use]
    pub fn elapsed(self) -> SignedDuration {
        match self.has_clock {
            true => self.utc().duration_since(EPOCH.into()),
            false => self.clock.date().duration_since(EPOCH),
        }
    }

    /// Returns the microseconds since 1970, unless it has a finer fraction.
    #[inline]
    #[must_use]
    pub fn microseconds(self) -> Option<i64> {
        let time = self.elapsed();
        (time.subsec_nanos() % 1_000 == 0)
            .then(|| time.as_secs() * 1_000_000 + i64::from(time.subsec_micros()))
    }

    /// Returns the seconds since 1970 and the fraction in nanoseconds, if the year is known.
    #[must_use]
    pub fn since_1970(self) -> Option<(i64, i32)> {
        let time = self.has_year().then(|| self.elapsed())?;
        Some((time.as_secs(), time.subsec_nanos()))
    }

    /// Returns the wall-clock time in a time zone, or as it was written if there is no zone.
    /// Returns `None` if the year is unknown, because the zone's offset depends on it.
    #[inline]
    #[must_use]
    pub fn clock(self, zone: Option<&TimeZone>) -> Option<DateTime> {
        let Some(zone) = zone else {
            return Some(self.clock);
        };
        let utc = self.has_year().then(|| self.utc())?;
        let offset = zone.to_offset(Offset::UTC.to_timestamp(utc).unwrap_or(Timestamp::MAX));
        Some(utc.saturating_add(offset.duration_since(Offset::UTC)))
    }
}

/// Writes a time as databases do.
#[must_use]
pub fn shown(time: DateTime) -> String {
    time.to_string().replace('T', " ")
}

/// Returns the text that a field is ordered by. Dates and times are written in a form that sorts by
/// time, see [`time_key`]. `order-by`, `min` and `max` share this, so they agree.
#[inline]
#[must_use]
pub fn sorted_text(text: &[u8]) -> Cow<'_, [u8]> {
    // Most dates are their own key but for a letter, and need not be parsed.
    const FORM: &[u8] = b"0000-00-00 00:00:00";
    const DATE_BYTES: usize = b"0000-00-00".len();
    let is_of_form = |(byte, form): (&u8, &u8)| match form {
        b'0' => byte.is_ascii_digit(),
        b' ' => matches!(byte, b' ' | b'T'),
        sign => byte == sign,
    };
    let is_whole = matches!(text.get(FORM.len()..), Some(b"" | b"Z")) || text.len() == DATE_BYTES;
    if is_whole && text.iter().zip(FORM).all(is_of_form) {
        return match text.split_at(DATE_BYTES) {
            (_, []) => Cow::Borrowed(text),
            (date, rest) if rest[1..].starts_with(b"00:00:00") => Cow::Owned(date.to_vec()),
            (_, [b' ', .., b'0'..=b'9']) => Cow::Borrowed(text),
            (date, _) => Cow::Owned([date, b" ", &text[DATE_BYTES + 1..FORM.len()]].concat()),
        };
    }
    time_key(text).map_or(Cow::Borrowed(text), |key| Cow::Owned(key.into_bytes()))
}

/// Returns a text that sorts by time, if this is a date, a time of day or both. A time without an
/// offset counts as UTC, so that all times have one order.
#[must_use]
pub fn time_key(text: &[u8]) -> Option<String> {
    if let Some(moment) = Moment::parse(text) {
        let time = shown(moment.utc());
        // A date is the same time as its midnight.
        return Some(time.strip_suffix(" 00:00:00").unwrap_or(&time).to_owned());
    }
    let mut rest = Cursor(text.trim_ascii());
    let (hour, minute, second, part) = rest.clock().filter(|_| rest.0.is_empty())?;
    Some(format!("{hour:02}:{minute:02}:{second:02}.{part:09}"))
}

/// Reads a time of day in the form of ISO 8601, and returns the time since midnight.
#[must_use]
pub fn time_of_day(text: &[u8]) -> Option<SignedDuration> {
    let mut rest = Cursor(text);
    let clock = rest
        .clock()
        .filter(|_| rest.0.is_empty() && is_iso_clock(text))?;
    Some(valid(clock)?.duration_since(Time::MIN))
}

/// Returns true if this begins with a date whose first number may be the day or the month:
/// `3/4/2026`.
#[inline]
#[must_use]
pub fn is_ambiguous(text: &[u8]) -> bool {
    let mut rest = Cursor(text.trim_ascii());
    let mut part = || rest.number(1..=2).and_then(|_| rest.sign(b"/")).is_some();
    part() && part() && rest.number(1..=4).is_some()
}

#[inline]
fn is_iso_clock(text: &[u8]) -> bool {
    let is_of_clock = |byte: &u8| byte.is_ascii_digit() || b":.,+-Z ".contains(byte);
    text.get(2) == Some(&b':') && text.iter().all(is_of_clock)
}

/// Reads `16:48:21`, perhaps with a fraction and a `Z`. Most times have this form, whose digits
/// need not be searched for.
#[inline]
fn full_clock(text: &[u8]) -> Option<(Clock, Option<Offset>)> {
    let (&[h1, h2, b':', m1, m2, b':', s1, s2], rest) = text.split_first_chunk::<8>()? else {
        return None;
    };
    let mut rest = Cursor(rest);
    let (hour, minute, second) = (whole(&[h1, h2])?, whole(&[m1, m2])?, whole(&[s1, s2])?);
    let clock = (hour, minute, second, rest.fraction());
    match rest.0 {
        [] => Some((clock, None)),
        [b'Z'] => Some((clock, Some(Offset::UTC))),
        _ => None,
    }
}

/// Hour, minute, second and nanosecond.
type Clock = (u32, u32, u32, i32);

/// Returns the time if a day has it. A leap second counts as second 59 of its minute.
#[inline]
fn valid((hour, minute, second, part): Clock) -> Option<Time> {
    let small = |number: u32| i8::try_from(number).ok();
    Time::new(small(hour)?, small(minute)?, small(second.min(59))?, part).ok()
}

fn nanoseconds(fraction: &[u8]) -> i32 {
    let digits = fraction.iter().chain(&[b'0'; 9]).take(9);
    digits.fold(0, |sum, digit| sum * 10 + i32::from(digit - b'0'))
}

/// The text that is still to be read. A method that reads one token takes nothing if it fails.
#[derive(Clone, Copy)]
struct Cursor<'t>(&'t [u8]);

impl Cursor<'_> {
    /// Reads several tokens, or none of them.
    #[inline]
    fn attempt<T>(&mut self, read: impl FnOnce(&mut Self) -> Option<T>) -> Option<T> {
        let mut ahead = *self;
        read(&mut ahead).inspect(|_| *self = ahead)
    }

    #[inline]
    fn number(&mut self, digits: RangeInclusive<usize>) -> Option<u32> {
        let (found, _) = leading_digits(&self.0[..self.0.len().min(*digits.end())]);
        let number = whole(found).filter(|_| found.len() >= *digits.start())?;
        self.0 = &self.0[found.len()..];
        Some(number)
    }

    #[inline]
    fn sign(&mut self, signs: &[u8]) -> Option<u8> {
        let (sign, rest) = self.0.split_first()?;
        signs
            .iter()
            .find(|it| *it == sign)
            .inspect(|_| self.0 = rest)
            .copied()
    }

    /// Reads one of these signs, blanks, or both.
    #[inline]
    fn gap(&mut self, signs: &[u8]) -> Option<()> {
        let before = self.0.len();
        self.sign(signs);
        self.0 = self.0.trim_ascii_start();
        (self.0.len() < before).then_some(())
    }

    /// Reads one of these words after any blanks, in any case, and returns its index.
    #[inline]
    fn word(&mut self, words: &[&str]) -> Option<usize> {
        let text = self.0.trim_ascii_start();
        let index = words.iter().position(|word| {
            let found = text.get(..word.len());
            found.is_some_and(|found| found.eq_ignore_ascii_case(word.as_bytes()))
        })?;
        self.0 = &text[words[index].len()..];
        Some(index)
    }

    /// Reads an English name, or three or more of its letters. Returns its number, from 1.
    #[inline]
    fn name(&mut self, names: &[&str]) -> Option<u32> {
        let end = self
            .0
            .iter()
            .take(10)
            .position(|it| !it.is_ascii_alphabetic())?;
        let (word, rest) = self.0.split_at(end);
        if end < 3 || !matches!(rest[0], b' ' | b',' | b'-' | b'.' | b'/') {
            return None;
        }
        let is_it = |name: &str| {
            name.as_bytes()
                .get(..end)
                .is_some_and(|it| it.eq_ignore_ascii_case(word))
        };
        let (number, _) = (1..).zip(names).find(|(_, name)| is_it(name))?;
        self.0 = rest;
        Some(number)
    }

    fn day(&mut self) -> Option<u32> {
        self.number(1..=2)
            .inspect(|_| _ = self.word(&["st", "nd", "rd", "th"]))
    }

    fn year(&mut self) -> Option<u32> {
        self.gap(b",-/.").and_then(|()| self.number(4..=4))
    }

    /// Reads year, month and day.
    #[inline]
    fn date(&mut self) -> Option<(Option<u32>, u32, u32)> {
        if self.name(&WEEKDAYS).is_some() {
            self.gap(b",.");
        }
        match leading_digits(self.0) {
            ([], _) => {
                let month = self.name(&MONTHS)?;
                let day = self.gap(b"-/.").and_then(|()| self.day())?;
                Some((self.attempt(Self::year), month, day))
            }
            ([_, _, _, _], [sign @ (b'-' | b'/' | b'.'), ..]) => {
                let year = self.number(4..=4);
                self.sign(&[*sign]);
                let month = self.number(1..=2).or_else(|| self.name(&MONTHS))?;
                self.sign(&[*sign])?;
                Some((year, month, self.number(1..=2)?))
            }
            ([_, _, _, _, _, _, _, _], _) => {
                Some((self.number(4..=4), self.number(2..=2)?, self.number(2..=2)?))
            }
            // Android writes `11-21 16:48:21`.
            ([_, _], [b'-', b'0'..=b'9', ..]) => {
                let month = self.number(2..=2)?;
                Some((
                    None,
                    month,
                    self.sign(b"-").and_then(|_| self.number(2..=2))?,
                ))
            }
            // A numeric month may follow the day only after a point. In `3/4/2026`, either number
            // could be the day.
            ([_] | [_, _], [b'.', b'0'..=b'9', ..]) => {
                let day = self.number(1..=2)?;
                let month = self.sign(b".").and_then(|_| self.number(1..=2))?;
                self.sign(b".")?;
                Some((Some(self.number(4..=4)?), month, day))
            }
            _ => {
                let day = self.day()?;
                let month = self.gap(b"-/.").and_then(|()| self.name(&MONTHS))?;
                Some((Some(self.year()?), month, day))
            }
        }
    }

    /// Reads `16:48`, `16:48:21.5`, `16:48:21,5` or `4:48 PM`.
    #[inline]
    fn clock(&mut self) -> Option<Clock> {
        let hour = self.number(1..=2)?;
        let minute = self.sign(b":").and_then(|_| self.number(2..=2))?;
        let (second, part) = match self.sign(b":") {
            Some(_) => (self.number(2..=2)?, self.fraction()),
            None => (0, 0),
        };
        let hour = match self.word(&["am", "pm", "a.m.", "p.m."]) {
            Some(_) if hour > 12 => return None,
            Some(half) => hour % 12 + if half % 2 == 1 { 12 } else { 0 },
            None => hour,
        };
        Some((hour, minute, second, part))
    }

    /// Reads `1648` or `164821`.
    fn compact_clock(&mut self) -> Option<Clock> {
        let (hour, minute) = (self.number(2..=2)?, self.number(2..=2)?);
        let second = self.number(2..=2).map(|second| (second, self.fraction()));
        let (second, part) = second.unwrap_or_default();
        Some((hour, minute, second, part))
    }

    #[inline]
    fn fraction(&mut self) -> i32 {
        self.sign(b".,").map_or(0, |_| {
            let digits;
            (digits, self.0) = leading_digits(self.0);
            nanoseconds(digits)
        })
    }

    /// Reads `Z`, `UTC`, or an offset such as `+01:00`, `+0100`, `+01` or `GMT+0100`.
    #[inline]
    fn offset(&mut self) -> Option<Offset> {
        let named = self.word(&["z", "utc", "gmt"]);
        let Some(sign) = self.word(&["+", "-"]) else {
            return named.map(|_| Offset::UTC);
        };
        let hours = self.number(2..=2)?;
        let minutes = match self.sign(b":") {
            Some(_) => self.number(2..=2)?,
            None => self.number(2..=2).unwrap_or(0),
        };
        // Go writes `+0000 UTC`.
        self.word(&["utc"]);
        let seconds = i32::try_from(hours * 3600 + minutes * 60).ok()?;
        Offset::from_seconds(if sign == 0 { seconds } else { -seconds }).ok()
    }
}
