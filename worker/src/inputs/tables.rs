//! Splits files wherever they are stored, and unites the columns of those that are one table.

use std::path::Path;
use std::time::{Duration, Instant};

use vivat_engine::{EngineError, InputOpener, InputOptions, UnitedTables, folders, table_header};
use vivat_files::datasets::PlannedFile;
use vivat_files::source::{CutOptions, Parts, divided};
use vivat_mapreduce::CsvHeader;
use vivat_shared::attempt::InputOrigin;
use vivat_shared::cause::FailureCause;
use vivat_shared::job::InputFormat;
use vivat_shared::reading::Reading;

use super::column_check::check_columns;
use crate::attempt::opener::Opener;
use crate::attempt::{Attempt, Fault};

/// Maximum number of files whose columns a plan compares. It must read each header in turn before
/// the first map starts. Above the limit, programs that need equal columns reject mismatched files
/// themselves.
const HEADERS_MAX: usize = 10_000;
/// Replaces [`HEADERS_MAX`] if some files are not local, because each read takes a round trip.
const REMOTE_HEADERS_MAX: usize = 1_000;
/// Maximum bytes of column names in a plan, because masters keep plans in memory.
pub(super) const PLANNED_BYTES_MAX: usize = 16 * 1024 * 1024;
/// How long a plan waits for the unreachable server of a file's header.
const HOLDER_WAIT: Duration = Duration::from_secs(15);
/// Pause before its holders are asked again.
const HOLDER_PAUSE: Duration = Duration::from_secs(1);

/// Compares the columns of the files that the program reads as one table. Returns an error if a
/// difference is surely a mistake.
pub(super) fn unite_tables(
    attempt: &Attempt<'_>,
    files: &[PlannedFile],
    input: InputOptions<'_>,
) -> Result<UnitedTables, Fault> {
    let mut tables = UnitedTables::default();
    let Reading { as_is, table, .. } = input.reading;
    let is_table = input.format == InputFormat::Csv && !as_is;
    let has_folders = is_table && has_folder_columns(attempt, files);
    let is_alone = files.len() < 2 && !has_folders;
    if !is_table || !UnitedTables::unite(*table) || is_alone || !may_be_compared(files) {
        return Ok(tables);
    }
    let program = attempt.unchecked_program()?;
    let program = program.executable.as_ref();
    let mut parts = Parts::within(attempt.rules());
    let mut headers = files
        .iter()
        .map(|planned| (&planned.file, 0..vivat_engine::INSPECTED_BYTES));
    let opener = Opener::new(attempt);
    opener.announce(&mut headers);
    for (number, planned) in files.iter().enumerate() {
        if attempt.is_stopped() {
            return Err(Fault::Stopped);
        }
        let Some(table) = program.table_of(&planned.file.display) else {
            continue;
        };
        let Some(header) = read_header(attempt, planned, &mut parts, input.reading)? else {
            continue;
        };
        tables
            .add_for(
                program.names_its_columns(),
                number,
                table,
                &planned.file,
                &header,
            )
            .map_err(|error| error.cause())?;
    }
    if has_folders {
        for (number, planned) in files.iter().enumerate() {
            tables.add_folders(number, &planned.file);
        }
    }
    if tables.planned_bytes() > PLANNED_BYTES_MAX {
        return Ok(UnitedTables::default());
    }
    Ok(tables)
}

/// Returns the columns of a file, or `None` if it is not a table. Its map then reports why.
///
/// Returns an error if no holder of the file can be reached. Without its columns, the file
/// would not be united with the others, and the job could fail with a misleading message.
fn read_header(
    attempt: &Attempt<'_>,
    planned: &PlannedFile,
    parts: &mut Parts<'_>,
    reading: &Reading,
) -> Result<Option<CsvHeader>, Fault> {
    let mut file = planned.file.clone();
    read_with_retries(attempt, planned, |opener| {
        parts.complete(&mut file, opener, reading)?;
        columns_read(table_header(&file, opener, reading))
    })
}

/// Reads a file for the plan, wherever it is. Retries `read` for a while if the file's server
/// is unreachable. If the holders of a dataset are, the attempt gives up its slot.
pub(super) fn read_with_retries<T>(
    attempt: &Attempt<'_>,
    planned: &PlannedFile,
    mut read: impl FnMut(&dyn InputOpener) -> Result<T, FailureCause>,
) -> Result<T, Fault> {
    let file = &planned.file;
    if let InputOrigin::FileSystem { .. } = file.origin {
        attempt.rules().file(Path::new(&file.path), &file.display)?;
    }
    let opener = &Opener::with_blocks(attempt, &planned.blocks.located, planned.blocks.start);
    let deadline = Instant::now() + HOLDER_WAIT;
    let may_wait = || {
        let InputOrigin::Dataset { dataset, .. } = file.origin else {
            return Instant::now() < deadline && pause(attempt);
        };
        if attempt
            .services
            .block_lists
            .may_return((attempt.id.job(), dataset))
            && pause(attempt)
        {
            attempt.grant.give_way();
        }
        false
    };
    retry_unreachable(|| read(opener), may_wait).map_err(|cause| attempt.unless_stopped(cause))
}

