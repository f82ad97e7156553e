//! The room that live workers have left in one run of the scheduler. It only shrinks during a run.
//!
//! There may be ten thousand workers and ten thousand tasks to place. So expensive figures are
//! computed lazily, only for the workers that are considered for a task.

use std::cell::OnceCell;
use std::cmp::Reverse;
use std::collections::BTreeMap;

use vivat_shared::ids::{JobId, TaskId, TaskKind, WorkerId};
use vivat_shared::job::Policy;
use vivat_shared::resources::Resources;

use super::LivenessView;
use super::permission::{Settings, permits_for_job, settings};
use crate::level::Level;
use crate::limits::EARLY_REDUCES_PER_SLOT;
use crate::state::{Job, Lane, Objection, Occasion, Reliance, State, Worker};

/// For each unit of a resource, a worker holds a task that runs and one that waits.
const HELD_PER_UNIT: u64 = 2;

/// A task that needs a worker.
pub(super) struct TaskRequest<'a> {
    pub(super) job: &'a Job,
    pub(super) task: TaskId,
    /// Workers to avoid unless there is no other.
    pub(super) avoided: Vec<WorkerId>,
    pub(super) preferred: Option<WorkerId>,
    /// Maximum number of tasks of this kind that one pull may get; `None` for control tasks.
    pub(super) share: Option<u32>,
    /// Maximum number of tasks of this kind that a worker may hold for each of its slots.
    pub(super) per_slot: u32,
    /// Whether it is a reduce whose maps are not done.
    pub(super) early: bool,
}

/// How well a worker suits a job's next task. The highest rank gets it. A worker's rank only falls
/// during a run, because its room shrinks.
pub(super) type Rank = (u64, u64, Reverse<usize>);

/// A live worker, and the room that it has left.
struct WorkerCapacity<'a> {
    worker: &'a Worker,
    want: u32,
    /// Its disk is full, or it is unhealthy.
    is_last_resort: bool,
    is_on_trial: bool,
    control_free: bool,
    /// Attempts granted before and in this run.
    held: u32,
    /// Index of the first worker with the same settings, which permits the same tasks.
    like: usize,
    /// Reduces granted to it in this run in rounds whose maps are not done.
    early_reduces: u32,
    /// Tasks granted to it in this run, by job and kind, to limit its share of a round.
    placed: BTreeMap<(JobId, TaskKind), u32>,
    /// Computed lazily.
    earlier: OnceCell<Earlier>,
}

/// What was granted to a worker before this run.
struct Earlier {
    tasks: BTreeMap<(JobId, TaskKind), u32>,
    /// Reduces in rounds whose maps are not done.
    early_reduces: u32,
}

impl Earlier {
    fn new(state: &State, worker: &Worker) -> Self {
        let (mut tasks, mut early_reduces) = (BTreeMap::new(), 0);
        for attempt in &worker.running {
            let key = (attempt.job(), attempt.task.kind);
            *tasks.entry(key).or_insert(0) += 1;
            early_reduces += u32::from(state.only_fetches(*attempt));
        }
        Self {
            tasks,
            early_reduces,
        }
    }
}

/// Asks only the log: a worker pulls before a heartbeat tells that its hours have begun.
fn is_on_trial(state: &State, worker: &Worker) -> bool {
    state.reliance().would_run(worker, Occasion::Extra) == Err(Objection::OnTrial)
}

/// Returns how many tasks a worker may get now. One on trial gets one at a time, if others take the
/// rest.
pub(crate) fn trial_tasks_left(state: &State, reliance: Reliance<'_>, worker: &Worker) -> u32 {
    if !is_on_trial(state, worker) || reliance.runners(Occasion::Extra).next().is_none() {
        return u32::MAX;
    }
    // A reduce that only fetches may be waiting for a map that must run here.
    u32::from(worker.running.iter().all(|held| state.only_fetches(*held)))
}

/// The live workers that accept work, in the order of their ids. Each is named by its index.
pub(super) struct Capacities<'a> {
    pub(super) state: &'a State,
    pub(super) liveness: &'a LivenessView,
    workers: Vec<WorkerCapacity<'a>>,
    /// How many workers have a free control slot.
    control_free: usize,
    /// How many workers want tasks.
    wanting: usize,
    /// The workers that got a task in this run, in the order of the grants.
    granted: Vec<usize>,
    usual_score: OnceCell<u64>,
}

