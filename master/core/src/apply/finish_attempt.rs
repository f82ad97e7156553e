//! `FinishAttempt`: records the outcome of an attempt. It is refused unless exactly this attempt is
//! granted to exactly this worker and epoch (S4). The first accepted outcome of a task wins (S2),
//! so repeated and late reports change nothing.

use vivat_shared::attempt::{
    AttemptFailure, Counters, MapDigest, Outcome, PartOutput, SkippedRecord,
};
use vivat_shared::cause::{FailureCause, JobFailure};
use vivat_shared::compat;
use vivat_shared::dataset::ReplicatedBlock;
use vivat_shared::details::Scope;
use vivat_shared::ids::{AttemptId, TaskId, TaskKind, WorkerEpoch, WorkerId};
use vivat_shared::limits::{
    LOSSES_MAX, OUTPUT_TAIL_BYTES_MAX, SKIPPED_BYTES_MAX, SKIPPED_RECORDS_MAX,
    SKIPPED_TEXT_BYTES_MAX,
};
use vivat_shared::run_time::RunReport;
use vivat_shared::size_code::SizeCode;
use vivat_shared::stage::ReplanReason;
use vivat_shared::timeline::{AttemptEnd, KillReason};

use super::Context;
use super::append_blocks::known_holders;
use super::effects::{
    LogOf, Lost, accept, charge_loss, end_job, end_work, fail_job, has_lost_input, input_of,
    keep_first, keep_log, known_reason, may_plan_maps_again, note_run, plan_again, plan_maps_again,
    release, reset_reduces, supersedes,
};
use super::failed_inputs::{check_first_inputs, lists_failed_inputs};
use super::finish_close::{CloseResult, check_blocks, finish_close};
use super::finish_notice::finish_notice;
use super::finish_plan::{Seal, finish_plan, finish_stages};
use super::full_disk::fills_disk_alone;
use crate::command::{Event, Rejection, Reply};
use crate::level::Level;
use crate::scheduler::{InputAvailability, input_availability, missing_holders};
use crate::state::timeline::SpanEnd;
use crate::state::{Active, AttemptLoss, Job, JobEnd, State};

pub(super) fn apply(
    context: &mut Context<'_>,
    attempt: AttemptId,
    worker: WorkerEpoch,
    outcome: &Outcome,
    run: &RunReport,
) -> Result<Reply, Rejection> {
    if context.state.is_telling(attempt, worker) {
        return Ok(finish_notice(context, attempt, worker, outcome));
    }
    context.state.check_live(attempt, worker)?;
    keep_log_of(context, attempt, worker, outcome);
    note_run(context.state, attempt, run);
    // An outcome that contradicts its task is a bug in the worker. It counts as a failure, because
    // nothing else would ever end the attempt.
    if let Err(cause) = take(context, attempt, worker, outcome, run) {
        let failure = AttemptFailure {
            log: None,
            cause,
            input: None,
            output_tail: String::new(),
        };
        fail(context, attempt, worker, &failure);
    }
    context.state.timeline.reported = None;
    Ok(Reply::Done)
}

#[expect(clippy::too_many_lines, reason = "it has one arm for each outcome")]
fn take(
    context: &mut Context<'_>,
    attempt: AttemptId,
    worker: WorkerEpoch,
    outcome: &Outcome,
    run: &RunReport,
) -> Result<(), FailureCause> {
    match outcome {
        Outcome::Planned {
            chunks,
            files,
            splits,
            crc32c,
            replaces,
            findings,
        } => {
            let seal = Seal {
                chunks: *chunks,
                files: *files,
                splits: *splits,
                crc32c: *crc32c,
            };
            finish_plan(
                context,
                attempt,
                worker,
                seal,
                replaces.as_ref(),
                *findings,
                run,
            )
        }
        Outcome::Mapped {
            segments,
            digest,
            counters,
            skipped,
            log: _,
        } => finish_map(context, attempt, worker, segments, *digest, counters, run)
            .map(|()| note_skipped(context, attempt, skipped)),
        Outcome::Reduced {
            output,
            blocks,
            counters,
            skipped,
            log: _,
        } => check_part(context.state, attempt, output, blocks).map(|()| {
            finish_reduce(context, attempt, worker, *output, blocks, counters, run);
            note_skipped(context, attempt, skipped);
            check_first_inputs(context, attempt);
            end_whole_work(context, attempt);
        }),
        Outcome::Closed {
            broadcast,
            metrics,
            again,
        } => {
            let verdict = CloseResult {
                broadcast,
                metrics,
                again: *again,
            };
            finish_close(context, attempt, worker, verdict, run)
        }
        Outcome::Staged(staged) => finish_stages(context, attempt, worker, staged, run),
        Outcome::Outdated { reason } => {
            outdate(context, attempt, worker, AttemptEnd::Killed, reason)
        }
        Outcome::Committed => finish_commit(context, attempt, worker, run),
        Outcome::Notified => Err(contradiction("nobody was to be told")),
        Outcome::Failed(failure) => take_failure(context, attempt, worker, failure, run),
        Outcome::Killed => {
            stop(context, attempt, worker, run);
            Ok(())
        }
        Outcome::HandedBack => {
            take_back(context, attempt, worker);
            Ok(())
        }
    }
}

