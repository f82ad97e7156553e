//! Decides what follows from a failed attempt: a wait for a store, a new plan, a second opinion,
//! a larger worker, another attempt, or the end of the job.

use vivat_shared::attempt::AttemptFailure;
use vivat_shared::cause::{FailureCause, JobFailure};
use vivat_shared::compat;
use vivat_shared::details::{Scope, StoreGivenUp};
use vivat_shared::ids::{AttemptId, TaskId, TaskKind, WorkerEpoch, WorkerId};
use vivat_shared::limits::{LOSSES_MAX, OUTPUT_TAIL_BYTES_MAX};
use vivat_shared::run_time::RunReport;
use vivat_shared::stage::ReplanReason;
use vivat_shared::timeline::AttemptEnd;

use super::Context;
use super::effects::{end_job, has_lost_input, input_of, plan_in_order, release};
use super::finish_attempt::outdate;
use super::full_disk::fills_disk_alone;
use super::second_opinion::doubt_failure;
use super::shortage::{early_queries, has_larger_worker, shortage};
use crate::command::Event;
use crate::level::Level;
use crate::scheduler::{InputAvailability, input_availability, missing_holders};
use crate::state::timeline::SpanEnd;
use crate::state::{AttemptLoss, Job, JobEnd, Shortage, State, must_not_repeat};

/// How a failure counts against its task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Charge {
    /// As its cause and the job's limit of attempts say.
    Usual,
    /// The failure ends the job.
    Final,
    /// The job goes on, because another worker is asked first.
    Opinion,
    /// As a loss: the task only has to run elsewhere, or later. Losses are limited, too.
    Loss,
    /// As a loss, too: the task has to run on a larger worker.
    Lacked(Shortage),
}

/// Counts a failure, or plans again if the task needs the lost output of a stage. `given_up` is set
/// if the job has waited in vain for the store that has caused it.
pub(super) fn take_failure(
    context: &mut Context<'_>,
    attempt: AttemptId,
    worker: WorkerEpoch,
    failure: &AttemptFailure,
    run: &RunReport,
    given_up: Option<&StoreGivenUp>,
) -> Result<(), FailureCause> {
    let active = context.state.job(attempt.job()).and_then(Job::active);
    if matches!(failure.cause, FailureCause::InputUnreachable { .. })
        && active.is_some_and(|active| has_lost_input(context.state, active, attempt.task.round))
    {
        let reason = compat::replan_text(&ReplanReason::LostStage);
        return outdate(context, attempt, worker, AttemptEnd::Failed, &reason);
    }

    // A store may have taken the last put of a commit, and only its answer is missing.
    if given_up.is_some()
        && attempt.task.kind == TaskKind::Commit
        && let Some(active) = context.state.active_mut(attempt.job())
    {
        active.unsettled = Some(attempt);
    }
    let cause = &failure.cause;
    let charge = match doubt_failure(context.state, attempt.task, worker.worker, cause, run) {
        Some(charge) => charge,
        // A job that may not wait at all has its usual attempts instead.
        None if given_up.is_some_and(|store| store.waited_ms > 0) => Charge::Final,
        None if may_be_read(context.state, attempt.task, cause) => Charge::Loss,
        None => Charge::Usual,
    };
    let lacked = decisive_shortage(context.state, attempt, worker.worker, cause, run);
    let mut early = Vec::new();
    let charge = match lacked {
        Some(kind) if has_larger_worker(context.state, attempt.task, worker.worker, kind) => {
            Charge::Lacked(kind)
        }
        Some(Shortage::Disk) => {
            early = early_queries(context.state, attempt.task);
            if early.is_empty() {
                charge
            } else {
                Charge::Loss
            }
        }
        Some(Shortage::SlotMemory | Shortage::CommandMemory) | None => charge,
    };
    fail(context, attempt, worker, failure, charge);
    for query in early {
        plan_in_order(context, query);
    }

    if !context.state.active.contains(&attempt.job())
        && let Some(reported) = context.state.reported_mut(attempt.job())
    {
        reported
            .failure
            .merge_if(&run.details, |scope| scope == Scope::Failure);
        reported.failure.extend(given_up.cloned());
    }
    Ok(())
}

/// Returns what an attempt has lacked, if its task may run again. A full disk first gets the usual
/// attempts, because other tasks free their room.
fn decisive_shortage(
    state: &State,
    attempt: AttemptId,
    worker: WorkerId,
    cause: &FailureCause,
    run: &RunReport,
) -> Option<Shortage> {
    let kind = shortage(state, cause, &run.details)?;
    let job = state.job(attempt.job())?;
    let is_decisive = kind != Shortage::Disk
        || is_last_attempt(job, attempt.task)
        || fills_disk_alone(state, attempt, worker, cause);
    (is_decisive && !must_not_repeat(job, attempt.task, run)).then_some(kind)
}

/// Returns true if one more failure uses up the attempts of a task.
fn is_last_attempt(job: &Job, task: TaskId) -> bool {
    let table = job.active().and_then(|active| active.table(task));
    let earlier_failures = table.map_or(0, |table| table.failures(task.index));
    earlier_failures.saturating_add(1) >= job.spec.attempts_max
}

/// Ends a failed attempt, and its job if the task gets no further one.
pub(super) fn fail(
    context: &mut Context<'_>,
    attempt: AttemptId,
    worker: WorkerEpoch,
    failure: &AttemptFailure,
    charge: Charge,
) {
    let is_final = match charge {
        Charge::Usual => {
            failure.cause.is_final()
                || fills_disk_alone(context.state, attempt, worker.worker, &failure.cause)
        }
        Charge::Final => true,
        Charge::Opinion | Charge::Loss | Charge::Lacked(_) => false,
    };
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

    let is_last = is_last_attempt(job, attempt.task);
    let (loss, failures_max) = match charge {
        Charge::Usual | Charge::Final => (AttemptLoss::Failed, job.spec.attempts_max),
        Charge::Loss => (AttemptLoss::Moved, LOSSES_MAX),
        Charge::Lacked(kind) => (AttemptLoss::Lacked(kind), LOSSES_MAX),
        // If the next worker agrees, the job fails "at once", and not "after 2 attempts".
        Charge::Opinion if failure.cause.is_final() || is_last => (AttemptLoss::Moved, LOSSES_MAX),
        Charge::Opinion => (AttemptLoss::Failed, job.spec.attempts_max),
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

/// Returns true if a task could not reach its blocks, but a worker has them or may return with
/// them. This happens because a dead worker is not declared lost at once.
fn may_be_read(state: &State, task: TaskId, cause: &FailureCause) -> bool {
    if !matches!(cause, FailureCause::InputUnreachable { .. }) {
        return false;
    }
    let Some(job) = state.job(task.round.job) else {
        return false;
    };
    if let Some(active) = job.active()
        && let Some((_, stage)) = active.stages.in_round(task.round)
    {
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
    if task.kind != TaskKind::Map || state.level() < Level::V0_2 {
        return cause.clone();
    }
    let job = state.job(task.round.job);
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
pub(super) fn tail(text: &str) -> &str {
    let start = text.len().saturating_sub(OUTPUT_TAIL_BYTES_MAX);
    &text[text.ceil_char_boundary(start)..]
}
