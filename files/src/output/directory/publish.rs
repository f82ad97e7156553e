//! Publishes a result in a directory, by exchanging it for a new tree.
//!
//! The tree has links to the result's files and to the user's. So the sources stay as they are if
//! the attempt dies, and readers miss no file at any time.

use std::collections::{BTreeSet, HashMap};
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, lchown};
use std::path::{Path, PathBuf};

use vivat_shared::details::UndeletedFiles;

use super::calls::{create_empty, exchange, hard_link, look_up_again, rename_no_replace};
use super::listing::tree_contents;
use super::replaced::Replaced;
use super::rights::{OWNER, copy_rights, inherited_group};
use super::tree::{empty_by_list, link_others};
use super::{Directory, at, if_present};
use crate::output::Manifest;
use crate::output::faults::{point, step};
use crate::output::store::{Change, Store, Swap, folders_of};
use crate::output::tag::split_tag;
use crate::results::{MANIFEST, SUCCESS};

/// The file in the winner's staging directory with the tags of the jobs that have lost.
const LEFTOVERS: &str = "leftovers";

impl Directory {
    pub(super) fn swap_and_sweep(&self, mut change: Change<'_>) -> io::Result<Swap> {
        let tree = self.create_tree()?;
        let keeps_all_files = keeps_all_files(&change);
        if !keeps_all_files {
            self.link_result(&mut change.manifest, &tree)?;
        }
        point("manifest-write")?;
        change.manifest.write(&tree, self.durability)?;
        point("success-write")?;
        create_empty(&tree.join(SUCCESS))?;
        for marker in [MANIFEST, SUCCESS] {
            if let Some(replaced) = self.replaced(marker) {
                // The folder of a query has no manifest.
                if_present(replaced.pass_rights(&tree.join(marker), None))?;
            }
        }
        point("output-show")?;

        let _lock = self.lock()?;
        self.settle_swaps()?;
        if !Manifest::is_current(change.before.result.as_ref(), &self.target)? {
            return Ok(Swap::Lost);
        }
        step("leftovers-write")?;
        let leftovers: String = change
            .leftovers
            .iter()
            .map(|tag| format!("{tag}.\n"))
            .collect();
        fs::write(self.staging().join(LEFTOVERS), leftovers)?;
        if keeps_all_files {
            step("manifest-rename")?;
            fs::rename(tree.join(MANIFEST), self.target.join(MANIFEST))?;
            self.durability.sync(&self.target)?;
        } else if if_present(fs::symlink_metadata(&self.target))?.is_none() {
            self.durability.sync(&tree)?;
            step("tree-rename")?;
            rename_no_replace(&tree, &self.target)?;
        } else {
            link_others(&self.target, &tree, change.before, self.durability)?;
            if self.replace_target(&tree, change.before.result.as_ref())? == Swap::Lost {
                return Ok(Swap::Lost);
            }
        }
        point("output-sync")?;
        self.sweep(&self.owner.tag())?;
        Ok(Swap::Won)
    }

    /// Creates an empty tree. An exchange cannot be repeated, so each attempt has its own.
    fn create_tree(&self) -> io::Result<PathBuf> {
        self.begin()?;
        step("tree-create")?;
        // A counter would begin again after a sweep, while an earlier attempt still writes.
        let tree = self
            .staging()
            .join(format!("tree-{:016x}", rand::random::<u64>()));
        let mut builder = DirBuilder::new();
        if self.target.is_dir() {
            // It gets the rights of the output when all its folders have theirs.
            builder.mode(OWNER);
        }
        builder.create(&tree)?;
        Ok(tree)
    }

    /// Gives the parts and files their names in the tree, and notes that in the manifest.
    fn link_result(&self, manifest: &mut Manifest, tree: &Path) -> io::Result<()> {
        let folders: BTreeSet<&str> = manifest.names().flat_map(folders_of).collect();
        let folders: Vec<PathBuf> = folders.iter().map(|folder| tree.join(folder)).collect();
        folders.iter().try_for_each(fs::create_dir)?;
        for part in &mut manifest.parts {
            let staged = self.staged_path(&part.key.take().unwrap_or_default())?;
            self.link(&staged, tree, &part.name)?;
            if let Some(replaced) = self.replaced(&part.name) {
                replaced.pass_rights(&tree.join(&part.name), None)?;
            }
        }
        let mut groups = HashMap::new();
        for file in manifest.named_files_mut() {
            self.link(&self.path_of(file)?, tree, &file.name)?;
            if file.at.take().is_none() {
                continue;
            }
            let replaced = self.replaced(&file.name);
            // A staged file has the group of the output, but its own folder may give another.
            if !replaced.as_ref().is_some_and(Replaced::keeps_group)
                && let Some((folder, _)) = file.name.rsplit_once('/')
                && let Some(group) = groups
                    .entry(folder.to_owned())
                    .or_insert_with(|| inherited_group(&self.target.join(folder)))
            {
                let _not_a_member = lchown(tree.join(&file.name), None, Some(*group));
            }
            if let Some(replaced) = replaced {
                replaced.pass_rights(&tree.join(&file.name), file.mode)?;
            }
        }
        point("files-linked")?;
        self.durability.sync_all(&folders)
    }

