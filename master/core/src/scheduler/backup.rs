//! Starts backup attempts for stragglers.
//!
//! A round takes as long as its slowest task. The rule is that of LATE (Zaharia and others,
//! "Improving MapReduce Performance in Heterogeneous Environments", OSDI 2008), which Hadoop's
//! default speculator also follows: the task that needs a second attempt is not the one with the
//! least progress, but the one that would end last at its current rate. In detail:
//!
//! - *When*: no task of the kind is idle and half of them are done. For reduces, all maps must be
//!   done too. Before that, free slots are needed for idle tasks.
//! - *Which*: a task with one attempt that is older than [`BACKUP_AGE_MIN_MS`] and still needs more
//!   than [`BACKUP_MEDIANS`] times the median duration of the round's accepted attempts. For a
//!   split that is larger than the average, this limit is higher in proportion. A map's remaining
//!   time is its remaining bytes at its rate since it was first seen running, but at least the time
//!   since it last made progress. The remaining input of a reduce is unknown, so its remaining time
//!   is taken to be the time since it was granted. The same holds for attempts that have not
//!   started.
//! - *In which order*: the task that would end last comes first.
//! - *How many*: [`BACKUP_SLOTS_PERCENT`] of the slots at once, at least one.
//! - *Where*: on a free slot of another worker on which the task has not failed. A slow worker is
//!   used only if every eligible worker is slow, counting the busy ones too. A worker is slow if it
//!   runs a straggler or if its score is below half of the median. If no other worker could run the
//!   task at all, its own worker gets the backup, because a command that hangs would otherwise hold
//!   up its job. Two commands on one machine may get in each other's way, so this happens only if
//!   one more failure of the task would not fail the job.
//!
//! LATE only starts backups for tasks in the slowest quartile. We compare with the median instead,
//! because that is also the time that a backup will need. A new leader doesn't count time before
//! its own term: it treats older attempts as if they were granted when the term began.

use std::collections::{BTreeMap, BTreeSet};

use vivat_shared::ids::{AttemptId, JobId, RoundId, TaskId, TaskKind, WorkerId};

use super::LivenessView;
use super::permission::suits;
use crate::command::Grant;
use crate::level::Level;
use crate::limits::{BACKUP_AGE_MIN_MS, BACKUP_MEDIANS, BACKUP_SLOTS_PERCENT};
use crate::state::running_limit::GrantBudget;
use crate::state::{Active, Job, Occasion, Running, State, TaskTable, Worker};

/// A task whose attempt would end late.
struct Straggler<'a> {
    job: &'a Job,
    task: TaskId,
    holder: WorkerId,
    left_ms: u64,
    avoided: Vec<WorkerId>,
    /// Whether the job survives if the task fails once more.
    may_fail: bool,
}

/// A worker that could run a backup.
struct Candidate<'a> {
    worker: &'a Worker,
    /// Free slots, at most as many as its waiting pull asks for.
    free: u32,
    slow: bool,
}

/// Chooses backups for free slots. Called when there is nothing else to grant. The cost grows with
/// the granted attempts.
#[must_use]
pub fn backups(state: &State, liveness: &LivenessView, age_ms: u64) -> Vec<Grant> {
    let age_ms = age_ms.max(state.age_ms);
    let live: Vec<&Worker> = liveness
        .reliance(state)
        .runners(Occasion::Extra)
        .filter(|worker| liveness.get(worker).is_some())
        .collect();
    let slots: u64 = live.iter().map(|worker| u64::from(worker.info.slots)).sum();
    let most = (slots * BACKUP_SLOTS_PERCENT / 100).max(1);
    let (mut stragglers, running) = look_around(state, liveness, age_ms);
    let mut room = most.saturating_sub(running);
    if room == 0 || stragglers.is_empty() {
        return Vec::new();
    }
    stragglers.sort_by_key(|straggler| (std::cmp::Reverse(straggler.left_ms), straggler.task));
    let mut candidates = candidates(state, &live, liveness, &stragglers);
    let may_share = state.level() >= Level::V0_2;
    let mut grants = Vec::new();
    let mut budget = GrantBudget::new(state);
    for straggler in &stragglers {
        if room == 0 {
            break;
        }
        if budget.backups_left(straggler.job, straggler.task.kind) > 0
            && let Some(chosen) = choose(state, &mut candidates, straggler, may_share)
        {
            budget.spend(straggler.job, straggler.task.kind);
            room -= 1;
            grants.push(Grant {
                task: straggler.task,
                worker: chosen,
                backup: true,
            });
        }
    }
    grants
}

