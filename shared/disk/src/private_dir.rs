//! Makes the directories in which Vivat keeps its own data. Other users cannot enter them, whatever
//! the umask is, so the modes of the files inside do not matter.
//!
//! The umask itself stays as it is, because results and the files of commands follow it.

use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, chown};
use std::path::Path;

const PRIVATE: u32 = 0o700;
/// The group may pass through, but not list.
const GROUP_MAY_ENTER: u32 = 0o710;
/// Nobody else may write in a parent, or they could swap the directory for their own.
const PARENT: u32 = 0o755;
/// Marks a directory that all users share, like `/tmp`.
const STICKY: u32 = 0o1000;

/// Creates a private directory and its missing parents. Returns false if the directory exists
/// already, and then leaves it as it is.
pub fn create_private_dir(path: &Path) -> io::Result<bool> {
    if let Some(parent) = path.parent() {
        DirBuilder::new()
            .recursive(true)
            .mode(PARENT)
            .create(parent)?;
    }
    match DirBuilder::new().mode(PRIVATE).create(path) {
        Ok(()) => Ok(true),
        // The empty path is the parent of a bare file name.
        Err(_) if path.is_dir() || path.as_os_str().is_empty() => Ok(false),
        Err(error) => Err(error),
    }
}

/// Creates a private directory, or closes an existing one to other users. The members of
/// `entering_group` may still pass through it.
///
/// A directory that is not this user's to change stays as it is: `/tmp`, or the root of a volume
/// that Kubernetes has given to an `fsGroup`. So callers also pass the subdirectories with data.
pub fn ensure_private_dir(path: &Path, entering_group: Option<u32>) -> io::Result<()> {
    create_private_dir(path)?;
    let found = fs::metadata(path)?;
    if found.mode() & STICKY != 0 {
        return Ok(());
    }

    // A file system may refuse the group, as NFS does for root.
    let has_group = entering_group.is_some() && chown(path, None, entering_group).is_ok();
    let mode = if has_group { GROUP_MAY_ENTER } else { PRIVATE };
    if found.mode() & 0o777 == mode {
        return Ok(());
    }
    match fs::set_permissions(path, Permissions::from_mode(mode)) {
        Err(error) if is_refusal(&error) => Ok(()),
        changed => changed,
    }
}

/// Returns true if the directory has another owner, or its file system has no modes.
fn is_refusal(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::PermissionDenied | io::ErrorKind::Unsupported
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().mode() & 0o7777
    }

    fn dir_with_mode(mode: u32) -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        fs::set_permissions(dir.path(), Permissions::from_mode(mode)).unwrap();
        dir
    }

    #[test]
    fn new_directory_is_private_and_an_existing_one_is_closed_only_on_request() {
        let open = dir_with_mode(0o2775);
        let new = open.path().join("parent/new");
        assert!(create_private_dir(&new).unwrap());
        assert_eq!(mode(&new) & 0o777, 0o700);

        assert!(!create_private_dir(Path::new("")).unwrap());
        assert!(!create_private_dir(open.path()).unwrap());
        assert_eq!(mode(open.path()), 0o2775);
        ensure_private_dir(open.path(), None).unwrap();
        assert_eq!(mode(open.path()), 0o700);
    }

    #[test]
    fn directory_of_all_users_stays_open() {
        let shared = dir_with_mode(0o1777);
        ensure_private_dir(shared.path(), None).unwrap();
        assert_eq!(mode(shared.path()), 0o1777);
    }

    #[test]
    fn entering_group_may_pass_through_and_not_list() {
        let dir = dir_with_mode(0o755);
        let group = fs::metadata(dir.path()).unwrap().gid();
        ensure_private_dir(dir.path(), Some(group)).unwrap();
        assert_eq!(mode(dir.path()), 0o710);
    }
}
