//! Refuses a merge whose files would erase a column, because they lack it.
//!
//! Deletes need no values, and neither do changes from before a column existed. Only the query
//! knows which records are such, so the plan runs it over the files in doubt.

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::Schema;
use datafusion::common::Result;
use futures_util::TryStreamExt;
use vivat_engine::EngineError;

use super::runtime::TaskRuntime;
use crate::as_written::Next;
use crate::merge::{LackingFiles, Merge, Suspects};
use crate::plan::logical::Logical;
use crate::plan::script::{PlanInputs, Script};
use crate::source::{Access, InspectedInput, Inspection, no_table};

/// A merge that has its plan.
pub(super) struct MergeCheck<'p> {
    pub(super) script: &'p Script,
    pub(super) runtime: &'p TaskRuntime<'p>,
    pub(super) inspection: Inspection<'p>,
    pub(super) tables: &'p [InspectedInput],
    pub(super) inputs: PlanInputs,
    pub(super) merge: &'p Merge,
}

impl MergeCheck<'_> {
    /// `columns` are those of the table.
    pub(super) fn run(
        &self,
        lacking: &LackingFiles,
        logical: &Logical,
        columns: &Schema,
    ) -> Result<Next, EngineError> {
        for (position, table) in self.tables.iter().enumerate() {
            let suspects = lacking.check(table, logical, columns, self.merge, self.inspection)?;
            if suspects.is_empty() {
                continue;
            }
            // No other plan would follow if a value did not fit the type of its sample.
            if !table.is_complete() {
                return Ok(Next::ReadAllValues);
            }
            for alike in suspects {
                if let Some(file) = self.find_erasing_file(position, &alike)? {
                    return Err(no_table(&table.files()[file].file.display, alike.detail));
                }
            }
        }
        Ok(Next::GoOn)
    }

    fn find_erasing_file(
        &self,
        table: usize,
        suspects: &Suspects,
    ) -> Result<Option<usize>, EngineError> {
        let mut oldest = None;
        if !suspects.new_columns.is_empty() {
            let all: Vec<_> = (0..self.tables[table].files().len()).collect();
            self.has_changes(table, &all, &mut |changes| {
                self.merge
                    .find_oldest_value(changes, &suspects.new_columns, &mut oldest)?;
                Ok(false)
            })?;
            if oldest.is_none() {
                return Ok(None);
            }
        }

        let mut erase = |changes: &RecordBatch| self.merge.may_replace(changes, oldest.as_deref());
        if suspects.files.len() > 1 && !self.has_changes(table, &suspects.files, &mut erase)? {
            return Ok(None);
        }
        for file in &suspects.files {
            if self.has_changes(table, &[*file], &mut erase)? {
                return Ok(Some(*file));
            }
        }
        Ok(None)
    }

    /// Runs the query over some files of a table, until a batch of its rows passes the test.
    fn has_changes(
        &self,
        table: usize,
        files: &[usize],
        test: &mut dyn FnMut(&RecordBatch) -> Result<bool>,
    ) -> Result<bool, EngineError> {
        let mut inputs = self.inputs.clone();
        inputs.tuning = inputs.tuning.in_one_task();
        inputs.tables[table].keep_files(files);
        for table in &mut inputs.tables {
            table.may_guess = false;
        }

        let access = Access::from_files(self.tables.iter().flat_map(InspectedInput::files));
        let answer: Result<bool> = self.runtime.wait(async {
            let logical = self.script.logical(&inputs).await?;
            let mut changes = logical.execute(logical.query(), &access).await?;
            while let Some(batch) = changes.try_next().await? {
                if test(&batch)? {
                    return Ok(true);
                }
            }
            Ok(false)
        })?;
        answer.map_err(|error| {
            access
                .notes
                .behind(&error)
                .unwrap_or_else(|| self.runtime.error(&error))
        })
    }
}
