//! Judges the health of workers, from their heartbeats and from how their attempts end.
//!
//! A [`Watch`] is a leader's soft state. It only proposes changes: the log decides, and a new
//! leader collects its own evidence. Time is an argument, as the cluster's age in milliseconds.
//!
//! Load is no evidence. A worker becomes unhealthy only if its own disk check fails, if others
//! cannot reach it, if its tasks' messages do not get through, or if a task has stalled there and
//! has run without a stall elsewhere.
//!
//! # Partial failures
//!
//! Heartbeats go on while a disk, a mount, a key, a process or a link has failed. The worker often
//! cannot tell. Others can, because the same work succeeds elsewhere. These rules hold from level 5
//! on; docs/health.md has what users see.
//!
//! - A file, key or command is missing on one worker. The attempt fails, or its plan reports an
//!   `Absence`. The table in `state/opinions.rs` then lets another worker run the task. Once the
//!   job is planned, that is the worker that has planned it.
//! - An attempt stalls. Its worker says so in each heartbeat, and `scheduler/stalls.rs` starts a
//!   backup or orders the worker to abandon it.
//! - A disk fails, or a worker is cut off. The worker's checks or its peers notice that, and this
//!   module proposes `SetHealth`. The worker then gets no blocks, and only tasks that no other can
//!   run.
//! - A link loses large messages. The leader sees that a grant or a report is overdue
//!   (`transit.rs`), marks the worker, and proposes `RecallAttempts`.
//! - A store is away. The attempt reports a `StoreOutage`, and `apply/store_outage.rs` pauses the
//!   job. One task tries again (`state/store_wait.rs`).
//!
//! These rules decide:
//!
//! - **Absence never overrules presence.** A failure is final only when two workers agree, or no
//!   other can be asked.
//! - **Only the worker can fence a commit or a command.** An attempt passes a gate before it does
//!   what must not happen twice (`Progress::pass_recall`). The order to abandon it closes the same
//!   gate, so exactly one of the two wins. Only a failed disk overrides that, between two commands
//!   (`is_lost_with_disk`).

mod links;
mod readers;
mod still;
mod transit;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use vivat_shared::health::{
    Health, HealthCause, HealthStatus, STALLED_AFTER_MS, Stillness, describe_ms,
};
use vivat_shared::ids::{AttemptId, Epoch, TaskId, TaskKind, WorkerEpoch, WorkerId};

use self::links::Links;
pub use self::links::peers;
pub use self::readers::LastReaders;
pub use self::still::StillAttempts;
use self::transit::Transits;
use crate::command::Command;
use crate::level::Level;
use crate::state::{State, Worker};

/// For how long an unhealthy worker's checks must be good before its trial.
const RECOVERY_MS: u64 = 60_000;

/// Each relapse doubles that time, up to this many times: 16 minutes.
const RELAPSES_MAX: u32 = 4;

/// A worker's relapses are forgotten after this long without one: an hour.
const RELAPSE_MEMORY_MS: u64 = 60 * 60 * 1_000;

/// For how long a worker stays impaired after it was overruled: ten minutes.
const OVERRULED_FOR_MS: u64 = 10 * 60 * 1_000;

/// For how long a stall waits for its task to succeed elsewhere: an hour.
const STALL_MEMORY_MS: u64 = 60 * 60 * 1_000;

/// For how long a proven stall counts against its worker. That covers a lost proposal.
const PROVEN_STALL_MS: u64 = 10_000;

/// A longer time between two heartbeats means that the worker was away. An idle worker of a large
/// cluster sends one every ten seconds.
const HEARTBEAT_GAP_MAX_MS: u64 = 11_000;

/// What one heartbeat says about its worker.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Checks {
    /// Why it cannot write to its directory.
    pub disk_problem: Option<String>,
    /// Threads that do not stop.
    pub threads_stuck: u32,
    /// For how many milliseconds its calls of each peer have failed; 0 if they are answered.
    pub peers: Vec<(WorkerEpoch, u64)>,
    /// Its running attempts.
    pub attempts: Vec<(AttemptId, Stillness)>,
    /// The attempts that are granted to it, and that it does not hold.
    pub undelivered: Vec<AttemptId>,
    /// The attempts whose last call to the leader has failed.
    pub missing_leader: Vec<AttemptId>,
}

