//! Lets one process at a time publish and sweep an output directory.

use std::fs::{self, File, Permissions, TryLockError};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use rustix::io::Errno;

use super::calls::{is_unsupported, try_lock};
use super::{Directory, at, discard};
use crate::output::faults::step;

/// The holder only links, renames and deletes. One that takes longer is probably frozen.
const WAIT_MAX: Duration = Duration::from_secs(120);
/// A claim does not end with its process. One of this age is taken to be left by a kill.
const CLAIM_AGE_MAX: Duration = Duration::from_secs(100);
const POLL: Duration = Duration::from_millis(5);

/// The lock. Its file is deleted with it, so that nothing stays beside the output.
pub(super) struct Lock {
    file: File,
    path: PathBuf,
    /// Where files cannot be locked, the holder is whoever has created this one.
    claim: Option<PathBuf>,
}

impl Directory {
    pub(super) fn lock(&self) -> io::Result<Lock> {
        step("lock")?;
        // No other attempt could commit while a stalled one held the lock.
        self.gate.pass()?;
        let (path, deadline) = (self.beside("vivat-lock"), Instant::now() + WAIT_MAX);
        while Instant::now() < deadline {
            match self.lock_if_free(&path) {
                Ok(Some(lock)) => return Ok(lock),
                Ok(None) => {}
                Err(error) if is_being_deleted(&error) && self.parent.is_dir() => {}
                Err(error) => return Err(at(&path)(error)),
            }
            thread::sleep(POLL);
        }
        let problem = format!("another process has held it for {} s", WAIT_MAX.as_secs());
        Err(at(&path)(io::Error::other(problem)))
    }

    fn lock_if_free(&self, path: &Path) -> io::Result<Option<Lock>> {
        // rclone brings a file back that is deleted while it is open for writing.
        let created = create_for_all(path);
        let mut file = File::open(path).map_err(|error| created.err().unwrap_or(error))?;
        let mut locked = try_lock(&file);
        if let Err(TryLockError::Error(error)) = &locked
            && Errno::from_io_error(error) == Some(Errno::BADF)
        {
            // NFS locks only files that are open for writing.
            file = File::options().append(true).open(path)?;
            locked = try_lock(&file);
        }

        let (is_held, claim) = match locked {
            // The last holder may have deleted the file after it was opened here.
            Ok(()) => (fs::metadata(path)?.ino() == file.metadata()?.ino(), None),
            Err(TryLockError::WouldBlock) => return Ok(None),
            Err(TryLockError::Error(error)) if is_unsupported(&error) => {
                let claim = self.beside("vivat-claim");
                (try_claim(&claim)?, Some(claim))
            }
            Err(TryLockError::Error(error)) => {
                return match error.kind() {
                    // This is how SMB says that the lock is held.
                    io::ErrorKind::PermissionDenied => Ok(None),
                    _ => Err(error),
                };
            }
        };
        Ok(is_held.then(|| Lock {
            file,
            path: path.to_owned(),
            claim,
        }))
    }
}

/// Creates the lock's file unless it exists. After a kill, another user must be able to lock it.
fn create_for_all(path: &Path) -> io::Result<()> {
    match File::create_new(path) {
        Ok(file) => {
            let _has_no_modes = file.set_permissions(Permissions::from_mode(0o666));
            Ok(())
        }
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        // SFTP has no error of its own for a taken name.
        Err(_) => File::options()
            .create(true)
            .append(true)
            .open(path)
            .map(drop),
    }
}

fn is_being_deleted(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::NotFound
            | io::ErrorKind::StaleNetworkFileHandle
            | io::ErrorKind::ResourceBusy
    )
}

/// Returns true if this call has created the claim. It removes an abandoned one for the next call.
fn try_claim(claim: &Path) -> io::Result<bool> {
    match File::create_new(claim) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        created => return created.map(|_| true),
    }
    let age = fs::metadata(claim)?.modified()?.elapsed();
    if age.is_ok_and(|age| age > CLAIM_AGE_MAX) {
        fs::remove_file(claim)?;
    }
    Ok(false)
}

impl Drop for Lock {
    fn drop(&mut self) {
        discard(&self.path);
        if let Some(claim) = &self.claim {
            let _expires_anyway = fs::remove_file(claim);
        }
        // Closing is not enough: a child process has a copy of the file until it runs its program.
        let _closed_anyway = self.file.unlock();
    }
}
