//! Finds what is in and beside an output directory. Links are never followed.

use std::fs::{self, Metadata};
use std::os::unix::fs::{DirEntryExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::{io, thread};

use rustix::fs::{Access, access};
use rustix::process::geteuid;
use vivat_engine::cpu;
use vivat_shared::attempt::OutputIdentity;
use vivat_shared::shown::shown;
use vivat_shared::threads;

use super::calls::{is_on_nfs, look_up_again};
use super::{Directory, STAGING, entries, if_present, is_mount_point};
use crate::output::Manifest;
use crate::output::store::{Contents, Stat};
use crate::output::tag::split_tag;
use crate::results::{MANIFEST, PENDING};

/// A larger manifest is parsed while the files are listed. Both take about equally long.
const LARGE_MANIFEST_BYTES: u64 = 32 << 10;

/// The hidden directories of all jobs beside an output.
#[derive(Default)]
pub(super) struct Siblings {
    /// The tags of the staging directories.
    pub staging: Vec<String>,
    /// The trees that were or should have become the output.
    pub swaps: Vec<PathBuf>,
}

impl Directory {
    pub(super) fn contents(&self) -> io::Result<Contents> {
        let mut contents = self.target_contents()?;
        if is_on_nfs(&self.target) {
            renew_stats(&self.target, &mut contents);
        }
        let siblings = self.siblings()?;
        let is_unswept = |result: &Manifest| siblings.staging.contains(&result.tag());
        contents.is_interrupted =
            !siblings.swaps.is_empty() || contents.result.as_ref().is_some_and(is_unswept);
        contents.has_staging = siblings.staging.contains(&self.owner.tag());
        contents.jobs.extend(siblings.staging);
        contents
            .jobs
            .extend(self.pending_entries()?.into_iter().map(|(tag, _)| tag));

        let mut staged = Contents::default();
        walk(&self.pending(), PENDING, Depth::All, &mut staged)?;
        walk(&self.staging(), STAGING, Depth::Top, &mut staged)?;
        contents.staged = staged.files;
        Ok(contents)
    }

    fn target_contents(&self) -> io::Result<Contents> {
        let Some(found) = if_present(fs::symlink_metadata(&self.target))? else {
            return Ok(Contents::default());
        };
        let obstacle = if found.is_symlink() {
            "it is a link, which no job replaces"
        } else if !found.is_dir() {
            "it is a file, and this result is a folder"
        } else if found.dev() != fs::metadata(&self.parent)?.dev() || is_mount_point(&self.target) {
            "it is a mount point, so only a folder inside it can be an output"
        } else {
            let (device, inode) = (found.dev(), found.ino());
            return Ok(Contents {
                inode: Some(OutputIdentity { device, inode }),
                ..tree_contents(&self.target)?
            });
        };
        Ok(Contents {
            obstacle: Some(obstacle.to_owned()),
            ..Contents::default()
        })
    }

    pub(super) fn siblings(&self) -> io::Result<Siblings> {
        let mut siblings = Siblings::default();
        for entry in entries(&self.parent)? {
            let name = entry.file_name();
            let ending = name
                .to_str()
                .and_then(|name| name.strip_prefix(&self.hidden_prefix));
            let is_folder = || entry.file_type().is_ok_and(|kind| kind.is_dir());
            match ending.and_then(split_tag).filter(|_| is_folder()) {
                Some((tag, "staging")) => siblings.staging.push(tag.to_owned()),
                Some((_, "swap" | "aside" | "next")) => siblings.swaps.push(entry.path()),
                // Releases up to 0.3.0 moved the old tree there, and deleted it in any order.
                // Without its manifest, nobody can tell whose the other files are.
                Some((_, "old")) if matches!(Manifest::read(&entry.path()), Ok(Some(_))) => {
                    siblings.swaps.push(entry.path());
                }
                Some(_) | None => {}
            }
        }
        Ok(siblings)
    }

    /// Returns the journals and the folders of pending files, each with the tag of its job.
    pub(super) fn pending_entries(&self) -> io::Result<Vec<(String, PathBuf)>> {
        let tagged = |entry: fs::DirEntry| {
            let name = entry.file_name();
            Some((split_tag(name.to_str()?)?.0.to_owned(), entry.path()))
        };
        Ok(work_entries(&self.pending())?
            .into_iter()
            .filter_map(tagged)
            .collect())
    }
}

/// Opens the results that may be reused. The server knows if another machine has edited them.
fn renew_stats(root: &Path, contents: &mut Contents) {
    let files = contents.result.iter().flat_map(Manifest::named_files);
    for file in files.filter(|file| file.stamp.is_some()) {
        if let Some(stat) = contents.files.get_mut(&file.name)
            && stat.is_regular
            && let Ok(found) =
                fs::File::open(root.join(&file.name)).and_then(|open| open.metadata())
        {
            (stat.bytes, stat.stamp) = (found.len(), Some(stamp(&found)));
        }
    }
}

/// Lists a folder of pending files. What another user keeps private is not there for this job.
fn work_entries(folder: &Path) -> io::Result<Vec<fs::DirEntry>> {
    match entries(folder) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(Vec::new()),
        listed => listed,
    }
}

