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
    /// It was stopped, for a [`KillReason`].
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

/// Why an attempt was killed. The log has these, so a new one needs a new level.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, prost::Enumeration)]
pub enum KillReason {
    Unknown = 0,
    Overtaken = 1,
    NotNeeded = 2,
    JobCancelled = 3,
    JobFailed = 4,
    Drained = 5,
    MapChanged = 6,
    PartLost = 7,
    Unreachable = 8,
    SpareTime = 9,
    SpareMemory = 10,
    WorkerStopped = 11,
    OutOfMemory = 12,
    WrongTypes = 13,
    OtherVersion = 14,
    LostStage = 15,
    WrongGuess = 16,
    DiskFull = 17,
    TableChanged = 18,
    Stalled = 19,
    /// A disk was full while stages of the query ran side by side.
    EarlyStages = 20,
}

impl KillReason {
    /// Returns the reason with this word.
    #[must_use]
    pub fn from_word(word: &str) -> Self {
        (0..)
            .map_while(|number| Self::try_from(number).ok())
            .find(|reason| reason.word() == word)
            .unwrap_or_default()
    }

    /// Returns the word for scripts.
    #[must_use]
    pub fn word(self) -> &'static str {
        self.word_and_text().0
    }

    /// Returns the reason for people.
    #[must_use]
    pub fn text(self) -> &'static str {
        self.word_and_text().1
    }

    fn word_and_text(self) -> (&'static str, &'static str) {
        match self {
            Self::Unknown => ("unknown", "the reason was not recorded"),
            Self::Overtaken => ("overtaken", "another attempt of the task finished first"),
            Self::NotNeeded => ("not-needed", "the output was no longer needed"),
            Self::JobCancelled => ("job-cancelled", "the job was cancelled"),
            Self::JobFailed => ("job-failed", "the job failed"),
            Self::Drained => ("drained", "the worker was drained"),
            Self::MapChanged => ("map-changed", "a repeated map wrote other records"),
            Self::PartLost => ("part-lost", "a part of the round's output was lost"),
            Self::Unreachable => ("unreachable", "the worker could not fetch a map's output"),
            Self::SpareTime => ("spare-time", "the task took too long for the spare slot"),
            Self::SpareMemory => (
                "spare-memory",
                "the task needed more memory than the spare slot has",
            ),
            Self::WorkerStopped => ("worker-stopped", "the worker stopped it"),
            Self::OutOfMemory => ("memory", "a task needed more memory than a slot has"),
            Self::DiskFull => ("disk", "a task spilled more than its worker's disk holds"),
            Self::EarlyStages => (
                "early-stages",
                "a disk was full while stages ran side by side",
            ),
            Self::WrongTypes => (
                "types",
                "a task failed with the types that were guessed from a sample",
            ),
            Self::WrongGuess => (
                "guess",
                "a task guessed wrongly where a record of CSV begins",
            ),
            Self::TableChanged => (
                "table",
                "another writer changed rows that the query had read",
            ),
            Self::Stalled => (
                "stalled",
                "it made no progress, or its worker was unhealthy",
            ),
            Self::OtherVersion => ("version", "two workers plan the query differently"),
            Self::LostStage => (
                "lost-stage",
                "every copy of an earlier stage's output is gone",
            ),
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
    /// Why it was killed, if it was and that is known.
    #[serde(default)]
    pub kill_reason: Option<KillReason>,
}
