//! Which worker ran which attempt, and when.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::ids::{AttemptId, Seat, TaskId, WorkerId};
use crate::run_time::RunTime;

/// How an attempt ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AttemptEnd {
    /// Its outcome was accepted as the task's outcome.
    Accepted,
    /// It returned an error.
    Failed,
    /// It was stopped: another attempt of its task was faster, or its job ended.
    Killed,
    /// Its worker vanished.
    Lost,
}

impl AttemptEnd {
    /// The word in tables and JSON.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::Accepted => "accepted",
            Self::Failed => "failed",
            Self::Killed => "killed",
            Self::Lost => "lost",
        }
    }
}

/// A master began to lead, or had a majority again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderChange {
    /// When it became leader, in milliseconds as in [`AttemptSpan`].
    pub at_ms: u32,
    /// Its term.
    pub term: u64,
    /// The master that leads.
    pub seat: Seat,
    /// For how many milliseconds before that the job had no leader; 0 if that is not known.
    #[serde(default)]
    pub outage_ms: u32,
}

impl LeaderChange {
    /// Returns the time without a leader that ended with this change.
    #[must_use]
    pub fn outage(&self) -> Range<u32> {
        self.at_ms.saturating_sub(self.outage_ms)..self.at_ms
    }
}

/// A term in which a master led.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Election {
    /// The term.
    pub term: u64,
    /// The master that led.
    pub seat: Seat,
    /// Milliseconds since it began to lead.
    pub ago_ms: u64,
    /// When it began, in milliseconds since 1970, if that is known.
    pub at_ms: Option<u64>,
}

/// The attempts of a job, and the leaders during that time.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Timeline {
    /// Sorted by attempt.
    pub attempts: Vec<AttemptSpan>,
    /// In order. Excludes the leader that accepted the submission.
    pub leaders: Vec<LeaderChange>,
    /// What tasks read, as far as that is known.
    pub inputs: BTreeMap<TaskId, String>,
}

/// One attempt of a job. Times are milliseconds since the job's submission, with the time
/// without a leader: from the log entry that granted the attempt to the one that ended it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttemptSpan {
    /// The attempt.
    pub attempt: AttemptId,
    /// The worker that ran it.
    pub worker: WorkerId,
    /// When it was granted.
    pub began_ms: u32,
    /// When it ended; `None` while it runs.
    pub ended_ms: Option<u32>,
    /// How it ended; `None` while it runs.
    pub end: Option<AttemptEnd>,
    /// What its worker measured.
    #[serde(default)]
    pub time: RunTime,
}