/// Keeps the log of an attempt, so that it can be read after its worker is gone.
fn keep_log_of(
    context: &mut Context<'_>,
    attempt: AttemptId,
    worker: WorkerEpoch,
    outcome: &Outcome,
) {
    let lists_inputs = lists_failed_inputs(context.state, attempt, outcome);
    let of = match outcome {
        Outcome::Mapped { log, .. } | Outcome::Reduced { log, .. } => LogOf {
            lists_inputs,
            end: AttemptEnd::Accepted,
            problem: "",
            tail: "",
            log: log.as_ref(),
        },
        Outcome::Failed(failure) => LogOf {
            lists_inputs,
            end: AttemptEnd::Failed,
            problem: &failure.cause.to_string(),
            tail: tail(&failure.output_tail),
            log: failure.log.as_ref(),
        },
        Outcome::Planned { .. }
        | Outcome::Staged(_)
        | Outcome::Outdated { .. }
        | Outcome::Closed { .. }
        | Outcome::Committed
        | Outcome::Notified
        | Outcome::Killed
        | Outcome::HandedBack => return,
    };
    keep_log(context, attempt, worker, &of);
}

pub(super) fn contradiction(detail: &str) -> FailureCause {
    FailureCause::Internal {
        detail: detail.to_owned(),
    }
}

pub(super) fn expect_kind(attempt: AttemptId, kind: TaskKind) -> Result<(), FailureCause> {
    if attempt.task.kind == kind {
        return Ok(());
    }
    Err(contradiction("the outcome is one of another kind of task"))
}

fn finish_map(
    context: &mut Context<'_>,
    attempt: AttemptId,
    worker: WorkerEpoch,
    segments: &[SizeCode],
    digest: MapDigest,
    counters: &Counters,
    run: &RunReport,
) -> Result<(), FailureCause> {
    expect_kind(attempt, TaskKind::Map)?;
    let Some(active) = context.state.active_mut(attempt.job()) else {
        return Ok(());
    };
    let round = active.round_mut();
    if segments.len() != round.reducers as usize {
        return Err(contradiction("a map needs one segment for each partition"));
    }
    round.set_sizes(attempt.task.index, segments);

    let supersedes = supersedes(context.state, attempt.task, digest);
    accept(context, attempt, worker, counters, run);
    context.events.push(Event::SegmentsLocated {
        map: attempt,
        holder: worker,
    });
    if supersedes {
        reset_reduces(context, attempt.job());
    }
    Ok(())
}

fn finish_reduce(
    context: &mut Context<'_>,
    attempt: AttemptId,
    worker: WorkerEpoch,
    part: PartOutput,
    blocks: &[ReplicatedBlock],
    counters: &Counters,
    run: &RunReport,
) {
    accept(context, attempt, worker, counters, run);
    let partition = attempt.task.index;
    let blocks: Vec<ReplicatedBlock> = blocks
        .iter()
        .map(|block| known_holders(context.state, block))
        .collect();
    let count = blocks.len() as u64;
    let Some(active) = context.state.active_mut(attempt.job()) else {
        return;
    };
    let dataset = active.output.as_mut().map(|output| {
        output.parts.insert(partition, blocks);
        output.dataset
    });
    let round = active.round_mut();
    round.outputs[partition as usize] = part;
    round.preferred.remove(&partition);
    for suspicion in round.suspicions.values_mut() {
        suspicion.readers.remove(&partition);
    }
    round
        .suspicions
        .retain(|_, suspicion| !suspicion.readers.is_empty());
    if let Some(output) = dataset {
        context.state.directory.change_output(output, count, 0);
    }
}

