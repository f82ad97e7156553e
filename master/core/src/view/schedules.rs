//! What users and metrics see of schedules.

use vivat_shared::identity::Name;
use vivat_shared::schedule::{Gap, OVERDUE_AFTER_MS, RunState, ScheduleReport, ScheduleView};
use vivat_shared::view::JobState;

use crate::level::Level;
use crate::schedules::{
    ClusterTime, Coverage, RunPlan, Starter, coverage, names_time, plan_run, window_appender,
};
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
        .iter()
        .map(|(source, range)| gap(state, schedule, source, range))
        .collect();
    report.is_stopped = schedule.is_stopped();
    report.blocked_by.clone_from(&schedule.memory.blocked_by);
    report.covers_skipped = schedule.pause_reason.is_some()
        && schedule.follows().is_none()
        && schedule.window_start_ms.is_some()
        && window_appender(&state.schedules, schedule).is_some_and(|appender| {
            let mut chain = state.schedules.with_followed(appender);
            state.level < Level::V0_8 || chain.all(|own| coverage(own) != Coverage::OnePeriod)
        });
    report
}

/// Returns the times without a success, the oldest first, each with the schedule that must repeat
/// it. A follower also lacks the times that have not reached it.
///
/// If neither the job nor a follower names a time, the next run makes up for all of them.
fn gaps<'s>(state: &'s State, schedule: &'s Schedule) -> Vec<(&'s Schedule, TimeRange)> {
    let chain = Vec::from_iter(state.schedules.with_followed(schedule));
    let mut gaps = Vec::new();
    for (position, source) in chain.iter().enumerate() {
        let mut ranges = Vec::from_iter(source.memory.outcomes.open().copied());
        for later in &chain[..position] {
            ranges = ranges
                .into_iter()
                .flat_map(|range| later.memory.outcomes.unknown_parts(range))
                .collect();
        }
        gaps.extend(ranges.into_iter().map(|range| (*source, range)));
    }
    if gaps.is_empty() || !names_time(&state.schedules, schedule) {
        return Vec::new();
    }
    gaps.sort_by_key(|(_, range)| range.first.at_ms);
    gaps
}

fn gap(state: &State, schedule: &Schedule, source: &Schedule, range: &TimeRange) -> Gap {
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
    let name = &source.spec.name;
    if *name != schedule.spec.name {
        gap.reason = format!("it waits for `{name}`, where {}", gap.reason);
        gap.refusal = Some(format!(
            "`{name}` lacks that time too: repeat or dismiss it there"
        ));
    } else if let RunPlan::Refuse(refusal) = plan_run(state, schedule, gap.first_ms, Starter::User)
    {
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
        || !gaps(state, schedule).is_empty()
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
        counts.gap_times += gaps(state, schedule)
            .iter()
            .map(|(_, range)| range.count())
            .sum::<u64>();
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
