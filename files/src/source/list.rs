//! Finds the files that patterns name, and checks that they can be read.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use vivat_engine::LocalFiles;
use vivat_engine::disk::is_of_the_machine;
use vivat_shared::attempt::InputFile;
use vivat_shared::cause::FailureCause;
use vivat_shared::job::{InputPattern, is_url};
use vivat_shared::limits::{INPUT_FILES_MAX, PATH_BYTES_MAX};

use crate::datasets::PlannedFile;

use super::own_output::{OwnOutput, has_only_output};
use super::walk::Walk;
use crate::pattern::{Pattern, split_at_glob};

/// Lists the files of the patterns like a plan, for a job without a cluster. They are in the order
/// of the patterns, and those of one pattern are sorted by path.
///
/// # Errors
///
/// Returns the cause for the first pattern or file that cannot be read.
pub fn list_inputs(
    patterns: &[InputPattern],
    own: &OwnOutput,
) -> Result<Vec<InputFile>, FailureCause> {
    if let Some(url) = patterns.iter().find(|pattern| is_url(&pattern.path)) {
        return Err(FailureCause::InputUnreadable {
            path: crate::remote::shown(&url.display),
            detail: "only the workers of a cluster can read URLs".to_owned(),
        });
    }
    let mut files = Vec::new();
    for_each_file(patterns, own, IfNone::Fail, &|| false, |_, found| {
        let mut file = found?.file;
        add_sample(&mut file, None)?;
        files.push(file);
        Ok(())
    })?;
    Ok(files)
}

/// Like [`list_inputs`], for a reader that has no output.
pub(super) fn list(patterns: &[InputPattern]) -> Result<Vec<InputFile>, FailureCause> {
    list_inputs(patterns, &OwnOutput::default())
}

/// What a listing does if a pattern matches nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IfNone {
    /// It reports that the input was not found.
    Fail,
    /// It returns no files.
    Pass,
}

impl IfNone {
    pub(super) fn answer<T>(self, path: String) -> Result<Vec<T>, FailureCause> {
        match self {
            Self::Fail => Err(FailureCause::InputNotFound { path }),
            Self::Pass => Ok(Vec::new()),
        }
    }
}

/// A file that a pattern has matched. It has not been opened, so it has no sample.
#[derive(Debug)]
pub struct FoundFile {
    /// Its name, size and time.
    pub file: InputFile,
    /// The last part of its path is a link.
    pub is_link: bool,
    /// What the file system has said of it.
    pub metadata: fs::Metadata,
}

/// Passes each name that [`list_inputs`] would return to `take`, with the file or the reason why
/// it is no input. Returns the [`empty_folders`]. When `stopped` returns true the list ends early,
/// and must not be used.
///
/// # Errors
///
/// Those of `take`, and the cause for a pattern that matches nothing.
pub fn for_each_file(
    patterns: &[InputPattern],
    own: &OwnOutput,
    if_none: IfNone,
    stopped: &dyn Fn() -> bool,
    mut take: impl FnMut(&str, Result<FoundFile, FailureCause>) -> Result<(), FailureCause>,
) -> Result<Vec<String>, FailureCause> {
    let mut count = 0;
    let mut empty = Vec::new();
    for pattern in patterns {
        let (count_before, mut has_skipped) = (count, false);
        for found in expand(pattern, if_none, stopped, &mut empty)? {
            if stopped() {
                return Ok(empty);
            }
            let file = look_at(&found);
            let is_link = file.as_ref().is_ok_and(|file| file.is_link);
            if own.skips_local(pattern, &found.path, is_link) {
                has_skipped = true;
                continue;
            }
            take(&found.display, file)?;
            count += 1;
            if count > INPUT_FILES_MAX {
                return Err(FailureCause::PlanTooLarge {
                    detail: format!("more than {INPUT_FILES_MAX} input files"),
                });
            }
        }
        if has_skipped && count == count_before {
            if_none.answer::<()>(has_only_output(&pattern.display))?;
        }
        own.end_input()?;
    }
    Ok(empty)
}

/// Returns the empty folders in which local patterns could match files, as the user would write
/// them. Each may be the mount point of a file system that is missing.
///
/// # Errors
///
/// A folder cannot be listed.
pub fn empty_folders(patterns: &[InputPattern]) -> Result<Vec<String>, FailureCause> {
    let mut empty = Vec::new();
    for pattern in patterns {
        if pattern.dataset().is_none() && !is_url(&pattern.path) {
            expand(pattern, IfNone::Pass, &|| false, &mut empty)?;
        }
    }
    Ok(empty)
}

