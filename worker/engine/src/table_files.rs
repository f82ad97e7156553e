//! The files of a [table output](vivat_shared::table_output), on their way from a task.
//!
//! A task has one stream of bytes for its result. It sends one file after another, each behind a
//! header. The worker, or the client that fetches the result, gives them their names.
//!
//! ```text
//! stream: frame ...
//! frame:  length of the header (u32) | header as JSON | the bytes of a file
//! ```

use std::collections::BTreeMap;
use std::io::{self, Write};

use serde::{Deserialize, Serialize};

/// The columns of a Delta table. Files fit a table if they were written for an equal definition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableDefinition {
    /// The schema, as the JSON of Delta's protocol.
    pub schema: String,
    /// The names of the partition columns.
    pub partition_by: Vec<String>,
}

/// What a Delta log says of the rows in a file.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct FileFacts {
    /// The values of the partition columns, as Delta's protocol writes them.
    pub partition: BTreeMap<String, Option<String>>,
    /// The statistics, as the JSON of Delta's protocol.
    pub statistics: String,
}

/// The beginning of a frame.
#[derive(Debug, Serialize, Deserialize)]
pub enum Header {
    /// The files are for this Delta table. No bytes follow.
    Table(TableDefinition),
    /// The bytes of a file follow.
    File {
        /// Like `day=2026-01-31/`, or empty.
        folder: String,
        /// The size of the file.
        bytes: u64,
        /// `None` unless it is for a Delta table.
        facts: Option<FileFacts>,
    },
}

impl Header {
    /// Begins a frame.
    ///
    /// # Errors
    ///
    /// Those of `out`.
    pub fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        let json = serde_json::to_vec(self)?;
        let length = u32::try_from(json.len()).map_err(io::Error::other)?;
        out.write_all(&length.to_le_bytes())?;
        out.write_all(&json)
    }

    /// Returns the header at the front of some bytes and its length, or `None` if more are needed.
    ///
    /// # Errors
    ///
    /// The bytes are no header.
    pub fn read(bytes: &[u8]) -> io::Result<Option<(Self, usize)>> {
        let Some((length, rest)) = bytes.split_first_chunk() else {
            return Ok(None);
        };
        let Some(json) = rest.get(..u32::from_le_bytes(*length) as usize) else {
            return Ok(None);
        };
        let header = serde_json::from_slice(json)?;
        Ok(Some((header, length.len() + json.len())))
    }
}
