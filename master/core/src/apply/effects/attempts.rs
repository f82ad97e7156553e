//! Changes to attempts and their tasks.

use vivat_shared::attempt::Counters;
use vivat_shared::cause::{FailureCause, InputRange, JobFailure};
use vivat_shared::ids::{AttemptId, TaskId, TaskKind, WorkerEpoch, WorkerId};
use vivat_shared::limits::LOSSES_MAX;
use vivat_shared::run_time::RunReport;
use vivat_shared::timeline::{AttemptEnd, KillReason};

use super::credit::give_credit;
use super::end_job;
use super::history::{note_accepted, note_mishap, note_pace};
use super::reading::replace_earlier;
use super::repeats::note_counters;
use crate::apply::Context;
use crate::apply::second_opinion::settle_opinions;
use crate::apply::store_outage::end_store_wait;
use crate::command::Event;
use crate::level::Level;
use crate::limits::QUICK_MOVES;
use crate::state::timeline::SpanEnd;
use crate::state::{Active, AttemptLoss, Job, JobEnd, Running, State};

/// Takes a granted attempt from its task and its worker. Returns true if the task is idle now. The
/// caller must count the attempt and report the events. `end` is for the timeline; `None` if the
/// attempt never began.
pub(in crate::apply) fn release(
    state: &mut State,
    attempt: AttemptId,
    worker: WorkerEpoch,
    end: Option<SpanEnd>,
) -> bool {
    if let Some(end) = end {
        note_mishap(state, attempt, worker, end);
    }
    state.unlink(attempt, worker);
    let Some(active) = state.active_mut(attempt.job()) else {
        return false;
    };
    active.running = active.running.saturating_sub(1);
    if attempt.task.kind == TaskKind::Plan {
        active.round_mut().drafts.remove(&attempt.number);
    }
    active
        .table_mut(attempt.task)
        .is_some_and(|table| table.release(attempt.task.index, attempt.number))
}

/// Stops avoiding an overruled worker, if it has done a task that kept moving between the others.
fn trust_again(state: &mut State, task: TaskId, worker: WorkerId) {
    if state.level >= Level::V0_7
        && let Some(active) = state.active_mut(task.round.job)
        && active.opinions.overruled.contains(&worker)
        && active
            .table(task)
            .is_some_and(|table| table.moves(task.index) >= QUICK_MOVES)
    {
        active.opinions.overruled.remove(&worker);
    }
}

/// Records the outcome of a granted attempt as the outcome of its task, and stops the task's other
/// attempt if there is one.
pub(in crate::apply) fn accept(
    context: &mut Context<'_>,
    attempt: AttemptId,
    worker: WorkerEpoch,
    counters: &Counters,
    run: &RunReport,
) {
    trust_again(context.state, attempt.task, worker.worker);
    settle_opinions(context.state, attempt.task, worker.worker, run);
    end_store_wait(context.state, attempt, run);
    note_pace(context.state, attempt, worker);
    note_accepted(context.state, attempt);
    give_credit(
        context.state,
        attempt,
        worker,
        AttemptEnd::Accepted,
        counters,
    );
    stop_other(context, attempt);
    context.state.unlink(attempt, worker);
    let (age_ms, level) = (context.state.age_ms, context.state.level);
    let Some(job) = context.state.job_mut(attempt.job()) else {
        return;
    };
    job.counts.succeeded += 1;
    let running = Running {
        number: attempt.number,
        worker,
    };
    let at_ms = job.since_submission_ms(age_ms);
    let first = job.active_mut().and_then(|active| {
        active.running = active.running.saturating_sub(1);
        let table = active.table_mut(attempt.task)?;
        Some(table.complete(attempt.task.index, running, at_ms))
    });
    context.events.push(Event::AttemptFinished {
        attempt,
        worker,
        accepted: true,
    });
    if first == Some(true) {
        replace_earlier(context.state, attempt.job(), counters);
        if let Some(job) = context.state.job_mut(attempt.job()) {
            job.add_report(level, attempt.task, counters, run);
        }
        note_counters(context.state, attempt.task, counters);
    }
}

/// Revokes the task's other attempt, because the first accepted outcome wins (S2).
fn stop_other(context: &mut Context<'_>, winner: AttemptId) {
    let task = winner.task;
    let active = context.state.job(winner.job()).and_then(Job::active);
    let other = active
        .and_then(|active| active.table(task))
        .and_then(|table| table.beside(task.index, winner.number));
    if let Some(other) = other {
        let attempt = AttemptId {
            task,
            number: other.number,
        };
        revoke(context, attempt, other.worker, KillReason::Overtaken);
    }
}

