//! The inputs that `--keep-going` has left out.
//!
//! A task lists them in a block beside its log, and masters keep every such block. So they can be
//! read wherever the result is, and also if the job has none.

use serde::{Deserialize, Serialize};

use crate::details::{Details, Inputs};
use crate::view::JobState;

/// A job fails if this many of its first inputs all fail.
pub const FIRST_INPUTS: u64 = 100;

/// The failed inputs of one task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedInputs {
    /// How often the job had been retried.
    pub retries: u32,
    /// In the order of the input.
    pub inputs: Vec<FailedInput>,
}

/// An input that has failed on every attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedInput {
    /// As the user wrote it.
    pub input: String,
    /// Why its last attempt failed.
    pub cause: String,
    /// The end of that attempt's log.
    pub log: String,
}

/// Returns true if a job has succeeded, but without some of its inputs.
#[must_use]
pub fn lacks_inputs(state: JobState, details: &Details) -> bool {
    state == JobState::Succeeded && details.sums::<Inputs>().failed > 0
}
