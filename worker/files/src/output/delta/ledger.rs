//! The ledgers, which list the inputs that loads have read.
//!
//! A plan writes a ledger under a random id, and never changes it. The commit of the rows also sets
//! a transaction id to that number. So the table's log says which ledger counts, and rows and
//! inputs are recorded together or not at all.

use std::io;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use vivat_engine::delta_log::TableFolder;

/// The application whose transaction id names the last ledger.
pub(super) const APPLICATION: &str = "vivat-loads";
pub(super) const FOLDER: &str = "_vivat/loads/";
const FORMAT_VERSION: u32 = 1;

/// An input as it was when it was loaded.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct LoadedFile {
    /// Its URL, or its path without links.
    pub path: String,
    pub bytes: u64,
    /// Its entity tag, or the time of a local file.
    pub version: String,
    /// It tells a local file that was only touched from one that was edited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub crc32c: Option<u32>,
}

/// What a local file keeps when it is moved: its size, time and checksum.
pub(super) type Marks = (u64, String, u32);

impl LoadedFile {
    pub(super) fn marks(&self) -> Option<Marks> {
        Some((self.bytes, self.version.clone(), self.crc32c?))
    }
}

/// The record of one load.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Ledger {
    /// The tag of its job, for people.
    pub job: String,
    /// The ledgers that its plan has read, the oldest first. The last is its parent.
    pub earlier: Vec<i64>,
    /// It lists all files, so that later loads need none of the earlier ledgers.
    pub is_complete: bool,
    pub files: Vec<LoadedFile>,
}

#[derive(Serialize, Deserialize)]
struct Stored<'j> {
    format_version: u32,
    #[serde(borrow)]
    ledger: &'j RawValue,
    crc32c: u32,
}

pub(super) fn name(id: i64) -> String {
    format!("{FOLDER}{id}.json")
}

impl Ledger {
    /// Writes it under a new id, and returns that.
    pub(super) fn write(&self, folder: &dyn TableFolder) -> io::Result<i64> {
        let ledger = serde_json::value::to_raw_value(self)?;
        let stored = serde_json::to_vec(&Stored {
            format_version: FORMAT_VERSION,
            crc32c: crc32c::crc32c(ledger.get().as_bytes()),
            ledger: &ledger,
        })?;
        let id = rand::random_range(1..i64::MAX);
        // Only an earlier try of this request can have taken a random name.
        folder.put_new(&name(id), &stored).map(|_| id)
    }

    /// Returns `None` if there is no such ledger.
    pub(super) fn read(folder: &dyn TableFolder, id: i64) -> io::Result<Option<Self>> {
        let Some(json) = folder.get(&name(id))? else {
            return Ok(None);
        };
        let refused = |problem: &str| io::Error::other(format!("{} {problem}", name(id)));
        let damaged = || refused("is damaged: restore it, or load all files with --overwrite");
        let stored: Stored<'_> = serde_json::from_slice(&json).map_err(|_| damaged())?;
        if stored.format_version > FORMAT_VERSION {
            return Err(refused("has a newer format: use a newer vivat"));
        }
        if stored.crc32c != crc32c::crc32c(stored.ledger.get().as_bytes()) {
            return Err(damaged());
        }
        let ledger = serde_json::from_str(stored.ledger.get());
        ledger.map(Some).map_err(|_| damaged())
    }

    /// Returns the ledger that was the last one when this load was planned.
    pub(super) fn parent(&self) -> Option<i64> {
        self.earlier.last().copied()
    }
}
