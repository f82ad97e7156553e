//! Reads numbers, dates and times from text.
//!
//! Programs, logs, `describe` and SQL all use these parsers, so they agree on what a text means.
//! [`Values`] finds the type of a whole column with them.

mod grouped;
mod kind;
mod notation;
mod number;
pub mod number_key;
mod plain;
mod stand_ins;
mod time;
mod values;

pub(crate) use grouped::with_point;
pub use kind::ValueKind;
pub use notation::{Notation, UNITS, date_pattern, means_missing};
pub use number::{Numeral, double, is_not_finite, short, whole};
pub use plain::ColumnType;
pub use time::{MONTHS, Moment, WEEKDAYS, is_ambiguous, shown, sorted_text, time_key, time_of_day};
pub use values::{TextColumn, Values};

/// The texts that mean a missing value unless the user names others, with commas between them.
pub const USUALLY_MISSING: &str = "NA,NaN,null";

/// Returns true if a text tells nothing about the type of its column.
#[inline]
#[must_use]
pub fn is_missing(text: &str) -> bool {
    let may_be_word = text.starts_with(|it: char| it.is_ascii_alphabetic());
    text.is_empty() || may_be_word && USUALLY_MISSING.split(',').any(|word| word == text)
}
