//! Remarks on how a table or one of its columns was read.
//!
//! A remark travels as the name of a counter, because masters of every release keep those. The
//! name holds only the facts, and the client makes a sentence of them.

use std::fmt;

use crate::shown::shown;

const PREFIX: &str = "map.remark.";
const SEPARATOR: char = '|';
/// With these, a counter's name fits [`crate::limits::NAME_BYTES_MAX`].
const COLUMN_BYTES_MAX: usize = 40;
const VALUE_BYTES_MAX: usize = 30;

/// What a remark is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topic {
    /// Lines above the header were skipped.
    Title,
    /// One of the last rows may hold the totals of the others.
    TotalRow,
    /// Texts were read as numbers, dates or times.
    ReadAs,
    /// Numbers have two readings.
    UnclearNumber,
    /// Numbers like `1.200` were read with a decimal point, beside a column with decimal commas.
    UnclearPoint,
    /// Dates have two readings.
    UnclearDate,
    /// Values differ in their unit or notation.
    MixedForms,
    /// A text stands among numbers or dates.
    StrayText,
    /// A column of numbers or dates was compared with a text.
    ComparedAsText,
    /// A word like `n/a` counted as a value.
    MissingWord,
    /// Texts have blanks around them.
    Blanks,
    /// Some files of a table lack a column that others have.
    MissingColumn,
}

impl Topic {
    const ALL: [Self; 12] = [
        Self::Title,
        Self::TotalRow,
        Self::ReadAs,
        Self::UnclearNumber,
        Self::UnclearPoint,
        Self::UnclearDate,
        Self::MixedForms,
        Self::StrayText,
        Self::ComparedAsText,
        Self::MissingWord,
        Self::Blanks,
        Self::MissingColumn,
    ];

    /// Returns the word used in scripts.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::Title => "title",
            Self::TotalRow => "total-row",
            Self::ReadAs => "read-as",
            Self::UnclearNumber => "unclear-number",
            Self::UnclearPoint => "unclear-point",
            Self::UnclearDate => "unclear-date",
            Self::MixedForms => "mixed-forms",
            Self::StrayText => "stray-text",
            Self::ComparedAsText => "text-compared",
            Self::MissingWord => "missing-word",
            Self::Blanks => "blanks",
            Self::MissingColumn => "missing-column",
        }
    }
}

/// One remark.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct TableRemark {
    /// What it is about.
    pub topic: Topic,
    /// The name of the column. A title has none.
    pub column: String,
    /// A value as it is written, or the number of a title's lines.
    value: String,
    /// What the value was read as, a pattern for it, or a value that does not fit it.
    detail: String,
}

impl TableRemark {
    /// Returns a remark. Long texts are shortened.
    #[must_use]
    pub fn new(topic: Topic, column: &str, [value, detail]: [&str; 2]) -> Self {
        Self {
            topic,
            column: shortened(column, COLUMN_BYTES_MAX),
            value: shortened(value, VALUE_BYTES_MAX),
            detail: shortened(detail, VALUE_BYTES_MAX),
        }
    }

    /// Returns the name of the counter that carries it.
    #[must_use]
    pub fn counter(&self) -> String {
        let Self {
            topic,
            column,
            value,
            detail,
        } = self;
        let word = topic.word();
        format!("{PREFIX}{word}{SEPARATOR}{column}{SEPARATOR}{value}{SEPARATOR}{detail}")
    }

    /// Returns the remark that a counter carries, if it carries one.
    #[must_use]
    pub fn from_counter(name: &str) -> Option<Self> {
        let mut parts = name.strip_prefix(PREFIX)?.split(SEPARATOR);
        let word = parts.next()?;
        let topic = Topic::ALL.into_iter().find(|topic| topic.word() == word)?;
        Some(Self::new(
            topic,
            parts.next()?,
            [parts.next()?, parts.next()?],
        ))
    }
}

