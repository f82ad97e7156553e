//! The stages that the plan of the current step has appended. Each runs as one round.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use vivat_shared::ids::DatasetId;
use vivat_shared::stage::StageSpec;

use super::job::{Active, StoredBroadcast};

/// The stages of a step. They are empty if it has none, before its plan, and after its last stage.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Stages {
    /// They never change, but a new plan discards them (S14).
    pub planned: Arc<[StageSpec]>,
    /// The round of the first one. Rounds of discarded plans come before it.
    pub first_round: u32,
    /// The program's own plan.
    pub plan: StoredBroadcast,
    /// The outputs that the current stage or a later one reads, by stage.
    pub written: BTreeMap<u32, DatasetId>,
    /// Why earlier plans of the step were discarded.
    pub reasons: Vec<String>,
}

impl Stages {
    /// Returns the datasets that only these stages read.
    pub(crate) fn owned(&self) -> impl Iterator<Item = DatasetId> {
        self.written.values().copied().chain(self.plan.dataset())
    }

    /// Returns the outputs that a stage reads.
    pub(crate) fn read_by(&self, stage: &StageSpec) -> BTreeMap<u32, DatasetId> {
        let inputs = stage.inputs.iter().map(|input| input.stage);
        let written = inputs.filter_map(|stage| Some((stage, *self.written.get(&stage)?)));
        written.collect()
    }
}

impl Active {
    /// Returns the stage that its current round is, with its number.
    #[must_use]
    pub fn stage(&self) -> Option<(u32, &StageSpec)> {
        let number = self.round().id.round.checked_sub(self.stages.first_round)?;
        Some((number, self.stages.planned.get(number as usize)?))
    }

    /// Returns true if its current round is a stage that another one follows.
    #[must_use]
    pub fn has_later_stage(&self) -> bool {
        let planned = self.stages.planned.len();
        self.stage()
            .is_some_and(|(number, _)| number as usize + 1 < planned)
    }
}
