//! `RegisterWorker`: gives a worker a new epoch and ends the old one in the same entry, so that no
//! attempt is granted to two processes of one worker.

use std::collections::BTreeSet;
use std::sync::Arc;

use vivat_shared::binary;
use vivat_shared::caller::Caller;
use vivat_shared::identity::Name;
use vivat_shared::ids::{AttemptId, Epoch, WorkerEpoch, WorkerId};
use vivat_shared::limits::{CRASHES_MAX, SLOTS_MAX};

use super::Context;
use super::effects::lose_all_unreadable;
use super::effects::{crash_failure, end_job, expire, replan_lost_stages};
use crate::command::{Event, Rejection, Reply, WorkerInfo, not_yours};
use crate::limits::{WORKER_INFO_BYTES_MAX, WORKERS_LIVE_MAX};
use crate::state::credit::SlotEnds;
use crate::state::secrets::AnnouncedSecrets;
use crate::state::{JobEnd, Presence, Worker};

pub(super) fn apply(
    context: &mut Context<'_>,
    info: &WorkerInfo,
    crashed: &[AttemptId],
) -> Result<Reply, Rejection> {
    check(context, info)?;
    let known = context.state.uids.get(info.uid.as_str()).copied();
    let name = name_of(context, known)?;
    if let Some(id) = known {
        blame_lost(context, id, crashed);
        let old = context.state.worker(id).filter(|old| old.is_registered());
        if let Some(old) = old.map(Worker::current) {
            expire(context, old, "registered anew", crashed);
        }
    }
    let state = &mut *context.state;
    // Higher than every epoch before it. Usually this is the log index of this entry.
    state.last_epoch = context.index.max(state.last_epoch + 1);
    let id = known
        .filter(|id| state.workers.contains_key(id))
        .unwrap_or_else(|| {
            state.last_worker += 1;
            WorkerId(state.last_worker)
        });
    if let Some(order) = state.worker(id).and_then(Worker::loss_order) {
        state.lost.remove(&order);
        state.stopped.remove(&id);
    }
    let worker = Worker {
        id,
        epoch: Epoch(state.last_epoch),
        info: info.clone(),
        name,
        presence: Presence::registered(false),
        registered_age_ms: state.age_ms,
        drained_by_age_ms: None,
        running: BTreeSet::new(),
        slot_ends: SlotEnds::default(),
        secrets: AnnouncedSecrets::default(),
        throughput: state
            .worker(id)
            .map(|old| old.throughput)
            .unwrap_or_default(),
    };
    let current = worker.current();
    state.uids.insert(Arc::from(info.uid.as_str()), id);
    state.insert_worker(worker);
    let worker = current;
    context.events.push(Event::WorkerRegistered { worker });
    let is_only_worker = context.state.workers.len() == context.state.lost.len() + 1;
    if is_only_worker {
        replan_lost_stages(context);
    }
    lose_all_unreadable(context);
    Ok(Reply::Registered(current))
}

/// Returns the name of the identity that may act as this worker from now on. The first registration
/// over a secured connection sets the name, and no other identity can take over afterwards (S4).
fn name_of(context: &Context<'_>, known: Option<WorkerId>) -> Result<Option<Name>, Rejection> {
    let before = known.and_then(|known| context.state.worker(known));
    let before = before.and_then(|before| before.name.clone());
    let now = match &context.caller {
        Caller::Local => None,
        Caller::Known(identity) => Some(identity.name.clone()),
    };
    match (before, now) {
        (Some(before), Some(now)) if before != now => Err(not_yours("the worker's directory")),
        (before, now) => Ok(now.or(before)),
    }
}

fn check(context: &Context<'_>, info: &WorkerInfo) -> Result<(), Rejection> {
    let state = &*context.state;
    let limit = |limit: String| Err(Rejection::Limit { limit });
    if info.slots == 0 || info.slots > SLOTS_MAX {
        return limit(format!("1 to {SLOTS_MAX} slots of a worker"));
    }
    let bytes = binary::size(info);
    if info.uid.is_empty() || bytes > WORKER_INFO_BYTES_MAX {
        return limit(format!(
            "a uid, and {WORKER_INFO_BYTES_MAX} bytes about a worker"
        ));
    }
    let registered = state.workers.len() - state.lost.len();
    if registered >= WORKERS_LIVE_MAX && !state.uids.contains_key(info.uid.as_str()) {
        return limit(format!("{WORKERS_LIVE_MAX} workers"));
    }
    Ok(())
}

/// Counts the attempts that were running when the worker died as crashes. This is for a worker that
/// returns after its lease has expired, when its attempts are already counted as lost.
fn blame_lost(context: &mut Context<'_>, id: WorkerId, crashed: &[AttemptId]) {
    for attempt in crashed {
        let index = attempt.task.index;
        let crashes = context
            .state
            .active_mut(attempt.job())
            .and_then(|active| active.table_mut(attempt.task))
            .and_then(|table| table.blame(index, attempt.number, id));
        if crashes.is_some_and(|crashes| crashes >= CRASHES_MAX) {
            let worker = WorkerEpoch {
                worker: id,
                epoch: Epoch(context.state.last_epoch),
            };
            let failure = crash_failure(context, *attempt, worker);
            end_job(context, attempt.job(), JobEnd::Failed(Box::new(failure)));
        }
    }
}
