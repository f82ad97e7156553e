//! Divides CSV at plain offsets, although only all quotes before a line end tell whether a record
//! ends there.
//!
//! The *boundary* of an offset follows the first end of a record at or after it. A split has the
//! records between the boundaries of its two ends. Its task searches for the first boundary, and
//! meets the second while it reads.
//!
//! The quotes just before an offset usually prove its boundary. Otherwise a task has two ways:
//!
//! - It *confirms* the boundary by reading further back. Without quotes that can take as many bytes
//!   as the longest record may have.
//! - It *guesses*. The task before it makes the same guess, and compares it with the boundary that
//!   it meets. The first split needs no guess, so all guesses are right if no task objects. This
//!   holds only if all splits of the file guess, and no result counts before all have ended.

mod confirmed;
mod records;
mod scanner;
mod search;

use std::borrow::Cow;
use std::ops::Range;

use memchr::memchr;
use serde::{Deserialize, Serialize};
use vivat_shared::attempt::InputFile;

use self::records::SplitRecords;
use self::search::Search;
use super::united::{own_and_table, replaced};
use super::{
    CSV_HEADER_BYTES_MAX, Cuts, Input, InputError, InputOpener, InputOptions, PlannedDialect,
    of_input,
};
use crate::error::EngineError;

/// Marks the planned header of such a file. No quote follows. So older workers see an unclosed
/// quote, and fail the task instead of beginning within a record.
const MARK: &[u8] = b"anywhere,\"";
/// Replaces quotes behind the mark. The other forms of planned headers use the bytes below it.
const QUOTE: u8 = 4;
/// So many bytes tell a plan how long records are.
const SAMPLE_BYTES: u64 = 64 << 10;

/// How a task finds the first record of a split of CSV.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum CsvStarts {
    /// It may guess. A wrong guess ends some task with [`EngineError::WrongGuess`].
    Guessed,
    /// It reads back until there is no doubt.
    Confirmed,
    /// Each cut is the start of a record, as that of a dataset's block is.
    AtCuts,
}

/// What the plan tells the tasks of a file that it has cut without reading it.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Division {
    pub starts: CsvStarts,
    /// Where a record behind the header begins. It belongs to the first split.
    pub first: u64,
}

impl Division {
    pub fn from_file(file: &InputFile) -> Option<Self> {
        let (division, _) = marked_parts(file)?;
        serde_json::from_slice(&Vec::from_iter(replaced(division, QUOTE, b'"'))).ok()
    }

    /// Adds it to the file's planned header. Returns false if that cannot hold it.
    pub fn store(self, file: &mut InputFile) -> bool {
        let Ok(mut text) = serde_json::to_vec(&self) else {
            return false;
        };
        text.push(b'\n');
        text.extend_from_slice(&unmarked_header(file));
        if text.contains(&QUOTE) || MARK.len() + text.len() > CSV_HEADER_BYTES_MAX {
            return false;
        }
        file.header = MARK.to_vec();
        file.header.extend(replaced(&text, b'"', QUOTE));
        true
    }
}

fn marked_parts(file: &InputFile) -> Option<(&[u8], &[u8])> {
    // A file's own header may begin like the mark, but it closes its quote.
    let text = file.header.strip_prefix(MARK)?;
    if text.contains(&b'"') {
        return None;
    }
    Some(text.split_at(memchr(b'\n', text)? + 1))
}

/// Returns the planned header of a file without its [`Division`].
pub(super) fn unmarked_header(file: &InputFile) -> Cow<'_, [u8]> {
    match marked_parts(file) {
        Some((_, header)) => replaced(header, QUOTE, b'"').collect(),
        None => Cow::Borrowed(&file.header),
    }
}

/// Returns true if the task of a split may read far outside of it, to find its records.
#[must_use]
pub fn reads_around_splits(file: &InputFile) -> bool {
    let own = own_and_table(file).map(|(own, _)| own);
    Division::from_file(own.as_ref().unwrap_or(file))
        .is_some_and(|division| division.starts != CsvStarts::AtCuts)
}

