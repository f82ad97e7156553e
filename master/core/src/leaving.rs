//! Decides what happens next to a worker that asks to leave the cluster (S27).
//!
//! `apply` decides for one worker after the other, and counts only copies on workers that stay. So
//! two that leave together cannot count on each other. The leader asks the same function first, and
//! proposes nothing while the worker just waits.

use std::collections::BTreeSet;

use vivat_shared::ids::{WorkerEpoch, WorkerId};

pub use crate::command::{LeaveMode, LeaveRequest};
use crate::drain::{self, Left};
use crate::query::{lasting_holders, output_blocks};
use crate::state::{Dataset, Job, Lifetime, State, Worker};

/// The deadline of a drain that a worker has begun itself. It never passes. It tells this drain
/// from an admin's, which the worker may not end.
pub(crate) const OWN_DRAIN_DEADLINE_MS: u64 = u64::MAX;

/// What only one worker has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Holdings {
    /// What keeps it in the cluster.
    pub needed: Left,
    /// Blocks of the logs of ended jobs, and of what such jobs keep for a retry.
    pub dispensable_blocks: u64,
}

/// What a request changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaveStep {
    /// The worker begins to drain.
    Drain,
    /// The worker takes work again.
    Resume,
    /// The worker takes over the data of other workers whose time is up, but no work.
    Collect,
    /// The worker leaves the list.
    Remove,
    /// Nothing.
    Wait,
}

/// Returns true if only ended jobs keep a dataset.
pub(crate) fn is_dispensable(state: &State, dataset: &Dataset) -> bool {
    let goes_with_readers = dataset
        .sealed
        .as_ref()
        .is_some_and(|sealed| !sealed.named || dataset.lifetime == Lifetime::Upload);
    goes_with_readers
        && !dataset.readers.is_empty()
        && dataset
            .readers
            .iter()
            .all(|job| state.job(*job).and_then(Job::active).is_none())
}

/// Counts what only this worker has.
#[must_use]
pub fn holdings(state: &State, worker: WorkerEpoch) -> Holdings {
    let in_datasets = state
        .directory()
        .iter()
        .filter(|dataset| {
            dataset.blocks.is_held_by(worker.worker) && is_dispensable(state, dataset)
        })
        .flat_map(|dataset| dataset.blocks.rows())
        .filter(|row| drain::has_last_copy(state, worker.worker, &row.workers))
        .count() as u64;
    let in_kept_tasks = state
        .jobs()
        .filter_map(|job| job.kept_tasks()?.output.as_ref())
        .flat_map(|output| output.parts.values().flatten())
        .filter(|block| drain::has_last_copy(state, worker.worker, &block.workers))
        .count() as u64;
    let mut needed = drain::left(state, worker);
    needed.blocks -= in_datasets;
    Holdings {
        needed,
        dispensable_blocks: in_datasets + in_kept_tasks,
    }
}

/// Returns true if a block of this worker has other lasting holders, but none among the `heard`.
///
/// A dead worker stays registered until its lease ends, and spot machines often go together. So the
/// state alone does not prove that a copy exists.
#[must_use]
pub fn awaits_holders(state: &State, worker: WorkerId, heard: &BTreeSet<WorkerId>) -> bool {
    let is_alive = |holder: &WorkerId| {
        *holder != worker && heard.contains(holder) && lasting_holders(state, &[*holder]) > 0
    };
    state
        .directory()
        .iter()
        .filter(|dataset| dataset.blocks.is_held_by(worker))
        .flat_map(|dataset| dataset.blocks.rows())
        .map(|row| row.workers.as_slice())
        .chain(output_blocks(state).map(|block| block.workers.as_slice()))
        .filter(|holders| holders.contains(&worker) && !holders.iter().any(is_alive))
        .any(|holders| !drain::has_last_copy(state, worker, holders))
}

/// Returns what a request of this worker changes now.
#[must_use]
pub fn next_step(state: &State, worker: &Worker, request: LeaveRequest) -> LeaveStep {
    let Holdings {
        needed,
        dispensable_blocks,
    } = holdings(state, worker.current());
    let is_free = needed.is_nothing()
        && !request.receives_upload
        && !request.awaits_holders
        && (dispensable_blocks == 0 || request.may_drop);
    if is_free && request.mode != LeaveMode::Stay {
        return LeaveStep::Remove;
    }

    let has_only_data = needed.attempts == 0 && !needed.is_nothing();
    if request.mode == LeaveMode::Final && has_only_data && should_collect(state, worker) {
        return if is_collecting(worker) {
            LeaveStep::Wait
        } else {
            LeaveStep::Collect
        };
    }

    let should_drain = match request.mode {
        LeaveMode::Final => true,
        LeaveMode::Idle => {
            needed.attempts == 0 && !request.receives_upload && another_stays(state, worker.id)
        }
        LeaveMode::Stay => false,
    };
    if should_drain && !worker.is_draining() {
        LeaveStep::Drain
    } else if !should_drain && has_own_drain(worker) {
        LeaveStep::Resume
    } else {
        LeaveStep::Wait
    }
}

/// Returns true if jobs wait, no worker stays, and this is the newest of several that drain by
/// themselves.
///
/// If the number of machines is capped, no new worker starts before one of these has ended. So the
/// newest, whose machine has the most time left, stays and takes the data of the others.
fn should_collect(state: &State, worker: &Worker) -> bool {
    let mut due = state
        .workers()
        .filter(|other| has_own_drain(other))
        .map(|other| other.id);
    let is_newest_of_several = due.next().is_some() && due.max() == Some(worker.id);
    is_newest_of_several && !state.active.is_empty() && !another_stays(state, worker.id)
}

fn has_own_drain(worker: &Worker) -> bool {
    worker.is_registered() && worker.drained_by_age_ms == Some(OWN_DRAIN_DEADLINE_MS)
}

/// Returns true after [`LeaveStep::Collect`]. The worker's drain is paused, so that it gets data.
/// But it asks for no tasks, so users and the demand still see it as draining.
#[must_use]
pub fn is_collecting(worker: &Worker) -> bool {
    has_own_drain(worker) && !worker.is_draining()
}

/// Returns true if another worker is healthy and does not drain, so that it could take over data.
#[must_use]
pub fn another_stays(state: &State, leaving: WorkerId) -> bool {
    state
        .workers()
        .any(|other| other.id != leaving && lasting_holders(state, &[other.id]) > 0)
}

/// Returns true if a worker was listed, and is not any more.
#[must_use]
pub fn has_left(state: &State, worker: WorkerId) -> bool {
    worker.0 <= state.last_worker && state.worker(worker).is_none()
}
