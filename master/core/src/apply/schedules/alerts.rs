//! Tells the owner of a schedule that it has stopped: the cluster has paused it, or its run is
//! blocked.
//!
//! Only a job can notify. So an alert is a job that fails at once, like that of a refused run.

use std::sync::Arc;

use vivat_shared::compat::alert_text;
use vivat_shared::details::{ScheduleAlert, ScheduledRun};
use vivat_shared::ids::JobId;
use vivat_shared::task_settings::SECRETS;

use super::changed;
use super::runs::{act_as_owner, create_stand_in, fail_stand_in};
use crate::apply::Context;
use crate::command::{Rejection, Reply};
use crate::level::Level;
use crate::state::Schedule;

/// Notifies of the pauses that the cluster has just made.
pub(super) fn notify_pauses(context: &mut Context<'_>, names: &[Arc<str>]) {
    for name in names {
        if let Some(schedule) = context.state.schedules.get(name).cloned()
            && let Some(reason) = &schedule.pause_reason
        {
            notify(
                context,
                &schedule,
                "paused",
                &format!("it is paused: {reason}"),
            );
        }
    }
}

/// Records why the active run is blocked, or that it no longer is.
pub(super) fn note_blocked(
    context: &mut Context<'_>,
    schedule: &Schedule,
    job: JobId,
    reason: Option<&String>,
) -> Result<Reply, Rejection> {
    context.check_level(Level::V0_7)?;
    if schedule.active.is_none_or(|active| active.job != job) {
        return Err(changed(schedule));
    }
    let schedules = &mut context.state.schedules;
    schedules.update(&schedule.spec.name, |schedule| {
        schedule.memory.blocked_by = reason.cloned();
    });
    if let (Some(reason), None) = (reason, &schedule.memory.blocked_by) {
        notify(context, schedule, "blocked", reason);
    }
    Ok(Reply::Done)
}

fn notify(context: &mut Context<'_>, schedule: &Schedule, state: &str, reason: &str) {
    if context.state.level < Level::V0_7 || schedule.spec.job.notify.is_none() {
        return;
    }
    let mut spec = schedule.spec.job.clone();
    // A missing secret may be the reason, and must not hold up the alert too.
    let mut workers = context.state.workers();
    if !workers.any(|worker| worker.secrets().covers(&spec, schedule.owner())) {
        for step in &mut spec.steps {
            step.parameters.remove(SECRETS);
        }
    }
    drop(workers);

    let caller = context.caller.clone();
    act_as_owner(context, schedule);
    if let Ok(job) = create_stand_in(context, schedule, &spec) {
        let now_ms = context.state.now_ms;
        let origins = &context.state.schedules.origins;
        let active = schedule.active.and_then(|active| origins.get(&active.job));
        let due_ms = active
            .map(|origin| origin.due.at_ms)
            .or(schedule.next_due_ms);
        if let Some(reported) = context.state.reported_mut(job) {
            reported.lasting.add(&ScheduledRun {
                schedule: schedule.spec.name.clone(),
                due_ms: due_ms.unwrap_or(now_ms),
                is_refused: true,
            });
            let state = state.to_owned();
            reported.lasting.add(&ScheduleAlert { state });
        }
        fail_stand_in(context, job, alert_text(reason));
    }
    context.caller = caller;
}
