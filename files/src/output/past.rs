//! Decides whether a job has committed before, although its masters do not know of that.
//!
//! A retry may follow a commit whose answer was lost. And masters that are restored from a backup
//! run its jobs again. No other job has the same number, so a commit under it is the job's own.

use vivat_shared::details::{Details, JobOrigin, RestoredJob};
use vivat_shared::ids::JobId;

use super::{Manifest, Owner};

/// What may have happened to a job before its current plan.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct JobPast {
    /// In milliseconds since 1970. Masters before 0.7.0 do not tell it, nor of a restore.
    pub submitted_at_ms: Option<i64>,
    /// The job has been retried.
    pub is_retry: bool,
    /// Set if it comes from a backup, and has not been retried since. Results of the jobs below
    /// this one are older than the backup.
    pub settled_below: Option<JobId>,
}

impl JobPast {
    /// Reads the details of the grant of a plan or a commit.
    pub fn from_grant(details: &Details, retries: u32) -> Self {
        let origin = details.get::<JobOrigin>();
        let restored = details
            .all::<RestoredJob>()
            .find(|restored| restored.retries == retries);
        Self {
            submitted_at_ms: origin.and_then(|origin| origin.submitted_at_ms.try_into().ok()),
            is_retry: retries > 0,
            settled_below: restored.map(|restored| JobId(restored.settled_below)),
        }
    }

    /// Returns true if the job comes from a backup, and has not been retried since.
    pub fn is_restored(self) -> bool {
        self.settled_below.is_some()
    }

    /// Returns true if the job is known to be newer than a file's time, in milliseconds since 1970.
    pub(super) fn was_submitted_after(self, time_ms: i64) -> bool {
        // S3 and sshfs keep only whole seconds.
        let latest_ms = time_ms.saturating_add(if time_ms % 1_000 == 0 { 999 } else { 0 });
        self.submitted_at_ms
            .is_some_and(|own_ms| own_ms >= latest_ms)
    }

    /// Returns true if the job may have committed before this plan.
    pub(super) fn may_have_run(self) -> bool {
        self.is_retry || self.is_restored()
    }

    /// Returns why the job's first plan must not go on over a result.
    pub fn doubt_about(self, result: &Manifest, owner: Owner) -> Option<&'static str> {
        if result.is_of(owner) {
            return None;
        }
        let job = self.settled_below?;
        (!result.is_of_earlier_job(Owner { job, ..owner })).then_some(
            "the masters come from a backup, and this result may have replaced the job's own; \
             `vivat job retry` replaces it anyway",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_with_a_whole_second_may_be_newer_than_a_job_of_that_second() {
        let second_ms = 1_800_000_000_000;
        let job = JobPast {
            submitted_at_ms: Some(second_ms + 200),
            ..JobPast::default()
        };
        assert!(!job.was_submitted_after(second_ms));
        assert!(job.was_submitted_after(second_ms + 100));
        assert!(job.was_submitted_after(second_ms - 1_000));
    }
}
