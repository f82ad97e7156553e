//! The reading layer. Programs see input only through it, as blocks of whole records.
//!
//! An [`InputOpener`] knows where an input's bytes are: in a file, in the blocks of a dataset or at
//! a URL. The first bytes of the input show which conversions it needs. Separate layers decompress
//! it, convert it to UTF-8, and convert tables to the one CSV dialect that programs know. Inputs
//! that need no conversion are read in place, in splits. Tables are converted split by split.
//! Compressed files and other encodings are read from start to end, in one split.

mod blocks;
mod copy;
mod csv;
mod csv_splits;
mod cuts;
pub mod damage;
mod describe;
mod dialect;
mod dialect_scanner;
mod dialect_splits;
mod file;
pub mod folders;
mod json;
mod kept_file;
mod last_row;
mod layer;
mod logs;
mod reader;
mod recognize;
mod report_lines;
mod row_groups;
mod rows;
mod split_lines;
mod table;
mod table_plan;
#[cfg(test)]
mod table_tests;
mod text;
pub mod typed;
mod united;
mod unpack;
mod whole;
pub mod written_row;

use std::ops::Range;

use vivat_mapreduce::BYTE_ORDER_MARK;
use vivat_shared::attempt::{InputFile, InputOrigin, SkippedRecord};
use vivat_shared::job::InputFormat;
use vivat_shared::reading::{Layout, Reading, TableFormat};

use self::csv_splits::Division;
use self::dialect::Dialect;
use self::dialect_splits::PlannedDialect;
use self::last_row::LastRow;
use self::layer::{Layer, PeekedReader};
use self::report_lines::ReportLines;
use self::split_lines::SplitLines;
use self::typed::Opened;
use crate::compression::Compression;
use crate::error::{EngineError, InputProblem};

pub use crate::scalar::ValueKind;
pub use blocks::OVERSHOOT_BYTES;
pub use copy::write_as_read;
pub use csv::{CSV_HEADER_BYTES_MAX, csv_header, csv_header_line, header_of_another_file};
pub(crate) use csv_splits::confirmed_error;
pub use csv_splits::{CsvStarts, reads_around_splits};
pub use cuts::{BlockEnds, CutOptions, Cuts, find_cuts, is_on_web};
pub use describe::{
    ColumnDescription, Count, Description, ResultKind, UNKNOWN_ENCODING, describe, table_format_of,
};
pub(crate) use dialect::looks_like_record;
pub(crate) use dialect_splits::reported_offset;
pub use dialect_splits::rewritten_offset;
pub use file::LocalFiles;
pub use json::{ColumnSearch, JsonTable, find_json_columns, object as json_object};
pub use kept_file::KeptFile;
pub use logs::check_log_pattern;
pub use reader::{FileRanges, INSPECTED_BYTES, InputError, InputOpener, InputReader};
pub use row_groups::RowGroup;
pub(crate) use table_plan::with_columns;
pub use table_plan::{TablePlan, csv_line_of, plan_table, table_header};
pub use text::knows_encoding;
pub(crate) use united::{UnitedRows, lacks, own_and_table};
pub use united::{UnitedTables, columns_of_table};
pub use whole::{FileSplit, Rows, WholeFile, WholeInput};

/// How many bytes of a text are inspected to detect its form.
const FRONT_BYTES: usize = 4 * 1024;
/// The same for a table, which needs more to find its header and delimiter.
const TABLE_FRONT_BYTES: usize = 64 * 1024;
/// A compressed file of at least this size keeps one task busy for a while.
const UNSPLIT_BYTES: u64 = 64 * 1024 * 1024;
/// How many layers of compression are removed. A server may compress a file again, or a user may do
/// so by mistake.
const PACKINGS_MAX: usize = 3;

/// How the bytes of an input become records.
#[derive(Debug, Clone, Copy)]
pub struct InputOptions<'t> {
    /// What a record is.
    pub format: InputFormat,
    /// How the user says the input must be read.
    pub reading: &'t Reading,
}

