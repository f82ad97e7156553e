//! Finds other workers for attempts that have stalled, and for those of unhealthy workers.
//!
//! A stalled attempt gets a backup if it may have one. Then a false alarm costs nothing, because
//! the first attempt goes on. A commit and a command with side effects may not. Their worker is
//! asked to abandon them, and does that only if they have not passed the point of no return.
//!
//! No worker with a stalled attempt gets another one's task. So if a shared mount hangs for
//! everybody, the tasks stay where they are. But perhaps only one process has stopped. So a task
//! that no other worker can take begins again on its own one, after waits that double.
//!
//! An attempt whose messages do not get through is recalled, because its worker cannot give it up.
//!
//! A task that stalls during a second opinion returns to the first worker after `OPINION_WAIT_MS`,
//! if there is no third one. So does a task that waits for a worker whose attempts all stall. A
//! worker that the job has overruled gets one more try at each task that has moved three times.

use std::collections::{BTreeMap, BTreeSet};

use vivat_shared::health::{Stillness, Wait};
use vivat_shared::ids::{AttemptId, TaskId, TaskKind, WorkerEpoch, WorkerId};

use super::LivenessView;
use super::capacity::trial_tasks_left;
use super::large_workers::large_enough;
use super::permission::suits;
use super::second_opinion::{avoided, awaits_opinion};
use crate::command::Grant;
use crate::level::Level;
use crate::limits::QUICK_MOVES;
use crate::state::running_limit::GrantBudget;
use crate::state::{Job, Objection, Occasion, Running, State, TaskTable, Worker, shortage_of};

/// Stalled attempts that one run looks at. Each costs a search among all workers.
const STALLS_MAX: usize = 256;

/// What the leader should do about attempts that do not get on.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Rescues {
    /// Second attempts.
    pub backups: Vec<Grant>,
    /// The attempts that each worker should abandon.
    pub abandon: BTreeMap<WorkerEpoch, Vec<AttemptId>>,
    /// The attempts to take from each worker, for [`crate::health::Watch::recall`].
    pub recall: BTreeMap<WorkerEpoch, Vec<AttemptId>>,
}

/// Chooses backups, and attempts to abandon. A backup needs no free slot: on a busy cluster it
/// would never get one.
#[must_use]
pub fn rescues(state: &State, liveness: &LivenessView) -> Rescues {
    if state.level() < Level::V0_6 {
        return Rescues::default();
    }
    let still = &liveness.still;
    let mut run = RescueRun {
        state,
        liveness,
        budget: GrantBudget::new(state),
        rescues: Rescues::default(),
    };

    for worker in state.reliance().unhealthy() {
        run.empty(worker);
    }
    for (attempt, worker) in readers_to_ask_back(state) {
        run.abandon(attempt, worker);
    }
    let mut searches = 0;
    for (attempt, worker, stillness) in still.stalled() {
        searches += usize::from(run.rescue(attempt, worker, stillness).is_some());
        if searches == STALLS_MAX {
            break;
        }
    }
    run.rescues
}

/// Returns true if [`rescues`] may find something although all attempts make progress.
#[must_use]
pub fn may_need_rescues(state: &State) -> bool {
    state.health().iter().next().is_some() || readers_to_ask_back(state).next().is_some()
}

/// Returns the reduces that cannot reach an undamaged segment, and that `JudgeSegment` has not
/// revoked. Only their workers know whether they have got it since, and have begun a command.
fn readers_to_ask_back(state: &State) -> impl Iterator<Item = (AttemptId, WorkerEpoch)> {
    let jobs = state.active.iter().filter_map(|job| state.job(*job));
    let rounds = jobs
        .filter(|job| job.spec.attempts_max == 1)
        .filter_map(|job| Some(job.active()?.round()));
    rounds.flat_map(|round| {
        let suspicions = round.suspicions.values();
        let readers = suspicions
            .filter(|suspicion| suspicion.moves_readers())
            .flat_map(|suspicion| &suspicion.readers);
        readers.filter_map(move |(&index, &number)| {
            let mut live = round.reduces.live(index).iter();
            let worker = live.find(|live| live.number == number)?.worker;
            let task = TaskId {
                round: round.id,
                kind: TaskKind::Reduce,
                index,
            };
            Some((AttemptId { task, number }, worker))
        })
    })
}

