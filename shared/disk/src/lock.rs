//! Locks a file, so that only one process uses the directory that it is in.

use std::fs::{File, TryLockError};
use std::io;
use std::path::Path;

/// The exclusive lock on a file. It ends when this is dropped, or with the process.
#[derive(Debug)]
pub struct FileLock {
    file: File,
}

impl FileLock {
    /// Locks a file, and creates it if it is missing. Returns `None` if it is locked already.
    ///
    /// # Errors
    ///
    /// Returns an error if the file cannot be opened or locked.
    pub fn take(path: &Path) -> io::Result<Option<Self>> {
        let file = File::options().create(true).append(true).open(path)?;
        match file.try_lock() {
            Ok(()) => Ok(Some(Self { file })),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }
}

impl Drop for FileLock {
    fn drop(&mut self) {
        // Closing is not enough: a child process has a copy of the file until it runs its program.
        let _closed_anyway = self.file.unlock();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lock_ends_with_its_drop_even_if_a_child_has_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let take = || FileLock::take(&dir.path().join("lock")).unwrap();
        let first = take().unwrap();
        assert!(take().is_none());
        let _of_a_child = first.file.try_clone().unwrap();
        drop(first);
        assert!(take().is_some());
    }
}
