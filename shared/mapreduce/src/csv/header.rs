//! The names of a table's columns.

use memchr::{memchr, memchr_iter};
use vivat_shared::reading::{Reading, TableFormat};

use super::{BYTE_ORDER_MARK, CsvRow, unclosed};
use crate::csv_ends::CsvSlice;
use crate::error::ProgramError;
use crate::record::Record;
use crate::spelling::edits;

/// The first record of a file: the names of its columns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CsvHeader {
    names: Vec<Vec<u8>>,
    /// Offset in the file at which the records begin.
    pub end: u64,
    /// Whether CSV dialect flags such as `--delimiter` could change the names.
    has_flags: bool,
    /// Whether the names are those of a log without a pattern.
    is_of_log: bool,
}

impl CsvHeader {
    /// Reads the header from the beginning of a file. Returns `None` if more of the file is needed
    /// to find the header's end; `is_all` says that `bytes` is the whole file.
    ///
    /// # Errors
    ///
    /// Returns an error if the file has no header, or the header has an open quote.
    pub fn parse(bytes: &[u8], is_all: bool) -> Result<Option<Self>, ProgramError> {
        let text = bytes.strip_prefix(BYTE_ORDER_MARK).unwrap_or(bytes);
        let mark = bytes.len() - text.len();
        let Some(slice) = CsvSlice::first(text) else {
            let missing = || ProgramError::at(0, "the file is empty, so there is no header");
            return if is_all { Err(missing()) } else { Ok(None) };
        };
        // A `\r` at the very end may be the first half of a line end.
        if slice.next == text.len() && !is_all && !text.ends_with(b"\n") {
            return Ok(None);
        }
        let mut row = CsvRow::default();
        let record = Record {
            bytes: &text[slice.start..slice.end],
            offset: (mark + slice.start) as u64,
        };
        let columns = match memchr(b'"', record.bytes) {
            None => memchr_iter(b',', record.bytes).count() + 1,
            Some(_) => match row.unquote(record.bytes) {
                Some(columns) => columns,
                // `bytes` may end in the middle of a quoted field.
                None if !is_all => return Ok(None),
                None => return Err(unclosed(record.offset)),
            },
        };
        // Old databases and people write spaces around names.
        let names = row
            .read(record, columns)?
            .iter()
            .map(|name| name.trim_ascii().to_vec())
            .collect();
        Ok(Some(Self {
            names,
            end: (mark + slice.next) as u64,
            has_flags: false,
            is_of_log: false,
        }))
    }

    /// Returns the header of a table that is not CSV.
    #[must_use]
    pub fn with_names(names: Vec<Vec<u8>>) -> Self {
        Self {
            names,
            end: 0,
            has_flags: false,
            is_of_log: false,
        }
    }

    /// Lets errors about missing columns suggest CSV dialect flags, if such flags apply. They don't
    /// apply to other formats, or to the output of an earlier step.
    #[must_use]
    pub fn read_as(self, reading: &Reading) -> Self {
        Self {
            has_flags: reading.table == TableFormat::Csv && !reading.as_is,
            is_of_log: reading.table == TableFormat::Log && reading.log_pattern.is_none(),
            ..self
        }
    }

    /// Returns the header of the same file with other columns.
    #[must_use]
    pub fn renamed(&self, names: Vec<Vec<u8>>) -> Self {
        Self { names, ..*self }
    }

    /// Returns the columns' names in order.
    #[must_use]
    pub fn names(&self) -> &[Vec<u8>] {
        &self.names
    }

