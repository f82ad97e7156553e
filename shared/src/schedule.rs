//! Schedules, as clients define and see them. All times are in milliseconds since 1970.

use derive_more::Display;
use serde::{Deserialize, Serialize};

use crate::details::Details;
use crate::ids::JobId;
use crate::job::JobSpec;
use crate::submission::Submission;

/// A run is overdue if it has not started this long after it became due.
pub const OVERDUE_AFTER_MS: u64 = 60_000;
/// The most future due times that one request returns.
pub const DUE_TIMES_MAX: u32 = 10_000;

/// What makes a run due.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Trigger {
    /// The times of this cron line.
    Cron(String),
    /// Each success of the schedule with this name.
    After(String),
}

/// Which times of a cron line run if several have passed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, Display)]
#[display(rename_all = "lowercase")]
pub enum Missed {
    /// Only the last one.
    #[default]
    Last,
    /// Each, in order.
    All,
}

/// A schedule as its owner defines it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleSpec {
    /// Unique in the cluster.
    pub name: String,
    /// What makes a run due.
    pub trigger: Trigger,
    /// A name like `Europe/Berlin`. `None` is the zone of the schedule that it follows, or UTC.
    pub zone: Option<String>,
    /// Which times run if several have passed.
    pub missed: Missed,
    /// The job, with its placeholders.
    pub job: JobSpec,
    /// What the user typed for the job, with its placeholders.
    pub submission: Submission,
    /// What the client has noticed about the job.
    pub details: Details,
    /// The job's command line, for display.
    pub line: String,
}

/// What has become of a due time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Display)]
#[display(rename_all = "lowercase")]
pub enum RunState {
    /// No attempt of its job was granted yet.
    Queued,
    /// Its job runs.
    Running,
    /// Its job has succeeded.
    Succeeded,
    /// Its job has failed.
    Failed,
    /// Its job was cancelled.
    Cancelled,
    /// The masters did not accept its job, which has therefore failed at once.
    Refused,
    /// It has no job.
    Skipped,
}

/// One run of a schedule, or several skipped due times in a row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// The due time; the last one if several were skipped.
    pub due_ms: u64,
    /// The job, which may be forgotten.
    pub job: Option<JobId>,
    /// What has become of it.
    pub state: RunState,
    /// Why it failed, was refused or was skipped.
    pub reason: String,
    /// True if somebody has started it by hand.
    pub is_manual: bool,
    /// Empty unless the state is [`RunState::Skipped`].
    pub skipped: SkippedTimes,
}

/// Due times that have no run.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct SkippedTimes {
    /// Their number.
    pub count: u64,
    /// True if there were too many to count, so that `count` is a lower bound.
    pub has_more: bool,
    /// The first ones.
    pub first_ms: Vec<u64>,
    /// The last one.
    pub last_ms: u64,
}

/// A schedule in its current state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScheduleView {
    /// Its name.
    pub name: String,
    /// Empty if the cluster runs without certificates.
    pub owner: String,
    /// What makes a run due.
    pub trigger: Trigger,
    /// The zone of its cron line and its placeholders.
    pub zone: String,
    /// Which times run if several have passed.
    pub missed: Missed,
    /// The job's command line.
    pub line: String,
    /// Why it is paused, if it is.
    pub pause_reason: Option<String>,
    /// The due time of its next run. It is in the past while that run waits. `None` if the schedule
    /// is paused, or waits for a success of the one that it follows.
    pub next_due_ms: Option<u64>,
    /// Why a run that is due has not started.
    pub wait_reason: Option<String>,
    /// True if that run has waited for [`OVERDUE_AFTER_MS`].
    pub is_overdue: bool,
    /// Its last runs, the oldest first.
    pub runs: Vec<Run>,
}

/// A schedule, with all that needs attention. A leader before release 0.7.0 tells only the view.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ScheduleReport {
    /// Its definition, its state and its last runs.
    pub view: ScheduleView,
    /// The due times that lack a success, the oldest first. Empty unless its job or that of a
    /// follower names a time.
    pub gaps: Vec<Gap>,
    /// True if the cluster has paused it, and no person.
    pub is_stopped: bool,
    /// Why its run needs a person, if it has long waited for one.
    pub blocked_by: Option<String>,
    /// True in a pause if its next run appends the rows of the times that it has skipped, too.
    pub covers_skipped: bool,
    /// Where release 0.6.0 and later ones read its line differently. Lists leave this out.
    pub warnings: Vec<String>,
}

impl ScheduleReport {
    /// Returns the report of a schedule that needs no attention beyond its view.
    #[must_use]
    pub fn new(view: ScheduleView) -> Self {
        Self {
            view,
            gaps: Vec::new(),
            is_stopped: false,
            blocked_by: None,
            covers_skipped: false,
            warnings: Vec::new(),
        }
    }
}

impl std::ops::Deref for ScheduleReport {
    type Target = ScheduleView;

    fn deref(&self) -> &ScheduleView {
        &self.view
    }
}

/// Due times in a row that lack a success.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Gap {
    /// The start of the first time's window.
    pub window_start_ms: u64,
    /// The first time.
    pub first_ms: u64,
    /// The last time.
    pub last_ms: u64,
    /// The number of the times.
    pub count: u64,
    /// What has become of them.
    pub reason: String,
    /// Why a repeat would be refused, and what to do instead.
    pub refusal: Option<String>,
}

/// A run that a user has started.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StartedRun {
    /// Its job. That is an earlier one if that may have committed.
    pub job: JobId,
    /// Sentences about that job, and about followers that will not run.
    pub remarks: Vec<String>,
}

impl StartedRun {
    /// Describes the run of a job.
    #[must_use]
    pub fn new(job: JobId, remarks: Vec<String>) -> Self {
        Self { job, remarks }
    }
}