impl<'a> Capacities<'a> {
    pub(super) fn open(state: &'a State, liveness: &'a LivenessView) -> Self {
        let mut alike: BTreeMap<Settings<'a>, usize> = BTreeMap::new();
        let mut workers = Vec::new();
        let reliance = liveness.reliance(state);
        for worker in reliance.runners(Occasion::LastResort) {
            let Some(seen) = liveness.get(worker) else {
                continue;
            };
            let like = *alike.entry(settings(worker)).or_insert(workers.len());
            // The state machine would reject a grant beside a slow plan.
            let is_planning = state.level() < Level::V0_4
                && worker
                    .running
                    .iter()
                    .any(|attempt| attempt.task.kind == TaskKind::Plan);
            let tasks_max = trial_tasks_left(state, reliance, worker);
            workers.push(WorkerCapacity {
                worker,
                want: seen.want.min(tasks_max),
                is_last_resort: reliance.would_run(worker, Occasion::Later).is_err(),
                is_on_trial: is_on_trial(state, worker),
                control_free: seen.control_free && !is_planning && tasks_max > 0,
                held: worker.held(),
                like,
                early_reduces: 0,
                placed: BTreeMap::new(),
                earlier: OnceCell::new(),
            });
        }
        Self {
            state,
            liveness,
            control_free: workers.iter().filter(|room| room.control_free).count(),
            wanting: workers.iter().filter(|room| room.want > 0).count(),
            workers,
            granted: Vec::new(),
            usual_score: OnceCell::new(),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.workers.len()
    }

    pub(super) fn worker(&self, at: usize) -> &'a Worker {
        self.workers[at].worker
    }

    /// Returns true if a worker gets only tasks that no other worker can run.
    pub(super) fn is_last_resort(&self, at: usize) -> bool {
        self.workers[at].is_last_resort
    }

    /// Returns the index of a worker, if it is live and accepts work.
    pub(super) fn position(&self, worker: WorkerId) -> Option<usize> {
        let found = self
            .workers
            .binary_search_by_key(&worker, |room| room.worker.id);
        found.ok()
    }

    /// Returns the workers that got a task in this run, in the order of the grants.
    pub(super) fn granted(&self) -> &[usize] {
        &self.granted
    }

    /// Returns true if some worker has room in a lane.
    pub(super) fn have_room(&self, lane: Lane) -> bool {
        match lane {
            Lane::Control => self.control_free > 0,
            Lane::Work => self.wanting > 0,
        }
    }

    /// Returns a predicate for whether a worker's own settings permit a task.
    pub(super) fn permits(&self, job: &Job, task: TaskId) -> impl FnMut(usize) -> bool {
        let mut known = BTreeMap::new();
        move |at| {
            let like = self.workers[at].like;
            let judge = || permits_for_job(self.state, self.workers[like].worker, job, task);
            *known.entry(like).or_insert_with(judge)
        }
    }

    /// Returns true if a worker has room in a lane, whatever the task.
    pub(super) fn has_room(&self, at: usize, lane: Lane) -> bool {
        match lane {
            Lane::Control => self.workers[at].control_free,
            Lane::Work => self.workers[at].want > 0,
        }
    }

    /// Returns true if a worker has room for this task.
    pub(super) fn has_place(&self, at: usize, want: &TaskRequest<'_>) -> bool {
        let (room, level) = (&self.workers[at], self.state.level());
        let Some(share) = want.share else {
            return room.control_free && room.held < room.worker.held_max(level);
        };
        let held_max = match want.task.kind {
            TaskKind::Reduce => room.worker.reduces_held_max(level),
            TaskKind::Plan
            | TaskKind::Map
            | TaskKind::Close
            | TaskKind::Commit
            | TaskKind::Notify => room.worker.held_max(level),
        };
        let key = (want.job.id, want.task.kind);
        let placed = room.placed.get(&key).copied().unwrap_or(0);
        if room.want == 0 || room.held >= held_max || placed >= share {
            return false;
        }
        let earlier = room
            .earlier
            .get_or_init(|| Earlier::new(self.state, room.worker));
        let slots = room.worker.info.slots;
        if want.early {
            return earlier.early_reduces + room.early_reduces < slots * EARLY_REDUCES_PER_SLOT;
        }
        let own = earlier.tasks.get(&key).copied().unwrap_or(0) + placed;
        let own_max = slots.saturating_add(room.worker.prefetch_max(level));
        own < own_max.min(slots.saturating_mul(want.per_slot))
            && self.has_spare(room, earlier, want)
    }

