//! The fields of records.

use std::ops::Range;

use csv_core::{ReadRecordResult, Reader};
use memchr::{memchr, memchr_iter};
use vivat_shared::passed_over::PassedOver;

use super::few::{FewCommas, window_at};
use super::{behind_quote, ragged, unclosed};
use crate::context::MapContext;
use crate::counter::Tally;
use crate::csv_ends::{CsvSlice, behind_blank_lines, is_quoted_well, may_be_blank};
use crate::error::ProgramError;
use crate::record::{Block, Record};
use crate::window::WINDOW_BYTES;

/// Splits records into fields, one record at a time.
pub struct CsvRow {
    reader: Reader,
    text: Vec<u8>,
    ends: Vec<usize>,
    /// Records with fewer fields than columns.
    short: Tally,
    /// Records that are not UTF-8.
    foreign: Tally,
    /// The columns whose fields are read, sorted, if the others need not be found.
    wanted: Option<Vec<usize>>,
    /// The commas that are needed for them, in the blocks that [`Self::each`] reads now.
    few: Option<FewCommas>,
    /// The commas of the current record so far. They are counted only if few are needed.
    commas: usize,
}

impl std::fmt::Debug for CsvRow {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CsvRow").finish_non_exhaustive()
    }
}

impl Default for CsvRow {
    /// Makes a row that does not report what it corrects. Maps use [`CsvRow::of`].
    fn default() -> Self {
        let mut reader = Reader::new();
        // A new reader drops a byte order mark at the beginning of its input. Records are not the
        // beginning of a file, so it reads an empty line first.
        let _ = reader.read_record(b"\n", &mut [], &mut [0]);
        Self {
            reader,
            text: Vec::new(),
            ends: Vec::new(),
            short: Tally::default(),
            foreign: Tally::default(),
            wanted: None,
            few: None,
            commas: 0,
        }
    }
}

impl CsvRow {
    /// Makes a row for a map task. It counts the records that it has to correct, and users are
    /// told.
    #[must_use]
    pub fn of(context: &MapContext<'_>) -> Self {
        Self {
            foreign: context.passed_over(PassedOver::NoUtf8),
            ..Self::completing(context)
        }
    }

    /// Makes a row for code that completes the records of a file before a program reads them. The
    /// program itself reports records that are not UTF-8.
    #[must_use]
    pub fn completing(context: &MapContext<'_>) -> Self {
        Self {
            short: context.passed_over(PassedOver::ShortRow),
            ..Self::default()
        }
    }

    /// Promises that the caller of [`Self::each`] reads only the fields of these columns. All
    /// others may then be any text, because their ends are not looked for.
    #[must_use]
    pub fn reading_only(self, columns: impl IntoIterator<Item = usize>) -> Self {
        let mut columns: Vec<usize> = columns.into_iter().collect();
        columns.sort_unstable();
        Self {
            wanted: Some(columns),
            ..self
        }
    }

