//! Measures and trims the files that an ended job keeps for a retry.

use std::sync::atomic::Ordering;
use std::{fs, io};

use vivat_disk::remove_tree;
use vivat_shared::ids::JobId;
use vivat_shared::job::is_url;

use super::WorkerDir;

impl WorkerDir {
    /// Asks the disk, and returns true if it has no room for tasks.
    pub(crate) fn check_full(&self) -> bool {
        let is_full = vivat_engine::disk::is_full(&self.root);
        self.was_full.store(is_full, Ordering::Relaxed);
        is_full
    }

    /// Returns the last result of [`Self::check_full`]. Never waits for the disk.
    pub(crate) fn was_full(&self) -> bool {
        self.was_full.load(Ordering::Relaxed)
    }

    /// Returns the bytes of a job's segments. A file that cannot be looked at counts as empty.
    pub(crate) fn segment_bytes(&self, job: JobId) -> u64 {
        let files = fs::read_dir(self.segments_of(job)).into_iter().flatten();
        let files = files.filter_map(|file| file.ok()?.metadata().ok());
        files.map(|file| file.len()).sum()
    }

    /// Returns the free bytes of the directory's disk, or `u64::MAX` if it does not say.
    pub(crate) fn free_bytes(&self) -> u64 {
        let disk = rustix::fs::statvfs(&self.root).ok();
        let disk = disk.filter(|disk| disk.f_blocks > 0);
        disk.map_or(u64::MAX, |disk| disk.f_bavail.saturating_mul(disk.f_frsize))
    }

    /// Deletes all segments of a job.
    pub(crate) fn remove_segments(&self, job: JobId) -> io::Result<()> {
        let mut made = self.made.lock();
        made.remove(&job);
        drop(made);
        remove_tree(&self.segments_of(job))
    }

    /// Returns all jobs, if the cluster ends with this process. No retry can follow, and no other
    /// worker will delete what they have staged.
    pub(crate) fn temporary_jobs(&self) -> Vec<JobId> {
        if self.is_temporary(&self.root) {
            self.jobs()
        } else {
            Vec::new()
        }
    }

    /// Deletes the files of those jobs.
    pub(crate) fn remove_temporary_jobs(&self) {
        for job in self.temporary_jobs() {
            if let Err(error) = self.remove_job(job) {
                tracing::warn!(job_id = %job, error = %error, "cannot delete files");
            }
        }
    }

    /// Deletes what a retry of the job does not need: its temporary files, and its staging
    /// directory unless that has parts.
    pub(crate) fn trim_job(&self, job: JobId) -> io::Result<()> {
        if let Some(staging) = self.staging_of(job).filter(|staging| !is_url(staging)) {
            // This fails if it has parts, or if another worker was first.
            let _stays = fs::remove_dir(staging);
        }
        remove_tree(&self.root.join("scratch").join(job.to_string()))
    }
}
