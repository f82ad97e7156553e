//! The interface between the writer of an output and the log of a Delta table.
//!
//! The worker knows where the bytes are, and the table engine knows what the log means. Neither
//! crate may depend on the other, so the binary [installs](install) the log.

use std::fmt::Debug;
use std::io;
use std::sync::{Arc, OnceLock};

use crate::table_files::{FileFacts, TableDefinition};

/// A file in a listing.
#[derive(Debug, Clone)]
pub struct Entry {
    /// Its path below the table.
    pub name: String,
    /// Its size.
    pub bytes: u64,
    /// When it was written, in milliseconds since 1970.
    pub modified_ms: i64,
}

/// The folder of a table. Names are paths below it. What is written is durable, and appears whole.
pub trait TableFolder: Debug + Send + Sync {
    /// Lists the files directly in a folder like `_delta_log/`, whose names sort after `after`.
    fn list(&self, folder: &str, after: &str) -> io::Result<Vec<Entry>>;
    /// Returns `None` if there is no such file.
    fn stat(&self, name: &str) -> io::Result<Option<Entry>>;
    /// Returns `None` if there is no such file.
    fn get(&self, name: &str) -> io::Result<Option<Vec<u8>>>;
    /// Does the same for many files, several at once if the store is remote.
    fn get_all(&self, names: &[&str]) -> io::Result<Vec<Option<Vec<u8>>>> {
        names.iter().map(|name| self.get(name)).collect()
    }
    /// Writes a file unless its name is taken, and then returns false.
    fn put_new(&self, name: &str, bytes: &[u8]) -> io::Result<bool>;
    /// Writes a file, also if it exists.
    fn put(&self, name: &str, bytes: &[u8]) -> io::Result<()>;
}

/// A file that a commit adds.
#[derive(Debug)]
pub struct AddedFile {
    /// Its name, size and time.
    pub entry: Entry,
    /// Its partition and statistics.
    pub facts: FileFacts,
}

/// The next version of a table.
#[derive(Debug)]
pub struct Commit<'c> {
    /// What the files were written for. It creates a table that does not exist.
    pub definition: &'c TableDefinition,
    /// The new files.
    pub files: &'c [AddedFile],
    /// All other files are removed.
    pub overwrites: bool,
    /// Transaction ids, each with its application.
    pub transactions: &'c [(String, i64)],
}

/// What a job needs of a table.
#[derive(Debug, Clone, Copy)]
pub struct Needs {
    /// It removes all rows.
    pub overwrites: bool,
    /// The table must keep transaction ids for ever.
    pub keeps_transactions: bool,
}

/// The log of a table, at the version that was read last.
pub trait DeltaLog {
    /// Reads the latest version, and returns its number. Returns `None` if there is no table.
    fn refresh(&mut self) -> io::Result<Option<u64>>;
    /// Returns `None` if there is no table.
    fn definition(&self) -> Option<TableDefinition>;
    /// Returns why the job cannot write this table.
    fn obstacle(&self, needs: Needs) -> Option<String>;
    /// Returns the last transaction id of an application.
    fn transaction(&self, application: &str) -> io::Result<Option<i64>>;
    /// Returns true if a later version than this one may have added or removed rows.
    fn has_changed_rows(&self, version: u64) -> io::Result<bool>;
    /// Writes the next version. Returns false if another writer has taken its number.
    fn commit(&mut self, commit: &Commit<'_>) -> io::Result<bool>;
    /// Writes a checkpoint if the last commit makes one due.
    fn checkpoint(&self) -> io::Result<()>;
}

/// Returns the log in a folder, without reading it.
pub type Open = fn(Arc<dyn TableFolder>) -> Box<dyn DeltaLog>;

static OPEN: OnceLock<Open> = OnceLock::new();

/// Lets this process write Delta tables.
pub fn install(open: Open) {
    OPEN.get_or_init(|| open);
}

/// Returns the log in a folder, without reading it.
///
/// # Errors
///
/// This binary has no table engine.
pub fn open(folder: Arc<dyn TableFolder>) -> io::Result<Box<dyn DeltaLog>> {
    let open = OPEN.get();
    let open = open.ok_or_else(|| io::Error::other(vivat_shared::features::LACKS_TABLES))?;
    Ok(open(folder))
}
