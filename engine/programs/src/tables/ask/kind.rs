//! Tells what a text stands for, and notices columns whose values are of several kinds.
//!
//! Fields have no type, and a task sees only its split. So each value is judged alone, and what a
//! task notices about a whole column leads to a remark, never to another result.

use std::borrow::Cow;

use vivat_engine::scalar::{MONTHS, Notation, UNITS, WEEKDAYS};
use vivat_mapreduce::{CounterSet, CsvFields, PassedOver};

use super::time::{is_ambiguous, sorted_text};
use crate::tables::table::{Missing, no_number};

/// The kind of a value in an order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Number,
    Time,
    Text,
    /// A text that is meant as a number or a date, but cannot be read as one: `$95` or `3/4/2026`.
    Doubtful,
    /// One of the words for a missing value, like `NA`.
    Word,
    Missing,
}

impl Kind {
    /// Returns the kind of a text that is neither a number nor missing, and the bytes that it is
    /// ordered by.
    #[inline]
    pub(crate) fn of_text(text: &[u8]) -> (Self, Cow<'_, [u8]>) {
        if is_plain_text(text) {
            return (Self::Text, Cow::Borrowed(text));
        }
        let sorted = sorted_text(text);
        // Only times are rewritten.
        let kind = if matches!(sorted, Cow::Owned(_)) || is_plain_time(text) {
            Self::Time
        } else if is_doubtful(text) {
            Self::Doubtful
        } else {
            Self::Text
        };
        (kind, sorted)
    }
}

/// The kinds that a task has met in one column.
#[derive(Debug, Clone, Default)]
pub(crate) struct Kinds {
    /// For each kind, the number of values and the offset of the first one.
    seen: [(u64, u64); Kind::Missing as usize + 1],
}

impl Kinds {
    #[inline]
    pub(crate) fn see(&mut self, kind: Kind, offset: u64) {
        let (count, first) = &mut self.seen[kind as usize];
        if *count == 0 {
            *first = offset;
        }
        *count += 1;
    }

    /// Tells the user about values that may not be where they belong in an order.
    pub(crate) fn report(&self, counters: &CounterSet, are_words_named: bool) {
        let has = |kind: Kind| self.seen[kind as usize].0 > 0;
        let tell = |kind: Kind, reason| {
            let (count, first) = self.seen[kind as usize];
            if count > 0 {
                counters.tally(reason).add_all(count, first);
            }
        };
        tell(Kind::Doubtful, PassedOver::AsText);
        if has(Kind::Number) {
            tell(Kind::Time, PassedOver::AsText);
        }
        if has(Kind::Number) || has(Kind::Time) {
            tell(Kind::Text, PassedOver::AsText);
        } else if has(Kind::Text) && !are_words_named {
            tell(Kind::Word, PassedOver::UnclearNa);
        }
    }
}

/// Watches a column that is tested with `is null`. The test holds for `NA`, which is right in a
/// column of numbers or dates. In a column of texts, the user is told.
#[derive(Debug)]
pub(super) struct NullTest {
    column: usize,
    kinds: Kinds,
    /// Whether the column's first value was met. Only that one is judged, which costs nothing.
    has_value: bool,
}

impl NullTest {
    pub(super) fn new(column: usize) -> Self {
        Self {
            column,
            kinds: Kinds::default(),
            has_value: false,
        }
    }

    pub(super) fn see(&mut self, fields: CsvFields<'_>, missing: &Missing, offset: u64) {
        let text = fields.get(self.column).trim_ascii();
        if missing.is_missing(text) {
            let is_blank = text.is_empty();
            let kind = if is_blank { Kind::Missing } else { Kind::Word };
            self.kinds.see(kind, offset);
        } else if !std::mem::replace(&mut self.has_value, true)
            && text
                .first()
                .is_some_and(|first| first.is_ascii_alphabetic() || !first.is_ascii())
        {
            self.kinds.see(Kind::Text, offset);
        }
    }

    pub(super) fn report(&self, counters: &CounterSet) {
        self.kinds.report(counters, false);
    }
}

/// Reads `inf` or `infinity`, with a sign or without, in any case of letters.
#[inline]
pub(crate) fn infinity(text: &[u8]) -> Option<f64> {
    let (sign, word) = match text.trim_ascii() {
        [.., last] if !matches!(last, b'f' | b'F' | b'y' | b'Y') => return None,
        [b'-', word @ ..] => (-1.0, word),
        [b'+', word @ ..] | word => (1.0, word),
    };
    let is_it = word.eq_ignore_ascii_case(b"inf") || word.eq_ignore_ascii_case(b"infinity");
    is_it.then_some(sign * f64::INFINITY)
}

/// Returns whether a number begins with a 0 that it does not need, as postal codes do.
#[inline]
pub(crate) fn is_code(text: &[u8]) -> bool {
    matches!(text.trim_ascii_start(), [b'0', b'0'..=b'9', ..])
}

/// The form of times whose bytes sort as they do.
const PLAIN_TIME: &[u8] = b"0000-00-00 00:00:00";

#[inline]
fn has_form(text: &[u8], form: &[u8]) -> bool {
    let fits = |(byte, form): (&u8, &u8)| match form {
        b'0' => byte.is_ascii_digit(),
        sign => byte == sign,
    };
    text.len() >= form.len() && text.iter().zip(form).all(fits)
}

