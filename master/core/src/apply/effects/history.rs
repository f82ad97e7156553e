//! Records the history of ended attempts: timeline rows and the throughput of their workers.

use vivat_shared::attempt::Counters;
use vivat_shared::ids::{AttemptId, JobId, TaskKind, WorkerEpoch};
use vivat_shared::timeline::AttemptEnd;

use super::credit::give_credit;
use crate::limits::{MISHAPS_MAX, TIMELINE_ROWS_MAX};
use crate::state::State;
use crate::state::timeline::{Span, ended_spans};

/// Maximum number of rows of one round.
const ROWS_MAX: usize = TIMELINE_ROWS_MAX as usize;

/// Records an attempt that ended without a result. Must be called while it is still granted.
pub(in crate::apply) fn note_mishap(
    state: &mut State,
    attempt: AttemptId,
    worker: WorkerEpoch,
    end: AttemptEnd,
) {
    give_credit(state, attempt, worker, &Counters::new());
    let age_ms = state.age_ms;
    let Some(job) = state.job_mut(attempt.job()) else {
        return;
    };
    let ended_ms = job.since_submission_ms(age_ms);
    let Some(active) = job.active_mut() else {
        return;
    };
    let AttemptId { task, number } = attempt;
    let began_ms = active
        .table(task)
        .and_then(|table| table.granted_at_ms(task.index, number));
    if let Some(began_ms) = began_ms
        && active.mishaps.len() < MISHAPS_MAX
    {
        active.mishaps.push(Span {
            kind: task.kind,
            index: task.index,
            number,
            worker: worker.worker,
            began_ms,
            ended_ms,
            end,
        });
    }
}

/// Turns the attempts of the current round into rows of the timeline. Called before its tables are
/// dropped.
pub(in crate::apply) fn keep_rows(state: &mut State, job: JobId) {
    let Some(active) = state.active_mut(job) else {
        return;
    };
    let round = active.round().id;
    // If the round has too many rows, the first ones are dropped.
    let beyond = ended_spans(active).count().saturating_sub(ROWS_MAX);
    let spans: Vec<Span> = ended_spans(active).skip(beyond).collect();
    active.mishaps.clear();
    let highest = active.highest_number();
    state.timeline.keep(round, spans);
    if let Some(job) = state.job_mut(job) {
        job.numbers = job.numbers.max(highest);
    }
}

/// Adds an accepted map to its worker's score. Must be called while it is still granted.
pub(in crate::apply) fn note_pace(state: &mut State, attempt: AttemptId, worker: WorkerEpoch) {
    let AttemptId { task, number } = attempt;
    if task.kind != TaskKind::Map {
        return;
    }
    let age_ms = state.age_ms;
    let Some(job) = state.job(attempt.job()) else {
        return;
    };
    let granted = job.active().and_then(|active| {
        let at_ms = active.table(task)?.granted_at_ms(task.index, number)?;
        let bytes = active.round().input_range(task.index)?.bytes;
        Some((job.submitted_age_ms + u64::from(at_ms), bytes))
    });
    if let (Some((began_ms, bytes)), Some(holder)) = (granted, state.worker_mut(worker.worker)) {
        let held = holder.held();
        let slots = holder.info.slots;
        holder
            .throughput
            .add(bytes, began_ms..age_ms, held.min(slots));
    }
}
