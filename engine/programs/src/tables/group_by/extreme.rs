//! The smallest or the largest value of a column, for `min` and `max`.
//!
//! Values sort as in `order-by`: numbers first, then texts by their bytes, except that dates and
//! times sort chronologically. This is a total order, so groups may be merged in any order.

use std::borrow::Cow;
use std::cmp::Ordering;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use vivat_engine::scalar::{Numeral, double};
use vivat_mapreduce::ProgramError;

use super::aggregate::Answer;
use crate::tables::ask::kind::{Kind, doubt, infinity, is_code};
use crate::tables::ask::sorted_text;
use crate::tables::table::number::{Computed, Number};
use crate::tables::table::{Values, means_missing, no_number};

/// Returns the kind of a field, and its number. That is `None` if the field is kept as it is
/// written: a text, a time, a code like `01001`, or an infinity.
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
) -> Result<(Kind, Option<Number>), ProgramError> {
    match Number::short(text) {
        Some(number) if !values.missing.has_numbers() && !is_code(text) => {
            Ok((Kind::Number, Some(number)))
        }
        _ => any_number_in(values, text.trim_ascii(), column),
    }
}

fn any_number_in(
    values: &Values<'_>,
    text: &[u8],
    column: usize,
) -> Result<(Kind, Option<Number>), ProgramError> {
    if values.missing.is_missing(text) {
        let is_blank = text.is_empty();
        let kind = if is_blank { Kind::Missing } else { Kind::Word };
        return Ok((kind, Some(Number::MISSING)));
    }
    if written_number(text).is_some() {
        return Ok((Kind::Number, None));
    }
    if Number::parse(text).is_some() {
        return Ok((Kind::Number, Some(values.decimal(text, column)?)));
    }
    let refused = |what: &str| Err(values.refused(text, &values.names[column], what));
    match Kind::of_text(text).0 {
        Kind::Doubtful => refused(&doubt(text)),
        _ if str::from_utf8(text).is_ok_and(means_missing) => refused(&no_number(text)),
        kind => Ok((kind, None)),
    }
}

/// Returns the value of a number that is kept as it is written.
fn written_number(text: &[u8]) -> Option<f64> {
    let text = text.trim_ascii();
    // The seat `1E2` and the hash `7e81234` only look like numbers.
    let has_exponent = || {
        text.iter().all(u8::is_ascii_alphanumeric)
            && Numeral::parse(text).is_some_and(|number| number.exponent.is_some())
    };
    if text.first().is_some_and(u8::is_ascii_digit) && has_exponent() {
        str::from_utf8(text).ok().and_then(double)
    } else if is_code(text) {
        Number::short(text).map(Number::to_double)
    } else {
        infinity(text)
    }
}

/// A text with its cached sort key, so that a date is parsed once and not for each row.
#[derive(Debug, Clone)]
pub(super) struct OrderedText {
    text: Box<[u8]>,
    /// The chronological sort key, if the text is a date or time.
    time: Option<Box<[u8]>>,
    /// Its [`written_number`].
    number: Option<f64>,
}

impl OrderedText {
    /// `sorted` is the [`sorted_text`] of the text.
    fn new(text: &[u8], sorted: Cow<'_, [u8]>) -> Self {
        Self {
            text: text.into(),
            number: written_number(text),
            time: match sorted {
                Cow::Owned(time) => Some(time.into()),
                Cow::Borrowed(_) => None,
            },
        }
    }

    fn rank(&self) -> Rank<'_> {
        let sorted = self.time.as_deref().unwrap_or(&self.text);
        Rank::new(self.number, sorted, &self.text)
    }
}

/// The place of a value among values of other kinds. The text's bytes break ties between spellings
/// of the same time or number.
#[derive(Debug, PartialEq, PartialOrd)]
enum Rank<'t> {
    Number(f64, &'t [u8]),
    Text(&'t [u8], &'t [u8]),
}

impl<'t> Rank<'t> {
    fn new(number: Option<f64>, sorted: &'t [u8], text: &'t [u8]) -> Self {
        number.map_or(Self::Text(sorted, text), |it| Self::Number(it, text))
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
        let is_taken = match (&*self, &other) {
            (_, Self::None) => false,
            (Self::None, _) => true,
            (Self::Double(a), Self::Double(b)) => b.total_cmp(a) == wanted,
            (Self::Decimal(a), Self::Decimal(b)) => b.compare(*a) == wanted,
            (a, b) => b.rank().partial_cmp(&a.rank()) == Some(wanted),
        };
        if is_taken {
            *self = other;
        }
    }

    /// Like [`Self::take`], for a text. Copies the text only if it is taken.
    pub(super) fn take_text(&mut self, text: &[u8], wanted: Ordering) {
        let (_, sorted) = Kind::of_text(text);
        let rank = Rank::new(written_number(text), &sorted, text);
        let known = self.rank();
        if known.is_none_or(|known| rank.partial_cmp(&known) == Some(wanted)) {
            *self = Self::Text(OrderedText::new(text, sorted));
        }
    }

    fn rank(&self) -> Option<Rank<'_>> {
        match self {
            Self::None => None,
            Self::Double(number) => Some(Rank::Number(*number, &[])),
            Self::Decimal(number) => Some(Rank::Number(number.to_double(), &[])),
            Self::Text(text) => Some(text.rank()),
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
    use std::assert_matches;

    use super::*;

    #[test]
    fn dates_are_ordered_by_time_and_texts_by_their_bytes() {
        for (before, after) in [
            ("2025-12-31", "2.1.2026"),
            ("2.1.2026", "01.02.2026"),
            ("21 Nov 2026", "2-Dec-2026"),
            ("2026-11-21T16:48:21+01:00", "2026-11-21 16:00:00"),
            ("8:05", "10:00"),
            ("-inf", "007"),
            ("09", "010"),
            ("1E2", "4B7"),
            ("7e81234", "f00d1ab"),
            ("inf", "Bonn"),
            ("Bonn", "Rome"),
            ("Rome", "bonn"),
        ] {
            let ordered = |text: &str| {
                let text = text.as_bytes();
                OrderedText::new(text, sorted_text(text))
            };
            let (before, after) = (ordered(before), ordered(after));
            assert!(before.rank() < after.rank());
        }
    }

    #[test]
    fn date_that_was_sent_to_a_reduce_is_still_ordered_by_time() {
        let mut least = Extreme::None;
        least.take_text(b"2.1.2026", Ordering::Less);
        let sent = postcard::to_vec(&least).expect("it is encoded");
        assert_eq!(
            sent, b"\x03\x082.1.2026",
            "workers of earlier versions read this"
        );
        let mut read: Extreme = vivat_shared::binary::decode(&sent).expect("it is decoded");
        read.take_text(b"01.02.2026", Ordering::Less);
        assert_eq!(read, least);
        read.take_text(b"31.12.2025", Ordering::Less);
        assert_matches!(read.answer(), Answer::Text(b"31.12.2025"));
    }
}
