//! A schedule and its runs, as they are shown. JSON has times in UTC, and texts in the schedule's
//! zone.

use jiff::Timestamp;
use jiff::tz::TimeZone;
use serde::Serialize;
use vivat_client::json::timestamp;
use vivat_shared::details::ScheduledRun;
use vivat_shared::schedule::{
    Gap, Run, RunState, ScheduleReport, ScheduleView, SkippedTimes, Trigger,
};
use vivat_shared::view::JobView;

use crate::quantity::counted;

/// The JSON of a schedule.
#[derive(Serialize)]
pub struct Schedule<'a> {
    name: &'a str,
    owner: Option<&'a str>,
    cron: Option<&'a str>,
    after: Option<&'a str>,
    zone: &'a str,
    missed: String,
    line: &'a str,
    is_paused: bool,
    pause_reason: Option<&'a str>,
    next_due: Option<String>,
    wait_reason: Option<&'a str>,
    is_overdue: bool,
    is_stopped: bool,
    blocked_by: Option<&'a str>,
    gaps: Vec<GapJson<'a>>,
    last: Option<RunJson<'a>>,
    runs: Vec<RunJson<'a>>,
}

impl<'a> Schedule<'a> {
    /// Prepares a schedule for printing.
    pub fn new(view: &'a ScheduleReport) -> Self {
        let (cron, after) = match &view.trigger {
            Trigger::Cron(line) => (Some(line.as_str()), None),
            Trigger::After(name) => (None, Some(name.as_str())),
        };
        Self {
            name: &view.name,
            owner: Some(view.owner.as_str()).filter(|owner| !owner.is_empty()),
            cron,
            after,
            zone: &view.zone,
            missed: view.missed.to_string(),
            line: &view.line,
            is_paused: view.pause_reason.is_some(),
            pause_reason: view.pause_reason.as_deref(),
            next_due: view.next_due_ms.map(timestamp),
            wait_reason: view.wait_reason.as_deref(),
            is_overdue: view.is_overdue,
            is_stopped: view.is_stopped,
            blocked_by: view.blocked_by.as_deref(),
            gaps: view.gaps.iter().map(GapJson::new).collect(),
            last: last_run(view).map(RunJson::new),
            runs: view.runs.iter().map(RunJson::new).collect(),
        }
    }
}

#[derive(Serialize)]
struct GapJson<'a> {
    previous: String,
    first: String,
    last: String,
    count: u64,
    reason: &'a str,
    refusal: Option<&'a str>,
}

impl<'a> GapJson<'a> {
    fn new(gap: &'a Gap) -> Self {
        Self {
            previous: timestamp(gap.window_start_ms),
            first: timestamp(gap.first_ms),
            last: timestamp(gap.last_ms),
            count: gap.count,
            reason: &gap.reason,
            refusal: gap.refusal.as_deref(),
        }
    }
}

#[derive(Serialize)]
struct RunJson<'a> {
    due: String,
    job_id: Option<String>,
    state: String,
    reason: &'a str,
    is_manual: bool,
    skipped: Option<Skipped>,
}

impl<'a> RunJson<'a> {
    fn new(run: &'a Run) -> Self {
        Self {
            due: timestamp(run.due_ms),
            job_id: run.job.map(|job| job.to_string()),
            state: run.state.to_string(),
            reason: &run.reason,
            is_manual: run.is_manual,
            skipped: (run.state == RunState::Skipped).then(|| Skipped::new(&run.skipped)),
        }
    }
}

/// The JSON of due times that have no run.
#[derive(Serialize)]
pub struct Skipped {
    count: u64,
    has_more: bool,
    first: Vec<String>,
    last: Option<String>,
}

impl Skipped {
    /// Prepares them for printing.
    pub fn new(times: &SkippedTimes) -> Self {
        Self {
            count: times.count,
            has_more: times.has_more,
            first: times.first_ms.iter().copied().map(timestamp).collect(),
            last: (times.count > 0).then(|| timestamp(times.last_ms)),
        }
    }
}

/// The schedule that has submitted a job.
#[derive(Serialize)]
pub struct Origin {
    /// Its name.
    pub name: String,
    /// The job's due time.
    pub due: String,
}

impl Origin {
    /// Returns `None` for a job that somebody has typed.
    pub fn from_job(job: &JobView) -> Option<Self> {
        let run = job.details.get::<ScheduledRun>()?;
        Some(Self {
            due: timestamp(run.due_ms),
            name: run.schedule,
        })
    }
}

/// Returns a time as `--due` takes it. It is in UTC if this machine does not know the zone.
pub fn local_time(view: &ScheduleView, at_ms: u64) -> String {
    let at = i64::try_from(at_ms)
        .ok()
        .and_then(|ms| Timestamp::from_millisecond(ms).ok());
    match (at, TimeZone::get(&view.zone)) {
        (Some(at), Ok(zone)) if view.zone != "UTC" => {
            at.to_zoned_datetime(zone).strftime("%FT%T%:z").to_string()
        }
        _ => timestamp(at_ms),
    }
}