/// Returns true if an attempt has not begun, and may wait for the slot of a stalled one.
fn is_queued_behind_stall(
    liveness: &LivenessView,
    attempt: AttemptId,
    worker: WorkerEpoch,
) -> bool {
    !liveness.attempts.contains_key(&attempt) && liveness.still.has_stall(worker.worker)
}

/// Returns true if an attempt has stalled, or shows the first signs of it on a worker where its
/// task has stalled before. So a restart does not hide the fault.
pub(crate) fn has_stalled(
    liveness: &LivenessView,
    table: &TaskTable,
    attempt: AttemptId,
    worker: WorkerEpoch,
) -> bool {
    let has_stalled_before = table.moves_from(attempt.task.index, worker.worker) > 0;
    liveness.still.is_stalled(attempt) || (liveness.still.is_still(attempt) && has_stalled_before)
}

/// Returns true if a stalled attempt may be given up, when its task was moved so often.
fn is_due_to_move(liveness: &LivenessView, moves: usize, stillness: Stillness) -> bool {
    has_waited(liveness, (moves + 1).saturating_sub(QUICK_MOVES), stillness)
}

/// Returns true if an attempt may be given up, when the time of a stall is doubled so often.
fn has_waited(liveness: &LivenessView, doublings: usize, stillness: Stillness) -> bool {
    let doublings = u32::try_from(doublings).unwrap_or(u32::MAX);
    let stalled_after_ms = liveness.still.stalled_after_ms();
    let wait_ms = stalled_after_ms.saturating_mul(2_u64.saturating_pow(doublings));
    !stillness.is_past_recall && stillness.still_ms >= wait_ms
}

/// Returns the workers on which a task stands still that another worker could take over, and those
/// that this task has left before. All its attempts have stalled, so none has taken it over yet.
pub(crate) fn holding_up(state: &State, liveness: &LivenessView) -> BTreeSet<WorkerId> {
    let still = &liveness.still;
    let mut workers = BTreeSet::new();
    for (attempt, worker, stillness) in still.stalled() {
        let task = attempt.task;
        let active = state.check_live(attempt, worker).ok();
        let Some(table) = active.and_then(|active| active.table(task)) else {
            continue;
        };
        let stands_still = |live: &Running| {
            let number = live.number;
            let attempt = AttemptId { task, number };
            has_stalled(liveness, table, attempt, live.worker)
                || is_queued_behind_stall(liveness, attempt, live.worker)
        };
        if stillness.blames_worker()
            && is_due_to_move(liveness, table.moves(task.index), stillness)
            && table.live(task.index).iter().all(stands_still)
        {
            workers.insert(worker.worker);
            workers.extend(table.moved_from(task.index));
        }
    }
    workers
}

struct RescueRun<'a> {
    state: &'a State,
    liveness: &'a LivenessView,
    budget: GrantBudget<'a>,
    rescues: Rescues,
}

impl<'a> RescueRun<'a> {
    /// Asks an unhealthy worker for the attempts that others can run. One that still makes progress
    /// stays, unless nobody could fetch its result. A silent command may wait for the failed disk,
    /// which has its folder. The worker keeps it if it has side effects.
    fn empty(&mut self, worker: &Worker) {
        let readable = self.state.reliance().is_readable(worker.id);
        let is_cut_off = readable == Err(Objection::CutOff);
        let (still, has_bad_disk) = (&self.liveness.still, readable == Err(Objection::BadDisk));
        let mut has_others = BTreeMap::new();
        for &attempt in &worker.running {
            let is_stuck = !self.liveness.attempts.contains_key(&attempt)
                || still.is_still(attempt)
                || still.is_in_transit(attempt)
                || (has_bad_disk && still.has_silent_command(attempt));
            let Some(job) = self.state.job(attempt.job()) else {
                continue;
            };
            let has_other = *has_others
                .entry((job.id, attempt.task.kind))
                .or_insert_with(|| self.others(job, attempt.task, worker.id).next().is_some());
            if has_other && (is_stuck || is_cut_off) {
                self.abandon(attempt, worker.current());
            }
        }
    }

