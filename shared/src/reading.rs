//! The user's settings for reading an input. A byte order mark, compression and an unambiguous
//! delimiter are detected, and need no setting.
//!
//! These settings travel among the parameters of each step that reads the job's input, under names
//! that no program uses. So masters of every release pass them on. They prefer workers that know
//! them, see [`crate::features`]. Any other worker refuses the step instead of misreading the
//! input.

mod setting;

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use derive_more::Display;
use serde::{Deserialize, Serialize};

use self::setting::{Setting, Value};

/// Prefix of these parameters' names.
pub const PREFIX: &str = "input.";

/// The format of a table's records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum TableFormat {
    /// Fields with a delimiter between them. The first line has the columns' names.
    #[default]
    Csv,
    /// One JSON object per line.
    JsonLines,
    /// A log of a web server, syslog, logfmt, or lines that a pattern describes.
    Log,
    /// Parquet.
    Parquet,
    /// Arrow's IPC format, as a file (Feather 2) or as a stream.
    Arrow,
}

/// How the rows of a format are found. Readers go by this, so that a new format of a known layout
/// needs only its decoder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Layout {
    /// Text with separated fields.
    Csv,
    /// Text with JSON objects.
    JsonLines,
    /// Text with a record in each line.
    Log,
    /// A binary file that states its types, and begins with these bytes.
    Typed(&'static [u8]),
}

impl TableFormat {
    /// The formats that are not CSV, by the names that users type.
    const NAMED: &[(&str, Self)] = &[
        ("jsonl", Self::JsonLines),
        ("log", Self::Log),
        ("parquet", Self::Parquet),
        ("arrow", Self::Arrow),
    ];

    /// Returns the names of the formats that are not CSV.
    pub fn names() -> impl Iterator<Item = &'static str> {
        Self::NAMED.iter().map(|(name, _)| *name)
    }

    /// Returns the format with this name, if it is not CSV.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        let found = Self::NAMED.iter().find(|(known, _)| *known == name);
        found.map(|(_, format)| *format)
    }

    /// Returns the name that users type.
    #[must_use]
    pub fn name(self) -> &'static str {
        let found = Self::NAMED.iter().find(|(_, known)| *known == self);
        found.map_or("csv", |(name, _)| name)
    }

    /// Returns the split size for this format, given the split size for text. Parquet is
    /// compressed, so it gets smaller splits. Otherwise its tasks would have several times the
    /// work.
    #[must_use]
    pub fn split_bytes(self, of_text: u64) -> u64 {
        match self.is_typed() {
            true => (of_text / 4).max(1),
            false => of_text,
        }
    }

    /// Returns how its rows are found.
    #[must_use]
    pub fn layout(self) -> Layout {
        match self {
            Self::Csv => Layout::Csv,
            Self::JsonLines => Layout::JsonLines,
            Self::Log => Layout::Log,
            Self::Parquet => Layout::Typed(b"PAR1"),
            Self::Arrow => Layout::Typed(b"ARROW1"),
        }
    }

    /// Returns true for a binary format that states its types.
    #[must_use]
    pub fn is_typed(self) -> bool {
        matches!(self.layout(), Layout::Typed(_))
    }

    /// Returns the binary format whose magic bytes begin `front`, and the bytes after them.
    #[must_use]
    pub fn from_magic(front: &[u8]) -> Option<(Self, &[u8])> {
        // A stream of Arrow has only a marker, and the padded length of its schema.
        if let Some(rest @ [low, middle, high, 0, ..]) = front.strip_prefix(&[0xFF; 4])
            && low.is_multiple_of(8)
            && [*low, *middle, *high] != [0; 3]
        {
            return Some((Self::Arrow, rest));
        }

        Self::NAMED.iter().find_map(|(_, it)| match it.layout() {
            Layout::Typed(magic) => Some((*it, front.strip_prefix(magic)?)),
            Layout::Csv | Layout::JsonLines | Layout::Log => None,
        })
    }
}

