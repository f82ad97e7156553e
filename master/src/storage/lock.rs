//! Locks a directory for one process.
//!
//! We lock a file of our own before anything else is opened. sled has a lock too, but reports it
//! like any other error, and two masters on one disk deserve a clear message. The kernel releases
//! the lock when the process ends, for whatever reason.

use std::fs::{File, OpenOptions};
use std::path::Path;

use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;

use super::StorageError;
use super::durable_file::{create_directory, io};

const FILE: &str = "lock";

/// The exclusive right to use a directory, until it is dropped.
#[derive(Debug)]
pub struct DirLock {
    file: File,
}

impl DirLock {
    /// Creates the directory if it does not exist, and locks it.
    ///
    /// # Errors
    ///
    /// Returns [`StorageError::DirInUse`] if another process has locked it, or another `DirLock` of
    /// this process.
    pub fn take(directory: &Path) -> Result<Self, StorageError> {
        create_directory(directory)?;
        let path = directory.join(FILE);
        let file = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .open(&path)
            .map_err(io("open", &path))?;
        match flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(Self { file }),
            Err(Errno::WOULDBLOCK) => Err(StorageError::DirInUse {
                path: directory.to_owned(),
            }),
            Err(error) => Err(io("lock", &path)(error.into())),
        }
    }
}

impl Drop for DirLock {
    fn drop(&mut self) {
        // Closing is not enough: a child process has a copy of the file until it runs its program.
        let _closed_anyway = flock(&self.file, FlockOperation::Unlock);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directory_is_given_once_and_again_after_the_first_lets_go() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("new");
        let first = DirLock::take(&path).unwrap();
        assert!(matches!(
            DirLock::take(&path),
            Err(StorageError::DirInUse { .. })
        ));
        let _of_a_child = first.file.try_clone().unwrap();
        drop(first);
        assert!(DirLock::take(&path).is_ok());
    }
}