/// Returns the result in a directory, and all its files.
pub(super) fn tree_contents(root: &Path) -> io::Result<Contents> {
    let mut contents = Contents::default();
    look_up_again(&root.join(MANIFEST));
    if fs::metadata(root.join(MANIFEST)).is_ok_and(|file| file.len() > LARGE_MANIFEST_BYTES) {
        contents.result = thread::scope(|scope| {
            let read = cpu::delegated(|| Manifest::read(root));
            let reader = threads::named("manifest").spawn_scoped(scope, read)?;
            walk(root, "", Depth::Result, &mut contents)?;
            reader.join()
        })?;
        return Ok(contents);
    }
    contents.result = Manifest::read(root)?;
    // A folder that was named by mistake may be huge.
    let depth = if contents.result.is_some() {
        Depth::Result
    } else {
        Depth::Top
    };
    walk(root, "", depth, &mut contents)?;
    Ok(contents)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Depth {
    Top,
    All,
    /// Like `All`, and notes a folder that keeps the result from being replaced.
    Result,
}

/// Adds what is in a folder, and returns true if there is anything.
fn walk(folder: &Path, prefix: &str, depth: Depth, contents: &mut Contents) -> io::Result<bool> {
    let entries = match depth {
        Depth::All => work_entries(folder)?,
        Depth::Top | Depth::Result => entries(folder)?,
    };
    if depth == Depth::Result && contents.obstacle.is_none() {
        let name = if prefix.is_empty() { "./" } else { prefix };
        let problem = why_unmovable(folder, entries.is_empty());
        contents.obstacle =
            problem.map(|problem| format!("its folder `{}` {problem}", shown(name)));
    }
    contents.files.reserve(entries.len());
    for entry in &entries {
        let name = [prefix, &entry.file_name().to_string_lossy()].concat();
        let Some(found) = if_present(entry.metadata())? else {
            continue;
        };
        if !found.is_dir() {
            // The entry has the inode that a mount hides, so most files need no further call.
            if depth == Depth::Result && entry.ino() != found.ino() && is_mount_point(&entry.path())
            {
                contents.obstacle = Some(format!("its file `{}` is a mount point", shown(&name)));
            }
            let stat = Stat {
                bytes: found.len(),
                stamp: Some(stamp(&found)),
                is_regular: found.is_file(),
            };
            contents.files.insert(name, stat);
        } else if depth == Depth::Top || !walk(&entry.path(), &format!("{name}/"), depth, contents)?
        {
            contents.bare_folders.push(name);
        }
    }
    Ok(!entries.is_empty())
}

/// Returns why the files in a folder cannot move to a new tree.
fn why_unmovable(folder: &Path, is_empty: bool) -> Option<&'static str> {
    let (found, above) = (
        fs::metadata(folder).ok()?,
        fs::metadata(folder.parent()?).ok()?,
    );
    if found.dev() != above.dev() || is_mount_point(folder) {
        return Some("is a mount point");
    }
    let is_open = found.uid() == geteuid().as_raw() || access(folder, Access::WRITE_OK).is_ok();
    (!is_open && !is_empty).then_some("belongs to another user, and is read-only for the job")
}

/// Returns a file's inode and time. A new link keeps both.
pub(super) fn stamp(file: &Metadata) -> String {
    format!("{}:{}.{}", file.ino(), file.mtime(), file.mtime_nsec())
}