/// Returns an offset every `split_bytes`. If the first records are longer, it takes their length,
/// because most tasks would get no record.
pub(super) fn plain_offsets(
    file: &InputFile,
    opener: &dyn InputOpener,
    division: Division,
    mut split_bytes: u64,
) -> Result<Vec<u64>, InputError> {
    if split_bytes < SAMPLE_BYTES {
        let record_bytes = Search::new(file, opener, division)?.mean_record_bytes(SAMPLE_BYTES)?;
        split_bytes = split_bytes.max(record_bytes);
    }
    Ok(Cuts::Anywhere.into_offsets(file.bytes, &[], split_bytes))
}

/// Moves each offset onto the line end before its boundary, for tasks that follow the rule for
/// lines. This may read the whole file.
pub(super) fn exact_cuts(
    file: &InputFile,
    opener: &dyn InputOpener,
    division: Division,
    offsets: &[u64],
    stopped: &dyn Fn() -> bool,
) -> Result<Cuts, InputError> {
    let mut search = Search::new(file, opener, division)?;
    let mut cuts = Vec::new();
    for offset in offsets {
        if stopped() {
            return Err(InputError::Stopped);
        }
        if cuts.last().is_some_and(|cut| cut >= offset) {
            continue;
        }
        let boundary = search.confirm(*offset)?;
        if boundary >= file.bytes {
            break;
        }
        cuts.push(boundary - 1);
    }
    Ok(Cuts::At(cuts))
}

/// Returns where the first record of the split at `offset` truly begins.
pub(super) fn confirmed_start(
    file: &InputFile,
    opener: &dyn InputOpener,
    offset: u64,
) -> Result<u64, InputError> {
    match Division::from_file(file) {
        Some(division) => Search::new(file, opener, division)?.confirm(offset),
        None => Ok(offset + u64::from(offset > 0)),
    }
}

/// Checks what the split at `offset` guesses, without the split before it.
pub(super) fn check_guess(
    file: &InputFile,
    opener: &dyn InputOpener,
    offset: u64,
) -> Result<(), EngineError> {
    let Some(division) = Division::from_file(file) else {
        return Ok(());
    };
    if division.starts != CsvStarts::Guessed || offset == 0 || offset >= file.bytes {
        return Ok(());
    }
    Search::new(file, opener, division)
        .and_then(|mut search| search.check_guess(offset))
        .map_err(|error| of_input(&file.display, error))
}

/// Returns the error of the split at `offset`, unless it may come from a wrong guess.
pub(crate) fn confirmed_error(
    file: &InputFile,
    opener: &dyn InputOpener,
    offset: u64,
    error: EngineError,
) -> EngineError {
    if error.may_come_from_records() {
        check_guess(file, opener, offset).err().unwrap_or(error)
    } else {
        error
    }
}

impl<'t> Input<'t> {
    /// Opens the records between the boundaries of a range.
    pub(super) fn open_divided(
        planned: &'t InputFile,
        opener: &dyn InputOpener,
        options: InputOptions<'_>,
        division: Division,
        range: Range<u64>,
    ) -> Result<Self, EngineError> {
        let records = Search::new(planned, opener, division)
            .and_then(|search| SplitRecords::new(search, &range))
            .map_err(|error| of_input(&planned.display, error))?;
        let (bytes, reader) = (records.likely_range(), Box::new(records));
        if let Some(PlannedDialect { dialect, .. }) = PlannedDialect::from_file(planned) {
            return Ok(Self::rewriting(
                planned,
                reader,
                dialect,
                range.start,
                bytes,
            ));
        }
        Ok(Self {
            report_lines: options
                .report_lines(0)
                .filter(|_| bytes.end >= planned.bytes),
            ..Self::from_split(planned, reader, bytes.start)
        })
    }
}
