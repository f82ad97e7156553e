//! Ends jobs.

use std::collections::BTreeSet;

use vivat_shared::cause::FailureCause;
use vivat_shared::ids::{AttemptId, DatasetId, JobId, TaskId, TaskKind};
use vivat_shared::timeline::KillReason;
use vivat_shared::view::TaskCounts;

use super::early_stages::give_up_early_details;
use super::history::{keep_rows, note_mishap};
use super::kept_stages::{bound_kept_stages, keep_outputs};
use super::notices::owe;
use super::release_dataset;
use super::reuse::keep_tasks;
use crate::apply::retry_job::bound_kept;
use crate::apply::{Context, schedules};
use crate::command::Event;
use crate::level::Level;
use crate::state::timeline::SpanEnd;
use crate::state::{Active, Ended, Job, JobEnd, Life, Resume, State};

/// Ends an active job: revokes its attempts and drops its tables. Does nothing if the job has
/// already ended, because its end is final (S3).
pub(in crate::apply) fn end_job(context: &mut Context<'_>, id: JobId, end: JobEnd) {
    let now_ms = context.state.now_ms;
    stop_all(context.state, id, &end);
    keep_stage(context.state, id);
    give_up_early_details(context.state, id);
    keep_rows(context.state, id);
    keep_outputs(context.state, id);
    let uploads = context.state.uploads(id);
    let Some(job) = context.state.job_mut(id) else {
        return;
    };
    let Life::Active(active) = &job.life else {
        return;
    };
    assert!(
        end != JobEnd::Succeeded || is_whole(active),
        "S2: {id} succeeds without every partition"
    );
    let live = active.live();
    let unsettled = unsettled_commit(active, &end);
    let resume = match &end {
        JobEnd::Succeeded => None,
        JobEnd::Failed(_) | JobEnd::Cancelled => {
            Some(Box::new(Resume::new(job, active, unsettled, uploads)))
        }
    };
    let read = job.reads();
    let outputs: Vec<DatasetId> = active.outputs().collect();
    let round = active.round();
    let ended = Ended {
        at_ms: now_ms.max(job.started_at_ms.unwrap_or(job.submitted_at_ms)),
        round: round.id,
        maps: stopped(round.maps.counts()),
        reduces: stopped(round.reduces.counts()),
        unsettled_commit: unsettled,
        resume,
        end: end.clone(),
    };
    job.counts.killed += live.len() as u64;
    let before = std::mem::replace(&mut job.life, Life::Ended(Box::new(ended)));
    job.datasets.clear();
    job.side_datasets.clear();
    let kept = job.reads();
    if let Some(deadline_ms) = job.deadline_age_ms() {
        context.state.timeouts.remove(&(deadline_ms, id));
    }
    context.state.active.remove(&id);
    context.state.ended.push_back(id);
    if let Life::Active(active) = before {
        keep_tasks(context, id, *active, &end);
    }
    let unread = read.difference(&kept).copied().collect();
    close_datasets(context, id, unread, outputs);
    owe(context, id);
    schedules::note_end(context.state, id, &end);
    bound_kept_stages(context, id, &end);
    bound_kept(context);
    for (attempt, worker) in live {
        context.state.unlink(attempt, worker);
        let revoked = Event::AttemptRevoked { attempt, worker };
        context.events.push(revoked);
    }
    context.events.push(Event::JobChanged { job: id });
    context.events.push(Event::JobEnded { job: id });
}

/// Records in the timeline that the running attempts are stopped.
fn stop_all(state: &mut State, id: JobId, end: &JobEnd) {
    let reason = match end {
        JobEnd::Succeeded => KillReason::NotNeeded,
        JobEnd::Failed(_) => KillReason::JobFailed,
        JobEnd::Cancelled => KillReason::JobCancelled,
    };
    let live = state.job(id).and_then(Job::active).map(Active::live);
    for (attempt, worker) in live.into_iter().flatten() {
        note_mishap(state, attempt, worker, SpanEnd::killed(reason));
    }
}

/// Keeps the figures of the stages that will not finish.
fn keep_stage(state: &mut State, id: JobId) {
    if state.level >= Level::V0_4
        && let Some(stage) = state.job(id).and_then(|job| state.running_stage(job))
        && let Some(job) = state.job_mut(id)
    {
        job.stopped_stage = Some(stage);
        let early = Vec::from_iter(job.active().into_iter().flat_map(Active::early_tasks));
        job.reported.failure.extend(early);
    }
}

/// Removes the job from the readers of its datasets, and its outputs from the list of pending ones,
/// except that of its kept tasks.
fn close_datasets(
    context: &mut Context<'_>,
    id: JobId,
    read: BTreeSet<DatasetId>,
    outputs: Vec<DatasetId>,
) {
    for output in outputs {
        let kept = context.state.job(id).and_then(|job| job.output(output));
        if kept.is_none() {
            context.state.directory.close_output(output);
        }
    }
    for dataset in read {
        context
            .state
            .directory
            .update(dataset, |known| known.readers.remove(&id));
        release_dataset(context, dataset);
    }
}

/// Returns the last commit attempt if its result is unknown. A reported failure counts as known,
/// because the worker has then checked that the job's output is not in place.
fn unsettled_commit(active: &Active, end: &JobEnd) -> Option<AttemptId> {
    let reported = match end {
        JobEnd::Succeeded => true,
        JobEnd::Cancelled => false,
        JobEnd::Failed(failure) => !matches!(
            failure.cause,
            FailureCause::JobTimeout { .. }
                | FailureCause::LostTooOften { .. }
                | FailureCause::WorkerCrashed
        ),
    };
    if !active.is_committing() || reported {
        return active.unsettled.filter(|_| *end != JobEnd::Succeeded);
    }
    Some(AttemptId {
        task: TaskId::control(active.round().id, TaskKind::Commit),
        number: active.commit.granted(0),
    })
}

/// Counts the running tasks as idle, because they did not finish.
fn stopped(counts: TaskCounts) -> TaskCounts {
    TaskCounts {
        idle: counts.idle + counts.running,
        running: 0,
        ..counts
    }
}

/// Returns true if every partition has an accepted attempt and the commit is done (S2).
fn is_whole(active: &Active) -> bool {
    let round = active.round();
    round.plan.is_some()
        && round.reduces.len() == round.reducers
        && round.reduces.all_completed()
        && (active.output.is_some() || active.commit.all_completed())
}
