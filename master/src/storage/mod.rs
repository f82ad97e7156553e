//! What a master keeps on its disk: the Raft log and vote, snapshots, and the identity. Also the
//! lock that reserves a directory for one process.
//!
//! This module promises durability and knows nothing of Raft: a record is an index and bytes. A
//! write is durable only when its `Done` is called with `Ok`, and must not be acknowledged before
//! that. Every error here is final: the store accepts nothing more, the process exits, and the next
//! process opens the disk again. A failed fsync is never repeated, because the kernel may have
//! dropped the pages and would then report success.
//!
//! Only `sled_log` knows sled.

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::watch;
use vivat_core::level::newer_is_needed;

pub mod durable_file;
pub mod lock;
pub mod memory_log;
pub mod sled_log;
pub mod snapshot_file;
pub mod start_snapshots;

pub use lock::lock_directory;
pub use memory_log::MemoryLog;
pub use sled_log::SledLog;
pub use snapshot_file::{SnapshotFiles, StoredSnapshot};
pub use start_snapshots::StartSnapshots;

/// A log record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// The position in the log. Indexes have no gaps.
    pub index: u64,
    /// The content, at most a little over 64 KiB.
    pub bytes: Bytes,
}

/// Small values beside the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum MetaKey {
    /// Raft's vote. It is durable when acknowledged.
    Vote,
    /// The id of the last purged record, written by [`LogStore::purge`].
    Purged,
    /// A hint about which record was committed last. It may be lost.
    Committed,
}

/// A callback that is called once, when a write is durable or has failed for good. It may run on
/// any thread and must not block.
pub type Done = Box<dyn FnOnce(Result<(), Arc<StorageError>>) + Send>;

/// A Raft log.
///
/// Writes take effect in the order of the calls. A write is readable when the call returns, and
/// durable when `done` is called.
pub trait LogStore: Send + Sync + 'static {
    /// Adds records after the last one, or after the last purged one.
    fn append(&self, records: Vec<Record>, done: Done);

    /// Returns the existing records in a range. Records may be missing only before the first and
    /// after the last index of the log. Returns `None` if the disk must be read.
    fn read_cached(&self, range: Range<u64>) -> Option<Vec<Record>>;

    /// Returns the same records, and reads the disk if necessary. Blocks.
    ///
    /// # Errors
    ///
    /// Returns an error if a record is missing or damaged.
    fn read(&self, range: Range<u64>) -> Result<Vec<Record>, Arc<StorageError>>;

    /// Returns the indexes that exist. The range is empty if there are none.
    fn range(&self) -> Range<u64>;

    /// Removes every record after `last`.
    fn truncate_after(&self, last: Option<u64>);

    /// Removes every record up to and including `upto`, after `mark` is durable under
    /// [`MetaKey::Purged`].
    fn purge(&self, upto: u64, mark: Bytes);

    /// Saves Raft's vote.
    fn save_vote(&self, vote: Bytes, done: Done);

    /// Saves a hint about which record was committed last. It is never ahead of the records, and
    /// may be lost.
    fn save_committed(&self, committed: Bytes);

    /// Returns a value, if it was ever set.
    fn meta(&self, key: MetaKey) -> Option<Bytes>;

    /// Returns the first index to keep. The newest records are kept, up to `entries_max` records
    /// and `bytes_max` bytes, but never fewer than `entries_min`.
    fn keep_from(&self, entries_max: u64, bytes_max: u64, entries_min: u64) -> u64;

    /// Returns the error that stopped the store, once there is one.
    fn failure(&self) -> watch::Receiver<Option<Arc<StorageError>>>;
}

/// Snapshots of one replica. All calls block.
pub trait SnapshotStore: Send + Sync + 'static {
    /// Saves a snapshot durably, and removes older ones.
    ///
    /// # Errors
    ///
    /// Returns an error if the disk cannot write it.
    fn save(&self, snapshot: &StoredSnapshot) -> Result<(), StorageError>;

    /// Returns the newest snapshot, if there is any.
    ///
    /// # Errors
    ///
    /// Returns [`StorageError::Damaged`] if it is damaged.
    fn newest(&self) -> Result<Option<StoredSnapshot>, StorageError>;

    /// Returns the last log index that the newest snapshot covers. Does not check the snapshot.
    ///
    /// # Errors
    ///
    /// Returns an error if the disk cannot be read.
    fn newest_index(&self) -> Result<Option<u64>, StorageError> {
        Ok(self.newest()?.map(|newest| newest.index))
    }
}

/// Why a disk failed. The store cannot be used any more after any of these.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// Another process has locked the directory.
    #[error("{path} is in use by another process")]
    DirInUse {
        /// The directory.
        path: PathBuf,
    },
    /// An operation of the operating system failed.
    #[error("cannot {action} {path}")]
    Io {
        /// The operation.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The error of the operating system.
        #[source]
        source: io::Error,
    },
    /// The database does not open, because it is damaged.
    #[error("cannot open the raft log in {path}")]
    DoesNotOpen {
        /// The directory of the database.
        path: PathBuf,
        /// The error of the database.
        #[source]
        source: sled_log::DatabaseError,
    },
    /// An operation of the database failed.
    #[error("cannot {action} in the raft log")]
    Database {
        /// The operation.
        action: &'static str,
        /// The error of the database.
        #[source]
        source: sled_log::DatabaseError,
    },
    /// The stored bytes are damaged.
    #[error("{what} in {path} is damaged: {problem}")]
    Damaged {
        /// What is damaged.
        what: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The damage that was found.
        problem: String,
    },
    /// A newer program wrote the file and named the version that can read it.
    #[error("{path} is from a newer release: {}", newer_is_needed(.needs))]
    Newer {
        /// The file.
        path: PathBuf,
        /// The first version of vivat that can read it. Empty if that is not known.
        needs: String,
    },
    /// A newer program wrote the data.
    #[error(
        "{path} has format {found}, this program reads {supported}: {}",
        newer_is_needed("")
    )]
    Format {
        /// The file or directory.
        path: PathBuf,
        /// The format that was found.
        found: u32,
        /// The newest format that this program can read.
        supported: u32,
    },
    /// The store has stopped after an earlier error.
    #[error("the raft log stopped after an earlier error")]
    Failed,
    /// The writer's thread panicked, because of a defect here or in the database.
    #[error("the writer of the raft log panicked")]
    WriterPanicked,
}

impl StorageError {
    /// Returns true if another process has locked the directory.
    #[must_use]
    pub fn is_in_use(&self) -> bool {
        matches!(self, Self::DirInUse { .. })
    }

    /// Returns true if the data on the disk is damaged, so that this replica is lost. Otherwise
    /// another start may succeed.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        match self {
            Self::DoesNotOpen { .. } | Self::Damaged { .. } => true,
            Self::DirInUse { .. }
            | Self::Io { .. }
            | Self::Database { .. }
            | Self::Newer { .. }
            | Self::Format { .. }
            | Self::Failed
            | Self::WriterPanicked => false,
        }
    }
}
