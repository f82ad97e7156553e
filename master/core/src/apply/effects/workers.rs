//! Ends a worker's epoch, with everything that follows from it.

use std::collections::BTreeSet;

use vivat_shared::caller::{Principal, Sort};
use vivat_shared::identity::Name;
use vivat_shared::ids::{AttemptId, DatasetId, JobId, TaskId, TaskKind, WorkerEpoch, WorkerId};
use vivat_shared::limits::CRASHES_MAX;

use super::stages::replan_lost_stages;
use super::{
    Lost, NoticeOutcome, charge_loss, crash_failure, end_job, end_try, lose_map, lose_outputs,
    release,
};
use crate::apply::Context;
use crate::command::Event;
use crate::drain::has_drained;
use crate::level::Level;
use crate::limits::{REASON_BYTES_MAX, WORKERS_LOST_MAX};
use crate::state::timeline::SpanEnd;
use crate::state::{Active, AttemptLoss, Job, JobEnd, Objection, Presence, State};

/// Ends a current epoch. Attempts in `crashed` were running when the process died.
///
/// Its running tasks become idle. So do its completed map tasks whose segments an unfinished reduce
/// needs, all at once, so that reduces don't find the lost segments one by one. Completed reduces
/// stay completed, because their output is not on the worker.
pub(in crate::apply) fn expire(
    context: &mut Context<'_>,
    worker: WorkerEpoch,
    reason: &str,
    crashed: &[AttemptId],
) {
    let reason = prefix(reason, REASON_BYTES_MAX);
    // Check this first, while the worker is still registered.
    let has_stopped =
        context.state.level >= Level::V0_2 && has_drained(context.state, worker.worker);
    let (running, forgotten) = mark_lost(context.state, worker, &reason);
    for dataset in forgotten {
        context.events.push(Event::DatasetChanged { dataset });
    }
    context.events.push(if has_stopped {
        context.state.stopped.insert(worker.worker);
        Event::WorkerStopped { worker }
    } else {
        Event::WorkerExpired { worker, reason }
    });
    let running: Vec<AttemptId> = running.into_iter().collect();
    for attempts in running.chunk_by(|one, next| one.task == next.task) {
        let loss = match attempts.iter().any(|attempt| crashed.contains(attempt)) {
            true => AttemptLoss::Crashed,
            false => AttemptLoss::Lost,
        };
        // A lone worker may have had both attempts of a task. Count the loss only once.
        let losses = std::iter::once(Some(loss)).chain(std::iter::repeat(None));
        for (attempt, loss) in attempts.iter().zip(losses) {
            lose_attempt(context, *attempt, worker, loss);
        }
    }
    let jobs: Vec<JobId> = context.state.active.iter().copied().collect();
    for job in jobs {
        lose_outputs(context, job, worker, None);
        lose_segments(context, job, worker, true);
    }
}

/// Makes again what jobs need from a worker whose data cannot be read.
pub(in crate::apply) fn lose_unreadable(context: &mut Context<'_>, worker: WorkerEpoch) {
    let jobs: Vec<JobId> = context.state.active.iter().copied().collect();
    for job in jobs {
        if !context.state.reliance().serves(worker.worker, Some(job)) {
            lose_outputs(context, job, worker, None);
            lose_segments(context, job, worker, false);
        }
    }
    replan_lost_stages(context);
}

/// Does that for all such workers. Call it when one is marked, when a job gets old data back, and
/// when a worker may run more than before: a job keeps such data only while it has no other worker.
pub(in crate::apply) fn lose_all_unreadable(context: &mut Context<'_>) {
    let state = &*context.state;
    if state.level < Level::V0_7 {
        return;
    }
    let unreadable: Vec<WorkerEpoch> = state
        .health
        .iter()
        .filter(|(worker, _)| state.reliance().is_readable(*worker).is_err())
        .filter_map(|(worker, _)| Some(state.worker(worker)?.current()))
        .collect();
    if !unreadable.is_empty() {
        forget_runners_with_bad_disks(context.state);
    }
    for worker in unreadable {
        lose_unreadable(context, worker);
    }
}

/// Forgets that the scheduler has found no better worker for a job. It may find one now.
fn forget_runners_with_bad_disks(state: &mut State) {
    for id in state.active.clone() {
        let active = state.job(id).and_then(Job::active);
        let runner = active.and_then(|active| active.unreadable_runner);
        let has_bad_disk = |runner| state.reliance().is_readable(runner) == Err(Objection::BadDisk);
        if runner.is_some_and(has_bad_disk)
            && let Some(active) = state.job_mut(id).and_then(Job::active_mut)
        {
            active.unreadable_runner = None;
        }
    }
}

/// Returns the longest prefix of a text that fits.
fn prefix(text: &str, bytes_max: usize) -> String {
    text[..text.floor_char_boundary(bytes_max)].to_owned()
}

/// Marks a worker as lost, and forgets the oldest lost worker if there are too many. Returns the
/// attempts that were granted to the lost worker, and the datasets that had blocks on the forgotten
/// one.
fn mark_lost(
    state: &mut State,
    worker: WorkerEpoch,
    reason: &str,
) -> (BTreeSet<AttemptId>, Vec<DatasetId>) {
    state.last_loss += 1;
    let (order, age_ms) = (state.last_loss, state.age_ms);
    let Some(known) = state.worker_mut(worker.worker) else {
        return (BTreeSet::new(), Vec::new());
    };
    known.presence = Presence::lost(reason.to_owned(), order, age_ms);
    let running = std::mem::take(&mut known.running);
    state.health.forget(worker.worker);
    state.lost.insert(order, worker.worker);
    let is_full = state.lost.len() > WORKERS_LOST_MAX;
    let oldest = state.lost.values().next().copied().filter(|_| is_full);
    let touched = oldest.map_or_else(Vec::new, |oldest| forget_worker(state, oldest));
    (running, touched)
}

