//! The system calls that file systems answer in different ways.
//!
//! At a step whose name begins with `can-`, the model test plays a place that lacks the call.

use std::ffi::OsStr;
use std::fs::{self, File, TryLockError};
use std::io;
use std::path::Path;

use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;

use super::if_present;
use crate::output::faults::step;

/// Exchanges two names in one step. Returns false if the file system cannot.
pub(super) fn exchange(one: &Path, other: &Path) -> io::Result<bool> {
    let exchange = |()| Ok(renameat_with(CWD, one, CWD, other, RenameFlags::EXCHANGE)?);
    match step("can-exchange").and_then(exchange) {
        Err(error) if is_unsupported(&error) => Ok(false),
        exchanged => exchanged.map(|()| true),
    }
}

/// Renames unless the new name is taken. On file systems that cannot do that in one step (NFS) it
/// checks first, which leaves a gap of one system call.
pub fn rename_no_replace(from: &Path, to: &Path) -> io::Result<()> {
    match renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE).map_err(io::Error::from) {
        Err(error) if is_unsupported(&error) => match if_present(to.symlink_metadata())? {
            Some(_) => Err(io::ErrorKind::AlreadyExists.into()),
            None => fs::rename(from, to),
        },
        renamed => renamed,
    }
}

pub(super) fn hard_link(file: &Path, link: &Path) -> io::Result<()> {
    step("can-link")?;
    fs::hard_link(file, link)
}

/// Creates an empty file. rclone stores one only some time after it is closed, but lets a reader
/// wait for that.
pub(super) fn create_empty(path: &Path) -> io::Result<()> {
    File::create_new(path)?;
    File::open(path).map(drop)
}

/// Makes the kernel look a name up again. For a second after a folder is renamed on rclone, its
/// files would still be read from their old paths.
pub(super) fn look_up_again(path: &Path) {
    // The name of a new link is never taken from the cache.
    let _always_fails = fs::hard_link(path, path);
}

pub(super) fn try_lock(file: &File) -> Result<(), TryLockError> {
    step("can-lock").map_err(TryLockError::Error)?;
    file.try_lock()
}

/// Returns true if the file system lacks the call that has failed.
pub(super) fn is_unsupported(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP | Errno::NOLCK)
    )
}

/// Returns true if something is mounted at this path, even from the same file system.
#[cfg(target_os = "linux")]
pub fn is_mount_point(path: &Path) -> bool {
    use rustix::fs::{AtFlags, StatxAttributes, StatxFlags, statx};

    match statx(CWD, path, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::empty()) {
        Ok(found)
            if found
                .stx_attributes_mask
                .contains(StatxAttributes::MOUNT_ROOT) =>
        {
            found.stx_attributes.contains(StatxAttributes::MOUNT_ROOT)
        }
        // Linux tells that since 5.8.
        Ok(_) | Err(_) => {
            // With its dot, a bare name has a parent, and a link to that folder is followed.
            let parent = path.parent().unwrap_or(path).join(".");
            mount_id(path)
                .zip(mount_id(&parent))
                .is_some_and(|(own, above)| own != above)
        }
    }
}

#[cfg(target_os = "linux")]
fn mount_id(path: &Path) -> Option<u64> {
    use std::os::fd::AsRawFd;

    use rustix::fs::{Mode, OFlags, open};

    let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let file = open(path, flags, Mode::empty()).ok()?;
    let facts = fs::read_to_string(format!("/proc/self/fdinfo/{}", file.as_raw_fd())).ok()?;
    let id = facts
        .lines()
        .find_map(|line| line.strip_prefix("mnt_id:"))?;
    id.trim().parse().ok()
}

/// Returns false: without bind mounts, the device of a folder tells.
#[cfg(not(target_os = "linux"))]
pub fn is_mount_point(_: &Path) -> bool {
    false
}

/// Returns true for a folder on Linux's NFS, which answers `stat` from a cache for up to a minute.
pub(super) fn is_on_nfs(folder: &Path) -> bool {
    const NFS_MAGIC: i128 = 0x6969;
    rustix::fs::statfs(folder).is_ok_and(|found| i128::from(found.f_type) == NFS_MAGIC)
}

/// Returns true for a folder on Linux's FUSE.
pub(super) fn is_on_fuse(folder: &Path) -> bool {
    const FUSE_MAGIC: i128 = 0x6573_5546;
    rustix::fs::statfs(folder).is_ok_and(|found| i128::from(found.f_type) == FUSE_MAGIC)
}

/// Returns true for the name under which NFS, FUSE or SMB keeps a deleted file while it is open.
pub(super) fn is_deleted_file(name: &OsStr) -> bool {
    let forms = [(".nfs", 24), (".fuse_hidden", 16), (".__smb", 4)];
    forms.into_iter().any(|(prefix, digits_min)| {
        let number = name.as_encoded_bytes().strip_prefix(prefix.as_bytes());
        number.is_some_and(|number| {
            number.len() >= digits_min && number.iter().all(u8::is_ascii_hexdigit)
        })
    })
}
