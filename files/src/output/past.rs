//! Decides whether a job has committed before, although its masters do not know of that.
//!
//! A retry may follow a commit whose answer was lost. And masters that are restored from a backup
//! run its jobs again. If one backup is restored twice, new jobs also get the numbers of forgotten
//! ones. So a commit under a job's number need not be its own.
//!
//! In a Delta table, the transaction id that a job writes is its time of submission, which tells.
//! A manifest has only the number. A job that cannot tell fails, and says why.

use vivat_shared::details::{Details, JobOrigin, RestoredJob};
use vivat_shared::ids::JobId;

use super::{Manifest, Owner};

/// Smaller transaction ids count commits, as releases before 0.7.0 do. This is a time in 2001.
const TIME_MS_MIN: i64 = 1_000_000_000_000;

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
    /// No plan has succeeded before, so even a retry cannot have committed.
    pub was_never_planned: bool,
}

impl JobPast {
    /// Reads the details of the grant of a plan or a commit.
    pub fn from_grant(details: &Details, retries: u32) -> Self {
        let origin = details.get::<JobOrigin>();
        let restored = details
            .all::<RestoredJob>()
            .find(|restored| restored.retries == retries);
        Self {
            was_never_planned: origin
                .as_ref()
                .is_some_and(|origin| origin.was_never_planned),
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

    fn may_have_run(self) -> bool {
        self.is_retry || self.is_restored()
    }

    /// Returns the transaction id that the job's commit writes in the place of `found`.
    pub(super) fn next_transaction(self, found: i64) -> i64 {
        (found + 1).max(self.submitted_at_ms.unwrap_or(0))
    }

    /// Returns whether the transaction id `found` under the job's number is that of its own commit.
    /// 0 stands for none. Returns `None` if a later job's id may hide it.
    pub(super) fn has_committed(self, found: i64) -> Option<bool> {
        match self.submitted_at_ms {
            Some(own) if found == own => Some(true),
            _ if found == 0 || !self.may_have_run() => Some(false),
            Some(own) if found >= TIME_MS_MIN => (found < own).then_some(false),
            Some(_) | None => Some(true),
        }
    }

    /// Like [`Self::has_committed`], if the table has the note of a first plan, which has found
    /// `noted`. Returns `None` if that is the note of another job with the same number.
    pub(super) fn has_committed_since(self, noted: i64, found: i64) -> Option<bool> {
        if found <= noted {
            return Some(false);
        }
        // A worker before 0.7.0 adds one.
        let is_own = found == self.next_transaction(noted) || found == noted + 1;
        (is_own || self.submitted_at_ms.is_none()).then_some(true)
    }

    /// Returns why the job's first plan must not go on over a result.
    pub fn doubt_about(self, result: &Manifest, owner: Owner) -> Option<&'static str> {
        if result.is_of(owner) {
            let is_namesake =
                self.was_never_planned || (self.submitted_at_ms.is_some() && !self.may_have_run());
            return is_namesake.then_some(
                "it has the result of an earlier job with the same number, because a backup was \
                 restored twice or by an older release; submit this job again",
            );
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

    const OWN_MS: i64 = 1_800_000_000_000;

    fn past(is_retry: bool, is_restored: bool) -> JobPast {
        JobPast {
            submitted_at_ms: Some(OWN_MS),
            is_retry,
            settled_below: is_restored.then_some(JobId(1)),
            was_never_planned: false,
        }
    }

    #[test]
    fn job_finds_its_own_transaction_and_no_other() {
        let first_run = past(false, false);
        assert_eq!(first_run.next_transaction(0), OWN_MS);
        for job in [first_run, past(true, false), past(false, true)] {
            assert_eq!(job.has_committed(OWN_MS), Some(true));
            assert_eq!(job.has_committed(0), Some(false));
            assert_eq!(job.has_committed(OWN_MS - 1), Some(false));
        }
        assert_eq!(first_run.has_committed(OWN_MS + 1), Some(false));
        assert_eq!(past(false, true).has_committed(OWN_MS + 1), None);
    }

    #[test]
    fn file_with_a_whole_second_may_be_newer_than_a_job_of_that_second() {
        let job = JobPast {
            submitted_at_ms: Some(OWN_MS + 200),
            ..past(false, true)
        };
        assert!(!job.was_submitted_after(OWN_MS));
        assert!(job.was_submitted_after(OWN_MS + 100));
        assert!(job.was_submitted_after(OWN_MS - 1_000));
    }

    #[test]
    fn commit_after_the_note_of_a_namesake_is_not_the_own_one() {
        let job = past(false, false);
        assert_eq!(job.has_committed_since(0, 0), Some(false));
        assert_eq!(job.has_committed_since(0, OWN_MS), Some(true));
        assert_eq!(job.has_committed_since(0, 1), Some(true));
        assert_eq!(job.has_committed_since(0, OWN_MS - 5), None);
    }

    #[test]
    fn count_of_an_older_release_is_the_commit_of_a_job_that_has_run_before() {
        assert_eq!(past(false, false).has_committed(1), Some(false));
        assert_eq!(past(true, false).has_committed(1), Some(true));
        assert_eq!(past(false, true).has_committed(1), Some(true));
        assert_eq!(JobPast::default().next_transaction(1), 2);
    }
}
