//! Chooses who gives a second opinion, and tells a worker whether somebody would.

use vivat_shared::details::GrantTerms;
use vivat_shared::ids::{TaskId, TaskKind, WorkerId};
use vivat_shared::job::StepKind;
use vivat_shared::task_settings::{self, KEEP_GOING, outage_wait_ms};

use super::LivenessView;
use super::large_workers::larger_workers;
use crate::level::Level;
use crate::limits::OPINION_WAIT_MS;
use crate::state::{
    Active, Claim, Job, Objection, Occasion, Shortage, State, Worker, others_to_ask, worker_size,
};

/// Returns the workers on which the next attempt of a task should not run.
pub(crate) fn avoided(active: &Active, task: TaskId) -> Vec<WorkerId> {
    let mut workers: Vec<WorkerId> = active
        .table(task)
        .map_or_else(Vec::new, |table| table.avoided(task.index).collect());
    for opinion in active.opinions.about(task) {
        if !workers.contains(&opinion.worker) {
            workers.push(opinion.worker);
        }
    }
    workers
}

/// Returns true if a worker would give no opinion now, because it asks for no tasks.
pub(super) fn asks_for_no_tasks(state: &State, liveness: &LivenessView, worker: &Worker) -> bool {
    let answer = liveness.reliance(state).would_run(worker, Occasion::Now);
    matches!(answer, Err(Objection::Resting | Objection::Collecting))
}

/// Returns true if a job avoids a worker, because that has missed something which it needs.
#[must_use]
pub fn is_doubted(job: &Job, worker: WorkerId) -> bool {
    job.active()
        .is_some_and(|active| active.opinions.doubted().any(|doubted| doubted == worker))
}

/// Returns what the masters would do if a worker could not go on with a task. Plans and the tasks
/// of steps per input need to know, because they have a way to go on in spite of what they miss.
pub(crate) fn grant_terms(
    state: &State,
    job: &Job,
    task: TaskId,
    worker: WorkerId,
) -> Option<GrantTerms> {
    let active = job.active()?;
    let step = job.current_step()?;
    let opinions = &active.opinions;
    let is_store_away = active.store_wait.is_some();
    let is_plan = task.kind == TaskKind::Plan;
    let runs_inputs = task.kind == TaskKind::Reduce && step.kind() == StepKind::PerInput;
    if state.level() < Level::V0_6 || !(is_plan || runs_inputs || is_store_away) {
        return None;
    }

    let earlier = opinions.about(task);
    let mut others = others_to_ask(state, job, worker);
    let has_other = if is_plan || earlier.is_empty() {
        others.next().is_some()
    } else {
        // The planner has seen the files, so it has the last word.
        others.any(|other| Some(other.id) == opinions.planner)
    };
    let subjects = |claims: &[Claim]| {
        earlier
            .iter()
            .filter(|opinion| claims.contains(&opinion.claim) && opinion.worker != worker)
            .flat_map(|opinion| opinion.subjects.iter().cloned())
            .collect()
    };
    let known_failed = match opinions.unasked_planner(task) {
        Some(_) => Vec::new(),
        None => subjects(&[Claim::Missing, Claim::Unusable]),
    };
    // A lost worker counts, too: it may be the only one that has the mount.
    let could_look = |other: &Worker| {
        other.id != worker
            && other.can_read_for(job)
            && (!other.is_registered() || other.has_secrets_for(job))
            && !state.stopped.contains(&other.id)
            && !opinions.overruled.contains(&other.id)
    };
    // If this worker has the task for the second time, the scheduler has asked none of the others.
    let asks_others = has_other && opinions.has_room_for(task, worker);
    Some(GrantTerms {
        asks_others,
        known_absent: subjects(&[Claim::Absent]),
        known_failed,
        waits_for_stores: outage_wait_ms(step) > 0,
        is_store_away,
        wrongly_absent: if is_plan {
            state.health().missed_by(worker, state.age_ms())
        } else {
            Vec::new()
        },
        lacks_witness: is_plan && !asks_others && state.workers().any(could_look),
        has_larger_worker: task_settings::has(step, KEEP_GOING)
            && has_more_command_memory(state, job, task, worker),
    })
}

