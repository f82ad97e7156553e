//! What checkpoints and vacuums ask of a Delta log. The log only answers: the writer of the output
//! decides what goes.

use std::io;
use std::time::Duration;

/// What a table's properties say about its past.
#[derive(Debug, Clone, Copy)]
pub struct Retention {
    /// How long a replaced version stays readable.
    pub files: Duration,
    /// How long its log stays. `None` if that is never cleaned.
    pub log: Option<Duration>,
}

/// A data file or a file of deletion vectors that the log has removed.
#[derive(Debug)]
pub struct Tombstone {
    /// Its URI, relative to the table or absolute.
    pub uri: String,
    /// When that was, by the clock of its writer.
    pub removed_ms: Option<i64>,
}

/// A transaction id.
#[derive(Debug)]
pub struct Transaction {
    /// Whose it is.
    pub application: String,
    /// Its value.
    pub id: i64,
    /// When it was set, by the clock of its writer.
    pub updated_ms: Option<i64>,
}

/// What one commit names.
#[derive(Debug, Default)]
pub struct CommitContents {
    /// The URIs of all files that it adds or removes, and of their deletion vectors.
    pub uris: Vec<String>,
    /// The ids that it sets.
    pub transactions: Vec<Transaction>,
    /// It may show values of rows that it removes: in a condition, a partition or statistics.
    pub shows_removed_values: bool,
}

/// A log, at the version that was read last. The table must exist.
pub trait LogUpkeep {
    /// Returns the retention, or why a vacuum could harm this table.
    fn retention(&self) -> Result<Retention, String>;
    /// Returns the URIs of the version's data files and deletion vectors.
    fn live_files(&self) -> io::Result<Vec<String>>;
    /// Returns the removed files that the last checkpoint and the later commits have.
    fn tombstones(&self) -> io::Result<Vec<Tombstone>>;
    /// Returns true if an earlier version has such files, and the log still has that version.
    fn has_tombstones_at(&self, version: u64) -> io::Result<bool>;
    /// Reads commits, and returns them in the same order. One that is gone is `None`.
    fn commits(&self, versions: &[u64]) -> io::Result<Vec<Option<CommitContents>>>;
    /// Returns a transaction id as an earlier version has it, if the log still has that version.
    fn transaction_at(&self, version: u64, application: &str) -> io::Result<Option<i64>>;
    /// Returns the last checkpoint up to a version that can stand for all the log before it.
    fn checkpoint_up_to(&self, version: u64) -> io::Result<Option<u64>>;
    /// Counts the files below a size in each partition. Of a large table, it counts nothing unless
    /// a checkpoint is due.
    fn count_small_files(&self, bytes: u64) -> io::Result<Vec<u64>>;
    /// Returns true if the next version should get a checkpoint.
    fn is_checkpoint_due(&self) -> bool;
    /// Returns true if the log still has a version, and can write a checkpoint for it.
    fn can_checkpoint(&self, version: u64) -> io::Result<bool>;
    /// Writes the checkpoint of a version. `keeps` is asked about each transaction id, the newest
    /// first.
    fn checkpoint(
        &self,
        version: u64,
        keeps: &mut dyn FnMut(&Transaction) -> bool,
    ) -> io::Result<()>;
    /// Returns the columns that a ledger has of a source without their example values, or `None` if
    /// they have none. Releases up to 0.7.0 stored such values.
    fn without_examples(&self, columns: &[u8]) -> io::Result<Option<Vec<u8>>>;
    /// Writes a next version that changes nothing. Returns false if its number is taken.
    fn commit_empty(&self) -> io::Result<bool>;
}
