//! Lists the Delta table from which a job removes files. It is always the job's output, whatever
//! its inputs are.

use std::sync::Arc;

use vivat_engine::Target;
use vivat_shared::cause::FailureCause;
use vivat_shared::job::{InputPattern, OutputLocation, StepSpec, Visibility};
use vivat_shared::query::TABLES;
use vivat_shared::table_output::{TableOutput, explained_table};

use super::inputs::{LeftOut, Listed};
use super::work::step;
use super::{Fault, Runner};
use crate::held::Grant;

/// Returns true for `delete` or `optimize` without a subquery. Its table is its input only because
/// every job needs one.
pub(super) fn reads_no_input(step: &StepSpec) -> bool {
    TableOutput::from_step(step).is_some_and(|table| table.operation.is_some())
        && step
            .parameters
            .get(TABLES)
            .is_some_and(|names| names == "[]")
}

/// Returns the path or URL of a step's table, and its name in messages. A dataset has neither.
pub(super) fn table_place<'j>(
    step: &'j StepSpec,
    output: &'j OutputLocation,
) -> Option<(&'j str, &'j str)> {
    match (explained_table(step), output) {
        (Some(place), _) => Some((place, place)),
        (None, OutputLocation::Objects { url }) => Some((url, url)),
        (None, OutputLocation::Directory { path, display, .. }) => Some((path, display)),
        (None, OutputLocation::Dataset { .. }) => None,
    }
}

impl Runner {
    /// Returns the table's log, if the job rewrites a table that exists.
    pub(super) fn rewritten_table(
        &self,
        grant: &Arc<Grant>,
        target: &Target,
    ) -> Result<Option<Listed>, Fault> {
        let step = step(grant)?;
        let Some(output) = TableOutput::from_step(step).filter(TableOutput::rewrites) else {
            return Ok(None);
        };
        // `--replace-where` creates its table.
        if target.definition.is_none() && output.operation.is_none() {
            return Ok(None);
        }
        let Some((path, display)) = table_place(step, &grant.spec.output) else {
            return Ok(None);
        };

        // With a slash, a URL is a folder whatever its name ends with.
        let table = InputPattern {
            path: format!("{}/", path.trim_end_matches('/')),
            display: display.to_owned(),
            visibility: Visibility::Everyone,
        };
        let log = self.delta_log(grant, step, &table)?;
        let Some(files) = log.filter(|_| target.definition.is_some()) else {
            return Err(FailureCause::InputNotFound {
                path: table.display,
            }
            .into());
        };
        Ok(Some(Listed {
            pattern: None,
            display: table.display,
            files,
            left_out: LeftOut::default(),
        }))
    }
}
