//! Finds the columns of JSON lines before their files are divided.

use std::sync::Arc;

use vivat_engine::{ColumnSearch, find_json_columns, is_indivisible};
use vivat_files::datasets::PlannedFile;
use vivat_files::source::CutOptions;

use super::tables::{PLANNED_BYTES_MAX, may_be_compared};
use super::{Fault, Runner};
use crate::held::Grant;

impl Runner {
    /// Stores the table's columns in each JSON lines file of the plan. A file that is a whole table
    /// and has only one split is skipped, because its map finds the columns.
    pub(super) fn add_json_headers(
        &self,
        grant: &Arc<Grant>,
        files: &mut [PlannedFile],
        options: CutOptions<'_>,
    ) -> Result<(), Fault> {
        let input = options.input;
        let program = self.programs.get(grant)?;
        let executable = program.executable.as_ref();
        let search = ColumnSearch {
            reading: input.reading,
            threads: self.threads_of_plan().get(),
            stopped: &|| grant.cancel.is_cancelled(),
        };
        let may_unite = may_be_compared(files);
        let displays = files.iter().map(|planned| planned.file.display.as_str());
        let table_of = |display: &str| executable.table_of(display).filter(|_| may_unite);
        let headers = find_json_columns(displays, input, table_of, |table, number, is_alone| {
            let (planned, file) = (&files[number], &files[number].file);
            let is_cut = file.bytes > options.split_bytes || !planned.cuts.is_empty();
            if is_alone && !is_cut {
                return Ok(());
            }
            self.read_with_retries(grant, planned, |opener| {
                // A read error is reported later, when the file is split.
                if is_alone && is_indivisible(file, opener, input).unwrap_or(true) {
                    return Ok(());
                }
                let added = table.add(file, opener, search);
                added.map_err(|error| error.cause())
            })
        })?;
        for (numbers, header) in headers {
            if header.len() * numbers.len() <= PLANNED_BYTES_MAX {
                for number in numbers {
                    files[number].file.header.clone_from(&header);
                }
            }
        }
        Ok(())
    }
}
