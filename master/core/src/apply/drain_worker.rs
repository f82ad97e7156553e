//! `DrainWorker`: a draining worker finishes what it has and gets nothing new. `RevokeAttempts`:
//! attempts that it has not finished by its deadline run on other workers.

use vivat_shared::ids::{AttemptId, TaskKind, WorkerEpoch, WorkerId};
use vivat_shared::timeline::KillReason;

use super::Context;
use super::effects::{NoticeOutcome, end_try, lose_all_unreadable, revoke};
use crate::command::{Event, Rejection, Reply};
use crate::drain::is_revocable;
use crate::state::Presence;

pub(super) fn apply(
    context: &mut Context<'_>,
    worker: WorkerId,
    wanted: bool,
    deadline_ms: Option<u64>,
) -> Result<Reply, Rejection> {
    let age_ms = context.state.age_ms;
    let known = context
        .state
        .worker_mut(worker)
        .ok_or(Rejection::UnknownWorker(worker))?;
    if !known.is_registered() {
        return Err(Rejection::StaleEpoch {
            worker: known.current(),
            current: None,
        });
    }
    known.presence = Presence::registered(wanted);
    known.drained_by_age_ms = None;
    if wanted {
        known.drained_by_age_ms = deadline_ms.map(|deadline_ms| age_ms.saturating_add(deadline_ms));
    } else {
        lose_all_unreadable(context);
    }
    Ok(Reply::Done)
}

/// Revokes the attempts of a worker whose drain deadline has passed. This does not count as a
/// failure of their tasks.
pub(super) fn revoke_attempts(
    context: &mut Context<'_>,
    worker: WorkerEpoch,
    term: u64,
) -> Result<Reply, Rejection> {
    context.state.check_term(term)?;
    let age_ms = context.state.age_ms;
    let known = context.state.check_worker(worker)?;
    if known
        .drained_by_age_ms
        .is_none_or(|deadline| age_ms < deadline)
    {
        return Err(Rejection::NotDrained(worker.worker));
    }
    let granted: Vec<AttemptId> = known.running.iter().copied().collect();
    for attempt in granted {
        if !is_revocable(context.state, attempt) {
            continue;
        }
        if attempt.task.kind == TaskKind::Notify {
            context
                .events
                .push(Event::AttemptRevoked { attempt, worker });
            let stopped = NoticeOutcome::Missed("stopped by a drain".to_owned());
            end_try(context, attempt, worker, stopped);
            continue;
        }
        if revoke(context, attempt, worker, KillReason::Drained) {
            let task = attempt.task;
            context.events.push(Event::TaskIdle { task });
        }
    }
    Ok(Reply::Done)
}
