//! Reads the records of one split, and checks the guess of the next split at their end.

use std::ops::Range;

use super::CsvStarts;
use super::confirmed::Confirmed;
use super::scanner::{Scanner, bytes_in};
use super::search::Search;
use crate::error::InputProblem;
use crate::input::blocks::CSV_RECORD_BYTES_MAX;
use crate::input::reader::read_planned;
use crate::input::{InputError, InputReader};

/// The length of a record is checked after each read, so reads must be short beside its limit.
const PIECE_BYTES_MAX: usize = 256 << 10;

/// The bytes between two boundaries. They must be read in order.
#[derive(Debug)]
pub(super) struct SplitRecords {
    reader: Box<dyn InputReader>,
    file_bytes: u64,
    start: u64,
    /// The offset at which the plan ends the split.
    cut: u64,
    /// What a guess takes for the boundary of `cut`.
    likely_end: u64,
    end: End,
    starts: CsvStarts,
    confirmed: Confirmed,
}

#[derive(Debug)]
enum End {
    Known(u64),
    /// The scanner follows the records until it meets the boundary.
    Sought(Scanner),
}

impl SplitRecords {
    pub fn new(mut search: Search<'_>, range: &Range<u64>) -> Result<Self, InputError> {
        let (starts, first) = (search.division.starts, search.division.first);
        let start = match starts {
            CsvStarts::Guessed => search.guess(range.start)?.boundary,
            CsvStarts::Confirmed | CsvStarts::AtCuts => search.confirm(range.start)?,
        };
        let (cut, next) = (range.end.max(first), search.guess(range.end)?);

        // Later splits rely on this one to refuse a record that is too long.
        let is_near = next.boundary <= cut.saturating_add(PIECE_BYTES_MAX as u64);
        let end = if start > cut {
            End::Known(start)
        } else if next.is_proven && is_near {
            End::Known(next.boundary)
        } else {
            End::Sought(search.scanner(start.max(first)))
        };
        search.reader.expect(start..next.boundary.max(start));
        Ok(Self {
            reader: search.reader,
            file_bytes: search.file.bytes,
            start,
            cut,
            likely_end: next.boundary,
            end,
            starts,
            confirmed: search.confirmed,
        })
    }

    /// Returns its bytes in the file. Only the start is certain.
    pub fn likely_range(&self) -> Range<u64> {
        self.start..self.likely_end
    }

    /// Returns how many bytes of the piece at an offset belong to the split.
    fn own_bytes(&mut self, piece: &[u8], at: u64) -> Result<usize, InputError> {
        let End::Sought(scanner) = &mut self.end else {
            return Ok(piece.len());
        };
        let header_bytes = bytes_in(&(at..scanner.at), piece.len());
        let found = scanner.find_boundary(&piece[header_bytes..], self.cut);
        if scanner.record_bytes() > CSV_RECORD_BYTES_MAX as u64 {
            return Err(InputError::Problem(InputProblem::RecordTooLong {
                offset: scanner.record_start,
                bytes_max: CSV_RECORD_BYTES_MAX,
            }));
        }
        let Some(bytes) = found else {
            return Ok(piece.len());
        };
        if self.starts == CsvStarts::Confirmed {
            self.confirmed.add(scanner.record_start);
        }
        self.end = End::Known(scanner.at);
        Ok(header_bytes + bytes)
    }
}

impl InputReader for SplitRecords {
    fn length(&self) -> Option<u64> {
        None
    }

    fn check(&mut self) -> Result<(), InputError> {
        self.reader.check()
    }

    fn read_at(&mut self, buffer: &mut [u8], offset: u64) -> Result<usize, InputError> {
        let at = self.start + offset;
        let limit = match self.end {
            End::Known(end) => end,
            End::Sought(_) if at < self.likely_end => self.likely_end,
            End::Sought(_) => self.file_bytes,
        };
        if at >= limit {
            if self.starts == CsvStarts::Guessed && limit != self.likely_end {
                let offset = self.cut;
                return Err(InputError::Problem(InputProblem::WrongGuess { offset }));
            }
            return Ok(0);
        }

        let wanted = bytes_in(&(at..limit), buffer.len().min(PIECE_BYTES_MAX));
        let got = read_planned(
            &mut *self.reader,
            self.file_bytes,
            &mut buffer[..wanted],
            at,
        )?;
        self.own_bytes(&buffer[..got], at)
    }
}
