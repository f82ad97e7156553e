//! Tells a table that is cut off within its last row from one that only lacks a line end.
//!
//! CSV does not show where a row ends. So a last row counts as cut off only if it lacks both fields
//! and a line end, and the first rows of the file show that neither a footer nor a short row is to
//! be expected. The answer does not depend on the splits.

use vivat_mapreduce::{Block, CsvHeader, CsvRow};
use vivat_shared::attempt::{InputFile, SplitRange};
use vivat_shared::job::InputFormat;
use vivat_shared::reading::{Reading, TableFormat};

use super::csv::open_table;
use super::report_lines::is_footer;
use super::{Input, InputOpener};
use crate::error::EngineError;

/// How much of the file shows what its rows are like.
const COMPARED_BYTES: u64 = 1 << 20;

/// What a reader needs to judge a last row without a line end.
#[derive(Debug)]
pub(super) struct LastRow<'t> {
    opener: &'t dyn InputOpener,
    reading: Reading,
    columns: usize,
}

impl<'t> Input<'t> {
    /// Makes its blocks leave out a last row that is cut off. [`Self::cut_off`] then tells of it.
    pub fn watch_last_row(
        &mut self,
        header: &CsvHeader,
        opener: &'t dyn InputOpener,
        reading: &Reading,
    ) {
        if reading.table == TableFormat::Csv && !reading.as_is {
            self.last_row = Some(LastRow {
                opener,
                reading: reading.clone(),
                columns: header.names().len(),
            });
        }
    }
}

impl LastRow<'_> {
    /// Returns true if `rest`, which follows the last line end of a file, is only a part of a row.
    pub(super) fn is_cut_off(
        &self,
        file: &InputFile,
        rest: &Block<'_>,
    ) -> Result<bool, EngineError> {
        let Some(record) = rest.records().next() else {
            return Ok(false);
        };
        if has_line_end(rest) || is_footer(record.bytes) {
            return Ok(false);
        }
        let mut row = CsvRow::default();
        // The reader of the row reports a quote that is never closed.
        if row.read(record, self.columns).is_err() || row.short_rows() == 0 {
            return Ok(false);
        }
        self.begins_like_full_rows(file, record.bytes)
    }

    /// Returns true if the first rows have all their fields, and `last` could be one of their kind.
    fn begins_like_full_rows(&self, file: &InputFile, last: &[u8]) -> Result<bool, EngineError> {
        let opened = open_table(file, self.opener, &self.reading, 0..file.bytes)?;
        let Some((header, mut input)) = opened else {
            return Ok(false);
        };
        let mut blocks = input.blocks(whole(file), InputFormat::Csv, header.end)?;
        let mut row = CsvRow::default();
        let mut rows = 0;
        let mut numbered_rows = 0;
        while let Some(block) = blocks.next()?
            && block.offset < COMPARED_BYTES
            && has_line_end(&block)
        {
            for record in block.records() {
                if row.read(record, self.columns).is_ok() {
                    rows += 1;
                    numbered_rows += u64::from(begins_with_number(record.bytes));
                }
            }
        }

        let is_note_below_numbers = rows > 0 && numbered_rows == rows && !begins_with_number(last);
        Ok(row.short_rows() == 0 && !is_note_below_numbers)
    }
}

/// Reads a table to its end. Returns where its last row begins, if that is cut off.
pub(super) fn find_cut(
    file: &InputFile,
    opener: &dyn InputOpener,
    reading: &Reading,
) -> Result<Option<u64>, EngineError> {
    let Some((header, mut input)) = open_table(file, opener, reading, 0..file.bytes)? else {
        return Ok(None);
    };
    input.watch_last_row(&header, opener, reading);
    let mut blocks = input.blocks(whole(file), InputFormat::Csv, header.end)?;
    while blocks.next()?.is_some() {}
    Ok(input.cut_off())
}

fn whole(file: &InputFile) -> SplitRange {
    SplitRange {
        file: 0,
        offset: 0,
        bytes: file.bytes,
    }
}

fn has_line_end(block: &Block<'_>) -> bool {
    matches!(block.bytes.last(), Some(b'\n' | b'\r'))
}

fn begins_with_number(row: &[u8]) -> bool {
    let unquoted = row.strip_prefix(b"\"").unwrap_or(row);
    matches!(unquoted.first(), Some(b'0'..=b'9' | b'-'))
}
