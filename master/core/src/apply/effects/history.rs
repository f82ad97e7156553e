//! Records the history of ended attempts: timeline rows and the throughput of their workers.

use vivat_shared::attempt::Counters;
use vivat_shared::details::{KilledAttempts, Scope};
use vivat_shared::ids::{AttemptId, JobId, RoundId, TaskKind, WorkerEpoch};
use vivat_shared::run_time::RunReport;

use super::credit::give_credit;
use crate::level::Level;
use crate::limits::{MISHAPS_MAX, MISHAPS_OF_TASK_MAX, TIMELINE_ROWS_MAX};
use crate::state::open_rounds::OpenRoundMut;
use crate::state::timeline::{Span, SpanEnd, accepted_spans, ended_spans, planned_input};
use crate::state::{Job, State};

/// Maximum number of rows of one round.
const ROWS_MAX: usize = TIMELINE_ROWS_MAX as usize;

/// Takes what the worker says about the attempt that the current command ends.
pub(in crate::apply) fn note_run(state: &mut State, attempt: AttemptId, run: &RunReport) {
    if let Some(reported) = state.reported_mut(attempt.job()) {
        reported
            .lasting
            .merge_if(&run.details, |scope| scope == Scope::Job);
    }
    if state.level < Level::V0_3 || !run.time.is_measured() {
        return;
    }
    state.timeline.reported = Some((attempt, run.time));
    let active = state.job(attempt.job()).and_then(Job::active);
    let planned = active.and_then(|active| planned_input(active, attempt.task));
    state
        .timeline
        .keep_input(attempt.task, planned.as_ref().unwrap_or(&run.input));
}

/// Keeps the row of an attempt that left no result, unless its round has too many of them.
fn keep_mishap(open: &mut OpenRoundMut<'_>, span: Span, level: Level) {
    let tasks = open.round.maps.len() as usize + open.round.reduces.len() as usize;
    let mishaps_max = if level < Level::V0_3 {
        MISHAPS_MAX
    } else {
        ROWS_MAX.min(MISHAPS_MAX + MISHAPS_OF_TASK_MAX * tasks)
    };
    if open.mishaps.len() < mishaps_max {
        open.mishaps.push(span);
    }
}

/// Records an attempt that is about to be accepted. If its task was accepted before, that attempt
/// must leave the task's columns.
pub(in crate::apply) fn note_accepted(state: &mut State, attempt: AttemptId) {
    let time = state.timeline.reported_time(attempt);
    let level = state.level;
    let task = attempt.task;
    let Some(active) = state.active_mut(attempt.job()) else {
        return;
    };
    let earlier = active.open_round(task.round).and_then(|open| {
        accepted_spans(active, open, task.kind, task.index..task.index + 1).next()
    });
    let tasks = active.table(task).map_or(0, |table| table.len());
    let Some(mut open) = active.open_round_mut(task.round) else {
        return;
    };
    if let Some(earlier) = earlier
        && level >= Level::V0_3
    {
        keep_mishap(&mut open, earlier, level);
    }
    if task.kind == TaskKind::Map {
        open.round.ran_on.remove(&task.index);
    }
    open.run_times.set(task, tasks, time);
}

/// Records an attempt that ended without a result. Must be called while it is still granted.
pub(in crate::apply) fn note_mishap(
    state: &mut State,
    attempt: AttemptId,
    worker: WorkerEpoch,
    mut end: SpanEnd,
) {
    give_credit(state, attempt, worker, end.into(), &Counters::new());
    if let Some(reason) = end.kill_reason() {
        match state.reported_mut(attempt.job()) {
            Some(reported) => reported.lasting.add(&KilledAttempts {
                reason: reason.word().to_owned(),
                count: 1,
            }),
            // Older masters keep no reason.
            None => end = SpanEnd::Killed { reason: None },
        }
    }

    let (time, level) = (state.timeline.reported_time(attempt), state.level);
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
        && let Some(mut open) = active.open_round_mut(task.round)
    {
        let span = Span {
            kind: task.kind,
            index: task.index,
            number,
            worker: worker.worker,
            began_ms,
            ended_ms,
            end,
            time,
        };
        keep_mishap(&mut open, span, level);
    }
}

/// Turns the attempts of the open rounds into rows of the timeline. Called before their tables are
/// dropped.
pub(in crate::apply) fn keep_rows(state: &mut State, job: JobId) {
    let active = state.job(job).and_then(Job::active).into_iter();
    let rounds = active.flat_map(|active| active.rounds().map(|round| round.id));
    for round in Vec::from_iter(rounds) {
        keep_rows_of(state, round);
    }
}

/// Does the same for one of them.
pub(super) fn keep_rows_of(state: &mut State, round: RoundId) {
    let is_whole = state.level >= Level::V0_3;
    let job = round.job;
    let Some(active) = state.active_mut(job) else {
        return;
    };
    let Some(open) = active.open_round(round) else {
        return;
    };
    // Older masters forget attempts whose output was lost, and all must have the same rows.
    let rows = || {
        ended_spans(active, open).filter(|span| is_whole || !span.has_lost_output(active, round))
    };
    // If the round has too many rows, the first ones are dropped.
    let beyond = rows().count().saturating_sub(ROWS_MAX);
    let spans: Vec<Span> = rows().skip(beyond).collect();
    if let Some(open) = active.open_round_mut(round) {
        open.mishaps.clear();
        *open.run_times = Default::default();
    }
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