fn shortened(text: &str, bytes_max: usize) -> String {
    const ELLIPSIS: &str = "...";
    let mut text = text.replace(|sign: char| sign == SEPARATOR || sign.is_control(), " ");
    if text.len() > bytes_max {
        text.truncate(text.floor_char_boundary(bytes_max - ELLIPSIS.len()));
        text.push_str(ELLIPSIS);
    }
    text
}

/// Returns a column's name as it is typed in a query.
fn identifier(name: &str) -> String {
    let is_plain = name
        .chars()
        .all(|sign| sign.is_alphanumeric() || sign == '_');
    if is_plain && !name.starts_with(char::is_numeric) {
        name.to_owned()
    } else {
        format!("\"{}\"", name.replace('"', "\"\""))
    }
}

impl fmt::Display for TableRemark {
    #[expect(clippy::too_many_lines, reason = "it is a table of texts")]
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [column, value, detail] = [&*self.column, &self.value, &self.detail].map(shown);
        let typed = identifier(&column);
        match self.topic {
            Topic::Title => write!(
                f,
                "a title above the header was skipped, as with --skip-lines {value}; if the first \
                 line is the header, add --skip-lines 0"
            ),
            Topic::TotalRow => write!(
                f,
                "the row `{value}` at the end of the table was read as data; if it holds totals, \
                 leave it out: where {typed} <> '{value}'"
            ),
            // The column of a union has no example.
            Topic::ReadAs if value.is_empty() => write!(f, "column `{column}` was read by value"),
            Topic::MixedForms if value.is_empty() => write!(
                f,
                "column `{column}` was taken as text: its tables write it differently; cast it in \
                 each part of the union"
            ),
            Topic::ReadAs => write!(
                f,
                "column `{column}` was read by value: `{value}` as {detail}; for its text, write \
                 cast({typed} as text)"
            ),
            Topic::UnclearNumber => write!(
                f,
                "column `{column}` was taken as text: `{value}` may have thousands or decimal \
                 places; add --decimal point or --decimal comma"
            ),
            Topic::UnclearPoint => write!(
                f,
                "column `{column}` was read with a decimal point, but `{value}` has decimal \
                 commas; if its points separate thousands, add --decimal comma"
            ),
            Topic::UnclearDate => write!(
                f,
                "column `{column}` was taken as text: day, month and year are not certain in \
                 `{value}`; if it is a date, name them, like strptime({typed}, '{detail}')"
            ),
            Topic::MixedForms => write!(
                f,
                "column `{column}` was taken as text: it mixes units or notations, like `{value}` \
                 and `{detail}`; convert each with case, replace or strptime"
            ),
            Topic::StrayText => write!(
                f,
                "column `{column}` was taken as text: `{value}` is not a number or a date like its \
                 other values; correct it, or write try_cast({typed} as {detail})"
            ),
            Topic::ComparedAsText if value.is_empty() => write!(
                f,
                "column `{column}` was compared as text, because the query gives the result to a \
                 function for texts; without that function, its values count"
            ),
            Topic::ComparedAsText => write!(
                f,
                "column `{column}` was compared with '{value}' as text; to compare values, write a \
                 number without quotes, or a date like date '2026-11-21'"
            ),
            Topic::MissingWord => write!(
                f,
                "column `{column}` has the text `{value}`, which did not count as null; if it \
                 should, write nullif({typed}, '{value}')"
            ),
            Topic::Blanks => write!(
                f,
                "column `{column}` has blanks around texts, like `{value}`; to ignore them, write \
                 trim({typed})"
            ),
            Topic::MissingColumn => write!(
                f,
                "column `{column}` is null in files that lack it, like {value}"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_remark_fits_the_name_of_a_counter_and_comes_back() {
        for long in ["x".repeat(200), "ä|\n".repeat(50)] {
            for topic in Topic::ALL {
                let remark = TableRemark::new(topic, &long, [&long, &long]);
                assert!(remark.counter().len() <= crate::limits::NAME_BYTES_MAX);
                assert_eq!(TableRemark::from_counter(&remark.counter()), Some(remark));
            }
        }
    }
}