/// Returns true for `2026-11-21` and `2026-11-21 16:48:21`.
#[inline]
pub(super) fn is_plain_time(text: &[u8]) -> bool {
    matches!(text.len(), 10 | 19) && has_form(text, &PLAIN_TIME[..text.len()])
}

/// Returns whether a text begins with a year and a month, like `2026-11`.
pub(super) fn begins_with_month(text: &[u8]) -> bool {
    has_form(text, b"0000-00")
}

/// Returns whether a text that could not be read as a number or a time is meant as one.
#[inline]
pub(crate) fn is_doubtful(text: &[u8]) -> bool {
    let text = text.trim_ascii();
    !is_plain_text(text) && (is_like_time(text) || is_like_number(text))
}

/// Returns true if a text is certainly neither a time nor a number with a unit. For most names and
/// paths, the first bytes tell.
#[inline]
fn is_plain_text(text: &[u8]) -> bool {
    const STARTS: &[u8] = b"janfebmaraprmayjunjulaugsepoctnovdecmontuewedthufrisatsuneurusdgbpchf";
    match *text {
        [b'/', ..] => true,
        [a, b, c, ..] if a.is_ascii_alphabetic() && b != b'$' => {
            let start = [a | 0x20, b | 0x20, c | 0x20];
            !text.iter().any(u8::is_ascii_digit) || !STARTS.as_chunks().0.contains(&start)
        }
        _ => !text.iter().any(u8::is_ascii_digit),
    }
}

/// What to say about a text that is needed as a time.
pub(super) const NO_TIME: &str = "is not a date or time like 2026-11-21, 21.11.2026 or 2026-11-21 \
    16:48; for other formats use strptime(COLUMN, '%m/%d/%Y')";

/// Says what is wrong with a doubtful text, and what to type.
#[cold]
pub(crate) fn doubt(text: &[u8]) -> Cow<'static, str> {
    let text = text.trim_ascii();
    if is_ambiguous(text) {
        return "may begin with the day or with the month: use strptime(COLUMN, '%m/%d/%Y')".into();
    }
    match is_like_time(text) {
        true => NO_TIME.into(),
        false => no_number(text).into(),
    }
}

/// Recognises `3/4/2026`, `03-04-2026`, `March 3rd, 2026` and `8:05 PM`.
fn is_like_time(text: &[u8]) -> bool {
    if is_ambiguous(text) || has_form(text, b"00-00-0000") {
        return true;
    }
    let is_among = |word: &[u8], all: &[&str]| {
        let mut all = all.iter();
        all.any(|it| word.eq_ignore_ascii_case(it.as_bytes()))
    };
    let mut is_named = false;
    let words = text.split(|byte| byte.is_ascii_digit() || b" ,.:/+-".contains(byte));
    for word in words.filter(|word| !word.is_empty()) {
        let begins = |name: &str| {
            let start = name.as_bytes().get(..word.len());
            start.is_some_and(|start| start.eq_ignore_ascii_case(word))
        };
        let is_name =
            (3..=9).contains(&word.len()) && MONTHS.into_iter().chain(WEEKDAYS).any(begins);
        if is_name || (is_among(word, &["am", "pm"]) && text.contains(&b':')) {
            is_named = true;
        } else if !is_among(word, &["st", "nd", "rd", "th", "utc", "gmt"]) {
            return false;
        }
    }
    is_named
}

/// Recognises `$95`, `5%`, `12 kg`, `1.234,50` and `1 234`, but not addresses and phone numbers.
fn is_like_number(text: &[u8]) -> bool {
    let is_blank = |it: char| it.is_whitespace() || "+-()".contains(it);
    let Ok(text) = str::from_utf8(text) else {
        return false;
    };
    if text.contains(['(', '−', '–']) || text.ends_with('-') {
        let notations = [Notation::DecimalPoint, Notation::DecimalComma];
        if notations
            .iter()
            .any(|notation| notation.plain(text).is_some())
        {
            return true;
        }
    }
    let is_other = |it: char| !it.is_ascii_digit();
    let digits = text.trim_matches(is_other);
    let is_separator = |it: char| " .,'\u{A0}\u{202F}".contains(it);
    if !digits.chars().all(|it| !is_other(it) || is_separator(it)) {
        return false;
    }
    let (before, behind) = text.split_once(digits).unwrap_or_default();
    match (before.trim_matches(is_blank), behind.trim_matches(is_blank)) {
        ("", "") => {
            let mut groups = digits.split('.').next().unwrap_or("").split(is_separator);
            let first = groups.next().unwrap_or("");
            let is_first = first.len() <= 3 && !first.starts_with('0');
            let mut groups = groups.peekable();
            let has_groups = is_first && groups.peek().is_some() && groups.all(|it| it.len() == 3);
            has_groups || (digits.contains(',') && !digits.contains(", "))
        }
        // Without a point, this may be a seat or a house number.
        ("", "K" | "M" | "G" | "T") => digits.contains('.'),
        (unit, "") | ("", unit) => UNITS.contains(&unit),
        (_, _) => false,
    }
}
