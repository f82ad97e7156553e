//! Calls to the Linux kernel for the command line. The module `portable` has the same functions
//! for other systems.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, Mode, OFlags, linkat, open};
use rustix::process::{Signal, set_parent_process_death_signal};
use rustix::thread::disable_transparent_huge_pages;

/// Turns huge pages on or off for this process.
pub fn allow_huge_pages(is_allowed: bool) {
    // Not every kernel has huge pages.
    let _unknown = disable_transparent_huge_pages(!is_allowed);
}

/// Asks the kernel to kill this process when its parent ends.
pub fn end_with_parent() -> io::Result<()> {
    Ok(set_parent_process_death_signal(Some(Signal::KILL))?)
}

/// Creates a file without a name, which only this process can reach.
pub fn nameless_file(directory: &Path) -> io::Result<File> {
    let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
    Ok(open(directory, flags, Mode::RUSR | Mode::WUSR)?.into())
}

/// Links a file from [`nameless_file`] to `path`.
pub fn give_name(file: &File, path: &Path) -> io::Result<()> {
    let own = format!("/proc/self/fd/{}", file.as_raw_fd());
    Ok(linkat(CWD, &own, CWD, path, AtFlags::SYMLINK_FOLLOW)?)
}

/// Returns a short path of an open directory.
pub fn short_path(_: &Path, folder: &File) -> PathBuf {
    PathBuf::from(format!("/proc/self/fd/{}", folder.as_raw_fd()))
}
