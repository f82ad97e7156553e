//! Makes the engine's errors.

use vivat_engine::{EngineError, InputProblem};
use vivat_mapreduce::ProgramError;

/// Returns an error that is not the user's.
pub(crate) fn failed(detail: String) -> EngineError {
    let source = ProgramError::new(detail);
    EngineError::Program { source }
}

pub(crate) fn no_table(display: &str, detail: String) -> EngineError {
    EngineError::BadInput {
        display: display.to_owned(),
        problem: InputProblem::NoTable { detail },
    }
}
