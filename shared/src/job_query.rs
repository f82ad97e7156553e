//! Filters and sort orders for lists of jobs.

use std::str::FromStr;

use derive_more::Display;

use crate::ids::ParseIdError;
use crate::view::JobState;

/// Conditions for jobs. A job matches if it fulfils every condition that is set.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct JobFilter {
    /// Empty for all states.
    pub states: Vec<JobState>,
    /// The owner, or the user who submitted it; empty for everybody.
    pub owner: String,
    /// A program of one of its steps; empty for all.
    pub program: String,
    /// A case-insensitive substring of its id, name, query, command, comment, source or output;
    /// empty for all.
    pub text: String,
    /// Submitted at this time or later, in milliseconds since 1970.
    pub since_ms: Option<u64>,
    /// Submitted before this time.
    pub until_ms: Option<u64>,
}

/// What a list of jobs is sorted by.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Display)]
#[display("{}", self.word())]
pub enum JobOrder {
    /// The time of submission.
    #[default]
    Submitted,
    /// The name.
    Name,
    /// The state.
    State,
    /// The owner, or the user who submitted it.
    Owner,
    /// The program of the first step.
    Program,
    /// The time from submission to the end, or until now.
    Duration,
    /// The number of maps of the current or last round.
    Maps,
    /// The number of reduces of the current or last round.
    Reduces,
    /// The number of tasks that are granted to workers now.
    Granted,
}

impl JobOrder {
    /// All orders.
    pub const ALL: [Self; 9] = [
        Self::Submitted,
        Self::Name,
        Self::State,
        Self::Owner,
        Self::Program,
        Self::Duration,
        Self::Maps,
        Self::Reduces,
        Self::Granted,
    ];

    /// The word on the command line and in URLs.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::Submitted => "submitted",
            Self::Name => "name",
            Self::State => "state",
            Self::Owner => "owner",
            Self::Program => "program",
            Self::Duration => "duration",
            Self::Maps => "maps",
            Self::Reduces => "reduces",
            Self::Granted => "granted",
        }
    }
}

impl FromStr for JobOrder {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut all = Self::ALL.into_iter();
        all.find(|order| order.word() == text)
            .ok_or_else(|| ParseIdError {
                text: text.to_owned(),
                expected: "an order: submitted, name, state, owner, program, duration, maps, \
                    reduces or granted",
            })
    }
}

/// A page of a list of jobs.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct JobQuery {
    /// Which jobs.
    pub filter: JobFilter,
    /// What they are sorted by. Ties are sorted by submission.
    pub order: JobOrder,
    /// The smallest or oldest first.
    pub ascending: bool,
    /// Number of jobs to leave out at the start.
    pub from: u32,
    /// Largest number of jobs; 0 if the server chooses.
    pub limit: u32,
}