/// What the leader remembers about one epoch of a worker.
#[derive(Debug)]
struct Seen {
    epoch: Epoch,
    checks: Checks,
    heard_ms: u64,
    /// Since when its heartbeats have come without a gap.
    steady_since_ms: u64,
    proven_stall: Option<ProvenStall>,
    /// When there last was evidence against it, or this leader first heard it.
    bad_ms: u64,
    /// When it last became unhealthy.
    excluded_ms: Option<u64>,
    /// How often it had been shortly before that.
    relapses: u32,
    trial: Option<Trial>,
    transits: Transits,
    /// True if its last grave evidence has made it only impaired.
    was_spared: bool,
}

/// The last stall that was proven against a worker.
#[derive(Debug)]
struct ProvenStall {
    /// When the leader first judged by it.
    judged_ms: Option<u64>,
    reason: String,
}

#[derive(Debug)]
struct Trial {
    /// Since when the worker has been running an attempt.
    since_ms: u64,
    has_succeeded: bool,
}

impl Trial {
    fn new(since_ms: u64) -> Self {
        Self {
            since_ms,
            has_succeeded: false,
        }
    }
}

/// An attempt that has stalled, and whose task has not succeeded yet.
#[derive(Debug, Clone, Copy)]
struct Stall {
    worker: WorkerEpoch,
    still_ms: u64,
    seen_ms: u64,
}

/// Evidence against a worker.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Finding {
    cause: HealthCause,
    reason: String,
}

impl Finding {
    fn with_status(self, status: HealthStatus, now_ms: u64) -> Health {
        Health {
            status,
            cause: self.cause,
            reason: self.reason,
            since_ms: now_ms,
        }
    }
}

/// A leader's evidence about all workers.
#[derive(Debug)]
pub struct Watch {
    /// Divides all times. It is 1 except in tests.
    speed: u64,
    workers: BTreeMap<WorkerId, Seen>,
    stalls: BTreeMap<AttemptId, Stall>,
    still: Arc<StillAttempts>,
    readers: Arc<LastReaders>,
}

impl Watch {
    /// Begins without evidence. All times are divided by `speed`.
    #[must_use]
    pub fn new(speed: u64) -> Self {
        Self {
            speed: speed.max(1),
            workers: BTreeMap::new(),
            stalls: BTreeMap::new(),
            still: Arc::default(),
            readers: Arc::default(),
        }
    }

    /// Returns the attempts that made no progress at the last call of [`Self::judge`].
    #[must_use]
    pub fn still(&self) -> Arc<StillAttempts> {
        Arc::clone(&self.still)
    }

    /// Returns which worker has read each place lately.
    #[must_use]
    pub fn readers(&self) -> Arc<LastReaders> {
        Arc::clone(&self.readers)
    }

    /// Records a heartbeat.
    pub fn note_heartbeat(&mut self, worker: WorkerEpoch, checks: Checks, age_ms: u64) {
        let first = || Seen {
            epoch: worker.epoch,
            checks: Checks::default(),
            heard_ms: age_ms,
            steady_since_ms: age_ms,
            proven_stall: None,
            bad_ms: age_ms,
            excluded_ms: None,
            relapses: 0,
            trial: None,
            transits: Transits::default(),
            was_spared: false,
        };
        let seen = self.workers.entry(worker.worker).or_insert_with(first);
        if seen.epoch != worker.epoch {
            *seen = first();
        }
        if age_ms.saturating_sub(seen.heard_ms) > HEARTBEAT_GAP_MAX_MS {
            seen.steady_since_ms = age_ms;
        }
        seen.heard_ms = age_ms;

        for &(attempt, stillness) in &checks.attempts {
            let still_ms = stillness.still_ms;
            if stillness.waits_for.is_none() && still_ms >= STALLED_AFTER_MS / self.speed {
                let stall = Stall {
                    worker,
                    still_ms,
                    seen_ms: age_ms,
                };
                self.stalls.insert(attempt, stall);
            } else if self.stalls.remove(&attempt).is_some() {
                // It has gone on by itself, so this task stalls for a reason of its own.
                self.stalls.retain(|other, _| other.task != attempt.task);
            }
        }
        seen.transits.update(&checks, age_ms);
        seen.checks = checks;
    }

