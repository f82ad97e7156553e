//! What a leader has to do. It is computed from the state alone, so a new leader finds the same
//! duties as the one that died.

use std::collections::BTreeSet;

use vivat_shared::ids::{AttemptId, JobId, TaskId, TaskKind, WorkerEpoch};

use crate::drain::is_revocable;
use crate::level::Level;
use crate::limits::{
    AGE_BEHIND_MAX_MS, AGE_BEHIND_PART, AGE_BEHIND_RUNNING_MS, FINISHED_JOBS_MAX, SPEC_BYTES_MAX,
    UNSTORED_JOBS_MAX,
};
use crate::scheduler::jobs_at_work;
use crate::state::{Job, Life, Round, State, StoreGate, Worker};

/// How many jobs to forget in one batch when specifications take too much memory.
const FORGOTTEN_AT_ONCE: usize = 64;

/// What is due.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Duties {
    /// Map attempts whose holders must be probed. Propose a `JudgeSegment` after each probe. If an
    /// attempt is still in the list then, probe it again after a pause.
    pub suspects: Vec<(AttemptId, WorkerEpoch)>,
    /// Jobs whose time limit has passed. Propose `TimeOutJob`.
    pub timed_out: Vec<JobId>,
    /// Draining workers whose deadline has passed and that still run something. Propose
    /// `RevokeAttempts`.
    pub revoke: Vec<WorkerEpoch>,
    /// The oldest ended jobs, beyond the number that is kept by default. Propose `ForgetJob`.
    pub forget: Vec<JobId>,
    /// Ended jobs whose notification has failed for too long. Propose `GiveUpNotice`.
    pub give_up: Vec<JobId>,
    /// True if the state's age lags too far behind the leader's while attempts or time limits are
    /// running. Every entry carries the age, so propose an empty one if nothing else is due.
    pub is_age_behind: bool,
}

/// How long ended jobs stay in the list of jobs. Whichever limit is reached first counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retention {
    /// The largest number of ended jobs.
    pub jobs: usize,
    /// Milliseconds since the end of a job; `None` for no such limit.
    pub for_ms: Option<u64>,
}

impl Default for Retention {
    fn default() -> Self {
        Self {
            jobs: FINISHED_JOBS_MAX,
            for_ms: None,
        }
    }
}

/// Returns everything that is due when the cluster's age is `age_ms`.
#[must_use]
pub fn due(state: &State, age_ms: u64) -> Duties {
    let age_ms = age_ms.max(state.age_ms);
    let suspects = state
        .suspected
        .iter()
        .filter_map(|job| Some(state.job(*job)?.active()?.round()))
        .flat_map(suspects)
        .collect();
    let timed_out = state
        .timeouts
        .range(..=(age_ms, JobId(u64::MAX)))
        .map(|(_, job)| *job)
        .filter(|job| {
            let known = state.job(*job);
            known.is_some_and(|known| !state.is_past_recall(known))
        })
        .collect();
    let revoke = state
        .workers()
        .filter(|worker| worker.is_registered() && worker.held() > 0)
        .filter(|worker| worker.drained_by_age_ms.is_some_and(|by| by <= age_ms))
        .filter(|worker| worker.running.iter().any(|held| is_revocable(state, *held)))
        .map(Worker::current)
        .collect();
    let is_late = |job: &JobId| {
        let notice = state.job(*job).and_then(|known| known.notice.as_ref());
        notice.is_some_and(|it| it.is_owed() && it.running.is_none() && it.until_age_ms <= age_ms)
    };
    let give_up = state.owed.iter().copied().filter(is_late).collect();
    Duties {
        suspects,
        timed_out,
        revoke,
        forget: forgettable(state, Retention::default(), state.now_ms),
        give_up,
        is_age_behind: is_age_behind(state, age_ms),
    }
}

