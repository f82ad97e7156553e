//! Keeps a job from reading its own earlier result unasked.
//!
//! A folder, glob or prefix skips the result if the output is strictly below it. An input that
//! names the output, or anything in it, is read, unless the same table has other files:
//! a shell that expands `sales/*.csv` also names `sales/total.csv`, which would then count twice.
//!
//! The manifest says which files are the result. A single file and a Delta table have none, and
//! count as a whole. Paths are compared without links and `..`, and across mounts.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{HashMap, HashSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use vivat_shared::cause::FailureCause;
use vivat_shared::job::{InputPattern, StepSpec, is_url};
use vivat_shared::task_settings::{self, AMEND};

use super::hidden::is_bookkeeping;
use crate::output::objects::Objects;
use crate::output::{Layout, Manifest, Output, Owner};
use crate::pattern::alternatives;
use crate::remote::{Stores, Waiting};

/// Either shows a Delta table. A first load that was killed leaves data files, but no log.
const DELTA_SIGNS: [&str; 2] = ["_delta_log", "_vivat/marker"];

/// A job's output, as the listings of its inputs see it. The default is no output.
#[derive(Debug, Clone, Default)]
pub struct OwnOutput {
    /// Its real path or its URL. `None` if no input can have files there.
    place: Option<PathBuf>,
    skips_users_files: bool,
    /// It is read only if an input reaches into the output.
    result: OnceCell<ResultNames>,
    /// The folder of the last file, and its real path.
    last_folder: RefCell<(PathBuf, PathBuf)>,
    /// The last input that had a file in the output, and whether it names the output.
    last_input: RefCell<(String, bool)>,
    /// Other paths that end like the output's, and whether they lead to it.
    namesakes: RefCell<HashMap<PathBuf, bool>>,
    tables: Tables,
    /// The first input of the current table that names files of the earlier result.
    replaced: RefCell<Option<String>>,
    /// True if the current table has a file that the earlier result does not list.
    has_other_files: Cell<bool>,
}

/// Which inputs make one table, which may not mix the earlier result with other files.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Tables {
    #[default]
    Unchecked,
    OneOfAllInputs,
    OneForEachInput,
}

/// What a listing does with a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Overlap {
    /// The file is not in the output.
    Outside,
    Read,
    Skipped,
}

/// Which files of an output jobs have written.
#[derive(Debug, Clone)]
enum ResultNames {
    SingleFile,
    DeltaTable,
    Listed(HashSet<String>),
}

impl OwnOutput {
    /// Creates the output at an absolute path or a URL. `each` also `skips_users_files` there.
    #[must_use]
    pub fn new(place: &str, skips_users_files: bool) -> Self {
        let place = if is_url(place) {
            Some(PathBuf::from(place))
        } else {
            fs::canonicalize(place).ok()
        };
        Self {
            place,
            skips_users_files,
            ..Self::default()
        }
    }

    /// Makes the listings for a step fail if they mix the earlier result with other files.
    #[must_use]
    pub fn read_by(self, step: &StepSpec) -> Self {
        let tables = if task_settings::has(step, AMEND) {
            // Such a step is meant to convert its output.
            Tables::Unchecked
        } else if [vivat_shared::query::PROGRAM, "join"].contains(&step.program.as_str()) {
            Tables::OneForEachInput
        } else {
            Tables::OneOfAllInputs
        };
        Self { tables, ..self }
    }

    /// Checks the files so far, when an input has been listed.
    pub(super) fn end_input(&self) -> Result<(), FailureCause> {
        if self.tables != Tables::Unchecked
            && self.has_other_files.get()
            && let Some(input) = self.replaced.borrow().clone()
        {
            let detail = "it has the job's own earlier result, which would count again beside the \
                          other files: put a pattern in quotes, so that it skips the output; to \
                          read both on purpose, choose another --output";
            return Err(FailureCause::InvalidInput {
                path: input,
                detail: detail.to_owned(),
            });
        }
        if self.tables == Tables::OneForEachInput {
            self.replaced.take();
            self.has_other_files.set(false);
        }
        Ok(())
    }

    /// Returns true if an input begins at the output, or inside it.
    pub fn is_named_by(&self, input: &InputPattern) -> bool {
        let Some(place) = &self.place else {
            return false;
        };
        let mut last = self.last_input.borrow_mut();
        if last.0 != input.path {
            let mut paths = alternatives(&input.path).unwrap_or_default();
            paths.push(input.path.clone());
            let is_named = paths
                .iter()
                .any(|path| self.name_below(place, &real_start(path)).is_some());
            *last = (input.path.clone(), is_named);
        }
        last.1
    }

    /// Lists an output in a store, if an input that begins at this URL can reach it.
    pub(super) fn list_objects(
        &self,
        start: &str,
        stores: &Stores,
        waiting: &Waiting,
    ) -> Result<(), FailureCause> {
        let Some(place) = self.place.as_ref().filter(|_| self.result.get().is_none()) else {
            return Ok(());
        };
        if !place.starts_with(start) && !Path::new(start).starts_with(place) {
            return Ok(());
        }

        let objects = Objects::new(
            stores,
            &place.to_string_lossy(),
            Owner::NOBODY,
            waiting.clone(),
        )?;
        let contents = Output::from_objects(objects, Layout::Files).contents()?;
        self.result.get_or_init(|| {
            if DELTA_SIGNS.iter().any(|sign| contents.has_path(sign)) {
                ResultNames::DeltaTable
            } else {
                ResultNames::Listed(contents.written_names().map(str::to_owned).collect())
            }
        });
        Ok(())
    }