    /// Records that the reports or pieces of plans of these attempts have reached the leader.
    pub fn note_arrival(&mut self, worker: WorkerEpoch, attempts: impl Iterator<Item = AttemptId>) {
        if let Some(seen) = self.seen_mut(worker) {
            attempts.for_each(|attempt| seen.transits.note_arrival(attempt));
        }
    }

    /// Records that an attempt was accepted. That ends a trial, and proves the stalls of its task
    /// against their workers, unless this attempt has stalled, too.
    pub fn note_accepted(&mut self, attempt: AttemptId, worker: WorkerEpoch) {
        if let Some(trial) = self.seen_mut(worker).and_then(|seen| seen.trial.as_mut()) {
            trial.has_succeeded = true;
        }
        let stalls = self.take_stalls(attempt.task);
        if stalls.iter().any(|(stalled, _)| *stalled == attempt) {
            return;
        }
        for (stalled, stall) in stalls {
            if stall.worker.worker != worker.worker
                && let Some(seen) = self.seen_mut(stall.worker)
            {
                let (time, winner) = (describe_ms(stall.still_ms), worker.worker);
                let reason = format!(
                    "{stalled} made no progress there for {time}, and its task succeeded on \
                     {winner}"
                );
                seen.proven_stall = Some(ProvenStall {
                    judged_ms: None,
                    reason,
                });
            }
        }
    }

    /// Records that a worker has found the inputs of a job, if this attempt is the first plan.
    pub fn note_plan(&mut self, state: &State, attempt: AttemptId, worker: WorkerId) {
        if attempt.task.kind == TaskKind::Plan
            && attempt.task.round.step == 0
            && let Some(job) = state.job(attempt.job())
            && job.input_bytes > 0
            && self.readers.get(&job.spec) != Some(worker)
        {
            Arc::make_mut(&mut self.readers).note(&job.spec, worker);
        }
    }

    /// Returns the workers whose records should change, with their new ones. `now_ms` is in
    /// milliseconds since 1970.
    pub fn judge(
        &mut self,
        state: &State,
        age_ms: u64,
        now_ms: u64,
    ) -> Vec<(WorkerEpoch, Option<Health>)> {
        self.workers
            .retain(|worker, seen| state.current_epoch(*worker) == Some(seen.epoch));
        self.stalls
            .retain(|_, stall| age_ms < stall.seen_ms + STALL_MEMORY_MS);
        self.still = Arc::new(StillAttempts::new(&self.workers, self.speed));
        if state.level() < Level::V0_6 {
            return Vec::new();
        }

        let links = Links::new(&self.workers, self.speed);
        let unhealthy = |worker: &&Worker| has_status(state, worker.id, HealthStatus::Unhealthy);
        let registered = state.workers().filter(|worker| worker.is_registered());
        let mut round = Judgement {
            state,
            links: &links,
            exclusions_left: (registered.count() / 2)
                .saturating_sub(state.workers().filter(unhealthy).count()),
            speed: self.speed,
            age_ms,
            now_ms,
        };
        let mut changes = Vec::new();
        for (&worker, seen) in &mut self.workers {
            let wanted = round.decide(worker, seen);
            let kind = |health: &Health| (health.status, health.cause);
            if wanted.as_ref().map(kind) != state.health().get(worker).map(kind) {
                let epoch = seen.epoch;
                changes.push((WorkerEpoch { worker, epoch }, wanted));
            }
        }
        changes
    }

