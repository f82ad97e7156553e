//! Reads the blocks of whole records that belong to a split.
//!
//! The rule for lines: a split begins after the first line end in it, except at the start of the
//! file. It ends with the first line end at or after its end. Both limits are found by the same
//! search, and the end of one split is the beginning of the next. So every line belongs to exactly
//! one split, whatever the length of the splits. A split that lies entirely within one line is
//! empty.

use std::ops::Range;

use memchr::{memchr, memrchr};
use vivat_mapreduce::{Block, CsvScanner, Framing};
use vivat_shared::attempt::SplitRange;
use vivat_shared::job::InputFormat;
use vivat_shared::limits::{RECORD_BYTES_MAX, may_unpack};

use super::{Input, PlannedDialect};
use crate::error::{EngineError, InputProblem};

/// Maximum bytes of whole CSV records that are returned at a time.
const CSV_BLOCK_BYTES: usize = 64 * 1024;
/// Longest CSV record. An unmatched quote turns the rest of the file into one record, and this
/// limit catches that before memory runs out.
pub(super) const CSV_RECORD_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Size of one read, and of the buffer unless a record is longer. The buffer must fit into a fast
/// CPU cache together with the program's own data.
const READ_BYTES: usize = 256 * 1024;
/// Bytes to read after a split's end, to find the end of its last line.
pub const OVERSHOOT_BYTES: u64 = 16 * 1024;

impl<'t> Input<'t> {
    /// Returns the blocks of a split. `header_bytes` is the length of a CSV file's header, else 0.
    pub fn blocks(
        &mut self,
        range: SplitRange,
        format: InputFormat,
        header_bytes: u64,
    ) -> Result<Blocks<'_, 't>, EngineError> {
        // If the reader holds only this split, its offsets start at 0.
        let offset = if self.is_split { 0 } else { range.offset };
        // Of CSV, only the first split has the header.
        let header_bytes = if self.first_offset > 0 {
            0
        } else {
            header_bytes
        };
        self.blocks_at(SplitRange { offset, ..range }, format, header_bytes)
    }

    fn blocks_at(
        &mut self,
        range: SplitRange,
        format: InputFormat,
        header_bytes: u64,
    ) -> Result<Blocks<'_, 't>, EngineError> {
        let bytes = self.reader.length();
        // An input of unknown length has only one split, which is read to its end.
        let end = match bytes {
            Some(bytes) => range.offset.saturating_add(range.bytes).min(bytes),
            None => u64::MAX,
        };
        let (framing, offset, end) = match format {
            InputFormat::Text => (Framing::Lines, range.offset.min(end), end),
            InputFormat::WholeFile => {
                let end = if range.offset == 0 {
                    bytes.unwrap_or(u64::MAX)
                } else {
                    range.offset
                };
                (Framing::Whole, range.offset, end)
            }
            InputFormat::Fixed(record) => {
                let unit = u64::from(record.max(1));
                let whole = |at: u64| at.div_ceil(unit).saturating_mul(unit);
                let (offset, end) = (whole(range.offset), whole(end));
                let end = end.min(bytes.unwrap_or(u64::MAX));
                (Framing::Fixed(record.max(1)), offset, end)
            }
            // Bytes before the first record are read again and skipped.
            InputFormat::Csv if range.offset < header_bytes => {
                let has_none = end < header_bytes || bytes == Some(header_bytes);
                (Framing::Csv, 0, if has_none { 0 } else { end })
            }
            InputFormat::Csv => (Framing::Csv, range.offset.min(end), end),
        };
        let begins_in_header = framing == Framing::Csv && range.offset < header_bytes;
        let of_another_split = range.offset > 0 && (framing == Framing::Whole || bytes.is_none());
        let done = offset > end || (offset == end && framing != Framing::Whole) || of_another_split;
        if let (Some(bytes), false) = (bytes, done) {
            let behind = if matches!(framing, Framing::Lines | Framing::Csv) {
                OVERSHOOT_BYTES
            } else {
                0
            };
            self.reader
                .expect(offset..end.saturating_add(behind).min(bytes));
        }
        let mark = self.mark;
        Ok(Blocks {
            input: self,
            bytes,
            framing,
            offset: range.offset,
            end,
            read_at: offset,
            buffer: Vec::new(),
            start: 0,
            filled: 0,
            searched: 0,
            skipping: match framing {
                Framing::Lines => range.offset > 0,
                Framing::Csv => !begins_in_header && range.offset > 0,
                Framing::Fixed(_) | Framing::Whole => false,
            },
            lead: match begins_in_header {
                true => usize::try_from(header_bytes).unwrap_or(usize::MAX),
                false if range.offset == 0 => mark,
                false => 0,
            },
            scanner: CsvScanner::default(),
            done,
        })
    }
}

