//! Writes output to a directory on a file system that the job's workers share.
//!
//! Every reduce attempt writes a file of its own, with the attempt's number in its name, into a
//! staging directory beside the target. The reports accepted in the log say which files count. Then
//! a commit attempt makes the whole output visible with one rename, which fails if the target
//! exists. An abandoned attempt that still runs may leave files in the staging directory, but the
//! commit removes them. Such an attempt never changes what readers see.

mod commit;
mod files;
mod manifest;
pub mod objects;

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use vivat_engine::disk::describe;
use vivat_failpoint::point;
use vivat_shared::attempt::OutputIdentity;
use vivat_shared::cause::FailureCause;
use vivat_shared::ids::{AttemptId, ClusterId, JobId};
use vivat_shared::job::OutputLocation;
use vivat_store::is_full;

pub use commit::{CommitOrder, commit};

pub use manifest::{Manifest, ManifestError, Origins, is_whole as is_whole_output};

/// The paths of one job's output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutputPaths {
    /// The directory that readers will see.
    pub target: PathBuf,
    /// The target as the user wrote it, for messages.
    pub display: String,
    /// The directory that attempts write to.
    pub staging: PathBuf,
    /// Where a replaced output is kept until it is deleted.
    pub moved_away: PathBuf,
    /// The [pending files](crate::results) of all jobs with this target.
    pub pending: PathBuf,
    /// The directory that contains all of these.
    pub parent: PathBuf,
    /// The output is deleted when the process ends, so it is never synced.
    pub is_temporary: bool,
}

impl OutputPaths {
    /// Derives the paths. The staging and backup paths are unique to the cluster and the job.
    ///
    /// # Errors
    ///
    /// Returns an error if the target has no last component (`/`, `..`).
    pub fn new(
        output: &OutputLocation,
        cluster: ClusterId,
        job: JobId,
    ) -> Result<Self, FailureCause> {
        let OutputLocation::Directory { path, display, .. } = output else {
            return Err(FailureCause::Internal {
                detail: format!("{} is not a directory", output.display(job)),
            });
        };
        let target = PathBuf::from(path);
        let (Some(parent), Some(name)) = (
            target.parent().map(Path::to_owned),
            target
                .file_name()
                .and_then(|name| name.to_str())
                .map(str::to_owned),
        ) else {
            return Err(FailureCause::OutputUnwritable {
                path: display.clone(),
                detail: "the path has no last component to create".to_owned(),
            });
        };
        let cluster = cluster.to_string();
        let short = &cluster[..8];
        Ok(Self {
            staging: parent.join(format!(".{name}.{short}-{job}.staging")),
            moved_away: parent.join(format!(".{name}.{short}-{job}.old")),
            pending: parent.join(format!(".{name}.pending")),
            display: display.clone(),
            target,
            parent,
            is_temporary: false,
        })
    }

    /// Returns the path of a reduce attempt's file.
    pub fn attempt_file(&self, attempt: AttemptId) -> PathBuf {
        self.staging
            .join(attempt_name(attempt.task.index, attempt.number))
    }

    /// Creates the staging directory and its parents, and syncs its entry in the directory above.
    pub fn create_staging(&self) -> Result<(), FailureCause> {
        if self.staging.is_dir() {
            return Ok(());
        }
        point("staging-create")
            .and_then(|()| fs::create_dir_all(&self.staging))
            .and_then(|()| self.sync(&self.parent))
            .map_err(|error| self.cause(&error))
    }

    /// Syncs the names of the files in the staging directory: a part that is reported as written
    /// must survive a power loss.
    pub fn sync_staging(&self) -> io::Result<()> {
        point("staging-sync")?;
        self.sync(&self.staging)
    }

    /// Syncs a file or a directory of the output.
    fn sync(&self, path: &Path) -> io::Result<()> {
        match self.is_temporary {
            true => Ok(()),
            false => File::open(path)?.sync_all(),
        }
    }

    /// Syncs an open file of the output.
    pub fn sync_file(&self, file: &File) -> io::Result<()> {
        match self.is_temporary {
            true => Ok(()),
            false => file.sync_all(),
        }
    }

    /// Converts an error while writing to the failure of the job.
    pub fn cause(&self, error: &io::Error) -> FailureCause {
        if is_full(error) {
            return FailureCause::DiskFull {
                what: format!("output {} in {}", self.display, describe(&self.parent)),
            };
        }
        FailureCause::OutputUnwritable {
            path: self.display.clone(),
            detail: error.to_string(),
        }
    }

    /// Deletes the file of a reduce attempt.
    pub fn remove_attempt(&self, attempt: AttemptId) -> io::Result<()> {
        vivat_disk::remove_file(&self.attempt_file(attempt))
    }
}

/// Checks at plan time that the output may be written. It also creates the staging directory,
/// because only that shows for sure whether the worker may write there.
///
/// Returns the identity of the output to replace, if `overwrite` is set and a job wrote that
/// output.
pub fn check_output(
    paths: &OutputPaths,
    overwrite: bool,
) -> Result<Option<OutputIdentity>, FailureCause> {
    let exists = || FailureCause::OutputExists {
        path: paths.display.clone(),
    };
    let replaces = match identity(&paths.target) {
        Ok(None) => None,
        Ok(Some(_)) if !overwrite => return Err(exists()),
        Ok(Some(found)) if manifest::is_whole(&paths.target) => Some(found),
        Ok(Some(_)) => match Manifest::read(&paths.target) {
            Err(newer @ ManifestError::NewerFormat { .. }) => {
                return Err(paths.cause(&io::Error::other(newer)));
            }
            Ok(_) | Err(ManifestError::Foreign) => return Err(exists()),
        },
        Err(error) => return Err(paths.cause(&error)),
    };
    paths.create_staging()?;
    Ok(replaces)
}

/// Returns the identity of what is at a path, or `None`. Links are not followed: a link to an
/// output is not that output.
fn identity(path: &Path) -> io::Result<Option<OutputIdentity>> {
    use std::os::unix::fs::MetadataExt;
    match fs::symlink_metadata(path) {
        Ok(found) => Ok(Some(OutputIdentity {
            device: found.dev(),
            inode: found.ino(),
        })),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn part_name(partition: usize) -> String {
    format!("part-{partition:05}")
}

fn attempt_name(partition: u32, number: u16) -> String {
    format!("part-{partition:05}.attempt-{number}")
}
