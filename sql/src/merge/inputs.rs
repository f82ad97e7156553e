//! Refuses a file of changes that lacks a column.
//!
//! A query reads such a column as null if another file has it, also one of an earlier load. The
//! merge would then erase the values of that column in all rows that it replaces.

use std::collections::HashMap;

use datafusion::arrow::datatypes::Schema;
use datafusion::logical_expr::LogicalPlan;
use vivat_engine::EngineError;
use vivat_shared::shown::shown;

use crate::lineage::passed_on;
use crate::source::{InspectedInput, no_table};

/// A file that lacks a column, by the names of its input and of that column.
pub(crate) struct LackingFiles(HashMap<(String, String), String>);

impl LackingFiles {
    /// Must be called before more than the samples is read, while the query may have no plan yet.
    pub(crate) fn from_samples(inputs: &[InspectedInput]) -> Self {
        let mut files = HashMap::new();
        for input in inputs {
            for (column, file) in input.lacking_files() {
                let key = (input.name().to_owned(), column.to_lowercase());
                files.insert(key, file.to_owned());
            }
        }
        Self(files)
    }

    /// Checks the columns that the query passes on into the table.
    pub(crate) fn check(&self, query: &LogicalPlan, table: &Schema) -> Result<(), EngineError> {
        for (input, column) in passed_on(query, table) {
            if let Some(file) = self.0.get(&(input, column.name().to_lowercase())) {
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
}
