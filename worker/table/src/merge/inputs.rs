//! Refuses a file of changes that lacks a column.
//!
//! A query reads such a column as null if another file has it, also one of an earlier load. The
//! merge would then erase the values of that column in all rows that it replaces.

use datafusion::arrow::datatypes::Schema;
use datafusion::logical_expr::LogicalPlan;
use vivat_engine::EngineError;
use vivat_shared::shown::shown;

use crate::lineage::passed_on;
use crate::source::{InspectedInput, no_table};

/// Checks the columns that the query passes on into the table. The inputs must have their samples.
pub(crate) fn check_columns_of_files(
    query: &LogicalPlan,
    table: &Schema,
    inputs: &[InspectedInput],
) -> Result<(), EngineError> {
    for (input_name, column) in passed_on(query, table) {
        if let Some(input) = inputs.iter().find(|input| input.name() == input_name)
            && let Some(file) = input.file_without(column.name())
        {
            let name = shown(column.name());
            let detail = format!(
                "it lacks the column `{name}`, and --merge-on replaces whole rows: correct the \
                 file; to erase the old values, select `coalesce({name}, null) as {name}`"
            );
            return Err(no_table(file, detail));
        }
    }
    Ok(())
}
