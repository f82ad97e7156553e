//! What the later plans of a step can use of the earlier ones: finished stages and surveys.
//!
//! A stage that runs again may write other rows. So a stage is kept only together with all stages
//! that it has read, and no result mixes two outputs of one stage (S23).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use vivat_shared::details::Observations;
use vivat_shared::ids::DatasetId;
use vivat_shared::stage::{PlanBasis, StageSpec};

use super::{Job, State};
use crate::level::Level;
use crate::limits::SURVEYS_MAX;

/// What a job keeps of its current step. It stays empty below `Level::V0_5`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct KeptStages {
    /// The finished stages of the latest plan, by key.
    pub(crate) finished: BTreeMap<u64, Arc<FinishedStage>>,
    /// What that plan has assumed.
    pub(crate) basis: PlanBasis,
    /// The outputs that it still had when it ended. The next plan takes or deletes them.
    pub(crate) outputs: BTreeSet<DatasetId>,
    /// The outputs of surveys, by key.
    pub(crate) surveys: BTreeMap<u64, DatasetId>,
    /// How many surveys have finished. A lost one may run twice.
    pub(crate) surveys_run: u32,
}

/// A stage whose tasks are all done.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FinishedStage {
    /// The round in which it ran.
    pub(crate) round: u32,
    /// How often the job had been retried then.
    pub(crate) retries: u32,
    pub(crate) tasks: u32,
    /// It is deleted after the last stage that reads it.
    pub(crate) output: DatasetId,
    /// What its tasks have added to the job's counters and details.
    pub(crate) observed: Observations,
}

impl KeptStages {
    pub(crate) fn is_empty(&self) -> bool {
        self.finished.is_empty() && self.surveys.is_empty()
    }

    /// Returns the datasets that the job holds only for a later plan.
    pub(crate) fn datasets(&self) -> impl Iterator<Item = DatasetId> {
        self.outputs.iter().chain(self.surveys.values()).copied()
    }

    /// Returns the tasks of the finished stages.
    pub(crate) fn tasks(&self) -> u32 {
        self.finished.values().map(|stage| stage.tasks).sum()
    }

    /// Returns what the next plan must assume, if that can save any stage.
    pub(crate) fn next_basis(&self, state: &State) -> Option<PlanBasis> {
        self.outputs
            .iter()
            .any(|output| state.is_readable(*output))
            .then_some(self.basis)
    }

    /// Returns the stages of a new plan that need not run, by their numbers.
    pub(crate) fn usable(
        &self,
        state: &State,
        stages: &[StageSpec],
        keys: &[u64],
    ) -> BTreeMap<u32, Arc<FinishedStage>> {
        // The last stage writes the step's output, so it always runs.
        let inner = keys.iter().take(stages.len().saturating_sub(1));
        let mut usable: BTreeMap<u32, Arc<FinishedStage>> = (0..)
            .zip(inner)
            .filter_map(|(number, key)| Some((number, self.finished.get(key)?.clone())))
            .collect();
        let gone: BTreeSet<u32> = usable
            .iter()
            .filter(|(_, stage)| !state.is_readable(stage.output))
            .map(|(number, _)| *number)
            .collect();

        // A stage that runs makes its readers run, and its inputs if their outputs are gone.
        let mut forced = vec![Vec::new(); stages.len()];
        for (reader, stage) in (0_u32..).zip(stages) {
            for input in &stage.inputs {
                forced[input.stage as usize].push(reader);
                if gone.contains(&input.stage) {
                    forced[reader as usize].push(input.stage);
                }
            }
        }
        let mut running: Vec<u32> = (0..)
            .take(stages.len())
            .filter(|number| !usable.contains_key(number))
            .collect();
        while let Some(stage) = running.pop() {
            for other in &forced[stage as usize] {
                if usable.remove(other).is_some() {
                    running.push(*other);
                }
            }
        }
        usable
    }
}

impl Job {
    /// Returns a stage of the current plan, if it has finished in this plan or in an earlier one.
    pub(crate) fn finished_stage(&self, stage: u32) -> Option<&FinishedStage> {
        let key = self.active()?.stages.key(stage)?;
        self.kept_stages
            .finished
            .get(&key)
            .map(Arc::as_ref)
            .filter(|_| !self.is_in_survey())
    }

    fn is_in_survey(&self) -> bool {
        self.active()
            .is_some_and(|active| active.stages.is_survey())
    }

    /// Returns the stages that are read by those which still have to run, from the current one on.
    pub(crate) fn stages_to_read(&self) -> BTreeSet<u32> {
        let Some(active) = self.active() else {
            return BTreeSet::new();
        };
        let current = active.stage().map_or(0, |(number, _)| number);
        (0..)
            .zip(active.stages.planned.iter())
            .filter(|(number, _)| *number >= current && self.finished_stage(*number).is_none())
            .flat_map(|(_, stage)| &stage.inputs)
            .map(|input| input.stage)
            .collect()
    }

    /// Returns how many finished tasks it keeps for a retry.
    pub(crate) fn tasks_kept(&self) -> u32 {
        match self.kept_tasks() {
            Some(kept) => kept.round().finished_tasks(),
            None if self.active().is_none() => self.kept_stages.tasks(),
            None => 0,
        }
    }
}

impl State {
    /// Returns true if a dataset exists, and workers serve all of its blocks.
    pub(crate) fn is_readable(&self, dataset: DatasetId) -> bool {
        self.directory.get(dataset).is_some_and(|known| {
            let is_served = |holder: &_| self.reliance().serves(*holder, known.job);
            known
                .blocks
                .rows()
                .iter()
                .all(|row| row.workers.iter().any(is_served))
        })
    }

    /// Returns true if a job's next plan may be a survey.
    pub(crate) fn may_survey(&self, job: &Job) -> bool {
        self.level >= Level::V0_5 && job.kept_stages.surveys_run < SURVEYS_MAX
    }

    /// Returns the surveys that a job's next plan can read.
    pub(crate) fn surveys_for(&self, job: &Job) -> BTreeMap<u64, DatasetId> {
        let mut surveys = job.kept_stages.surveys.clone();
        surveys.retain(|_, dataset| self.is_readable(*dataset));
        surveys
    }
}
