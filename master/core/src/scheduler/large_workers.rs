//! Finds the workers for a task that has lacked memory or disk. It waits for these, even while
//! smaller ones have room.

use vivat_shared::ids::TaskId;

use super::LivenessView;
use super::candidates::narrow;
use super::second_opinion::{asks_for_no_tasks, is_doubted};
use crate::state::{Job, State, Worker};

/// Returns those of the `workers` that have twice as much as was too little, or else the largest.
/// So a few tries reach the largest of many sizes. `None` if the task has lacked nothing, or if no
/// worker is larger.
pub(crate) fn large_enough<'w>(
    state: &State,
    liveness: &LivenessView,
    job: &Job,
    task: TaskId,
    workers: impl Iterator<Item = &'w Worker>,
) -> Option<Vec<&'w Worker>> {
    let (kind, lacked_bytes) = state.shortage_of(job, task)?;
    let mut larger: Vec<&Worker> = workers
        .filter(|worker| worker.size(kind) > lacked_bytes)
        .collect();
    narrow(&mut larger, |worker| !is_doubted(job, worker.id));
    narrow(&mut larger, |worker| {
        !liveness.still.has_stall(worker.id) && !asks_for_no_tasks(state, liveness, worker)
    });
    let largest_bytes = larger.iter().map(|worker| worker.size(kind)).max()?;
    let wanted_bytes = largest_bytes.min(lacked_bytes.saturating_mul(2));
    larger.retain(|worker| worker.size(kind) >= wanted_bytes);
    Some(larger)
}
