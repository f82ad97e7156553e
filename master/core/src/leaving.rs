//! Decides what happens next to a worker that asks to leave the cluster (S27).
//!
//! `apply` decides for one worker after the other, and counts only copies on workers that stay. So
//! two that leave together cannot count on each other. The leader asks the same function first, and
//! proposes nothing while the worker just waits.

use vivat_shared::ids::WorkerId;

pub use crate::command::{LeaveMode, LeaveRequest};
use crate::drain::{is_draining, logged_holdings};
use crate::state::{State, Worker};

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

/// Returns what a request of this worker changes now.
#[must_use]
pub fn next_step(state: &State, worker: &Worker, request: LeaveRequest) -> LeaveStep {
    let holdings = logged_holdings(state, worker.id);
    let is_draining = is_draining(state, worker);
    let is_free =
        holdings.may_go(request.may_drop) && !request.receives_upload && !request.awaits_holders;
    if is_free && request.mode != LeaveMode::Stay {
        return LeaveStep::Remove;
    }

    let has_only_data = holdings.attempts == 0 && holdings.has_needed_data();
    if request.mode == LeaveMode::Final && has_only_data && should_collect(state, worker) {
        return if worker.has_own_drain() && !is_draining {
            LeaveStep::Wait
        } else {
            LeaveStep::Collect
        };
    }

    let should_drain = match request.mode {
        LeaveMode::Final => true,
        LeaveMode::Idle => {
            holdings.attempts == 0 && !request.receives_upload && another_stays(state, worker.id)
        }
        LeaveMode::Stay => false,
    };
    if should_drain && !is_draining {
        LeaveStep::Drain
    } else if !should_drain && worker.has_own_drain() {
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
        .filter(|other| other.has_own_drain())
        .map(|other| other.id);
    let is_newest_of_several = due.next().is_some() && due.max() == Some(worker.id);
    is_newest_of_several && !state.active.is_empty() && !another_stays(state, worker.id)
}

/// Returns true if another worker is healthy and does not drain, so that it could take over data.
#[must_use]
pub fn another_stays(state: &State, leaving: WorkerId) -> bool {
    state
        .workers()
        .any(|other| other.id != leaving && state.reliance().copy_lasts(other.id).is_ok())
}

/// Returns true if a worker was listed, and is not any more.
#[must_use]
pub fn has_left(state: &State, worker: WorkerId) -> bool {
    worker.0 <= state.last_worker && state.worker(worker).is_none()
}