    /// Returns the fields of a record, one for each column. Missing fields are empty.
    ///
    /// # Errors
    ///
    /// Returns an error if the record has additional fields that are not empty, a quote that is
    /// never closed, or text after a closing quote.
    #[inline]
    pub fn read<'r>(
        &'r mut self,
        record: Record<'r>,
        columns: usize,
    ) -> Result<CsvFields<'r>, ProgramError> {
        if !record.bytes.is_ascii() {
            self.look_for_foreign(record);
        }
        let gap = self.find_fields(record, columns)?;
        Ok(self.found(columns, record, gap))
    }

    /// Finds the ends of all fields, one for each column. Returns how many bytes separate two
    /// fields: 1 in the record, or 0 if it has quotes and its fields were copied without them.
    #[inline]
    fn find_fields(&mut self, record: Record<'_>, columns: usize) -> Result<usize, ProgramError> {
        let bytes = record.bytes;
        if memchr(b'"', bytes).is_none() {
            self.ends.clear();
            self.ends.extend(memchr_iter(b',', bytes));
            self.ends.push(bytes.len());
            if self.ends.len() != columns {
                self.fit(record.offset, columns, 1)?;
            }
            return Ok(1);
        }
        if !is_quoted_well(bytes) {
            return Err(behind_quote(record.offset));
        }
        let Some(count) = self.unquote(bytes) else {
            return Err(unclosed(record.offset));
        };
        if count != columns {
            self.ends.truncate(count);
            self.fit(record.offset, columns, 0)?;
        }
        Ok(0)
    }

    /// Returns the fields that [`Self::find_fields`] has found in a record.
    #[inline]
    fn found<'r>(&'r self, columns: usize, record: Record<'r>, gap: usize) -> CsvFields<'r> {
        CsvFields {
            text: match gap {
                0 => self.text.as_slice(),
                _ => record.bytes,
            },
            // The buffer may be longer.
            ends: &self.ends[..columns],
            gap,
        }
    }

    /// Adds or removes empty fields at the end until there is one for each column.
    #[cold]
    fn fit(&mut self, offset: u64, columns: usize, gap: usize) -> Result<(), ProgramError> {
        let fields = self.ends.len();
        let last = self.ends.last().copied().unwrap_or_default();
        if fields < columns {
            self.ends.resize(columns, last);
            self.short.add(offset);
            return Ok(());
        }
        let end = columns.checked_sub(1).map_or(0, |column| self.ends[column]);
        if last != end + gap * (fields - columns) {
            return Err(ragged(offset, fields, columns));
        }
        self.ends.truncate(columns);
        Ok(())
    }

    /// Counts the record if it is not UTF-8.
    #[cold]
    fn look_for_foreign(&self, record: Record<'_>) {
        if str::from_utf8(record.bytes).is_err() {
            self.foreign.add(record.offset);
        }
    }

    /// Does the same for every line of a block.
    #[cold]
    fn look_for_foreign_lines(&self, block: &Block<'_>) {
        if str::from_utf8(block.bytes).is_ok() {
            return;
        }
        let mut offset = block.offset;
        for line in block.bytes.split_inclusive(|byte| *byte == b'\n') {
            self.look_for_foreign(Record {
                bytes: line,
                offset,
            });
            offset += line.len() as u64;
        }
    }

    /// Calls `row` with each record of a block and its fields, in order, and returns the number of
    /// records. The fields have to match the columns. The result is the same as that of reading the
    /// records one by one, but the ends of records and of fields are found in one pass.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`Self::read`] and those of `row`.
    #[inline]
    pub fn each(
        &mut self,
        block: &Block<'_>,
        columns: usize,
        mut row: impl FnMut(Record<'_>, CsvFields<'_>) -> Result<(), ProgramError>,
    ) -> Result<u64, ProgramError> {
        let text = block.bytes;
        if !text.is_ascii() {
            self.look_for_foreign_lines(block);
        }
        let wanted = self.wanted.as_deref();
        self.few = wanted.and_then(|wanted| FewCommas::of(wanted, columns));
        // `start` is where the record begins, `base` is where to search next.
        let (mut start, mut base, mut rows) = (0, 0, 0);
        self.begin_record();
        while base < text.len() {
            let window = window_at(text, base);
            if window.equal(b'"') != 0 {
                // Records with quotes are read one by one, with the scanner that knows quotes.
                let Some(slice) = CsvSlice::first(&text[start..]) else {
                    return Ok(rows);
                };
                let record = Record {
                    bytes: &text[start + slice.start..start + slice.end],
                    offset: block.offset + (start + slice.start) as u64,
                };
                let gap = self.find_fields(record, columns)?;
                let fields = self.found(columns, record, gap);
                row(record, fields).map_err(|error| error.or_at(record.offset))?;
                rows += 1;
                start += slice.next;
                base = start;
                self.begin_record();
                continue;
            }
            let mut commas = window.equal(b',');
            let mut line_ends = window.equal(b'\n') | window.equal(b'\r');
            while line_ends != 0 {
                let before = (line_ends & line_ends.wrapping_neg()) - 1;
                self.take_commas(commas & before, base, start);
                commas &= !before;
                let end = base + line_ends.trailing_zeros() as usize;
                line_ends &= line_ends - 1;
                // There is no record between the ends of two lines if nothing is between them.
                if start < end {
                    rows += self.give(block, start..end, columns, &mut row)?;
                }
                start = end + 1;
            }
            self.take_commas(commas, base, start);
            base += WINDOW_BYTES;
        }
        if start < text.len() {
            rows += self.give(block, start..text.len(), columns, &mut row)?;
        }
        Ok(rows)
    }

    #[inline]
    fn begin_record(&mut self) {
        self.commas = 0;
        // If few ends are needed, they are written over those of the record before.
        if self.few.is_none() {
            self.ends.clear();
        }
    }

    /// Adds commas of the current record, which begins at `start`.
    #[inline]
    fn take_commas(&mut self, commas: u64, base: usize, start: usize) {
        match self.few {
            Some(_) => self.commas += commas.count_ones() as usize,
            None => push_places(&mut self.ends, commas, base, start),
        }
    }

    /// Passes a record without quotes to `row`; its commas are already taken. Returns how many
    /// records that were: 1, or 0 for a blank line.
    #[inline]
    fn give(
        &mut self,
        block: &Block<'_>,
        range: Range<usize>,
        columns: usize,
        row: &mut impl FnMut(Record<'_>, CsvFields<'_>) -> Result<(), ProgramError>,
    ) -> Result<u64, ProgramError> {
        let record = Record {
            offset: block.offset + range.start as u64,
            bytes: &block.bytes[range.clone()],
        };
        if may_be_blank(record.bytes[0]) && behind_blank_lines(record.bytes).is_none() {
            self.begin_record();
            return Ok(0);
        }
        let is_usual = self.commas + 1 == columns;
        match self.few.filter(|_| is_usual) {
            Some(few) => {
                if self.ends.len() != columns {
                    self.ends.resize(columns, 0);
                }
                few.find(block.bytes, range, &mut self.ends);
            }
            None => self.find_all(record, columns)?,
        }
        let fields = CsvFields {
            text: record.bytes,
            ends: &self.ends,
            gap: 1,
        };
        row(record, fields).map_err(|error| error.or_at(record.offset))?;
        self.begin_record();
        Ok(1)
    }

    /// Completes the ends of all fields.
    #[inline]
    fn find_all(&mut self, record: Record<'_>, columns: usize) -> Result<(), ProgramError> {
        if self.few.is_some() {
            self.ends.clear();
            self.ends.extend(memchr_iter(b',', record.bytes));
        }
        self.ends.push(record.bytes.len());
        if self.ends.len() != columns {
            self.fit(record.offset, columns, 1)?;
        }
        Ok(())
    }

    /// Unquotes the fields into the buffers. Returns their number, or `None` if a quote is open.
    pub(super) fn unquote(&mut self, bytes: &[u8]) -> Option<usize> {
        self.text.resize(self.text.len().max(bytes.len() + 1), 0);
        self.ends.resize(self.ends.len().max(16), 0);
        let (mut written, mut count) = (0, 0);
        for mut piece in [bytes, b"\n"] {
            loop {
                let (result, read, wrote, ended) = self.reader.read_record(
                    piece,
                    &mut self.text[written..],
                    &mut self.ends[count..],
                );
                piece = &piece[read..];
                written += wrote;
                count += ended;
                match result {
                    ReadRecordResult::InputEmpty => break,
                    ReadRecordResult::Record => return Some(count),
                    ReadRecordResult::OutputEndsFull => {
                        self.ends.resize(self.ends.len() * 2, 0);
                    }
                    ReadRecordResult::OutputFull => self.text.resize(self.text.len() * 2, 0),
                    ReadRecordResult::End => return None,
                }
            }
        }
        *self = Self::default();
        None
    }
}

