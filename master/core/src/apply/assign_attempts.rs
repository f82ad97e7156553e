//! `AssignAttempts`: grants tasks to workers. Each grant is checked on its own, so a scheduler with
//! an old view wastes a proposal but breaks nothing. A backup is a second attempt of a running
//! task, but never of a commit. The first accepted outcome wins (S2), and the other is revoked.

use vivat_shared::ids::{AttemptId, TaskId, TaskKind};

use super::Context;
use super::effects::lose_unreadable;
use crate::command::{Event, Grant, Rejection, Reply};
use crate::level::Level;
use crate::scheduler;
use crate::state::running_limit::GrantBudget;
use crate::state::{Job, Objection, State, TaskState, TaskTable, Worker};

pub(super) fn apply(
    context: &mut Context<'_>,
    term: u64,
    grants: &[Grant],
) -> Result<Reply, Rejection> {
    context.state.check_term(term)?;
    let answers = grants.iter().map(|grant| assign(context, *grant)).collect();
    Ok(Reply::Assigned(answers))
}

fn assign(context: &mut Context<'_>, grant: Grant) -> Result<AttemptId, Rejection> {
    let Grant {
        task,
        worker,
        backup,
    } = grant;
    if task.kind == TaskKind::Notify {
        return assign_notice(context, grant);
    }
    verify(context.state, grant)?;
    let (now_ms, age_ms) = (context.state.now_ms, context.state.age_ms);
    let id = task.round.job;
    let local = is_local(context.state, grant);
    let is_unreadable = match context.state.reliance().is_readable(worker.worker) {
        Err(Objection::BadDisk) => context.state.level >= Level::V0_7,
        answer => answer == Err(Objection::CutOff),
    };
    let job = context.state.job_mut(id).ok_or(Rejection::UnknownJob(id))?;
    let at_ms = job.since_submission_ms(age_ms);
    let active = job.active_mut().ok_or(Rejection::JobEnded(id))?;
    let table = active
        .table_mut(task)
        .ok_or(Rejection::NotGrantable(task))?;
    // A backup of a rerun doesn't count as another rerun.
    let rerun = table.was_completed(task.index) && !backup;
    let number = if backup {
        table.grant_backup(task.index, worker, at_ms)
    } else {
        table.grant(task.index, worker, at_ms)
    };
    let number = number.ok_or(Rejection::NotGrantable(task))?;
    active.running += 1;
    let runner = is_unreadable.then_some(worker.worker);
    let former_runner = std::mem::replace(&mut active.unreadable_runner, runner);
    if let Some(wait) = &mut active.store_wait {
        wait.note_grant(age_ms);
    }
    if local && !backup {
        active.local_age_ms = age_ms;
    }
    job.counts.started += 1;
    job.counts.reruns_of_completed += u64::from(rerun);
    let starts = job.started_at_ms.is_none();
    // The wall clock may have gone back, but the start must not be before the submission.
    let start_ms = now_ms.max(job.submitted_at_ms);
    job.started_at_ms.get_or_insert(start_ms);
    let attempt = AttemptId { task, number };
    if let Some(holder) = context.state.worker_mut(worker.worker) {
        holder.running.insert(attempt);
    }
    if starts {
        context.events.push(Event::JobChanged { job: id });
    }
    let granted = Event::AttemptGranted { attempt, worker };
    context.events.push(granted);
    if !task.kind.is_control()
        && runner.is_none()
        && context.state.level >= Level::V0_7
        && let Some(former) = former_runner.and_then(|former| context.state.worker(former))
    {
        lose_unreadable(context, former.current());
    }
    Ok(attempt)
}

