//! Reads files and their splits, for a program that divides its work itself.

use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;

use vivat_mapreduce::{CsvFields, CsvHeader, CsvRow, ProgramError, Record};
use vivat_shared::attempt::{InputFile, SplitRange};
use vivat_shared::details::Observations;
use vivat_shared::job::InputFormat;
use vivat_shared::passed_over::PassedOver;
use vivat_shared::reading::{Reading, TableFormat};
use vivat_shared::table_remark::Topic;

use super::csv::open_table;
use super::csv_splits::{CsvStarts, Division, check_guess, confirmed_error};
use super::describe::{ResultKind, find_format};
use super::reader::read_range;
use super::table_plan::lines_before;
use super::{
    BlockEnds, CutOptions, Input, InputError, InputOpener, InputOptions, InputReader, PeekedReader,
    TABLE_FRONT_BYTES, csv_line_of, find_cuts, of_input, typed, with_columns,
};
use crate::control::CancelFlag;
use crate::error::{EngineError, InputProblem};

/// The files that one input of a job names.
#[derive(Debug, Clone)]
pub struct WholeInput {
    /// The input as the user wrote it.
    pub display: String,
    /// Its files, in order.
    pub files: Vec<WholeFile>,
}

/// A file that any thread can read, wherever it is stored.
#[derive(Debug, Clone)]
pub struct WholeFile {
    /// The file.
    pub file: InputFile,
    /// Opens it.
    pub opener: Arc<dyn InputOpener + Send>,
    /// The kind of the job's result that it is a part of, if it is one.
    pub result: Option<ResultKind>,
}

/// Receives a table row by row. An error ends the reading.
pub trait Rows {
    /// Receives the names of the columns, before the first row.
    ///
    /// # Errors
    ///
    /// Whatever ends the reading.
    fn header(&mut self, names: &[Vec<u8>]) -> Result<(), EngineError>;

    /// Receives a row with one field for each column. `offset` is for [`FileSplit::bad_row`].
    ///
    /// # Errors
    ///
    /// Whatever ends the reading.
    fn row(&mut self, fields: CsvFields<'_>, offset: u64) -> Result<(), EngineError>;

    /// Returns true if the error of the last row only says that no more are needed. The reading
    /// then ends with what it has noticed so far.
    fn has_enough(&self) -> bool {
        false
    }
}

impl WholeFile {
    /// Returns the format that its first bytes show, or `None` if it is plain lines.
    ///
    /// # Errors
    ///
    /// The file cannot be read, or is of a type without records.
    pub fn format(&self, reading: &Reading) -> Result<Option<TableFormat>, EngineError> {
        let raw = self.opener.open(&self.file);
        let raw = raw.and_then(|raw| PeekedReader::new(raw, TABLE_FRONT_BYTES));
        let raw = raw.map_err(|error| self.error(error))?;
        if let Some(format) = typed::typed_format(raw.front()) {
            return Ok(Some(format));
        }
        let input = Input::from_reader(
            &self.file,
            Box::new(raw),
            lines(reading),
            0..self.file.bytes,
        )?;
        let found = PeekedReader::new(input.reader, TABLE_FRONT_BYTES)
            .and_then(|text| find_format(&self.file, text.front(), reading, self.result));
        Ok(found.map_err(|error| self.error(error))?.0)
    }

    /// Returns true if it has no bytes, or is compressed and unpacks to none, as a rotated log may.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        /// No format needs more for nothing, except that gzip may add the name of the file. A
        /// larger file is not opened, which would take a request for each small object.
        const EMPTY_BYTES_MAX: usize = 32;
        let unpacks_to_nothing = || {
            let (opener, range) = (self.opener.as_ref(), 0..self.file.bytes);
            let input = Input::open(&self.file, opener, lines(&Reading::default()), range).ok()?;
            Some(PeekedReader::new(input.reader, 1).ok()?.front().is_empty())
        };
        let name = self.file.display.rsplit('/').next().unwrap_or_default();
        self.file.bytes == 0
            || crate::Compression::strip_suffix(name) != name
                && self.file.bytes <= (EMPTY_BYTES_MAX + name.len()) as u64
                && unpacks_to_nothing() == Some(true)
    }

    /// Returns the bytes in a range of the file as it is stored.
    ///
    /// # Errors
    ///
    /// The file cannot be read, has changed, or ends before the range does.
    pub fn bytes(&self, range: Range<u64>) -> Result<Vec<u8>, EngineError> {
        self.read(self.open()?.as_mut(), range)
    }

    /// Opens the file for several calls of [`Self::read`].
    ///
    /// # Errors
    ///
    /// The file cannot be opened, or has changed.
    pub fn open(&self) -> Result<Box<dyn InputReader>, EngineError> {
        self.opener
            .open(&self.file)
            .map_err(|error| self.error(error))
    }

