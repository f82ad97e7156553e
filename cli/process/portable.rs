//! What the command line does instead on systems other than Linux. The module `linux` has the same
//! functions.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{io, thread};

use rustix::process::{Signal, getpid, getppid, kill_process};
use vivat_shared::threads;

/// Interval between two checks whether the parent has ended.
const PARENT_INTERVAL: Duration = Duration::from_millis(200);

/// Does nothing: there are no huge pages.
pub fn allow_huge_pages(_is_allowed: bool) {}

/// Starts a thread that kills this process when its parent has ended.
pub fn end_with_parent() -> io::Result<()> {
    let parent = getppid();
    threads::named("parent-watch").spawn(move || {
        while getppid() == parent {
            thread::sleep(PARENT_INTERVAL);
        }
        if kill_process(getpid(), Signal::KILL).is_err() {
            std::process::abort();
        }
    })?;
    Ok(())
}

/// Returns an error, because every file has a name.
pub fn nameless_file(_: &Path) -> io::Result<File> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Returns an error, because every file has a name.
pub fn give_name(_: &File, _: &Path) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Returns the directory's path, however long it is.
pub fn short_path(directory: &Path, _: &File) -> PathBuf {
    directory.to_owned()
}
