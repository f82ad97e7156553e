//! Notices that this machine has another folder at the output's path than the job's plan had.
//!
//! A worker that lacks a mount sees an empty folder, and could write a whole result below it.
//! Devices and inodes differ between machines. So later work looks for what plans of all releases
//! leave at the output, before it creates a folder. That costs one `stat` if all is well.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use vivat_shared::cause::FailureCause;

use super::Directory;
use super::calls::is_on_fuse;
use crate::output::delta::MARKER;
use crate::output::store::Staging;

const DELTA_LOG: &str = "_delta_log";

/// What a plan leaves at its output.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PlanTrace {
    /// The job's staging directory. Only a commit sweeps it, and that leaves a result.
    Staging,
    /// A Delta table, or the marker of one that has no version yet.
    Table,
}

impl Directory {
    /// Returns an error if the place lacks [`Self::plan_trace`]. It changes nothing.
    pub fn check_mount(&self) -> Result<(), FailureCause> {
        self.require_trace().map_err(|error| self.cause(&error))
    }

    pub(super) fn require_trace(&self) -> io::Result<()> {
        let Some(trace) = self.plan_trace else {
            return Ok(());
        };
        if self.has_trace(trace) {
            return Ok(());
        }
        forget_missing_names(&self.target);
        if self.has_trace(trace) || is_in_fuse_mount(&self.target) {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "this worker does not see what the job's plan has left in {}: mount the same file \
             system there on all workers, and delete nothing there while the job runs",
            match trace {
                PlanTrace::Staging => self.parent.display(),
                PlanTrace::Table => self.target.display(),
            }
        )))
    }

    fn has_trace(&self, trace: PlanTrace) -> bool {
        match trace {
            // Another job may be between the two renames of its commit.
            PlanTrace::Staging => {
                self.staging().is_dir()
                    || self.siblings().is_ok_and(|found| !found.swaps.is_empty())
                    || !matches!(self.current_tag(), Ok(None))
            }
            PlanTrace::Table => [DELTA_LOG, MARKER]
                .iter()
                .any(|name| self.target.join(name).symlink_metadata().is_ok()),
        }
    }

    /// Returns a text that changes if this machine mounts or unmounts the place. It means nothing
    /// to other machines.
    pub fn mount_stamp(&self) -> Option<String> {
        let parent = fs::metadata(&self.parent).ok()?;
        // A Delta table may be a mount point itself.
        let device = fs::metadata(&self.target).map_or(parent.dev(), |target| target.dev());
        Some(format!("{device}:{}", parent.ino()))
    }

    /// Returns the folders that are missing or empty, as a missing mount would leave them, from the
    /// inside out. They begin with the folder above the output, or with a table without a log.
    pub fn vacant_folders(&self, trace: PlanTrace) -> Vec<&Path> {
        let mut folders = Vec::new();
        if trace == PlanTrace::Table {
            if !is_vacant(&self.target.join(DELTA_LOG)) {
                return folders;
            }
            folders.push(self.target.as_path());
        }
        folders.extend(self.parent.ancestors().take_while(|path| is_vacant(path)));
        folders
    }
}

fn is_vacant(folder: &Path) -> bool {
    match fs::read_dir(folder) {
        Ok(mut entries) => entries.next().is_none(),
        Err(error) => error.kind() == io::ErrorKind::NotFound,
    }
}

/// Opens the folders of a path from the top. NFS remembers for up to a minute that a name is
/// missing, unless it finds on opening the folder that this has changed.
fn forget_missing_names(path: &Path) {
    for folder in Vec::from_iter(path.ancestors()).into_iter().rev() {
        let _missing_or_closed = fs::read_dir(folder);
    }
}

/// Returns true if something is mounted around this path that may hide the plan's trace. FUSE has
/// caches that nothing renews, and a mounted bucket keeps no empty folder.
fn is_in_fuse_mount(path: &Path) -> bool {
    let device = |path: &Path| fs::metadata(path).ok().map(|found| found.dev());
    path.ancestors()
        .find(|folder| folder.exists())
        // The root of a container may be on FUSE, too.
        .is_some_and(|folder| is_on_fuse(folder) && device(folder) != device(Path::new("/")))
}
