//! `FinishAttempt`: records the outcome of an attempt. It is refused unless exactly this attempt is
//! granted to exactly this worker and epoch (S4). The first accepted outcome of a task wins (S2),
//! so repeated and late reports change nothing.

use vivat_shared::attempt::{AttemptFailure, Counters, MapDigest, Outcome, PartOutput};
use vivat_shared::cause::{FailureCause, JobFailure};
use vivat_shared::dataset::ReplicatedBlock;
use vivat_shared::details::StoreGivenUp;
use vivat_shared::ids::{AttemptId, TaskKind, WorkerEpoch};
use vivat_shared::run_time::RunReport;
use vivat_shared::size_code::SizeCode;
use vivat_shared::stage::ReplanReason;
use vivat_shared::timeline::{AttemptEnd, KillReason};

use super::Context;
use super::append_blocks::known_holders;
use super::disk_limit::enforce_after_part;
use super::effects::{
    LogOf, Lost, accept, begin_early_stages, charge_loss, end_job, end_stage, end_work, input_of,
    is_out_of_order, keep_log, known_reason, lose_segments, may_plan_maps_again, note_run,
    plan_again, plan_in_order, plan_maps_again, release, requeue, reset_reduces, supersedes,
};
use super::fail_attempt::{Charge, fail, tail, take_failure};
use super::failed_inputs::{check_first_inputs, lists_failed_inputs};
use super::finish_close::{CloseResult, check_blocks, finish_close};
use super::finish_notice::finish_notice;
use super::finish_plan::{Seal, finish_plan, finish_stages};
use super::judge_segment::is_asked_to_move;
use super::second_opinion::doubt_absences;
use super::shortage::prefers_larger_worker;
use super::skipped_records::note_skipped;
use super::store_outage::{OutageResponse, note_outage};
use crate::command::{Event, Rejection, Reply};
use crate::level::Level;
use crate::state::timeline::SpanEnd;
use crate::state::{Active, AttemptLoss, Job, JobEnd, Shortage, State};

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
    note_run(context.state, attempt, run);
    let outage = if matches!(outcome, Outcome::Failed(_)) {
        note_outage(context.state, attempt.task, worker.worker, run)
    } else {
        None
    };
    let (outcome, given_up) = match &outage {
        Some(OutageResponse::Wait) => (&Outcome::HandedBack, None),
        Some(OutageResponse::GiveUp(store)) => (outcome, Some(store)),
        None => (outcome, None),
    };
    keep_log_of(context, attempt, worker, outcome);
    // An outcome that contradicts its task is a bug in the worker. It counts as a failure, because
    // nothing else would ever end the attempt.
    if let Err(cause) = take(context, attempt, worker, outcome, run, given_up) {
        refuse(context, attempt, worker, cause);
    }
    context.state.timeline.reported = None;
    Ok(Reply::Done)
}

/// Ends an attempt whose outcome cannot be taken.
fn refuse(context: &mut Context<'_>, attempt: AttemptId, worker: WorkerEpoch, cause: FailureCause) {
    let state = &*context.state;
    // Others cannot read the blocks that this worker has written. Neither the task nor a disk has
    // failed: the worker has not heard yet that it should give its attempts up.
    if state.level >= Level::V0_7 && !state.reliance().serves(worker.worker, Some(attempt.job())) {
        return stop(context, attempt, worker, KillReason::Stalled);
    }
    let failure = AttemptFailure {
        log: None,
        cause,
        input: None,
        output_tail: String::new(),
    };
    fail(context, attempt, worker, &failure, Charge::Usual);
}

#[expect(clippy::too_many_lines, reason = "it has one arm for each outcome")]
fn take(
    context: &mut Context<'_>,
    attempt: AttemptId,
    worker: WorkerEpoch,
    outcome: &Outcome,
    run: &RunReport,
    given_up: Option<&StoreGivenUp>,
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
            enforce_after_part(context, attempt.job(), output.bytes);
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
        Outcome::Failed(failure) => take_failure(context, attempt, worker, failure, run, given_up),
        Outcome::Killed => {
            let reason = run.kill_reason.unwrap_or(KillReason::WorkerStopped);
            stop(context, attempt, worker, reason);
            Ok(())
        }
        Outcome::HandedBack => {
            doubt_absences(context.state, attempt.task, worker.worker, run);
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
    // A worker whose data cannot be read finishes maps until it hears of that.
    if !context
        .state
        .reliance()
        .serves(worker.worker, Some(attempt.job()))
    {
        lose_segments(context, attempt.job(), worker, false);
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
    let active = context.state.active_mut(attempt.job());
    let Some(open) = active.and_then(|active| active.open_round_mut(attempt.task.round)) else {
        return;
    };
    let dataset = open.output.as_mut().map(|output| {
        output.parts.insert(partition, blocks);
        output.dataset
    });
    let round = open.round;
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
    let round = attempt.task.round;
    let id = attempt.job();
    let Some(active) = context.state.job(id).and_then(Job::active) else {
        return;
    };
    let open = active.open_round(round);
    if !open.is_some_and(|open| open.round.reduces.all_completed()) {
        begin_early_stages(context, id);
    } else if round == active.round().id {
        end_work(context, id);
    } else {
        end_stage(context, round);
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
        .and_then(|active| active.open_round(attempt.task.round)?.output);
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

/// Ends a task that cannot go on, and plans its step or its round again.
pub(super) fn outdate(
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
    let idle = give_up(context, attempt, worker, Some(end));
    if let Some(job) = context.state.job_mut(attempt.job()) {
        if end.is_killed() {
            job.counts.killed += 1;
        } else {
            job.counts.failed += 1;
        }
    }
    let job = context.state.job(attempt.job());
    if is_of_maps {
        plan_maps_again(context, attempt.job());
    } else if known == ReplanReason::OutOfMemory
        && prefers_larger_worker(context.state, attempt.task, worker.worker)
    {
        let lacked = Lost {
            attempt,
            worker,
            loss: Some(AttemptLoss::Lacked(Shortage::SlotMemory)),
        };
        requeue(context, lacked, idle);
    } else if known == ReplanReason::DiskFull
        && context.state.level >= Level::V0_8
        && job.is_some_and(is_out_of_order)
    {
        plan_in_order(context, attempt.job());
    } else {
        plan_again(context, attempt.task.round, reason);
    }
    Ok(())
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
    let is_moved = is_asked_to_move(context.state, attempt, worker.worker);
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
    // Otherwise the same worker could get the task again, without a bound.
    let moved = Lost {
        attempt,
        worker,
        loss: Some(AttemptLoss::Moved),
    };
    if is_moved && charge_loss(context, moved) {
        return;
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
fn stop(context: &mut Context<'_>, attempt: AttemptId, worker: WorkerEpoch, reason: KillReason) {
    let idle = give_up(context, attempt, worker, Some(SpanEnd::killed(reason)));
    if let Some(job) = context.state.job_mut(attempt.job()) {
        job.counts.killed += 1;
    }
    let lost = Lost {
        attempt,
        worker,
        // Workers give this reason only to a leader of level 5, which has asked for the attempt.
        loss: (reason == KillReason::Stalled).then_some(AttemptLoss::Moved),
    };
    requeue(context, lost, idle);
}