    fn link(&self, source: &Path, tree: &Path, name: &str) -> io::Result<()> {
        point("file-link")?;
        let named = tree.join(name);
        let copy = |_has_no_links| {
            // This also fails if the file system takes two names for the same.
            let mut copy = File::create_new(&named)?;
            io::copy(&mut File::open(source)?, &mut copy)?;
            self.durability.sync_file(&copy)?;
            // s3fs forgets the mode that a new file gets while it is open.
            drop(copy);
            copy_rights(source, &named);
            Ok(())
        };
        hard_link(source, &named)
            .or_else(copy)
            .map_err(at(name.as_ref()))
    }

    /// Puts the tree in the target's place, and the target in that of the job's swap tree.
    fn replace_target(&self, tree: &Path, old: Option<&Manifest>) -> io::Result<Swap> {
        // The old tree must not get into the staging directory, which workers delete as a whole.
        let swap = self.beside(&format!("{}.swap", self.owner.tag()));
        point("tree-move")?;
        rename_no_replace(tree, &swap)?;
        point("tree-exchange")?;
        step("exchange")?;
        let replaced = match exchange(&swap, &self.target) {
            Ok(true) => Ok(Swap::Won),
            Ok(false) => self.rename_twice(&swap, old),
            Err(error) => Err(error),
        };
        match replaced {
            // An overlay cannot move a folder of its image. So this rename is the commit.
            Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {
                let next = self.successor_of(&old.map_or(self.owner.tag(), Manifest::tag));
                step("tree-rename")?;
                rename_no_replace(&swap, &next)?;
                self.replace_in_place(&next).map(|()| Swap::Won)
            }
            replaced => replaced,
        }
    }

    /// Stands for an exchange. There is no output between the first two renames. After a kill
    /// there, the next inspection puts it back.
    fn rename_twice(&self, swap: &Path, old: Option<&Manifest>) -> io::Result<Swap> {
        let aside = swap.with_extension("aside");
        step("tree-rename")?;
        rename_no_replace(&self.target, &aside).map_err(|error| {
            let advice = match error.kind() {
                io::ErrorKind::PermissionDenied | io::ErrorKind::ResourceBusy => {
                    "; on SMB, close the files that are open in it"
                }
                _ => "",
            };
            io::Error::new(error.kind(), format!("cannot rename it: {error}{advice}"))
        })?;
        // The lock and the cache of a FUSE mount know nothing of a rival on another machine.
        if matches!(Manifest::is_current(old, &aside), Ok(false)) {
            rename_no_replace(&aside, &self.target)?;
            return Ok(Swap::Lost);
        }
        step("tree-rename")?;
        rename_no_replace(swap, &self.target)?;
        step("tree-rename")?;
        rename_no_replace(&aside, swap).map(|()| Swap::Won)
    }

    /// Returns the path of a tree that waits for the place of the result with this tag.
    fn successor_of(&self, tag: &str) -> PathBuf {
        self.beside(&format!("{tag}.next"))
    }

    /// Deletes the old result where it is, and gives its name to the new tree. It can be repeated.
    fn replace_in_place(&self, next: &Path) -> io::Result<()> {
        self.durability.sync(&self.parent)?;
        if if_present(self.target.symlink_metadata())?.is_some_and(|found| found.is_dir()) {
            let empty = || empty_by_list(&self.target, next, &tree_contents(&self.target)?);
            match empty() {
                // The user has written a file meanwhile.
                Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => empty()?,
                emptied => emptied?,
            }
        }
        step("tree-rename")?;
        rename_no_replace(next, &self.target).map_err(at(next))
    }