/// Ends the round if this was its last partition. This happens in the same entry, because a later
/// one might never come.
fn end_whole_work(context: &mut Context<'_>, attempt: AttemptId) {
    let active = context.state.job(attempt.job()).and_then(Job::active);
    if active.is_some_and(|active| active.round().reduces.all_completed()) {
        end_work(context, attempt.job());
    }
}

/// Adds the first skipped records to the job's list. Fails the job if it has skipped too many.
fn note_skipped(context: &mut Context<'_>, attempt: AttemptId, skipped: &[SkippedRecord]) {
    let keeps_first = context.state.level() >= Level::V0_2;
    // Only these records have their reason in the log, and so on all masters.
    let has_reasons = context.state.level() >= Level::V0_3 && attempt.task.kind == TaskKind::Map;
    let Some(job) = context.state.job_mut(attempt.job()) else {
        return;
    };
    for record in skipped {
        let mut record = bounded(record);
        record.passed_over = record.passed_over.filter(|_| has_reasons);
        // Reruns and later rounds skip the same records again.
        let is_told = keeps_first && keep_first(&mut job.skipped, &record);
        if !is_told && job.skipped.len() < SKIPPED_RECORDS_MAX && !job.skipped.contains(&record) {
            job.skipped.push(record);
        }
    }
    let (skipped, skipped_max) = (job.skipped_records, job.spec.skipped_max);
    if skipped > skipped_max {
        let cause = FailureCause::TooManySkipped {
            skipped,
            skipped_max,
        };
        fail_job(context, attempt.job(), cause);
    }
}

fn bounded(record: &SkippedRecord) -> SkippedRecord {
    let text = |text: &String| {
        let end = text.floor_char_boundary(SKIPPED_TEXT_BYTES_MAX);
        text[..end].to_owned()
    };
    let bytes = record.bytes.len().min(SKIPPED_BYTES_MAX);
    SkippedRecord {
        display: text(&record.display),
        offset: record.offset,
        bytes: record.bytes[..bytes].to_vec(),
        problem: text(&record.problem),
        passed_over: record.passed_over,
    }
}

/// Checks that the attempt may have written these blocks, and that each has a holder.
fn check_part(
    state: &State,
    attempt: AttemptId,
    part: &PartOutput,
    blocks: &[ReplicatedBlock],
) -> Result<(), FailureCause> {
    expect_kind(attempt, TaskKind::Reduce)?;
    let output = state
        .job(attempt.job())
        .and_then(Job::active)
        .and_then(|active| active.output.as_ref());
    let Some(output) = output else {
        return if blocks.is_empty() {
            Ok(())
        } else {
            Err(contradiction("blocks of an output that is no dataset"))
        };
    };
    let AttemptId { task, .. } = attempt;
    let bytes = check_blocks(state, output.dataset, task.index, attempt, blocks)?;
    if bytes == part.bytes {
        return Ok(());
    }
    Err(contradiction("the blocks of a part are not the part"))
}

fn finish_commit(
    context: &mut Context<'_>,
    attempt: AttemptId,
    worker: WorkerEpoch,
    run: &RunReport,
) -> Result<(), FailureCause> {
    expect_kind(attempt, TaskKind::Commit)?;
    accept(context, attempt, worker, &Counters::new(), run);
    end_job(context, attempt.job(), JobEnd::Succeeded);
    Ok(())
}