fn is_age_behind(state: &State, age_ms: u64) -> bool {
    let behind_ms = age_ms.saturating_sub(state.age_ms);
    if behind_ms >= AGE_BEHIND_RUNNING_MS && state.level >= Level::V0_4 && state.is_working() {
        return true;
    }
    if behind_ms < AGE_BEHIND_MAX_MS {
        return false;
    }
    // A job may wait for days on an idle cluster, so write few entries until its deadline is near.
    // Only the earliest deadline needs checking.
    let is_due = |(limit_ms, _): &(u64, JobId)| {
        behind_ms >= limit_ms.saturating_sub(age_ms) / AGE_BEHIND_PART
    };
    state.workers().any(|it| it.held() > 0) || state.timeouts.first().is_some_and(is_due)
}

/// Returns the ended jobs that are past their retention, oldest first, except those that a
/// schedule needs. `now_ms` is in milliseconds since 1970.
#[must_use]
pub fn forgettable(state: &State, retention: Retention, now_ms: u64) -> Vec<JobId> {
    let beyond = state.ended.len().saturating_sub(retention.jobs);
    let is_old = |job: &JobId| {
        let life = state.job(*job).map(|known| &known.life);
        let ended_ms = match life {
            Some(Life::Ended(ended)) => ended.at_ms,
            Some(Life::Active(_)) | None => now_ms,
        };
        let age_ms = now_ms.saturating_sub(ended_ms);
        retention.for_ms.is_some_and(|for_ms| age_ms > for_ms)
    };
    let oldest_first = state.ended.iter().enumerate();
    oldest_first
        .take_while(|(place, job)| *place < beyond || is_old(job))
        .map(|(_, job)| *job)
        .filter(|job| !state.owed.contains(job) && !crate::schedules::keeps_job(state, *job))
        .collect()
}

/// Returns the ended jobs to forget without storing them, oldest first. These are the jobs beyond
/// [`UNSTORED_JOBS_MAX`], or a whole batch if specifications take so much memory that new jobs
/// would soon be refused. Jobs in `being_stored` stay, because forgetting one would make their
/// whole `StoreJobs` command fail.
#[must_use]
pub fn without_room(
    state: &State,
    retention: Retention,
    now_ms: u64,
    being_stored: &BTreeSet<JobId>,
) -> Vec<JobId> {
    let mut waiting = forgettable(state, retention, now_ms);
    waiting.retain(|job| !being_stored.contains(job));
    let beyond = waiting.len().saturating_sub(UNSTORED_JOBS_MAX);
    let is_tight = state.spec_bytes > SPEC_BYTES_MAX / 4 * 3;
    let at_least = if is_tight { FORGOTTEN_AT_ONCE } else { 0 };
    waiting.truncate(beyond.max(at_least));
    waiting
}

/// Returns the jobs that pause before they try a store again. Ask for their unstarted attempts.
#[must_use]
pub fn paused_jobs(state: &State, age_ms: u64) -> BTreeSet<JobId> {
    let is_paused = |job: &&JobId| {
        let active = state.job(**job).and_then(Job::active);
        let wait = active.and_then(|active| active.store_wait.as_ref());
        wait.is_some_and(|wait| wait.gate(age_ms) == StoreGate::Closed)
    };
    jobs_at_work(state)
        .iter()
        .filter(is_paused)
        .copied()
        .collect()
}

/// Returns the suspected segments that a granted reduce still waits for.
fn suspects(round: &Round) -> impl Iterator<Item = (AttemptId, WorkerEpoch)> + '_ {
    round
        .suspicions
        .iter()
        .filter(|(_, suspicion)| {
            let mut readers = suspicion.readers.iter();
            suspicion.probe_due
                && readers.any(|(partition, number)| {
                    let live = round.reduces.live(*partition);
                    live.iter().any(|running| running.number == *number)
                })
        })
        .map(|(index, suspicion)| {
            let task = TaskId {
                round: round.id,
                kind: TaskKind::Map,
                index: *index,
            };
            let number = suspicion.number;
            (AttemptId { task, number }, suspicion.holder)
        })
}