/// Reads the sample of a local file, from `open` if the caller has opened it. It renews size and
/// time, so that all three describe the same content.
///
/// # Errors
///
/// The file cannot be read.
pub fn add_sample(file: &mut InputFile, open: Option<File>) -> Result<(), FailureCause> {
    let sampled = open
        .map_or_else(|| File::open(&file.path), Ok)
        .and_then(|open| {
            let metadata = open.metadata()?;
            Ok(InputFile {
                sample: Some(LocalFiles::sample(&open, metadata.len())?),
                ..LocalFiles::planned(&file.path, &metadata, file.display.clone())
            })
        });
    *file = sampled.map_err(|error| unreadable(file.display.clone(), &error))?;
    Ok(())
}

/// Removes empty files from a list of CSV files, because they have no records and no header. If all
/// files are empty, they stay, and reading them reports the missing header.
pub fn leave_empty_tables(files: &mut Vec<PlannedFile>) {
    if files.iter().any(|planned| planned.file.bytes > 0) {
        files.retain(|planned| planned.file.bytes > 0);
    }
}

/// A path that matches a pattern.
#[derive(Debug)]
struct MatchedPath {
    path: PathBuf,
    display: String,
}

/// Returns the matches of a pattern, and adds its empty folders to `empty`.
fn expand(
    pattern: &InputPattern,
    if_none: IfNone,
    stopped: &dyn Fn() -> bool,
    empty: &mut Vec<String>,
) -> Result<Vec<MatchedPath>, FailureCause> {
    let path = PathBuf::from(&pattern.path);
    let display = pattern.display.clone();
    // If a file with exactly this name exists, the name is not a pattern.
    match fs::metadata(&path) {
        Ok(metadata) if metadata.is_dir() => return below(pattern, if_none, stopped, empty),
        Ok(_) => return Ok(vec![MatchedPath { path, display }]),
        Err(_) if path.is_symlink() => return Ok(vec![MatchedPath { path, display }]),
        Err(error) if is_absent(&error) => {}
        Err(error) => return Err(unreadable(display, &error)),
    }
    match Glob::from_pattern(pattern) {
        Some(glob) => glob.expand(if_none, stopped, empty),
        None => if_none.answer(display),
    }
}

/// Returns the files in a directory and in those below it, except the markers of results and
/// tables, and names that begin with a dot.
fn below(
    pattern: &InputPattern,
    if_none: IfNone,
    stopped: &dyn Fn() -> bool,
    empty: &mut Vec<String>,
) -> Result<Vec<MatchedPath>, FailureCause> {
    let typed = pattern.display.trim_end_matches('/');
    let glob = Glob {
        pattern,
        directory: &pattern.path,
        display_directory: &format!("{typed}/"),
        rest: "",
    };
    let all = Pattern::all();
    let mut walk = Walk::new(&all, stopped);
    walk.leaves_markers = true;
    let walked = walk.begin(Path::new(&pattern.path));
    walked.map_err(|(path, error)| unreadable(glob.display_of(&path), &error))?;
    if walk.found.is_empty() && !stopped() {
        let path = format!("{}: this directory contains no files", pattern.display);
        return if_none.answer(path);
    }
    empty.extend(walk.empty.iter().map(|folder| glob.display_of(folder)));
    Ok(in_order(glob.found(walk.found)))
}

/// Sorts by the bytes of the paths, like object stores and `sort`, and removes duplicates.
fn in_order(mut found: Vec<MatchedPath>) -> Vec<MatchedPath> {
    found.sort_by(|a, b| a.path.as_os_str().cmp(b.path.as_os_str()));
    found.dedup_by(|a, b| a.path == b.path);
    found
}

/// A pattern, divided before its first component with a glob.
struct Glob<'p> {
    pattern: &'p InputPattern,
    /// The absolute directory above that component, with its `/`.
    directory: &'p str,
    /// The same as the user wrote it; may be empty.
    display_directory: &'p str,
    /// That component and everything after it.
    rest: &'p str,
}

impl<'p> Glob<'p> {
    /// Returns `None` if the user typed no glob. Glob characters in the current directory's path
    /// were not typed, and stand for themselves.
    fn from_pattern(pattern: &'p InputPattern) -> Option<Self> {
        let (display_directory, rest) = split_at_glob(&pattern.display)?;
        if let Some(directory) = pattern.path.strip_suffix(rest)
            && directory.ends_with('/')
        {
            return Some(Self {
                pattern,
                directory,
                display_directory,
                rest,
            });
        }
        // The path does not end with the typed glob, so show full paths instead.
        let (directory, rest) = split_at_glob(&pattern.path)?;
        Some(Self {
            pattern,
            directory,
            display_directory: directory,
            rest,
        })
    }

