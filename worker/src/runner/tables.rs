//! Splits files wherever they are stored, unites tables, and finds the line of a bad record.

use std::num::NonZeroUsize;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use vivat_engine::{
    EngineError, InputOpener, InputOptions, InputProblem, UnitedTables, csv_line_of, folders,
    table_header,
};
use vivat_files::datasets::{PlannedFile, located};
use vivat_files::source::{CutOptions, Parts, divided};
use vivat_mapreduce::CsvHeader;
use vivat_shared::attempt::{InputFile, InputOrigin};
use vivat_shared::cause::FailureCause;
use vivat_shared::dataset::LocatedBlock;
use vivat_shared::job::{InputFormat, StepSpec};
use vivat_shared::reading::Reading;

use super::programs::reading_of;
use super::work::Slice;
use super::{Fault, Runner, output};
use crate::held::Grant;

/// To name a line in an error message, the file is read again from its beginning, from other
/// workers if need be. This limits how many bytes that may take.
const LINE_SEARCH_BYTES_MAX: u64 = 1024 * 1024 * 1024;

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

impl Runner {
    /// Returns how many threads a plan may use: its own, and one for each idle slot.
    pub(super) fn threads_of_plan(&self) -> NonZeroUsize {
        let running = self.attempts.read(|held| held.running());
        let at_work = running
            .iter()
            .filter(|it| !it.attempt.task.kind.is_control());
        NonZeroUsize::MIN.saturating_add((self.slots as usize).saturating_sub(at_work.count()))
    }

    /// Compares the columns of the files that the program reads as one table. Returns an error if a
    /// difference is surely a mistake.
    pub(super) fn united(
        &self,
        grant: &Arc<Grant>,
        files: &[PlannedFile],
        input: InputOptions<'_>,
    ) -> Result<UnitedTables, Fault> {
        let mut tables = UnitedTables::default();
        let Reading { as_is, table, .. } = input.reading;
        let is_table = input.format == InputFormat::Csv && !as_is;
        let has_folders = is_table && has_folder_columns(grant, files);
        let is_alone = files.len() < 2 && !has_folders;
        if !is_table || !UnitedTables::unite(*table) || is_alone || !may_be_compared(files) {
            return Ok(tables);
        }
        let program = self.programs.get(grant)?;
        let program = program.executable.as_ref();
        let mut parts = Parts::within(&self.rules);
        let mut headers = files
            .iter()
            .map(|planned| (&planned.file, 0..vivat_engine::INSPECTED_BYTES));
        let opener = self.opener(grant);
        opener.announce(&mut headers);
        for (number, planned) in files.iter().enumerate() {
            if grant.cancel.is_cancelled() {
                return Err(Fault::Stopped);
            }
            let Some(table) = program.table_of(&planned.file.display) else {
                continue;
            };
            let Some(header) = self.header(grant, planned, &mut parts, input.reading)? else {
                continue;
            };
            let added = tables.add_for(
                program.names_its_columns(),
                number,
                table,
                &planned.file,
                &header,
            );
            added.map_err(|error| error.cause())?;
        }
        if has_folders {
            for (number, planned) in files.iter().enumerate() {
                tables.add_folders(number, &planned.file);
            }
        }
        Ok(match tables.planned_bytes() <= PLANNED_BYTES_MAX {
            true => tables,
            false => UnitedTables::default(),
        })
    }

    /// Returns the columns of a file, or `None` if it is not a table. Its map then reports why.
    ///
    /// Returns an error if no holder of the file can be reached. Without its columns, the file
    /// would not be united with the others, and the job could fail with a misleading message.
    fn header(
        &self,
        grant: &Arc<Grant>,
        planned: &PlannedFile,
        parts: &mut Parts<'_>,
        reading: &Reading,
    ) -> Result<Option<CsvHeader>, Fault> {
        let mut file = planned.file.clone();
        self.read_with_retries(grant, planned, |opener| {
            parts.complete(&mut file, opener, reading)?;
            columns_read(table_header(&file, opener, reading))
        })
    }

    /// Reads a file for the plan, wherever it is. Retries `read` for a while if the file's server
    /// is unreachable. If the holders of a dataset are, the attempt gives up its slot.
    pub(super) fn read_with_retries<T>(
        &self,
        grant: &Arc<Grant>,
        planned: &PlannedFile,
        mut read: impl FnMut(&dyn InputOpener) -> Result<T, FailureCause>,
    ) -> Result<T, Fault> {
        let file = &planned.file;
        if let InputOrigin::FileSystem { .. } = file.origin {
            self.rules.file(Path::new(&file.path), &file.display)?;
        }
        let (located, start) = (&planned.blocks.located, planned.blocks.start);
        let opener = &self.opener_with_blocks(grant, located, start);
        let deadline = Instant::now() + HOLDER_WAIT;
        let may_wait = || {
            let InputOrigin::Dataset { dataset, .. } = file.origin else {
                return Instant::now() < deadline && self.pause(grant);
            };
            if self.block_lists.may_return((grant.attempt.job(), dataset)) && self.pause(grant) {
                grant.give_way();
            }
            false
        };
        let done = patiently(|| read(opener), may_wait);
        done.map_err(|cause| output::unless_stopped(grant, cause))
    }

