//! What a retry of a failed or cancelled job starts from.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use vivat_shared::attempt::{Counters, OutputIdentity};
use vivat_shared::ids::{AttemptId, DatasetId, RoundId};

use super::job::{Active, Job, Phase, StoredBroadcast};
use super::repeats::Repeats;
use super::round::Plan;
use super::tasks::TaskTable;
use super::{Round, column::ByteColumn};

/// Sums over everything that was accepted before the current round.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct SumsBefore {
    /// Counters.
    pub counters: Counters,
    /// Records that were skipped.
    pub skipped_records: u64,
}

/// What is kept for a retry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resume {
    /// The round that did not end, or the one after all early stages.
    pub round: RoundId,
    /// The datasets that the job's inputs name, in their order. The retry reads them again, if they
    /// still exist.
    pub datasets: Vec<DatasetId>,
    /// The datasets that its side files name, in their order.
    pub side_datasets: Vec<DatasetId>,
    /// The broadcast that the round read in addition to its input.
    pub handed_on: StoredBroadcast,
    /// The outputs of earlier steps that the round's step or a later one reads, by step.
    pub kept: BTreeMap<u16, DatasetId>,
    /// What the first plan found at the output's destination.
    pub replaces: Option<OutputIdentity>,
    /// The job's counters when the round began.
    pub before: SumsBefore,
    /// The state of the commit, if the job ended while it copied the last round's output.
    pub commit: Option<Box<Active>>,
    /// Whether the job's intermediate datasets were deleted to make room.
    pub let_go: bool,
    /// A commit attempt whose result is unknown.
    pub unsettled: Option<AttemptId>,
    /// Those of its inputs and side files that were uploaded for it. It stays their reader.
    #[serde(skip)]
    pub uploads: BTreeSet<DatasetId>,
}

impl Resume {
    /// Returns what to keep of a job that ends now without a result.
    pub(crate) fn new(
        job: &Job,
        active: &Active,
        unsettled: Option<AttemptId>,
        uploads: BTreeSet<DatasetId>,
    ) -> Self {
        let copies = active.phase == Phase::Commit && active.written.is_some();
        let mut round = active.last_begun_round();
        // An early stage may have finished, and its line in the history stays.
        round.round += u32::from(round != active.round().id);
        Self {
            round,
            datasets: job.datasets.clone(),
            side_datasets: job.side_datasets.clone(),
            handed_on: active.handed_on.clone(),
            kept: active.kept.clone(),
            replaces: active.replaces.clone(),
            before: active.before.clone(),
            commit: copies.then(|| Box::new(stripped(active))),
            let_go: false,
            unsettled,
            uploads,
        }
    }

    /// Returns the job's intermediate datasets that are kept for a retry.
    pub(crate) fn owned(&self) -> BTreeSet<DatasetId> {
        let stored = self.handed_on.dataset();
        let written = self.commit.as_ref().and_then(|active| active.written);
        let others = [stored, written].into_iter().flatten();
        let owned = self.kept.values().copied().chain(others);
        owned.filter(|_| !self.let_go).collect()
    }
}

/// Returns what a commit needs of its job. It leaves out the maps, because there may be a million
/// of them.
fn stripped(active: &Active) -> Active {
    let mut kept = active.clone();
    kept.running = 0;
    kept.mishaps.clear();
    // Snapshots have these only for jobs that run.
    kept.opinions = super::Opinions::default();
    kept.store_wait = None;
    kept.unreadable_runner = None;
    kept.run_times = Default::default();
    let round = kept.round_mut();
    let Round {
        plan, maps, sizes, ..
    } = round;
    *plan = Some(Arc::new(Plan::default()));
    *maps = TaskTable::default();
    *sizes = ByteColumn::default();
    round.planning = TaskTable::new(1, 0);
    round.close = TaskTable::new(1, 0);
    round.suspicions.clear();
    round.preferred.clear();
    round.repeats = Repeats::default();
    round.ran_on.clear();
    kept
}
