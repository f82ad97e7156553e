//! Finds different times that make the same job, so that its rows are appended once (S28).
//!
//! With `{due:%F}`, all times of a day make the same job. That matters if a user types another hour
//! than the cron line has, or moves the line to another hour.

use vivat_shared::job::JobSpec;

use super::Calendar;
use crate::command::{Advance, Due};
use crate::state::Schedule;

/// Returns the job of a window, unless its placeholders cannot be filled.
type Fill<'a> = &'a dyn Fn(Due) -> Option<JobSpec>;

/// Returns another time that gives `appender` the same job as `at_ms`: one that has run, or else
/// one of the cron line. Returns `None` if the `schedule` that is to run already knows the time.
pub fn time_with_same_job(
    schedule: &Schedule,
    appender: &Schedule,
    calendar: &dyn Calendar,
    at_ms: u64,
    fill: Fill<'_>,
) -> Option<u64> {
    let next = calendar.due(calendar.after(at_ms.checked_sub(1)?)?);
    if schedule.memory.outcomes.get(at_ms).is_some() || !differs_each_time(calendar, next, fill) {
        return None;
    }

    let job = fill(calendar.due(at_ms))?;
    let known = appender.memory.outcomes.neighbours(at_ms);
    let same = known
        .chain([next, calendar.due(next.previous_ms)])
        .find(|due| fill(*due).as_ref() == Some(&job))?;
    (same.at_ms != at_ms).then_some(same.at_ms)
}

/// Returns the first time of a new cron line, if `advance` would append a period twice or never.
///
/// Take a daily job that is moved at 03:30. From 03:00 to 04:00, it has already run today, and so
/// begins tomorrow. From 04:00 to 03:00, it has not, and so begins with today's time.
pub fn first_time_after_move(
    former: &Schedule,
    appender: &Schedule,
    former_calendar: &dyn Calendar,
    calendar: &dyn Calendar,
    advance: &Advance,
    fill: Fill<'_>,
) -> Option<u64> {
    let next = calendar.due(advance.next_due_ms?);
    if !differs_each_time(calendar, next, fill) {
        return None;
    }
    let last_ms = former.last_due_ms.max(advance.skipped.last_ms);
    // A run by hand does not count as the last due time.
    let has_run = |due: Due| {
        let mut known = appender.memory.outcomes.neighbours(due.at_ms);
        known.any(|other| other.at_ms != due.at_ms && fill(other) == fill(due))
    };
    if has_run(next) || last_ms > 0 && fill(former_calendar.due(last_ms)) == fill(next) {
        return calendar.after(next.at_ms);
    }

    let passed = calendar.due(next.previous_ms);
    let upcoming = former_calendar.due(former_calendar.after(advance.chosen_at_ms)?);
    let is_missed = passed.at_ms > last_ms && !has_run(passed) && fill(upcoming) == fill(passed);
    is_missed.then_some(passed.at_ms)
}

/// Returns true if the due times around one have different jobs. Otherwise a job does not tell
/// which rows it appends, like an hourly one that only notes the day.
fn differs_each_time(calendar: &dyn Calendar, due: Due, fill: Fill<'_>) -> bool {
    let last = calendar.due(due.previous_ms);
    let next = calendar.due(calendar.after(due.at_ms).unwrap_or(due.at_ms));
    [calendar.due(last.previous_ms), last, due, next]
        .map(fill)
        .array_windows()
        .all(|[earlier, later]| earlier != later)
}
