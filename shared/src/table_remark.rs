//! Remarks on how a table or one of its columns was read.
//!
//! A remark holds only the facts, and the client makes a sentence of them. SQL in that sentence can
//! be typed as it stands: a name or value that was cut becomes `COLUMN` or `VALUE` there.

use std::fmt;

use prost::Message;
use serde::{Deserialize, Serialize};

use crate::details::{Detail, Rule};
use crate::shown::{shorten, shown};

/// The longest name or value that a remark offers to type.
const TYPED_BYTES_MAX: usize = 1_000;
/// The longest value that is only an example.
const EXAMPLE_BYTES_MAX: usize = 60;
/// Without quotes, these words are not the names of columns in an expression.
const KEYWORDS: &str = "all array as case current_date current_time current_timestamp distinct \
    exists false from interval localtime localtimestamp not null select struct top trim true \
    values where with";

/// What a remark is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
pub enum Topic {
    /// Only a later release knows it.
    Unknown = 0,
    /// Lines above the header were skipped.
    Title = 1,
    /// One of the last rows may hold the totals of the others.
    TotalRow = 2,
    /// Texts were read as numbers, dates or times.
    ReadAs = 3,
    /// Numbers have two readings.
    UnclearNumber = 4,
    /// Numbers like `1.200` were read with a decimal point, beside a column with decimal commas.
    UnclearPoint = 5,
    /// Dates have two readings.
    UnclearDate = 6,
    /// Values differ in their unit or notation.
    MixedForms = 7,
    /// A text stands among numbers or dates.
    StrayText = 8,
    /// A column of numbers or dates was compared with a text.
    ComparedAsText = 9,
    /// A word like `n/a` counted as a value.
    MissingWord = 10,
    /// Texts have blanks around them.
    Blanks = 11,
    /// Some files of a table lack a column that others have.
    MissingColumn = 12,
    /// Columns and types come from the first records, and nothing has checked the others.
    FirstRecords = 13,
    /// Texts like `3.1` and `3.10` became one number.
    MergedTexts = 14,
    /// Amounts in different units were compared or added.
    MixedUnits = 15,
    /// Strings of JSON look like numbers or dates.
    JsonString = 16,
}

impl Topic {
    pub(crate) const ALL: [Self; 16] = [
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
        Self::FirstRecords,
        Self::MergedTexts,
        Self::MixedUnits,
        Self::JsonString,
    ];

    /// Returns the word used in scripts.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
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
            Self::FirstRecords => "first-records",
            Self::MergedTexts => "merged-texts",
            Self::MixedUnits => "mixed-units",
            Self::JsonString => "json-string",
        }
    }
}

/// One remark.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, Message)]
pub struct TableRemark {
    #[prost(enumeration = "Topic", tag = "1")]
    pub(crate) topic: i32,
    /// The name of the column. A title has none.
    #[prost(string, tag = "2")]
    pub column: String,
    /// A value as it is written, or the number of a title's lines.
    #[prost(string, tag = "3")]
    pub(crate) value: String,
    /// What the value was read as, a pattern for it, or a value that does not fit it.
    #[prost(string, tag = "4")]
    pub(crate) detail: String,
    #[prost(bool, tag = "5")]
    pub(crate) is_column_cut: bool,
    #[prost(bool, tag = "6")]
    pub(crate) is_value_cut: bool,
    /// The values of [`Topic::ReadAs`] could also mean something else, as `$1,234` and `5%` do.
    #[prost(bool, tag = "7")]
    #[serde(default)]
    pub(crate) has_other_reading: bool,
}

impl Detail for TableRemark {
    const KIND: &'static str = "remarks-on-tables";
    const RULE: Rule = Rule::list(32);

    fn key(&self) -> String {
        // Doubts come first, so that they stay if there are too many remarks.
        let rank = u8::from(self.topic() == Topic::ReadAs);
        let column = &self.column[..self.column.floor_char_boundary(EXAMPLE_BYTES_MAX)];
        let checksum = crc32c::crc32c(&self.encode_to_vec());
        format!("{rank}{column} {checksum:08x}")
    }
}

