//! Checks whether a newer program wrote a worker's directory, before anything in it is changed.
//!
//! Damaged files are ignored here: the code that reads a file reports them, because it knows what
//! the damage means.

use std::fs;
use std::path::{Path, PathBuf};

use super::checked::{self, ReadError};
use super::{DirError, revocations, running};

/// Returns an error that names the first file with a newer format.
pub(super) fn check(root: &Path) -> Result<(), DirError> {
    let notes = ["identity", "cluster", revocations::FILE].map(|name| root.join(name));
    for path in notes.into_iter().chain(staging_notes(root)) {
        refuse_newer(&path, checked::read(&path))?;
    }
    let path = root.join("running");
    // The code that opens the file reports an error if it cannot be read.
    let cells = fs::read(&path).unwrap_or_default();
    refuse_newer(&path, running::decode(&cells))
}

fn refuse_newer<T>(path: &Path, read: Result<T, ReadError>) -> Result<(), DirError> {
    match read {
        Err(error @ ReadError::NewerFormat { .. }) => Err(DirError::read(path)(error)),
        Ok(_) | Err(ReadError::Io(_) | ReadError::Damaged) => Ok(()),
    }
}

/// Returns the files below `staging`. There are none before the first start.
fn staging_notes(root: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(root.join("staging")).into_iter().flatten();
    entries.flatten().map(|entry| entry.path()).collect()
}
