//! Counts the tasks of jobs that wait on their workers, and says what they wait behind.
//!
//! Workers get attempts in advance, and an attempt then waits for a slot. Workers report once a
//! second which attempts run in their slots. A slot that was not reported as busy has probably
//! started an attempt since, so the first runnable attempt is assumed to occupy it.

use std::collections::{BTreeMap, BTreeSet};

use vivat_shared::caller::Caller;
use vivat_shared::ids::{AttemptId, JobId, TaskKind};
use vivat_shared::resources::{CORES, Resources};
use vivat_shared::view::WaitingOnWorkers;

use crate::state::{Job, State, Worker};

/// Maximum number of workers that an explanation names, and of jobs for each of them.
const NAMED_MAX: usize = 5;

/// The granted tasks of a job that wait on workers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct WaitingTasks {
    pub of_current_round: WaitingOnWorkers,
    pub of_early_stages: u32,
}

/// Returns how many granted tasks of these jobs wait on workers. Jobs with no such task are
/// omitted. `running` has every attempt that the workers of these jobs last reported as running,
/// including attempts of other jobs.
#[must_use]
pub fn waiting_on_workers(
    state: &State,
    jobs: &BTreeSet<JobId>,
    running: &BTreeSet<AttemptId>,
) -> BTreeMap<JobId, WaitingTasks> {
    let mut counts: BTreeMap<JobId, WaitingTasks> = BTreeMap::new();
    let is_meant = |attempt: &AttemptId| jobs.contains(&attempt.job());
    let is_current = |attempt: AttemptId| {
        state.job(attempt.job()).map(Job::round_id) == Some(attempt.task.round)
    };
    let workers = state.workers();
    for worker in workers.filter(|worker| worker.running.iter().any(is_meant)) {
        let queue = Queue::new(state, worker, running);
        for attempt in queue
            .ready
            .into_iter()
            .chain(queue.fetching)
            .filter(is_meant)
        {
            let waiting = counts.entry(attempt.job()).or_default();
            match attempt.task.kind {
                TaskKind::Map => waiting.of_current_round.maps += 1,
                TaskKind::Reduce if is_current(attempt) => waiting.of_current_round.reduces += 1,
                TaskKind::Reduce => waiting.of_early_stages += 1,
                TaskKind::Plan | TaskKind::Close | TaskKind::Commit | TaskKind::Notify => {}
            }
        }
    }
    counts
}

/// Why granted attempts of a job have not started.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct QueueExplanation {
    /// Whether some of them wait while other jobs have the slots.
    pub is_behind_others: bool,
    /// A line for each worker on which some wait.
    pub lines: Vec<String>,
}

/// Says what the granted attempts of a job wait behind. Names only jobs that the caller may see.
/// `running` is as for [`waiting_on_workers`].
#[must_use]
pub fn explain_queues(
    state: &State,
    caller: &Caller,
    job: JobId,
    running: &BTreeSet<AttemptId>,
) -> QueueExplanation {
    let is_own = |attempt: &AttemptId| attempt.job() == job;
    let mut explanation = QueueExplanation::default();
    let (mut elsewhere, mut fetching) = (0, 0);
    for worker in state
        .workers()
        .filter(|worker| worker.running.iter().any(is_own))
    {
        let queue = Queue::new(state, worker, running);
        fetching += queue.fetching.into_iter().filter(is_own).count();
        let waiting = queue.ready.into_iter().filter(is_own).count();
        if waiting == 0 {
            continue;
        }

        explanation.is_behind_others |= !queue.started.iter().all(is_own);
        if explanation.lines.len() < NAMED_MAX {
            let ahead = name_jobs(state, caller, job, &queue.started);
            let line = format!(
                "attempts that wait on {}: {waiting}, behind {ahead}",
                worker.id
            );
            explanation.lines.push(line);
        } else {
            elsewhere += waiting;
        }
    }

    if elsewhere > 0 {
        explanation
            .lines
            .push(format!("attempts that wait on other workers: {elsewhere}"));
    }
    if fetching > 0 {
        explanation
            .lines
            .push(format!("reduces that wait for its maps: {fetching}"));
    }
    explanation
}

/// Lists the jobs of these attempts, as far as the caller may know them.
fn name_jobs(state: &State, caller: &Caller, own: JobId, attempts: &[AttemptId]) -> String {
    let mut jobs: BTreeSet<JobId> = attempts.iter().map(AttemptId::job).collect();
    let has_own = jobs.remove(&own);
    let (visible, hidden): (Vec<JobId>, Vec<JobId>) = jobs
        .into_iter()
        .partition(|id| state.job(*id).is_some_and(|job| state.may_see(caller, job)));

    let mut names: Vec<String> = visible
        .iter()
        .take(NAMED_MAX)
        .map(JobId::to_string)
        .collect();
    if visible.len() > NAMED_MAX {
        names.push(format!("{} more", visible.len() - NAMED_MAX));
    }
    if !hidden.is_empty() {
        names.push("work of other owners".to_owned());
    }
    if has_own {
        names.push("its own attempts".to_owned());
    }
    names.join(", ")
}

/// The maps and reduces that a worker holds.
#[derive(Default)]
struct Queue {
    started: Vec<AttemptId>,
    /// They wait for a slot, or for resources.
    ready: Vec<AttemptId>,
    /// Reduces whose maps are not done.
    fetching: Vec<AttemptId>,
}

impl Queue {
    fn new(state: &State, worker: &Worker, running: &BTreeSet<AttemptId>) -> Self {
        let (reported, others): (Vec<AttemptId>, Vec<AttemptId>) = worker
            .running
            .iter()
            .filter(|attempt| !attempt.task.kind.is_control())
            .partition(|attempt| running.contains(attempt));
        let mut free = Resources::from_labels(&worker.info.labels);
        free.set(CORES, worker.info.slots.into());

        let mut queue = Self::default();
        for attempt in reported.into_iter().chain(others) {
            let is_reported = running.contains(&attempt);
            if !is_reported && state.only_fetches(attempt) {
                queue.fetching.push(attempt);
                continue;
            }
            let mut needs = state
                .job(attempt.job())
                .map(|job| Resources::for_task(&job.spec, attempt.task))
                .unwrap_or_default();
            needs.set(CORES, needs.get(CORES).max(1));

            if is_reported || queue.started.is_empty() || free.covers(&needs) {
                free.subtract(&needs);
                queue.started.push(attempt);
            } else {
                // A worker keeps idle slots for an attempt that needs several.
                if needs.get(CORES) > free.get(CORES) {
                    free.set(CORES, 0);
                }
                queue.ready.push(attempt);
            }
        }
        queue
    }
}