/// Waits a moment. Returns false if the attempt was stopped meanwhile.
fn pause(attempt: &Attempt<'_>) -> bool {
    let pause = async {
        tokio::time::sleep(HOLDER_PAUSE).await;
    };
    attempt.wait(pause).is_ok()
}

/// Returns the file with the offsets at which it is split, and with the columns of its table.
/// `number` is the file's position in the plan.
pub(super) fn divide_file(
    attempt: &Attempt<'_>,
    planned: PlannedFile,
    options: CutOptions<'_>,
    parts: &mut Parts<'_>,
    number: usize,
    tables: &UnitedTables,
) -> Result<PlannedFile, Fault> {
    if let InputOrigin::FileSystem { .. } = planned.file.origin {
        let file = &planned.file;
        attempt.rules().file(Path::new(&file.path), &file.display)?;
    }
    let opener = &Opener::with_blocks(attempt, &planned.blocks.located, planned.blocks.start);
    let stopped = || attempt.is_stopped();
    let input = options.input;
    let mut cut = divided(planned, options, parts, opener, &stopped)
        .map_err(|cause| attempt.unless_stopped(cause))?;
    if let Some(header) = tables.header_of(number, &cut.file.header) {
        cut.file.header = header;
    }
    if number == 0 && input.format == InputFormat::Csv {
        check_columns(attempt, &cut.file, opener, input.reading)?;
    }
    Ok(cut)
}

/// Returns true if folders like `year=2025` add columns. They do not for programs that learn from
/// all columns, or for a single file that the user has named.
fn has_folder_columns(attempt: &Attempt<'_>, files: &[PlannedFile]) -> bool {
    let hidden = vivat_programs::hidden();
    let program = attempt
        .spec
        .steps
        .iter()
        .skip(attempt.id.task.round.step.into())
        .map(|step| step.program.as_str())
        .find(|name| hidden.iter().all(|entry| entry.name != *name));
    let mut typed = attempt.spec.inputs.iter();
    let is_named = files.len() == 1 && typed.any(|input| input.display == files[0].file.display);
    let is_in_folder =
        |planned: &PlannedFile| folders::names(&planned.file.display).next().is_some();
    program.is_some_and(|name| vivat_programs::tables::folders::PROGRAMS.contains(&name))
        && !is_named
        && files.iter().any(is_in_folder)
}

/// Returns whether there are few enough files to compare their columns.
pub(super) fn may_be_compared(files: &[PlannedFile]) -> bool {
    let is_here =
        |planned: &PlannedFile| matches!(planned.file.origin, InputOrigin::FileSystem { .. });
    let files_max = if files.iter().all(is_here) {
        HEADERS_MAX
    } else {
        REMOTE_HEADERS_MAX
    };
    files.len() <= files_max
}

/// Returns the columns, or `None` if the file is not a table. Only an unreachable file is an error.
fn columns_read(
    read: Result<Option<CsvHeader>, EngineError>,
) -> Result<Option<CsvHeader>, FailureCause> {
    match read {
        Err(error @ EngineError::InputUnreachable { .. }) => Err(error.cause()),
        read => Ok(read.ok().flatten()),
    }
}

/// Retries `read` while the file is unreachable and `may_wait` returns true.
fn retry_unreachable<T>(
    mut read: impl FnMut() -> Result<T, FailureCause>,
    mut may_wait: impl FnMut() -> bool,
) -> Result<T, FailureCause> {
    loop {
        match read() {
            Err(FailureCause::InputUnreachable { .. }) if may_wait() => {}
            done => return done,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use vivat_engine::InputProblem;

    use super::*;

    fn away() -> Result<Option<CsvHeader>, EngineError> {
        Err(EngineError::InputUnreachable {
            display: "vivat://sales/may.csv".to_owned(),
            detail: "worker-2 does not answer".to_owned(),
        })
    }

    #[test]
    fn columns_of_a_file_are_read_when_its_holder_is_back() {
        let mut reads = 0;
        let read = || {
            reads += 1;
            match reads {
                3 => columns_read(Ok(CsvHeader::parse(b"id,day\n", true).unwrap())),
                _ => columns_read(away()),
            }
        };
        let header = retry_unreachable(read, || true).unwrap().unwrap();
        assert_eq!(header.names(), [b"id".to_vec(), b"day".to_vec()]);
        assert_eq!(reads, 3);
    }

    #[test]
    fn file_whose_holder_stays_away_is_named_as_out_of_reach() {
        let cause = retry_unreachable(|| columns_read(away()), || false).unwrap_err();
        assert_matches!(cause, FailureCause::InputUnreachable { .. });
        let message = cause.to_string();
        assert!(message.contains("vivat://sales/may.csv"), "{message}");
    }

    #[test]
    fn file_that_is_no_table_has_no_columns_and_is_not_read_again() {
        let damaged = || EngineError::BadInput {
            display: "may.csv".to_owned(),
            problem: InputProblem::VersionChanged,
        };
        let read = || columns_read(Err(damaged()));
        let header = retry_unreachable(read, || panic!("nobody waits for it"));
        assert_eq!(header.unwrap(), None);
    }
}
