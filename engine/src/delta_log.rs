//! The interface between the writer of an output and the log of a Delta table.
//!
//! The worker knows where the bytes are, and the table engine knows what the log means. Neither
//! crate may depend on the other, so the binary [installs](install) the log.

use std::fmt::Debug;
use std::io;
use std::sync::{Arc, OnceLock};

use vivat_shared::details::ColumnSpelling;

use crate::deleted_keys::KeyChange;
use crate::delta_restore::LogRestore;
use crate::delta_upkeep::LogUpkeep;
use crate::table_files::{FileFacts, Rewrite, RewriteKind, TableDefinition};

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
    /// The number of its rows.
    pub rows: u64,
}

/// The next version of a table. Appends, overwrites, deletes and compactions are all of this type.
#[derive(Debug)]
pub struct Commit {
    /// The version that the job's first plan has seen. `None` if there was no table.
    pub planned: Option<u64>,
    /// The query has read the table, so the new rows may depend on any of the old ones.
    pub reads_table: bool,
    /// How the query has spelled the values within its texts.
    pub spellings: Vec<ColumnSpelling>,
    /// The files that it removes.
    pub removes: Removes,
    /// The new files.
    pub files: Vec<AddedFile>,
    /// The rows in them that the table did not have.
    pub new_rows: u64,
    /// What a merge has done with the keys that the table remembers as deleted.
    pub deleted_keys: Option<KeyChange>,
    /// What the files were written for. The table has this definition afterwards.
    pub definition: TableDefinition,
}

impl Commit {
    /// Returns `None` unless it removes only some files.
    #[must_use]
    pub fn rewrite(&self) -> Option<&Rewrite> {
        match &self.removes {
            Removes::Files(rewrite) => Some(rewrite),
            Removes::Nothing | Removes::All => None,
        }
    }
}

/// The files that a commit removes.
#[derive(Debug)]
pub enum Removes {
    /// It appends.
    Nothing,
    /// It deletes, replaces or compacts.
    Files(Rewrite),
    /// It overwrites.
    All,
}

/// What other writers have done. Later versions never take one of these back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RivalChange {
    /// The log no longer tells.
    Unknown,
    /// They have changed the protocol.
    Protocol,
    /// They have added or removed rows.
    Rows,
    /// They have removed a file of the rewrite, or given it another deletion vector.
    RemovedFile,
    /// They have added rows that may match the condition of the rewrite.
    MatchingRows,
}

/// A version after which the table's last ledger may not fit its rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LedgerBreak {
    /// The commit's version.
    pub version: u64,
    /// What it has done.
    pub kind: BreakKind,
}

/// How a version has replaced the rows of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BreakKind {
    /// Another tool has restored this earlier version. `None` if it does not say which.
    Restore(Option<u64>),
    /// Another tool has overwritten the table.
    Overwrite,
    /// Vivat has overwritten the table from its own rows, and has written a ledger.
    Rewrite,
}

/// What a job needs of a table.
#[derive(Debug, Clone, Copy)]
pub struct Needs {
    /// It removes all rows.
    pub overwrites: bool,
    /// It also replaces the columns.
    pub overwrites_schema: bool,
    /// It removes some files.
    pub rewrite: Option<RewriteKind>,
    /// The table must keep transaction ids for ever.
    pub keeps_transactions: bool,
}

/// The log of a table, at the version that was read last.
pub trait DeltaLog: LogUpkeep + LogRestore {
    /// Reads the latest version, and returns its number. Returns `None` if there is no table.
    fn refresh(&mut self) -> io::Result<Option<u64>>;
    /// Returns `None` if there is no table.
    fn definition(&self) -> Option<TableDefinition>;
    /// Returns why the job cannot write this table.
    fn obstacle(&self, needs: Needs) -> Option<String>;
    /// Returns why the table cannot get the new columns of this definition.
    fn obstacle_to_columns(&self, definition: &TableDefinition) -> Option<String>;
    /// Returns the last transaction id of an application.
    fn transaction(&self, application: &str) -> io::Result<Option<i64>>;
    /// Returns what has happened after a version.
    fn changes(&self, version: u64, rewrite: Option<&Rewrite>) -> io::Result<Vec<RivalChange>>;
    /// Goes back from `version` to the last ledger of this application, and returns the first break
    /// that it meets.
    fn ledger_break(&self, application: &str, version: u64) -> io::Result<Option<LedgerBreak>>;
    /// Writes the next version, with transaction ids by their applications. Returns false if
    /// another writer has taken its number.
    fn commit(&mut self, commit: &Commit, transactions: &[(String, i64)]) -> io::Result<bool>;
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
