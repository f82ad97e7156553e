//! The smallest or the largest value of a column, for `min` and `max`.
//!
//! Values sort as in `order-by`: numbers first, then texts by their bytes, except that dates and
//! times sort chronologically. This is a total order, so groups may be merged in any order.

use std::borrow::Cow;
use std::cmp::Ordering;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use vivat_mapreduce::ProgramError;

use super::aggregate::Answer;
use crate::ask::{is_ambiguous, sorted_text, time_key};
use crate::table::number::{Computed, Number};
use crate::table::{NO_NUMBER, Values, means_missing, no_number};

/// Returns the number in a field, or `None` if the field has a text.
///
/// # Errors
///
/// Returns an error for a text that is meant as a number or a date, but would sort in the wrong
/// place: `1.234,50`, `1 234`, `5%` or `3/4/2026`.
#[inline]
pub(super) fn number_in(
    values: &Values<'_>,
    text: &[u8],
    column: usize,
) -> Result<Option<Number>, ProgramError> {
    match Number::short(text) {
        Some(number) if !values.missing.has_numbers() => Ok(Some(number)),
        _ => any_number_in(values, text, column),
    }
}

fn any_number_in(
    values: &Values<'_>,
    text: &[u8],
    column: usize,
) -> Result<Option<Number>, ProgramError> {
    if values.missing.is_missing(text) {
        return Ok(Some(Number::MISSING));
    }
    let text = text.trim_ascii();
    if Number::parse(text).is_some() {
        return values.decimal(text, column).map(Some);
    }
    match refusal(text) {
        Some(what) => Err(values.refused(text, &values.names[column], &what)),
        None => Ok(None),
    }
}

/// Returns the reason if a non-numeric text cannot be ordered.
fn refusal(text: &[u8]) -> Option<String> {
    if is_ambiguous(text) {
        let what = "may begin with the day or with the month: use strptime(COLUMN, '%m/%d/%Y')";
        return Some(what.to_owned());
    }
    let shown = String::from_utf8_lossy(text);
    if means_missing(&shown) {
        return Some(no_number(text));
    }
    if shown.contains(char::is_alphabetic) || time_key(text).is_some() {
        return None;
    }
    let what = no_number(text);
    if what != NO_NUMBER {
        return Some(what);
    }
    let sign = sign_between_groups(&shown)?.to_string();
    let sign = sign.replace('\'', "''");
    Some(format!(
        "{NO_NUMBER}; replace(COLUMN, '{sign}', '') joins its digits"
    ))
}

/// Returns the thousands separator of a number such as `1 234 567` or `1'234.50`. A leading 0
/// suggests a phone number, which counts as text.
fn sign_between_groups(text: &str) -> Option<char> {
    let text = text.strip_prefix(['+', '-']).unwrap_or(text);
    let sign = text.chars().find(|it| !it.is_ascii_digit())?;
    let mut groups = text.split('.').next()?.split(sign);
    let first = groups.next()?;
    let is_sign = matches!(sign, ' ' | '\'' | '\u{A0}' | '\u{202F}');
    let is_first = (1..=3).contains(&first.len()) && !first.starts_with('0');
    let is_group = |group: &str| group.len() == 3 && group.bytes().all(|it| it.is_ascii_digit());
    (is_sign && is_first && groups.all(is_group)).then_some(sign)
}

/// A text with its cached sort key, so that a date is parsed once and not for each row.
#[derive(Debug, Clone)]
pub(super) struct OrderedText {
    text: Box<[u8]>,
    /// The chronological sort key, if the text is a date or time.
    time: Option<Box<[u8]>>,
}

impl OrderedText {
    /// `sorted` is the [`sorted_text`] of the text.
    fn new(text: &[u8], sorted: Cow<'_, [u8]>) -> Self {
        Self {
            text: text.into(),
            time: match sorted {
                Cow::Owned(time) => Some(time.into()),
                Cow::Borrowed(_) => None,
            },
        }
    }

    /// Returns the sort key. The text's bytes break ties between spellings of the same time.
    fn key(&self) -> (&[u8], &[u8]) {
        (self.time.as_deref().unwrap_or(&self.text), &self.text)
    }
}

/// Sends only the text to reducers, as workers of earlier versions do.
impl Serialize for OrderedText {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.text.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for OrderedText {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = Box::<[u8]>::deserialize(deserializer)?;
        Ok(Self::new(&text, sorted_text(&text)))
    }
}

/// The smallest or the largest value so far.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum Extreme {
    None,
    Double(f64),
    Decimal(Number),
    Text(OrderedText),
}