    /// Returns true if the tasks that a worker holds leave some of each resource that this task
    /// needs, or soon will. The task's own size does not count, or small tasks would always come
    /// first. The worker starts it when all is free.
    fn has_spare(
        &self,
        room: &WorkerCapacity<'_>,
        earlier: &Earlier,
        want: &TaskRequest<'_>,
    ) -> bool {
        let wanted = Resources::for_task(&want.job.spec, want.task);
        if wanted.is_empty() {
            return true;
        }
        let held = |name: &str| {
            let tasks = earlier.tasks.iter().chain(&room.placed);
            let amounts = tasks.filter_map(|((job, kind), count)| {
                if kind.is_control() {
                    return None;
                }
                let job = self.state.job(*job)?;
                // Reduces that wait for maps must not keep those maps out (L1).
                if *kind == TaskKind::Reduce && !job.active()?.round().maps.all_completed() {
                    return None;
                }
                let step = job.current_step()?;
                Some(
                    Resources::from_step(step)
                        .get(name)
                        .saturating_mul((*count).into()),
                )
            });
            amounts.fold(0, u64::saturating_add)
        };
        // The same bound holds for all jobs. Otherwise short tasks would keep long ones out.
        let all = Resources::from_labels(&room.worker.info.labels);
        wanted
            .iter()
            .all(|(name, _)| held(name) < all.get(name).saturating_mul(HELD_PER_UNIT))
    }

    /// Reserves room for a task on a worker. The worker must have that room.
    pub(super) fn take_place(&mut self, at: usize, want: &TaskRequest<'_>) {
        let room = &mut self.workers[at];
        let kind = want.task.kind;
        if kind.is_control() {
            room.control_free = false;
            self.control_free -= 1;
        } else {
            room.want -= 1;
            self.wanting -= usize::from(room.want == 0);
            room.early_reduces += u32::from(want.early);
            *room.placed.entry((want.job.id, kind)).or_insert(0) += 1;
        }
        room.held += 1;
        self.granted.push(at);
    }

    /// Returns a worker's rank for a job's next task. Policies under which workers take turns have
    /// no ranks: the first worker comes first.
    pub(super) fn rank(&self, at: usize, policy: Policy) -> Rank {
        let room = &self.workers[at];
        // Otherwise a cluster with spare room would never try it.
        if room.is_on_trial {
            return (u64::MAX, u64::MAX, Reverse(at));
        }
        let (want, held) = (u64::from(room.want), u64::from(room.held));
        let (first, second) = match policy {
            // The workers that hold the data were already tried. Take the worker with the most
            // room, so that no worker gets all tasks of a short round.
            Policy::Locality => (want, u64::MAX - held),
            Policy::Score => {
                let score = match room.worker.throughput.score() {
                    0 => self.usual_score(),
                    known => known,
                };
                (score, want)
            }
            Policy::LeastLoaded => {
                let load = held * 1_000 / u64::from(room.worker.info.slots.max(1));
                (u64::MAX - load, 0)
            }
            Policy::RoundRobin | Policy::Random => (0, 0),
        };
        (first, second, Reverse(at))
    }

    /// Returns the mean of the known scores. A worker without a score is ranked with this mean;
    /// otherwise it would never get the work that earns it a score.
    fn usual_score(&self) -> u64 {
        *self.usual_score.get_or_init(|| {
            let scores = self.workers.iter().map(|it| it.worker.throughput.score());
            let known: Vec<u64> = scores.filter(|score| *score > 0).collect();
            let sum = known.iter().fold(0_u64, |sum, it| sum.saturating_add(*it));
            sum.checked_div(known.len() as u64).unwrap_or(0)
        })
    }
}
