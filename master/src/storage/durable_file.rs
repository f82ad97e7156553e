//! Small files that are replaced as a whole.
//!
//! The new content is written to a temporary file, synced and renamed, and then the directory is
//! synced. After a crash at any point a reader finds either the old content or the new one, and
//! after [`replace`] has returned, the new one.

use std::fmt::Display;
use std::fs::{self, DirBuilder, File};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use super::StorageError;

/// The extension of a file that is being written. Leftovers can be removed.
pub const TEMPORARY_ENDING: &str = "tmp";

/// Replaces the content of `path` with `parts`, one after the other. `name` is the prefix of the
/// failpoints between the steps.
///
/// # Errors
///
/// Returns an error if any step fails. The file then has either its old or its new content.
pub fn replace(path: &Path, parts: &[&[u8]], name: &str) -> Result<(), StorageError> {
    let temporary = temporary_beside(path);
    let mut file = File::create(&temporary).map_err(io("create", &temporary))?;
    point(format_args!("{name}-created"))?;
    for part in parts {
        file.write_all(part).map_err(io("write", &temporary))?;
    }
    point(format_args!("{name}-written"))?;
    file.sync_all().map_err(io("sync", &temporary))?;
    drop(file);
    point(format_args!("{name}-synced"))?;
    fs::rename(&temporary, path).map_err(io("rename a new file to", path))?;
    point(format_args!("{name}-renamed"))?;
    if let Some(parent) = path.parent() {
        sync_directory(parent)?;
    }
    point(format_args!("{name}-kept"))
}

/// Reads a whole file. Returns `None` if it does not exist.
///
/// # Errors
///
/// Returns an error if the file cannot be read.
pub fn read(path: &Path) -> Result<Option<Vec<u8>>, StorageError> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(io("read", path)(error)),
    }
}

/// Makes changes to a directory's entries durable.
///
/// # Errors
///
/// Returns an error if the directory cannot be synced.
pub fn sync_directory(path: &Path) -> Result<(), StorageError> {
    sync_file(path)
}

/// Makes the content of a file durable.
pub(super) fn sync_file(path: &Path) -> Result<(), StorageError> {
    let file = File::open(path).map_err(io("open", path))?;
    file.sync_all().map_err(io("sync", path))
}

/// Like [`create_directory`], and closes an existing directory to other users.
///
/// # Errors
///
/// Also returns an error if the directory stays open to all users.
pub fn create_data_directory(path: &Path) -> Result<(), StorageError> {
    create_directory(path)?;
    vivat_disk::ensure_private_dir(path, None).map_err(io("use", path))
}

/// Creates a private directory and its missing parents, durably.
///
/// Each level is synced before the next one is created. So after a crash only the lowest existing
/// level may not be durable, and the next call syncs that one again.
///
/// # Errors
///
/// Returns an error if a directory cannot be created or synced.
pub fn create_directory(path: &Path) -> Result<(), StorageError> {
    // The last ancestor of a relative path is the empty path, which is not a directory.
    let named = || {
        path.ancestors()
            .filter(|level| !level.as_os_str().is_empty())
    };
    let missing = named().take_while(|level| !level.is_dir()).count();
    let levels: Vec<&Path> = named().take(missing + 1).collect();
    for level in levels.into_iter().rev() {
        let mode = if level == path { 0o700 } else { 0o755 };
        match DirBuilder::new().mode(mode).create(level) {
            Ok(()) => {}
            Err(_) if level.is_dir() => {}
            Err(error) => return Err(io("create", level)(error)),
        }
        match level.parent() {
            Some(parent) if parent.as_os_str().is_empty() => sync_directory(Path::new("."))?,
            Some(parent) => sync_directory(parent)?,
            None => {}
        }
    }
    Ok(())
}

/// Passes a failpoint between two steps of the storage code.
pub(super) fn point(name: impl Display) -> Result<(), StorageError> {
    vivat_failpoint::point(&name).map_err(|source| StorageError::Io {
        action: "pass the failpoint",
        path: name.to_string().into(),
        source,
    })
}

pub(super) fn io<'a>(
    action: &'static str,
    path: &'a Path,
) -> impl FnOnce(std::io::Error) -> StorageError + 'a {
    move |source| StorageError::Io {
        action,
        path: path.to_owned(),
        source,
    }
}

/// Returns the file that [`replace`] writes first.
pub(super) fn temporary_beside(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".");
    name.push(TEMPORARY_ENDING);
    PathBuf::from(name)
}