/// The blocks of one split, in order.
#[derive(Debug)]
pub(crate) struct Blocks<'i, 't> {
    input: &'i mut Input<'t>,
    /// Length of the file, if it is known in advance.
    bytes: Option<u64>,
    framing: Framing,
    /// First byte of the split.
    offset: u64,
    /// First byte after the split.
    end: u64,
    /// Where the next read begins: `buffer[..filled]` ends there.
    read_at: u64,
    buffer: Vec<u8>,
    /// Bytes before this were already returned.
    start: usize,
    filled: usize,
    /// There is no line end between `start` and this.
    searched: usize,
    /// The first line end must still be found.
    skipping: bool,
    /// Bytes of a byte order mark or a header that must still be skipped.
    lead: usize,
    /// For CSV: the scanner's state after the bytes before `searched`.
    scanner: CsvScanner,
    done: bool,
}

impl Blocks<'_, '_> {
    /// Returns the next block of whole records, or `None` after the last one.
    pub fn next(&mut self) -> Result<Option<Block<'_>>, EngineError> {
        loop {
            if self.lead > 0 && !self.done {
                self.pass_lead()?;
            }
            if self.skipping && !self.done {
                self.skip()?;
            }
            if self.done {
                return Ok(None);
            }
            if let Some(taken) = self.whole_records() {
                return Ok(Some(self.hand_out(taken)));
            }
            let at_end = self.fill()? == 0;
            if at_end {
                self.done = true;
                return self.last();
            }
        }
    }

    /// Returns how many bytes of whole records are in the buffer, if any.
    fn whole_records(&mut self) -> Option<usize> {
        let ready = &self.buffer[self.start..self.filled];
        match self.framing {
            Framing::Whole => None,
            Framing::Fixed(bytes) => {
                let whole = ready.len() - ready.len() % bytes as usize;
                (whole > 0).then_some(whole)
            }
            Framing::Lines => self.whole_lines(),
            Framing::Csv => self.whole_csv(),
        }
    }

    /// Like `whole_lines`, but a line end within quotes does not end a record. Returns at most as
    /// much as a mapper takes at once, so that the block need not be cut again.
    fn whole_csv(&mut self) -> Option<usize> {
        let base = self.read_at - self.filled as u64;
        let end_in_buffer = usize::try_from(self.end - base.min(self.end)).unwrap_or(usize::MAX);
        // A split that is read in place ends with a line, so quotes do not matter here.
        let last = self.buffer.get(end_in_buffer.max(self.start)..self.filled);
        let last = last.and_then(|behind| memchr(b'\n', behind));
        let stop = last.map(|found| end_in_buffer.max(self.start) + found + 1);
        let limit = stop.unwrap_or(self.filled);
        while self.searched < limit {
            let from = self.searched;
            self.searched = limit.min(from + CSV_BLOCK_BYTES);
            if let Some(end) = self.scanner.last_end(&self.buffer[from..self.searched]) {
                self.done = stop == Some(from + end);
                return Some(from + end - self.start);
            }
        }
        // The user declared that no field contains a line end, but this one does. The block is cut
        // within quotes, and the parser of the record will report that.
        self.done = stop.is_some();
        stop.map(|stop| stop - self.start)
    }

    fn whole_lines(&mut self) -> Option<usize> {
        let base = self.read_at - self.filled as u64;
        // Offset in the buffer of the split's end. The first line end at or after it ends our last
        // line, and with it the split.
        let end_in_buffer = usize::try_from(self.end - base.min(self.end)).unwrap_or(usize::MAX);
        if end_in_buffer < self.filled {
            let from = end_in_buffer.max(self.searched);
            if let Some(found) = memchr(b'\n', &self.buffer[from..self.filled]) {
                self.done = true;
                return Some(from + found + 1 - self.start);
            }
        }
        let found = memrchr(b'\n', &self.buffer[self.searched..self.filled]);
        let found = found.map(|found| self.searched + found + 1 - self.start);
        self.searched = self.filled;
        found
    }

    fn hand_out(&mut self, taken: usize) -> Block<'_> {
        let start = self.start;
        self.start += taken;
        if let Some(report_lines) = &mut self.input.report_lines {
            report_lines.see(&self.buffer[start..self.start]);
        }
        self.block(start..self.start)
    }

    fn block(&self, bytes: Range<usize>) -> Block<'_> {
        Block {
            offset: self.input.first_offset + self.read_at - (self.filled - bytes.start) as u64,
            bytes: &self.buffer[bytes],
            framing: self.framing,
        }
    }

    /// Returns what is left at the end of the file: a line without a line end, or a whole file.
    /// Returns an error for an incomplete fixed record.
    fn last(&mut self) -> Result<Option<Block<'_>>, EngineError> {
        let left = self.filled - self.start;
        let rest = self.block(self.start..self.filled);
        if let Some(last_row) = &self.input.last_row
            && last_row.is_cut_off(self.input.planned, &rest)?
        {
            self.input.half_row = Some(rest.offset);
            return Ok(None);
        }
        match self.framing {
            Framing::Whole => Ok(Some(self.hand_out(left))),
            Framing::Lines | Framing::Csv | Framing::Fixed(_) if left == 0 => Ok(None),
            Framing::Lines | Framing::Csv => Ok(Some(self.hand_out(left))),
            Framing::Fixed(wanted) => Err(self.input.problem(InputProblem::RecordCutShort {
                offset: self.read_at - left as u64,
                bytes: left as u64,
                wanted,
            })),
        }
    }

    /// Skips a byte order mark or the header.
    fn pass_lead(&mut self) -> Result<(), EngineError> {
        while self.filled < self.lead {
            if self.fill()? == 0 {
                self.done = true;
                return Ok(());
            }
        }
        self.start = self.lead;
        self.searched = self.lead;
        self.lead = 0;
        Ok(())
    }

    /// Skips the line that began before the split. Reads only to the split's end: a line that
    /// begins after it belongs to the next split.
    fn skip(&mut self) -> Result<(), EngineError> {
        loop {
            let base = self.read_at - self.filled as u64;
            let within = usize::try_from(self.end - base).unwrap_or(usize::MAX);
            let limit = within.min(self.filled);
            if let Some(found) = memchr(b'\n', &self.buffer[self.start..limit]) {
                self.start += found + 1;
                self.searched = self.start;
                self.skipping = false;
                return Ok(());
            }
            self.start = limit;
            self.searched = limit;
            if within <= self.filled || self.fill()? == 0 {
                self.done = true;
                return Ok(());
            }
        }
    }

    /// Reads more data into the buffer. Returns 0 at the end of what this split needs.
    fn fill(&mut self) -> Result<usize, EngineError> {
        let limit = match self.framing {
            Framing::Lines | Framing::Csv => self.bytes.unwrap_or(u64::MAX),
            Framing::Fixed(_) | Framing::Whole => self.end,
        };
        let left = limit.saturating_sub(self.read_at);
        if left == 0 {
            return Ok(0);
        }
        self.make_room()?;
        let useful = self.end.saturating_sub(self.read_at);
        let useful = useful.saturating_add(OVERSHOOT_BYTES);
        let room = (self.buffer.len() - self.filled) as u64;
        let wanted = usize::try_from(left.min(useful).min(room)).unwrap_or(usize::MAX);
        let target = &mut self.buffer[self.filled..self.filled + wanted];
        let read = self.input.reader.read_at(target, self.read_at);
        let got = read.map_err(|error| self.input.error(error))?;
        if let (0, Some(planned)) = (got, self.bytes) {
            return Err(self.input.problem(InputProblem::SizeChanged {
                planned,
                found: self.read_at,
            }));
        }
        self.filled += got;
        self.read_at += got as u64;
        Ok(got)
    }

    /// Moves the unreturned bytes to the front of the buffer, and enlarges the buffer if they take
    /// more than half of it.
    fn make_room(&mut self) -> Result<(), EngineError> {
        let left = self.filled - self.start;
        if self.start > 0 {
            self.buffer.copy_within(self.start..self.filled, 0);
            // Fixed records and whole files do not use `searched`, so it may be less than `start`.
            self.searched = self.searched.saturating_sub(self.start);
            self.filled = left;
            self.start = 0;
        }
        let bytes_max = match self.framing {
            Framing::Csv => CSV_RECORD_BYTES_MAX,
            Framing::Lines | Framing::Fixed(_) | Framing::Whole => RECORD_BYTES_MAX,
        };
        if left > bytes_max {
            let is_rewritten = PlannedDialect::from_file(self.input.planned).is_some();
            let before = if is_rewritten {
                0
            } else {
                self.input.first_offset
            };
            return Err(self.input.problem(InputProblem::RecordTooLong {
                offset: before + self.read_at - left as u64,
                bytes_max,
            }));
        }
        if let Some(packed) = self.input.reader.packed()
            && !may_unpack(packed, left as u64)
        {
            return Err(self.input.problem(InputProblem::RecordUnpacked {
                offset: self.read_at - left as u64,
                packed,
            }));
        }
        if self.buffer.is_empty() {
            // For a small split, zeroing a large buffer would cost more than it saves.
            let needed = self.end.saturating_sub(self.offset);
            let needed = needed.saturating_add(OVERSHOOT_BYTES);
            let needed = usize::try_from(needed).unwrap_or(usize::MAX);
            // Without optimization, `resize` would write the zeros one by one.
            self.buffer = vec![0; needed.min(READ_BYTES)];
        } else if left * 2 > self.buffer.len() {
            // One byte above the limit is enough to notice a record that is too long.
            let bytes = (self.buffer.len() * 2).min(bytes_max + 1);
            self.buffer.resize(bytes, 0);
        }
        Ok(())
    }
}