    /// Opens the file without its compression, to be read from the start to the end.
    ///
    /// # Errors
    ///
    /// The file cannot be opened, or has changed.
    pub fn open_unpacked(&self) -> Result<Box<dyn InputReader>, EngineError> {
        let mut stored = self.open()?;
        stored.expect(0..self.file.bytes);
        let (reader, _) = super::unpacked(stored, super::name_of(&self.file), super::FRONT_BYTES)
            .map_err(|error| self.error(error))?;
        Ok(Box::new(reader))
    }

    /// Does what [`Self::bytes`] does, with an open file.
    ///
    /// # Errors
    ///
    /// The same.
    pub fn read(
        &self,
        reader: &mut dyn InputReader,
        range: Range<u64>,
    ) -> Result<Vec<u8>, EngineError> {
        read_range(reader, &self.file, range).map_err(|error| self.error(error))
    }

    /// Returns where a text may be cut into splits of about this size. `format` is `None` for plain
    /// lines. A table that is cut gets the header that its splits need.
    ///
    /// # Errors
    ///
    /// The file cannot be read, or the task was told to stop.
    pub fn cuts(
        &mut self,
        (format, reading): (Option<TableFormat>, &Reading),
        split_bytes: u64,
        cancel: &CancelFlag,
    ) -> Result<Vec<u64>, EngineError> {
        let input = match format {
            Some(TableFormat::JsonLines) | None => lines(reading),
            Some(_) => super::csv::table(reading),
        };
        let options = CutOptions {
            input,
            split_bytes,
            multiline: true,
            splits_dialects: true,
            starts: Some(CsvStarts::Confirmed),
        };
        let (file, opener) = (&mut self.file, self.opener.as_ref());
        let stopped = &|| cancel.is_cancelled();
        let cuts = find_cuts(file, opener, options, BlockEnds::default(), stopped)?;
        cancel.check()?;
        Ok(cuts.into_offsets(file.bytes, &[], split_bytes))
    }

    /// Returns the error of a reader, with the name of the file.
    #[must_use]
    pub fn error(&self, error: InputError) -> EngineError {
        of_input(&self.file.display, error)
    }
}

/// The records that begin in a range of a text.
#[derive(Debug, Clone)]
pub struct FileSplit {
    /// The file.
    pub whole: WholeFile,
    /// Its ends are those of the file, or come from [`WholeFile::cuts`].
    pub range: Range<u64>,
    /// How the file is read.
    pub reading: Reading,
    /// The first record of CSV may be a guess, which saves reads. All splits of the file must then
    /// guess, and their rows count only when each was read to its end or has passed
    /// [`Self::confirm_end`]. A wrong guess is [`EngineError::WrongGuess`].
    pub may_guess: bool,
}

impl FileSplit {
    /// Passes each line to `each`, with its number in the split, from 1. The elements of a JSON
    /// array count as lines if the reading names JSON.
    ///
    /// # Errors
    ///
    /// The file cannot be read, or `each` returns an error.
    pub fn lines(
        &self,
        each: &mut dyn FnMut(Record<'_>, u64) -> Result<(), EngineError>,
    ) -> Result<(), EngineError> {
        let WholeFile { file, opener, .. } = &self.whole;
        let mut input = Input::open_slice(
            file,
            opener.as_ref(),
            lines(&self.reading),
            self.range.clone(),
        )?;
        let mut blocks = input.blocks(self.split(), InputFormat::Text, 0)?;
        let mut number = 0;
        while let Some(block) = blocks.next()? {
            for record in block.records() {
                number += 1;
                each(record, number)?;
            }
        }
        input.check()
    }

    /// Passes the rows of CSV or a log to `rows`. Returns what it has passed over or noticed.
    ///
    /// # Errors
    ///
    /// The file cannot be read, a record is no row of the table, or `rows` returns an error.
    pub fn rows(&self, rows: &mut dyn Rows) -> Result<Observations, EngineError> {
        let (file, opener) = (self.planned_file(), self.whole.opener.as_ref());
        self.read_rows(&file, rows)
            .map_err(|error| confirmed_error(&file, opener, self.range.start, error))
    }

    /// Checks the guess of the first record. Call it before an error about the rows counts.
    ///
    /// # Errors
    ///
    /// The guess is wrong, or the file cannot be read.
    pub fn confirm_start(&self) -> Result<(), EngineError> {
        check_guess(
            &self.planned_file(),
            self.whole.opener.as_ref(),
            self.range.start,
        )
    }

    /// Checks the guess of the next split, as reading this one to its end does.
    ///
    /// # Errors
    ///
    /// The guess is wrong, or the file cannot be read.
    pub fn confirm_end(&self) -> Result<(), EngineError> {
        check_guess(
            &self.planned_file(),
            self.whole.opener.as_ref(),
            self.range.end,
        )
    }

    /// Returns the file with the permission to guess in its header, where a map has it.
    fn planned_file(&self) -> Cow<'_, InputFile> {
        let mut file = Cow::Borrowed(&self.whole.file);
        if let Some(division) = Division::from_file(&file).filter(|_| self.may_guess) {
            let starts = CsvStarts::Guessed;
            Division { starts, ..division }.store(file.to_mut());
        }
        file
    }

