//! What a leader proposes for schedules, as pure functions of the state and the masters' clocks.
//!
//! A run's window is the time from `{previous}` to `{due}`. Each window of a cron line starts where
//! the one before has ended, whatever was skipped in between. Runs by hand move no window. But if a
//! job deals with one period in each run, its skipped times are gaps with windows of their own.

mod by_hand;
mod coverage;
mod placeholders;
mod repeats;
mod same_job;

use vivat_shared::schedule::{Missed, SkippedTimes};

pub use self::by_hand::{RunProblem, appenders, check_run};
pub(crate) use self::coverage::{Coverage, coverage, names_time};
use self::placeholders::named_ends;
pub use self::placeholders::{Piece, WindowEnd, pieces};
pub(crate) use self::repeats::{
    CANNOT_TELL, RunPlan, Starter, appends, is_forgotten, keeps_job, outcome_of, plan_run,
    retry_problem,
};
pub use self::repeats::{meant_time, run_remarks};
pub use self::same_job::{first_time_after_move, time_with_same_job};
use crate::command::{Advance, Due, DueRange, FilledJob, Rejection, ScheduleCommand};
use crate::level::Level;
use crate::limits::{OUTCOME_RANGES_MAX, SKIPPED_COUNTED_MAX, SKIPPED_LISTED_MAX};
pub use crate::state::{PAUSED_BY_HAND, Syntax};
use crate::state::{Schedule, Schedules};

/// The due times of a schedule, in milliseconds since 1970.
pub trait Calendar {
    /// Returns the first due time after a time.
    fn after(&self, time_ms: u64) -> Option<u64>;
    /// Returns the last due time before a time.
    fn before(&self, time_ms: u64) -> Option<u64>;

    /// Returns the window from the due time before a time up to that time.
    fn due(&self, at_ms: u64) -> Due {
        Due {
            at_ms,
            previous_ms: self.before(at_ms).unwrap_or(0),
        }
    }
}

/// What the masters' clocks say. The true time is in between, unless a majority of them is wrong.
///
/// If all three masters answer, both ends are the median. If two answer, they are their clocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClusterTime {
    /// A majority has reached this time. Runs start by it.
    pub earliest_ms: u64,
    /// A majority has not passed this time. Runs are overdue by it.
    pub latest_ms: u64,
}

impl ClusterTime {
    /// Returns `None` unless the clocks are those of a majority of the voters.
    #[must_use]
    pub fn from_clocks(mut clocks_ms: Vec<u64>, voters: usize) -> Option<Self> {
        clocks_ms.sort_unstable();
        Some(Self {
            earliest_ms: *clocks_ms.iter().rev().nth(voters / 2)?,
            latest_ms: *clocks_ms.get(voters / 2)?,
        })
    }

    /// Returns by how much the two ends differ.
    #[must_use]
    pub fn spread_ms(self) -> u64 {
        self.latest_ms.saturating_sub(self.earliest_ms)
    }
}

/// Returns the command that a schedule needs now, if any.
pub fn next_command(
    schedule: &Schedule,
    calendar: &dyn Calendar,
    level: Level,
    now_ms: u64,
    fill: &dyn Fn(Due) -> Result<Box<FilledJob>, String>,
) -> Option<ScheduleCommand> {
    if schedule.wake_at_ms()? > now_ms {
        return None;
    }
    if let Some(active) = schedule.active {
        return Some(ScheduleCommand::NotifyOverdue { job: active.job });
    }

    let (mut due, advance) = match schedule.next_due_ms {
        None => (schedule.queue.front()?.due, Advance::default()),
        Some(first_ms) => {
            let at_ms = match schedule.spec.missed {
                Missed::All => first_ms,
                // An earlier leader with other zone data may have chosen the first time.
                Missed::Last => first_ms.max(calendar.before(now_ms + 1).unwrap_or(0)),
            };
            let advance = Advance {
                next_due_ms: calendar.after(at_ms),
                chosen_at_ms: now_ms,
                ..skip_before(schedule, calendar, at_ms)
            };
            let previous_ms = schedule
                .window_start_ms
                .unwrap_or_else(|| calendar.due(first_ms).previous_ms);
            (Due { at_ms, previous_ms }, advance)
        }
    };
    if level >= Level::V0_8 && coverage(schedule) == Coverage::OnePeriod {
        due.previous_ms =
            start_of_last_period(schedule, calendar, due).max(advance.skipped.last_ms);
    }
    Some(ScheduleCommand::Fire {
        revision: schedule.revision,
        due,
        advance,
        job: fill(due),
    })
}