impl InputOptions<'_> {
    /// Returns what notes the lines around a table, if the input is a user's CSV.
    fn report_lines(self, title: u32) -> Option<ReportLines> {
        let is_csv = self.format == InputFormat::Csv && self.reading.table == TableFormat::Csv;
        (is_csv && !self.reading.as_is).then(|| ReportLines::new(title))
    }

    /// Returns true if the input is a table that is converted to CSV split by split while it is
    /// read.
    fn is_converted(self) -> bool {
        let is_other = self.reading.table != TableFormat::Csv;
        self.format == InputFormat::Csv && is_other && !self.reading.as_is
    }
}

/// An open input that is the same as when the job was planned.
#[derive(Debug)]
pub(crate) struct Input<'t> {
    reader: Box<dyn InputReader>,
    planned: &'t InputFile,
    /// Bytes of a byte order mark at the beginning.
    mark: usize,
    /// The reader holds only the records of one split, starting at offset 0.
    is_split: bool,
    /// It is added to the offsets of records: see [`rewritten_offset`].
    first_offset: u64,
    /// What stands around the table, if the input is a user's CSV.
    pub report_lines: Option<ReportLines>,
    /// Judges a last row of CSV without a line end.
    last_row: Option<LastRow<'t>>,
    /// Where that row begins, if it was left out.
    half_row: Option<u64>,
}

/// What stands before the first record or the header.
#[derive(Default)]
struct Lead {
    /// Bytes of a byte order mark that must still be skipped.
    mark: usize,
    /// Lines that the reader skips as a title.
    title: u32,
    /// The dialect of CSV, if no other conversion comes before its own.
    dialect: Option<Dialect>,
}

impl<'t> Input<'t> {
    /// Opens one split of the input. The first split may start with a byte order mark.
    pub fn open_slice(
        planned: &'t InputFile,
        opener: &dyn InputOpener,
        options: InputOptions<'_>,
        range: Range<u64>,
    ) -> Result<Self, EngineError> {
        if range.start == 0 && range.end >= planned.bytes {
            return Self::open(planned, opener, options, range);
        }
        if options.is_converted() {
            return Self::open_converted(planned, opener, options.reading, range);
        }
        if let Some(division) = Division::from_file(planned) {
            return Self::open_divided(planned, opener, options, division, range);
        }
        if let Some(PlannedDialect { dialect, .. }) = PlannedDialect::from_file(planned) {
            return Self::open_rewritten(planned, opener, dialect, range);
        }
        let as_is = Reading {
            as_is: true,
            ..Reading::default()
        };
        let plain = InputOptions {
            reading: &as_is,
            ..options
        };
        let may_be_marked = range.start == 0 && options.format == InputFormat::Text;
        let is_last = range.end >= planned.bytes;
        let mut slice = Self::open(planned, opener, plain, range)?;
        slice.report_lines = options.report_lines(0).filter(|_| is_last);
        if may_be_marked && !options.reading.as_is {
            let front = PeekedReader::new(slice.reader, BYTE_ORDER_MARK.len());
            let front = front.map_err(|error| of_input(&planned.display, error))?;
            if front.front() == BYTE_ORDER_MARK {
                slice.mark = BYTE_ORDER_MARK.len();
            }
            slice.reader = Box::new(front);
        }
        Ok(slice)
    }

    /// Opens one split of a table that is converted. The plan has its columns.
    fn open_converted(
        planned: &'t InputFile,
        opener: &dyn InputOpener,
        reading: &Reading,
        range: Range<u64>,
    ) -> Result<Self, EngineError> {
        let open = || {
            let mut reader = opener.open(planned)?;
            reader.check()?;
            let layer = match reading.table.layout() {
                Layout::Typed(_) => Opened::new(reader)?.into_table(&range, reading)?,
                Layout::Log | Layout::JsonLines | Layout::Csv => {
                    let lines = SplitLines::new(reader, range)?;
                    let start = lines.start();
                    of_lines(Box::new(lines), planned, reading, start)?
                }
            };
            Ok(layer)
        };
        let layer = open().map_err(|error| of_input(&planned.display, error))?;
        Ok(Self::from_split(planned, Box::new(layer), 0))
    }

