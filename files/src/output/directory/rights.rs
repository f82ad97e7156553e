//! Carries owners, groups, modes and POSIX ACLs over to new files and folders.
//!
//! Each change is only tried: many file systems have no rights, and only root may set them all.

use std::fs::{self, DirBuilder, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, chown};
use std::path::Path;

use rustix::fs::{XattrFlags, getxattr, removexattr, setxattr};

use super::Directory;

pub(super) const ACCESS_ACL: &str = "system.posix_acl_access";
const DEFAULT_ACL: &str = "system.posix_acl_default";
/// Room for a thousand entries.
const ACL_BYTES_MAX: usize = 8 << 10;

pub(super) const OWNER: u32 = 0o700;
pub(super) const GROUP: u32 = 0o070;
pub(super) const OTHERS: u32 = 0o007;
const WRITE: u32 = 0o222;
const SET_GROUP_ID: u32 = 0o2000;

impl Directory {
    /// Creates a folder for staged files, unless it exists.
    pub(super) fn create_work_folder(&self, folder: &Path) -> io::Result<()> {
        if !self.target.is_dir() {
            return fs::create_dir_all(folder);
        }
        DirBuilder::new()
            .recursive(true)
            .mode(OWNER)
            .create(folder)?;
        self.protect(folder);
        Ok(())
    }

    /// Opens a folder of staged files only to those who may write the output. Files in it get the
    /// group and the ACL that they would get in the output.
    pub(super) fn protect(&self, folder: &Path) {
        if folder.symlink_metadata().is_ok_and(|found| found.is_dir())
            && let Ok(output) = fs::metadata(&self.target)
        {
            let mut mode = output.mode() | OWNER;
            for class in [GROUP, OTHERS] {
                if mode & class & WRITE == 0 {
                    mode &= !class;
                }
            }
            copy_access(&self.target, &output, folder, mode);
        }
    }
}

/// Gives a file or folder the rights of the one that it replaces, if there is one.
pub fn copy_rights(old: &Path, new: &Path) {
    if let Ok(found) = fs::metadata(old) {
        let _not_root = chown(new, Some(found.uid()), None);
        copy_access(old, &found, new, found.mode());
    }
}

/// Returns the group that a folder gives to new files, if it gives one.
pub(super) fn inherited_group(folder: &Path) -> Option<u32> {
    // A folder that is still to be made would inherit it, too.
    let found = folder
        .ancestors()
        .find_map(|path| path.symlink_metadata().ok())?;
    (found.is_dir() && found.mode() & SET_GROUP_ID != 0).then_some(found.gid())
}

fn copy_access(old: &Path, found: &Metadata, new: &Path, mut mode: u32) {
    let has_group = chown(new, None, Some(found.gid())).is_ok()
        || fs::metadata(new).is_ok_and(|new| new.gid() == found.gid());
    let has_acl = copy_acl(old, ACCESS_ACL, new);
    if found.is_dir() {
        copy_acl(old, DEFAULT_ACL, new);
    }
    if !has_group && !has_acl {
        mode = for_other_group(mode);
    }
    let _has_no_modes = fs::set_permissions(new, Permissions::from_mode(mode));
}

/// Returns a mode in which another group gets no more than everybody had.
pub(super) fn for_other_group(mode: u32) -> u32 {
    mode & (!GROUP | ((mode & OTHERS) << 3))
}

pub(super) fn read_acl(path: &Path, name: &str) -> Option<Vec<u8>> {
    let mut acl = [0_u8; ACL_BYTES_MAX];
    let bytes = getxattr(path, name, &mut acl[..]).ok()?;
    Some(acl[..bytes].to_vec())
}

/// Returns true if `new` has such an ACL afterwards.
fn copy_acl(old: &Path, name: &str, new: &Path) -> bool {
    let Some(acl) = read_acl(old, name) else {
        let _has_inherited_none = removexattr(new, name);
        return false;
    };
    setxattr(new, name, &acl, XattrFlags::empty()).is_ok()
}
