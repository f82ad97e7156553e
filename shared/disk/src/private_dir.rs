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
const OTHERS: u32 = 0o007;
/// Marks a directory that all users share, like `/tmp`.
const STICKY: u32 = 0o1000;

/// Creates a private directory and its missing parents. An existing directory stays as it is.
pub fn create_private_dir(path: &Path) -> io::Result<()> {
    let mut builder = DirBuilder::new();
    builder.recursive(true);
    if let Some(parent) = path.parent() {
        builder.mode(PARENT).create(parent)?;
    }
    builder.mode(PRIVATE).create(path)
}

/// Creates a private directory, or closes an existing one to other users. The members of
/// `entering_group` may still pass through it.
///
/// # Errors
///
/// Also returns an error if the directory stays open to all users, because it has another owner.
pub fn ensure_private_dir(path: &Path, entering_group: Option<u32>) -> io::Result<()> {
    create_private_dir(path)?;
    let old_mode = fs::metadata(path)?.mode() & 0o777;

    // A file system may refuse the group, as NFS does for root.
    let has_group = entering_group.is_some() && chown(path, None, entering_group).is_ok();
    let mode = if has_group { GROUP_MAY_ENTER } else { PRIVATE };
    if old_mode == mode {
        return Ok(());
    }
    match fs::set_permissions(path, Permissions::from_mode(mode)) {
        // A pod may get another user at each start, and reach its files through its `fsGroup`.
        Err(_) if old_mode & OTHERS == 0 => Ok(()),
        Err(error) => Err(io::Error::new(
            error.kind(),
            format!("all users may enter it, and this one cannot change its mode: {error}"),
        )),
        Ok(()) => Ok(()),
    }
}

/// Like [`ensure_private_dir`], for a directory that the user has named and whose data is in
/// subdirectories. It stays as it is if it is not this user's to change: `/tmp`, or the root of a
/// volume that Kubernetes has given to an `fsGroup`.
pub fn ensure_private_root(path: &Path, entering_group: Option<u32>) -> io::Result<()> {
    create_private_dir(path)?;
    if fs::metadata(path)?.mode() & STICKY == 0 {
        let _not_the_owner = ensure_private_dir(path, entering_group);
    }
    Ok(())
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
        create_private_dir(&new).unwrap();
        assert_eq!(mode(&new) & 0o777, 0o700);

        create_private_dir(Path::new("")).unwrap();
        create_private_dir(open.path()).unwrap();
        assert_eq!(mode(open.path()), 0o2775);
        ensure_private_dir(open.path(), None).unwrap();
        assert_eq!(mode(open.path()), 0o700);
    }

    #[test]
    fn directory_of_all_users_stays_open_unless_it_holds_the_data_itself() {
        let shared = dir_with_mode(0o1777);
        ensure_private_root(shared.path(), None).unwrap();
        assert_eq!(mode(shared.path()), 0o1777);
        ensure_private_dir(shared.path(), None).unwrap();
        assert_eq!(mode(shared.path()), 0o700);
    }

    #[test]
    fn entering_group_may_pass_through_and_not_list() {
        let dir = dir_with_mode(0o755);
        let group = fs::metadata(dir.path()).unwrap().gid();
        ensure_private_dir(dir.path(), Some(group)).unwrap();
        assert_eq!(mode(dir.path()), 0o710);
    }
}
