//! Makes sled's recovery atomic.
//!
//! When sled opens a database, it replaces its page table (`snap.*`) without syncing the directory,
//! and then erases the segments that only the old table needs. A power cut in between destroys the
//! database, and sled lets no caller sync there. So its files are copied first. A start that finds
//! the copy of an unfinished recovery puts it back, and recovers again.
//!
//! A marker says that the copy is complete and current. The marker is the guard's temporary file,
//! because every release saves the guard after its recovery and before its first write. So the copy
//! never replaces what an older release has written since.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::super::StorageError;
use super::super::durable_file::{self, io, point, sync_directory, sync_file};
use super::progress::Guard;

/// The folder of the copy, inside the database's directory.
const FOLDER: &str = "before-recovery";
const MARKER: &[u8] = b"the database is being recovered";
/// The copy must leave this much room for the recovery itself.
const RECOVERY_BYTES: u64 = 8 << 20;

/// Leaves the database as it was before any unfinished recovery, with a durable copy.
pub fn prepare(directory: &Path) -> Result<(), StorageError> {
    let copy = directory.join(FOLDER);
    let marker = Guard::temporary_path(directory);
    if durable_file::read(&marker)?.as_deref() == Some(MARKER) && has_copy(directory)? {
        tracing::info!(path = %directory.display(), "repeating the recovery of the raft log");
        // The process that wrote the marker may have died before it synced it.
        sync_file(&marker)?;
        sync_directory(directory)?;
        for path in database_files(directory)? {
            remove(&path)?;
        }
        return copy_all(&database_files(&copy)?, directory);
    }

    // The end of the last marker must be durable before its copy goes.
    remove(&marker)?;
    sync_directory(directory)?;
    remove(&copy)?;
    match save(directory, &copy, &marker) {
        Err(StorageError::Io { source, .. })
            if matches!(
                source.kind(),
                ErrorKind::StorageFull | ErrorKind::QuotaExceeded
            ) =>
        {
            tracing::warn!(
                path = %directory.display(),
                "no room for a copy of the raft log; a power cut during this start may damage it"
            );
            remove(&marker)?;
            sync_directory(directory)?;
            remove(&copy)
        }
        outcome => outcome,
    }
}

/// Removes the copy. The guard must have been saved.
pub fn finish(directory: &Path) -> Result<(), StorageError> {
    remove(&directory.join(FOLDER))
}

/// Returns false if somebody has deleted the copy. That of a log which was never opened is empty.
fn has_copy(directory: &Path) -> Result<bool, StorageError> {
    let copy = directory.join(FOLDER);
    Ok(copy.join("db").exists() || copy.exists() && Guard::load(directory)?.is_none())
}

fn save(directory: &Path, copy: &Path, marker: &Path) -> Result<(), StorageError> {
    fs::create_dir(copy).map_err(io("create", copy))?;
    copy_all(&database_files(directory)?, copy)?;
    sync_directory(directory)?;
    point("open-copied")?;
    let disk = rustix::fs::statvfs(directory)
        .ok()
        .filter(|disk| disk.f_blocks > 0);
    if disk.is_some_and(|disk| disk.f_bavail.saturating_mul(disk.f_frsize) < RECOVERY_BYTES) {
        return Err(io("recover in", directory)(ErrorKind::StorageFull.into()));
    }
    fs::write(marker, MARKER).map_err(io("write", marker))?;
    sync_file(marker)?;
    sync_directory(directory)
}

/// Returns the files and folders in a directory that are sled's.
fn database_files(directory: &Path) -> Result<Vec<PathBuf>, StorageError> {
    let mut paths = list(directory)?;
    paths.retain(|path| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        matches!(&*name, "db" | "conf" | "blobs") || name.starts_with("snap.")
    });
    Ok(paths)
}

fn list(directory: &Path) -> Result<Vec<PathBuf>, StorageError> {
    fs::read_dir(directory)
        .and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect())
        .map_err(io("list", directory))
}

/// Copies files and folders into a directory, durably.
fn copy_all(sources: &[PathBuf], directory: &Path) -> Result<(), StorageError> {
    for source in sources {
        let target = directory.join(source.file_name().unwrap_or_default());
        if source.is_dir() {
            fs::create_dir(&target).map_err(io("create", &target))?;
            copy_all(&list(source)?, &target)?;
        } else {
            fs::copy(source, &target).map_err(io("copy", source))?;
            sync_file(&target)?;
        }
    }
    sync_directory(directory)
}

/// Removes a file or a folder, if it exists.
fn remove(path: &Path) -> Result<(), StorageError> {
    let removed = if path.is_dir() {
        fs::remove_dir_all(path)
    } else {
        fs::remove_file(path)
    };
    match removed {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        outcome => outcome.map_err(io("remove", path)),
    }
}
