//! The differences, their remarks, and which of them an attempt has met.

use std::cell::RefCell;
use std::collections::BTreeSet;

use vivat_shared::details::DialectRemark;

thread_local! {
    /// The tasks of a worker share one plan, but each runs on a thread of its own.
    static NOTED: RefCell<BTreeSet<Difference>> = RefCell::default();
}

/// A row of the manual's table of differences.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Difference {
    IntegerDivision,
    DecimalDivision,
    DecimalAverage,
    IntegerCast,
    TextCast,
    DecimalPlaces,
    Caret,
    NullsFirst,
    ListNullsFirst,
    NegativeStart,
    SimilarTo,
    LikeEscape,
    WordClass,
    IntervalFraction,
    AllHours,
    GuessedDays,
    ZoneClock,
    AppliedOffset,
    JsonOfRow,
    TimeAsText,
    WrittenDuration,
    NullInJson,
}

impl Difference {
    /// Notes that this thread has met it. The test runs only until then.
    pub(crate) fn note_if(self, is_met: impl FnOnce() -> bool) {
        if !self.is_noted() && is_met() {
            NOTED.with_borrow_mut(|noted| noted.insert(self));
        }
    }

    pub(super) fn is_noted(self) -> bool {
        NOTED.with_borrow(|noted| noted.contains(&self))
    }

    #[rustfmt::skip]
    pub(super) fn remark(self) -> DialectRemark {
        let (happened, instead) = match self {
            Self::IntegerDivision => (
                "a division of integers has cut off a remainder",
                "for the fraction, write a::double / b; to cut it off, a // b"),
            Self::DecimalDivision => (
                "a division of decimals was cut off after four more places",
                "for all digits, write a::double / b"),
            Self::DecimalAverage => (
                "an average of decimals was cut off after four more places",
                "for all digits, write avg(x::double)"),
            Self::IntegerCast => (
                "a cast to an integer has cut off a fraction",
                "to round, write round(x)::int; to cut it off, trunc(x)::int"),
            Self::TextCast => (
                "try_cast to an integer has given null for a text like '1.5'",
                "to round, write round(try_cast(x as double))"),
            Self::DecimalPlaces => (
                "a cast to decimal or numeric has kept more than three places",
                "to choose them, write x::decimal(18, 3)"),
            Self::Caret => (
                "`^` is the exclusive or",
                "for a power, write power(a, b); for the exclusive or, (a xor b)"),
            Self::NullsFirst => (
                "`desc` has put nulls first",
                "to choose, write `desc nulls last` or `desc nulls first`"),
            Self::ListNullsFirst => (
                "list_sort has put nulls first",
                "to put them last, write list_sort(x, 'asc', 'nulls last')"),
            Self::NegativeStart => (
                "substr does not count a negative start from the end",
                "for the last characters, write right(x, 2)"),
            Self::SimilarTo => (
                "`similar to` takes `%` and `_` as wildcards",
                "for a regular expression, write regexp_full_match(x, 'a.*')"),
            Self::LikeEscape => (
                r"in `like`, `\` escapes the next character",
                r"for a backslash, write `\\`; to escape, add escape '\'"),
            Self::WordClass => (
                r"`\w` takes letters beyond ASCII",
                r"for ASCII, write [[:word:]]; for all letters, [\pL\d_]"),
            Self::IntervalFraction => (
                "an interval keeps the fraction of its number",
                "to drop it, write interval (trunc(1.5)) day; to keep it, interval '1.5 day'"),
            Self::AllHours => (
                "the hours of a duration include its whole days",
                "for the rest, write hour(b - a) % 24; for all, epoch(b - a) / 3600"),
            Self::GuessedDays => (
                "a part like `day` or `hour` has split a computed interval by its length alone",
                "take the part where it is computed, as in hour((b - a) * 3), or write epoch(x)"),
            Self::ZoneClock => (
                "after `at time zone`, a time without a zone has kept the clock of that zone",
                "for the clock of UTC, add at time zone 'UTC'"),
            Self::AppliedOffset => (
                "a literal with an offset like +02 became a time in UTC",
                "for the time as it is written, leave the offset out; else add ::timestamptz"),
            Self::JsonOfRow => (
                "to_json makes an object of row(a, b), with the keys c0 and c1",
                "for an array, write to_json([a, b]); for other keys, to_json({'a': a, 'b': b})"),
            Self::TimeAsText => (
                "a timestamp or a duration became a text like 2024-01-01T10:00:00 or PT9000S",
                "to choose its form, write strftime(t, '%c')"),
            Self::WrittenDuration => (
                "a duration is written in seconds, like PT9000S",
                "for a number, write epoch(b - a) or date_diff('day', a, b)"),
            Self::NullInJson => (
                "an infinity or a NaN is written as null in JSON",
                "to keep it, write x::text, or choose CSV or Parquet"),
        };
        DialectRemark { text: format!("{happened}, unlike in DuckDB; {instead}") }
    }
}

/// Forgets what this thread has met in a plan that will not run.
pub(crate) fn forget_notes() {
    NOTED.take();
}
