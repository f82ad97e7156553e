//! Lets one process at a time publish and sweep an output directory.

use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use rustix::io::Errno;

use super::{Directory, at, discard, if_present};
use crate::output::faults::step;

/// The holder only links, renames and deletes. One that takes longer is probably frozen.
const WAIT_MAX: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(5);

/// The lock. Its file is deleted with it, so that nothing stays beside the output.
pub(super) struct Lock {
    file: File,
    path: PathBuf,
}

impl Directory {
    pub(super) fn lock(&self) -> io::Result<Lock> {
        step("lock")?;
        let (path, deadline) = (self.beside("vivat-lock"), Instant::now() + WAIT_MAX);
        while Instant::now() < deadline {
            // NFS locks only files that are open for writing. Another user's file can only be read.
            let opened = File::options().create(true).append(true).open(&path);
            let file = opened.or_else(|error| File::open(&path).map_err(|_| at(&path)(error)))?;
            match file.try_lock() {
                Ok(()) => {}
                Err(TryLockError::WouldBlock) => {
                    thread::sleep(POLL);
                    continue;
                }
                Err(TryLockError::Error(error)) if has_no_locks(&error) => {}
                Err(TryLockError::Error(error)) => return Err(at(&path)(error)),
            }
            // The last holder may have deleted the file after it was opened here.
            let current = if_present(fs::metadata(&path))?.map(|current| current.ino());
            if current == Some(file.metadata()?.ino()) {
                return Ok(Lock { file, path });
            }
        }
        let problem = format!("another process has held it for {} s", WAIT_MAX.as_secs());
        Err(at(&path)(io::Error::other(problem)))
    }
}

/// Returns true if the file system cannot lock. Only the last inspection guards against a rival
/// there.
fn has_no_locks(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::NOLCK | Errno::NOSYS | Errno::NOTSUP)
    )
}

impl Drop for Lock {
    fn drop(&mut self) {
        discard(&self.path);
        // Closing is not enough: a child process has a copy of the file until it runs its program.
        let _closed_anyway = self.file.unlock();
    }
}
