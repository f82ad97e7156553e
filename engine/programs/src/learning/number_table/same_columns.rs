//! Checks that all files have the same columns in the same places.
//!
//! Rows of numbers are read by position. A job's plan normally matches the columns of files by
//! name, but not if there are very many files or the names are too long. Such files are read as
//! they are, so columns could get mixed up. To catch that, the map of each file's first split sends
//! the column names to a reduce, which compares them.

use serde::{Deserialize, Serialize};
use vivat_mapreduce::{MapContext, ProgramError};
use vivat_shared::binary;

use crate::tables::table::names::list;

/// Maximum number of bytes of a list of columns that a message quotes.
const SHOWN_BYTES_MAX: usize = 300;

/// The columns of a file, as a program sees them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FileColumns {
    /// The file as the user wrote it.
    display: String,
    names: Vec<String>,
}

impl FileColumns {
    /// Returns the columns if this is the first split of a table. Later splits need not send them.
    pub(crate) fn from_context(context: &MapContext<'_>) -> Option<Self> {
        let header = context.header.filter(|_| context.split_offset == 0)?;
        let names = header.names().iter();
        let names = names.map(|name| String::from_utf8_lossy(name).into_owned());
        Some(Self {
            display: context.display.to_owned(),
            names: names.collect(),
        })
    }

    /// Encodes the columns for a map to send.
    ///
    /// # Errors
    ///
    /// Returns an error if the columns cannot be encoded.
    pub(crate) fn encode(&self) -> Result<Vec<u8>, ProgramError> {
        let encoded = postcard::to_vec(self);
        encoded.map_err(|error| ProgramError::new(format!("columns cannot be encoded: {error}")))
    }

    pub(crate) fn names(&self) -> &[String] {
        &self.names
    }

    /// Returns the names for a message, as they are typed in a list.
    fn shown(&self) -> String {
        let text = list(self.names.iter().map(String::as_str));
        let end = text.floor_char_boundary(SHOWN_BYTES_MAX);
        match end < text.len() {
            true => format!("{}...", &text[..end]),
            false => text,
        }
    }
}

/// Compares the columns of files with those of the first.
#[derive(Debug, Default)]
pub(crate) struct SameColumns {
    first: Option<FileColumns>,
}

impl SameColumns {
    /// Adds a file.
    ///
    /// # Errors
    ///
    /// Returns an error if its columns or their order differ from the first file's. Case is
    /// ignored.
    pub(crate) fn add(&mut self, file: FileColumns) -> Result<(), ProgramError> {
        let Some(first) = &self.first else {
            self.first = Some(file);
            return Ok(());
        };
        let lower = |it: &FileColumns| -> Vec<String> {
            it.names.iter().map(|name| name.to_lowercase()).collect()
        };
        if first.names == file.names || lower(first) == lower(&file) {
            return Ok(());
        }
        Err(ProgramError::new(format!(
            "files that are read together need the same columns in the same order: {} has {}, {} \
             has {}; -p columns=... names the columns to read",
            first.display,
            first.shown(),
            file.display,
            file.shown()
        )))
    }

    /// Like [`Self::add`], for the encoded columns that a map has sent.
    ///
    /// # Errors
    ///
    /// Returns an error if the columns differ or cannot be decoded.
    pub(crate) fn add_encoded(&mut self, sent: &[u8]) -> Result<(), ProgramError> {
        let file = binary::decode(sent);
        let file = file.map_err(|error| ProgramError::new(format!("columns of a map: {error}")))?;
        self.add(file)
    }

    /// Returns the columns of the first file.
    pub(crate) fn first(&self) -> Option<&FileColumns> {
        self.first.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(display: &str, names: &[&str]) -> FileColumns {
        FileColumns {
            display: display.to_owned(),
            names: names.iter().map(|name| (*name).to_owned()).collect(),
        }
    }

    #[test]
    fn file_with_another_order_is_refused_with_both_orders_and_what_to_do() {
        let mut columns = SameColumns::default();
        assert_eq!(columns.add(file("a.csv", &["x", "a,b", "Class"])), Ok(()));
        assert_eq!(columns.add(file("b.csv", &["X", "a,b", "class"])), Ok(()));
        let refused = columns.add(file("c.csv", &["class", "x", "a,b"]));
        let refused = refused.expect_err("its order differs").detail;
        let both = "a.csv has x,\"a,b\",Class, c.csv has class,x,\"a,b\"; -p columns=...";
        assert!(refused.contains(both), "{refused}");
        let sent = file("d.csv", &["x"]).encode().expect("it is encoded");
        assert!(columns.add_encoded(&sent).is_err());
    }

    #[test]
    fn long_lists_are_cut_in_messages() {
        let name = "ä".repeat(SHOWN_BYTES_MAX);
        let mut columns = SameColumns::default();
        assert_eq!(columns.add(file("a", &[&name])), Ok(()));
        let refused = columns.add(file("b", &["x", &name]));
        let refused = refused.expect_err("it has one more").detail;
        assert!(refused.len() < 3 * SHOWN_BYTES_MAX, "{refused}");
    }
}
