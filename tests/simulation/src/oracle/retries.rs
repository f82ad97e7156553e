//! Checks retries of jobs, and notifications about their ends.

use std::collections::BTreeMap;

use vivat_core::State;
use vivat_core::state::{Job, NoticeStage, Phase};
use vivat_shared::ids::{AttemptId, JobId, RoundId, TaskId};
use vivat_shared::notify::JobEvent;
use vivat_shared::view::JobState;

use super::Oracle;
use crate::environment::Environment;
use crate::event::Response;
use crate::evidence::Fact;

/// The maps and reduces that a round had finished when its job was retried.
#[derive(Debug, Clone, Default)]
pub(super) struct Kept {
    pub(super) accepted: BTreeMap<TaskId, AttemptId>,
    ever_accepted: Vec<TaskId>,
    /// True until the retry's first plan is accepted.
    pub(super) is_unplanned: bool,
}

impl Oracle {
    /// Returns how often a job was retried.
    pub fn retries_of(&self, job: JobId) -> u32 {
        self.reference.job(job).map_or(0, |job| job.retries)
    }

    /// Returns the version of a job's input. That of every fourth job changes with each retry.
    pub fn input_version(&self, job: JobId) -> u64 {
        u64::from(self.retries_of(job)) * u64::from(job.0.is_multiple_of(4))
    }

    /// Lets the tasks from before a retry count again. Their input must be the same.
    pub(super) fn tasks_reused(&mut self, env: &mut Environment, job: JobId) {
        env.note(Fact::TasksReused);
        let kept = self.kept.remove(&job).unwrap_or_default();
        self.ensure(self.input_version(job) == 0, "S2", || {
            format!("{job} reuses tasks although its input has changed")
        });
        self.accepted.extend(kept.accepted);
        self.ever_accepted.extend(kept.ever_accepted);
        self.reusing.insert(job);
    }

    /// Records the accepted plan of a job.
    pub(super) fn planned(&mut self, job: JobId) {
        self.kept.entry(job).or_default().is_unplanned = false;
    }

    fn keep_tasks(&mut self, round: RoundId) {
        let kept = self.kept.entry(round.job).or_default();
        // The retry before this one did not come as far as to use or drop them.
        if std::mem::replace(&mut kept.is_unplanned, true) {
            return;
        }
        let is_kept = |task: &&TaskId| task.round == round && !task.kind.is_control();
        let accepted = self.accepted.iter().filter(|(task, _)| is_kept(task));
        kept.accepted = accepted.map(|(task, attempt)| (*task, *attempt)).collect();
        kept.ever_accepted = self.ever_accepted.iter().filter(is_kept).copied().collect();
    }

    /// Returns how a job ended, or `None` if it has not.
    pub fn end_of(&self, job: JobId) -> Option<JobState> {
        self.accounts.get(&job).and_then(|account| account.end)
    }

    /// Returns true if a round of the job was closed and has not been started again
    /// since.
    pub fn has_closed_a_round(&self, job: JobId) -> bool {
        self.close_results.keys().any(|round| round.job == job)
    }

    /// Returns true if the last entry retried the job.
    pub(super) fn is_retried(&self, before: &State, job: JobId) -> bool {
        let retries = |state: &State| state.job(job).map_or(0, |job| job.retries);
        retries(before) < retries(&self.reference)
    }

    /// Handles a retry. Results from before the unfinished round still count. Those of
    /// that round count only if the retry takes them over.
    pub(super) fn job_retried(&mut self, env: &mut Environment, id: JobId) {
        let was = self.account(id).end;
        let unsuccessful = matches!(was, Some(JobState::Failed | JobState::Cancelled) | None);
        self.ensure(unsuccessful, "S3", || {
            format!("{id} is retried although it ended as {was:?}")
        });
        let account = self.account(id);
        account.end = None;
        account.retries += 1;
        account.commits = false;
        account.cancel_won = None;
        account.published = None;
        account.failures.clear();
        account.crashes.clear();
        account.troubles.clear();
        let Some(active) = self.reference.job(id).and_then(Job::active) else {
            return;
        };
        if active.phase == Phase::Commit {
            env.note(Fact::JobWentOn);
            return;
        }
        let start = active.round().id;
        let first = RoundId {
            job: id,
            step: 0,
            round: 0,
        };
        let had = self.has_closed_a_round(id);
        env.note(match (start == first, had) {
            (true, true) => Fact::JobWentBack,
            (true, false) | (false, _) => Fact::JobWentOn,
        });
        self.keep_tasks(start);
        let stays = |round: &RoundId| round.job != id || *round < start;
        let task_stays = |task: &TaskId| stays(&task.round);
        self.accepted.retain(|task, _| task_stays(task));
        self.ever_accepted.retain(task_stays);
        self.close_results.retain(|round, _| stays(round));
    }

    /// Reports an answer that no retry may get.
    pub fn refused_retry(&mut self, job: JobId, body: &Response) {
        self.ensure(false, "S5", || {
            format!("the retry of {job} was answered with {body:?}")
        });
    }

    /// Records a notification about the end of a job. It must be the same every time.
    pub fn told(&mut self, env: &mut Environment, event: &JobEvent) {
        let told = &mut self.account(event.id.job).told;
        let (state, times) = told.entry(event.id.ending).or_insert((event.state, 0));
        let same = *state == event.state;
        *times += 1;
        env.note(if *times == 1 {
            Fact::EndTold
        } else {
            Fact::EndToldAgain
        });
        self.ensure(same, "S3", || {
            format!("two notifications about {} differ", event.id)
        });
    }

    /// Checks that somebody was notified of a job's last end, if the job asks for it.
    pub(super) fn check_told(&mut self, job: &Job) {
        let Some(notice) = &job.notice else {
            self.ensure(job.spec.notify.is_none(), "L1", || {
                format!("{} has no notification about its end", job.id)
            });
            return;
        };
        let told = self.account(job.id).told.get(&notice.ending).copied();
        let delivered = notice.stage == NoticeStage::Delivered;
        let right = told.is_some_and(|(state, times)| state == job.state() && times > 0);
        self.ensure(!delivered || right, "S1", || {
            format!(
                "{} counts as reported, but the receiver saw {told:?}",
                job.id
            )
        });
        self.ensure(delivered, "L1", || {
            format!(
                "the notification about the end of {} was not delivered: {notice:?}",
                job.id
            )
        });
    }
}
