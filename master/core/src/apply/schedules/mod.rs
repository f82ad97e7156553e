//! Commands about schedules. `put` defines them, and `runs` creates their jobs and follows them.

mod alerts;
mod memory;
mod put;
mod runs;

use std::sync::Arc;

use vivat_shared::ids::JobId;

pub(super) use self::memory::note_upgrade;
pub(super) use self::runs::{check_retry, note_end, note_retry};
use super::Context;
use super::effects::owe;
use crate::command::{Advance, Event, Rejection, Reply, ScheduleCommand};
use crate::level::Level;
use crate::schedules::{PAUSED_BY_HAND, Starter};
use crate::state::{Admission, Schedule, State};

pub(super) fn apply(
    context: &mut Context<'_>,
    name: &str,
    command: &ScheduleCommand,
) -> Result<Reply, Rejection> {
    context.check_level(Level::V0_6)?;
    let found = context
        .state
        .schedules
        .get_for(&context.caller, name)
        .cloned();
    match command {
        ScheduleCommand::Put { spec, advance } => put::apply(context, spec, advance),
        ScheduleCommand::Pause { reason } => Ok(pause(context, found?.as_ref(), reason)),
        ScheduleCommand::Resume { revision, advance } => {
            let schedule = unchanged(found?, *revision)?;
            resume(context.state, &schedule, advance)
        }
        ScheduleCommand::Remove => remove(context, found?.as_ref()),
        ScheduleCommand::Fire {
            revision,
            due,
            advance,
            job,
        } => {
            let schedule = unchanged(found?, *revision)?;
            runs::fire(context, &schedule, *due, advance, job)
        }
        ScheduleCommand::Run {
            revision,
            key,
            due,
            job,
        } => {
            let schedule = unchanged(found?, *revision)?;
            runs::run_by_hand(context, &schedule, key, *due, job, Starter::User)
        }
        ScheduleCommand::Try {
            revision,
            key,
            due,
            job,
        } => {
            context.check_level(Level::V0_7)?;
            let schedule = unchanged(found?, *revision)?;
            let reply = runs::run_by_hand(context, &schedule, key, *due, job, Starter::Trial)?;
            if let Reply::Job { job, created: true } = reply {
                let schedules = &mut context.state.schedules;
                schedules.update(name, |schedule| schedule.memory.trial = Some(job));
            }
            Ok(reply)
        }
        ScheduleCommand::NotifyOverdue { job } => notify_overdue(context, found?.as_ref(), *job),
        ScheduleCommand::NoteBlocked { job, reason } => {
            alerts::note_blocked(context, found?.as_ref(), *job, reason.as_ref())
        }
        ScheduleCommand::Dismiss { due_ms } => {
            context.check_level(Level::V0_7)?;
            memory::dismiss(context.state, found?.as_ref(), *due_ms);
            Ok(Reply::Done)
        }
    }
}

/// A person who pauses a schedule that the cluster has paused takes note of that.
fn pause(context: &mut Context<'_>, schedule: &Schedule, reason: &str) -> Reply {
    let is_by_hand = reason.ends_with(PAUSED_BY_HAND);
    let takes_note = is_by_hand && schedule.is_stopped() && context.state.level >= Level::V0_7;
    if schedule.pause_reason.is_none() || takes_note {
        let name = schedule.spec.name.as_str();
        let schedules = &mut context.state.schedules;
        schedules.update(name, |own| own.pause_reason = Some(reason.to_owned()));
        if !is_by_hand {
            alerts::notify_pauses(context, &[name.into()]);
        }
    }
    Reply::Done
}

/// Pauses the schedules whose owners have lost their rights.
pub(super) fn pause_revoked(context: &mut Context<'_>) {
    let state = &mut *context.state;
    let paused = state
        .schedules
        .pause_where(|schedule| revocation(&state.admission, schedule));
    alerts::notify_pauses(context, &paused);
}

/// Pauses all schedules after a restore.
pub(super) fn note_restore(context: &mut Context<'_>) {
    let reason = "the masters come from a backup, which does not know what has run since";
    memory::note_restore(context.state);
    let schedules = &mut context.state.schedules;
    let paused = schedules.pause_where(|_| Some(reason.to_owned()));
    alerts::notify_pauses(context, &paused);
}

