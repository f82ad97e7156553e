//! The fields of records.

use csv_core::{ReadRecordResult, Reader};
use memchr::{memchr, memchr_iter};
use vivat_shared::passed_over::PassedOver;

use super::few::FewCommas;
use super::marks::{LineEnd, Marks, PIECE_BYTES_MAX};
use super::{behind_quote, ragged, unclosed};
use crate::context::MapContext;
use crate::counter::Tally;
use crate::csv_ends::{CsvSlice, behind_blank_lines, is_quoted_well, may_be_blank};
use crate::error::ProgramError;
use crate::record::{Block, Record};

/// Splits records into fields, one record at a time.
pub struct CsvRow {
    /// Only records with quotes need it, and making it takes longer than reading a small file.
    reader: Option<Reader>,
    text: Vec<u8>,
    ends: Vec<usize>,
    /// Records with fewer fields than columns.
    short: Tally,
    short_rows: u64,
    /// Records that are not UTF-8.
    foreign: Tally,
    /// The columns whose fields are read, sorted, if the others need not be found.
    wanted: Option<Vec<usize>>,
    /// The commas that are needed for them, and the number of columns that this was computed for.
    few: (Option<FewCommas>, usize),
    marks: Marks,
}

impl std::fmt::Debug for CsvRow {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CsvRow").finish_non_exhaustive()
    }
}

impl Default for CsvRow {
    /// Makes a row that does not report what it corrects. Maps use [`CsvRow::of`].
    fn default() -> Self {
        Self {
            reader: None,
            text: Vec::new(),
            ends: Vec::new(),
            short: Tally::default(),
            short_rows: 0,
            foreign: Tally::default(),
            wanted: None,
            few: (None, 0),
            marks: Marks::default(),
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
            few: (None, 0),
            ..self
        }
    }

    /// Returns how many records of [`Self::read`] had fewer fields than columns.
    #[must_use]
    pub fn short_rows(&self) -> u64 {
        self.short_rows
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
            self.short_rows += 1;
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
        if simdutf8::basic::from_utf8(text).is_err() {
            self.look_for_foreign_lines(block);
        }
        if let Some(wanted) = self.wanted.as_deref().filter(|_| self.few.1 != columns) {
            self.few = (FewCommas::new(wanted, columns), columns);
        }
        // `start` is where the next record begins.
        let (mut start, mut rows) = (0, 0);
        while start < text.len() {
            let base = start;
            let piece = &text[base..text.len().min(base + PIECE_BYTES_MAX)];
            self.marks.find(piece, base + piece.len() == text.len());
            if self.marks.line_ends.is_empty() {
                rows += self.parse(block, &mut start, columns, &mut row)?;
            }
            let mut before = LineEnd::default();
            for index in 0..self.marks.line_ends.len() {
                let line = self.marks.line_ends[index];
                let (commas, quotes) = (line.commas - before.commas, line.quotes - before.quotes);
                before = line;
                let end = base + line.at;
                if end < start {
                    // This line end belongs to a record that was parsed.
                    continue;
                }
                if quotes > 0 {
                    rows += self.parse(block, &mut start, columns, &mut row)?;
                    continue;
                }
                let record = Record {
                    bytes: &text[start..end],
                    offset: block.offset + start as u64,
                };
                let in_piece = start - base;
                start = end + 1;
                if !is_blank(record.bytes) {
                    self.split(record, in_piece, commas as usize, columns)?;
                    let fields = self.found(columns, record, 1);
                    row(record, fields).map_err(|error| error.or_at(record.offset))?;
                    rows += 1;
                }
            }
        }
        Ok(rows)
    }

    /// Passes the record at `start` to `row`, and moves `start` past it. This is the slow path, for
    /// records with quotes and for very long ones. Returns 1, or 0 if only blank lines are left.
    fn parse(
        &mut self,
        block: &Block<'_>,
        start: &mut usize,
        columns: usize,
        row: &mut impl FnMut(Record<'_>, CsvFields<'_>) -> Result<(), ProgramError>,
    ) -> Result<u64, ProgramError> {
        let rest = &block.bytes[*start..];
        let Some(slice) = CsvSlice::first(rest) else {
            *start = block.bytes.len();
            return Ok(0);
        };
        let record = Record {
            bytes: &rest[slice.start..slice.end],
            offset: block.offset + (*start + slice.start) as u64,
        };
        *start += slice.next;
        let gap = self.find_fields(record, columns)?;
        let fields = self.found(columns, record, gap);
        row(record, fields).map_err(|error| error.or_at(record.offset))?;
        Ok(1)
    }