/// Returns all stragglers, and how many backups are already running.
fn look_around<'a>(
    state: &'a State,
    liveness: &LivenessView,
    age_ms: u64,
) -> (Vec<Straggler<'a>>, u64) {
    let mut stragglers = Vec::new();
    let mut running = 0;
    for id in jobs_at_work(state) {
        let Some(job) = state.job(id).filter(|job| job.spec.speculation) else {
            continue;
        };
        let Some(active) = job.active().filter(|active| active.store_wait.is_none()) else {
            continue;
        };
        for (round, kind, _) in active.tables().filter(|(_, kind, _)| !kind.is_control()) {
            let watch = Watch {
                job,
                active,
                round,
                kind,
                liveness,
                age_ms,
            };
            running += watch.count_backups();
            watch.find(&mut stragglers);
        }
    }
    (stragglers, running)
}

/// Returns the jobs that have granted attempts.
pub(crate) fn jobs_at_work(state: &State) -> BTreeSet<JobId> {
    let mut jobs = BTreeSet::new();
    for worker in state.workers() {
        let mut next = worker.running.first().copied();
        while let Some(attempt) = next {
            jobs.insert(attempt.job());
            let beyond = first_of(JobId(attempt.job().0 + 1));
            next = worker.running.range(beyond..).next().copied();
        }
    }
    jobs
}

fn first_of(job: JobId) -> AttemptId {
    let round = RoundId {
        job,
        step: 0,
        round: 0,
    };
    AttemptId {
        task: TaskId::control(round, TaskKind::Plan),
        number: 0,
    }
}

/// The tasks of one kind of an open round.
struct Watch<'a, 'v> {
    job: &'a Job,
    active: &'a Active,
    round: RoundId,
    kind: TaskKind,
    liveness: &'v LivenessView,
    age_ms: u64,
}

impl<'a> Watch<'a, '_> {
    fn task(&self, index: u32) -> TaskId {
        TaskId {
            round: self.round,
            kind: self.kind,
            index,
        }
    }

    fn table(&self) -> Option<&'a TaskTable> {
        self.active.table(self.task(0))
    }

    fn count_backups(&self) -> u64 {
        let mut tasks = BTreeMap::new();
        for (index, _) in self.table().into_iter().flat_map(TaskTable::running) {
            *tasks.entry(index).or_insert(0_u32) += 1;
        }
        tasks.values().filter(|attempts| **attempts > 1).count() as u64
    }

    fn find(&self, stragglers: &mut Vec<Straggler<'a>>) {
        let Some(table) = self.table().filter(|table| self.is_ending(table)) else {
            return;
        };
        let Some(median_ms) = table.median_ms() else {
            return;
        };
        for (index, running) in table.running() {
            let usual_ms = self.scaled(index, median_ms);
            let Some(left_ms) = self.left_ms(table, index, running) else {
                continue;
            };
            if left_ms > usual_ms.saturating_mul(BACKUP_MEDIANS) && table.live(index).len() == 1 {
                stragglers.push(Straggler {
                    job: self.job,
                    task: self.task(index),
                    holder: running.worker.worker,
                    left_ms,
                    avoided: table
                        .avoided(index)
                        .chain(self.active.opinions.overruled.iter().copied())
                        .collect(),
                    may_fail: table.failures(index).saturating_add(1) < self.job.spec.attempts_max,
                });
            }
        }
    }

    /// Returns true if the tasks of this kind are almost done.
    fn is_ending(&self, table: &TaskTable) -> bool {
        let counts = table.counts();
        counts.idle == 0
            && counts.running > 0
            && counts.completed >= counts.running
            && self.active.wants(self.kind)
            && (self.kind != TaskKind::Reduce || self.active.round().maps.all_completed())
    }

    /// Returns the usual duration of a task, which is longer if its split is larger than the
    /// average.
    fn scaled(&self, index: u32, median_ms: u64) -> u64 {
        let round = self.active.round();
        let plan = round.plan.as_ref().filter(|_| self.kind == TaskKind::Map);
        let Some(plan) = plan else {
            return median_ms;
        };
        let bytes = plan.splits.get(index as usize).map_or(0, |it| it.bytes);
        let mean = (plan.input_bytes / (plan.splits.len() as u64).max(1)).max(1);
        median_ms.saturating_mul(bytes.max(mean)) / mean
    }

    /// Estimates how long an attempt still needs; `None` if it is too young to tell.
    fn left_ms(&self, table: &TaskTable, index: u32, running: Running) -> Option<u64> {
        let granted_ms = table.granted_at_ms(index, running.number)?;
        let granted_age_ms = self.job.submitted_age_ms + u64::from(granted_ms);
        let watched_from_ms = granted_age_ms.max(self.liveness.since_age_ms);
        let age_ms = self.age_ms.saturating_sub(watched_from_ms);
        if age_ms < BACKUP_AGE_MIN_MS {
            return None;
        }
        let attempt = AttemptId {
            task: self.task(index),
            number: running.number,
        };
        let seen = self.liveness.attempts.get(&attempt);
        let Some(seen) = seen.filter(|_| self.kind == TaskKind::Map) else {
            return Some(age_ms);
        };
        let still_ms = self.age_ms.saturating_sub(seen.moved_age_ms);
        let ran_ms = self.age_ms.saturating_sub(seen.since_age_ms);
        let range = self.active.round().input_range(index)?;
        let bytes_left = range.bytes.saturating_sub(seen.bytes);
        let by_rate_ms = match seen.bytes.saturating_sub(seen.bytes_at_first) {
            0 => 0,
            done => bytes_left.saturating_mul(ran_ms) / done,
        };
        Some(by_rate_ms.max(still_ms))
    }
}

