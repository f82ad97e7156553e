//! Counts the tasks of jobs that wait on their workers.
//!
//! Workers get attempts in advance, and an attempt then waits for a slot. Workers report once a
//! second which attempts run in their slots. A slot that was not reported as busy has probably
//! started an attempt since, so the first runnable attempt is assumed to occupy it.

use std::collections::{BTreeMap, BTreeSet};

use vivat_shared::ids::{AttemptId, JobId, TaskKind};
use vivat_shared::view::WaitingOnWorkers;

use crate::state::{State, Worker};

/// Returns how many granted tasks of these jobs wait on workers. Jobs with no such task are
/// omitted. `running` has every attempt that the workers of these jobs last reported as running,
/// including attempts of other jobs.
#[must_use]
pub fn waiting_on_workers(
    state: &State,
    jobs: &BTreeSet<JobId>,
    running: &BTreeSet<AttemptId>,
) -> BTreeMap<JobId, WaitingOnWorkers> {
    let mut counts: BTreeMap<JobId, WaitingOnWorkers> = BTreeMap::new();
    let is_meant = |attempt: &AttemptId| jobs.contains(&attempt.job());
    let workers = state.workers();
    for worker in workers.filter(|worker| worker.running.iter().any(is_meant)) {
        for attempt in queue(state, worker, running).into_iter().filter(is_meant) {
            let waiting = counts.entry(attempt.job()).or_default();
            match attempt.task.kind {
                TaskKind::Map => waiting.maps += 1,
                TaskKind::Reduce => waiting.reduces += 1,
                TaskKind::Plan | TaskKind::Close | TaskKind::Commit | TaskKind::Notify => {}
            }
        }
    }
    counts
}

/// Returns the attempts that a worker holds and does not run.
fn queue(state: &State, worker: &Worker, running: &BTreeSet<AttemptId>) -> Vec<AttemptId> {
    let held = worker.running.iter().copied();
    let tasks = held.filter(|attempt| !attempt.task.kind.is_control());
    let (in_slots, others): (Vec<_>, Vec<_>) = tasks.partition(|it| running.contains(it));
    let free = (worker.info.slots as usize).saturating_sub(in_slots.len());
    let (fetching, ready): (Vec<_>, Vec<_>) =
        others.into_iter().partition(|it| state.only_fetches(*it));
    ready.into_iter().skip(free).chain(fetching).collect()
}
