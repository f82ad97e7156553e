//! Finds the files below a directory that match a pattern.
//!
//! Symbolic links are followed, except links back to an ancestor directory, so every walk ends.

use std::ffi::OsStr;
use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use vivat_shared::limits::INPUT_FILES_MAX;

use super::hidden::is_bookkeeping;
use super::list::is_absent;
use crate::pattern::{Pattern, Reached};

/// A directory that cannot be read, with the error.
type Unreadable = (PathBuf, io::Error);

/// All that matches a pattern, in no order.
#[derive(Debug, Default)]
pub struct Matches {
    /// Whatever is not a directory.
    pub files: Vec<PathBuf>,
    /// Directories, and links to them.
    pub directories: Vec<PathBuf>,
}

/// Why [`list_all`] has failed.
#[derive(Debug, thiserror::Error)]
pub enum ListError {
    /// The pattern is not valid.
    #[error("{0}")]
    Pattern(String),
    /// A directory cannot be listed.
    #[error("cannot read {}", .0.display())]
    Unreadable(PathBuf, #[source] io::Error),
}

/// Lists files for a copy. Unlike the input of a job, that includes hidden files and markers, and
/// has no limit. `glob` is one of a pattern's [`alternatives`](super::alternatives). Without it,
/// all below the directory matches, and links to directories are not followed.
///
/// # Errors
///
/// The glob is not valid, or any directory cannot be listed.
pub fn list_all(directory: &Path, glob: Option<&str>) -> Result<Matches, ListError> {
    let mut pattern = Pattern::parse_one(glob.unwrap_or("**")).map_err(ListError::Pattern)?;
    (pattern.has_markers, pattern.has_dot_names) = (true, true);
    let mut walk = Walk {
        is_exhaustive: true,
        follows_links: glob.is_some(),
        ..Walk::new(&pattern, &|| false)
    };
    walk.begin(directory)
        .map_err(|(path, error)| ListError::Unreadable(path, error))?;
    Ok(Matches {
        files: walk.found,
        directories: walk.directories,
    })
}

/// One walk for one pattern.
pub(super) struct Walk<'w> {
    pattern: &'w Pattern,
    stopped: &'w dyn Fn() -> bool,
    /// Skips the folders that programs keep for themselves, too.
    pub(super) leaves_markers: bool,
    /// Has no limit of files, and fails at any directory that cannot be listed.
    is_exhaustive: bool,
    /// Enters links to directories.
    follows_links: bool,
    /// Device and inode of the directories above the current one.
    above: Vec<(u64, u64)>,
    /// The matches that are not directories, and the directories that cannot be listed.
    pub(super) found: Vec<PathBuf>,
    /// The directories that match.
    pub(super) directories: Vec<PathBuf>,
    /// The outermost directories that have only empty directories and names with a leading dot.
    /// Each may be the mount point of a file system that is missing.
    pub(super) empty: Vec<PathBuf>,
}

impl<'w> Walk<'w> {
    pub(super) fn new(pattern: &'w Pattern, stopped: &'w dyn Fn() -> bool) -> Self {
        Self {
            pattern,
            stopped,
            leaves_markers: false,
            is_exhaustive: false,
            follows_links: true,
            above: Vec::new(),
            found: Vec::new(),
            directories: Vec::new(),
            empty: Vec::new(),
        }
    }

    /// Starts in the directory in which the pattern begins.
    pub(super) fn begin(&mut self, directory: &Path) -> Result<(), Unreadable> {
        let metadata = fs::metadata(directory).ok();
        self.above.extend(metadata.as_ref().map(identity));
        self.descend(directory, &self.pattern.begin())
    }

