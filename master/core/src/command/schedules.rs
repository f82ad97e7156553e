//! Commands about schedules. The leader reads cron lines and fills placeholders, and the commands
//! carry the results. So masters with different zone data agree.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use vivat_shared::ids::JobId;
use vivat_shared::job::JobSpec;
use vivat_shared::schedule::{ScheduleSpec, SkippedTimes};
use vivat_shared::submission::Submission;

/// The times of one run, in milliseconds since 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Due {
    /// The due time.
    pub at_ms: u64,
    /// The start of the run's window, which ends at the due time.
    pub previous_ms: u64,
}

impl Due {
    /// Returns true if two windows have some time in common.
    pub(crate) fn overlaps(self, other: Self) -> bool {
        self.previous_ms < other.at_ms && other.previous_ms < self.at_ms
    }
}

/// Due times in a row whose windows have the length of the first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DueRange {
    pub first: Due,
    pub last_ms: u64,
    /// Set if the windows may differ after all, for lack of room: the number of the times.
    pub joined: Option<u64>,
}

/// A schedule's job with the times of one run in its placeholders.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FilledJob {
    pub spec: JobSpec,
    pub submission: Submission,
}

/// How a schedule moves on.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Advance {
    /// The times that get no run, from the schedule's next one on.
    pub skipped: SkippedTimes,
    /// Its next time from then on; `None` if it follows another schedule.
    pub next_due_ms: Option<u64>,
    /// The masters' time when the leader chose these.
    pub chosen_at_ms: u64,
    /// The windows of the skipped times. Since level 7.
    #[serde(skip)]
    pub skipped_windows: Vec<DueRange>,
}

/// A change of one schedule. Add new variants at the end. A command with a `revision` is refused if
/// the schedule was replaced since the leader read it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScheduleCommand {
    /// Creates or replaces it. If its times stay the same, `advance` can only bring the next
    /// one forward.
    Put {
        spec: Arc<ScheduleSpec>,
        advance: Advance,
    },
    /// Lets it start no more runs.
    Pause { reason: String },
    /// Ends its pause.
    Resume { revision: u64, advance: Advance },
    /// Removes it.
    Remove,
    /// Creates the job of a due time and advances the schedule, in one step (S25). An error in the
    /// place of the job is recorded as a refused run.
    Fire {
        revision: u64,
        due: Due,
        advance: Advance,
        job: Result<Box<FilledJob>, String>,
    },
    /// Creates a job beside the due times. The same key gives the same job.
    Run {
        revision: u64,
        key: String,
        due: Due,
        job: Box<FilledJob>,
    },
    /// Tells the owner that this job holds up the next run.
    NotifyOverdue { job: JobId },
    /// Says why this run needs a person, or that it no longer does. Since level 6.
    NoteBlocked { job: JobId, reason: Option<String> },
    /// Takes one due time off the list of gaps, or else all. Since level 6.
    Dismiss { due_ms: Option<u64> },
    /// Like `Run`, for the present time. The next due time covers its window. Since level 6.
    Try {
        revision: u64,
        key: String,
        due: Due,
        job: Box<FilledJob>,
    },
}

impl ScheduleCommand {
    /// Returns how it moves the schedule on, if it does.
    pub(super) fn advance(&self) -> Option<&Advance> {
        match self {
            Self::Put { advance, .. }
            | Self::Resume { advance, .. }
            | Self::Fire { advance, .. } => Some(advance),
            Self::Pause { .. }
            | Self::Remove
            | Self::Run { .. }
            | Self::NotifyOverdue { .. }
            | Self::NoteBlocked { .. }
            | Self::Dismiss { .. }
            | Self::Try { .. } => None,
        }
    }

    pub(super) fn advance_mut(&mut self) -> Option<&mut Advance> {
        match self {
            Self::Put { advance, .. }
            | Self::Resume { advance, .. }
            | Self::Fire { advance, .. } => Some(advance),
            Self::Pause { .. }
            | Self::Remove
            | Self::Run { .. }
            | Self::NotifyOverdue { .. }
            | Self::NoteBlocked { .. }
            | Self::Dismiss { .. }
            | Self::Try { .. } => None,
        }
    }
}