    fn read_rows(
        &self,
        file: &InputFile,
        rows: &mut dyn Rows,
    ) -> Result<Observations, EngineError> {
        let (options, opener) = (super::csv::table(&self.reading), self.whole.opener.as_ref());
        let with_header = with_columns(file, opener, options, &|| false)?;
        let file = with_header.as_ref().unwrap_or(file);
        let opened = open_table(file, opener, &self.reading, self.range.clone())?;
        let Some((header, mut input)) = opened else {
            return Ok(Observations::default());
        };
        rows.header(header.names())?;
        input.watch_last_row(&header, opener, &self.reading);
        let mut blocks = input.blocks(self.split(), InputFormat::Csv, header.end)?;
        let (mut row, mut repeated) = (CsvRow::default(), 0);
        let mut is_record =
            (self.range.start > 0 || self.reading.table != TableFormat::Csv).then_some(false);
        while let Some(block) = blocks.next().map_err(|error| self.with_line(error))? {
            is_record.get_or_insert_with(|| super::looks_like_record(&header, Some(&block)));
            // The splitter passes on only the errors of programs.
            let mut failure = None;
            let read = row.each(&block, header.names().len(), |record, fields| {
                if is_header(fields, &header) {
                    repeated += 1;
                    return Ok(());
                }
                rows.row(fields, record.offset).map_err(|error| {
                    failure = Some(error);
                    ProgramError::new("")
                })
            });
            if rows.has_enough() {
                break;
            }
            if let Err(error) = read {
                let offset = error.offset.unwrap_or(block.offset);
                return Err(failure.unwrap_or_else(|| self.bad_row(offset, error.detail)));
            }
        }
        input.check()?;
        let is_record = is_record.unwrap_or_else(|| {
            self.range.end >= file.bytes && super::looks_like_record(&header, None)
        });
        let passed_over = [
            (PassedOver::NoLogLine, input.other_lines().0),
            (PassedOver::CutOff, u64::from(input.cut_off().is_some())),
            (PassedOver::ShortRow, row.short_rows()),
            (PassedOver::RepeatedHeader, repeated),
            (PassedOver::NoHeader, u64::from(is_record)),
        ];
        let passed_over = passed_over.into_iter().filter(|(_, count)| *count > 0);
        let counters = passed_over.map(|(why, count)| (why.counter().to_owned(), count));
        let remarks = input
            .report_lines
            .iter()
            .flat_map(|lines| lines.remarks(&header))
            .filter(|remark| !rows.has_enough() || remark.topic() != Topic::TotalRow);
        Ok(Observations {
            counters: counters.collect(),
            details: remarks.collect(),
        })
    }

    /// Returns the error for the row at an offset. It reads the file again to find the line.
    #[must_use]
    pub fn bad_row(&self, offset: u64, detail: String) -> EngineError {
        // Counting lines reads all that comes before, which a wrong guess is not worth.
        if let Err(error) = self.confirm_start() {
            return error;
        }
        let WholeFile { file, opener, .. } = &self.whole;
        let range = self.range.clone();
        let offset = super::reported_offset(file, range.start, offset);
        let line = csv_line_of(file, opener.as_ref(), &self.reading, range, offset);
        self.bad_record(offset, line, detail)
    }

    /// Returns the error for a line that [`Self::lines`] has passed on.
    #[must_use]
    pub fn bad_line(&self, offset: u64, number: u64, detail: String) -> EngineError {
        let line = match self.range.start {
            0 => Some(number),
            _ => lines_before(&self.whole.file, self.whole.opener.as_ref(), offset),
        };
        self.bad_record(offset, line, detail)
    }

    /// Adds the line to an error of the reader of a later split, which cannot know it.
    fn with_line(&self, error: EngineError) -> EngineError {
        match error {
            EngineError::BadInput {
                problem:
                    InputProblem::BadRecord {
                        offset,
                        line: None,
                        detail,
                    },
                ..
            } if self.range.start > 0 && self.reading.table == TableFormat::Csv => {
                self.bad_row(offset, detail)
            }
            error => error,
        }
    }

    fn bad_record(&self, offset: u64, line: Option<u64>, detail: String) -> EngineError {
        let problem = InputProblem::BadRecord {
            offset,
            line,
            detail,
        };
        self.whole.error(InputError::Problem(problem))
    }

    fn split(&self) -> SplitRange {
        SplitRange {
            file: 0,
            offset: self.range.start,
            bytes: self.range.end.saturating_sub(self.range.start),
        }
    }
}

fn lines(reading: &Reading) -> InputOptions<'_> {
    let format = InputFormat::Text;
    InputOptions { format, reading }
}

/// The name of a single column may well be one of its values.
fn is_header(fields: CsvFields<'_>, header: &CsvHeader) -> bool {
    let names = header.names();
    names.len() > 1 && fields.iter().eq(names.iter().map(Vec::as_slice))
}