fn candidates<'a>(
    state: &State,
    live: &[&'a Worker],
    liveness: &LivenessView,
    stragglers: &[Straggler<'_>],
) -> Vec<Candidate<'a>> {
    let mut scores: Vec<u64> = live
        .iter()
        .map(|worker| worker.throughput.score())
        .collect();
    scores.retain(|score| *score > 0);
    scores.sort_unstable();
    let median = scores.get(scores.len() / 2).copied().unwrap_or(0);
    let is_slow = |worker: &Worker| {
        let score = worker.throughput.score();
        (score > 0 && score < median / 2)
            || stragglers.iter().any(|found| found.holder == worker.id)
    };
    live.iter()
        .filter_map(|worker| {
            let want = liveness.get(worker)?.want;
            let idle = worker.info.slots.saturating_sub(slots_taken(state, worker));
            Some(Candidate {
                worker,
                free: want.min(idle),
                slow: is_slow(worker),
            })
        })
        .collect()
}

/// Counts a worker's occupied slots. Control tasks and reduces that wait for maps occupy none.
fn slots_taken(state: &State, worker: &Worker) -> u32 {
    let takes_one =
        |attempt: &&AttemptId| !attempt.task.kind.is_control() && !state.only_fetches(**attempt);
    let taken = worker.running.iter().filter(takes_one);
    u32::try_from(taken.count()).unwrap_or(u32::MAX)
}

/// Chooses the best worker for a backup and takes one of its slots. With `may_share`, that may be
/// the straggler's own worker.
fn choose(
    state: &State,
    candidates: &mut [Candidate<'_>],
    straggler: &Straggler<'_>,
    may_share: bool,
) -> Option<vivat_shared::ids::WorkerEpoch> {
    let is_other = |worker: &Worker| worker.id != straggler.holder;
    let fits = |worker: &Worker| suits(state, worker, straggler.job, straggler.task);
    let may_share = may_share
        && straggler.may_fail
        && !candidates
            .iter()
            .any(|it| is_other(it.worker) && fits(it.worker));
    let may = |candidate: &Candidate<'_>| {
        let worker = candidate.worker;
        (is_other(worker) || may_share) && !straggler.avoided.contains(&worker.id) && fits(worker)
    };
    let choice = candidates.iter().any(|it| may(it) && !it.slow);
    let chosen = candidates
        .iter_mut()
        .filter(|it| may(it) && it.free > 0 && !(choice && it.slow))
        .max_by_key(|it| {
            let id = std::cmp::Reverse(it.worker.id);
            (it.worker.throughput.score(), it.free, id)
        })?;
    chosen.free -= 1;
    Some(chosen.worker.current())
}
