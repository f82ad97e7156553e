//! `JudgeSegment`: decides what happens after a suspected segment was probed.
//!
//! If the segment is gone, the map runs again. If two probes found it undamaged, the reduces that
//! can't reach it move to other workers, preferably to the one that has the segment.
//!
//! A map with undamaged segments runs again in only two cases. In the first, a second worker can't
//! reach the segment either, and two more probes find it undamaged. So one faulty reducer costs two
//! probes but no rerun, however often it complains. In the second, every worker that could take the
//! reduces has complained. Then one of those workers has to run the map itself.

use std::collections::BTreeSet;

use vivat_shared::features::Feature;
use vivat_shared::ids::{AttemptId, TaskId, TaskKind, WorkerEpoch, WorkerId};
use vivat_shared::timeline::KillReason;

use super::Context;
use super::effects::{Lost, charge_loss, lose_map, revoke};
use crate::command::{Event, Rejection, Reply};
use crate::level::Level;
use crate::limits::HEALTHY_PROBES_MAX;
use crate::state::{Active, AttemptLoss, Job, Occasion, State, Suspicion, Worker, runs_once};

pub(super) fn apply(
    context: &mut Context<'_>,
    term: u64,
    map: AttemptId,
    holder: WorkerEpoch,
    healthy: bool,
) -> Result<Reply, Rejection> {
    context.state.check_term(term)?;
    let judged = context
        .state
        .job(map.job())
        .and_then(Job::active)
        .and_then(|active| suspicion(active, map, holder));
    if judged.is_none() {
        return Ok(Reply::Done);
    }
    if !healthy {
        lose_map(context, map, holder, false);
        return Ok(Reply::Done);
    }
    let Some(active) = context.state.active_mut(map.job()) else {
        return Ok(Reply::Done);
    };
    let Some(suspicion) = active.round_mut().suspicions.get_mut(&map.task.index) else {
        return Ok(Reply::Done);
    };
    suspicion.healthy = suspicion.healthy.saturating_add(1);
    if suspicion.healthy < HEALTHY_PROBES_MAX {
        return Ok(Reply::Done);
    }
    let reporters = suspicion.reporters.clone();
    let readers = begin_move(suspicion);
    if reporters.len() > 1 || !has_others(context.state, map, &reporters) {
        lose_map(context, map, holder, false);
        return Ok(Reply::Done);
    }
    for (partition, number) in readers {
        move_reader(context, map.task, partition, number, holder.worker);
    }
    Ok(Reply::Done)
}

/// Returns true if a worker that did not complain could take the reduces.
fn has_others(state: &State, map: AttemptId, reporters: &BTreeSet<WorkerId>) -> bool {
    let Some(job) = state.job(map.job()) else {
        return false;
    };
    let mut workers = state.workers();
    workers.any(|worker| {
        state.reliance().would_run_for(worker, job, Occasion::Later)
            && !reporters.contains(&worker.id)
    })
}

/// Returns the suspicion that a probe was about, if a probe is due.
fn suspicion(active: &Active, map: AttemptId, holder: WorkerEpoch) -> Option<&Suspicion> {
    let round = active.round();
    if map.task.round != round.id || map.task.kind != TaskKind::Map {
        return None;
    }
    let suspicion = round.suspicions.get(&map.task.index)?;
    let same = suspicion.number == map.number && suspicion.holder == holder;
    (same && suspicion.probe_due).then_some(suspicion)
}

/// Marks the suspicion as handled, and returns the reduces that must move. The reporters stay in
/// the list, so another report from the same worker doesn't count as one from a second worker.
fn begin_move(suspicion: &mut Suspicion) -> Vec<(u32, u16)> {
    suspicion.probe_due = false;
    suspicion
        .readers
        .iter()
        .map(|(partition, number)| (*partition, *number))
        .collect()
}

fn move_reader(
    context: &mut Context<'_>,
    map: TaskId,
    partition: u32,
    number: u16,
    holder: WorkerId,
) {
    let task = TaskId {
        round: map.round,
        kind: TaskKind::Reduce,
        index: partition,
    };
    let Some(active) = context.state.active_mut(map.round.job) else {
        return;
    };
    let round = active.round_mut();
    let reader = round.reduces.live(partition).iter().copied();
    let Some(reader) = reader.into_iter().find(|live| live.number == number) else {
        return;
    };
    round.preferred.insert(partition, holder);
    if must_be_asked(context.state, task, reader.worker.worker) {
        return;
    }
    let attempt = AttemptId { task, number };
    let idle = revoke(context, attempt, reader.worker, KillReason::Unreachable);
    let lost = Lost {
        attempt,
        worker: reader.worker,
        loss: Some(AttemptLoss::Moved),
    };
    if !charge_loss(context, lost) && idle {
        context.events.push(Event::TaskIdle { task });
    }
}

/// Returns true if an attempt is a reduce whose worker the leader asks to give it up.
pub(super) fn is_asked_to_move(state: &State, attempt: AttemptId, worker: WorkerId) -> bool {
    let AttemptId { task, number } = attempt;
    let is_reader = |suspicion: &Suspicion| {
        suspicion.moves_readers() && suspicion.readers.get(&task.index) == Some(&number)
    };
    let active = state.job(attempt.job()).and_then(Job::active);
    task.kind == TaskKind::Reduce
        && must_be_asked(state, task, worker)
        && active.is_some_and(|active| active.round().suspicions.values().any(is_reader))
}

/// Returns true if a reduce may have got its segment meanwhile, and have begun a command that must
/// not be repeated. The leader then asks its worker to give it up.
fn must_be_asked(state: &State, task: TaskId, worker: WorkerId) -> bool {
    // Workers know that request since the release which has this feature.
    let knows_request = |worker: &Worker| worker.has(Feature::Absences);
    let job = state.job(task.round.job);
    state.level >= Level::V0_7
        && job.is_some_and(|job| runs_once(job, task))
        && state.worker(worker).is_some_and(knows_request)
}
