//! Restores the permissions that the worker's user needs on the store's files.
//!
//! Without a sandbox that protects the files, a job's command may run as the worker's user and
//! remove these permissions (`docs/sandbox.md`). The bytes are still there, so such a block is not
//! lost.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// The permissions that the owner needs on a file.
const FILE: u32 = 0o600;
/// The permissions that the owner needs on a directory.
const DIRECTORY: u32 = 0o700;

/// Opens a file or a directory of the store for reading. If permission is denied, restores the
/// permissions of every component from `root` down to `path`, and retries.
pub(crate) fn open(root: &Path, path: &Path) -> io::Result<File> {
    match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            restore_from(root, path)?;
            File::open(path)
        }
        outcome => outcome,
    }
}

/// Restores the permissions of every component from `root` down to `path`.
fn restore_from(root: &Path, path: &Path) -> io::Result<()> {
    let places: Vec<&Path> = path
        .ancestors()
        .take_while(|place| place.starts_with(root))
        .collect();
    places.into_iter().rev().try_for_each(restore)
}

/// Adds the owner's missing permission bits, and leaves all other bits alone.
pub(crate) fn restore(path: &Path) -> io::Result<()> {
    let found = fs::metadata(path)?;
    let needed = if found.is_dir() { DIRECTORY } else { FILE };
    let mode = found.permissions().mode();
    if mode & needed == needed {
        return Ok(());
    }
    fs::set_permissions(path, Permissions::from_mode(mode | needed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_its_owner_may_not_read_is_opened_and_keeps_the_rights_of_others() {
        let root = tempfile::tempdir().unwrap();
        let shard = root.path().join("blocks/92");
        fs::create_dir_all(&shard).unwrap();
        let file = shard.join("a.block");
        fs::write(&file, "a").unwrap();
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        for (path, rights) in [(&file, 0o044), (&shard, 0o000)] {
            fs::set_permissions(path, Permissions::from_mode(rights)).unwrap();
        }
        open(root.path(), &file).unwrap();
        // Root may open every file, and then nothing is restored.
        restore_from(root.path(), &file).unwrap();
        assert_eq!([mode(&file), mode(&shard)], [0o644, 0o700]);
    }
}