/// Grants an attempt to send a job's notification. It doesn't count among the job's attempts.
fn assign_notice(context: &mut Context<'_>, grant: Grant) -> Result<AttemptId, Rejection> {
    let Grant { task, worker, .. } = grant;
    let id = task.round.job;
    let (state, age_ms) = (&*context.state, context.state.age_ms);
    let holder = state.check_worker(worker)?;
    let job = state.job(id).ok_or(Rejection::UnknownJob(id))?;
    let due = job
        .notice
        .as_ref()
        .is_some_and(|notice| notice.task(id) == task && notice.is_due(age_ms));
    let takes = holder.held() < holder.held_max(state.level())
        && is_control_free(state, task, holder)
        && holder.may_tell_of(job)
        && (state.level() < Level::V0_5 || holder.has_secrets_to_notify(job))
        && state.reliance().takes_work(holder);
    if grant.backup || !due || !takes {
        return Err(Rejection::NotGrantable(task));
    }
    let notice = context
        .state
        .job_mut(id)
        .and_then(|job| job.notice.as_mut());
    let number = notice.and_then(|notice| notice.grant(worker));
    let number = number.ok_or(Rejection::NotGrantable(task))?;
    let attempt = AttemptId { task, number };
    if let Some(holder) = context.state.worker_mut(worker.worker) {
        holder.running.insert(attempt);
    }
    let granted = Event::AttemptGranted { attempt, worker };
    context.events.push(granted);
    Ok(attempt)
}

/// Returns true if a map goes to a worker that has its block.
fn is_local(state: &State, grant: Grant) -> bool {
    let TaskId { round, kind, index } = grant.task;
    kind == TaskKind::Map
        && state
            .job(round.job)
            .is_some_and(|job| scheduler::holders(state, job, index).contains(&grant.worker.worker))
}

fn verify(state: &State, grant: Grant) -> Result<(), Rejection> {
    let Grant { task, worker, .. } = grant;
    let holder = state.check_worker(worker)?;
    let id = task.round.job;
    let job = state.job(id).ok_or(Rejection::UnknownJob(id))?;
    let active = job.active().ok_or(Rejection::JobEnded(id))?;
    let takes = |table: &TaskTable| {
        if grant.backup {
            may_have_backup(state, job, table, grant)
        } else {
            table.state(task.index) == Some(TaskState::Idle)
        }
    };
    let idle = active.wants(task.kind) && active.table(task).is_some_and(takes);
    let fetchable = task.kind != TaskKind::Reduce || active.round().may_fetch();
    let budget = GrantBudget::new(state);
    let left = if grant.backup {
        budget.backups_left(job, task.kind)
    } else {
        budget.tasks_left(job, task.kind)
    };
    let is_at_limit = state.level() >= Level::V0_5 && left == 0;
    if !idle || !fetchable || is_at_limit || !may_hold(state, job, task, holder) {
        return Err(Rejection::NotGrantable(task));
    }
    let held_max = holder.held_max(state.level());
    if holder.held() >= held_max {
        return Err(Rejection::Limit {
            limit: format!("{held_max} attempts of {}", holder.id),
        });
    }
    Ok(())
}

/// Returns true if the task may have a backup and has exactly one attempt. Before
/// [`Level::V0_2`] that attempt must be on another worker.
fn may_have_backup(state: &State, job: &Job, table: &TaskTable, grant: Grant) -> bool {
    let Grant { task, worker, .. } = grant;
    let may_share = state.level() >= Level::V0_2;
    let is_allowed = match task.kind {
        TaskKind::Map | TaskKind::Reduce => job.spec.speculation,
        TaskKind::Plan | TaskKind::Close => state.level() >= Level::V0_6,
        TaskKind::Commit | TaskKind::Notify => false,
    };
    is_allowed
        && table
            .lone_holder(task.index)
            .is_some_and(|first| may_share || first != worker.worker)
}

/// Returns true if the worker takes new work, sees the job's paths and has its secrets.
fn may_hold(state: &State, job: &Job, task: TaskId, worker: &Worker) -> bool {
    is_control_free(state, task, worker) && state.may_grant_to(worker, job)
}

/// Returns true if this is not a control task or the worker has no other control task. Since
/// [`Level::V0_4`] plans do not count: a worker moves a slow one out of its control slot.
fn is_control_free(state: &State, task: TaskId, worker: &Worker) -> bool {
    let is_in_the_way = |attempt: &AttemptId| match attempt.task.kind {
        TaskKind::Plan => state.level() < Level::V0_4,
        kind => kind.is_control(),
    };
    !task.kind.is_control() || !worker.running.iter().any(is_in_the_way)
}
