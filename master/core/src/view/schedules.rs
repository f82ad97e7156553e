//! What users and metrics see of schedules.

use vivat_shared::identity::Name;
use vivat_shared::schedule::{OVERDUE_AFTER_MS, RunState, ScheduleView};
use vivat_shared::view::JobState;

use crate::schedules::ClusterTime;
use crate::state::{RunCounts, Schedule, State};

/// Clocks that differ by less are no reason for a wait.
const SPREAD_SHOWN_MS: u64 = 1_000;

/// The numbers of schedules in each condition. A paused one counts only as that.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ScheduleCounts {
    pub active: u64,
    pub paused: u64,
    /// The last run that has ended has failed.
    pub failed: u64,
    /// That run was refused.
    pub refused: u64,
    pub overdue: u64,
    pub runs: RunCounts,
}

/// Returns a schedule for display.
#[must_use]
pub fn schedule(state: &State, schedule: &Schedule, now: ClusterTime) -> ScheduleView {
    let mut runs = Vec::from(schedule.runs.clone());
    for run in &mut runs {
        let job = run.job.and_then(|job| state.job(job));
        if job.is_some_and(|job| job.state() == JobState::Queued) {
            run.state = RunState::Queued;
        }
    }
    let spec = &schedule.spec;
    ScheduleView {
        name: spec.name.clone(),
        owner: schedule.owner().map(Name::to_string).unwrap_or_default(),
        trigger: spec.trigger.clone(),
        zone: state.schedules.zone(spec).unwrap_or("UTC").to_owned(),
        missed: spec.missed,
        line: spec.line.clone(),
        pause_reason: schedule.pause_reason.clone(),
        next_due_ms: schedule.pending_ms(),
        wait_reason: wait_reason(schedule, now),
        is_overdue: is_overdue(schedule, now),
        runs,
    }
}

/// Counts all schedules. Without the time, which only a leader has, it counts only their runs.
#[must_use]
pub fn schedule_counts(state: &State, now: Option<ClusterTime>) -> ScheduleCounts {
    let mut counts = ScheduleCounts {
        runs: state.schedules.counts,
        ..ScheduleCounts::default()
    };
    let Some(now) = now else {
        return counts;
    };
    for schedule in state.schedules.iter() {
        if schedule.pause_reason.is_some() {
            counts.paused += 1;
            continue;
        }
        let last_end = schedule
            .runs
            .iter()
            .map(|run| run.state)
            .rfind(|run| !matches!(run, RunState::Running | RunState::Skipped));
        counts.active += 1;
        counts.failed += u64::from(last_end == Some(RunState::Failed));
        counts.refused += u64::from(last_end == Some(RunState::Refused));
        counts.overdue += u64::from(is_overdue(schedule, now));
    }
    counts
}

fn is_overdue(schedule: &Schedule, now: ClusterTime) -> bool {
    schedule.ready_at_ms().is_some_and(|ready_at_ms| {
        now.latest_ms.saturating_sub(ready_at_ms) >= OVERDUE_AFTER_MS
            || has_run_ahead(schedule, now)
            || was_chosen_ahead(schedule, now)
    })
}

/// Returns true if wrong clocks have used up future times, so that the present ones do not run.
fn has_run_ahead(schedule: &Schedule, now: ClusterTime) -> bool {
    schedule.last_due_ms.saturating_sub(now.latest_ms) >= OVERDUE_AFTER_MS
}

/// Returns true if wrong clocks have chosen the next time, so that earlier ones do not run.
fn was_chosen_ahead(schedule: &Schedule, now: ClusterTime) -> bool {
    schedule.next_due_ms.is_some()
        && schedule.chosen_at_ms.saturating_sub(now.latest_ms) >= OVERDUE_AFTER_MS
}

fn wait_reason(schedule: &Schedule, now: ClusterTime) -> Option<String> {
    let ready_at_ms = schedule.ready_at_ms()?;
    if has_run_ahead(schedule, now) {
        let reason = "its last due time is in the future: if the masters' clocks are right now, \
                      remove the schedule and put it again";
        return Some(reason.to_owned());
    }
    if was_chosen_ahead(schedule, now) {
        let reason = "the masters' clocks have gone back since its next time was chosen: if they \
                      are right now, put the schedule again";
        return Some(reason.to_owned());
    }
    if ready_at_ms > now.latest_ms {
        return None;
    }
    if let Some(active) = schedule.active {
        return Some(format!("{} has not ended", active.job));
    }
    if ready_at_ms > now.earliest_ms && now.spread_ms() >= SPREAD_SHOWN_MS {
        let seconds = now.spread_ms() / 1_000;
        return Some(format!("the masters' clocks differ by {seconds} s"));
    }
    None
}