/// Revokes a granted attempt because the cluster no longer wants it. This doesn't count as a
/// failure or loss of the task. Returns true if the task is idle now.
pub(in crate::apply) fn revoke(
    context: &mut Context<'_>,
    attempt: AttemptId,
    worker: WorkerEpoch,
    reason: KillReason,
) -> bool {
    let idle = release(
        context.state,
        attempt,
        worker,
        Some(SpanEnd::killed(reason)),
    );
    if let Some(job) = context.state.job_mut(attempt.job()) {
        job.counts.killed += 1;
    }
    let revoked = Event::AttemptRevoked { attempt, worker };
    context.events.push(revoked);
    idle
}

/// A lost attempt or output. If this loss fails the job, the details go into the cause of the
/// failure.
#[derive(Clone, Copy)]
pub(in crate::apply) struct Lost {
    pub attempt: AttemptId,
    pub worker: WorkerEpoch,
    /// Why the attempt ended; `None` if it had already ended, or was stopped.
    pub loss: Option<AttemptLoss>,
}

/// Charges a loss, and announces the task if that has left it idle and its job goes on.
pub(in crate::apply) fn requeue(context: &mut Context<'_>, lost: Lost, is_idle: bool) {
    let task = lost.attempt.task;
    let has_ended_job = charge_loss(context, lost);
    if is_idle && !has_ended_job {
        context.events.push(Event::TaskIdle { task });
    }
}

/// Counts a loss of a task. If the task reaches the limit, fails its job and returns true.
pub(in crate::apply) fn charge_loss(context: &mut Context<'_>, lost: Lost) -> bool {
    let AttemptId { task, number } = lost.attempt;
    let table = context
        .state
        .active_mut(task.round.job)
        .and_then(|active| active.table_mut(task));
    let Some(table) = table else {
        return true;
    };
    let losses = match lost.loss {
        Some(loss) => table.record_loss(task.index, number, lost.worker.worker, loss),
        None => table.count_loss(task.index),
    };
    if losses < LOSSES_MAX {
        return false;
    }
    let losses = u32::from(losses);
    let failure = JobFailure {
        cause: FailureCause::LostTooOften { losses },
        attempt: Some(lost.attempt),
        worker: Some(lost.worker.worker),
        input: input_of(context.state, task),
        failures: losses,
        output_tail: String::new(),
    };
    let end = JobEnd::Failed(Box::new(failure));
    end_job(context, task.round.job, end);
    true
}

/// Returns the failure of a job in which one task has crashed too many workers.
pub(in crate::apply) fn crash_failure(
    context: &Context<'_>,
    attempt: AttemptId,
    worker: WorkerEpoch,
) -> JobFailure {
    let crashes = context
        .state
        .job(attempt.job())
        .and_then(Job::active)
        .and_then(|active| active.table(attempt.task))
        .map_or(0, |table| table.crashes(attempt.task.index));
    JobFailure {
        cause: FailureCause::WorkerCrashed,
        attempt: Some(attempt),
        worker: Some(worker.worker),
        input: input_of(context.state, attempt.task),
        failures: u32::from(crashes),
        output_tail: String::new(),
    }
}

/// Returns a task's input, if it is a map of the current round.
pub(in crate::apply) fn input_of(state: &State, task: TaskId) -> Option<InputRange> {
    let round = state.job(task.round.job).and_then(Job::active)?.round();
    (task.kind == TaskKind::Map && task.round == round.id)
        .then(|| round.input_range(task.index))
        .flatten()
}

/// Completed -> Idle for a map task whose segments are gone. If `restorable` is set, their worker
/// may return with them. Counts the loss.
pub(in crate::apply) fn lose_map(
    context: &mut Context<'_>,
    map: AttemptId,
    holder: WorkerEpoch,
    restorable: bool,
) {
    let Some(active) = context.state.active_mut(map.job()) else {
        return;
    };
    mark_lost(active, map.task.index, restorable);
    context.events.push(Event::SegmentsLost { map });
    let lost = Lost {
        attempt: map,
        worker: holder,
        loss: None,
    };
    if !charge_loss(context, lost) {
        context.events.push(Event::TaskIdle { task: map.task });
    }
}

fn mark_lost(active: &mut Active, index: u32, restorable: bool) {
    let round = active.round_mut();
    round.suspicions.remove(&index);
    round.maps.lose(index, restorable);
}
