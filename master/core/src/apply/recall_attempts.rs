//! `RecallAttempts`: takes attempts from a worker whose link passes only its heartbeats.
//!
//! Such a worker cannot hand them back: it has never got them, or its reports do not arrive. Each
//! counts as a move, so its task avoids that worker.

use vivat_shared::ids::{AttemptId, WorkerEpoch};
use vivat_shared::timeline::KillReason;

use super::Context;
use super::effects::{Lost, NoticeOutcome, end_try, requeue, revoke};
use crate::command::{Event, Rejection, Reply};
use crate::level::Level;
use crate::state::AttemptLoss;

pub(super) fn apply(
    context: &mut Context<'_>,
    term: u64,
    worker: WorkerEpoch,
    attempts: &[AttemptId],
) -> Result<Reply, Rejection> {
    context.check_level(Level::V0_8)?;
    context.state.check_term(term)?;
    context.state.check_worker(worker)?;
    for &attempt in attempts {
        if context.state.is_telling(attempt, worker) {
            let revoked = Event::AttemptRevoked { attempt, worker };
            context.events.push(revoked);
            let missed = NoticeOutcome::Missed("lost on the link to its worker".to_owned());
            end_try(context, attempt, worker, missed);
        } else if context.state.check_live(attempt, worker).is_ok() {
            recall(context, attempt, worker);
        }
    }
    Ok(Reply::Done)
}

fn recall(context: &mut Context<'_>, attempt: AttemptId, worker: WorkerEpoch) {
    let is_idle = revoke(context, attempt, worker, KillReason::Stalled);
    let moved = Lost {
        attempt,
        worker,
        loss: Some(AttemptLoss::Moved),
    };
    requeue(context, moved, is_idle);
}
