//! What users and metrics see of schedules.

use vivat_shared::identity::Name;
use vivat_shared::schedule::{Gap, OVERDUE_AFTER_MS, RunState, ScheduleReport, ScheduleView};
use vivat_shared::view::JobState;

use crate::schedules::{ClusterTime, RunPlan, Starter, named_ends, plan_run, window_appender};
use crate::state::{Outcome, RunCounts, Schedule, State, TimeRange};

/// Clocks that differ by less are no reason for a wait.
const SPREAD_SHOWN_MS: u64 = 1_000;

/// The numbers of schedules in each condition. A paused one counts as neither failed nor overdue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ScheduleCounts {
    pub active: u64,
    pub paused: u64,
    /// The last run that has ended has failed.
    pub failed: u64,
    /// That run was refused.
    pub refused: u64,
    pub overdue: u64,
    /// Those of the paused ones that the cluster has paused.
    pub stopped: u64,
    /// Their run needs a person.
    pub blocked: u64,
    /// The due times in the gaps of all schedules.
    pub gap_times: u64,
    pub runs: RunCounts,
}

/// Returns a schedule for display.
#[must_use]
pub fn schedule(state: &State, schedule: &Schedule, now: ClusterTime) -> ScheduleReport {
    let mut runs = Vec::from(schedule.runs.clone());
    for run in &mut runs {
        let job = run.job.and_then(|job| state.job(job));
        if job.is_some_and(|job| job.state() == JobState::Queued) {
            run.state = RunState::Queued;
        }
        if let Some(job) = job {
            run.reason = job.with_doubt(std::mem::take(&mut run.reason));
        }
    }
    let spec = &schedule.spec;
    let mut report = ScheduleReport::new(ScheduleView {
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
    });
    report.gaps = gaps(state, schedule)
        .map(|range| gap(state, schedule, range))
        .collect();
    report.is_stopped = schedule.is_stopped();
    report.blocked_by.clone_from(&schedule.memory.blocked_by);
    report.covers_skipped = schedule.pause_reason.is_some()
        && schedule.follows().is_none()
        && schedule.window_start_ms.is_some()
        && window_appender(&state.schedules, schedule).is_some();
    report
}

/// Returns the times without a success. If neither the job nor a follower names a time, the next
/// run makes up for them.
fn gaps<'s>(
    state: &State,
    schedule: &'s Schedule,
) -> impl Iterator<Item = &'s TimeRange> + use<'s> {
    let outcomes = &schedule.memory.outcomes;
    let names_time = |own: &Schedule| !named_ends(&own.spec.job, own.syntax()).is_empty();
    let are_listed = outcomes.open().next().is_some()
        && state
            .schedules
            .with_followers(schedule)
            .into_iter()
            .any(names_time);
    outcomes.open().filter(move |_| are_listed)
}

fn gap(state: &State, schedule: &Schedule, range: &TimeRange) -> Gap {
    let mut gap = Gap::default();
    gap.window_start_ms = range.first.previous_ms;
    gap.first_ms = range.first.at_ms;
    gap.last_ms = range.last_ms;
    gap.count = range.count();
    gap.reason = match range.outcome {
        Outcome::Unsettled(job) => format!("{job} may have committed"),
        Outcome::Partial => "inputs were left out".to_owned(),
        Outcome::Unknown => "the masters do not know what has run".to_owned(),
        Outcome::Failed | Outcome::Succeeded | Outcome::Mended | Outcome::Dismissed => {
            "no run has succeeded".to_owned()
        }
    };
    if let RunPlan::Refuse(refusal) = plan_run(state, schedule, gap.first_ms, Starter::User) {
        gap.refusal = Some(refusal.to_owned());
    }
    gap
}

/// Returns true if somebody should look at a schedule.
#[must_use]
pub fn needs_attention(state: &State, schedule: &Schedule, now: ClusterTime) -> bool {
    let is_failing = schedule.pause_reason.is_none() && schedule.last_failure().is_some();
    is_failing
        || is_overdue(schedule, now)
        || schedule.is_stopped()
        || schedule.memory.blocked_by.is_some()
        || gaps(state, schedule).next().is_some()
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
        counts.gap_times += gaps(state, schedule).map(TimeRange::count).sum::<u64>();
        counts.stopped += u64::from(schedule.is_stopped());
        counts.blocked += u64::from(schedule.memory.blocked_by.is_some());
        if schedule.pause_reason.is_some() {
            counts.paused += 1;
            continue;
        }
        let last_end = schedule.last_failure().map(|run| run.state);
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
