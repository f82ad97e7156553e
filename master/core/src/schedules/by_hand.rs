//! What a leader checks before it proposes a run for a time that a user has typed (S28).
//!
//! `apply` guards each due time by itself. But two different times append the same rows if their
//! windows overlap.

use super::Calendar;
use super::coverage::{Coverage, coverage};
use super::repeats::{RunPlan, Starter, appends, meant_time, plan_run};
use crate::command::Due;
use crate::state::{Schedule, Schedules, State};

/// Why a run by hand might append rows twice.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RunProblem {
    /// This very time may have its rows, for this reason.
    Repeats(&'static str),
    /// The time is within the window of this failed time.
    InsideGap { failed_ms: u64 },
    /// The window overlaps that of another run of a schedule that appends.
    Overlaps { appender: String, other_ms: u64 },
    /// The next scheduled run of a schedule that appends will cover the time.
    CoveredByNext { appender: String },
}

/// Checks a run by hand. A request whose key already has a job passes, and gets that job.
///
/// # Errors
///
/// If the job or a follower's job might append rows twice.
pub fn check_run(
    state: &State,
    schedule: &Schedule,
    key: &str,
    calendar: &dyn Calendar,
    due: Due,
) -> Result<(), RunProblem> {
    let mut listed = schedule.runs.iter().filter_map(|run| state.job(run.job?));
    if state.job_of_key(schedule.owner(), key).is_some()
        || listed.any(|job| job.retry_key.as_deref() == Some(key))
    {
        return Ok(());
    }
    if let Some(failed_ms) = meant_time(state, schedule, due.at_ms) {
        return Err(RunProblem::InsideGap { failed_ms });
    }
    if let RunPlan::Refuse(reason) = plan_run(state, schedule, due.at_ms, Starter::User) {
        return Err(RunProblem::Repeats(reason));
    }
    if schedule.memory.outcomes.get(due.at_ms).is_some() {
        return Ok(());
    }
    for appender in appenders(&state.schedules, schedule) {
        if coverage(appender) == Coverage::Window {
            check_window(&state.schedules, appender, calendar, due)?;
        }
    }
    Ok(())
}

/// Returns those among a schedule and its followers whose jobs append.
#[must_use]
pub fn appenders<'s>(schedules: &'s Schedules, schedule: &'s Schedule) -> Vec<&'s Schedule> {
    let mut all = schedules.with_followers(schedule);
    all.retain(|own| appends(&own.spec.job));
    all
}

/// Checks a new window against those that a schedule has appended, or is going to append.
fn check_window(
    schedules: &Schedules,
    appender: &Schedule,
    calendar: &dyn Calendar,
    due: Due,
) -> Result<(), RunProblem> {
    let outcomes = &appender.memory.outcomes;
    if outcomes.get(due.at_ms).is_some() {
        return Ok(());
    }
    let overlaps = |other_ms| RunProblem::Overlaps {
        appender: appender.spec.name.clone(),
        other_ms,
    };
    if let Some(other_ms) = outcomes.overlapping_time(due) {
        return Err(overlaps(other_ms));
    }

    // A schedule that runs each period by itself passes no skipped time on to its followers.
    let chain = Vec::from_iter(schedules.with_followed(appender));
    if chain.iter().any(|own| coverage(own) == Coverage::OnePeriod) {
        return Ok(());
    }
    for own in &chain {
        let active = own
            .active
            .and_then(|active| schedules.origins.get(&active.job));
        let mut unfinished = own.queued().chain(active.map(|origin| origin.due));
        if let Some(other) = unfinished.find(|other| other.overlaps(due)) {
            return Err(overlaps(other.at_ms));
        }
        // A failed window of the schedule before it reaches the follower once it is repeated.
        let earlier_ms = own.memory.outcomes.overlapping_time(due);
        if let Some(other_ms) = earlier_ms.filter(|other_ms| *other_ms != due.at_ms) {
            return Err(overlaps(other_ms));
        }
    }
    let first = chain.last().unwrap_or(&appender);
    let next_start_ms = first
        .window_start_ms
        .or_else(|| Some(calendar.due(first.pending_ms()?).previous_ms));
    if next_start_ms.is_some_and(|start_ms| start_ms < due.at_ms) {
        let appender = appender.spec.name.clone();
        return Err(RunProblem::CoveredByNext { appender });
    }
    Ok(())
}
