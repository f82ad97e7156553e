//! Commits an output directory: makes it visible as a whole.
//!
//! Every step is idempotent. So a commit that dies at any point is simply run again, on any worker.
//! That is safe even if the first attempt is still running. The second attempt skips finished
//! steps, and succeeds if the manifest at the target already names this job.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use rustix::fs::{CWD, RenameFlags, renameat_with};
use vivat_failpoint::point;
use vivat_shared::attempt::{CommittedPart, OutputIdentity};
use vivat_shared::cause::FailureCause;
use vivat_shared::ids::{ClusterId, JobId};

use super::manifest::{JOB_MARKER, MANIFEST, Manifest, ManifestError, Origins, SUCCESS};
use super::{OutputPaths, attempt_name, identity, part_name};

/// The output to make visible.
#[derive(Debug)]
pub struct CommitOrder<'a> {
    /// Where the output goes.
    pub paths: &'a OutputPaths,
    /// The job's cluster.
    pub cluster: ClusterId,
    /// The job.
    pub job: JobId,
    /// The accepted attempt of each partition, in order.
    pub parts: &'a [CommittedPart],
    /// What the names of the parts end with.
    pub suffix: &'a str,
    /// What the manifest says of the inputs.
    pub origins: &'a Origins,
    /// The only output that may be replaced.
    pub replaces: Option<&'a OutputIdentity>,
}

/// What is at the target.
#[derive(Debug, PartialEq, Eq)]
enum Target {
    Absent,
    /// This job's output: an earlier commit attempt has succeeded.
    Ours,
    /// The existing output that the plan found. It may be replaced.
    Replaceable,
    Foreign,
}

/// Why a step failed.
#[derive(Debug)]
enum StepError {
    Io(io::Error),
    Cause(FailureCause),
}

impl From<io::Error> for StepError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

/// Makes the output visible, or finds that it is visible already.
pub fn commit(order: &CommitOrder<'_>) -> Result<(), FailureCause> {
    match run(order) {
        Ok(()) => Ok(()),
        // Another commit attempt may have renamed the staging directory in the middle of this one.
        // So check the target before reporting an error.
        Err(_) if matches!(order.inspect(), Ok(Target::Ours)) => order
            .keep_shown()
            .map_err(|error| order.paths.cause(&error)),
        Err(StepError::Cause(cause)) => Err(cause),
        Err(StepError::Io(error)) => Err(order.paths.cause(&error)),
    }
}

fn run(order: &CommitOrder<'_>) -> Result<(), StepError> {
    point("commit-begin")?;
    match order.inspect()? {
        Target::Ours => return Ok(order.keep_shown()?),
        Target::Foreign => return Err(order.exists()),
        Target::Replaceable if order.is_unchanged()? => return Ok(order.replace_manifest()?),
        Target::Absent | Target::Replaceable => {}
    }
    if order.origins.spec.is_some() {
        order.paths.link_files(&order.origins.journal)?;
        point("parts-renamed")?;
    } else {
        order.gather_parts()?;
        point("parts-renamed")?;
        order.remove_others()?;
    }
    order.write_manifest()?;
    order.mark_success()?;
    if let Err(error) = order.move_old_away().and_then(|()| order.show()) {
        order.put_old_back();
        return Err(error);
    }
    Ok(order.keep_shown()?)
}