    fn descend(&mut self, directory: &Path, reached: &Reached) -> Result<(), Unreadable> {
        let found_before = self.found.len();
        // A literal name can be found even in a directory that may be entered but not listed.
        if let Some(names) = self.pattern.names(reached) {
            for name in names {
                let path = directory.join(name);
                if fs::symlink_metadata(&path).is_ok() {
                    self.visit(path, name, false, reached)?;
                }
            }
            if self.found.len() == found_before && is_empty(directory) {
                self.empty.push(directory.to_owned());
            }
            return Ok(());
        }
        let fail = |error| (directory.to_owned(), error);
        let entries = match fs::read_dir(directory) {
            Ok(entries) => entries,
            Err(error) if is_absent(&error) => return Ok(()),
            // It is reported like a file that cannot be read, so that a job can go on without it.
            Err(error)
                if error.kind() == io::ErrorKind::PermissionDenied
                    && self.above.len() > 1
                    && !self.is_exhaustive =>
            {
                self.found.push(directory.to_owned());
                return Ok(());
            }
            Err(error) => return Err(fail(error)),
        };
        let empty_before = self.empty.len();
        let mut has_content = false;
        for entry in entries {
            let entry = entry.map_err(fail)?;
            // Invalid UTF-8 bytes match like ordinary characters, so such a name causes an error
            // later instead of being skipped silently.
            let name = entry.file_name();
            let is_file = entry.file_type().is_ok_and(|kind| kind.is_file());
            self.visit(entry.path(), &name.to_string_lossy(), is_file, reached)?;
            has_content =
                has_content || !is_dot_name(&name) && self.empty.last() != Some(&entry.path());
        }
        if !has_content && self.found.len() == found_before {
            self.empty.truncate(empty_before);
            self.empty.push(directory.to_owned());
        }
        Ok(())
    }

    /// `is_file` saves a system call if the directory has told that it is a regular file.
    fn visit(
        &mut self,
        path: PathBuf,
        name: &str,
        is_file: bool,
        reached: &Reached,
    ) -> Result<(), Unreadable> {
        let next = self.pattern.step(reached, name);
        // Stop just above the file limit, because the caller will refuse the input anyway.
        let is_full = self.found.len() > INPUT_FILES_MAX as usize && !self.is_exhaustive;
        let is_enough = is_full || (self.stopped)();
        if next.is_empty() || is_enough || (self.leaves_markers && is_bookkeeping(name)) {
            return Ok(());
        }
        let may_end = self.pattern.may_end(&next);
        let metadata = if is_file {
            None
        } else {
            fs::metadata(&path).ok()
        };
        if let Some(directory) = metadata.as_ref().filter(|it| it.is_dir()) {
            self.directories.extend(may_end.then(|| path.clone()));
            return self.enter(&path, directory, &next);
        }
        // The output of a job may be an input, but its marker files are not data.
        let is_marker = is_bookkeeping(name) && !self.pattern.has_markers;
        let is_other = self.leaves_markers && metadata.is_some_and(|it| !it.is_file());
        if may_end && !is_marker && !is_other {
            self.found.push(path);
        }
        Ok(())
    }

    fn enter(
        &mut self,
        path: &Path,
        directory: &Metadata,
        next: &Reached,
    ) -> Result<(), Unreadable> {
        let identity = identity(directory);
        let leads_back = self.pattern.is_deep(next) && self.above.contains(&identity);
        let is_left_out = !self.follows_links && path.is_symlink();
        if leads_back || is_left_out || !self.pattern.goes_on(next) {
            return Ok(());
        }
        self.above.push(identity);
        let walked = self.descend(path, next);
        self.above.pop();
        walked
    }
}

fn is_empty(directory: &Path) -> bool {
    fs::read_dir(directory).is_ok_and(|mut entries| {
        entries.all(|entry| entry.is_ok_and(|entry| is_dot_name(&entry.file_name())))
    })
}

fn is_dot_name(name: &OsStr) -> bool {
    name.as_encoded_bytes().starts_with(b".")
}

fn identity(metadata: &Metadata) -> (u64, u64) {
    (metadata.dev(), metadata.ino())
}