impl TableRemark {
    /// Returns a remark. Long examples are shortened.
    #[must_use]
    pub fn new(topic: Topic, column: &str, [value, detail]: [&str; 2]) -> Self {
        let bytes_max = if matches!(
            topic,
            Topic::TotalRow | Topic::MissingWord | Topic::UnclearDate
        ) {
            TYPED_BYTES_MAX
        } else {
            EXAMPLE_BYTES_MAX
        };
        Self {
            topic: topic.into(),
            column: shortened(column, TYPED_BYTES_MAX),
            value: shortened(value, bytes_max),
            detail: shortened(detail, bytes_max),
            is_column_cut: column.len() > TYPED_BYTES_MAX,
            is_value_cut: value.len() > bytes_max,
            has_other_reading: false,
        }
    }

    /// Returns this remark for values that may, or may not, mean something else.
    #[must_use]
    pub fn with_other_reading(self, has_other_reading: bool) -> Self {
        Self {
            has_other_reading,
            ..self
        }
    }

    /// Returns false if values were read in the only possible way. The user need not know that.
    #[must_use]
    pub fn is_doubt(&self) -> bool {
        self.topic() != Topic::ReadAs || self.has_other_reading
    }
}

fn shortened(text: &str, bytes_max: usize) -> String {
    let mut text = text.to_owned();
    shorten(&mut text, bytes_max);
    text
}

/// Returns a column's name as it is typed in a query.
fn identifier(name: &str) -> String {
    let is_plain = name
        .chars()
        .all(|sign| sign.is_alphanumeric() || sign == '_');
    let is_keyword = KEYWORDS
        .split(' ')
        .any(|word| word.eq_ignore_ascii_case(name));
    if is_plain && !is_keyword && !name.starts_with(char::is_numeric) {
        name.to_owned()
    } else {
        format!("\"{}\"", name.replace('"', "\"\""))
    }
}

impl fmt::Display for TableRemark {
    #[expect(clippy::too_many_lines, reason = "it is a table of texts")]
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [column, value, detail] = [&*self.column, &self.value, &self.detail].map(shown);
        // Control characters are shown as escapes, which SQL does not read.
        let typed = if self.is_column_cut || column != self.column {
            "COLUMN".to_owned()
        } else {
            identifier(&column)
        };
        let literal = if self.is_value_cut || value != self.value {
            "VALUE".to_owned()
        } else {
            format!("'{}'", value.replace('\'', "''"))
        };

        match self.topic() {
            Topic::Unknown => write!(f, "column `{column}` has a remark that a later vivat shows"),
            Topic::Title => write!(
                f,
                "a title above the header was skipped, as with --skip-lines {value}; if the first \
                 line is the header, add --skip-lines 0"
            ),
            Topic::TotalRow => write!(
                f,
                "the row `{value}` at the end of the table was read as data; if it holds totals, \
                 leave it out: where {typed} <> {literal}"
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
                 should, write nullif({typed}, {literal})"
            ),
            Topic::Blanks => write!(
                f,
                "column `{column}` has blanks around texts, like `{value}`; to ignore them, write \
                 trim({typed})"
            ),
            Topic::FirstRecords => write!(
                f,
                "columns and types are from the first records of each file; later records may \
                 change them, and `describe` reads all"
            ),
            Topic::MergedTexts => write!(
                f,
                "column `{column}` was read as numbers, so `{value}` and `{detail}` are one value; \
                 to keep them apart, write read_csv(FILE, types = {{{typed}: 'text'}})"
            ),
            Topic::MixedUnits => write!(
                f,
                "column `{column}` is in `{value}`, but was used with amounts in `{detail}`; units \
                 are not converted, so multiply one side by their ratio"
            ),
            Topic::JsonString => {
                let advice = match &*self.detail {
                    "double" => format!("write try_cast({typed} as double)"),
                    "date" => format!("write strptime({typed}, PATTERN)"),
                    _ => "drop units and separators with replace, and cast the rest".to_owned(),
                };
                write!(
                    f,
                    "column `{column}` was taken as text: `{value}` is a string in JSON; for its \
                     value, {advice}"
                )
            }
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
    fn sql_in_a_remark_has_the_whole_name_and_value_or_placeholders() {
        let advice = |column: &str, value: &str| {
            let text = TableRemark::new(Topic::TotalRow, column, [value, ""]).to_string();
            text.split_once("leave it out: ").unwrap().1.to_owned()
        };
        let long = "a|b ".repeat(50);
        assert_eq!(
            advice(&long, &format!("{long}'s")),
            format!("where \"{long}\" <> '{long}''s'")
        );
        assert_eq!(advice("Null", "a"), "where \"Null\" <> 'a'");
        assert_eq!(advice(&long.repeat(9), "a\nb"), "where COLUMN <> VALUE");
    }
}
