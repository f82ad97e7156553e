//! Inputs that are piped into a job. `-` is standard input, and a shell turns `<(zcat old.gz)` into
//! a named pipe.
//!
//! A job reads its input more than once and in several places, so piped data is first copied to a
//! file in the temporary directory.

use std::fs::{File, Metadata};
use std::io::{self, IsTerminal, Read};
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use parking_lot::{Mutex, MutexGuard};
use tempfile::{NamedTempFile, TempPath};
use vivat_engine::damage::QUIET_TIME;
use vivat_view::failure::Failure;

use crate::process::system;
use crate::process::temporary::{SUFFIX, lock};

/// The name of standard input, as it is typed and shown.
pub const TYPED: &str = "-";

/// The remark on a standard input without bytes.
pub const EMPTY: &str = "standard input is empty; `kubectl exec` and `docker run` pass it with -i";

/// The paths of the copies, by which [`is_piped`] recognises them.
static PLACES: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());

const PREFIX: &str = "vivat-stdin-";

/// The file that piped data is copied to.
enum Spool {
    Nameless(File),
    Named(NamedTempFile),
}

impl Spool {
    fn file(&mut self) -> &mut File {
        match self {
            Self::Nameless(file) => file,
            Self::Named(file) => file.as_file_mut(),
        }
    }
}

/// A copy of piped data. The file is removed when the last clone is dropped.
#[derive(Debug, Clone)]
pub struct Piped {
    path: Arc<TempPath>,
    /// Without this lock, the next command deletes the file.
    _lock: Arc<File>,
}

impl Piped {
    /// Reads standard input to its end.
    ///
    /// # Errors
    ///
    /// Exit 2 if it is a terminal, because the user would not know that the command waits for
    /// input.
    pub fn take() -> Result<Self, Failure> {
        let input = io::stdin();
        if input.is_terminal() {
            return Err(
                Failure::usage("input `-`: nothing is piped into this command")
                    .hint("... | vivat run PROGRAM -, or name the files"),
            );
        }
        let piped = Self::from_reader(&mut input.lock())?;
        if piped.path().metadata().is_ok_and(|copy| copy.len() == 0) {
            crate::process::terminal::note(EMPTY);
        }
        Ok(piped)
    }

    /// Reads a named pipe to its end. Returns `None` if the path is something else.
    ///
    /// # Errors
    ///
    /// If it cannot be read or copied.
    pub fn take_named(path: &Path) -> Result<Option<Self>, Failure> {
        let is_pipe = |metadata: Metadata| metadata.file_type().is_fifo();
        if !std::fs::metadata(path).is_ok_and(is_pipe) {
            return Ok(None);
        }
        let pipe = File::open(path).map_err(|error| Failure::file("read", path, &error));
        Self::from_reader(&mut pipe?).map(Some)
    }

    /// Makes an input without any bytes.
    ///
    /// # Errors
    ///
    /// If its file cannot be made.
    pub fn empty() -> Result<Self, Failure> {
        Self::from_reader(&mut io::empty())
    }

    /// Copies all that a reader has.
    ///
    /// # Errors
    ///
    /// If the copy cannot be written.
    pub fn from_reader(input: &mut impl Read) -> Result<Self, Failure> {
        let directory = std::env::temp_dir();
        let failed = |error: &io::Error| {
            let hint = "piped data is first copied there; TMPDIR sets another directory";
            Failure::file("write", &directory, error).hint(hint)
        };
        // The copy has no name until it is complete, so an early exit leaves nothing behind.
        let mut spool = nameless(&directory).map_err(|error| failed(&error))?;
        let locked = lock(spool.file().try_clone().map_err(|error| failed(&error))?);
        let copied = io::copy(input, spool.file());
        // The pipe has ended, so its copy must not look like a file that is still being written.
        let dated = copied.and_then(|_| spool.file().set_modified(SystemTime::now() - QUIET_TIME));
        let named = dated.and_then(|()| named(spool, &directory));
        let named = named.map_err(|error| failed(&error))?;
        places().push(named.to_path_buf());
        Ok(Self {
            path: Arc::new(named),
            _lock: Arc::new(locked),
        })
    }

    /// Returns the path of the copy.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

/// Creates a file without a name, which only this process can reach. Falls back to a named file if
/// the file system does not support that.
fn nameless(directory: &Path) -> io::Result<Spool> {
    match system::nameless_file(directory) {
        Ok(file) => Ok(Spool::Nameless(file)),
        Err(_) => new_file(directory).map(Spool::Named),
    }
}

fn new_file(directory: &Path) -> io::Result<NamedTempFile> {
    tempfile::Builder::new()
        .prefix(PREFIX)
        .suffix(&*SUFFIX)
        .tempfile_in(directory)
}

/// Gives a file its name.
fn named(spool: Spool, directory: &Path) -> io::Result<TempPath> {
    let file = match spool {
        Spool::Nameless(file) => file,
        Spool::Named(file) => return Ok(file.into_temp_path()),
    };
    let made = tempfile::Builder::new()
        .prefix(PREFIX)
        .suffix(&*SUFFIX)
        .make_in(directory, |path| system::give_name(&file, path));
    Ok(made?.into_temp_path())
}

/// Returns true if the file is a copy of piped data.
pub fn is_piped(path: &Path) -> bool {
    places().iter().any(|place| place == path)
}

fn places() -> MutexGuard<'static, Vec<PathBuf>> {
    PLACES.lock()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_piped_is_a_file_until_nobody_wants_it() {
        let text = b"boat\n".repeat(100_000);
        let piped = Piped::from_reader(&mut text.as_slice()).unwrap();
        let other = piped.clone();
        let path = piped.path().to_owned();
        drop(piped);
        assert!(std::fs::read(&path).unwrap() == text);
        drop(other);
        assert!(!path.exists());
    }
}