    /// Returns the input for a reader that holds only the records of one split.
    fn from_split(planned: &'t InputFile, reader: Box<dyn InputReader>, first_offset: u64) -> Self {
        Self {
            reader,
            planned,
            mark: 0,
            is_split: true,
            first_offset,
            report_lines: None,
            last_row: None,
            half_row: None,
        }
    }

    /// Opens the input for reading from `range` on, with the layers that its first bytes require.
    pub fn open(
        planned: &'t InputFile,
        opener: &dyn InputOpener,
        options: InputOptions<'_>,
        range: Range<u64>,
    ) -> Result<Self, EngineError> {
        let reader = opener
            .open(planned)
            .map_err(|error| of_input(&planned.display, error))?;
        Self::from_reader(planned, reader, options, range)
    }

    /// Does the same with a file that is open already.
    fn from_reader(
        planned: &'t InputFile,
        mut reader: Box<dyn InputReader>,
        options: InputOptions<'_>,
        range: Range<u64>,
    ) -> Result<Self, EngineError> {
        let failed = |error| of_input(&planned.display, error);
        reader.check().map_err(failed)?;
        reader.expect(range.start..range.end.min(planned.bytes));
        let mut lead = Lead::default();
        if range.start == 0 && !options.reading.as_is {
            (reader, lead) = layers(reader, planned, options).map_err(failed)?;
        }
        Ok(Self {
            reader,
            planned,
            mark: lead.mark,
            is_split: false,
            first_offset: 0,
            report_lines: options.report_lines(lead.title),
            last_row: None,
            half_row: None,
        })
    }

    /// Returns true if the input is compressed and so large that users would want it in several
    /// splits.
    pub fn is_unsplit(&self) -> bool {
        self.reader.packed().is_some() && self.planned.bytes >= UNSPLIT_BYTES
    }

    /// Returns true if the input needs no conversion, so that it can be read at any offset.
    pub fn is_in_place(&self) -> bool {
        self.reader.length().is_some() && !self.is_split
    }

    /// Returns the offset of the last line end in a range, if it has one.
    pub fn last_line_end(&mut self, range: Range<u64>) -> Result<Option<u64>, EngineError> {
        let mut buffer = [0; FRONT_BYTES];
        let mut end = range.end;
        while end > range.start {
            let start = end.saturating_sub(FRONT_BYTES as u64).max(range.start);
            let (mut at, mut found) = (start, None);
            while at < end {
                let wanted = usize::try_from(end - at).unwrap_or(FRONT_BYTES);
                let got = self.read_at(&mut buffer[..wanted], at)?;
                let last = memchr::memrchr(b'\n', &buffer[..got]);
                found = last.map(|last| at + last as u64).or(found);
                // A file that has become shorter is noticed when the task checks it.
                at = if got == 0 { end } else { at + got as u64 };
            }
            if found.is_some() {
                return Ok(found);
            }
            end = start;
        }
        Ok(None)
    }

    /// Returns how many lines were skipped because they do not belong to the log, and where the
    /// first one begins.
    pub fn other_lines(&self) -> (u64, u64) {
        self.reader.other_lines()
    }

    /// Returns how many records were left out because they cannot be read, and the first of them.
    pub fn bad_records(&self) -> (u64, Vec<SkippedRecord>) {
        self.reader.bad_records()
    }

    /// Returns where the last record begins, if it was left out because it has no end.
    pub fn cut_off(&self) -> Option<u64> {
        self.half_row.or_else(|| self.reader.cut_off())
    }

