//! `SetHealth`: records what is wrong with a worker, or that nothing is.
//!
//! The worker keeps its epoch and its attempts: only it knows which of them may be stopped, so the
//! leader asks it for them. But what only an unreachable worker has is made again at once.

use vivat_shared::health::Health;
use vivat_shared::ids::{JobId, WorkerEpoch};
use vivat_shared::shown::shorten;

use super::Context;
use super::effects::{lose_outputs, lose_segments, replan_lost_stages};
use crate::command::{Rejection, Reply};
use crate::level::Level;
use crate::limits::REASON_BYTES_MAX;
use crate::state::serves;

pub(super) fn apply(
    context: &mut Context<'_>,
    term: u64,
    worker: WorkerEpoch,
    health: Option<&Health>,
) -> Result<Reply, Rejection> {
    context.check_level(Level::V0_6)?;
    context.state.check_term(term)?;
    context.state.check_worker(worker)?;

    let mut health = health.cloned();
    if let Some(health) = &mut health {
        shorten(&mut health.reason, REASON_BYTES_MAX);
    }
    context.state.health.set(worker.worker, health);
    if !context.state.health.is_cut_off(worker.worker) {
        return Ok(Reply::Done);
    }

    let jobs: Vec<JobId> = context.state.active.iter().copied().collect();
    for job in jobs {
        if !serves(context.state, worker.worker, Some(job)) {
            lose_outputs(context, job, worker, None);
            lose_segments(context, job, worker, false);
        }
    }
    replan_lost_stages(context);
    Ok(Reply::Done)
}