/// Adds the position of each set bit, relative to the start of the record.
#[inline]
fn push_places(places: &mut Vec<usize>, mut bits: u64, base: usize, start: usize) {
    while bits != 0 {
        places.push(base + bits.trailing_zeros() as usize - start);
        bits &= bits - 1;
    }
}

/// The fields of one record.
#[derive(Debug, Clone, Copy)]
pub struct CsvFields<'r> {
    text: &'r [u8],
    ends: &'r [usize],
    /// Bytes between two fields.
    gap: usize,
}

impl<'r> CsvFields<'r> {
    /// Returns the number of fields.
    #[must_use]
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    /// Returns true if there are no fields. A record has at least one, but a program may see none
    /// of a row's columns.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// Returns a field by its index, without quotes. After the last field it returns an empty one.
    #[inline]
    #[must_use]
    pub fn get(&self, index: usize) -> &'r [u8] {
        let start = match index.checked_sub(1) {
            Some(before) => self.ends.get(before).map_or(0, |end| end + self.gap),
            None => 0,
        };
        self.ends
            .get(index)
            .and_then(|end| self.text.get(start..*end))
            .unwrap_or_default()
    }

    /// Returns all fields in order.
    pub fn iter(&self) -> impl Iterator<Item = &'r [u8]> {
        let fields = *self;
        (0..fields.len()).map(move |index| fields.get(index))
    }
}

/// A row that is put together from its fields, and was never CSV.
#[derive(Debug, Clone, Default)]
pub struct RowBuffer {
    text: Vec<u8>,
    ends: Vec<usize>,
}

impl RowBuffer {
    /// Removes all fields.
    pub fn clear(&mut self) {
        self.text.clear();
        self.ends.clear();
    }

    /// Adds a field.
    #[inline]
    pub fn push(&mut self, field: &[u8]) {
        self.text.extend_from_slice(field);
        self.ends.push(self.text.len());
    }

    /// Returns the fields.
    #[inline]
    #[must_use]
    pub fn fields(&self) -> CsvFields<'_> {
        CsvFields {
            text: &self.text,
            ends: &self.ends,
            gap: 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_has_the_fields_that_were_put_into_it() {
        let mut row = RowBuffer::default();
        for texts in [&["a,\"b\"", "", "\n"][..], &["", "c"], &[]] {
            row.clear();
            texts.iter().for_each(|text| row.push(text.as_bytes()));
            let found: Vec<&[u8]> = row.fields().iter().collect();
            let expected: Vec<&[u8]> = texts.iter().map(|text| text.as_bytes()).collect();
            assert_eq!(found, expected);
            assert_eq!(row.fields().get(texts.len()), b"");
        }
    }
}