    /// Finds the ends of the fields of a record without quotes. It begins at `start` in the piece
    /// that was marked, and has this many commas.
    #[inline]
    fn split(
        &mut self,
        record: Record<'_>,
        start: usize,
        commas: usize,
        columns: usize,
    ) -> Result<(), ProgramError> {
        let (marks, ends) = (&self.marks, &mut self.ends);
        // Ends that are not needed keep their values from an earlier record.
        ends.resize(commas + 1, 0);
        ends[commas] = record.bytes.len();
        match self.few.0.filter(|_| commas + 1 == columns) {
            Some(FewCommas { front, back }) => {
                marks.first_commas(start, &mut ends[..front]);
                let end = start + record.bytes.len();
                marks.last_commas(start, end, &mut ends[commas - back..commas]);
            }
            None => marks.first_commas(start, &mut ends[..commas]),
        }
        if commas + 1 != columns {
            self.fit(record.offset, columns, 1)?;
        }
        Ok(())
    }

    /// Unquotes the fields into the buffers. Returns their number, or `None` if a quote is open.
    pub(super) fn unquote(&mut self, bytes: &[u8]) -> Option<usize> {
        self.text.resize(self.text.len().max(bytes.len() + 1), 0);
        self.ends.resize(self.ends.len().max(16), 0);
        let reader = self.reader.get_or_insert_with(new_reader);
        let (mut written, mut count) = (0, 0);
        for mut piece in [bytes, b"\n"] {
            loop {
                let (result, read, wrote, ended) =
                    reader.read_record(piece, &mut self.text[written..], &mut self.ends[count..]);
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
        self.reader = None;
        None
    }
}

#[cold]
fn new_reader() -> Reader {
    let mut reader = Reader::new();
    // A new reader drops a byte order mark at the beginning of its input. Records are not the
    // beginning of a file, so it reads an empty line first.
    let _ = reader.read_record(b"\n", &mut [], &mut [0]);
    reader
}

/// Returns true if a line has nothing but commas and whitespace.
#[inline]
fn is_blank(line: &[u8]) -> bool {
    let first = line.first();
    first.is_none_or(|first| may_be_blank(*first) && behind_blank_lines(line).is_none())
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
    use crate::record::Framing;

    /// The offset of a record, and its first and last field.
    type Ends = (u64, [Vec<u8>; 2]);

    fn ends(record: Record<'_>, fields: CsvFields<'_>) -> Ends {
        (record.offset, [0, 7].map(|at| fields.get(at).to_vec()))
    }

    #[test]
    fn block_has_the_records_that_are_read_one_by_one_wherever_a_piece_ends() {
        let long = "x".repeat(PIECE_BYTES_MAX + 70);
        let lines = format!(
            "a,b,c,d,e,f,g,h\r\n\"q\n,\"\"r\",2,3,4,5,6,7,8\r\n\n, ,\nshort,row\r\
             1,2,3,4,5,6,7,8,,\n{long},2,3,4,5,6,7,\"\n\"\n1,2,3,4,5,6,7,{long}\n,,,,,,,z"
        );
        for padding in (0..3).chain(PIECE_BYTES_MAX - 90..PIECE_BYTES_MAX + 2) {
            for end in ["", "\n", "\n \n"] {
                let text = format!("{}\n{lines}{end}", "p".repeat(padding));
                let block = Block {
                    bytes: text.as_bytes(),
                    offset: 1_000,
                    framing: Framing::Csv,
                };
                let mut single = CsvRow::default();
                let read = |record| ends(record, single.read(record, 8).unwrap());
                let expected: Vec<Ends> = block.records().map(read).collect();
                assert_eq!(expected.len(), 7 + usize::from(padding > 0));
                for mut row in [CsvRow::default(), CsvRow::default().reading_only([0, 7])] {
                    let mut found = Vec::new();
                    let rows = row.each(&block, 8, |record, fields| {
                        found.push(ends(record, fields));
                        Ok(())
                    });
                    assert_eq!(rows.unwrap(), expected.len() as u64);
                    assert!(found == expected, "{padding} {end:?}");
                }
            }
        }
    }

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
