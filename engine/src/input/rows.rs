//! Code for all tables that are not CSV: reads their lines, and writes the CSV rows that they
//! become.

use std::io::{self, BufRead, BufReader};

use memchr::{memchr, memchr3};
use vivat_mapreduce::BYTE_ORDER_MARK;

use super::layer::Below;

/// How much is read at a time.
const READ_BYTES: usize = 64 * 1024;
/// Rows are passed on once they have this many bytes in total.
pub(super) const PIECE_BYTES: usize = 32 * 1024;

/// Reads lines, one after another.
pub(super) struct Lines {
    source: BufReader<Below>,
    /// The length of the line if it lies entirely in the buffer of `source`. Otherwise 0, and the
    /// line is in `line`.
    buffered: usize,
    line: Vec<u8>,
    number: u64,
    offset: u64,
}

impl Lines {
    pub fn new(below: Below) -> Self {
        Self {
            source: BufReader::with_capacity(READ_BYTES, below),
            buffered: 0,
            line: Vec::new(),
            number: 0,
            offset: 0,
        }
    }

    /// Reads the next line, which keeps its line end. Returns false at the end of the text.
    pub fn advance(&mut self) -> io::Result<bool> {
        self.offset += self.whole_line().len() as u64;
        self.source.consume(self.buffered);
        self.buffered = 0;
        self.line.clear();
        self.number += 1;
        if let Some(end) = memchr(b'\n', self.source.buffer()) {
            self.buffered = end + 1;
            return Ok(true);
        }
        let got = self.source.read_until(b'\n', &mut self.line)?;
        Ok(got > 0)
    }

    fn whole_line(&self) -> &[u8] {
        match self.buffered {
            0 => &self.line,
            bytes => &self.source.buffer()[..bytes],
        }
    }

    /// Returns the line, without a byte order mark.
    pub fn line(&self) -> &[u8] {
        let line = self.whole_line();
        let is_first = self.number == 1;
        let unmarked = line.strip_prefix(BYTE_ORDER_MARK).filter(|_| is_first);
        unmarked.unwrap_or(line)
    }

    /// Returns the line's number, from 1.
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Returns where the line begins.
    pub fn offset(&self) -> u64 {
        self.offset
    }
}

/// Returns the CSV header with these column names, without a line end.
pub(super) fn header<'n>(columns: impl Iterator<Item = &'n str>) -> Vec<u8> {
    let mut line = Vec::new();
    write_row(columns.map(str::as_bytes), &mut line);
    line
}

/// Writes fields as a CSV row, without a line end.
pub(super) fn write_row<'r>(cells: impl Iterator<Item = &'r [u8]>, out: &mut Vec<u8>) {
    let start = out.len();
    for (place, cell) in cells.enumerate() {
        if place > 0 {
            out.push(b',');
        }
        write_cell(cell, out);
    }
    end_row(start, out);
}

/// Ends a row that begins at `start`. If all its fields are empty, the first one gets quotes,
/// because a line without content is not a record.
pub(super) fn end_row(start: usize, out: &mut Vec<u8>) {
    if out[start..].iter().all(|byte| *byte == b',') {
        out.splice(start..start, *b"\"\"");
    }
}

/// Writes a field, in quotes if it needs them.
pub(super) fn write_cell(cell: &[u8], out: &mut Vec<u8>) {
    // Most columns of a wide table are not needed, and empty.
    if cell.is_empty() {
        return;
    }
    let is_plain = memchr3(b',', b'"', b'\n', cell).is_none()
        && !cell.contains(&b'\r')
        // A line of only whitespace is not a record either.
        && !cell.first().is_some_and(u8::is_ascii_whitespace);
    if is_plain {
        out.extend_from_slice(cell);
        return;
    }
    out.push(b'"');
    write_quoted(cell, out);
    out.push(b'"');
}

/// Writes text, with quotes doubled.
pub(crate) fn write_quoted(text: &[u8], out: &mut Vec<u8>) {
    for part in text.split_inclusive(|byte| *byte == b'"') {
        out.extend_from_slice(part);
        if part.ends_with(b"\"") {
            out.push(b'"');
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_is_a_record_whatever_is_in_its_fields() {
        for (cells, expected) in [
            (&["a", "b,c", "\"d\""][..], "a,\"b,c\",\"\"\"d\"\"\""),
            (&["", "", ""], "\"\",,"),
            (&["", "0"], ",0"),
            (&[" "], "\" \""),
            (&[""], "\"\""),
        ] {
            let mut row = Vec::new();
            write_row(cells.iter().map(|cell| cell.as_bytes()), &mut row);
            assert_eq!(String::from_utf8_lossy(&row), expected);
        }
    }
}