/// Returns the ended jobs that have kept their finished tasks for `for_ms`. Propose
/// `DropKeptTasks`. `now_ms` is in milliseconds since 1970.
#[must_use]
pub fn kept_too_long(state: &State, for_ms: u64, now_ms: u64) -> Vec<JobId> {
    let is_due = |job: &&Job| match &job.life {
        Life::Ended(ended) => now_ms.saturating_sub(ended.at_ms) >= for_ms,
        Life::Active(_) => false,
    };
    let ended = state.ended.iter().filter_map(|job| state.job(*job));
    let keeping = ended.filter(|job| job.kept_tasks().is_some() || !job.kept_stages.is_empty());
    keeping.filter(is_due).map(|job| job.id).collect()
}

/// Whether a job needs the files that workers have of it (S15).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JobFiles {
    /// It has not ended.
    InUse,
    /// It has ended, and keeps its segments and parts for a retry.
    Kept,
    /// They may be deleted.
    Unneeded,
}

/// Returns whether a job needs its files. A job that is not in the state needs none if its id was
/// used, because only ended jobs are forgotten.
#[must_use]
pub fn job_files(state: &State, job: JobId) -> JobFiles {
    match state.job(job) {
        Some(known) if known.active().is_some() => JobFiles::InUse,
        Some(known) if known.kept_tasks().is_some() => JobFiles::Kept,
        None if job.0 == 0 || job.0 > state.last_job => JobFiles::InUse,
        Some(_) | None => JobFiles::Unneeded,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn age_is_kept_up_to_date_while_a_time_limit_runs() {
        let mut state = State::new();
        state.age_ms = 1_000;
        let late_ms = state.age_ms + AGE_BEHIND_MAX_MS;
        assert!(!due(&state, late_ms).is_age_behind, "nobody needs it");
        state.timeouts.insert((late_ms + 1, JobId(1)));
        assert!(!due(&state, late_ms - 1).is_age_behind);
        assert!(due(&state, late_ms).is_age_behind);
    }

    #[test]
    fn time_limit_of_a_job_that_waits_for_a_day_costs_few_entries() {
        const DAY_MS: u64 = 24 * 60 * 60 * 1_000;
        let mut state = State::new();
        state.timeouts.insert((DAY_MS, JobId(1)));
        let mut entries = 0;
        for age_ms in (0..DAY_MS).step_by(1_000) {
            if due(&state, age_ms).is_age_behind {
                state.age_ms = age_ms;
                entries += 1;
            }
        }
        assert!(entries < 1_000, "{entries}");
        assert!(DAY_MS - state.age_ms <= 2 * AGE_BEHIND_MAX_MS);
    }

    #[test]
    fn jobs_that_no_dataset_takes_stay_until_there_are_too_many() {
        let mut state = State::new();
        let retention = Retention {
            jobs: 10,
            for_ms: None,
        };
        let (waiting, none) = (UNSTORED_JOBS_MAX as u64, BTreeSet::new());
        state.ended.extend((1..=waiting + 10).map(JobId));
        assert_eq!(forgettable(&state, retention, 0).len() as u64, waiting);
        assert_eq!(without_room(&state, retention, 0, &none), []);
        state.ended.extend([JobId(waiting + 11)]);
        assert_eq!(without_room(&state, retention, 0, &none), [JobId(1)]);
        state.spec_bytes = SPEC_BYTES_MAX;
        let forgotten = without_room(&state, retention, 0, &none);
        assert_eq!(forgotten.len(), FORGOTTEN_AT_ONCE);
    }

    #[test]
    fn jobs_that_are_being_stored_are_not_forgotten_however_many_wait() {
        let mut state = State::new();
        let retention = Retention {
            jobs: 0,
            for_ms: None,
        };
        let waiting = UNSTORED_JOBS_MAX as u64;
        state.ended.extend((1..=waiting + 2).map(JobId));
        let being_stored = BTreeSet::from([JobId(1), JobId(2)]);
        assert_eq!(without_room(&state, retention, 0, &being_stored), []);
        state.ended.extend([JobId(waiting + 3)]);
        let forgotten = without_room(&state, retention, 0, &being_stored);
        assert_eq!(forgotten, [JobId(3)]);
        state.spec_bytes = SPEC_BYTES_MAX;
        let forgotten = without_room(&state, retention, 0, &being_stored);
        assert_eq!(forgotten[0], JobId(3));
    }
}
