//! Reads the headers of CSV files.
//!
//! Every map task reads the header of a local file again from its start: headers are small, and a
//! split then needs only its file, offset and length. For a file whose start is on another machine,
//! the plan includes the header.

use std::ops::Range;

use vivat_mapreduce::{CsvHeader, CsvSlice};
use vivat_shared::attempt::InputFile;
use vivat_shared::job::InputFormat;
pub use vivat_shared::limits::CSV_HEADER_BYTES_MAX;
use vivat_shared::reading::Reading;

use super::csv_splits::unmarked_header;
use super::{Input, InputError, InputOpener, InputOptions, PeekedReader, PlannedDialect};
use crate::error::{EngineError, InputProblem};

/// Bytes of one read when planning. They are scanned while they are still in the CPU cache.
pub(super) const READ_BYTES: usize = 128 * 1024;

/// Returns the header from the plan, or else reads it from the file. Returns `None` if the file has
/// no records.
///
/// # Errors
///
/// The file cannot be read, or has no header.
pub fn csv_header(
    file: &InputFile,
    opener: &dyn InputOpener,
    reading: &Reading,
) -> Result<Option<CsvHeader>, EngineError> {
    if unmarked_header(file).is_empty() {
        let header = read_header(file, opener, reading)?;
        return Ok(header.map(|(header, _)| header.read_as(reading)));
    }
    // The planned header has no line end. The file's own line end is skipped later, as an empty
    // line.
    let header = planned_header(file).map_err(|error| super::of_input(&file.display, error))?;
    Ok(Some(header.read_as(reading)))
}

/// Marks a header that the plan borrows from another file. Only the first part of a table has a
/// header, so the later parts borrow it. Older workers cannot parse a marked header, so they fail
/// the task instead of mistaking it for the file's own.
const OF_ANOTHER_FILE: u8 = b'"';
/// Replaces quotes in such a header.
const QUOTE: u8 = 1;

/// Encodes a header that the plan lends to a file without one.
#[must_use]
pub fn header_of_another_file(line: &[u8]) -> Vec<u8> {
    let hidden = line.iter().map(|byte| match byte {
        b'"' => QUOTE,
        byte => *byte,
    });
    std::iter::once(OF_ANOTHER_FILE).chain(hidden).collect()
}

/// Decodes such a header. Returns `None` if the file has its own header.
pub(super) fn given_header(file: &InputFile) -> Option<Vec<u8>> {
    let header = unmarked_header(file);
    let (mark, hidden) = header.split_first()?;
    let is_given = *mark == OF_ANOTHER_FILE && !hidden.contains(&b'"');
    let shown = hidden.iter().map(|byte| match *byte {
        QUOTE => b'"',
        byte => byte,
    });
    is_given.then(|| shown.collect())
}

fn planned_header(file: &InputFile) -> Result<CsvHeader, InputError> {
    let given = given_header(file);
    let rewritten = PlannedDialect::from_file(file).map(|planned| planned.header);
    let own = unmarked_header(file);
    let line = given.as_deref().or(rewritten.as_deref()).unwrap_or(&own);
    let parsed = CsvHeader::parse(line, true).ok().flatten();
    let parsed = parsed.map(|mut header| {
        if given.is_some() {
            header.end = 0;
        }
        header
    });
    parsed.ok_or_else(|| {
        InputError::Problem(InputProblem::BadRecord {
            offset: 0,
            line: Some(1),
            detail: "the header in the plan is not valid CSV".to_owned(),
        })
    })
}

/// Returns the columns for reading JSON lines.
pub(super) fn planned_columns(file: &InputFile) -> Result<Vec<String>, InputError> {
    let header = planned_header(file)?;
    let names = header.names().iter();
    let names = names.map(|name| String::from_utf8_lossy(name).into_owned());
    Ok(names.collect())
}