fn revocation(admission: &Admission, schedule: &Schedule) -> Option<String> {
    admission.refuses(schedule.identity.as_ref()?, None)
}

fn check_not_revoked(state: &State, schedule: &Schedule) -> Result<(), Rejection> {
    let Some(reason) = revocation(&state.admission, schedule) else {
        return Ok(());
    };
    let problem =
        format!("{reason}: allow its owner again, or remove it with its gaps and put it anew");
    Err(conflict(schedule, problem))
}

fn unchanged(schedule: Arc<Schedule>, revision: u64) -> Result<Arc<Schedule>, Rejection> {
    if schedule.revision != revision {
        return Err(changed(&schedule));
    }
    Ok(schedule)
}

fn changed(schedule: &Schedule) -> Rejection {
    Rejection::ScheduleChanged(schedule.spec.name.clone())
}

fn conflict(schedule: &Schedule, problem: String) -> Rejection {
    let name = schedule.spec.name.clone();
    Rejection::ScheduleConflict { name, problem }
}

fn resume(state: &mut State, schedule: &Schedule, advance: &Advance) -> Result<Reply, Rejection> {
    if schedule.pause_reason.is_none() {
        return Ok(Reply::Done);
    }
    check_not_revoked(state, schedule)?;
    check_advance(schedule, advance)?;
    // A late entry may name a time that has run by hand since. The next window would span it again.
    let has_run = |next_ms: u64| schedule.runs.iter().any(|run| run.due_ms == next_ms);
    if state.level >= Level::V0_8 && advance.next_due_ms.is_some_and(has_run) {
        return Err(changed(schedule));
    }

    skip(state, schedule, advance, "the schedule was paused");
    state
        .schedules
        .update(&schedule.spec.name, |schedule| schedule.pause_reason = None);
    Ok(Reply::Done)
}

/// Refuses to go back, or to skip a time that has run since the leader read the schedule.
fn check_advance(schedule: &Schedule, advance: &Advance) -> Result<(), Rejection> {
    if advance
        .next_due_ms
        .is_some_and(|next_ms| next_ms <= schedule.last_due_ms)
    {
        return Err(changed(schedule));
    }
    if let (Some(next_ms), Some(first_ms)) =
        (schedule.next_due_ms, advance.skipped.first_ms.first())
        && next_ms != *first_ms
    {
        return Err(changed(schedule));
    }
    Ok(())
}

/// Skips the due times that wait.
fn skip(state: &mut State, schedule: &Schedule, advance: &Advance, reason: &str) {
    let name = &schedule.spec.name;
    let schedules = &mut state.schedules;
    schedules.update(name, |schedule| {
        schedule.next_due_ms = advance.next_due_ms;
        schedule.chosen_at_ms = advance.chosen_at_ms;
    });
    if schedule.follows().is_some() {
        return memory::skip_queued(state, name, 0, reason);
    }
    schedules.update(name, |schedule| {
        schedule.last_due_ms = schedule.last_due_ms.max(advance.skipped.last_ms);
    });
    schedules.record_skipped(name, advance.skipped.clone(), reason);
    memory::note_passed(state, schedule, advance);
}

fn remove(context: &mut Context<'_>, schedule: &Schedule) -> Result<Reply, Rejection> {
    let name = &schedule.spec.name;
    if let Some(follower) = context.state.schedules.followers(name).first() {
        let problem = format!("`{follower}` runs after it: remove or replace that one first");
        return Err(conflict(schedule, problem));
    }
    context.state.schedules.remove(name);
    put::release_uploads(context, &schedule.uploads);
    Ok(Reply::Done)
}

/// Sends the notification of a job before its end. The job's own follows as usual.
fn notify_overdue(
    context: &mut Context<'_>,
    schedule: &Schedule,
    job: JobId,
) -> Result<Reply, Rejection> {
    let Some(mut active) = schedule
        .active
        .filter(|active| active.job == job && !active.has_notified)
    else {
        return Err(changed(schedule));
    };
    active.has_notified = true;
    context
        .state
        .schedules
        .update(&schedule.spec.name, |schedule| {
            schedule.active = Some(active)
        });
    owe(context, job);
    context.events.push(Event::JobChanged { job });
    Ok(Reply::Done)
}