    /// Waits a moment. Returns false if the attempt was stopped meanwhile.
    fn pause(&self, grant: &Grant) -> bool {
        let pause = async {
            tokio::time::sleep(HOLDER_PAUSE).await;
        };
        self.blocks.wait(pause, &grant.stopped).is_some()
    }

    /// Returns the file with the offsets at which it is split, and with the columns of its table.
    /// `number` is the file's position in the plan.
    pub(super) fn divided(
        &self,
        grant: &Arc<Grant>,
        planned: PlannedFile,
        options: CutOptions<'_>,
        parts: &mut Parts<'_>,
        number: usize,
        tables: &UnitedTables,
    ) -> Result<PlannedFile, Fault> {
        if let InputOrigin::FileSystem { .. } = planned.file.origin {
            let file = &planned.file;
            self.rules.file(Path::new(&file.path), &file.display)?;
        }
        let opener = &self.opener_with_blocks(grant, &planned.blocks.located, planned.blocks.start);
        let stopped = || grant.cancel.is_cancelled();
        let input = options.input;
        let cut = divided(planned, options, parts, opener, &stopped);
        let mut cut = cut.map_err(|cause| output::unless_stopped(grant, cause))?;
        if let Some(header) = tables.header_of(number, &cut.file.header) {
            cut.file.header = header;
        }
        if number == 0 && input.format == InputFormat::Csv {
            self.check_columns(grant, &cut.file, opener, input.reading)?;
        }
        Ok(cut)
    }

    /// Adds the line number of a bad record to the error. Lines are counted from the beginning of
    /// the file, but a map has only the blocks of its own split, so the other blocks are looked up
    /// here.
    pub(super) fn with_line(
        &self,
        grant: &Arc<Grant>,
        slice: &Slice<'_>,
        step: &StepSpec,
        error: EngineError,
    ) -> EngineError {
        let named = |file: &&InputFile| match &error {
            EngineError::BadInput { display, .. } => file.display == *display,
            _ => true,
        };
        let file = slice
            .combined
            .after(slice.file)
            .find(named)
            .unwrap_or(slice.file);
        let InputOrigin::Dataset { dataset, .. } = file.origin else {
            return error;
        };
        match error {
            EngineError::BadInput {
                display,
                problem:
                    InputProblem::BadRecord {
                        offset,
                        line: None,
                        detail,
                    },
            } if offset <= LINE_SEARCH_BYTES_MAX => {
                let listing = self.leader.list_all_blocks(dataset);
                let listed = self.blocks.wait(listing, &grant.stopped);
                let blocks = listed.and_then(Result::ok).unwrap_or_default();
                let located: Vec<LocatedBlock> = blocks.iter().map(located).collect();
                let opener = self.opener_with_blocks(grant, &located, 0);
                // The map has read the file with these parameters, so they are valid.
                let mut reading = reading_of(step).unwrap_or_default();
                // The offset refers to the converted text, so convert the file as the map did.
                let program = self.programs.get(grant);
                if let Ok(program) = program
                    && program.executable.names_its_columns()
                {
                    reading.mention(&program.parameters);
                }
                let split = match slice.combined.more.is_empty() {
                    true => slice.range.offset..slice.range.offset + slice.range.bytes,
                    false => 0..file.bytes,
                };
                EngineError::BadInput {
                    display,
                    problem: InputProblem::BadRecord {
                        offset,
                        line: csv_line_of(file, &opener, &reading, split, offset),
                        detail,
                    },
                }
            }
            error => error,
        }
    }
}

/// Returns true if folders like `year=2025` add columns. They do not for programs that learn from
/// all columns, or for a single file that the user has named.
fn has_folder_columns(grant: &Grant, files: &[PlannedFile]) -> bool {
    let hidden = vivat_programs::hidden();
    let program = grant
        .spec
        .steps
        .iter()
        .skip(grant.attempt.task.round.step.into())
        .map(|step| step.program.as_str())
        .find(|name| hidden.iter().all(|entry| entry.name != *name));
    let mut typed = grant.spec.inputs.iter();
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
    let files_max = match files.iter().all(is_here) {
        true => HEADERS_MAX,
        false => REMOTE_HEADERS_MAX,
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
fn patiently<T>(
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
        let header = patiently(read, || true).unwrap().unwrap();
        assert_eq!(header.names(), [b"id".to_vec(), b"day".to_vec()]);
        assert_eq!(reads, 3);
    }

    #[test]
    fn file_whose_holder_stays_away_is_named_as_out_of_reach() {
        let cause = patiently(|| columns_read(away()), || false).unwrap_err();
        assert!(matches!(cause, FailureCause::InputUnreachable { .. }));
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
        let header = patiently(read, || panic!("nobody waits for it"));
        assert_eq!(header.unwrap(), None);
    }
}