    /// Returns the tag of the job whose result is at the target.
    pub(super) fn current_tag(&self) -> io::Result<Option<String>> {
        look_up_again(&self.target.join(MANIFEST));
        Ok(Manifest::read(&self.target)?.as_ref().map(Manifest::tag))
    }

    /// Puts back or empties all swap trees. The caller holds the lock, so no commit uses them.
    pub(super) fn settle_swaps(&self) -> io::Result<()> {
        *self.undeleted.lock() = None;
        let mut swaps = self.siblings()?.swaps;
        // The old tree comes before the new one, which has links to its files.
        swaps.sort_by_key(|swap| (swap.extension() == Some("swap".as_ref()), swap.clone()));
        for swap in swaps {
            let ending = swap.extension().unwrap_or_default();
            if ending == "next"
                && swap.join(SUCCESS).exists()
                && self
                    .current_tag()?
                    .is_none_or(|tag| swap == self.successor_of(&tag))
            {
                self.replace_in_place(&swap)?;
                continue;
            }
            // After an exchange, only the user can have removed the output.
            let is_aside = ending != "swap";
            if is_aside && swap.join(SUCCESS).exists() && self.current_tag()?.is_none() {
                step("tree-rename")?;
                // This replaces an empty folder. If that has files, the job is refused for them.
                match fs::rename(&swap, &self.target) {
                    Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => return Ok(()),
                    renamed => renamed.map_err(at(&swap))?,
                }
                continue;
            }
            // In this order, a power loss leaves one of the two results.
            self.durability.sync(&self.parent)?;
            point("old-delete")?;
            // On NFS, a file that somebody has open keeps its folder. The next job tries again.
            let emptied = tree_contents(&swap)
                .and_then(|contents| empty_by_list(&swap, &self.target, &contents));
            if let Err(error) = emptied {
                self.note_undeleted(&swap, &error);
            }
        }
        Ok(())
    }

    fn note_undeleted(&self, tree: &Path, error: &io::Error) {
        tracing::warn!(path = %tree.display(), error = %error, "cannot remove a replaced result");
        let reason = if error.kind() == io::ErrorKind::DirectoryNotEmpty {
            "a file in this folder is still in use".to_owned()
        } else {
            format!("{}; this folder may hold files of yours", error.kind())
        };
        let first = tree.file_name().unwrap_or_default().display().to_string();
        let mut undeleted = self.undeleted.lock();
        undeleted
            .get_or_insert(UndeletedFiles {
                count: 0,
                first,
                reason,
                are_visible: false,
            })
            .count += 1;
    }

    /// Deletes the replaced result, and the staged files of the winner and of the losers.
    pub(super) fn sweep(&self, winner: &str) -> io::Result<()> {
        self.durability.sync(&self.parent)?;
        self.settle_swaps()?;
        let staging = self.staging_of(winner);
        let listed = fs::read_to_string(staging.join(LEFTOVERS)).unwrap_or_default();
        // A line that was cut short lacks its dot.
        let losers = listed.lines().filter_map(split_tag).map(|(tag, _)| tag);
        let losers: BTreeSet<&str> = losers.filter(|tag| *tag != winner).collect();
        for (tag, path) in self.pending_entries().unwrap_or_default() {
            if tag == winner || losers.contains(tag.as_str()) {
                remove_staged(&path)?;
            }
        }
        for tag in losers {
            remove_staged(&self.staging_of(tag))?;
        }
        let _has_other_work = fs::remove_dir(self.pending());
        // It goes last, because it tells that the sweep is not done.
        remove_staged(&staging)
    }
}

/// Returns true if only the manifest changes.
fn keeps_all_files(change: &Change<'_>) -> bool {
    let has_names = |result: &Manifest| result.files.is_some() && result.suffix.is_empty();
    has_names(&change.manifest)
        && change.before.result.as_ref().is_some_and(has_names)
        && change.before.files.contains_key(SUCCESS)
        && change.dropped.is_empty()
        && change.manifest.named_files().all(|file| file.at.is_none())
}

/// Deletes staged work. What another user owns or a running job still writes must not fail a job
/// that has published.
fn remove_staged(path: &Path) -> io::Result<()> {
    step("leftover-delete")?;
    let removed = vivat_disk::remove_file(path).or_else(|_is_folder| vivat_disk::remove_tree(path));
    if let Err(error) = removed {
        tracing::warn!(path = %path.display(), error = %error, "cannot delete staged files");
    }
    Ok(())
}