/// The user's settings for an input. By default nothing is set.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Reading {
    /// The input is the output of an earlier step, so its bytes must not be examined for a format.
    pub as_is: bool,
    /// The format of its tables.
    pub table: TableFormat,
    /// The encoding of its text, as a label of the WHATWG Encoding Standard: `windows-1252`.
    pub encoding: Option<String>,
    /// The delimiter between fields.
    pub delimiter: Option<Sign>,
    /// The decimal sign of numbers. The other sign may stand between groups of digits.
    pub decimal: Option<Decimal>,
    /// The quote character around fields, if not `"`.
    pub quote: Option<Quote>,
    /// The character that escapes a quote or itself within quotes.
    pub escape: Option<Sign>,
    /// Number of lines to skip before the header.
    pub skip_lines: u32,
    /// The user has asked to skip 0 lines, so no title is looked for.
    pub skips_no_lines: bool,
    /// The first line of a table is a record. The columns are `column1`, `column2`, and so on.
    pub no_header: bool,
    /// The character that begins comment lines.
    pub comment: Option<Sign>,
    /// The pattern of a log's lines, if its format isn't one that is recognised.
    pub log_pattern: Option<String>,
    /// The values of the program's parameters, if it uses only columns named there. Other columns
    /// then need not be read. This isn't a user's setting and isn't sent with the job.
    pub mentions: Option<String>,
    /// Whether the job may skip bad records. Lines that cannot be read are then left out and
    /// counted. This isn't sent with the settings either: it follows from the job's own limit.
    pub skips_bad: bool,
    /// That limit. It also allows a file that is cut off, and a log with so many foreign lines.
    pub skipped_max: u64,
    /// The job replaces or appends rows, so even a growing file must not end within a record. The
    /// worker adds this to the settings of its tasks. It isn't sent with the job.
    pub overwrites: bool,
}

/// An ASCII character that is used as a delimiter, quote, escape or comment marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sign(u8);

impl Sign {
    /// Returns its byte.
    #[must_use]
    pub fn byte(self) -> u8 {
        self.0
    }
}

impl fmt::Display for Sign {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            b'\t' => f.write_str("tab"),
            byte => write!(f, "{}", char::from(byte)),
        }
    }
}

impl FromStr for Sign {
    type Err = ReadingError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let byte = match text.as_bytes() {
            [byte] => Some(*byte),
            b"tab" | b"\\t" => Some(b'\t'),
            b"comma" => Some(b','),
            b"semicolon" => Some(b';'),
            b"pipe" => Some(b'|'),
            b"space" => Some(b' '),
            _ => None,
        };
        let is_sign = |byte: &u8| byte.is_ascii() && !matches!(byte, b'\n' | b'\r' | 0);
        byte.filter(is_sign).map(Self).ok_or_else(|| ReadingError {
            what: String::new(),
            expected: Self::EXPECTED,
            text: text.to_owned(),
        })
    }
}

/// The character around fields. `None` says that quotes are text like any other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Quote(pub Option<Sign>);

impl fmt::Display for Quote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(sign) => sign.fmt(f),
            None => f.write_str("none"),
        }
    }
}

impl FromStr for Quote {
    type Err = ReadingError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let sign = (text != "none").then(|| text.parse()).transpose();
        let expected = Self::EXPECTED;
        sign.map(Self)
            .map_err(|error| ReadingError { expected, ..error })
    }
}

/// A decimal sign.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Display)]
#[display(rename_all = "lowercase")]
pub enum Decimal {
    /// `.`
    Point,
    /// `,`
    Comma,
}

impl FromStr for Decimal {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "point" | "." => Ok(Self::Point),
            "comma" | "," => Ok(Self::Comma),
            _ => Err("it must be point or comma"),
        }
    }
}

/// An invalid setting for an input.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{what}{}`{text}` is not {expected}", if what.is_empty() { "" } else { ": " })]
pub struct ReadingError {
    /// The parameter.
    pub what: String,
    /// What the parameter accepts.
    pub expected: &'static str,
    /// The value that it was given.
    pub text: String,
}

/// The parameter for the format of tables.
pub const TABLE_OF_STEP: &str = "input.format";
/// The parameter for [`Reading::overwrites`].
const OVERWRITES: &str = "input.overwrites";

impl Reading {
    /// Records that the program uses only the columns named in these parameters.
    pub fn mention(&mut self, parameters: &BTreeMap<String, String>) {
        let texts: Vec<&str> = parameters.values().map(String::as_str).collect();
        self.mentions = Some(texts.join("\n").to_lowercase());
    }

    /// Returns true if a setting makes sense only for CSV, so that no other format is looked for.
    #[must_use]
    pub fn says_csv(&self) -> bool {
        self.delimiter.is_some() || self.quote.is_some() || self.skip_lines > 0 || self.no_header
    }

    /// Returns whether a program may use a column.
    #[must_use]
    pub fn needs(&self, column: &str) -> bool {
        let Some(mentions) = &self.mentions else {
            return true;
        };
        // A name with other characters may be escaped in the parameters, so it is always needed.
        let is_plain = |letter: char| letter.is_alphanumeric() || matches!(letter, '_' | '.');
        !column.chars().all(is_plain) || mentions.contains(&column.to_lowercase())
    }

