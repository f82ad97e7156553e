//! Checks how jobs end, and what must hold at the end of a run.

use vivat_core::command::{Command, Event};
use vivat_core::state::{Job, JobEnd, Life, Phase, Worker};
use vivat_core::{LivenessView, State, view};
use vivat_shared::attempt::Counters;
use vivat_shared::cause::{FailureCause, JobFailure};
use vivat_shared::ids::{JobId, RoundId, TaskId, TaskKind};
use vivat_shared::limits::{CRASHES_MAX, LOSSES_MAX};
use vivat_shared::view::JobState;

use super::Oracle;
use crate::environment::Environment;
use crate::evidence::Fact;
use crate::jobs::{self, NEEDS_MEMORY, READS_FEED, USES_STORE};
use crate::truth::{could_run, is_live};

/// Returns true if an entry has both ended and forgotten a job. The states before and after it then
/// look as if the job had vanished (S1).
pub(super) fn forgets_at_once(events: &[Event], after: &State) -> bool {
    let is_forgotten =
        |event: &Event| matches!(event, Event::JobEnded { job } if after.job(*job).is_none());
    events.iter().any(is_forgotten)
}

impl Oracle {
    pub(super) fn job_ended(&mut self, env: &mut Environment, id: JobId) {
        let end = self.reference.job(id).map(Job::state);
        if end.is_some_and(|end| !end.is_final()) {
            // The job was retried in the same entry.
            return;
        }
        let unsettled = self.reference.job(id).is_some_and(|job| match &job.life {
            Life::Active(_) => false,
            Life::Ended(ended) => ended.unsettled_commit.is_some(),
        });
        if unsettled {
            env.note(Fact::CommitAbandoned);
        }
        self.check_time(env.now_ms, id);
        let account = self.account(id);
        account.abandoned |= unsettled;
        let silent = account.commits && end == Some(JobState::Cancelled) && !unsettled;
        self.ensure(!silent, "S11", || {
            format!("{id} was cancelled after its commit began, but its end does not say so")
        });
        let former = self.account(id).end;
        self.account(id).end = end;
        self.ensure(former.is_none(), "S3", || {
            format!("{id} ended as {former:?} and later as {end:?}")
        });
        let lives = self.lives(id);
        self.ensure(!lives, "attempt accounting", || {
            format!("{id} ended with granted attempts")
        });
    }

    /// Checks that a job that timed out really ran for its whole time limit, whatever
    /// the clocks of masters showed.
    fn check_time(&mut self, now_ms: u64, id: JobId) {
        let Some(Life::Ended(ended)) = self.reference.job(id).map(|job| &job.life) else {
            return;
        };
        let JobEnd::Failed(failure) = &ended.end else {
            return;
        };
        let FailureCause::JobTimeout { limit_ms } = failure.cause else {
            return;
        };
        let had_ms = now_ms.saturating_sub(self.account(id).submitted_at_ms);
        self.ensure(had_ms >= limit_ms, "job timeout", || {
            format!("{id} was timed out after {had_ms} of {limit_ms} ms")
        });
    }

    /// Checks that a job is cancelled or timed out only while its commit is not granted
    /// and cannot be (S11). Ignores entries that also contain other commands; the
    /// core's own tests cover those.
    pub(super) fn check_recall(&mut self, before: &State, commands: &[Command], taken: &Command) {
        let (Command::CancelJob { job } | Command::TimeOutJob { job }) = taken else {
            return;
        };
        let others = |command: &Command| {
            !matches!(
                command,
                Command::CancelJob { .. } | Command::TimeOutJob { .. } | Command::ForgetJob { .. }
            )
        };
        let Some(known) = before.job(*job) else {
            return;
        };
        let Some(active) = known.active() else {
            return;
        };
        let may_commit = |worker: &Worker| is_live(before, worker) && could_run(worker, known);
        let goes_on = !active.commit.live(0).is_empty()
            || !jobs::has(&known.spec, USES_STORE) && before.workers().any(may_commit);
        let may = !active.is_committing() || !goes_on || commands.iter().any(others);
        self.ensure(may, "S11", || {
            format!("{taken:?} ended {job} although its commit could go on")
        });
    }

