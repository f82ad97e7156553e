//! Keeps the newest snapshot in memory while a master starts.
//!
//! A start needs it three times: to check the log against it, to restore the state, and to tell
//! Raft which entries it covers. Otherwise each step would read and check the whole file again.

use std::sync::Arc;

use parking_lot::Mutex;

use super::{SnapshotStore, StorageError, StoredSnapshot};

/// A snapshot store that caches the newest snapshot during a start. See the module.
pub struct StartSnapshots {
    store: Arc<dyn SnapshotStore>,
    newest: Mutex<Option<StoredSnapshot>>,
}

impl StartSnapshots {
    /// Reads the newest snapshot. Blocks.
    ///
    /// # Errors
    ///
    /// Returns [`StorageError::Damaged`] if it is damaged.
    pub fn read(store: Arc<dyn SnapshotStore>) -> Result<Self, StorageError> {
        let newest = Mutex::new(store.newest()?);
        Ok(Self { store, newest })
    }

    /// Frees the memory. From now on snapshots are read from the disk.
    pub fn release(&self) {
        *self.newest.lock() = None;
    }
}

impl SnapshotStore for StartSnapshots {
    fn save(&self, snapshot: &StoredSnapshot) -> Result<(), StorageError> {
        self.release();
        self.store.save(snapshot)
    }

    fn newest(&self) -> Result<Option<StoredSnapshot>, StorageError> {
        let kept = self.newest.lock().clone();
        if kept.is_some() {
            return Ok(kept);
        }
        self.store.newest()
    }

    fn newest_index(&self) -> Result<Option<u64>, StorageError> {
        let kept = self.newest.lock().as_ref().map(|kept| kept.index);
        if kept.is_some() {
            return Ok(kept);
        }
        self.store.newest_index()
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::storage::SnapshotFiles;

    fn snapshot(index: u64) -> StoredSnapshot {
        StoredSnapshot {
            index,
            meta: Bytes::from_static(b"meta"),
            content: Bytes::from_static(b"state"),
        }
    }

    #[test]
    fn snapshot_is_read_once_until_it_is_released_or_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let files = Arc::new(SnapshotFiles::open(dir.path()).unwrap());
        files.save(&snapshot(1)).unwrap();
        let of_start = StartSnapshots::read(files.clone()).unwrap();
        files.save(&snapshot(2)).unwrap();
        assert_eq!(of_start.newest().unwrap(), Some(snapshot(1)));
        assert_eq!(of_start.newest_index().unwrap(), Some(1));
        of_start.release();
        assert_eq!(of_start.newest().unwrap(), Some(snapshot(2)));
        assert_eq!(of_start.newest_index().unwrap(), Some(2));

        let of_start = StartSnapshots::read(files).unwrap();
        of_start.save(&snapshot(3)).unwrap();
        assert_eq!(of_start.newest().unwrap(), Some(snapshot(3)));
    }
}
