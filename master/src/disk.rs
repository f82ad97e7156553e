//! The whole disk of a replica: its identity, its log and vote, and its snapshots.
//!
//! Masters use [`Directory`]. A master of a temporary cluster may use [`Memory`]. Simulations have
//! disks of their own, which lose what was not synced.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;
use vivat_disk::FileLock;

use crate::identity::Identity;
use crate::storage::memory_log::SyncMode;
use crate::storage::{
    LogStore, MemoryLog, SledLog, SnapshotFiles, SnapshotStore, StorageError, StoredSnapshot,
    lock_directory,
};

/// A disk. All calls block.
pub trait Disk: fmt::Debug + Send + Sync + 'static {
    /// Locks the disk for this process. Must be called first.
    ///
    /// # Errors
    ///
    /// Returns [`StorageError::DirInUse`] if another process has locked it.
    fn take(&self) -> Result<(), StorageError>;

    /// Reads the identity, if there is one.
    ///
    /// # Errors
    ///
    /// Returns an error if the identity cannot be read or is damaged.
    fn identity(&self) -> Result<Option<Identity>, StorageError>;

    /// Saves an identity. It is durable on return.
    ///
    /// # Errors
    ///
    /// Returns an error if the disk cannot write it.
    fn save_identity(&self, identity: &Identity) -> Result<(), StorageError>;

    /// Opens the snapshots.
    ///
    /// # Errors
    ///
    /// Returns an error if the disk cannot be read.
    fn snapshots(&self) -> Result<Arc<dyn SnapshotStore>, StorageError>;

    /// Opens the log. The disk stays locked until the log is closed.
    ///
    /// # Errors
    ///
    /// Returns an error if the log is damaged or cannot be read.
    fn log(&self) -> Result<Arc<dyn LogStore>, StorageError>;
}

/// A disk that is a directory of the file system.
#[derive(Debug)]
pub struct Directory {
    path: PathBuf,
    lock: Mutex<Option<FileLock>>,
    taken: Arc<Notify>,
}

impl Directory {
    /// Creates the disk. [`Disk::take`] creates the directory if it does not exist.
    #[must_use]
    pub fn new(path: PathBuf) -> Self {
        Self {
            path,
            lock: Mutex::default(),
            taken: Arc::default(),
        }
    }

    /// Returns a signal that fires once this process has locked the directory. Until then, its
    /// files may belong to another process.
    #[must_use]
    pub fn taken(&self) -> Arc<Notify> {
        Arc::clone(&self.taken)
    }
}

impl Disk for Directory {
    fn take(&self) -> Result<(), StorageError> {
        let taken = lock_directory(&self.path)?;
        *self.lock.lock() = Some(taken);
        self.taken.notify_one();
        Ok(())
    }

    fn identity(&self) -> Result<Option<Identity>, StorageError> {
        Identity::load(&self.path)
    }

    fn save_identity(&self, identity: &Identity) -> Result<(), StorageError> {
        identity.save(&self.path)
    }

    fn snapshots(&self) -> Result<Arc<dyn SnapshotStore>, StorageError> {
        Ok(Arc::new(SnapshotFiles::open(&self.path.join("snapshots"))?))
    }

    fn log(&self) -> Result<Arc<dyn LogStore>, StorageError> {
        let log = SledLog::open(&self.path.join("log"))?;
        let mut lock = self.lock.lock();
        // The log keeps the lock, because it is closed last.
        Ok(match lock.take() {
            Some(lock) => Arc::new(log.holding(lock)),
            None => Arc::new(log),
        })
    }
}

/// A disk in memory, for a cluster that ends with its process. Clones share it.
///
/// There is nothing to sync, because nothing survives the process. The masters of every other
/// cluster need a [`Directory`]: they must not forget what they have acknowledged (S9).
#[derive(derive_more::Debug, Clone)]
#[debug("Memory")]
pub struct Memory {
    log: MemoryLog,
    files: Arc<Mutex<Files>>,
}

/// The files other than the log.
#[derive(Default)]
struct Files {
    identity: Option<Identity>,
    snapshot: Option<StoredSnapshot>,
}

impl Default for Memory {
    fn default() -> Self {
        Self {
            log: MemoryLog::new(SyncMode::AtOnce),
            files: Arc::default(),
        }
    }
}

impl Disk for Memory {
    fn take(&self) -> Result<(), StorageError> {
        // No other process can reach it.
        Ok(())
    }

    fn identity(&self) -> Result<Option<Identity>, StorageError> {
        Ok(self.files.lock().identity)
    }

    fn save_identity(&self, identity: &Identity) -> Result<(), StorageError> {
        self.files.lock().identity = Some(*identity);
        Ok(())
    }

    fn snapshots(&self) -> Result<Arc<dyn SnapshotStore>, StorageError> {
        Ok(Arc::new(self.clone()))
    }

    fn log(&self) -> Result<Arc<dyn LogStore>, StorageError> {
        Ok(Arc::new(self.log.clone()))
    }
}

impl SnapshotStore for Memory {
    fn save(&self, snapshot: &StoredSnapshot) -> Result<(), StorageError> {
        let mut files = self.files.lock();
        // A newer snapshot may have been saved in the meantime. Keep it.
        let have = files.snapshot.as_ref().map_or(0, |have| have.index);
        if have <= snapshot.index {
            files.snapshot = Some(snapshot.clone());
        }
        Ok(())
    }

    fn newest(&self) -> Result<Option<StoredSnapshot>, StorageError> {
        Ok(self.files.lock().snapshot.clone())
    }
}
