//! What a leader proposes for schedules, as pure functions of the state and the masters' clocks.

use vivat_shared::schedule::{Missed, SkippedTimes};

use crate::command::{Advance, Due, FilledJob, ScheduleCommand};
use crate::limits::{SKIPPED_COUNTED_MAX, SKIPPED_LISTED_MAX};
use crate::state::Schedule;

/// The due times of a schedule, in milliseconds since 1970.
pub trait Calendar {
    /// Returns the first due time after a time.
    fn after(&self, time_ms: u64) -> Option<u64>;
    /// Returns the last due time before a time.
    fn before(&self, time_ms: u64) -> Option<u64>;

    /// Returns the times of a run that is due at a time.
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
    now_ms: u64,
    fill: &dyn Fn(Due) -> Result<Box<FilledJob>, String>,
) -> Option<ScheduleCommand> {
    if schedule.wake_at_ms()? > now_ms {
        return None;
    }
    if let Some(active) = schedule.active {
        return Some(ScheduleCommand::NotifyOverdue { job: active.job });
    }

    let (due, advance) = match schedule.next_due_ms {
        None => (schedule.queue.front()?.due, Advance::default()),
        Some(first_ms) => {
            let at_ms = match schedule.spec.missed {
                Missed::All => first_ms,
                // An earlier leader with other zone data may have chosen the first time.
                Missed::Last => first_ms.max(calendar.before(now_ms + 1).unwrap_or(0)),
            };
            let advance = Advance {
                skipped: pending_before(schedule, calendar, at_ms),
                next_due_ms: calendar.after(at_ms),
            };
            (calendar.due(at_ms), advance)
        }
    };
    Some(ScheduleCommand::Fire {
        revision: schedule.revision,
        due,
        advance,
        job: fill(due),
    })
}

/// Skips all due times of a schedule up to now.
#[must_use]
pub fn skip_passed(schedule: &Schedule, calendar: &dyn Calendar, now_ms: u64) -> Advance {
    if schedule.follows().is_some() {
        return Advance {
            skipped: summarize(schedule.queue.iter().map(|queued| queued.due.at_ms)),
            next_due_ms: None,
        };
    }
    Advance {
        skipped: pending_before(schedule, calendar, now_ms + 1),
        next_due_ms: calendar.after(now_ms.max(schedule.last_due_ms)),
    }
}

/// Returns the times of a cron line from the schedule's next one on, up to but without `end_ms`.
fn pending_before(schedule: &Schedule, calendar: &dyn Calendar, end_ms: u64) -> SkippedTimes {
    let mut times = std::iter::successors(schedule.next_due_ms, |time_ms| calendar.after(*time_ms))
        .take_while(|time_ms| *time_ms < end_ms);
    let mut skipped = summarize(times.by_ref().take(SKIPPED_COUNTED_MAX));
    if times.next().is_some() {
        skipped.has_more = true;
        skipped.last_ms = calendar.before(end_ms).unwrap_or(skipped.last_ms);
    }
    skipped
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