    /// Checks again that the input is the one that was planned.
    pub fn check(&mut self) -> Result<(), EngineError> {
        self.reader.check().map_err(|error| self.error(error))
    }

    fn read_at(&mut self, buffer: &mut [u8], offset: u64) -> Result<usize, EngineError> {
        let read = self.reader.read_at(buffer, offset);
        read.map_err(|error| self.error(error))
    }

    fn error(&self, error: InputError) -> EngineError {
        of_input(&self.planned.display, error)
    }

    fn problem(&self, problem: InputProblem) -> EngineError {
        self.error(InputError::Problem(problem))
    }
}

/// Returns true if a file cannot be read from any line on, because it is compressed or its text
/// must be converted. [`find_cuts`] may still divide it, if it is CSV.
///
/// # Errors
///
/// The file cannot be read, or has a type without records.
pub fn is_indivisible(
    file: &InputFile,
    opener: &dyn InputOpener,
    options: InputOptions<'_>,
) -> Result<bool, EngineError> {
    let options = match (options.is_converted(), options.reading.table.layout()) {
        (true, Layout::Typed(_)) => return Ok(false),
        // Lines can be cut before they are converted.
        (true, _) => InputOptions {
            format: InputFormat::Text,
            ..options
        },
        (false, _) => options,
    };
    let front = front_bytes(options.format) as u64;
    let input = Input::open(file, opener, options, 0..front)?;
    Ok(input.reader.length().is_none())
}

fn front_bytes(format: InputFormat) -> usize {
    match format {
        InputFormat::Csv => TABLE_FRONT_BYTES,
        InputFormat::Text | InputFormat::WholeFile | InputFormat::Fixed(_) => FRONT_BYTES,
    }
}

/// Returns the reader with the layers that its first bytes require, and what they begin with.
fn layers(
    reader: Box<dyn InputReader>,
    planned: &InputFile,
    options: InputOptions<'_>,
) -> Result<(Box<dyn InputReader>, Lead), InputError> {
    let bytes = front_bytes(options.format);
    if options.is_converted() && options.reading.table.is_typed() {
        let table = Opened::new(reader)?.into_table(&(0..u64::MAX), options.reading)?;
        return Ok((Box::new(table), Lead::default()));
    }
    let (mut text, compressions) = unpacked(reader, name_of(planned), bytes)?;
    let has_lines = match options.format {
        InputFormat::Text | InputFormat::Csv => true,
        InputFormat::WholeFile => false,
        // Fixed records are binary data, even if they look like text or a compressed file.
        InputFormat::Fixed(_) => return Ok((Box::new(text), Lead::default())),
    };
    if has_lines {
        if !compressions.is_empty() {
            typed::refuse_compressed(text.front())?;
        }
        text::refuse_foreign(text.front()).map_err(InputError::Problem)?;
    }
    // A whole file may be an image, so it is converted only if the user names an encoding.
    let label = options.reading.encoding.as_deref();
    if has_lines || label.is_some() {
        let encoding = text::encoding_of(text.front(), label).map_err(InputError::Problem)?;
        if let Some(encoding) = encoding {
            text = PeekedReader::new(Box::new(text::decoded(text, encoding)), bytes)?;
        }
    }
    let is_json = options.reading.table == TableFormat::JsonLines;
    if is_json && json::is_not_in_lines(text.front()) {
        let may_go_on = matches!(planned.origin, InputOrigin::FileSystem { .. });
        text = PeekedReader::new(Box::new(json::one_a_line(text, may_go_on)), bytes)?;
    }
    if options.format == InputFormat::Csv {
        return as_csv(text, planned, options.reading);
    }
    let is_marked = text.front().starts_with(BYTE_ORDER_MARK);
    let mark = if is_marked { BYTE_ORDER_MARK.len() } else { 0 };
    Ok((
        Box::new(text),
        Lead {
            mark,
            ..Lead::default()
        },
    ))
}