    /// Returns whether a column has exactly this name.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        self.names.iter().any(|other| other == name.as_bytes())
    }

    /// Returns the names that match a column only if case is ignored. A further column could still
    /// match such a name exactly. Returns `None` if a name matches no column.
    #[must_use]
    #[deprecated(note = "a plan finds all columns")]
    pub fn unsettled<'n>(&self, names: impl IntoIterator<Item = &'n str>) -> Option<Vec<String>> {
        let others = names.into_iter().filter(|name| !self.has(name));
        let others = others.map(|name| self.column(name).ok().map(|_| name.to_owned()));
        others.collect()
    }

    /// Returns the column that somebody probably meant who typed `name`.
    #[must_use]
    pub fn nearest(&self, name: &str) -> Option<String> {
        let edits_max = match name.chars().count() {
            0..=3 => 1,
            letters => (letters / 3).max(2),
        };
        let names = self.names.iter().map(|name| String::from_utf8_lossy(name));
        let (edits, known) = names.map(|known| (edits(&known, name), known)).min()?;
        (edits <= edits_max).then(|| known.into_owned())
    }

    /// Returns the index of a column.
    ///
    /// # Errors
    ///
    /// Returns an error if no column has that name, or several have.
    pub fn column(&self, name: &str) -> Result<usize, ProgramError> {
        let of = |is_it: &dyn Fn(&[u8]) -> bool| -> Vec<usize> {
            let names = self.names.iter().enumerate();
            let found = names.filter(|(_, other)| is_it(other));
            found.map(|(index, _)| index).collect()
        };
        let mut found = of(&|other| other == name.as_bytes());
        if found.is_empty() {
            // Fall back to ignoring case, because users rarely remember it.
            let lower = name.to_lowercase();
            found = of(&|other| String::from_utf8_lossy(other).to_lowercase() == lower);
        }
        let refuse = |detail: String| Err(ProgramError::at(0, detail));
        match found.as_slice() {
            [index] => Ok(*index),
            [_, _, ..] => refuse(format!(
                "there are several columns `{name}`: give them different names in the file"
            )),
            [] => {
                let names = self.names.iter().take(SHOWN_NAMES_MAX);
                let names: Vec<_> = names.map(|name| String::from_utf8_lossy(name)).collect();
                let more = match self.names.len() {
                    _ if self.has_flags && name.starts_with("column") => {
                        " (if the table has no header, add --no-header)"
                    }
                    _ if self.is_of_log => {
                        " (for other columns, describe the lines with --log-pattern)"
                    }
                    // A title above a table seldom has more than two fields, so the header is
                    // probably further down.
                    0..=2 if self.has_flags => {
                        " (if there are lines above the header, add --skip-lines N; if \
                              another character separates the fields, add --delimiter)"
                    }
                    0..=SHOWN_NAMES_MAX => "",
                    _ => ", ...",
                };
                let there_are = match self.nearest(name) {
                    Some(near) => format!("did you mean `{near}`? There are"),
                    None => "there are".to_owned(),
                };
                refuse(format!(
                    "there is no column `{name}`, {there_are}: {}{more}",
                    names.join(", ")
                ))
            }
        }
    }
}

/// Maximum number of column names in an error message.
const SHOWN_NAMES_MAX: usize = 100;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misspelt_column_is_answered_with_the_nearest_one() {
        let header = CsvHeader::parse(b"team,score,user_id", true).expect("it is one");
        let header = header.expect("it is whole");
        for (typed, meant) in [
            ("taem", "team"),
            ("Scores", "score"),
            ("user-id", "user_id"),
        ] {
            let missing = header.column(typed).expect_err("there is none").detail;
            let told = format!("did you mean `{meant}`? There are: team, score, user_id");
            assert!(missing.ends_with(&told), "{missing}");
        }
    }

    #[test]
    fn flags_of_csv_are_proposed_for_csv_of_the_user_alone() {
        let csv = Reading::default();
        let parquet = Reading {
            table: TableFormat::Parquet,
            ..Reading::default()
        };
        let of_a_step = Reading {
            as_is: true,
            ..Reading::default()
        };
        for (names, reading, is_proposed) in [
            ("team,score", &csv, true),
            ("team,score", &parquet, false),
            ("team,score", &of_a_step, false),
            ("team,score,city", &csv, false),
        ] {
            let header = CsvHeader::parse(names.as_bytes(), true).expect("it is one");
            let header = header.expect("it is whole").read_as(reading);
            let missing = header.column("points").expect_err("there is none").detail;
            let listed = "there is no column `points`, there are: team, score";
            assert!(missing.starts_with(listed), "{missing}");
            assert_eq!(missing.contains("--skip-lines"), is_proposed, "{missing}");
        }
    }
}
