//! `RestoreSegments`: marks map tasks as completed again if a restarted worker still has their
//! segments. This only works for tasks that were lost with the worker and have not been granted
//! since. Tasks that are kept for a retry learn the worker's new epoch in the same way.

use vivat_shared::ids::{TaskKind, WorkerEpoch};

use super::Context;
use super::effects::lose_all_unreadable;
use crate::command::{Event, HeldSegments, Rejection, Reply};
use crate::state::{Job, Round};

pub(super) fn apply(
    context: &mut Context<'_>,
    worker: WorkerEpoch,
    held: &[HeldSegments],
) -> Result<Reply, Rejection> {
    context.state.check_worker(worker)?;
    for segments in held {
        if is_wanted(context, worker, segments) {
            restore(context, worker, segments);
        }
        restore_kept(context, worker, segments);
    }
    lose_all_unreadable(context);
    Ok(Reply::Done)
}

/// Returns true if these are the segments of the accepted attempt, and they are still needed.
fn is_wanted(context: &Context<'_>, worker: WorkerEpoch, held: &HeldSegments) -> bool {
    let attempt = held.attempt;
    let active = context.state.job(attempt.job()).and_then(Job::active);
    let Some(active) = active.filter(|active| active.wants(TaskKind::Map)) else {
        return false;
    };
    let round = active.round();
    are_of(round, held)
        && round.needs_segments()
        && round
            .maps
            .is_restorable(attempt.task.index, attempt.number, worker.worker)
}

/// Returns true if the segments belong to a map of the round, and have the recorded sizes.
fn are_of(round: &Round, held: &HeldSegments) -> bool {
    let task = held.attempt.task;
    let sizes = held.segments.iter().map(|size| size.0);
    task.kind == TaskKind::Map
        && task.round == round.id
        && sizes.eq(round.sizes_of(task.index).iter().copied())
}

fn restore(context: &mut Context<'_>, worker: WorkerEpoch, held: &HeldSegments) {
    let attempt = held.attempt;
    if let Some(active) = context.state.active_mut(attempt.job()) {
        active.round_mut().maps.restore(attempt.task.index, worker);
        context.events.push(Event::SegmentsLocated {
            map: attempt,
            holder: worker,
        });
    }
}

fn restore_kept(context: &mut Context<'_>, worker: WorkerEpoch, held: &HeldSegments) {
    let (id, index, number) = (
        held.attempt.job(),
        held.attempt.task.index,
        held.attempt.number,
    );
    let kept = context.state.job(id).and_then(Job::kept_tasks);
    if !kept.is_some_and(|kept| are_of(&kept.round, held)) {
        return;
    }
    let kept = context
        .state
        .job_mut(id)
        .and_then(|it| it.reuse.kept.as_mut());
    let Some(maps) = kept.map(|kept| &mut kept.round.maps) else {
        return;
    };
    let accepted = maps.accepted(index);
    if accepted.is_some_and(|it| it.number == number && it.worker.worker == worker.worker) {
        maps.move_output(index, worker);
    } else if maps.is_restorable(index, number, worker.worker) {
        maps.restore(index, worker);
        let (map, holder) = (held.attempt, worker);
        context.events.push(Event::SegmentsLocated { map, holder });
    }
}