/// Returns true if a task would move, because another worker allows its commands more memory.
fn has_more_command_memory(state: &State, job: &Job, task: TaskId, worker: WorkerId) -> bool {
    let kind = Shortage::CommandMemory;
    let own_bytes = worker_size(state, worker, kind);
    let mut larger = larger_workers(state, job, task, kind, own_bytes);
    state.level() >= Level::V0_8 && larger.next().is_some()
}

/// How little a worker's opinion is worth. The fields are in the order of their weight.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Drawbacks {
    /// The worker takes no work at this hour, or all its attempts stall and the wait is over.
    is_away: bool,
    /// The worker was asked already. If all were, the one that has seen most does the task.
    own_opinion: Option<Shortfall>,
    is_not_planner: bool,
    /// Something else is known to be wrong with the worker.
    is_impaired: bool,
    is_not_last_reader: bool,
    /// The worker may share the mounts of one that was asked.
    is_on_asked_host: bool,
}

/// How much a worker has missed, by its own opinion.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Shortfall {
    /// Another worker has seen something there.
    is_contradicted: bool,
    has_failed: bool,
    subjects: usize,
}

/// Returns true if a task has waited long enough for a second opinion.
fn is_overdue(state: &State, active: &Active, task: TaskId) -> bool {
    let last = active.opinions.about(task).last();
    last.is_some_and(|opinion| state.age_ms() > opinion.age_ms + OPINION_WAIT_MS)
}

/// Returns true if a task waits for a second opinion, and may go on waiting.
pub(super) fn awaits_opinion(state: &State, active: &Active, task: TaskId) -> bool {
    !active.opinions.about(task).is_empty() && !is_overdue(state, active, task)
}

/// Returns true if some task of a job has waited long enough for a second opinion.
pub(super) fn has_overdue_opinion(state: &State, active: &Active) -> bool {
    let mut tasks = active.opinions.tasks();
    tasks.any(|task| is_overdue(state, active, task))
}

/// Returns those of the `workers` whose opinion is worth most. `None` if a task waits for none.
pub(crate) fn best_witnesses<'w>(
    state: &State,
    liveness: &LivenessView,
    job: &Job,
    task: TaskId,
    workers: impl Iterator<Item = &'w Worker>,
) -> Option<Vec<&'w Worker>> {
    let question = Question::new(state, liveness, job, task)?;
    let mut best: Vec<&Worker> = workers.collect();
    let least = best.iter().map(|worker| question.drawbacks(worker)).min()?;
    best.retain(|worker| question.drawbacks(worker) == least);
    Some(best)
}

/// A task that waits for a second opinion.
struct Question<'a> {
    state: &'a State,
    liveness: &'a LivenessView,
    active: &'a Active,
    task: TaskId,
    last_reader: Option<WorkerId>,
    /// The task has waited for long enough.
    is_overdue: bool,
}

impl<'a> Question<'a> {
    /// Returns `None` if the task has no open opinion, or has waited too long for the best worker.
    fn new(
        state: &'a State,
        liveness: &'a LivenessView,
        job: &'a Job,
        task: TaskId,
    ) -> Option<Self> {
        let active = job.active()?;
        let is_overdue = is_overdue(state, active, task);
        if active.opinions.about(task).is_empty() || (task.kind.is_control() && is_overdue) {
            return None;
        }
        Some(Self {
            state,
            liveness,
            active,
            task,
            last_reader: liveness.readers.get(&job.spec),
            is_overdue,
        })
    }

    fn drawbacks(&self, worker: &Worker) -> Drawbacks {
        let opinions = &self.active.opinions;
        let mut asked = opinions
            .about(self.task)
            .iter()
            .filter_map(|opinion| self.state.worker(opinion.worker));
        Drawbacks {
            is_away: asks_for_no_tasks(self.state, self.liveness, worker)
                || (self.is_overdue && self.liveness.still.is_blocked(worker.id)),
            own_opinion: opinions
                .given_by(self.task, worker.id)
                .map(|own| Shortfall {
                    is_contradicted: opinions
                        .about(self.task)
                        .iter()
                        .any(|other| own.is_contradicted_by(other)),
                    has_failed: own.claim != Claim::Absent,
                    subjects: own.subjects.len(),
                }),
            is_not_planner: self.task.kind == TaskKind::Plan || opinions.planner != Some(worker.id),
            is_impaired: self.state.health().get(worker.id).is_some(),
            is_not_last_reader: self.last_reader != Some(worker.id),
            is_on_asked_host: asked.any(|asked| asked.info.host == worker.info.host),
        }
    }
}