    /// Returns true if a job has ended or is committing its output.
    pub fn is_closing(&self, job: JobId) -> bool {
        let active = self.reference.job(job).and_then(Job::active);
        active.is_none_or(|active| active.phase == Phase::Commit)
    }

    /// Returns true if every job has ended and every notification about an end was
    /// delivered.
    pub fn all_ended(&self) -> bool {
        let owes = |job: &Job| {
            let notice = job.notice.as_ref();
            notice.is_some_and(vivat_core::state::Notice::is_owed)
        };
        let mut jobs = self.reference.jobs();
        jobs.all(|job| job.active().is_none() && !owes(job))
    }

    /// Describes the jobs that have not ended, and why.
    pub fn unfinished(&self) -> String {
        let liveness = LivenessView::from_registered(&self.reference);
        let active = self.reference.jobs().filter(|job| job.active().is_some());
        let lines: Vec<String> = active
            .map(|job| {
                let why = view::explain(&self.reference, job.id, &liveness).join("; ");
                format!("{} has not ended: {why}", job.id)
            })
            .collect();
        lines.join(" | ")
    }

    /// Checks everything that must hold once all jobs have ended.
    pub fn finish(&mut self, env: &mut Environment, last: Option<JobId>) {
        for (key, job) in self.keys.clone() {
            let known = self.reference.job_of_key(None, &key);
            self.ensure(known == Some(job), "S1", || {
                format!("`{key}` belonged to {job} and now to {known:?}")
            });
        }
        let state = self.reference.clone();
        for job in state.jobs() {
            self.check_counts(job);
            self.check_end(env, job, Some(job.id) == last);
            self.check_told(job);
        }
        for worker in state.workers() {
            self.ensure(worker.held() == 0, "attempt accounting", || {
                format!("{} holds {:?} for ever", worker.id, worker.running)
            });
        }
    }

    /// Checks that every granted attempt was accepted, returned or revoked, and that
    /// the job's own counts agree.
    fn check_counts(&mut self, job: &Job) {
        let account = self.account(job.id);
        let booked = (
            account.granted,
            account.accepted,
            account.failed,
            account.killed + account.revoked,
            account.reruns,
        );
        let counts = job.counts;
        let counted = (
            counts.started,
            counts.succeeded,
            counts.failed,
            counts.lost + counts.killed,
            counts.reruns_of_completed,
        );
        self.ensure(booked == counted, "attempt accounting", || {
            format!(
                "{}: the oracle counted {booked:?}, the state {counted:?}",
                job.id
            )
        });
        let ended = counted.1 + counted.2 + counted.3;
        self.ensure(counted.0 == ended, "attempt accounting", || {
            format!("{}: {} granted, {ended} ended", job.id, counted.0)
        });
    }

    fn check_end(&mut self, env: &mut Environment, job: &Job, is_last: bool) {
        let state = job.state();
        let account = self.account(job.id);
        let (end, won, proposed) = (account.end, account.cancel_won, account.cancel_proposed);
        self.ensure(end == Some(state), "S3", || {
            format!("{} ended as {end:?} but is {state:?}", job.id)
        });
        let cancelled = state == JobState::Cancelled;
        self.ensure(won.is_none_or(|won| won == cancelled), "S11", || {
            format!("{} is {state:?}; its cancellation won: {won:?}", job.id)
        });
        self.ensure(!cancelled || proposed, "S11", || {
            format!("{} was cancelled without a request", job.id)
        });
        self.ensure(!is_last || state == JobState::Succeeded, "L1", || {
            format!("{} ran without any fault but is {state:?}", job.id)
        });
        let Life::Ended(ended) = &job.life else {
            return;
        };
        match &ended.end {
            JobEnd::Succeeded => {
                env.note(Fact::JobSucceeded);
                if job.spec.steps.len() > 1 {
                    env.note(Fact::StepPassed);
                }
                if jobs::Nature::of(&job.spec) == jobs::Nature::Staged {
                    env.note(Fact::StagesPassed);
                }
                self.check_success(job);
            }
            JobEnd::Cancelled => env.note(Fact::JobCancelled),
            JobEnd::Failed(failure) => {
                env.note(Fact::JobFailed);
                self.check_failure(env, job, failure);
            }
        }
    }

