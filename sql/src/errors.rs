//! Makes the engine's errors, and reads DataFusion's.

use datafusion::common::{DataFusionError, SchemaError};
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

/// Returns the name of the column for lack of which a query has failed.
pub(crate) fn unknown_column(error: &DataFusionError) -> Option<&str> {
    if let DataFusionError::SchemaError(problem, _) = error.iter().next()?.find_root()
        && let SchemaError::FieldNotFound { field, .. } = &**problem
    {
        return Some(&field.name);
    }
    None
}