    /// Looks for another worker for a stalled attempt. Returns `None` if it needs none.
    fn rescue(
        &mut self,
        attempt: AttemptId,
        worker: WorkerEpoch,
        stillness: Stillness,
    ) -> Option<()> {
        let task = attempt.task;
        let job = self.state.job(attempt.job())?;
        // A notification has its own pauses and its own end.
        if self.state.is_telling(attempt, worker) && stillness.waits_for == Some(Wait::Link) {
            self.abandon(attempt, worker);
        }
        let active = self.state.check_live(attempt, worker).ok()?;
        let table = active.table(task)?;
        let may_back_up = may_have_backups(job, task)
            && self.budget.backups_left(job, task.kind) > 0
            && active.store_wait.is_none();
        match stillness.waits_for {
            None | Some(Wait::Link) => {}
            // Other silent commands are compared with their siblings, as stragglers.
            Some(Wait::Command) if may_back_up && table.len() == 1 => {}
            Some(Wait::Command | Wait::Store | Wait::Worker | Wait::Leader) => return None,
        }

        let other = self.best_other(job, task, worker.worker);
        let may_move =
            other.is_some() && is_due_to_move(self.liveness, table.moves(task.index), stillness);
        let may_restart = other.is_none() && self.may_restart(job, attempt, worker, stillness);
        let beside = table.beside(task.index, attempt.number);
        if stillness.waits_for == Some(Wait::Link) {
            if may_move || beside.is_some() {
                self.abandon(attempt, worker);
            }
        } else if let Some(beside) = beside {
            let number = beside.number;
            let second = AttemptId { task, number };
            let is_queued = is_queued_behind_stall(self.liveness, second, beside.worker);
            let is_younger_stall = second < attempt && self.liveness.still.is_stalled(second);
            if is_younger_stall && (may_move || may_restart) {
                // If both have stalled, the younger one makes room for a third.
                self.abandon(attempt, worker);
            } else if is_queued && other.is_some() {
                self.abandon(second, beside.worker);
            } else if is_queued && may_restart {
                self.abandon(attempt, worker);
            }
        } else if may_back_up
            && table.lone_holder(task.index).is_some()
            && let Some(target) =
                other.or_else(|| self.own_worker(job, task, worker.worker, stillness))
        {
            self.budget.spend(job, task.kind);
            self.rescues.backups.push(Grant {
                task,
                worker: target.current(),
                backup: true,
            });
        } else if stillness.waits_for.is_none() && (may_move || may_restart) {
            self.abandon(attempt, worker);
        }
        Some(())
    }

