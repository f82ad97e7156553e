//! Maps a table row by row, if its fields are known without parsing.
//!
//! Nothing is written as CSV, and unused columns are left out entirely. This is only a faster way
//! to the same result. If a record causes an error, the task is mapped again as CSV, which reports
//! the same error with its position.

use vivat_mapreduce::{CsvHeader, Mapper, Program};
use vivat_shared::reading::Reading;

use super::report::Mapped;
use super::run::Place;
use super::{Gather, Known, finish, once, split_of};
use crate::error::EngineError;
use crate::input::{InputOptions, of_input, open_rows};
use crate::task::{MapReport, MapTask};
use crate::view::{Columns, TableView, mapper};

/// Maps the task's split row by row. Returns `None` if it must be mapped as CSV. `header` has all
/// columns of the file.
pub(super) fn run<P: Program>(
    program: &P,
    view: Option<&dyn TableView>,
    task: &MapTask<'_>,
    (reading, header): (&Reading, Option<&CsvHeader>),
) -> Result<Option<MapReport>, EngineError> {
    let options = InputOptions {
        format: task.format,
        reading,
    };
    // Skipping bad records needs their offsets, which rows do not have.
    let is_possible = task.skipped_max == 0 && options.has_fields();
    let Some(header) = header.filter(|_| is_possible) else {
        return Ok(None);
    };
    let names = header.names().iter();
    let is_seen = names.map(|name| reading.needs(&String::from_utf8_lossy(name)));
    let is_seen: Vec<bool> = is_seen.collect();
    let names = header.names().iter().zip(&is_seen);
    let names = names.filter(|(_, is_seen)| **is_seen);
    let seen = header.renamed(names.map(|(name, _)| name.clone()).collect());
    let (bytes, records) = (task.progress.bytes(), task.progress.records());
    let mapped = Columns::new(view, Some(seen), None).and_then(|columns| {
        let known = Known {
            columns: &columns,
            reading,
            is_seen: Some(&is_seen),
        };
        once(program, task, known, None)
    });
    match mapped {
        Err(error) if is_of_record(&error) => {
            task.progress.put_back(bytes, records);
            Ok(None)
        }
        mapped => mapped.map(Some),
    }
}

/// Returns true if a record may have caused the error, so that its position would help.
fn is_of_record(error: &EngineError) -> bool {
    matches!(
        error,
        EngineError::Program { .. }
            | EngineError::BadInput { .. }
            | EngineError::EmittedTooLarge { .. }
            | EngineError::NoSuchPartition { .. }
    )
}

/// Maps all rows of the task's split.
pub(super) fn drive<P: Program, G: Gather<P>>(
    place: Place<'_, P>,
    task: &MapTask<'_>,
    (known, is_seen): (Known<'_>, &[bool]),
    gather: &mut G,
    mapped: &mut Mapped,
) -> Result<(), EngineError> {
    let failed = |source| EngineError::Program { source };
    let of_file = |error| of_input(&task.file.display, error);
    let choice = known.columns.choice().map_err(failed)?;
    let split = (&split_of(task), is_seen);
    let mut rows = open_rows(task.file, task.input, split, choice)?;
    let viewer = mapper(place.program, place.context, known.columns, known.reading);
    let mut viewer = viewer.map_err(failed)?;
    let (all, mut done, mut bytes) = (rows.count(), 0, 0);
    loop {
        task.cancel.check()?;
        let count = rows.advance().map_err(of_file)?;
        if count == 0 {
            break;
        }
        rows.offer_coded(|rows| Mapper::<P::Key, P::Value>::map_coded(&mut viewer, rows, gather));
        let passed = rows
            .each(|row, is_chosen| viewer.pass_row::<P::Key, P::Value, G>(row, is_chosen, gather));
        gather
            .check()
            .map_err(|error| error.of(&task.file.display, None))?;
        passed.map_err(failed)?;
        done += count;
        // Estimate the bytes read by assuming that rows are spread evenly over the split.
        let before = u128::from(task.range.bytes) * u128::from(done) / u128::from(all);
        let before = u64::try_from(before).unwrap_or(u64::MAX);
        task.progress.add(before - bytes, count);
        bytes = before;
    }
    mapped.bytes += bytes;
    mapped.records += done;
    finish::<P, G, _>(viewer, task, gather)?;
    rows.check().map_err(of_file)?;
    task.cancel.check()
}
