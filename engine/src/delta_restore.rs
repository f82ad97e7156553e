//! What a restore asks of a Delta log. The writer of the output deals with ledgers and rivals.

use std::io;

use vivat_shared::details::Restored;

/// The step from the newest version of a table back to an earlier one.
#[derive(Debug, Default)]
pub struct Rollback {
    /// The lines of the log that remove files, add files and set the columns.
    pub actions: String,
    /// The URIs of the added data files, and of their deletion vectors.
    pub needed_uris: Vec<String>,
    /// The id of the [list of deleted keys](crate::deleted_keys), if that changes.
    pub deleted_keys: Option<i64>,
    /// The log fills in the versions, files, rows and columns.
    pub report: Restored,
}

/// Why a table cannot return to a version.
#[derive(Debug)]
pub enum RollbackRefusal {
    /// The log does not have the version.
    NoVersion,
    /// A feature or a property of the table forbids it, as this sentence says.
    Protected(String),
}

/// A log, at the version that was read last. The table must exist.
pub trait LogRestore {
    /// Returns the last version up to `latest` that the history shows at or before a time.
    fn version_at_time(&self, time_ms: i64, latest: u64) -> io::Result<Option<u64>>;
    /// Compares the table with an earlier version.
    fn rollback(&self, version: u64) -> io::Result<Result<Rollback, RollbackRefusal>>;
    /// Writes the next version, with transaction ids by their applications. Returns false if
    /// another writer has taken its number.
    fn commit_rollback(
        &self,
        rollback: &Rollback,
        transactions: &[(String, i64)],
    ) -> io::Result<bool>;
}