    /// Returns the worker that should take a task over from `holder`, if one can now.
    fn best_other(&self, job: &'a Job, task: TaskId, holder: WorkerId) -> Option<&'a Worker> {
        let active = job.active()?;
        let table = active.table(task)?;
        // A worker on which the task has failed is better than none. One that lacks what the task
        // needs gets it only when the wait for a second opinion is over.
        let is_asked = awaits_opinion(self.state, active, task);
        let failed_on = avoided(active, task);
        let can_help = |other: &&Worker| {
            (!is_asked || active.opinions.given_by(task, other.id).is_none())
                && !self.liveness.still.has_stall(other.id)
                && self.has_room(other, task)
        };
        let others = self.others(job, task, holder).filter(can_help);
        others.min_by_key(|other| {
            let has_missed = active.opinions.given_by(task, other.id).is_some();
            // An opinion counts as a move, too.
            let moves = table.moves_from(task.index, other.id);
            let stalls = moves.saturating_sub(usize::from(has_missed));
            let load = other.held() * 100 / other.info.slots.max(1);
            (stalls, has_missed, failed_on.contains(&other.id), load)
        })
    }

    /// Returns true if a stalled attempt should make room for a new one on its own worker, because
    /// no other worker is free of stalls.
    fn may_restart(
        &self,
        job: &'a Job,
        attempt: AttemptId,
        worker: WorkerEpoch,
        stillness: Stillness,
    ) -> bool {
        let task = attempt.task;
        let Some(table) = job.active().and_then(|active| active.table(task)) else {
            return false;
        };
        let others: Vec<&Worker> = self.others(job, task, worker.worker).collect();
        // A second attempt needs time to begin, and other workers to recover.
        let has_prospect = !others.is_empty() || table.live(task.index).len() > 1;
        let restarts = table.moves_from(task.index, worker.worker);
        stillness.waits_for.is_none()
            && task.kind != TaskKind::Commit
            && others
                .iter()
                .all(|other| self.liveness.still.has_stall(other.id))
            && has_waited(
                self.liveness,
                restarts + usize::from(has_prospect),
                stillness,
            )
    }

    /// Returns the workers that could take a task over from `holder`.
    fn others(
        &self,
        job: &'a Job,
        task: TaskId,
        holder: WorkerId,
    ) -> impl Iterator<Item = &'a Worker> + use<'a> {
        let (state, liveness) = (self.state, self.liveness);
        // A worker that was too small gets one more try, which may lead to a leaner plan.
        let table = job.active().and_then(|active| active.table(task));
        let needs_large = table.is_some_and(|table| table.shortages(task.index).count() > 1)
            && large_enough(state, liveness, job, task).is_some();
        let shortage = shortage_of(state, job, task);
        let runners = liveness.reliance(state).runners(Occasion::Now);
        runners.filter(move |other| {
            other.id != holder
                && liveness.get(other).is_some()
                && suits(state, other, job, task)
                && !(needs_large && shortage.is_some_and(|(kind, bytes)| other.size(kind) <= bytes))
        })
    }

    /// Returns the attempt's own worker, if there is no other. Perhaps only one of its processes
    /// has stopped.
    fn own_worker(
        &self,
        job: &'a Job,
        task: TaskId,
        holder: WorkerId,
        stillness: Stillness,
    ) -> Option<&'a Worker> {
        if stillness.waits_for.is_some() || self.others(job, task, holder).next().is_some() {
            return None;
        }
        let own = self.state.worker(holder)?;
        (self.state.reliance().takes_work(own) && self.has_room(own, task)).then_some(own)
    }

    /// Returns true if a worker may hold this task, too. One run gives it one backup.
    fn has_room(&self, worker: &Worker, task: TaskId) -> bool {
        let mut backups = self.rescues.backups.iter();
        let is_in_control =
            |held: &AttemptId| held.task.kind.is_control() && held.task.kind != TaskKind::Plan;
        worker.held() < worker.reduces_held_max(self.state.level())
            && trial_tasks_left(self.state, self.liveness.reliance(self.state), worker) > 0
            && !backups.any(|backup| backup.worker.worker == worker.id)
            && !(task.kind.is_control() && worker.running.iter().any(is_in_control))
    }

    fn abandon(&mut self, attempt: AttemptId, worker: WorkerEpoch) {
        let is_in_transit = self.liveness.still.is_in_transit(attempt);
        let orders = if is_in_transit && self.state.level() >= Level::V0_8 {
            &mut self.rescues.recall
        } else {
            &mut self.rescues.abandon
        };
        let attempts = orders.entry(worker).or_default();
        if !attempts.contains(&attempt) {
            attempts.push(attempt);
        }
    }
}

/// Returns true if two attempts of a task do no harm.
fn may_have_backups(job: &Job, task: TaskId) -> bool {
    match task.kind {
        TaskKind::Plan | TaskKind::Close => true,
        TaskKind::Map | TaskKind::Reduce => job.spec.speculation,
        TaskKind::Commit | TaskKind::Notify => false,
    }
}