/// Removes a lost worker from the state. Returns the datasets that had blocks on it.
pub(in crate::apply) fn forget_worker(state: &mut State, worker: WorkerId) -> Vec<DatasetId> {
    let Some(forgotten) = state.remove_worker(worker) else {
        return Vec::new();
    };
    if let Some(order) = forgotten.loss_order() {
        state.lost.remove(&order);
    }
    state.stopped.remove(&worker);
    state.uids.remove(forgotten.info.uid.as_str());
    forget_name(state, forgotten.name.as_ref());
    forget_outputs(state, worker);
    state.directory.forget_worker(worker)
}

/// Frees the name of a forgotten worker, unless another worker has it too.
fn forget_name(state: &mut State, name: Option<&Name>) {
    let Some(name) = name else {
        return;
    };
    if state
        .workers()
        .any(|other| other.name.as_ref() == Some(name))
    {
        return;
    }
    state.admission.forget(&Principal {
        sort: Sort::Worker,
        name: name.clone(),
    });
}

/// Removes a forgotten worker from the blocks of outputs that are not visible yet. This loses
/// nothing: when the worker was lost, blocks without another replica were written again.
fn forget_outputs(state: &mut State, worker: WorkerId) {
    let has_some = |job: &JobId| {
        let active = state.job(*job).and_then(Job::active);
        let mut outputs = active.into_iter().flat_map(Active::round_outputs);
        outputs.any(|output| output.is_held_by(worker))
    };
    let jobs: Vec<JobId> = state.active.iter().copied().filter(has_some).collect();
    for job in jobs {
        let rounds = state
            .active_mut(job)
            .into_iter()
            .flat_map(Active::open_rounds_mut);
        for output in rounds.filter_map(|open| open.output.as_mut()) {
            output.forget(worker);
        }
    }
}

/// Takes an attempt from a lost worker. `loss` is charged to its task; `None` if the loss of that
/// worker was charged already.
fn lose_attempt(
    context: &mut Context<'_>,
    attempt: AttemptId,
    worker: WorkerEpoch,
    loss: Option<AttemptLoss>,
) {
    if attempt.task.kind == TaskKind::Notify {
        context
            .events
            .push(Event::AttemptRevoked { attempt, worker });
        let lost = format!("lost with {}", worker.worker);
        end_try(context, attempt, worker, NoticeOutcome::Missed(lost));
        return;
    }
    let live = context
        .state
        .job(attempt.job())
        .and_then(Job::active)
        .is_some_and(|active| active.is_live(attempt, worker));
    if !live {
        // The job has ended because of another attempt on the same worker.
        return;
    }
    let idle = release(context.state, attempt, worker, Some(SpanEnd::Lost));
    if let Some(job) = context.state.job_mut(attempt.job()) {
        job.counts.lost += 1;
    }
    let revoked = Event::AttemptRevoked { attempt, worker };
    context.events.push(revoked);
    let ended = match loss {
        None => false,
        Some(AttemptLoss::Crashed) => charge_crash(context, attempt, worker),
        Some(
            AttemptLoss::Failed | AttemptLoss::Lost | AttemptLoss::Moved | AttemptLoss::Lacked(_),
        ) => {
            let lost = Lost {
                attempt,
                worker,
                loss,
            };
            charge_loss(context, lost)
        }
    };
    if idle && !ended {
        let task = attempt.task;
        context.events.push(Event::TaskIdle { task });
    }
}

/// Counts a crash. If the task has crashed too many workers, fails its job and returns true (L7).
fn charge_crash(context: &mut Context<'_>, attempt: AttemptId, worker: WorkerEpoch) -> bool {
    let task = attempt.task;
    let crashes = context
        .state
        .active_mut(attempt.job())
        .and_then(|active| active.table_mut(task))
        .map_or(0, |table| {
            table.record_loss(
                task.index,
                attempt.number,
                worker.worker,
                AttemptLoss::Crashed,
            )
        });
    if crashes < CRASHES_MAX {
        return false;
    }
    let failure = crash_failure(context, attempt, worker);
    end_job(context, attempt.job(), JobEnd::Failed(Box::new(failure)));
    true
}

/// Runs the maps again whose needed segments are on this worker. If `restorable` is set, the worker
/// may return with them.
pub(in crate::apply) fn lose_segments(
    context: &mut Context<'_>,
    job: JobId,
    worker: WorkerEpoch,
    restorable: bool,
) {
    let Some(active) = context.state.job(job).and_then(Job::active) else {
        return;
    };
    let round = active.round();
    if !round.needs_segments() {
        return;
    }
    let id = round.id;
    let lost: Vec<AttemptId> = round
        .maps
        .held_by(worker)
        .into_iter()
        .filter(|&index| round.has_segments(index))
        .filter_map(|index| {
            let task = TaskId {
                round: id,
                kind: TaskKind::Map,
                index,
            };
            let number = round.maps.accepted(index)?.number;
            Some(AttemptId { task, number })
        })
        .collect();
    for map in lost {
        lose_map(context, map, worker, restorable);
    }
}