impl CommitOrder<'_> {
    /// Returns true if an earlier commit attempt has made the output visible.
    pub fn is_done(&self) -> bool {
        matches!(self.inspect(), Ok(Target::Ours))
    }

    fn inspect(&self) -> io::Result<Target> {
        let Some(found) = identity(&self.paths.target)? else {
            return Ok(Target::Absent);
        };
        Ok(match Manifest::read(&self.paths.target) {
            Ok(manifest) if manifest.is_of(self.cluster, self.job) => Target::Ours,
            // A newer worker may have committed this job's output, and only a newer worker can
            // tell.
            Err(newer @ ManifestError::NewerFormat { .. }) => return Err(io::Error::other(newer)),
            Ok(_) | Err(_) if self.replaces == Some(&found) => Target::Replaceable,
            Ok(_) | Err(ManifestError::Foreign) => Target::Foreign,
        })
    }

    fn is_unchanged(&self) -> io::Result<bool> {
        Ok(self.origins.spec.is_some() && self.paths.has_exactly(&self.origins.journal)?)
    }

    /// Makes the output this job's own, because it has the right files already.
    fn replace_manifest(&self) -> io::Result<()> {
        fs::create_dir_all(&self.paths.staging)?;
        self.write_manifest()?;
        fs::rename(
            self.paths.staging.join(MANIFEST),
            self.paths.target.join(MANIFEST),
        )?;
        self.paths.sync(&self.paths.target)
    }

    fn exists(&self) -> StepError {
        StepError::Cause(FailureCause::OutputExists {
            path: self.paths.display.clone(),
        })
    }

    /// Renames the accepted part of each partition to its final name, after checking its size.
    fn gather_parts(&self) -> Result<(), StepError> {
        for (partition, part) in self.parts.iter().enumerate() {
            let index = u32::try_from(partition).map_err(io::Error::other)?;
            let won = self.paths.staging.join(attempt_name(index, part.attempt));
            let named = self.paths.staging.join(part_name(partition) + self.suffix);
            let bytes = match (length(&won)?, length(&named)?) {
                (Some(bytes), _) => {
                    self.check_length(&won, bytes, part)?;
                    point("part-rename")?;
                    fs::rename(&won, &named)?;
                    continue;
                }
                (None, Some(bytes)) => bytes,
                (None, None) => return Err(self.part_missing(&won)),
            };
            self.check_length(&named, bytes, part)?;
        }
        Ok(())
    }

    fn part_missing(&self, won: &Path) -> StepError {
        StepError::Cause(FailureCause::Storage {
            detail: format!(
                "part {} of output {} is missing",
                won.display(),
                self.paths.display
            ),
        })
    }

    fn check_length(&self, file: &Path, bytes: u64, part: &CommittedPart) -> Result<(), StepError> {
        if bytes == part.output.bytes {
            return Ok(());
        }
        Err(StepError::Cause(FailureCause::Storage {
            detail: format!(
                "{} has {bytes} bytes, but {} were reported",
                file.display(),
                part.output.bytes
            ),
        }))
    }

    /// Deletes the files of attempts that were not accepted.
    fn remove_others(&self) -> io::Result<()> {
        for entry in fs::read_dir(&self.paths.staging)? {
            let entry = entry?;
            if !self.belongs(&entry.file_name()) {
                vivat_disk::remove_file(&entry.path())?;
            }
        }
        Ok(())
    }

    fn belongs(&self, name: &OsStr) -> bool {
        name.to_str().is_some_and(|name| {
            name == self.manifest_name()
                || name == SUCCESS
                || name
                    .strip_prefix("part-")
                    .and_then(|rest| rest.strip_suffix(self.suffix))
                    .and_then(|digits| digits.parse::<usize>().ok())
                    .is_some_and(|part| {
                        part < self.parts.len() && part_name(part) + self.suffix == name
                    })
        })
    }

    fn manifest_name(&self) -> String {
        match self.suffix {
            "" => MANIFEST.to_owned(),
            _ => format!("{JOB_MARKER}{}.{}", self.cluster, self.job),
        }
    }

    fn write_manifest(&self) -> io::Result<()> {
        if !self.suffix.is_empty() {
            let marker = File::create(self.paths.staging.join(self.manifest_name()))?;
            return self.paths.sync_file(&marker);
        }
        let json = Manifest::new(self.cluster, self.job, self.parts, self.suffix)
            .to_json_with(self.origins)?;
        let path = self.paths.staging.join(MANIFEST);
        if fs::read(&path).is_ok_and(|found| found == json) {
            return self.paths.sync(&path);
        }
        // Written under another name and renamed: a second commit attempt must never truncate the
        // manifest of an output that the first has just made visible.
        let temporary = self.paths.staging.join("_manifest.json.new");
        point("manifest-write")?;
        let mut file = File::create(&temporary)?;
        file.write_all(&json)?;
        self.paths.sync_file(&file)?;
        point("manifest-rename")?;
        fs::rename(&temporary, &path)
    }

    fn mark_success(&self) -> io::Result<()> {
        point("success-write")?;
        let marker = File::create(self.paths.staging.join(SUCCESS))?;
        self.paths.sync_file(&marker)?;
        point("success-sync")?;
        self.paths.sync(&self.paths.staging)
    }

    fn move_old_away(&self) -> Result<(), StepError> {
        match self.inspect()? {
            Target::Absent | Target::Ours => Ok(()),
            Target::Replaceable => {
                point("old-move")?;
                rename_no_replace(&self.paths.target, &self.paths.moved_away)?;
                point("old-moved")?;
                Ok(self.paths.sync(&self.paths.parent)?)
            }
            Target::Foreign => Err(self.exists()),
        }
    }

    fn show(&self) -> Result<(), StepError> {
        point("output-show")?;
        match rename_no_replace(&self.paths.staging, &self.paths.target) {
            Ok(()) => Ok(()),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Err(self.exists()),
            Err(error) => Err(error.into()),
        }
    }

    /// Restores the old output after a failed commit, so that a failed job does not destroy it.
    fn put_old_back(&self) {
        match rename_no_replace(&self.paths.moved_away, &self.paths.target) {
            // There was no old output, or another attempt has made the new one visible.
            Err(error)
                if [io::ErrorKind::NotFound, io::ErrorKind::AlreadyExists]
                    .contains(&error.kind()) => {}
            Err(error) => tracing::error!(
                output = self.paths.display,
                moved_away = %self.paths.moved_away.display(),
                error = %error,
                "cannot restore the previous output"
            ),
            Ok(()) => tracing::warn!(output = self.paths.display, "previous output restored"),
        }
    }

    /// Syncs the name of the output and then deletes the output that it replaced. In this order a
    /// power loss leaves one of the two.
    fn keep_shown(&self) -> io::Result<()> {
        point("output-sync")?;
        self.paths.sync(&self.paths.parent)?;
        point("old-delete")?;
        vivat_disk::remove_tree(&self.paths.moved_away)
    }
}

fn length(path: &Path) -> io::Result<Option<u64>> {
    match fs::metadata(path) {
        Ok(found) => Ok(Some(found.len())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Renames unless the new name is taken. On file systems that cannot do that in one step (NFS) it
/// checks first, which leaves a gap of one system call.
fn rename_no_replace(from: &Path, to: &Path) -> io::Result<()> {
    use rustix::io::Errno;
    match renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE) {
        Ok(()) => Ok(()),
        Err(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP) => {
            if identity(to)?.is_some() {
                return Err(io::ErrorKind::AlreadyExists.into());
            }
            fs::rename(from, to)
        }
        Err(errno) => Err(errno.into()),
    }
}

#[cfg(test)]
#[path = "commit_tests.rs"]
mod tests;
