//! Carries the user's files from one tree of an output to the next. It overwrites nothing, and
//! deletes only what a manifest lists or what the output has, too.

use std::collections::{BTreeSet, HashSet};
use std::fs::{self, DirEntry, File, Metadata, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

use super::calls::{hard_link, look_up_again, rename_no_replace};
use super::{Durability, at, copy_rights, entries};
use crate::output::Manifest;
use crate::output::faults::step;
use crate::output::store::{Contents, folders_of};
use crate::results::{SUCCESS, is_marker};

/// How many other names are tried for a file whose own is taken.
const SPARE_NAMES_MAX: u32 = 1_000;
/// How much of two files is compared at a time.
const PIECE_BYTES: u64 = 1 << 20;

/// What belongs to the result in a tree.
struct Listed<'c> {
    files: HashSet<&'c str>,
    /// They go with their last file. Other folders stay even if they are empty.
    folders: HashSet<&'c str>,
    /// False once its deletion has begun. Markers then no longer tell which folders it had.
    is_complete: bool,
}

impl<'c> Listed<'c> {
    fn new(contents: &'c Contents) -> Self {
        let names = contents.result.iter().flat_map(Manifest::names);
        Self {
            files: contents.own_files(),
            folders: names.flat_map(folders_of).collect(),
            is_complete: contents.files.contains_key(SUCCESS),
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
                link_other(&entry.path(), &to)?;
            }
        }
        made.push((new, old));
    }
    made.retain(|(folder, _)| folder.is_dir());
    for (folder, old) in made.iter().rev() {
        copy_rights(old, folder);
    }
    durability.sync_all(&Vec::from_iter(made.into_iter().map(|(folder, _)| folder)))
}

/// Links a file of the user, if it can. Otherwise the file is moved after the exchange.
fn link_other(file: &Path, link: &Path) -> io::Result<()> {
    // sshfs shows a link as another file. The sweep would have to read both to know better.
    if hard_link(file, link).is_ok() && !are_linked(file, link) {
        fs::remove_file(link)?;
    }
    Ok(())
}

/// Returns true if the file system shows two paths as one file.
fn are_linked(one: &Path, other: &Path) -> bool {
    let [one, other] = [one, other].map(|path| {
        let found = path.symlink_metadata().ok()?;
        Some((found.dev(), found.ino()))
    });
    one.is_some() && one == other
}

/// Returns true if nothing is lost when `old` is deleted and `new` stays.
fn is_duplicate(old: &Path, new: &Path) -> io::Result<bool> {
    if are_linked(old, new) {
        return Ok(true);
    }
    let (here, there) = (old.symlink_metadata()?, new.symlink_metadata()?);
    if here.is_symlink() && there.is_symlink() {
        return Ok(fs::read_link(old)? == fs::read_link(new)?);
    }
    if !here.is_file() || !there.is_file() || here.len() != there.len() {
        return Ok(false);
    }
    look_up_again(old);
    let (old, new) = (File::open(old)?, File::open(new)?);
    loop {
        let (piece, other) = (read_piece(&old)?, read_piece(&new)?);
        if piece.is_empty() || piece != other {
            return Ok(piece == other);
        }
    }
}

fn read_piece(file: &File) -> io::Result<Vec<u8>> {
    let mut piece = Vec::new();
    file.take(PIECE_BYTES).read_to_end(&mut piece)?;
    Ok(piece)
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
        if !is_marker(name) {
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

    // One file that cannot move must not keep the others from the output.
    let mut moved = Ok(());
    for (name, entry) in listed.others(old, prefix)? {
        moved = moved.and(move_other(&entry, new, &name, listed));
    }
    moved
}

fn move_other(entry: &DirEntry, new: &Path, name: &str, listed: &Listed<'_>) -> io::Result<()> {
    let (from, to) = (entry.path(), new.join(entry.file_name()));
    let is_shared_folder = listed.folders.contains(name)
        || to
            .symlink_metadata()
            .as_ref()
            .map_or(!listed.is_complete, Metadata::is_dir);
    step("other-move")?;
    if entry.file_type()?.is_dir() && is_shared_folder {
        move_others(&from, &to, &format!("{name}/"), listed)
    } else if is_duplicate(&from, &to).unwrap_or(false) {
        fs::remove_file(&from).map_err(at(&from))
    } else {
        fs::create_dir_all(new).map_err(at(new))?;
        move_without_loss(&from, &to).map_err(at(&from))
    }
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
