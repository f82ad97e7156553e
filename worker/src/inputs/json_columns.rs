//! Finds the columns of JSON lines before their files are divided.

use vivat_engine::{ColumnSearch, find_json_columns, is_indivisible};
use vivat_files::datasets::PlannedFile;
use vivat_files::source::CutOptions;

use super::tables::{PLANNED_BYTES_MAX, may_be_compared, read_with_retries};
use crate::attempt::{Attempt, Fault};

/// Stores the table's columns in each JSON lines file of the plan. A file that is a whole table
/// and has only one split is skipped, because its map finds the columns.
pub(super) fn add_json_headers(
    attempt: &Attempt<'_>,
    files: &mut [PlannedFile],
    options: CutOptions<'_>,
) -> Result<(), Fault> {
    let input = options.input;
    let program = attempt.unchecked_program()?;
    let executable = program.executable.as_ref();
    let search = ColumnSearch {
        reading: input.reading,
        threads: attempt.plan_threads().get(),
        stopped: &|| attempt.is_stopped(),
    };
    let may_unite = may_be_compared(files);
    let displays = files.iter().map(|planned| planned.file.display.as_str());
    let table_of = |display: &str| {
        if may_unite {
            executable.table_of(display)
        } else {
            None
        }
    };
    let headers = find_json_columns(displays, input, table_of, |table, number, is_alone| {
        let planned = &files[number];
        let file = &planned.file;
        let is_cut = file.bytes > options.split_bytes || !planned.cuts.is_empty();
        if is_alone && !is_cut {
            return Ok(());
        }
        read_with_retries(attempt, planned, |opener| {
            // A read error is reported later, when the file is split.
            if is_alone && is_indivisible(file, opener, input).unwrap_or(true) {
                return Ok(());
            }
            table
                .add(file, opener, search)
                .map_err(|error| error.cause())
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