/// Returns a reader of the decompressed bytes, and the compressions that it removes.
fn unpacked(
    mut reader: Box<dyn InputReader>,
    mut name: &str,
    front_bytes: usize,
) -> Result<(PeekedReader, Vec<Compression>), InputError> {
    let mut compressions = Vec::new();
    loop {
        let fronted = PeekedReader::new(reader, front_bytes)?;
        match Compression::detect(fronted.front(), name) {
            Some(compression) if compressions.len() < PACKINGS_MAX => {
                reader = Box::new(unpack::unpacked(fronted, compression)?);
                compressions.push(compression);
            }
            Some(_) | None => return Ok((fronted, compressions)),
        }
        name = "";
    }
}

fn as_csv(
    table: PeekedReader,
    planned: &InputFile,
    reading: &Reading,
) -> Result<(Box<dyn InputReader>, Lead), InputError> {
    // Without a header, the first row may well begin with a page.
    if !reading.no_header {
        recognize::refuse_web_page(planned, table.front()).map_err(InputError::Problem)?;
    }
    if reading.table != TableFormat::Csv {
        let rows = of_lines(Box::new(table), planned, reading, 0)?;
        return Ok((Box::new(rows), Lead::default()));
    }
    recognize::refuse_others(table.front(), reading).map_err(InputError::Problem)?;
    // A later part of a result has no header, so it has no title either.
    let reading = &Reading {
        skips_no_lines: reading.skips_no_lines || csv::given_header(planned).is_some(),
        ..reading.clone()
    };
    let dialect = Dialect::detect(table.front(), reading).map_err(InputError::Problem)?;
    let Some(dialect) = dialect else {
        return Ok((Box::new(table), Lead::default()));
    };
    let lead = Lead {
        mark: 0,
        title: dialect.title_lines(),
        dialect: table.length().map(|_| dialect),
    };
    let rows = table::rewritten(Box::new(table), dialect, 0);
    Ok((Box::new(rows), lead))
}

/// Converts a log or JSON lines to CSV. `start` is the file offset of the first line.
fn of_lines(
    lines: Box<dyn InputReader>,
    planned: &InputFile,
    reading: &Reading,
    start: u64,
) -> Result<Layer, InputError> {
    match reading.table.layout() {
        Layout::JsonLines => {
            let columns = csv::planned_columns(planned)?;
            Ok(json::as_table(lines, columns, reading, start))
        }
        // CSV is not converted, and Parquet has no lines, so neither comes here.
        Layout::Log | Layout::Csv | Layout::Typed(_) => {
            let split = logs::Split {
                start,
                header: &planned.header,
            };
            let pattern = reading.log_pattern.as_deref();
            logs::as_table(lines, pattern, split).map_err(InputError::Problem)
        }
    }
}

/// Returns the path, without the query if it is on the web. A key may contain `?` and `#`.
fn name_of(file: &InputFile) -> &str {
    let path = file.path.as_str();
    match file.origin {
        InputOrigin::Remote { .. } if is_on_web(file) => {
            path.split(['?', '#']).next().unwrap_or(path)
        }
        // The path of a single uploaded file is `vivat://NAME`, which lacks the file's suffix.
        InputOrigin::Dataset { .. } if path.matches('/').count() == 2 => &file.display,
        InputOrigin::FileSystem { .. }
        | InputOrigin::Dataset { .. }
        | InputOrigin::Remote { .. } => path,
    }
}

/// Adds an input's name to its error.
#[must_use]
pub fn of_input(display: &str, error: InputError) -> EngineError {
    let display = display.to_owned();
    match error {
        InputError::Io(source) => EngineError::Input { display, source },
        InputError::Problem(InputProblem::WrongGuess { offset }) => {
            EngineError::WrongGuess { display, offset }
        }
        InputError::Problem(problem) => EngineError::BadInput { display, problem },
        InputError::Unreachable { detail } => EngineError::InputUnreachable { display, detail },
        InputError::Stopped => EngineError::Cancelled,
    }
}
