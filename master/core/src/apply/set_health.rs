//! `SetHealth`: records what is wrong with a worker, or that nothing is.
//!
//! The worker keeps its epoch and its attempts: only it knows which of them may be stopped, so the
//! leader asks it for them. But if its data cannot be read, what only it has is made again at once.

use vivat_shared::health::Health;
use vivat_shared::ids::WorkerEpoch;
use vivat_shared::shown::shorten;

use super::Context;
use super::effects::{lose_all_unreadable, lose_unreadable};
use crate::command::{Rejection, Reply};
use crate::level::Level;
use crate::limits::REASON_BYTES_MAX;
use crate::state::Objection;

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
    if context.state.level >= Level::V0_7 {
        lose_all_unreadable(context);
    } else if context.state.reliance().is_readable(worker.worker) == Err(Objection::CutOff) {
        lose_unreadable(context, worker);
    }
    Ok(Reply::Done)
}
