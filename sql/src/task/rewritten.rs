//! Opens the Delta table from which a job removes files, for the plan attempt.

use vivat_engine::{EngineError, PlanTask, WholeInput};

use super::runtime::TaskRuntime;
use crate::dialect::syntax::{SqlError, TARGET};
use crate::merge::first_lsn;
use crate::plan::script::Script;
use crate::source::{InspectedInput, RewrittenTable, Versions};

/// Reads the newest version, also in a later plan: no commit could build on an older one.
pub(super) fn open_rewritten(
    script: &Script,
    log: WholeInput,
    task: &PlanTask<'_>,
    runtime: &TaskRuntime<'_>,
) -> Result<RewrittenTable, EngineError> {
    let settings = script
        .settings(TARGET)
        .map_err(|problem| SqlError::new(&problem))?;
    let inspection = runtime.inspection(task.threads);
    let has_new_files = task.target.files.is_none_or(|files| files.new > 0);
    let merge = script
        .table
        .as_ref()
        .and_then(|table| table.output.merge.as_ref());
    let first_lsn = match merge {
        Some(options) if has_new_files => first_lsn(options, &log)?,
        Some(_) | None => None,
    };
    let table = InspectedInput::new(
        (TARGET.to_owned(), log),
        settings,
        &mut Versions::default(),
        inspection,
    )?;
    RewrittenTable::new(table.planned()?, task.basis.slot_bytes, first_lsn)
        .ok_or_else(|| SqlError::new("the output is no Delta table").into())
}