/// Returns where a window starts without the times in it that are gaps, or have run by hand.
fn start_of_last_period(schedule: &Schedule, calendar: &dyn Calendar, due: Due) -> u64 {
    let outcomes = &schedule.memory.outcomes;
    let known_before = calendar
        .before(due.at_ms)
        .filter(|before_ms| outcomes.get(*before_ms).is_some());
    let start_ms = known_before.max(outcomes.last_gap_before(due.at_ms));
    due.previous_ms.max(start_ms.unwrap_or(0))
}

/// Skips all due times of a schedule up to now.
#[must_use]
pub fn skip_passed(schedule: &Schedule, calendar: &dyn Calendar, now_ms: u64) -> Advance {
    if schedule.follows().is_some() {
        return Advance {
            skipped: summarize(schedule.queue.iter().map(|queued| queued.due.at_ms)),
            chosen_at_ms: now_ms,
            ..Advance::default()
        };
    }
    let mut next_due_ms = calendar.after(now_ms.max(schedule.last_due_ms));
    // A `put` may have left out a time that is still to come. A clock that was ahead is corrected.
    if schedule.chosen_at_ms <= now_ms {
        next_due_ms = next_due_ms.map(|next_ms| next_ms.max(schedule.next_due_ms.unwrap_or(0)));
    }
    Advance {
        next_due_ms,
        chosen_at_ms: now_ms,
        ..skip_before(schedule, calendar, now_ms + 1)
    }
}

/// Returns how a schedule goes on when it is put. `calendar` is `None` if it follows another one.
///
/// The times that wait in the `former` schedule stay if the new line has just the same ones, as
/// with `@hourly` for `0 * * * *`. Otherwise they are skipped.
#[must_use]
pub fn advance_for_put<C: Calendar>(
    former: Option<(&Schedule, &C)>,
    calendar: Option<&C>,
    now_ms: u64,
) -> Advance {
    let last_due_ms = former.map_or(0, |(former, _)| former.last_due_ms);
    let mut advance = Advance {
        next_due_ms: calendar.and_then(|calendar| calendar.after(now_ms.max(last_due_ms))),
        chosen_at_ms: now_ms,
        ..Advance::default()
    };
    let Some((former, former_calendar)) = former else {
        return advance;
    };
    let waiting = skip_passed(former, former_calendar, now_ms);
    if let (Some(calendar), Some(first_ms)) = (calendar, former.next_due_ms)
        && waiting.skipped.count > 0
        && calendar.after(first_ms.saturating_sub(1)) == Some(first_ms)
        && skip_before(former, calendar, now_ms + 1).skipped == waiting.skipped
    {
        advance.next_due_ms = Some(first_ms);
    } else {
        advance.skipped = waiting.skipped;
        advance.skipped_windows = waiting.skipped_windows;
    }
    advance
}

/// Returns the window of an earlier run of a schedule, or of one that it follows. A schedule that
/// runs one period at a time takes no window from another, because that may span several.
#[must_use]
pub fn recent_window(schedules: &Schedules, schedule: &Schedule, at_ms: u64) -> Option<Due> {
    for schedule in schedules.with_followed(schedule) {
        let recent = schedule.windows.iter().find(|due| due.at_ms == at_ms);
        // A time that was forgotten and then dismissed has an empty window.
        let remembered = schedule.memory.outcomes.window(at_ms);
        let window = recent
            .copied()
            .or(remembered.filter(|due| due.previous_ms < at_ms));
        if window.is_some() || coverage(schedule) == Coverage::OnePeriod {
            return window;
        }
    }
    None
}

