//! Temporary files and directories that a later command deletes if their process was killed.
//!
//! A process locks such a path before it writes anything there. So a path that has content and no
//! lock is abandoned. Its name ends with a hash of the machine's name, because a lock on a shared
//! file system may not show on other machines. Older releases take no lock, and have other names.
//!
//! The directories are private, because they hold inputs and results.

use std::fs::{self, File, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::{LazyLock, Once};
use std::time::Duration;

use tempfile::{Builder, TempDir};
use vivat_shared::threads::{self, Thread};
use vivat_view::failure::Failure;

/// What the names of all temporary directories begin with.
const PREFIX: &str = "vivat-";
/// After this time, an empty path is no longer about to be locked.
const EMPTY_AGE_MIN: Duration = Duration::from_secs(60);

/// What the name of a locked path ends with.
pub static SUFFIX: LazyLock<String> = LazyLock::new(|| {
    let host = vivat_client::host::host_name();
    format!(".{:08x}", crc32c::crc32c(host.as_bytes()))
});

/// A directory that is deleted when it is dropped.
#[derive(Debug)]
pub struct TemporaryDir {
    directory: TempDir,
    _lock: Option<File>,
    _sweeper: Sweeper,
}

/// Sweeps `TMPDIR` beside the command, which would otherwise wait for a long listing before it
/// begins. Dropping it waits for the end.
#[derive(Debug)]
struct Sweeper(Option<Thread<()>>);

impl Sweeper {
    /// Starts the sweep, unless this process has started it before.
    fn start_once() -> Self {
        static STARTED: Once = Once::new();
        let mut thread = None;
        STARTED.call_once(|| {
            let builder = threads::named("sweep");
            thread = builder.spawn(|| sweep(&std::env::temp_dir(), PREFIX)).ok();
        });
        Self(thread)
    }
}

impl Drop for Sweeper {
    fn drop(&mut self) {
        let _panicked = self.0.take().map(Thread::join);
    }
}

impl TemporaryDir {
    /// Creates one in `TMPDIR` that only this process needs. The prefix begins with `vivat-`.
    ///
    /// # Errors
    ///
    /// If the system refuses.
    pub fn new(prefix: &str) -> Result<Self, Failure> {
        let directory = create_private(&std::env::temp_dir(), prefix, &SUFFIX)?;
        let opened = File::open(directory.path()).map_err(|error| not_made(&error))?;
        Ok(Self {
            directory,
            _lock: Some(lock(opened)),
            _sweeper: Sweeper::start_once(),
        })
    }

    /// Creates one for a job's files. If the job may outlive this process, no other deletes it.
    ///
    /// # Errors
    ///
    /// If the system refuses.
    pub fn for_job(may_outlive: bool, prefix: &str) -> Result<Self, Failure> {
        if may_outlive {
            Self::unswept(&std::env::temp_dir(), prefix)
        } else {
            Self::new(prefix)
        }
    }

    /// Creates one in a given directory. It stays if this process is killed.
    ///
    /// # Errors
    ///
    /// If the system refuses.
    pub fn unswept(parent: &Path, prefix: &str) -> Result<Self, Failure> {
        Ok(Self {
            directory: create_private(parent, prefix, "")?,
            _lock: None,
            _sweeper: Sweeper(None),
        })
    }

    /// Returns its path.
    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    /// Returns its path, and does not delete it.
    pub fn keep(self) -> PathBuf {
        self.directory.keep()
    }
}

fn create_private(parent: &Path, prefix: &str, suffix: &str) -> Result<TempDir, Failure> {
    let directory = Builder::new()
        .prefix(prefix)
        .suffix(suffix)
        .permissions(Permissions::from_mode(0o700))
        .tempdir_in(parent)
        .map_err(|error| not_made(&error))?;
    // It may hold the working directories of commands, or their side files.
    vivat_disk::ensure_private_root(directory.path(), vivat_exec::commands_group())
        .map_err(|error| not_made(&error))?;
    Ok(directory)
}

fn not_made(error: &io::Error) -> Failure {
    Failure::failed(format!("cannot make a temporary directory: {error}"))
}

/// Locks a new file or directory for as long as the returned file is open.
pub fn lock(file: File) -> File {
    // On a file system without locks, `sweep` gets none either.
    let _unsupported = file.try_lock();
    file
}

/// Deletes the user's abandoned paths in a directory whose names begin with `prefix`. What cannot
/// be deleted stays for the next call.
pub fn sweep(directory: &Path, prefix: &str) {
    let user = rustix::process::geteuid().as_raw();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let (name, path) = (entry.file_name(), entry.path());
        let name = name.to_string_lossy();
        if name.starts_with(prefix)
            && name.ends_with(&*SUFFIX)
            && let Ok(found) = entry.metadata()
            && found.uid() == user
            && was_locked(&path, &found)
            && let Ok(file) = File::open(&path)
            // NFS gives a reader no other lock.
            && file.try_lock_shared().is_ok()
        {
            let _left = if found.is_dir() {
                fs::remove_dir_all(&path)
            } else {
                fs::remove_file(&path)
            };
        }
    }
}

/// Returns true for a file or directory whose process has had the time to lock it.
fn was_locked(path: &Path, found: &Metadata) -> bool {
    let age = found.modified().ok().and_then(|time| time.elapsed().ok());
    let is_old = age.is_some_and(|age| age >= EMPTY_AGE_MIN);
    if found.is_dir() {
        is_old || fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_some())
    } else {
        found.is_file() && (is_old || found.len() > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_was_locked_and_is_no_longer_is_swept() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| root.path().join(name.replace('+', &SUFFIX));
        for name in ["vivat-dead+", "vivat-live+", "vivat-older", "other+"] {
            fs::create_dir(path(name)).unwrap();
            fs::write(path(name).join("spill"), "1").unwrap();
        }
        fs::create_dir(path("vivat-new+")).unwrap();
        fs::write(path("vivat-file+"), "1").unwrap();
        std::os::unix::fs::symlink(path("other+"), path("vivat-link+")).unwrap();
        let _live = lock(File::open(path("vivat-live+")).unwrap());

        sweep(root.path(), PREFIX);
        assert!(!path("vivat-dead+").exists() && !path("vivat-file+").exists());
        for name in [
            "vivat-live+/spill",
            "vivat-older/spill",
            "vivat-new+",
            "vivat-link+/spill",
        ] {
            assert!(path(name).exists(), "{name}");
        }
    }
}
