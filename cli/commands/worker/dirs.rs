//! Gives each of several workers a directory of its own below a common one.
//!
//! Containers of one service have the same settings, and a new container knows nothing about its
//! predecessors. So each worker takes the first free directory, and inherits the identity and
//! blocks in it. A file lock marks a directory as taken; the system releases it when the process
//! exits.

use std::fs::{self};
use std::io;
use std::os::unix::fs::symlink;
use std::path::Path;

use vivat_disk::FileLock;

/// The file in each directory that its worker locks.
const LOCK: &str = "taken";
/// Maximum number of directories. No machine runs this many workers.
const DIRS_MAX: u32 = 1024;

/// A directory that was taken. It is free again when this is dropped.
#[derive(Debug)]
pub struct LockedDir {
    _lock: FileLock,
}

/// Takes a directory below `all`, and makes `dir` a link to it. Does nothing if `dir` is a
/// directory already: then the worker has kept its data there.
///
/// # Errors
///
/// Returns an error if a directory cannot be created, or if all are taken.
pub fn take(dir: &Path, all: &Path) -> io::Result<Option<LockedDir>> {
    let before = fs::read_link(dir).ok();
    if before.is_none() && dir.exists() {
        return Ok(None);
    }
    // After a restart, the worker prefers the directory that it had.
    let numbered = (0..DIRS_MAX).map(|number| all.join(number.to_string()));
    for chosen in before.iter().cloned().chain(numbered) {
        if let Some(lock) = lock(&chosen)? {
            if before.as_ref() != Some(&chosen) {
                link(&chosen, dir)?;
            }
            return Ok(Some(LockedDir { _lock: lock }));
        }
    }
    Err(io::Error::other(format!(
        "all {DIRS_MAX} directories of workers are taken"
    )))
}

/// Returns `None` if another process has the directory.
fn lock(dir: &Path) -> io::Result<Option<FileLock>> {
    vivat_disk::create_private_dir(dir)?;
    FileLock::take(&dir.join(LOCK))
}

fn link(target: &Path, dir: &Path) -> io::Result<()> {
    vivat_disk::remove_file(dir)?;
    if let Some(parent) = dir.parent() {
        fs::create_dir_all(parent)?;
    }
    symlink(target, dir)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_worker_has_a_directory_and_a_later_one_takes_what_is_free() {
        let base = tempfile::tempdir().unwrap();
        let all = base.path().join("workers");
        let dir = |name: &str| base.path().join(name).join("worker");
        let first = take(&dir("a"), &all).unwrap().expect("it is taken");
        let _second = take(&dir("b"), &all).unwrap().expect("it is taken");
        fs::write(dir("a").join("identity.pem"), "a").unwrap();
        assert!(!dir("b").join("identity.pem").exists());
        drop(first);
        let _third = take(&dir("c"), &all).unwrap().expect("it is taken");
        assert_eq!(fs::read(dir("c").join("identity.pem")).unwrap(), b"a");
        // The first worker comes back, but another worker has taken its directory.
        let _again = take(&dir("a"), &all).unwrap().expect("it is taken");
        assert!(!dir("a").join("identity.pem").exists());
    }

    #[test]
    fn worker_that_has_a_directory_keeps_it() {
        let base = tempfile::tempdir().unwrap();
        let dir = base.path().join("worker");
        fs::create_dir(&dir).unwrap();
        assert!(take(&dir, &base.path().join("all")).unwrap().is_none());
        assert!(!base.path().join("all").exists());
    }
}
