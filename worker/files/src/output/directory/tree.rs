//! Carries the user's files from one tree of an output to the next. It overwrites nothing, and
//! deletes only what a manifest lists or what has another link in the output.

use std::collections::{BTreeSet, HashSet};
use std::fs::{self, DirEntry, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::Path;

use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;

use super::{Durability, at, entries, if_present};
use crate::output::Manifest;
use crate::output::faults::step;
use crate::output::store::{Contents, folders_of};
use crate::results::SUCCESS;

/// How many other names are tried for a file whose own is taken.
const SPARE_NAMES_MAX: u32 = 1_000;

/// What belongs to the result in a tree.
struct Listed<'c> {
    files: HashSet<&'c str>,
    /// They go with their last file. Other folders stay even if they are empty.
    folders: HashSet<&'c str>,
}

impl<'c> Listed<'c> {
    fn new(contents: &'c Contents) -> Self {
        let names = contents.result.iter().flat_map(Manifest::names);
        Self {
            files: contents.own_files(),
            folders: names.flat_map(folders_of).collect(),
        }
    }

    /// Returns the entries of a folder that are not listed files, each with its name in the tree.
    fn others(&self, folder: &Path, prefix: &str) -> io::Result<Vec<(String, DirEntry)>> {
        let mut others = Vec::new();
        for entry in entries(folder)? {
            let last = entry.file_name();
            let name = [prefix, &last.to_string_lossy()].concat();
            if last.to_str().is_none() || !self.files.contains(name.as_str()) {
                others.push((name, entry));
            }
        }
        Ok(others)
    }
}

/// Links all that the result in `old` does not list into `new`, and syncs the folders.
pub(super) fn link_others(
    old: &Path,
    new: &Path,
    contents: &Contents,
    durability: Durability,
) -> io::Result<()> {
    let mut folders = vec![(old.to_owned(), new.to_owned(), String::new())];
    let listed = Listed::new(contents);
    let mut made = Vec::new();
    while let Some((old, new, prefix)) = folders.pop() {
        let found = fs::metadata(&old)?;
        for (name, entry) in listed.others(&old, &prefix)? {
            let to = new.join(entry.file_name());
            step("other-link")?;
            if entry.file_type()?.is_dir() {
                if !listed.folders.contains(name.as_str()) {
                    fs::create_dir_all(&to)?;
                }
                folders.push((entry.path(), to, name + "/"));
            } else {
                fs::create_dir_all(&new)?;
                if to.symlink_metadata().is_ok() {
                    return Err(at(&entry.path())(io::ErrorKind::AlreadyExists.into()));
                }
                // A file that cannot be linked is moved after the exchange.
                let _moved_later = fs::hard_link(entry.path(), to);
            }
        }
        made.push((new, found));
    }
    made.retain(|(folder, _)| folder.is_dir());
    for (folder, found) in made.iter().rev() {
        copy_rights(found, folder);
    }
    durability.sync_all(&Vec::from_iter(made.into_iter().map(|(folder, _)| folder)))
}

/// Gives a file or folder the owner and mode of the one that it replaces, as far as this process
/// and the file system can.
pub fn copy_rights(old: &Metadata, new: &Path) {
    let _not_root = chown(new, Some(old.uid()), None);
    let _not_a_member = chown(new, None, Some(old.gid()));
    let _has_no_modes = fs::set_permissions(new, old.permissions());
}

/// Removes a tree that is no longer the output. Its result is deleted, and the rest moves to
/// `target`. After a kill at any point, the next call goes on.
pub(super) fn empty_by_list(tree: &Path, target: &Path, contents: &Contents) -> io::Result<()> {
    let listed = Listed::new(contents);
    let remove = |name: &str| {
        step("listed-delete")?;
        vivat_disk::remove_file(&tree.join(name)).map_err(at(&tree.join(name)))
    };
    move_others(tree, target, "", &listed)?;

    // Without this marker, the tree is not put back. The list itself must stay to the end.
    remove(SUCCESS)?;
    let markers = contents
        .result
        .as_ref()
        .map(Manifest::markers)
        .unwrap_or_default();
    // The parts of release 0.3.0 are found from the first one, so that goes last.
    for name in BTreeSet::from_iter(&listed.files).into_iter().rev() {
        if !markers.iter().any(|marker| marker == name) {
            remove(name)?;
        }
    }
    remove_folders_in(tree)?;
    markers.iter().rev().try_for_each(|name| remove(name))?;
    step("folder-delete")?;
    fs::remove_dir(tree).map_err(at(tree))
}

fn move_others(old: &Path, new: &Path, prefix: &str, listed: &Listed<'_>) -> io::Result<()> {
    // Nothing can leave a folder that is read-only.
    let mode = fs::metadata(old)?.mode();
    let _not_the_owner = fs::set_permissions(old, Permissions::from_mode(mode | 0o700));
    for (name, entry) in listed.others(old, prefix)? {
        let (from, to) = (entry.path(), new.join(entry.file_name()));
        let (here, there) = (entry.metadata()?, to.symlink_metadata().ok());
        let is_shared_folder =
            listed.folders.contains(name.as_str()) || there.as_ref().is_some_and(Metadata::is_dir);
        step("other-move")?;
        if here.is_dir() && is_shared_folder {
            move_others(&from, &to, &(name + "/"), listed)?;
        } else if there.is_some_and(|there| (there.dev(), there.ino()) == (here.dev(), here.ino()))
        {
            fs::remove_file(&from).map_err(at(&from))?;
        } else {
            fs::create_dir_all(new).map_err(at(new))?;
            move_without_loss(&from, &to).map_err(at(&from))?;
        }
    }
    Ok(())
}

/// Moves a file. If its name is taken, it gets that of a backup, like `notes.md.~1~`.
fn move_without_loss(from: &Path, to: &Path) -> io::Result<()> {
    let spares = (1..=SPARE_NAMES_MAX).map(|number| to.with_added_extension(format!("~{number}~")));
    for name in std::iter::once(to.to_owned()).chain(spares) {
        match rename_no_replace(from, &name) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            moved => return moved,
        }
    }
    Err(io::ErrorKind::AlreadyExists.into())
}

/// Removes the folders below a folder. It fails if one of them has a file.
fn remove_folders_in(folder: &Path) -> io::Result<()> {
    for entry in entries(folder)? {
        if entry.file_type()?.is_dir() {
            remove_folders_in(&entry.path())?;
            step("folder-delete")?;
            fs::remove_dir(entry.path()).map_err(at(&entry.path()))?;
        }
    }
    Ok(())
}

/// Exchanges two directories in one step. Returns false if the file system cannot.
pub(super) fn exchange(one: &Path, other: &Path) -> io::Result<bool> {
    let exchange = |()| Ok(renameat_with(CWD, one, CWD, other, RenameFlags::EXCHANGE)?);
    match step("exchange").and_then(exchange) {
        Err(error) if lacks_flag(&error) => Ok(false),
        exchanged => exchanged.map(|()| true),
    }
}

/// Renames unless the new name is taken. On file systems that cannot do that in one step (NFS) it
/// checks first, which leaves a gap of one system call.
pub fn rename_no_replace(from: &Path, to: &Path) -> io::Result<()> {
    match renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE).map_err(io::Error::from) {
        Err(error) if lacks_flag(&error) => match if_present(to.symlink_metadata())? {
            Some(_) => Err(io::ErrorKind::AlreadyExists.into()),
            None => fs::rename(from, to),
        },
        renamed => renamed,
    }
}

fn lacks_flag(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP)
    )
}