fn fail(
    context: &mut Context<'_>,
    attempt: AttemptId,
    worker: WorkerEpoch,
    failure: &AttemptFailure,
) {
    let may_be_read = may_be_read(context.state, attempt.task, &failure.cause);
    let is_final = failure.cause.is_final()
        || fills_disk_alone(context.state, attempt, worker.worker, &failure.cause);
    let idle = release(context.state, attempt, worker, Some(SpanEnd::Failed));
    context.events.push(Event::AttemptFinished {
        attempt,
        worker,
        accepted: false,
    });
    let Some(job) = context.state.job_mut(attempt.job()) else {
        return;
    };
    job.counts.failed += 1;
    // If another worker has the input or may return with it, the failure counts as a loss. A job
    // can't wait for ever this way, because losses are limited too.
    let (loss, failures_max) = if may_be_read {
        (AttemptLoss::Moved, LOSSES_MAX)
    } else {
        (AttemptLoss::Failed, job.spec.attempts_max)
    };
    let AttemptId { task, number } = attempt;
    let failures = job
        .active_mut()
        .and_then(|active| active.table_mut(task))
        .map_or(0, |table| {
            table.record_loss(task.index, number, worker.worker, loss)
        });
    if is_final || failures >= failures_max {
        let failure = JobFailure {
            cause: with_holders(context.state, task, &failure.cause),
            attempt: Some(attempt),
            worker: Some(worker.worker),
            input: failure
                .input
                .clone()
                .or_else(|| input_of(context.state, task)),
            failures: u32::from(failures),
            output_tail: tail(&failure.output_tail).to_owned(),
        };
        end_job(context, task.round.job, JobEnd::Failed(Box::new(failure)));
    } else if idle {
        context.events.push(Event::TaskIdle { task });
    }
}

/// Ends a task that cannot go on, and plans its step or its round again.
fn outdate(
    context: &mut Context<'_>,
    attempt: AttemptId,
    worker: WorkerEpoch,
    end: AttemptEnd,
    reason: &str,
) -> Result<(), FailureCause> {
    let active = context.state.job(attempt.job()).and_then(Job::active);
    let known = known_reason(context.state, reason);
    let is_of_maps =
        known == ReplanReason::WrongGuess && may_plan_maps_again(context.state, attempt);
    let job = context.state.job(attempt.job());
    let is_of_commit = known == ReplanReason::TableChanged
        && attempt.task.kind == TaskKind::Commit
        && job.is_some_and(|job| job.has_stages(attempt.task.round))
        && active.is_some_and(|active| active.written.is_none());
    if active.and_then(Active::stage).is_none() && !is_of_maps && !is_of_commit {
        return Err(contradiction("only a stage can outdate its plan"));
    }
    let end = if end == AttemptEnd::Failed {
        SpanEnd::Failed
    } else {
        SpanEnd::killed(known.kill_reason())
    };
    give_up(context, attempt, worker, Some(end));
    if let Some(job) = context.state.job_mut(attempt.job()) {
        if end.is_killed() {
            job.counts.killed += 1;
        } else {
            job.counts.failed += 1;
        }
    }
    if is_of_maps {
        plan_maps_again(context, attempt.job());
    } else {
        plan_again(context, attempt.job(), reason);
    }
    Ok(())
}

/// Counts a failure, or plans again if the task needs the lost output of a stage.
fn take_failure(
    context: &mut Context<'_>,
    attempt: AttemptId,
    worker: WorkerEpoch,
    failure: &AttemptFailure,
    run: &RunReport,
) -> Result<(), FailureCause> {
    let active = context.state.job(attempt.job()).and_then(Job::active);
    if matches!(failure.cause, FailureCause::InputUnreachable { .. })
        && active.is_some_and(|active| has_lost_input(context.state, active))
    {
        let reason = compat::replan_text(&ReplanReason::LostStage);
        return outdate(context, attempt, worker, AttemptEnd::Failed, &reason);
    }
    fail(context, attempt, worker, failure);
    if !context.state.active.contains(&attempt.job())
        && let Some(reported) = context.state.reported_mut(attempt.job())
    {
        reported
            .failure
            .merge_if(&run.details, |scope| scope == Scope::Failure);
    }
    Ok(())
}