impl PartialEq for Extreme {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::None, Self::None) => true,
            (Self::Double(a), Self::Double(b)) => a == b,
            (Self::Decimal(a), Self::Decimal(b)) => a.compare(*b).is_eq(),
            (Self::Text(a), Self::Text(b)) => a.text == b.text,
            (_, _) => false,
        }
    }
}

impl Extreme {
    /// Takes the other value if its order relative to this one is `wanted`.
    #[inline]
    pub(super) fn take(&mut self, other: Self, wanted: Ordering) {
        let order = match (&*self, &other) {
            (_, Self::None) => return,
            (Self::Double(a), Self::Double(b)) => b.total_cmp(a),
            (Self::Decimal(a), Self::Decimal(b)) => b.compare(*a),
            (Self::Text(a), Self::Text(b)) => b.key().cmp(&a.key()),
            (Self::Text(_), Self::Double(_) | Self::Decimal(_)) => Ordering::Less,
            (Self::Double(_) | Self::Decimal(_), Self::Text(_)) => Ordering::Greater,
            (Self::None | Self::Double(_) | Self::Decimal(_), _) => wanted,
        };
        if order == wanted {
            *self = other;
        }
    }

    /// Like [`Self::take`], for a text. Copies the text only if it is taken.
    pub(super) fn take_text(&mut self, text: &[u8], wanted: Ordering) {
        let sorted = sorted_text(text);
        let order = match &*self {
            Self::None => wanted,
            Self::Double(_) | Self::Decimal(_) => Ordering::Greater,
            Self::Text(known) => (&*sorted, text).cmp(&known.key()),
        };
        if order == wanted {
            *self = Self::Text(OrderedText::new(text, sorted));
        }
    }

    pub(super) fn answer(&self) -> Answer<'_> {
        match self {
            Self::None => Answer::Missing,
            Self::Double(number) => Answer::Number(Computed::Nearest(*number + 0.0)),
            Self::Decimal(number) => Answer::Number(Computed::Exact(*number)),
            Self::Text(found) => Answer::Text(&found.text),
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        match self {
            Self::None | Self::Double(_) | Self::Decimal(_) => 0,
            Self::Text(found) => {
                found.text.len() + found.time.as_ref().map_or(0, |time| time.len())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_ordered_by_time_and_texts_by_their_bytes() {
        for (before, after) in [
            ("2025-12-31", "2.1.2026"),
            ("2.1.2026", "01.02.2026"),
            ("21 Nov 2026", "2-Dec-2026"),
            ("2026-11-21T16:48:21+01:00", "2026-11-21 16:00:00"),
            ("8:05", "10:00"),
            ("Bonn", "Rome"),
            ("Rome", "bonn"),
        ] {
            let ordered = |text: &str| {
                let text = text.as_bytes();
                OrderedText::new(text, sorted_text(text))
            };
            let (before, after) = (ordered(before), ordered(after));
            assert_eq!(before.key().cmp(&after.key()), Ordering::Less);
            assert_eq!(after.key().cmp(&before.key()), Ordering::Greater);
        }
    }

    #[test]
    fn date_that_was_sent_to_a_reduce_is_still_ordered_by_time() {
        let mut least = Extreme::None;
        least.take_text(b"2.1.2026", Ordering::Less);
        let sent = postcard::to_allocvec(&least).expect("it is encoded");
        assert_eq!(
            sent, b"\x03\x082.1.2026",
            "workers of earlier versions read this"
        );
        let mut read: Extreme = postcard::from_bytes(&sent).expect("it is decoded");
        read.take_text(b"01.02.2026", Ordering::Less);
        assert_eq!(read, least);
        read.take_text(b"31.12.2025", Ordering::Less);
        assert!(matches!(read.answer(), Answer::Text(b"31.12.2025")));
    }

    #[test]
    fn text_that_would_be_in_the_wrong_place_is_refused_with_a_remedy() {
        for (text, remedy) in [
            ("1.234,50", "--decimal comma"),
            ("5%", "replace(COLUMN, '%', '')"),
            ("n/a", "-p missing='n/a'"),
            ("3/4/2026", "strptime"),
            ("1 234 567", "replace(COLUMN, ' ', '')"),
            ("-12\u{A0}345", "replace(COLUMN, '\u{A0}', '')"),
            ("1'234.50", "replace(COLUMN, '''', '')"),
        ] {
            let what = refusal(text.as_bytes()).unwrap_or_default();
            assert!(what.contains(remedy), "{text}: {what}");
        }
        for text in [
            "two",
            "/a?x=1",
            "192.168.0.1",
            "2026-11-21 16:48",
            "8:05",
            "030 123 456",
            "12 34",
        ] {
            assert_eq!(refusal(text.as_bytes()), None, "{text}");
        }
    }
}
