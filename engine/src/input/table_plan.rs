//! What a plan needs to know of tables that become CSV while they are read: logs, JSON lines and
//! Parquet.

use std::ops::Range;

use vivat_mapreduce::{CsvHeader, CsvScanner};
use vivat_shared::attempt::InputFile;
use vivat_shared::job::InputFormat;
use vivat_shared::reading::{Layout, Reading};

use super::csv::{CSV_HEADER_BYTES_MAX, READ_BYTES, csv_header, table};
use super::csv_splits::confirmed_start;
use super::typed::Opened;
use super::united::own_and_table;
use super::{Input, InputError, InputOpener, InputOptions, PlannedDialect, json, logs, of_input};
use crate::error::EngineError;

/// How a table is divided.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TablePlan {
    /// The header, which every split needs.
    pub header: Vec<u8>,
    /// Where the file may be cut. `None` allows any place, because each split begins and ends with
    /// a line.
    pub cuts: Option<Vec<u64>>,
}

/// Returns how to divide a table that is not CSV into splits of this size, or `None` if it must be
/// read as a whole. JSON lines are read to the end, because any record may add a column. That is
/// skipped if the file already has its columns: see [`JsonTable`](super::JsonTable).
///
/// # Errors
///
/// The file cannot be read, or has another format.
pub fn plan_table(
    file: &InputFile,
    opener: &dyn InputOpener,
    reading: &Reading,
    split_bytes: u64,
    stopped: &dyn Fn() -> bool,
) -> Result<Option<TablePlan>, EngineError> {
    let failed = |error| of_input(&file.display, error);
    let (header, cuts) = match reading.table.layout() {
        Layout::Csv => return Ok(None),
        Layout::Typed(_) => {
            let opened = opener.open(file).and_then(Opened::new).map_err(failed)?;
            (opened.header(), Some(opened.cuts(split_bytes)))
        }
        Layout::Log if reading.log_pattern.is_none() => {
            match log_header(file, opener, reading, true, stopped)? {
                (header, true) => (header, None),
                (_, false) => return Ok(None),
            }
        }
        Layout::JsonLines if !file.header.is_empty() => (file.header.clone(), None),
        Layout::Log | Layout::JsonLines => (header_of(file, opener, reading, stopped)?, None),
    };
    let fits = header.len() <= CSV_HEADER_BYTES_MAX;
    Ok(fits.then_some(TablePlan { header, cuts }))
}

/// Returns the file with its columns added, if it is a table that is not CSV. Returns `None` for
/// other inputs, and if the columns are already there.
pub(crate) fn with_columns(
    file: &InputFile,
    opener: &dyn InputOpener,
    options: InputOptions<'_>,
    stopped: &dyn Fn() -> bool,
) -> Result<Option<InputFile>, EngineError> {
    if !options.is_converted() || !file.header.is_empty() {
        return Ok(None);
    }
    Ok(Some(InputFile {
        header: header_of(file, opener, options.reading, stopped)?,
        ..file.clone()
    }))
}

/// Returns the columns of a table in any format, or `None` if it has no records. Reads rows only
/// for JSON lines and logs, which have no header.
///
/// # Errors
///
/// The file cannot be read, or has another format.
pub fn table_header(
    file: &InputFile,
    opener: &dyn InputOpener,
    reading: &Reading,
) -> Result<Option<CsvHeader>, EngineError> {
    let with_columns = with_columns(file, opener, table(reading), &|| false)?;
    csv_header(with_columns.as_ref().unwrap_or(file), opener, reading)
}

fn header_of(
    file: &InputFile,
    opener: &dyn InputOpener,
    reading: &Reading,
    stopped: &dyn Fn() -> bool,
) -> Result<Vec<u8>, EngineError> {
    let header = match reading.table.layout() {
        Layout::Csv => Ok(Vec::new()),
        Layout::Typed(_) => opener
            .open(file)
            .and_then(Opened::new)
            .map(|it| it.header()),
        Layout::Log => match &reading.log_pattern {
            Some(pattern) => logs::pattern_header(pattern).map_err(InputError::Problem),
            None => Ok(log_header(file, opener, reading, false, stopped)?.0),
        },
        Layout::JsonLines => {
            let columns = json::columns_of(file, opener, reading, u64::MAX, stopped)?;
            // A file without records still needs a header: one column without a name.
            json::header_of(&columns)
        }
    };
    header.map_err(|error| of_input(&file.display, error))
}