/// Returns true if a task could not reach its blocks, but a worker has them or may return with
/// them. This happens because a dead worker is not declared lost at once.
fn may_be_read(state: &State, task: TaskId, cause: &FailureCause) -> bool {
    let is_about_input = matches!(cause, FailureCause::InputUnreachable { .. });
    let Some(job) = state.job(task.round.job).filter(|_| is_about_input) else {
        return false;
    };
    if let Some((_, stage)) = job.active().and_then(Active::stage) {
        return !stage.inputs.is_empty();
    }
    if task.kind == TaskKind::Plan {
        return !job.kept_stages.surveys.is_empty();
    }
    task.kind == TaskKind::Map
        && matches!(
            input_availability(state, job, task.index, state.age_ms),
            InputAvailability::Here | InputAvailability::Away
        )
}

/// If a map could not read its dataset, extends the cause with the lost workers that hold the data.
fn with_holders(state: &State, task: TaskId, cause: &FailureCause) -> FailureCause {
    let job = state.job(task.round.job);
    let job = job.filter(|_| task.kind == TaskKind::Map && state.level() >= Level::V0_2);
    let holders = job.map_or_else(Vec::new, |job| missing_holders(state, job, task.index));
    match cause {
        FailureCause::InputUnreachable { path, detail } if !holders.is_empty() => {
            let holders: Vec<String> = holders.iter().map(WorkerId::to_string).collect();
            let holders = holders.join(", ");
            FailureCause::InputUnreachable {
                path: path.clone(),
                detail: format!("{detail}; its only copies are on lost workers: {holders}"),
            }
        }
        cause => cause.clone(),
    }
}

/// Returns the end of a text, cut to the length that is kept.
fn tail(text: &str) -> &str {
    let start = text.len().saturating_sub(OUTPUT_TAIL_BYTES_MAX);
    &text[text.ceil_char_boundary(start)..]
}

/// Ends an attempt without a result. It doesn't count as a failure. Returns true if its task is
/// idle now.
fn give_up(
    context: &mut Context<'_>,
    attempt: AttemptId,
    worker: WorkerEpoch,
    end: Option<SpanEnd>,
) -> bool {
    let idle = release(context.state, attempt, worker, end);
    context.events.push(Event::AttemptFinished {
        attempt,
        worker,
        accepted: false,
    });
    idle
}

/// Takes back an attempt that the worker returned before it began. It doesn't count as started, as
/// a failure or as a loss. Otherwise a drain or an idle worker could fail jobs. But each grant uses
/// up an attempt number. A task with no numbers left can never be granted again, so its job fails.
fn take_back(context: &mut Context<'_>, attempt: AttemptId, worker: WorkerEpoch) {
    let idle = give_up(context, attempt, worker, None);
    let AttemptId { task, number } = attempt;
    if let Some(job) = context.state.job_mut(attempt.job()) {
        let table = job.active().and_then(|active| active.table(task));
        // The rerun still counts while a backup attempt of the task is running.
        let rerun = idle && table.is_some_and(|table| table.was_completed(task.index));
        job.counts.started -= 1;
        let reruns = &mut job.counts.reruns_of_completed;
        *reruns = reruns.saturating_sub(u64::from(rerun));
    }
    if number == u16::MAX {
        let failure = JobFailure {
            cause: contradiction("handed back until the numbers of its attempts were used up"),
            attempt: Some(attempt),
            worker: Some(worker.worker),
            input: input_of(context.state, task),
            failures: 0,
            output_tail: String::new(),
        };
        end_job(context, task.round.job, JobEnd::Failed(Box::new(failure)));
    } else if idle {
        context.events.push(Event::TaskIdle { task });
    }
}

/// Ends an attempt that was stopped while it ran. This costs no retry, but it counts as a loss, and
/// losses are limited.
fn stop(context: &mut Context<'_>, attempt: AttemptId, worker: WorkerEpoch, run: &RunReport) {
    let reason = run.kill_reason.unwrap_or(KillReason::WorkerStopped);
    let idle = give_up(context, attempt, worker, Some(SpanEnd::killed(reason)));
    if let Some(job) = context.state.job_mut(attempt.job()) {
        job.counts.killed += 1;
    }
    let lost = Lost {
        attempt,
        worker,
        loss: None,
    };
    if !charge_loss(context, lost) && idle {
        let task = attempt.task;
        context.events.push(Event::TaskIdle { task });
    }
}
