//! Divides CSV that is rewritten while it is read, because it has another dialect, a title, or no
//! header.
//!
//! The plan stores the dialect with the header. Each task rewrites its own records.

use std::ops::Range;

use memchr::{memchr, memchr_iter};
use vivat_mapreduce::BYTE_ORDER_MARK;
use vivat_shared::attempt::InputFile;

use super::csv::{CSV_HEADER_BYTES_MAX, read_header};
use super::csv_splits::unmarked_header;
use super::dialect::{Dialect, behind_lines};
use super::dialect_scanner::DialectScanner;
use super::report_lines::ReportLines;
use super::split_lines::SplitLines;
use super::united::{QUOTES, replaced};
use super::{
    CutOptions, Input, InputOpener, InputReader, PeekedReader, TABLE_FRONT_BYTES, layers, of_input,
    table,
};
use crate::error::EngineError;

/// Marks a planned header that holds a dialect. No quote follows. So older workers see an unclosed
/// quote, and fail the task instead of misreading the file.
const MARK: &[u8] = b"dialect,\"";
/// Rewriting makes records at most this many times as long: a plain `"` becomes `""""`.
const GROWTH_MAX: u64 = 4;

/// What the plan tells every task about the beginning of the file.
pub(super) struct PlannedDialect {
    pub dialect: Dialect,
    /// The rewritten text up to the end of the header.
    pub header: Vec<u8>,
}

impl PlannedDialect {
    /// Returns `None` if the plan cannot hold it together with the columns of a united table.
    fn encode(&self) -> Option<Vec<u8>> {
        let mut text = serde_json::to_vec(&self.dialect).ok()?;
        text.push(b'\n');
        text.extend(&self.header);
        let mut encoded = MARK.to_vec();
        encoded.extend(replaced(&text, b'"', QUOTES[0]));
        let has_signs = text.iter().any(|byte| QUOTES.contains(byte));
        (!has_signs && encoded.len() <= CSV_HEADER_BYTES_MAX / 4).then_some(encoded)
    }

    /// Returns `None` unless [`plan`] has divided the file.
    pub fn from_file(file: &InputFile) -> Option<Self> {
        let header = unmarked_header(file);
        let text: Vec<u8> = replaced(header.strip_prefix(MARK)?, QUOTES[0], b'"').collect();
        let (dialect, header) = text.split_at(memchr(b'\n', &text)? + 1);
        Some(Self {
            dialect: serde_json::from_slice(dialect).ok()?,
            header: header.to_vec(),
        })
    }

    /// Returns the start of a record behind the header, if the first bytes of the file have one.
    fn behind_header(&self, front: &[u8]) -> Option<u64> {
        let start = match self.dialect.skipped {
            0 if front.starts_with(BYTE_ORDER_MARK) => BYTE_ORDER_MARK.len(),
            lines => behind_lines(front, lines as usize),
        };
        // Rewriting removes no line, so the header ends here at the latest.
        let header_end = behind_lines(front, memchr_iter(b'\n', &self.header).count());
        let (mut at, mut scanner) = (start, DialectScanner::new(&self.dialect));
        loop {
            at += scanner.first_end(&front[at..])?;
            if at >= header_end {
                return Some(at as u64);
            }
        }
    }
}

/// Gives CSV that is not read in place the header that its splits need, and returns the start of a
/// record behind the header. Returns `None` if it cannot be divided: it is also compressed, has
/// another encoding, or borrows its header.
pub(super) fn plan(
    file: &mut InputFile,
    opener: &dyn InputOpener,
    options: CutOptions<'_>,
) -> Result<Option<u64>, EngineError> {
    if !file.header.is_empty() || file.bytes <= options.split_bytes {
        return Ok(None);
    }
    let inspect = || {
        let raw = PeekedReader::new(opener.open(file)?, TABLE_FRONT_BYTES)?;
        let front = raw.front().to_vec();
        Ok((front, layers(Box::new(raw), file, options.input)?.1))
    };
    let (front, lead) = inspect().map_err(|error| of_input(&file.display, error))?;
    let Some(dialect) = lead.dialect else {
        return Ok(None);
    };
    // Its task reports what is wrong with a header.
    let Ok(Some((_, header))) = read_header(file, opener, options.input.reading) else {
        return Ok(None);
    };
    let planned = PlannedDialect { dialect, header };
    let Some((header, first)) = planned.encode().zip(planned.behind_header(&front)) else {
        return Ok(None);
    };
    file.header = header;
    Ok(Some(first))
}

/// Returns the least offset that programs see for a record of the split at `start`, if the file
/// is CSV that is rewritten split by split.
///
/// Programs order rows by their offsets, but no task knows how long the earlier splits become. So
/// each split leaves room for the most that they can need.
#[must_use]
pub fn rewritten_offset(file: &InputFile, start: u64) -> Option<u64> {
    let planned = PlannedDialect::from_file(file)?;
    Some(match start {
        0 => 0,
        _ => planned.header.len() as u64 + GROWTH_MAX * (start + 1),
    })
}

/// Returns the offset that messages give for a record of the split at `start`. It lacks the room
/// that [`rewritten_offset`] leaves.
pub(crate) fn reported_offset(file: &InputFile, start: u64, offset: u64) -> u64 {
    match rewritten_offset(file, start) {
        Some(first @ 1..) => start + 1 + offset.saturating_sub(first),
        Some(0) | None => offset,
    }
}

impl<'t> Input<'t> {
    /// Opens the records between two cuts that lie on their line ends.
    pub(super) fn open_rewritten(
        planned: &'t InputFile,
        opener: &dyn InputOpener,
        dialect: Dialect,
        range: Range<u64>,
    ) -> Result<Self, EngineError> {
        let failed = |error| of_input(&planned.display, error);
        let mut reader = opener.open(planned).map_err(failed)?;
        reader.check().map_err(failed)?;

        let bytes = range.start + u64::from(range.start > 0)..planned.bytes.min(range.end + 1);
        let lines = Box::new(SplitLines::from_lines(reader, bytes.clone()));
        Ok(Self::rewriting(planned, lines, dialect, range.start, bytes))
    }

    /// Rewrites the records of the split at `cut`, which are these `bytes` of the file.
    pub(super) fn rewriting(
        planned: &'t InputFile,
        records: Box<dyn InputReader>,
        dialect: Dialect,
        cut: u64,
        bytes: Range<u64>,
    ) -> Self {
        let dialect = if cut == 0 {
            dialect
        } else {
            dialect.below_header()
        };
        let first_offset =
            rewritten_offset(planned, cut).unwrap_or(0) + bytes.start.saturating_sub(cut + 1);
        let mut report_lines = ReportLines::new(dialect.title_lines());
        report_lines.reaches_end = bytes.end >= planned.bytes;
        let reader = Box::new(table::rewritten(records, dialect, first_offset));
        Self {
            report_lines: Some(report_lines),
            ..Self::from_split(planned, reader, first_offset)
        }
    }
}
