//! Writes the result of a job to a directory, or below a prefix of an object store.
//!
//! A result is a set of named files, and a manifest that lists them. Every writer takes the same
//! steps:
//!
//! 1. **Inspect** ([`Output::prepare`]): finish an interrupted commit, and note which result is
//!    there.
//! 2. **Stage** ([`Output::create_part`], [`PendingFiles`]): write files under keys that have the
//!    job's tag.
//! 3. **Verify, publish, sweep** ([`Output::commit`]): check the files, swap the result for the one
//!    that was noted, and only then delete what that one listed and what other jobs have left.
//!
//! A file that no manifest lists and no job has tagged is the user's, and is never deleted (S17 to
//! S20). A [Delta table](delta) has its log in the place of the manifest. This module knows neither
//! grants nor programs.
//!
//! # The steps in each store
//!
//! Workers, the client's fetch and `--sequential` use this one driver. In a directory, the plan
//! notes a hash of the result's cluster and job, and tasks stage tagged files beside the directory.
//! The commit checks the staged and reused files, and that no name is the user's. It links them and
//! the user's files into a new tree, locks, inspects again and exchanges the trees. It then empties
//! the old tree by its list, and deletes the work of the jobs that were listed before.
//!
//! In an object store, tasks stage tagged objects below the prefix. The commit puts the manifest
//! conditionally, with a list of what remains to copy and delete. It does that work, puts the
//! manifest without the list, and then `_SUCCESS`.
//!
//! A job inspects before it stages. So every job whose work is listed before a commit has noted the
//! old result, and can no longer win. A later plan must find the result that the first one has
//! noted. Listings skip the job's own result (`source/own_output.rs`).
//!
//! The plan probes a directory's `Abilities` (`output/directory/probe.rs`), and refuses a place
//! where no commit is safe. The commit may run on another mount, so it falls back call by call: to
//! two renames, to copies, to a claim file. A failed sweep is left to the next job.
//!
//! A query that writes partitions or a Delta table names its files itself. Each task of its last
//! stage sends them as one stream (`engine/src/table_files.rs`), and the worker stages them with a
//! journal. Partitions then take the steps above.

mod abilities;
mod commit;
pub mod delta;
mod directory;
mod faults;
mod gate;
mod manifest;
pub mod objects;
mod part;
mod past;
mod pending;
mod store;
mod table_files;
mod tag;
#[cfg(test)]
mod tests;

use std::io;
use std::sync::Arc;

use vivat_shared::attempt::OutputIdentity;
use vivat_shared::cause::FailureCause;
use vivat_shared::dataset::part_name;
use vivat_shared::details::UndeletedFiles;
use vivat_shared::job::OutputLocation;
use vivat_shared::shown::shown;

pub use self::abilities::Abilities;
pub use self::commit::NewResult;
pub use self::directory::{
    Directory, Durability, PlanTrace, copy_rights, is_mount_point, rename_no_replace,
};
pub use self::gate::Gate;
pub use self::manifest::{Manifest, ManifestError};
use self::objects::Objects;
pub use self::part::{Part, PartWriter};
pub use self::past::JobPast;
pub use self::pending::PendingFiles;
use self::store::Store;
pub use self::store::{Contents, Layout, StagedFile};
pub use self::table_files::{AcceptedTask, TableFiles};
pub use self::tag::Owner;
use crate::remote::{Stores, Waiting};
use crate::results::{Journal, ResultFile};

/// The output of one job.
#[derive(Debug, Clone)]
pub struct Output {
    store: Arc<dyn Store>,
    owner: Owner,
    layout: Layout,
    /// The place as the user wrote it.
    display: String,
    gate: Gate,
}

/// What a plan has found at the output.
#[derive(Debug, Default)]
pub struct Prepared {
    /// What the commit may replace.
    pub replaces: Option<OutputIdentity>,
    /// True if no part of an earlier run of this job is left.
    pub staging_is_new: bool,
    /// The earlier result, and the work of all jobs.
    pub contents: Contents,
    /// What the place can do. Only [`Output::prepare`] finds out what it lacks.
    pub abilities: Abilities,
}

impl Output {
    /// Returns the output in a directory.
    pub fn from_directory(directory: Directory, layout: Layout) -> Self {
        Self {
            owner: directory.owner,
            display: directory.display.clone(),
            gate: directory.gate.clone(),
            store: Arc::new(directory),
            layout,
        }
    }

    /// Returns the output below a prefix.
    pub fn from_objects(objects: Objects, layout: Layout) -> Self {
        Self {
            owner: objects.owner,
            display: objects.display.clone(),
            gate: objects.gate.clone(),
            store: Arc::new(objects),
            layout,
        }
    }

    /// Returns the output at a location, or `None` for a dataset, which commits through the log.
    ///
    /// # Errors
    ///
    /// The path or URL cannot be an output.
    pub fn new(
        location: &OutputLocation,
        owner: Owner,
        layout: Layout,
        stores: &Stores,
        waiting: Waiting,
    ) -> Result<Option<Self>, FailureCause> {
        Ok(match location {
            OutputLocation::Directory { path, display, .. } => {
                let directory = Directory::new(path.as_ref(), display, owner)?;
                Some(Self::from_directory(directory, layout))
            }
            OutputLocation::Objects { url } => {
                let objects = Objects::new(stores, url, owner, waiting)?;
                Some(Self::from_objects(objects, layout))
            }
            OutputLocation::Dataset { .. } => None,
        })
    }

