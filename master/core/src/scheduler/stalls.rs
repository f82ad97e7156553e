//! Finds other workers for attempts that have stalled, and for those of unhealthy workers.
//!
//! A stalled attempt gets a backup if it may have one. Then a false alarm costs nothing, because
//! the first attempt goes on. A commit and a command with side effects may not. Their worker is
//! asked to abandon them, and does that only if they have not passed the point of no return.
//!
//! No worker with a stalled attempt gets another one's task. So if a shared mount hangs for
//! everybody, the tasks stay where they are.
//!
//! A task that stalls during a second opinion returns to the first worker after `OPINION_WAIT_MS`,
//! if there is no third one. So does a task that waits for a worker whose attempts all stall. A
//! worker that the job has overruled gets one more try at each task that has moved three times.

use std::collections::{BTreeMap, BTreeSet};

use vivat_shared::health::{Stillness, Wait};
use vivat_shared::ids::{AttemptId, TaskId, TaskKind, WorkerEpoch, WorkerId};

use super::LivenessView;
use super::permission::suits;
use super::second_opinion::{avoided, awaits_opinion};
use crate::command::Grant;
use crate::level::Level;
use crate::limits::QUICK_MOVES;
use crate::state::running_limit::GrantBudget;
use crate::state::{Job, Objection, Occasion, Running, State, Worker};

/// Stalled attempts that one run looks at. Each costs a search among all workers.
const STALLS_MAX: usize = 256;

/// What the leader should do about attempts that do not get on.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Rescues {
    /// Second attempts.
    pub backups: Vec<Grant>,
    /// The attempts that each worker should abandon.
    pub abandon: BTreeMap<WorkerEpoch, Vec<AttemptId>>,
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

/// Returns true if a stalled attempt may be given up, when its task was moved so often.
fn is_due_to_move(liveness: &LivenessView, moves: usize, stillness: Stillness) -> bool {
    let doublings = u32::try_from((moves + 1).saturating_sub(QUICK_MOVES)).unwrap_or(u32::MAX);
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
            still.is_stalled(attempt) || is_queued_behind_stall(liveness, attempt, live.worker)
        };
        if stillness.waits_for.is_none()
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
        let active = self.state.check_live(attempt, worker).ok()?;
        let table = active.table(task)?;
        let may_back_up = may_back_up(&self.budget, job, task) && active.store_wait.is_none();
        match stillness.waits_for {
            None => {}
            // Other silent commands are compared with their siblings, as stragglers.
            Some(Wait::Command) if may_back_up && table.len() == 1 => {}
            Some(_) => return None,
        }

        // A worker on which the task has failed is better than none. One that lacks what the task
        // needs gets it only when the wait for a second opinion is over.
        let is_asked = awaits_opinion(self.state, active, task);
        let failed_on = avoided(active, task);
        let can_help = |other: &&Worker| {
            (!is_asked || active.opinions.given_by(task, other.id).is_none())
                && !self.liveness.still.has_stall(other.id)
                && self.has_room(other, task)
        };
        let others = self.others(job, task, worker.worker).filter(can_help);
        let other = others.min_by_key(|other| {
            let has_missed = active.opinions.given_by(task, other.id).is_some();
            // An opinion counts as a move, too.
            let moves = table
                .moved_from(task.index)
                .filter(|from| *from == other.id);
            let stalls = moves.count().saturating_sub(usize::from(has_missed));
            let load = other.held() * 100 / other.info.slots.max(1);
            (stalls, has_missed, failed_on.contains(&other.id), load)
        });
        let may_move =
            other.is_some() && is_due_to_move(self.liveness, table.moves(task.index), stillness);

        if let Some(beside) = table.beside(task.index, attempt.number) {
            // If both have stalled, the younger one makes room for a third. So does one that cannot
            // begin.
            let first = AttemptId {
                task,
                number: beside.number,
            };
            if may_move && first < attempt && self.liveness.still.is_stalled(first) {
                self.abandon(attempt, worker);
            } else if other.is_some() && is_queued_behind_stall(self.liveness, first, beside.worker)
            {
                self.abandon(first, beside.worker);
            }
        } else if !may_back_up {
            if may_move {
                self.abandon(attempt, worker);
            }
        } else if table.lone_holder(task.index).is_some() {
            let target = other.or_else(|| self.own_worker(job, task, worker.worker, stillness));
            if let Some(target) = target {
                self.budget.spend(job, task.kind);
                self.rescues.backups.push(Grant {
                    task,
                    worker: target.current(),
                    backup: true,
                });
            }
        }
        Some(())
    }

    /// Returns the workers that could take a task over from `holder`.
    fn others(
        &self,
        job: &'a Job,
        task: TaskId,
        holder: WorkerId,
    ) -> impl Iterator<Item = &'a Worker> + use<'a> {
        let (state, liveness) = (self.state, self.liveness);
        let runners = liveness.reliance(state).runners(Occasion::Now);
        runners.filter(move |other| {
            other.id != holder && liveness.get(other).is_some() && suits(state, other, job, task)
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

    /// Returns true if `apply` would let a worker hold this task. One run gives it one backup.
    fn has_room(&self, worker: &Worker, task: TaskId) -> bool {
        let mut backups = self.rescues.backups.iter();
        let is_in_control =
            |held: &AttemptId| held.task.kind.is_control() && held.task.kind != TaskKind::Plan;
        worker.held() < worker.reduces_held_max(self.state.level())
            && !backups.any(|backup| backup.worker.worker == worker.id)
            && !(task.kind.is_control() && worker.running.iter().any(is_in_control))
    }

    fn abandon(&mut self, attempt: AttemptId, worker: WorkerEpoch) {
        let attempts = self.rescues.abandon.entry(worker).or_default();
        if !attempts.contains(&attempt) {
            attempts.push(attempt);
        }
    }
}

fn may_back_up(budget: &GrantBudget<'_>, job: &Job, task: TaskId) -> bool {
    match task.kind {
        TaskKind::Plan | TaskKind::Close => true,
        TaskKind::Map | TaskKind::Reduce => {
            job.spec.speculation && budget.backups_left(job, task.kind) > 0
        }
        TaskKind::Commit | TaskKind::Notify => false,
    }
}
