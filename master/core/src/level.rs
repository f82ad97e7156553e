//! The cluster's level: which commands and formats its masters may write.
//!
//! | Level | Since | What it allows |
//! |---|---|---|
//! | 0 | 0.1.0 | everything in the first release |
//! | 1 | 0.2.0 | what was typed for a job; snapshots of format 9 |
//! | 1 | 0.2.0 | the chained hash ignores the text of refusals |
//! | 1 | 0.2.0 | a job that recognises nothing of its input fails |
//! | 1 | 0.2.0 | a split may cover several files |
//! | 1 | 0.2.0 | keys of jobs and datasets belong to their owner |
//! | 1 | 0.2.0 | a member's keys are listed, and can be revoked one by one |
//! | 1 | 0.2.0 | a drained worker stops and isn't lost; workers and names are removed |
//! | 1 | 0.2.0 | datasets and jobs can be shared |
//! | 1 | 0.2.0 | a map waits for the block after its split too |
//! | 1 | 0.2.0 | blocks of datasets that are newer than a restored backup can be removed |
//! | 1 | 0.2.0 | workers show tickets to one another |
//! | 1 | 0.2.0 | the number of revocations is limited |
//! | 1 | 0.2.0 | what each member gives and uses is added up |
//! | 1 | 0.2.0 | a worker with a new key can replace one that was lost |
//! | 1 | 0.2.0 | the only worker can back up its own stragglers |
//! | 1 | 0.2.0 | ended jobs move to a dataset |
//! | 2 | 0.3.0 | entries and snapshots (format 10) end with a list of added fields |
//! | 2 | 0.3.0 | a repeated map with other records begins the reduces again |
//! | 2 | 0.3.0 | the maps of a lost worker wait a moment for its return |
//! | 2 | 0.3.0 | a retry goes on with the tasks that had finished |
//! | 2 | 0.3.0 | a draining worker hands over segments and the blocks of unfinished outputs |
//! | 2 | 0.3.0 | the plan of a step may append stages |
//! | 2 | 0.3.0 | steps without a shuffle, whose results may be files with names of their own |
//! | 2 | 0.3.0 | the timeline has every attempt, with its input and measured times |
//!
//! The level rises through the log, after every master said that it can read the next one. It never
//! falls. Until it rises, any master can go back to the previous release. A master that meets a
//! level above [`Level::NEWEST`] stops, and names the version that it needs.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A level of the table above.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
pub struct Level(pub u32);

impl Level {
    /// What the user typed for a job is recorded with it.
    pub const DESCRIBED_JOBS: Self = Self(1);
    /// A job fails if it recognises nothing in its input. Records that are passed over count once,
    /// however often they are read.
    pub const JUDGED_INPUT: Self = Self(1);
    /// A split may cover several files.
    pub const COMBINED_FILES: Self = Self(1);
    /// Two owners may use the same key.
    pub const OWNED_KEYS: Self = Self(1);
    /// The state knows each key of a member, and a single one can be revoked.
    pub const MEMBER_KEYS: Self = Self(1);
    /// A worker that was drained counts as stopped when it is gone, not as lost.
    pub const STOPPED_WORKERS: Self = Self(1);
    /// Workers that aren't connected can be removed, and their names can be freed.
    pub const REMOVED_WORKERS: Self = Self(1);
    /// Datasets and jobs can be shared. A dataset can be removed if only other owners' jobs read
    /// it.
    pub const SHARING: Self = Self(1);
    /// A map's input includes the block in which its last record may end. If a job fails because it
    /// cannot reach its input, the failure names the workers that have it.
    pub const WHOLE_INPUT: Self = Self(1);
    /// After a restore from a backup, datasets that are newer than the backup can be given up.
    /// Workers then delete their blocks.
    pub const FORGOTTEN_DATASETS: Self = Self(1);
    /// Every master issues tickets to workers.
    pub const WORKER_TICKETS: Self = Self(1);
    /// Revocations are refused if workers could no longer get all of them in one message.
    pub const BOUNDED_REVOCATIONS: Self = Self(1);
    /// Each member's credit is recorded.
    pub const CREDIT: Self = Self(1);
    /// The name of a lost worker can be given to a worker with a different key.
    pub const REPLACED_WORKERS: Self = Self(1);
    /// A task may get its second attempt on the worker that runs the first.
    pub const OWN_BACKUPS: Self = Self(1);
    /// A dataset of ended jobs is sealed in the same step in which the jobs are forgotten.
    pub const STORED_JOBS: Self = Self(1);
    /// Entries and snapshots have a list of the fields that were added to their types.
    pub const ADDED_FIELDS: Self = Self(2);
    /// The records of a repeated map are compared with those before.
    pub const CHECKED_MAPS: Self = Self(2);
    /// The maps of a lost worker run again only after it has had a moment to return.
    pub const AWAITED_SEGMENTS: Self = Self(2);
    /// A job that fails or is cancelled keeps its finished tasks for a retry.
    pub const KEPT_TASKS: Self = Self(2);
    /// Segments and the blocks of unfinished outputs can be copied to other workers.
    pub const HANDOVER: Self = Self(2);

    /// The plan of a step may append stages.
    pub const STAGES: Self = Self(2);
    /// The timeline has every attempt, with its input and measured times. Clock times are kept.
    pub const WHOLE_TIMELINE: Self = Self(2);
    /// The newest level that this program reads and writes.
    pub const NEWEST: Self = Self(2);

    /// Returns the first version of vivat that reads this level, or this program's own version if
    /// it does not know the level.
    #[must_use]
    pub fn needs(self) -> &'static str {
        match self.0 {
            0 => "0.1.0",
            1 => "0.2.0",
            2 => "0.3.0",
            _ => env!("CARGO_PKG_VERSION"),
        }
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "level {}", self.0)
    }
}

/// Returns a hint for a user whose program is too old for the data. `needs` is the first version
/// that reads the data, or empty if unknown.
#[must_use]
pub fn newer_is_needed(needs: &str) -> String {
    let known = Some(needs).filter(|needs| !needs.is_empty());
    let needed = known.map_or("a later vivat".to_owned(), |needs| {
        format!("vivat {needs} or later")
    });
    format!("start {needed}, this is {}", env!("CARGO_PKG_VERSION"))
}