    /// Returns what is there, and changes nothing.
    pub fn contents(&self) -> Result<Contents, FailureCause> {
        let listed = self.store.list(&self.layout);
        listed.map_err(|error| self.cause(&error))
    }

    /// Finishes an interrupted commit of any job, and returns what is there afterwards.
    fn inspect(&self) -> Result<Contents, FailureCause> {
        let contents = self.contents()?;
        if !contents.is_interrupted {
            return Ok(contents);
        }
        self.store.finish().map_err(|error| self.cause(&error))?;
        self.contents()
    }

    /// Checks that the job may write the output. It stages nothing yet.
    pub fn check(&self, overwrite: bool) -> Result<Prepared, FailureCause> {
        let contents = self.inspect()?;
        self.check_contents(&contents, overwrite)?;
        Ok(Prepared {
            replaces: contents.identity(),
            staging_is_new: !contents.has_staging,
            contents,
            abilities: Abilities::ALL,
        })
    }

    /// Like [`Self::check`], but also begins to stage, which shows that this process can write
    /// there. That comes second, so that whoever finds a job's work knows that it has inspected.
    pub fn prepare(&self, overwrite: bool) -> Result<Prepared, FailureCause> {
        let prepared = self.check(overwrite)?;
        self.store.begin().map_err(|error| self.cause(&error))?;
        Ok(Prepared {
            abilities: self.abilities()?,
            ..prepared
        })
    }

    fn abilities(&self) -> Result<Abilities, FailureCause> {
        self.store.abilities().map_err(|error| self.cause(&error))
    }

    /// Returns why a job may not write where it has found these contents.
    pub fn check_contents(&self, contents: &Contents, overwrite: bool) -> Result<(), FailureCause> {
        if let Some(obstacle) = &contents.obstacle {
            return Err(self.conflict(obstacle));
        }
        match &contents.result {
            Some(result) if overwrite || result.is_of(self.owner) => Ok(()),
            Some(_) => Err(FailureCause::output_exists(&self.display)),
            None => match contents.names().min() {
                None => Ok(()),
                Some(_) if contents.names().any(|name| name.starts_with("_delta_log")) => {
                    Err(self
                        .conflict("it is a Delta table, which only --parts-format delta writes"))
                }
                Some(name) if tag::is_file_of_any_table(name) => Err(self.conflict(
                    "it has files of a partitioned result, which a job replaces only as a whole: \
                     name the folder above the partitions, and add --partition-by",
                )),
                Some(name) => Err(self.conflict(&format!(
                    "it has files (`{}`), but no manifest of a job",
                    shown(name)
                ))),
            },
        }
    }

    /// Returns false if the store has no conditional puts, so that two jobs that publish at the
    /// same moment may both succeed.
    pub fn detects_rivals(&self) -> bool {
        self.store.detects_rivals()
    }

    /// Returns the files of earlier results that the commit could not delete.
    pub fn undeleted(&self) -> Option<UndeletedFiles> {
        self.store.undeleted()
    }

    /// Begins a part. It is durable when it is finished.
    pub fn create_part(&self, part: Part) -> Result<Box<dyn StagedFile>, FailureCause> {
        let name = part_name(part.partition) + self.layout.suffix();
        let created = self.store.create(&self.part_key(part), &name);
        created.map_err(|error| self.cause(&error))
    }

    /// Deletes a part that no commit will name. It does not wait for an object store.
    pub fn discard_part(&self, part: Part) {
        self.store.discard(&self.part_key(part));
    }

    /// Deletes the staged parts of a job that will not commit.
    pub fn abandon(&self) {
        // Later, these may be the parts of a retry.
        if let Err(error) = self.gate.pass().and_then(|()| self.store.abandon()) {
            tracing::warn!(output = self.display, error = %error, "cannot delete staged parts");
        }
    }

    fn part_key(&self, part: Part) -> String {
        self.store.part_key(part, self.layout.suffix())
    }

    /// Reads the journals with these keys. One that is missing or damaged has no records.
    pub fn read_journals(&self, keys: &[String]) -> Result<Vec<Journal>, FailureCause> {
        self.store
            .read_journals(keys)
            .map_err(|error| self.cause(&error))
    }

    /// Returns true if a file still has the bytes that its record describes, and then renews the
    /// record's stamp. It reads the file only if the stamp differs.
    pub fn is_intact(&self, contents: &Contents, file: &mut ResultFile) -> bool {
        let Some(stat) = contents.stat(file).filter(|stat| stat.bytes == file.bytes) else {
            return false;
        };
        if stat.stamp.is_some() && file.stamp == stat.stamp {
            return true;
        }
        file.stamp.clone_from(&stat.stamp);
        self.store
            .checksum(file)
            .is_ok_and(|found| found == file.crc32c)
    }

    /// Lets a record describe the bytes that its file has now. Returns false if the file is gone.
    pub(crate) fn describe_again(
        &self,
        contents: &Contents,
        file: &mut ResultFile,
    ) -> Result<bool, FailureCause> {
        let Some(stat) = contents.stat(file) else {
            return Ok(false);
        };
        (file.bytes, file.stamp) = (stat.bytes, stat.stamp.clone());
        file.crc32c = self
            .store
            .checksum(file)
            .map_err(|error| self.cause(&error))?;
        Ok(true)
    }

    /// Converts an error of the output or of a staged file to the failure of the job.
    pub fn cause(&self, error: &io::Error) -> FailureCause {
        self.store.cause(error)
    }

    fn conflict(&self, reason: &str) -> FailureCause {
        FailureCause::output_conflict(&self.display, reason)
    }
}
