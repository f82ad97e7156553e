//! What lets a retry go on task by task: the finished tasks of the round that did not end, and a
//! fingerprint of what the job read.

use serde::{Deserialize, Serialize};
use vivat_shared::ids::DatasetId;

use super::job::{Active, Job, Life};
use super::output::DatasetOutput;
use super::repeats::Repeats;
use super::resume::SumsBefore;
use super::round::Round;

/// About how many bytes of memory a task or an input file takes, without the names of files.
const ROW_BYTES: u64 = 64;

/// What a job remembers for its retries. It stays empty below `Level::V0_3`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Reuse {
    /// Identifies the inputs and side files that the job's results were made from.
    pub(crate) fingerprint: Option<u64>,
    /// True from a retry until its first plan has told whether they are still the same.
    pub(crate) checks_input: bool,
    /// The finished tasks, from the job's end until that plan.
    pub(crate) kept: Option<Box<KeptTasks>>,
    /// How many finished tasks the last retry went on with.
    pub(crate) tasks_reused: u32,
    /// True if the last retry began anew, because the fingerprint had changed.
    pub(crate) input_changed: bool,
}

/// A round as it was when its job ended. Workers keep its segments and parts. The loss of a worker
/// does not change it: the retry finds out what is still there.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptTasks {
    pub(crate) round: Round,
    /// Those of the round, whose own encoding lacks them.
    pub(crate) repeats: Repeats,
    /// The round's output so far, if it writes into a dataset.
    pub(crate) output: Option<DatasetOutput>,
    /// False if a commit failed, perhaps because a part was missing.
    pub(crate) trusts_parts: bool,
    /// The job's counters when the round began.
    pub(crate) before: SumsBefore,
    /// The job's counters when it ended.
    pub(crate) sums: SumsBefore,
    /// About how many bytes of memory this takes. It is the same on all masters.
    pub(crate) bytes: u64,
}

impl KeptTasks {
    pub(crate) fn new(mut active: Active, sums: SumsBefore, trusts_parts: bool) -> Self {
        let (output, before) = (active.output.take(), std::mem::take(&mut active.before));
        let mut round = active.into_round();
        // The timeline already has the rows of these maps.
        round.ran_on.clear();
        Self {
            bytes: bytes_of(&round),
            repeats: std::mem::take(&mut round.repeats),
            round,
            output,
            trusts_parts,
            before,
            sums,
        }
    }

    /// Returns the round.
    #[must_use]
    pub fn round(&self) -> &Round {
        &self.round
    }
}

fn bytes_of(round: &Round) -> u64 {
    let files = round.plan.iter().flat_map(|plan| &plan.files);
    let names = files.map(|file| file.path.len() + file.display.len() + file.header.len());
    let files: u64 = names.map(|bytes| bytes as u64 + ROW_BYTES).sum();
    let tasks = u64::from(round.maps.len()) + u64::from(round.reducers);
    files + tasks * ROW_BYTES + round.sizes.len() as u64
}

impl Job {
    /// Returns the finished tasks that it keeps for a retry.
    #[must_use]
    pub fn kept_tasks(&self) -> Option<&KeptTasks> {
        self.reuse.kept.as_deref()
    }

    /// Returns an output that is not a dataset yet: that of an open round or of its kept tasks.
    pub(crate) fn output(&self, dataset: DatasetId) -> Option<&DatasetOutput> {
        let current = self.active().into_iter().flat_map(Active::round_outputs);
        let kept = self.kept_tasks().and_then(|kept| kept.output.as_ref());
        let mut outputs = current.chain(kept);
        outputs.find(|output| output.dataset == dataset)
    }

    pub(crate) fn output_mut(&mut self, dataset: DatasetId) -> Option<&mut DatasetOutput> {
        let is_it = |output: &&mut DatasetOutput| output.dataset == dataset;
        let kept = self
            .reuse
            .kept
            .as_mut()
            .and_then(|kept| kept.output.as_mut());
        let current = match &mut self.life {
            Life::Active(active) => Some(active.open_rounds_mut()),
            Life::Ended(_) => None,
        };
        let open = current.into_iter().flatten();
        open.filter_map(|open| open.output.as_mut())
            .chain(kept)
            .find(is_it)
    }
}
