//! Chooses the times of a `put` and of a run by hand, so that no rows are appended twice (S28).
//!
//! The rules are in `vivat_core::schedules`. This module gives them cron lines and filled jobs, and
//! puts their refusals into words.

use std::sync::Arc;

use jiff::Timestamp;
use tonic::Status;
use vivat_core::command::{Advance, Rejection};
use vivat_core::schedules::{
    RunProblem, advance_for_put, appenders, first_time_after_move, time_with_same_job,
};
use vivat_core::state::Schedule;
use vivat_shared::schedule::{ScheduleSpec, Trigger};

use super::{compute, read};
use crate::calendar::CronLine;
use crate::grpc::Services;
use crate::leader::schedules::Template;

/// Returns those among a schedule and its followers whose jobs append.
async fn find_appenders(
    services: &Services,
    schedule: &Schedule,
) -> Result<Vec<(Arc<Schedule>, Template)>, Status> {
    read(services, |state, _| {
        let schedules = state.schedules();
        Ok(appenders(schedules, schedule)
            .into_iter()
            .filter_map(|appender| schedules.get(&appender.spec.name))
            .map(|appender| (Arc::clone(appender), Template::stored(state, appender)))
            .collect())
    })
    .await
}

/// Returns how a schedule goes on when it is put, in place of the `former` one if there is one.
pub(super) async fn plan_put(
    services: &Services,
    spec: &ScheduleSpec,
    cron: CronLine,
    former: Option<(Arc<Schedule>, Template)>,
    now_ms: u64,
) -> Result<Advance, Status> {
    let has_cron = matches!(spec.trigger, Trigger::Cron(_));
    let Some((former, template)) = former else {
        return Ok(advance_for_put(None, has_cron.then_some(&cron), now_ms));
    };
    // Another output has none of the former rows. The same line is checked too, because it may have
    // been moved since the last run.
    let goes_on = former.spec.job.output == spec.job.output
        && matches!(former.spec.trigger, Trigger::Cron(_));
    let appenders = if goes_on {
        find_appenders(services, &former).await?
    } else {
        Vec::new()
    };

    compute(services, move || {
        // A line that this release cannot read must still be replaced.
        let former_cron = template.cron().ok();
        let former_cron = former_cron.as_ref().unwrap_or(&cron);
        let mut advance = advance_for_put(
            Some((&former, former_cron)),
            has_cron.then_some(&cron),
            now_ms,
        );
        let first_ms = appenders.iter().find_map(|(appender, template)| {
            let fill = |due| Some(template.fill(due).ok()?.spec);
            first_time_after_move(&former, appender, former_cron, &cron, &advance, &fill)
        });
        advance.next_due_ms = first_ms.or(advance.next_due_ms);
        advance
    })
    .await
}

/// Returns another time for which a schedule or its follower appends with the very same job.
pub(super) async fn same_time(
    services: &Services,
    schedule: &Schedule,
    at_ms: u64,
) -> Result<Option<u64>, Status> {
    let found = find_appenders(services, schedule).await?;
    let schedule = schedule.clone();
    compute(services, move || {
        found.iter().find_map(|(appender, template)| {
            let fill = |due| Some(template.fill(due).ok()?.spec);
            time_with_same_job(&schedule, appender, &template.cron().ok()?, at_ms, &fill)
        })
    })
    .await
}

pub(super) fn timestamp(at_ms: u64) -> Timestamp {
    i64::try_from(at_ms)
        .ok()
        .and_then(|ms| Timestamp::from_millisecond(ms).ok())
        .unwrap_or_default()
}

pub(super) fn same_as_next(schedule: &Schedule, next_ms: u64) -> Rejection {
    Rejection::ScheduleConflict {
        name: schedule.spec.name.clone(),
        problem: format!(
            "the run that is due at {} would add the same rows again: name a past due time that \
             has not run with `--due`",
            timestamp(next_ms)
        ),
    }
}

/// Says why a time does not run, and how to go on.
pub(super) fn refusal(schedule: &Schedule, at_ms: u64, problem: &RunProblem) -> Rejection {
    let name = schedule.spec.name.clone();
    let problem = match problem {
        RunProblem::Repeats(reason) => format!(
            "{reason}. If the table lacks those rows, allow one more run with `vivat schedule run \
             {name} --due {} --dismiss`",
            timestamp(at_ms)
        ),
        RunProblem::InsideGap { failed_ms } => format!(
            "that time is within the window of a failed run, so rows would be added twice: repeat \
             that run with `--due {}`",
            timestamp(*failed_ms)
        ),
        RunProblem::Overlaps { appender, other_ms } => format!(
            "the window of that time overlaps the one that `{appender}` appends for {}, so rows \
             would be added twice: `vivat schedule show {appender}` lists the times that it lacks",
            timestamp(*other_ms)
        ),
        RunProblem::CoveredByNext { appender } => format!(
            "`{appender}` appends from {{previous}} on, so its next run would add the rows of that \
             time again: wait for that run"
        ),
    };
    Rejection::ScheduleConflict { name, problem }
}