    /// Returns the commands for those of the `wanted` recalls that are safe by now. The grants of
    /// the others are [withheld](Self::withheld) until then.
    pub fn recall(
        &mut self,
        state: &State,
        wanted: &BTreeMap<WorkerEpoch, Vec<AttemptId>>,
        term: u64,
        age_ms: u64,
    ) -> Vec<Command> {
        let mut commands = Vec::new();
        for (&worker, seen) in &mut self.workers {
            let epoch = seen.epoch;
            let worker = WorkerEpoch { worker, epoch };
            let wanted = wanted.get(&worker).map_or(&[][..], Vec::as_slice);
            let attempts = seen.transits.recall(state, wanted, age_ms);
            if !attempts.is_empty() {
                commands.push(Command::RecallAttempts {
                    term,
                    worker,
                    attempts,
                });
            }
        }
        commands
    }

    /// Returns the attempts that the leader must not deliver, because it is about to recall them.
    #[must_use]
    pub fn withheld(&self) -> BTreeSet<AttemptId> {
        let workers = self.workers.values();
        workers.flat_map(|seen| seen.transits.withheld()).collect()
    }

    fn seen_mut(&mut self, worker: WorkerEpoch) -> Option<&mut Seen> {
        self.workers
            .get_mut(&worker.worker)
            .filter(|seen| seen.epoch == worker.epoch)
    }

    fn take_stalls(&mut self, task: TaskId) -> Vec<(AttemptId, Stall)> {
        let attempt = |number| AttemptId { task, number };
        self.stalls
            .extract_if(attempt(0)..=attempt(u16::MAX), |_, _| true)
            .collect()
    }
}

/// Returns true if the last verdict on a worker has this status.
fn has_status(state: &State, worker: WorkerId, status: HealthStatus) -> bool {
    let verdict = state.health().get(worker);
    verdict.is_some_and(|health| health.status == status)
}

/// One pass over all workers.
struct Judgement<'a> {
    state: &'a State,
    links: &'a Links,
    /// How many more workers may become unhealthy on the word of others.
    exclusions_left: usize,
    speed: u64,
    age_ms: u64,
    now_ms: u64,
}

