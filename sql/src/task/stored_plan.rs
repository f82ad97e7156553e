//! The plan of a query, as masters store it for its tasks.

use serde::{Deserialize, Serialize};
use vivat_engine::EngineError;

use crate::plan::script::PlanInputs;
use crate::stored;

/// What every task gets.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct StoredPlan {
    pub(crate) plan_inputs: PlanInputs,
    /// See [`Stages::digest`](crate::stages::Stages::digest).
    pub(crate) digest: u64,
}

impl StoredPlan {
    pub(super) fn encode(&self) -> Result<Vec<u8>, EngineError> {
        let added: Vec<_> = self
            .plan_inputs
            .tables
            .iter()
            .map(|table| (table.samples(), table.may_guess, &table.rules))
            .collect();
        stored::encode(&(self, added))
    }

    /// Returns `None` if another version has stored it.
    pub(crate) fn decode(packed: &[u8]) -> Option<Self> {
        let (mut stored, added): (Self, Vec<_>) = stored::decode(packed)?;
        for (table, (samples, may_guess, rules)) in stored.plan_inputs.tables.iter_mut().zip(added)
        {
            table.set_samples(samples);
            table.may_guess = may_guess;
            table.rules = rules;
        }
        Some(stored)
    }
}