    /// Like [`Self::skips`], for a local file as the listing has found it.
    pub(super) fn skips_local(&self, input: &InputPattern, file: &Path, is_link: bool) -> bool {
        self.note(self.local_overlap(input, file, is_link))
    }

    /// Returns true if an input leaves out the file at a real path or URL.
    pub(super) fn skips(&self, input: &InputPattern, file: &Path) -> bool {
        self.note(self.overlap(input, file))
    }

    /// Notes a file of the current table. Returns true if it is skipped.
    fn note(&self, overlap: Overlap) -> bool {
        if overlap == Overlap::Outside {
            self.has_other_files.set(true);
        }
        overlap == Overlap::Skipped
    }

    fn local_overlap(&self, input: &InputPattern, file: &Path, is_link: bool) -> Overlap {
        if !self.place.as_ref().is_some_and(|place| place.is_absolute()) {
            return Overlap::Outside;
        }
        let (Some(folder), Some(name)) = (file.parent(), file.file_name()) else {
            return Overlap::Outside;
        };
        let mut last = self.last_folder.borrow_mut();
        if last.0 != folder {
            *last = (
                folder.to_owned(),
                fs::canonicalize(folder).unwrap_or_default(),
            );
        }
        let of_name = self.overlap(input, &last.1.join(name));
        if of_name == Overlap::Skipped || !is_link {
            return of_name;
        }
        match fs::canonicalize(file).map(|target| self.overlap(input, &target)) {
            Ok(Overlap::Outside) | Err(_) => of_name,
            Ok(of_target) => of_target,
        }
    }

    fn overlap(&self, input: &InputPattern, file: &Path) -> Overlap {
        let Some(place) = &self.place else {
            return Overlap::Outside;
        };
        let Some(name) = self.name_below(place, file) else {
            return Overlap::Outside;
        };
        if self.is_named_by(input) {
            if self.result(place).lists(name) {
                let mut replaced = self.replaced.borrow_mut();
                replaced.get_or_insert_with(|| input.display.clone());
            } else if !self.skips_users_files && !name.to_str().is_some_and(is_bookkeeping) {
                // The commit keeps a user's file, so each run would count it again.
                self.has_other_files.set(true);
            }
            return Overlap::Read;
        }

        let skips = self.skips_users_files
            || matches!(self.result(place), ResultNames::DeltaTable)
            || self.result(place).lists(name);
        if skips {
            Overlap::Skipped
        } else {
            Overlap::Read
        }
    }

    /// Returns the name that a path has below the output, also if it comes through another mount.
    fn name_below<'p>(&self, place: &Path, path: &'p Path) -> Option<&'p Path> {
        if let Ok(name) = path.strip_prefix(place) {
            return Some(name);
        }
        let mut namesakes = self.namesakes.borrow_mut();
        let output = path
            .ancestors()
            .filter(|above| above.file_name() == place.file_name() && above.is_absolute())
            .find(|above| {
                *namesakes
                    .entry(above.to_path_buf())
                    .or_insert_with(|| is_same_entry(above, place))
            })?;
        path.strip_prefix(output).ok()
    }

    fn result(&self, place: &Path) -> &ResultNames {
        self.result.get_or_init(|| ResultNames::from_path(place))
    }
}

impl ResultNames {
    fn from_path(path: &Path) -> Self {
        if path.is_file() {
            return Self::SingleFile;
        }
        if DELTA_SIGNS.iter().any(|sign| path.join(sign).exists()) {
            return Self::DeltaTable;
        }
        // If the manifest cannot be read, the job fails when it inspects its output.
        let manifest = Manifest::read(path).ok().flatten();
        Self::Listed(
            manifest
                .iter()
                .flat_map(Manifest::names)
                .map(str::to_owned)
                .collect(),
        )
    }

    /// Returns true if a commit deletes the file of this name.
    fn lists(&self, name: &Path) -> bool {
        match self {
            Self::SingleFile => true,
            Self::DeltaTable => false,
            Self::Listed(names) => name.to_str().is_some_and(|name| names.contains(name)),
        }
    }
}

/// Returns true if two mounts show one entry of one folder. Their devices may differ, so the time
/// of its last change rules out that the inodes are equal by chance.
fn is_same_entry(one: &Path, other: &Path) -> bool {
    let [one, other] = [one, other].map(|path| {
        let (entry, folder) = (path.metadata().ok()?, path.parent()?.metadata().ok()?);
        Some((folder.ino(), entry.ino(), entry.ctime(), entry.ctime_nsec()))
    });
    one.is_some() && one == other
}

/// Returns the real path of the part of a pattern that exists. A URL stays as it is.
fn real_start(pattern: &str) -> PathBuf {
    if is_url(pattern) {
        return pattern.into();
    }
    let mut ancestors = Path::new(pattern).ancestors();
    ancestors
        .find_map(|path| fs::canonicalize(path).ok())
        .unwrap_or_default()
}

/// Says why an input has no files left.
pub(super) fn has_only_output(input: &str) -> String {
    format!("{input}: it has only the job's own output; to read that, name it as the input")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_is_known_through_another_mount_but_its_hard_link_is_another_file() {
        let root = tempfile::tempdir().unwrap();
        let path = |name| root.path().join(name);
        for folder in ["sales", "backup"] {
            fs::create_dir(path(folder)).unwrap();
        }
        let place = path("sales/all.csv");
        fs::write(&place, "").unwrap();
        fs::hard_link(&place, path("backup/all.csv")).unwrap();
        // A link that nobody resolves looks like a bind mount.
        std::os::unix::fs::symlink("sales", path("mount")).unwrap();

        let own = OwnOutput::default();
        assert!(own.name_below(&place, &path("mount/all.csv")).is_some());
        assert!(own.name_below(&place, &path("backup/all.csv")).is_none());
    }
}