    fn expand(
        &self,
        if_none: IfNone,
        stopped: &dyn Fn() -> bool,
        empty: &mut Vec<String>,
    ) -> Result<Vec<MatchedPath>, FailureCause> {
        let display = &self.pattern.display;
        let patterns = Pattern::parse(self.rest).map_err(|detail| FailureCause::InvalidInput {
            path: display.clone(),
            detail,
        })?;
        let mut found = Vec::new();
        let mut has_directories = false;
        for pattern in &patterns {
            // In `{march,aprl}.log` both names are literal. Each is treated as if the user had
            // typed it alone, so a missing file is an error.
            if let Some(name) = pattern.literal().filter(|name| name != self.rest) {
                found.append(&mut expand(&self.alone(&name), if_none, stopped, empty)?);
                continue;
            }
            let mut walk = Walk::new(pattern, stopped);
            let walked = walk.begin(Path::new(self.directory));
            walked.map_err(|(path, error)| unreadable(self.display_of(&path), &error))?;
            empty.extend(walk.empty.iter().map(|folder| self.display_of(folder)));
            has_directories |= !walk.directories.is_empty();
            found.append(&mut self.found(walk.found));
        }
        if found.is_empty() && !stopped() {
            let path = match has_directories {
                true => format!("{display}: only directories match; use {display}/**"),
                false => display.clone(),
            };
            return if_none.answer(path);
        }
        Ok(in_order(found))
    }

    fn alone(&self, name: &str) -> InputPattern {
        InputPattern {
            path: format!("{}{name}", self.directory),
            display: format!("{}{name}", self.display_directory),
            visibility: self.pattern.visibility.clone(),
        }
    }

    fn found(&self, paths: Vec<PathBuf>) -> Vec<MatchedPath> {
        let found = |path: PathBuf| MatchedPath {
            display: self.display_of(&path),
            path,
        };
        paths.into_iter().map(found).collect()
    }

    fn display_of(&self, path: &Path) -> String {
        let shown = match path.strip_prefix(self.directory) {
            Ok(relative) => format!("{}{}", self.display_directory, relative.display()),
            Err(_) => path.display().to_string(),
        };
        if shown.is_empty() {
            ".".to_owned()
        } else {
            shown
        }
    }
}

fn look_at(found: &MatchedPath) -> Result<FoundFile, FailureCause> {
    let (path, display) = (&found.path, found.display.clone());
    let invalid = |display: String, detail: &str| FailureCause::InvalidInput {
        path: display,
        detail: detail.to_owned(),
    };
    let own = fs::symlink_metadata(path);
    let is_link = own.as_ref().is_ok_and(fs::Metadata::is_symlink);
    let followed = if is_link { fs::metadata(path) } else { own };
    let metadata = match followed {
        Ok(metadata) => metadata,
        Err(error) if is_absent(&error) && is_link => {
            let path = format!("{display}: a link to a file that does not exist");
            return Err(FailureCause::InputNotFound { path });
        }
        Err(error) if is_absent(&error) => {
            return Err(FailureCause::InputNotFound { path: display });
        }
        Err(error) => return Err(unreadable(display, &error)),
    };
    if metadata.is_dir() {
        fs::read_dir(path).map_err(|error| unreadable(display.clone(), &error))?;
        return Err(FailureCause::InputIsDirectory { path: display });
    }
    // Checked before the file is opened, because opening a pipe waits for its writer.
    if !metadata.is_file() {
        return Err(invalid(display, "a pipe, a socket or a device, not a file"));
    }
    let Some(text) = path.to_str() else {
        return Err(invalid(display, "the file's name is not UTF-8"));
    };
    if text.len() > PATH_BYTES_MAX || display.len() > PATH_BYTES_MAX {
        let detail = format!("the path is longer than {PATH_BYTES_MAX} bytes");
        return Err(invalid(display, &detail));
    }
    let file = LocalFiles::planned(text, &metadata, display);
    Ok(FoundFile {
        file,
        is_link,
        metadata,
    })
}

pub(super) fn is_absent(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
    )
}

pub(super) fn unreadable(path: String, error: &io::Error) -> FailureCause {
    let detail = error.to_string();
    if is_of_the_machine(error) {
        FailureCause::InputUnreachable { path, detail }
    } else {
        FailureCause::InputUnreadable { path, detail }
    }
}