impl Judgement<'_> {
    /// Returns the record that a worker should have now.
    fn decide(&mut self, worker: WorkerId, seen: &mut Seen) -> Option<Health> {
        let current = self.state.health().get(worker);
        if !has_status(self.state, worker, HealthStatus::OnTrial) {
            seen.trial = None;
        }
        if let Some(finding) = self.find_grave(worker, seen) {
            seen.bad_ms = self.age_ms;
            return Some(self.exclude(worker, seen, finding));
        }
        let Some(current) = current else {
            return self.find_minor(worker, seen);
        };

        let good_ms = seen.heard_ms.saturating_sub(seen.bad_ms);
        match current.status {
            HealthStatus::Unhealthy if good_ms < (RECOVERY_MS << seen.relapses) / self.speed => {
                Some(current.clone())
            }
            HealthStatus::Unhealthy => {
                seen.trial = Some(Trial::new(self.age_ms));
                Some(Health {
                    status: HealthStatus::OnTrial,
                    since_ms: self.now_ms,
                    ..current.clone()
                })
            }
            HealthStatus::OnTrial if !self.has_passed_trial(seen) => Some(current.clone()),
            // It was spared only because too many are excluded.
            HealthStatus::Impaired
                if (seen.was_spared || current.cause == HealthCause::Stalled)
                    && good_ms < RECOVERY_MS / self.speed =>
            {
                Some(current.clone())
            }
            HealthStatus::OnTrial | HealthStatus::Impaired => self.find_minor(worker, seen),
        }
    }

    /// Returns the evidence for which a worker should get no work.
    fn find_grave(&self, worker: WorkerId, seen: &mut Seen) -> Option<Finding> {
        // A stall also ages while a disk or a link explains it. Otherwise it would count after the
        // repair.
        if let Some(stall) = &mut seen.proven_stall {
            let judged_ms = *stall.judged_ms.get_or_insert(self.age_ms);
            if self.age_ms > judged_ms + PROVEN_STALL_MS / self.speed {
                seen.proven_stall = None;
            }
        }

        if let Some(problem) = &seen.checks.disk_problem {
            return Some(Finding {
                cause: HealthCause::Disk,
                reason: problem.clone(),
            });
        }
        let link_problem = || self.find_overdue_message(worker, seen);
        if let Some(reason) = self.links.isolation(worker).or_else(link_problem) {
            let cause = HealthCause::Unreachable;
            return Some(Finding { cause, reason });
        }
        seen.proven_stall.as_ref().map(|stall| Finding {
            cause: HealthCause::Stalled,
            reason: stall.reason.clone(),
        })
    }

    /// Returns the reason, if a grant or a call of one of a worker's attempts is overdue.
    fn find_overdue_message(&self, worker: WorkerId, seen: &Seen) -> Option<String> {
        let granted = &self.state.worker(worker)?.running;
        let mut overdue = seen.transits.overdue();
        let (attempt, stillness) = overdue.find(|(attempt, _)| granted.contains(attempt))?;
        let time = describe_ms(stillness.still_ms);
        Some(format!(
            "its heartbeats reach the leader, but a message about {attempt} has not got through \
             for {time}"
        ))
    }

    /// Returns the record for evidence that somebody should see, but that excludes nobody.
    fn find_minor(&self, worker: WorkerId, seen: &Seen) -> Option<Health> {
        let overruling = self.state.health().overruled.get(&worker);
        let finding = if let Some(reason) = self.links.broken_link(worker) {
            let cause = HealthCause::Unreachable;
            Finding { cause, reason }
        } else if let Some(overruling) = overruling
            && self.age_ms < overruling.age_ms + OVERRULED_FOR_MS / self.speed
        {
            // Everybody sees this text, so it names no path. The job's remark does.
            let reason = format!(
                "it could not find, read or write what {} could, in {}",
                overruling.witness, overruling.job
            );
            let cause = HealthCause::Overruled;
            Finding { cause, reason }
        } else if let count @ 1.. = seen.checks.threads_stuck {
            Finding {
                cause: HealthCause::StuckThreads,
                reason: format!("{count} of its threads did not stop with their attempts"),
            }
        } else {
            return None;
        };
        Some(finding.with_status(HealthStatus::Impaired, self.now_ms))
    }

    /// Returns the record for a worker with grave evidence against it.
    fn exclude(&mut self, worker: WorkerId, seen: &mut Seen, mut finding: Finding) -> Health {
        if has_status(self.state, worker, HealthStatus::Unhealthy) {
            return finding.with_status(HealthStatus::Unhealthy, self.now_ms);
        }
        seen.was_spared = finding.cause != HealthCause::Disk && self.exclusions_left == 0;
        if seen.was_spared {
            finding.reason.push_str(
                "; it still gets work, because the fault may be elsewhere: more than half of the \
                 workers would be unhealthy",
            );
            return finding.with_status(HealthStatus::Impaired, self.now_ms);
        }

        self.exclusions_left = self.exclusions_left.saturating_sub(1);
        let is_relapse = seen
            .excluded_ms
            .replace(self.age_ms)
            .is_some_and(|at_ms| self.age_ms < at_ms + RELAPSE_MEMORY_MS / self.speed);
        seen.relapses = if is_relapse {
            RELAPSES_MAX.min(seen.relapses + 1)
        } else {
            0
        };
        finding.with_status(HealthStatus::Unhealthy, self.now_ms)
    }

    /// Returns true if the trial task has succeeded. One that takes hours passes when it has made
    /// progress for a while.
    fn has_passed_trial(&self, seen: &mut Seen) -> bool {
        let is_idle = seen.checks.attempts.is_empty();
        let trial = seen.trial.get_or_insert(Trial::new(self.age_ms));
        if is_idle {
            trial.since_ms = self.age_ms;
        }
        let is_moving = |(_, stillness): &(AttemptId, Stillness)| {
            stillness.waits_for.is_some() || stillness.still_ms < STALLED_AFTER_MS / self.speed
        };
        trial.has_succeeded
            || self.age_ms >= trial.since_ms + RECOVERY_MS / self.speed
                && seen.checks.attempts.iter().all(is_moving)
    }
}
