//! Arguments that say how an input is written.

use clap::Args;
use serde::Deserialize;
use vivat_shared::job::InputFormat;
use vivat_shared::reading::{Decimal, Quote, Reading, Sign, TableFormat};

use super::Switch;
use super::file_value::{scalar, text};

/// The heading of these flags in help.
pub(super) const HEADING: &str = "Reading options";

/// Lists the formats that `--format` accepts, for help and errors.
pub(super) fn formats() -> String {
    format!("text, {}, whole-file or fixed:N", table_formats())
}

/// Lists the formats of tables.
pub(super) fn table_formats() -> String {
    let others: Vec<&str> = TableFormat::names().collect();
    format!("csv, {}", others.join(", "))
}

/// Flags, and keys of a job file, for what cannot be detected from the input itself.
#[derive(Debug, Clone, Default, Args, Deserialize)]
#[command(next_help_heading = HEADING)]
#[serde(default, rename_all = "kebab-case")]
pub struct ReadingArgs {
    /// The encoding of the text, if it is not UTF-8: windows-1252, iso-8859-2, utf-16, ...
    #[arg(long, value_name = "ENCODING")]
    pub encoding: Option<String>,
    /// Separator between the fields of a table: `;`, `|`, tab, ...
    #[arg(long, value_name = "SIGN")]
    #[serde(deserialize_with = "text::<Sign, _, _>")]
    pub delimiter: Option<Sign>,
    /// The decimal sign of numbers in a table: comma for 1.234,5, point for 1,234.5
    #[arg(long, value_name = "point|comma")]
    #[serde(deserialize_with = "text::<Decimal, _, _>")]
    pub decimal: Option<Decimal>,
    /// Quote character around the fields of a table, or none if quotes are plain text
    #[arg(long, value_name = "SIGN")]
    #[serde(deserialize_with = "text::<Quote, _, _>")]
    pub quote: Option<Quote>,
    /// Character that escapes a quote within quotes; without it, such a quote is doubled
    #[arg(long, value_name = "SIGN")]
    #[serde(deserialize_with = "text::<Sign, _, _>")]
    pub escape: Option<Sign>,
    /// Number of lines to skip before the header of a table
    #[arg(long, value_name = "N")]
    #[serde(alias = "skip_lines")]
    pub skip_lines: Option<u32>,
    /// The table has no header; its columns are column1, column2, ...
    #[arg(long, switch())]
    #[serde(alias = "no_header", deserialize_with = "scalar::<bool, _, _>")]
    pub no_header: bool,
    /// Skip the lines of a table that begin with this
    #[arg(long, value_name = "SIGN")]
    #[serde(alias = "comment_lines", deserialize_with = "text::<Sign, _, _>")]
    pub comment_lines: Option<Sign>,
    /// How the lines of a log are written, for --format log: '$time [$level] $message', or a
    /// regular expression with named groups
    #[arg(long, value_name = "PATTERN")]
    #[serde(alias = "log_pattern")]
    pub log_pattern: Option<String>,
}

impl ReadingArgs {
    /// Returns these settings, together with the format of tables.
    #[must_use]
    pub fn reading(&self, table: TableFormat) -> Reading {
        Reading {
            table,
            encoding: self.encoding.clone(),
            delimiter: self.delimiter,
            decimal: self.decimal,
            quote: self.quote,
            escape: self.escape,
            skip_lines: self.skip_lines.unwrap_or_default(),
            skips_no_lines: self.skip_lines == Some(0),
            no_header: self.no_header,
            comment: self.comment_lines,
            log_pattern: self.log_pattern.clone(),
            ..Reading::default()
        }
    }
}

/// `--format`: how bytes become records, and how programs get the records of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FormatArg {
    /// How bytes become records.
    pub input: InputFormat,
    /// How programs get the records of a table.
    pub table: TableFormat,
}

impl From<InputFormat> for FormatArg {
    fn from(input: InputFormat) -> Self {
        Self {
            input,
            table: TableFormat::Csv,
        }
    }
}

impl std::str::FromStr for FormatArg {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let name = if text == "ndjson" { "jsonl" } else { text };
        if let Some(table) = TableFormat::named(name) {
            return Ok(Self {
                input: InputFormat::Csv,
                table,
            });
        }
        let input = text.parse::<InputFormat>();
        input
            .map(Self::from)
            .map_err(|_| format!("`{text}` is not a format: {}", formats()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_lines_are_a_table_and_other_formats_keep_their_meaning() {
        let format: FormatArg = "jsonl".parse().unwrap();
        assert_eq!(format.input, InputFormat::Csv);
        assert_eq!(format.table, TableFormat::JsonLines);
        assert_eq!(
            "fixed:8".parse(),
            Ok(FormatArg::from(InputFormat::Fixed(8)))
        );
        assert_eq!("log".parse::<FormatArg>().unwrap().table, TableFormat::Log);
        let error = "orc".parse::<FormatArg>().unwrap_err();
        assert!(error.contains("jsonl"), "{error}");
    }
}
