//! Checks the answers that clients and workers got against the reference state.

use vivat_core::{JobFiles, LivenessView, job_files};
use vivat_shared::attempt::CommittedPart;
use vivat_shared::ids::{AttemptId, JobId, RoundId, TaskId, TaskKind};
use vivat_shared::job::JobSpec;
use vivat_shared::view::{JobState, JobView};

use super::Oracle;
use crate::event::{Response, SubmissionAt};
use crate::jobs;

impl Oracle {
    /// Checks the job id that a client got for its submission (S1, S5, S14).
    pub fn acknowledged(&mut self, key: &str, spec: &JobSpec, job: JobId) {
        let known = self.reference.job_of_key(None, key);
        self.ensure(known == Some(job), "S1", || {
            format!("`{key}` was answered with {job}, but the state has {known:?}")
        });
        let first = *self.keys.entry(key.to_owned()).or_insert(job);
        self.ensure(first == job, "S5", || {
            format!("`{key}` was answered with {first} and later with {job}")
        });
        let same = self
            .reference
            .job(job)
            .is_some_and(|known| *known.spec == *spec);
        self.ensure(same, "S14", || format!("{job} is not what was submitted"));
    }

    /// Reports a refused submission. Every submission in a run is valid, so none may be
    /// refused.
    pub fn refused_submission(&mut self, at: SubmissionAt, body: &Response) {
        self.ensure(false, "S5", || {
            format!("submission {at} was answered with {body:?}")
        });
    }

    /// Checks the answer to a cancel: all answers for a job must agree (S11). `retries` is their
    /// number when the cancel was sent.
    pub fn cancel_answered(&mut self, job: JobId, retries: u32, won: bool) {
        // Nobody knows whether such a cancel came before the retry.
        if self.retries_of(job) != retries {
            return;
        }
        let former = self.account(job).cancel_won.replace(won);
        self.ensure(former.is_none_or(|former| former == won), "S11", || {
            format!("cancelling {job} won: {won}, and before: {former:?}")
        });
    }

    /// Checks a job as a client sees it. The final state never changes (S3, S11), and a
    /// job that waits because there are no workers must say so (L6).
    pub fn viewed(&mut self, seen: &JobView, liveness: &LivenessView) {
        let end = self.account(seen.job_id).end;
        let is_end = match seen.state {
            JobState::Queued | JobState::Running => false,
            JobState::Succeeded | JobState::Failed | JobState::Cancelled => true,
        };
        self.ensure(!is_end || end == Some(seen.state), "S11", || {
            format!("{} is seen {:?}, and is {end:?}", seen.job_id, seen.state)
        });
        self.ensure(is_end || end.is_none(), "S10", || {
            format!("{} is seen running after its end", seen.job_id)
        });
        let silent =
            seen.state == JobState::Queued && liveness.workers.is_empty() && seen.reason.is_empty();
        self.ensure(!silent, "L6", || {
            format!("{} waits without a reason", seen.job_id)
        });
    }

    /// Checks the output that a commit attempt makes visible, on any worker and however
    /// late: it must be correct, and the same every time (S2, S11).
    pub fn published(&mut self, job: JobId, parts: &[CommittedPart]) {
        let account = self.account(job);
        let (end, abandoned) = (account.end, account.abandoned);
        let retried = account.retries > 0;
        self.ensure(end != Some(JobState::Cancelled) || abandoned, "S11", || {
            format!("the output of {job} became visible after it was cancelled")
        });
        let last = self
            .reference
            .job(job)
            .and_then(|job| match job.round_id() {
                last if job.has_stages(last) => Some((last.step, last.round)),
                _ => jobs::rounds(&job.spec).pop(),
            });
        let (step, round) = last.unwrap_or_default();
        let round = RoundId { job, step, round };
        for (index, part) in (0..).zip(parts) {
            let task = TaskId {
                round,
                kind: TaskKind::Reduce,
                index,
            };
            let number = part.attempt;
            let counts = self.accepted.get(&task).copied();
            // A commit attempt from before a retry may come late. Its output is correct
            // too.
            let counts_now = counts == Some(AttemptId { task, number });
            let right = (counts_now || retried) && part.output == jobs::output(index);
            self.ensure(right, "S2", || {
                format!("{job} publishes attempt {number} of {task}, but {counts:?} was accepted")
            });
        }
        let former = self.account(job).published.replace(parts.to_vec());
        let same = retried || former.as_deref().is_none_or(|former| former == parts);
        self.ensure(same, "S2", || format!("{job} published two outputs"));
    }

    /// Checks that a worker deletes only files of jobs that have ended and keep no tasks (S15).
    pub fn files_deleted(&mut self, job: JobId) {
        // If the job was retried since, the lost segments are treated like those of a
        // failed disk.
        let ended =
            job_files(&self.reference, job) == JobFiles::Unneeded || self.account(job).retries > 0;
        self.ensure(ended, "S15", || {
            format!("files of {job} are deleted although it has not ended")
        });
    }
}