    /// Returns the settings that travel with a job, by their names after [`PREFIX`].
    fn settings(&mut self) -> [(&'static str, &mut dyn Setting); 11] {
        let Self {
            as_is,
            table,
            encoding,
            delimiter,
            decimal,
            quote,
            escape,
            skip_lines,
            skips_no_lines: _,
            no_header,
            comment,
            log_pattern,
            mentions: _,
            skips_bad: _,
            skipped_max: _,
            overwrites: _,
        } = self;
        [
            ("as-is", as_is),
            ("format", table),
            ("encoding", encoding),
            ("delimiter", delimiter),
            ("decimal", decimal),
            ("quote", quote),
            ("escape", escape),
            ("skip-lines", skip_lines),
            ("no-header", no_header),
            ("comment-lines", comment),
            ("log-pattern", log_pattern),
        ]
    }

    /// Returns the names of the settings that this release knows.
    pub fn names() -> impl Iterator<Item = &'static str> {
        Self::default().settings().map(|(name, _)| name).into_iter()
    }

    /// Adds the settings to the parameters of a step. Defaults add nothing.
    pub fn add_to(&self, parameters: &mut BTreeMap<String, String>) {
        if self.skips_no_lines {
            parameters.insert(format!("{PREFIX}skip-lines"), "0".to_owned());
        }
        if self.overwrites {
            parameters.insert(OVERWRITES.to_owned(), true.to_string());
        }
        for (name, setting) in self.clone().settings() {
            parameters.extend(setting.text().map(|text| (format!("{PREFIX}{name}"), text)));
        }
    }

    /// Removes the settings from the parameters of a step. The remaining parameters are the
    /// program's.
    ///
    /// # Errors
    ///
    /// Returns an error if a value is invalid, or if this release doesn't know a parameter.
    pub fn take_from(parameters: &mut BTreeMap<String, String>) -> Result<Self, ReadingError> {
        let mut reading = Self {
            overwrites: parameters.remove(OVERWRITES).is_some(),
            ..Self::default()
        };
        for (what, text) in parameters.extract_if(.., |name, _| name.starts_with(PREFIX)) {
            reading.skips_no_lines |= what[PREFIX.len()..] == *"skip-lines" && text == "0";
            let mut settings = reading.settings().into_iter();
            let set = match settings.find(|(name, _)| *name == &what[PREFIX.len()..]) {
                Some((_, setting)) => setting.set(&text),
                // This parameter says which files are read, not how.
                None if what == crate::input_list::PARAMETER => Ok(()),
                None => Err("known to this release"),
            };
            set.map_err(|expected| ReadingError {
                what,
                expected,
                text,
            })?;
        }
        Ok(reading)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_said_travels_among_the_parameters_and_leaves_those_of_the_program() {
        let given = Reading {
            as_is: true,
            table: TableFormat::JsonLines,
            encoding: Some("windows-1252".to_owned()),
            delimiter: Some("tab".parse().unwrap()),
            decimal: Some(Decimal::Comma),
            quote: Some("'".parse().unwrap()),
            escape: Some("\\".parse().unwrap()),
            skip_lines: 2,
            skips_no_lines: false,
            no_header: true,
            comment: Some("#".parse().unwrap()),
            log_pattern: Some("$time $text".to_owned()),
            mentions: None,
            skips_bad: false,
            skipped_max: 0,
            overwrites: false,
        };
        let own = BTreeMap::from([("key".to_owned(), "city".to_owned())]);
        let mut parameters = own.clone();
        given.add_to(&mut parameters);
        assert_eq!(parameters.len(), 12);
        assert_eq!(Reading::take_from(&mut parameters), Ok(given));
        assert_eq!(parameters, own);
        let grouped = Reading {
            decimal: Some(Decimal::Point),
            quote: Some(Quote(None)),
            ..Reading::default()
        };
        grouped.add_to(&mut parameters);
        assert_eq!(Reading::take_from(&mut parameters), Ok(grouped));
        Reading::default().add_to(&mut parameters);
        assert_eq!(parameters, own);
    }

    #[test]
    fn splits_of_packed_tables_are_smaller() {
        for (table, expected) in [(TableFormat::Csv, 100), (TableFormat::Parquet, 25)] {
            assert_eq!(table.split_bytes(100), expected);
        }
        assert_eq!(TableFormat::Parquet.split_bytes(1), 1);
    }

    #[test]
    fn columns_are_needed_unless_nothing_names_them() {
        let reading = Reading {
            mentions: Some("city\nsum(amount)\nby.name".to_owned()),
            ..Reading::default()
        };
        for needed in ["City", "Amount", "by.name", "a \"b\"", "name"] {
            assert!(reading.needs(needed), "{needed}");
        }
        assert!(!reading.needs("Price"));
        assert!(Reading::default().needs("Price"));
    }

    #[test]
    fn what_only_a_later_release_knows_is_refused() {
        for (name, text) in [
            ("input.columns", "a"),
            ("input.format", "orc"),
            ("input.delimiter", "ab"),
            ("input.quote", "\n"),
        ] {
            let mut parameters = BTreeMap::from([(name.to_owned(), text.to_owned())]);
            let error = Reading::take_from(&mut parameters).unwrap_err();
            assert!(error.to_string().contains(name), "{error}");
        }
    }
}
