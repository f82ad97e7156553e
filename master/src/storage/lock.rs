//! Locks a directory for one process.
//!
//! We lock a file of our own before anything else is opened. sled has a lock too, but reports it
//! like any other error, and two masters on one disk deserve a clear message. The kernel releases
//! the lock when the process ends, for whatever reason.

use std::path::Path;

use vivat_disk::FileLock;

use super::StorageError;
use super::durable_file::{create_directory, io};

const FILE: &str = "lock";

/// Creates the directory if it does not exist, closes it to other users, and locks it.
///
/// # Errors
///
/// Returns [`StorageError::DirInUse`] if it is locked already.
pub fn lock_directory(directory: &Path) -> Result<FileLock, StorageError> {
    create_directory(directory)?;
    vivat_disk::ensure_private_root(directory, None).map_err(io("use", directory))?;
    let path = directory.join(FILE);
    let lock = FileLock::take(&path).map_err(io("lock", &path))?;
    lock.ok_or_else(|| StorageError::DirInUse {
        path: directory.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn directory_is_given_once_and_again_after_the_first_lets_go() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("new");
        let first = lock_directory(&path).unwrap();
        assert_matches!(lock_directory(&path), Err(StorageError::DirInUse { .. }));
        drop(first);
        assert!(lock_directory(&path).is_ok());
    }
}