/// Says what makes a run due.
pub fn trigger(view: &ScheduleView) -> String {
    match &view.trigger {
        Trigger::Cron(line) => line.clone(),
        Trigger::After(name) => format!("after {name}"),
    }
}

/// Returns a word for the state of the schedule itself.
pub fn state(view: &ScheduleReport) -> &'static str {
    if view.pause_reason.is_some() {
        "paused"
    } else if view.blocked_by.is_some() {
        "blocked"
    } else if view.is_overdue {
        "overdue"
    } else if view.wait_reason.is_some() {
        "waiting"
    } else {
        "active"
    }
}

/// Says why a schedule is paused, or why its run waits.
pub fn reason(view: &ScheduleReport) -> Option<&str> {
    let reasons = [&view.pause_reason, &view.blocked_by, &view.wait_reason];
    reasons.into_iter().find_map(Option::as_deref)
}

/// Returns the newest run that has a job.
pub fn last_run(view: &ScheduleView) -> Option<&Run> {
    view.runs.iter().rfind(|run| run.state != RunState::Skipped)
}

/// Says what needs attention, and what to do, in a line for each thing.
pub fn problems(view: &ScheduleReport) -> Vec<String> {
    let mut problems = Vec::new();
    if view.is_stopped
        && let Some(reason) = &view.pause_reason
    {
        let name = &view.name;
        problems.push(format!(
            "the cluster has paused it: {reason}; once that is mended, `vivat schedule resume \
             {name}` ends the pause; `pause` accepts it"
        ));
    }
    if let Some(reason) = &view.blocked_by {
        problems.push(reason.clone());
    } else if view.is_overdue {
        let reason = reason(view).unwrap_or_default();
        problems.push(format!("its run is overdue: {reason}"));
    }
    if view.pause_reason.is_none() {
        problems.extend(last_failure(view));
    }
    problems.extend(gaps_in_short(view));
    problems
}

/// Counts the times without a success, and gives the advice for the first.
fn gaps_in_short(view: &ScheduleReport) -> Option<String> {
    let first = view.gaps.first()?;
    let count = gap_times(view);
    let (name, due) = (&view.name, local_time(view, first.first_ms));
    let times = match count {
        1 => format!("{due} lacks a successful run"),
        _ => format!("{count} due times lack a successful run, the first {due}"),
    };
    Some(match &first.refusal {
        Some(refusal) => format!("{times}: {refusal}"),
        None => format!(
            "{times}: `vivat schedule run {name} --due {due}` repeats it; --dismiss drops it"
        ),
    })
}

/// Returns the number of the times without a success.
pub fn gap_times(view: &ScheduleReport) -> u64 {
    view.gaps.iter().map(|gap| gap.count).sum()
}

/// Describes a gap in one line.
pub fn describe_gap(view: &ScheduleView, gap: &Gap) -> String {
    let (first, reason) = (local_time(view, gap.first_ms), &gap.reason);
    match gap.count {
        1 => format!("{first}: {reason}"),
        count => format!(
            "{first} to {}, {count} times: {reason}",
            local_time(view, gap.last_ms)
        ),
    }
}

/// Describes the last run that has ended, if it has failed.
fn last_failure(view: &ScheduleView) -> Option<String> {
    for run in view.runs.iter().rev() {
        match run.state {
            RunState::Queued | RunState::Running | RunState::Skipped => {}
            RunState::Succeeded | RunState::Cancelled => return None,
            RunState::Failed | RunState::Refused => return Some(describe(view, run)),
        }
    }
    None
}

/// Describes a run in one line.
pub fn describe(view: &ScheduleView, run: &Run) -> String {
    let due = local_time(view, run.due_ms);
    match remark(view, run).as_str() {
        "" => format!("{due} {}", run.state),
        // The reason of a refusal names the state itself.
        remark if run.state == RunState::Refused => format!("{due}: {remark}"),
        remark => format!("{due} {}: {remark}", run.state),
    }
}

/// Returns what there is to say about a run, beside its state.
pub fn remark(view: &ScheduleView, run: &Run) -> String {
    let mut parts = Vec::new();
    if run.skipped.count > 1
        && let Some(&first) = run.skipped.first_ms.first()
    {
        let count = skipped_count(&run.skipped);
        parts.push(format!("{count} since {}", local_time(view, first)));
    }
    parts.extend(run.reason.lines().next().map(str::to_owned));
    if run.is_manual {
        parts.push("started by hand".to_owned());
    }
    parts.join("; ")
}

/// Returns the number of skipped times, with its noun.
pub fn skipped_count(times: &SkippedTimes) -> String {
    let bound = if times.has_more { "at least " } else { "" };
    format!("{bound}{}", counted(times.count, "due time"))
}

/// Names the first few of some schedules, and counts the others.
pub fn listed(names: &[String]) -> String {
    const NAMED_MAX: usize = 5;
    let (named, others) = names.split_at(names.len().min(NAMED_MAX));
    match others.len() {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}
