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
//! | 3 | 0.4.0 | a plan has a sample of each local file |
//! | 3 | 0.4.0 | a query is planned again in the entry that loses the input of its stage |
//! | 3 | 0.4.0 | a discarded plan leaves the versions of its Delta tables to the next |
//! | 3 | 0.4.0 | a worker may get a control task beside a plan |
//! | 3 | 0.4.0 | a plan of maps counts the objects that it leaves out |
//! | 3 | 0.4.0 | a worker with few slots may prefetch as many attempts as one with four |
//! | 3 | 0.4.0 | outages are recorded, and count in the times of attempts and rounds |
//! | 3 | 0.4.0 | a job keeps the outline of its stages, and more of their figures |
//! | 3 | 0.4.0 | credit counts only time in a slot |
//! | 4 | 0.5.0 | uploads and fetched results are temporary, and a failed job keeps its uploads |
//! | 4 | 0.5.0 | reports and submissions have details; the user's counters have their own bound |
//! | 4 | 0.5.0 | a job keeps why its attempts were killed and its plans discarded |
//! | 4 | 0.5.0 | a new plan and a retry keep finished stages; a plan may be a survey |
//! | 4 | 0.5.0 | a job may limit its granted attempts |
//! | 4 | 0.5.0 | workers announce secrets, and a job goes only to workers that have its secrets |
//! | 5 | 0.6.0 | workers have a health; what only an unreachable one has is made again |
//! | 5 | 0.6.0 | a failure that depends on the machine gets a second opinion |
//! | 5 | 0.6.0 | plans and closes may have backups; a stalled task avoids its worker |
//! | 5 | 0.6.0 | a job waits for a store that is away |
//! | 5 | 0.6.0 | a client replaces a dataset in one step; six more reasons to pass over records |
//! | 5 | 0.6.0 | in a full list, a bad record takes the place of one that was passed over |
//! | 5 | 0.6.0 | a key may have a request, and then outlives its job |
//! | 5 | 0.6.0 | schedules; a job that holds up a run notifies before its end |
//! | 5 | 0.6.0 | limits on owners' slots and stored bytes |
//! | 5 | 0.6.0 | a worker may leave the list by itself; its name keeps its credit |
//! | 6 | 0.7.0 | what only a worker with a bad disk has is made again |
//! | 6 | 0.7.0 | such data is given up as soon as another worker can run its job |
//! | 6 | 0.7.0 | a result that nobody can read counts as killed, and not as failed |
//! | 6 | 0.7.0 | downloads keep a worker; an unhealthy one takes no segments |
//! | 6 | 0.7.0 | the deadline of a drain spares commands that must not be repeated |
//! | 6 | 0.7.0 | so does the move of a reduce that could not reach a segment |
//! | 6 | 0.7.0 | an overruled worker that does a task which kept moving is trusted again |
//! | 6 | 0.7.0 | a schedule remembers its gaps and stores, and a repeat appends nothing twice |
//! | 6 | 0.7.0 | a schedule that stops notifies; a new one has another syntax |
//! | 6 | 0.7.0 | a stage of a query may begin before its turn |
//! | 7 | 0.8.0 | a schedule appends no time again that has succeeded, or that may have |
//! | 7 | 0.8.0 | a skipped time that no run covers is a gap; so is a follower's run on a part |
//! | 7 | 0.8.0 | a schedule does not resume at a time that has run by hand |
//! | 7 | 0.8.0 | a restored state knows the last entry of its backup |
//! | 7 | 0.8.0 | a cluster that was restored skips the job numbers up to the time |
//! | 7 | 0.8.0 | the leader recalls attempts whose messages do not get through |
//! | 7 | 0.8.0 | a task that lacks memory or disk moves to a larger worker |
//! | 7 | 0.8.0 | early stages get a part of the disks, and give way if one is full |
//! | 7 | 0.8.0 | only a task that the store has served ends the wait for it |
//!
//! A released level is frozen: `tests/released` replays its logs. A new rule needs a new level.
//!
//! The level rises through the log, after every master said that it can read the next one. It never
//! falls. Until it rises, any master can go back to the previous release. A master that meets a
//! level above [`Level::NEWEST`] stops, and names the version that it needs.

use std::fmt;

use serde::{Deserialize, Serialize};
use vivat_shared::passed_over::PassedOver;

/// A level of the table above.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
pub struct Level(pub u32);

impl Level {
    /// What release 0.2.0 added.
    pub const V0_2: Self = Self(1);
    /// What release 0.3.0 added.
    pub const V0_3: Self = Self(2);
    /// What release 0.4.0 added.
    pub const V0_4: Self = Self(3);
    /// What release 0.5.0 added.
    pub const V0_5: Self = Self(4);
    /// What release 0.6.0 added.
    pub const V0_6: Self = Self(5);
    /// What release 0.7.0 added.
    pub const V0_7: Self = Self(6);
    /// What release 0.8.0 added.
    pub const V0_8: Self = Self(7);

    /// The newest level that this program reads and writes.
    pub const NEWEST: Self = Self::V0_8;

    /// Returns the first level whose masters all read this reason in the log and in snapshots.
    /// Below it, clients recognise the reason by the record's text.
    pub(crate) fn for_reason(reason: PassedOver) -> Self {
        if reason <= PassedOver::CutOff {
            Self::V0_3
        } else {
            Self::V0_6
        }
    }

    /// Returns the first version of vivat that reads this level, or this program's own version if
    /// it does not know the level.
    #[must_use]
    pub fn needs(self) -> &'static str {
        match self.0 {
            0 => "0.1.0",
            1 => "0.2.0",
            2 => "0.3.0",
            3 => "0.4.0",
            4 => "0.5.0",
            5 => "0.6.0",
            6 => "0.7.0",
            7 => "0.8.0",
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