/// Returns the bytes of a file up to the end of its header, without the line end. The plan includes
/// them.
///
/// # Errors
///
/// The file cannot be read, or has no header.
pub fn csv_header_line(
    file: &InputFile,
    opener: &dyn InputOpener,
    reading: &Reading,
) -> Result<Vec<u8>, EngineError> {
    let header = read_header(file, opener, reading)?;
    let mut line = header.map(|(_, line)| line).unwrap_or_default();
    while line.pop_if(|byte| matches!(byte, b'\n' | b'\r')).is_some() {}
    Ok(line)
}

pub(super) fn table(reading: &Reading) -> InputOptions<'_> {
    InputOptions {
        format: InputFormat::Csv,
        reading,
    }
}

/// Returns the header, and the text up to its end.
pub(super) fn read_header(
    file: &InputFile,
    opener: &dyn InputOpener,
    reading: &Reading,
) -> Result<Option<(CsvHeader, Vec<u8>)>, EngineError> {
    let mut input = Input::open(file, opener, table(reading), 0..CSV_HEADER_BYTES_MAX as u64)?;
    header_of(&mut input)
}

/// Opens a split of a table, with its header. Returns `None` if the file has no records.
pub(super) fn open_table<'f>(
    file: &'f InputFile,
    opener: &dyn InputOpener,
    reading: &Reading,
    range: Range<u64>,
) -> Result<Option<(CsvHeader, Input<'f>)>, EngineError> {
    if !file.header.is_empty() || range.start > 0 || range.end < file.bytes {
        let Some(header) = csv_header(file, opener, reading)? else {
            return Ok(None);
        };
        return Ok(Some((
            header,
            Input::open_slice(file, opener, table(reading), range)?,
        )));
    }

    // A whole file is opened only once, because that is most of the work for a small one.
    let mut input = Input::open(file, opener, table(reading), range)?;
    let peeked = PeekedReader::new(input.reader, CSV_HEADER_BYTES_MAX + 1);
    input.reader = Box::new(peeked.map_err(|error| super::of_input(&file.display, error))?);
    Ok(header_of(&mut input)?.map(|(header, _)| (header.read_as(reading), input)))
}

/// Reads at most one byte more than [`CSV_HEADER_BYTES_MAX`].
fn header_of(input: &mut Input<'_>) -> Result<Option<(CsvHeader, Vec<u8>)>, EngineError> {
    let front = |header: CsvHeader, buffer: &[u8]| {
        let end = usize::try_from(header.end).unwrap_or(usize::MAX);
        let line = buffer[..end.min(buffer.len())].to_vec();
        (header, line)
    };
    let length = input.reader.length().unwrap_or(u64::MAX);
    let mut buffer = vec![0; CSV_HEADER_BYTES_MAX + 1];
    let mut filled = 0;
    loop {
        let got = match length > filled as u64 && filled < buffer.len() {
            true => input.read_at(&mut buffer[filled..], filled as u64)?,
            false => 0,
        };
        filled += got;
        if filled > CSV_HEADER_BYTES_MAX {
            let parsed = CsvHeader::parse(&buffer[..CSV_HEADER_BYTES_MAX], false);
            let parsed = parsed.ok().flatten();
            let parsed = parsed.map(|header| front(header, &buffer));
            return parsed.map(Some).ok_or_else(|| {
                input.problem(InputProblem::HeaderTooLong {
                    bytes_max: CSV_HEADER_BYTES_MAX,
                })
            });
        }
        match CsvHeader::parse(&buffer[..filled], got == 0) {
            Ok(Some(header)) => return Ok(Some(front(header, &buffer))),
            Ok(None) => {}
            // An empty file is not a table. A plan leaves it out if there are others.
            Err(_) if input.planned.bytes > 0 && CsvSlice::first(&buffer[..filled]).is_none() => {
                return Ok(None);
            }
            Err(error) => {
                return Err(input.problem(InputProblem::BadRecord {
                    offset: error.offset.unwrap_or(0),
                    line: Some(1),
                    detail: error.detail,
                }));
            }
        }
    }
}