/// Returns the header of a log without a pattern, and whether the log may be cut.
fn log_header(
    file: &InputFile,
    opener: &dyn InputOpener,
    reading: &Reading,
    will_be_cut: bool,
    stopped: &dyn Fn() -> bool,
) -> Result<(Vec<u8>, bool), EngineError> {
    let format = InputFormat::Text;
    let open = |bytes: u64| {
        let mut reader = opener.open(file)?;
        reader.check()?;
        reader.expect(0..bytes.min(file.bytes));
        Ok(super::layers(reader, file, InputOptions { format, reading })?.0)
    };
    logs::planned_header(&open, will_be_cut, stopped)
        .map_err(|error| of_input(&file.display, error))
}

/// Returns the line number, from 1, for an `offset` in the CSV that a split is read as. For Parquet
/// this is the row number. It is only for messages, so the result is `None` if the file cannot be
/// read again.
#[must_use]
pub fn csv_line_of(
    file: &InputFile,
    opener: &dyn InputOpener,
    reading: &Reading,
    split: Range<u64>,
    offset: u64,
) -> Option<u64> {
    // Skipping bad lines does not change the positions of the other lines.
    let reading = &Reading {
        skips_bad: true,
        ..reading.clone()
    };
    let own = own_and_table(file).map(|(own, _)| own);
    let file = own.as_ref().unwrap_or(file);
    let options = table(reading);
    if !options.is_converted() {
        let mut count = |text: &[u8]| memchr::memchr_iter(b'\n', text).count() as u64;
        if let Some(PlannedDialect { mut dialect, .. }) = PlannedDialect::from_file(file) {
            let start = confirmed_start(file, opener, split.start).ok()?;
            let split = start.saturating_sub(1)..file.bytes;
            let (before, within) = match split.start {
                0 => (0, offset),
                cut => (
                    lines_before(file, opener, cut)?,
                    offset.checked_sub(cut + 1)?,
                ),
            };
            // The line may be that of a stray quote.
            dialect.row_tabs = None;
            let mut input = Input::open_rewritten(file, opener, dialect, split).ok()?;
            return Some(1 + before + count_in(&mut input, within, &mut count)?);
        }
        let mut input = Input::open(file, opener, options, 0..offset).ok()?;
        return Some(1 + count_in(&mut input, offset, &mut count)?);
    }
    let with_columns = with_columns(file, opener, options, &|| false).ok()?;
    let file = with_columns.as_ref().unwrap_or(file);
    let before = match (split.start, reading.table.layout()) {
        (0, _) => 0,
        (start, Layout::Typed(_)) => Opened::new(opener.open(file).ok()?)
            .ok()?
            .rows_before(start),
        (start, _) => lines_before(file, opener, start)?,
    };
    // Text in a field may have line ends, but each line of the file became one record.
    let mut scanner = CsvScanner::default();
    let mut count = |mut text: &[u8]| {
        let mut ends = 0;
        while let Some(end) = scanner.first_end(text) {
            text = &text[end..];
            ends += 1;
        }
        ends
    };
    let mut input = Input::open_slice(file, opener, options, split).ok()?;
    Some(1 + before + count_in(&mut input, offset, &mut count)?)
}

/// Adds up what `count` returns for the bytes before `offset`.
fn count_in(
    input: &mut Input<'_>,
    offset: u64,
    count: &mut dyn FnMut(&[u8]) -> u64,
) -> Option<u64> {
    let mut buffer = vec![0; READ_BYTES];
    let (mut at, mut sum) = (0, 0);
    while at < offset {
        let wanted = usize::try_from(offset - at).unwrap_or(usize::MAX);
        let wanted = wanted.min(buffer.len());
        let got = input.read_at(&mut buffer[..wanted], at).ok()?;
        if got == 0 {
            return None;
        }
        sum += count(&buffer[..got]);
        at += got as u64;
    }
    Some(sum)
}

/// Returns the number of lines before a split's first line.
pub(super) fn lines_before(file: &InputFile, opener: &dyn InputOpener, start: u64) -> Option<u64> {
    let mut reader = opener.open(file).ok()?;
    let mut buffer = vec![0; READ_BYTES];
    let (mut at, mut lines) = (0, 0);
    loop {
        let got = reader.read_at(&mut buffer, at).ok()?;
        let ends = memchr::memchr_iter(b'\n', &buffer[..got]);
        for end in ends {
            lines += 1;
            if at + end as u64 >= start {
                return Some(lines);
            }
        }
        if got == 0 {
            return Some(lines);
        }
        at += got as u64;
    }
}
