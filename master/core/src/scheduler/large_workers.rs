//! Finds the workers for a task that has lacked memory or disk. It waits for these, even while
//! smaller ones have room.

use vivat_shared::ids::TaskId;

use super::LivenessView;
use super::candidates::narrow;
use super::permission::suits;
use super::second_opinion::is_doubted;
use crate::state::{Job, Occasion, Shortage, State, Worker, shortage_of};

/// A task no longer waits for a large worker with a fault, if it has left that one this often.
const MOVES_MAX: usize = 2;

/// Returns the workers with more than `bytes` that could take a task, as far as the log knows.
/// `apply` moves a task only if there is one, so the scheduler must choose among them.
pub(crate) fn larger_workers<'s>(
    state: &'s State,
    job: &'s Job,
    task: TaskId,
    kind: Shortage,
    bytes: u64,
) -> impl Iterator<Item = &'s Worker> {
    let table = job.active().and_then(|active| active.table(task));
    let is_given_up = move |worker: &Worker| {
        state.health().get(worker.id).is_some()
            && table.is_some_and(|table| table.moves_from(task.index, worker.id) >= MOVES_MAX)
    };
    state
        .reliance()
        .runners(Occasion::Later)
        .filter(move |worker| {
            worker.size(kind) > bytes && !is_given_up(worker) && suits(state, worker, job, task)
        })
}

/// Returns the workers that have twice as much as was too little, or else the largest. So a few
/// tries reach the largest of many sizes. `None` if the task has lacked nothing, or if no worker is
/// larger.
pub(crate) fn large_enough<'s>(
    state: &'s State,
    liveness: &LivenessView,
    job: &'s Job,
    task: TaskId,
) -> Option<Vec<&'s Worker>> {
    let (kind, lacked_bytes) = shortage_of(state, job, task)?;
    let mut larger = Vec::from_iter(larger_workers(state, job, task, kind, lacked_bytes));
    narrow(&mut larger, |worker| !is_doubted(job, worker.id));
    narrow(&mut larger, |worker| {
        let would_run = liveness.reliance(state).would_run(worker, Occasion::Now);
        would_run.is_ok() && !liveness.still.has_stall(worker.id)
    });
    let largest_bytes = larger.iter().map(|worker| worker.size(kind)).max()?;
    let wanted_bytes = largest_bytes.min(lacked_bytes.saturating_mul(2));
    larger.retain(|worker| worker.size(kind) >= wanted_bytes);
    Some(larger)
}