    /// Checks a job that succeeded: every partition has exactly one result, the output
    /// is visible, and the counters are exact.
    fn check_success(&mut self, job: &Job) {
        let id = job.id;
        let reducers = jobs::reducers(&job.spec);
        let expected = match jobs::Nature::of(&job.spec) {
            jobs::Nature::Staged => self.counters_of_stages(job),
            _ => self.counters_of_rounds(job),
        };
        let published = self.account(id).published.as_ref().map(Vec::len);
        let visible = if self.writes_dataset(id) {
            published.is_none() && self.has_output(id)
        } else {
            published == Some(reducers as usize)
        };
        self.ensure(visible, "S2", || {
            format!("{id} succeeded and published {published:?} parts")
        });
        self.ensure(job.counters == expected, "S2", || {
            format!("{id} counts {:?}, expected {expected:?}", job.counters)
        });
    }

    /// Checks that all rounds of a job ran. Returns the counters of their tasks.
    fn counters_of_rounds(&mut self, job: &Job) -> Counters {
        let (id, reducers) = (job.id, jobs::reducers(&job.spec));
        let rounds = jobs::rounds(&job.spec);
        for (step, round) in rounds.iter().copied() {
            let round = RoundId {
                job: id,
                step,
                round,
            };
            for index in 0..reducers {
                let task = TaskId {
                    round,
                    kind: TaskKind::Reduce,
                    index,
                };
                let counts = self.accepted.contains_key(&task);
                self.ensure(counts, "S2", || format!("{id} succeeded without {task}"));
            }
        }
        let had: Vec<(u16, u32)> = job.history.rounds().collect();
        self.ensure(had == rounds, "S2", || {
            format!("{id} had the rounds {had:?}, expected {rounds:?}")
        });
        jobs::counters_of(&job.spec)
    }

    /// Checks that a job failed for a reason that really occurred (L1, L7).
    fn check_failure(&mut self, env: &mut Environment, job: &Job, failure: &JobFailure) {
        let age_ms = self.reference.age_ms();
        let task = failure.attempt.map(|attempt| attempt.task);
        let attempts_max = u32::from(job.spec.attempts_max);
        let account = self.account(job.id);
        let of = |counts: &std::collections::BTreeMap<TaskId, u32>| {
            task.and_then(|task| counts.get(&task).copied())
                .unwrap_or(0)
        };
        let just = match &failure.cause {
            FailureCause::InputNotFound { .. } => {
                jobs::Nature::of(&job.spec) == jobs::Nature::Empty || account.may_miss_input
            }
            // The worker with the download has died, or could not be reached.
            FailureCause::InputChanged { .. } => jobs::has(&job.spec, READS_FEED),
            // `room.rs` judges whether there was a larger worker.
            FailureCause::InvalidParameter { .. } => jobs::has(&job.spec, NEEDS_MEMORY),
            FailureCause::Program { .. }
            | FailureCause::Storage { .. }
            | FailureCause::DiskFull { .. } => of(&account.failures) >= attempts_max,
            FailureCause::WorkerCrashed => {
                env.note(Fact::JobCrashedItsWorkers);
                let named = task.and_then(|task| account.crashes.get(&task));
                named.is_some_and(|named| named.len() >= usize::from(CRASHES_MAX))
            }
            FailureCause::LostTooOften { .. } | FailureCause::InputUnreachable { .. } => {
                of(&account.troubles) >= u32::from(LOSSES_MAX)
            }
            FailureCause::JobTimeout { .. } => {
                env.note(Fact::JobTimedOut);
                job.deadline_age_ms()
                    .is_some_and(|deadline_ms| deadline_ms <= age_ms)
            }
            FailureCause::InputIsDirectory { .. }
            | FailureCause::InputUnreadable { .. }
            | FailureCause::InvalidInput { .. }
            | FailureCause::PlanTooLarge { .. }
            | FailureCause::ProgramNotFound { .. }
            | FailureCause::CommandNotFound { .. }
            | FailureCause::Refused { .. }
            | FailureCause::OutputExists { .. }
            | FailureCause::OutputConflict(_)
            | FailureCause::OutputUnwritable { .. }
            | FailureCause::Panicked { .. }
            | FailureCause::TooManySkipped { .. }
            | FailureCause::Internal { .. } => false,
        };
        self.ensure(just, "L1", || {
            format!("{} failed without a reason: {failure:?}", job.id)
        });
    }
}
