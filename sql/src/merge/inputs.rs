//! Refuses a file of changes that lacks a column.
//!
//! A query reads such a column as null if another file has it, also one of an earlier load. The
//! merge would then erase the values of that column in all rows that it replaces.

use std::collections::HashMap;

use datafusion::arrow::datatypes::Schema;
use datafusion::logical_expr::LogicalPlan;
use vivat_engine::EngineError;
use vivat_shared::shown::shown;

use super::Merge;
use crate::lineage::{passed_on, passed_on_or_cast};
use crate::source::{InspectedInput, no_table};

/// The files that lack a column, by the names of their input and of that column.
pub(crate) struct LackingFiles(HashMap<(String, String), LackingFile>);

struct LackingFile {
    display: String,
    /// The option `types` names the column, so the query has a cast of it that nobody has typed.
    is_typed: bool,
}

impl LackingFiles {
    /// Must be called before more than the samples is read, while the query may have no plan yet.
    pub(crate) fn from_samples(inputs: &[InspectedInput]) -> Self {
        let mut files = HashMap::new();
        for input in inputs {
            for (column, file) in input.lacking_files() {
                let key = (input.name().to_owned(), column.to_lowercase());
                let lacking = LackingFile {
                    display: file.to_owned(),
                    is_typed: input.has_named_type(column),
                };
                files.insert(key, lacking);
            }
        }
        Self(files)
    }

    /// Checks the columns that the query passes on into the table. One that `types` names may be
    /// absent if it tells the deletes: a full load has none.
    pub(crate) fn check(
        &self,
        query: &LogicalPlan,
        table: &Schema,
        merge: &Merge,
    ) -> Result<(), EngineError> {
        if self.0.is_empty() {
            return Ok(());
        }
        let uncast = passed_on(query, table);
        for source in passed_on_or_cast(query, table) {
            let (input, column) = &source;
            let Some(file) = self.0.get(&(input.clone(), column.name().to_lowercase())) else {
                continue;
            };
            if uncast.contains(&source) || file.is_typed && !merge.tests_for_deletes(column.name())
            {
                let name = shown(column.name());
                let detail = format!(
                    "it lacks the column `{name}`, and --merge-on replaces whole rows: correct the \
                     file; to erase the old values, select `coalesce({name}, null) as {name}`"
                );
                return Err(no_table(&file.display, detail));
            }
        }
        Ok(())
    }
}