/// Checks a run by hand that names no due time. Its window is part of the next scheduled one.
///
/// # Errors
///
/// If its job or that of a follower would therefore append rows twice.
pub fn check_run_now(schedules: &Schedules, schedule: &Schedule) -> Result<(), Rejection> {
    let Some(appender) = window_appender(schedules, schedule) else {
        return Ok(());
    };
    Err(Rejection::ScheduleConflict {
        name: schedule.spec.name.clone(),
        problem: format!(
            "`{}` appends from {{previous}} on, so its next run would add the same rows again: \
             name a past due time that has not run with `--due`",
            appender.spec.name
        ),
    })
}

/// Returns the schedule or a follower, if it appends the rows of each window. Windows must not
/// overlap then.
pub(crate) fn window_appender<'s>(
    schedules: &'s Schedules,
    schedule: &'s Schedule,
) -> Option<&'s Schedule> {
    schedules.with_followers(schedule).into_iter().find(|own| {
        let job = &own.spec.job;
        appends(job) && named_ends(job, own.syntax()).contains(&WindowEnd::Previous)
    })
}

/// Skips the times of a cron line from the schedule's next one on, up to but without `end_ms`. The
/// caller adds how the schedule goes on.
fn skip_before(schedule: &Schedule, calendar: &dyn Calendar, end_ms: u64) -> Advance {
    let mut times = std::iter::successors(schedule.next_due_ms, |time_ms| calendar.after(*time_ms))
        .take_while(|time_ms| *time_ms < end_ms);
    let counted_ms = Vec::from_iter(times.by_ref().take(SKIPPED_COUNTED_MAX));
    let Some(&first_ms) = counted_ms.first() else {
        return Advance::default();
    };
    let start_ms = schedule.window_start_ms.map_or_else(
        || calendar.due(first_ms).previous_ms,
        |start_ms| start_ms.max(schedule.last_due_ms),
    );
    let mut skipped_windows = ranges(start_ms, &counted_ms);
    let mut skipped = summarize(counted_ms.into_iter());

    if let Some(at_ms) = times.next() {
        let previous_ms = skipped.last_ms;
        skipped.has_more = true;
        skipped.last_ms = calendar.before(end_ms).unwrap_or(skipped.last_ms);
        skipped_windows.push(DueRange {
            first: Due { at_ms, previous_ms },
            last_ms: skipped.last_ms,
            joined: Some(1),
        });
    }
    Advance {
        skipped,
        skipped_windows,
        ..Advance::default()
    }
}

/// Groups due times by the lengths of their windows. The last range takes all that find no room.
fn ranges(start_ms: u64, times_ms: &[u64]) -> Vec<DueRange> {
    let mut ranges: Vec<DueRange> = Vec::new();
    let mut previous_ms = start_ms;
    for &at_ms in times_ms {
        let length_ms = at_ms.saturating_sub(previous_ms);
        let is_full = ranges.len() >= OUTCOME_RANGES_MAX;
        match ranges.last_mut() {
            Some(last) if is_full => {
                last.last_ms = at_ms;
                last.joined = Some(last.joined.unwrap_or(1) + 1);
            }
            Some(last) if last.first.at_ms.saturating_sub(last.first.previous_ms) == length_ms => {
                last.last_ms = at_ms;
            }
            Some(_) | None => ranges.push(DueRange {
                first: Due { at_ms, previous_ms },
                last_ms: at_ms,
                joined: None,
            }),
        }
        previous_ms = at_ms;
    }
    ranges
}

pub(crate) fn summarize(times_ms: impl Iterator<Item = u64>) -> SkippedTimes {
    let mut skipped = SkippedTimes::default();
    for time_ms in times_ms {
        skipped.count += 1;
        skipped.last_ms = time_ms;
        if skipped.first_ms.len() < SKIPPED_LISTED_MAX {
            skipped.first_ms.push(time_ms);
        }
    }
    skipped
}
