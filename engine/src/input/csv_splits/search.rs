//! Finds the boundary of an offset from the bytes before it.
//!
//! Behind a line end, a record begins or a quoted field goes on. So two scanners start there, one
//! for each case. Once both end a record at the same place, it no longer matters which was right.

use std::ops::Range;

use memchr::memchr;
use vivat_shared::attempt::InputFile;

use super::confirmed::Confirmed;
use super::scanner::{Scanner, bytes_in, last_opening_quote};
use super::{CsvStarts, Division};
use crate::error::InputProblem;
use crate::input::blocks::CSV_RECORD_BYTES_MAX;
use crate::input::csv::READ_BYTES;
use crate::input::dialect::Dialect;
use crate::input::reader::read_planned;
use crate::input::{InputError, InputOpener, InputReader, PlannedDialect};

/// A guess reads so many bytes before its offset. Two tasks must make the same guess, so another
/// way to guess needs another name in [`CsvStarts`].
const GUESS_BYTES: u64 = 16 << 10;
/// The first read behind an offset. Most records end within it.
const AHEAD_BYTES: u64 = 4 << 10;
/// No search follows a record further. If it is real, the task that has its beginning fails.
const TOO_LONG_BYTES: u64 = CSV_RECORD_BYTES_MAX as u64 + (1 << 20);
/// How far a task goes back for a proof, try by try. Then it reads from the last known boundary.
const WINDOW_BYTES: [u64; 3] = [256 << 10, 4 << 20, TOO_LONG_BYTES + (1 << 20)];
/// A window is not worth a try if a known boundary is less than so many times as far away.
const WINDOW_GAIN_MIN: u64 = 2;
/// A longer range of an object is fetched in many pieces at once.
const ANNOUNCED_BYTES_MIN: u64 = 4 << 20;

/// What the bytes near an offset say.
#[derive(Debug, Clone, Copy)]
pub(super) struct Guess {
    pub boundary: u64,
    pub is_proven: bool,
}

/// Searches one file.
pub(super) struct Search<'t> {
    pub file: &'t InputFile,
    pub reader: Box<dyn InputReader>,
    pub division: Division,
    pub confirmed: Confirmed,
    opener: &'t dyn InputOpener,
    dialect: Option<Dialect>,
}

impl<'t> Search<'t> {
    pub fn new(
        file: &'t InputFile,
        opener: &'t dyn InputOpener,
        division: Division,
    ) -> Result<Self, InputError> {
        let mut reader = opener.open(file)?;
        reader.check()?;
        Ok(Self {
            file,
            reader,
            division,
            confirmed: Confirmed::for_file(file),
            opener,
            dialect: PlannedDialect::from_file(file).map(|planned| planned.dialect),
        })
    }

    /// Returns a scanner at the beginning of a record.
    pub fn scanner(&self, at: u64) -> Scanner {
        Scanner::new(self.dialect.as_ref(), at)
    }

    /// Returns the mean length of the records that begin in so many bytes behind the header.
    pub fn mean_record_bytes(&mut self, bytes: u64) -> Result<u64, InputError> {
        let first = self.division.first.min(self.file.bytes);
        let end = self.file.bytes.min(first + bytes);
        let (mut scanner, mut records) = (self.scanner(first), 1);
        self.read(first..end, |mut piece| {
            while let Some(record_bytes) = scanner.find_boundary(piece, first) {
                piece = &piece[record_bytes..];
                records += 1;
            }
        })?;
        Ok((end - first) / records)
    }

    /// Returns the likely boundary. It depends only on the file and the offset.
    pub fn guess(&mut self, offset: u64) -> Result<Guess, InputError> {
        let first = self.division.first;
        if offset == 0 || offset.max(first) >= self.file.bytes {
            let boundary = if offset == 0 { 0 } else { self.file.bytes };
            return Ok(Guess {
                boundary,
                is_proven: true,
            });
        }
        let offset = offset.max(first);
        let start = match self.division.starts {
            CsvStarts::AtCuts => offset,
            CsvStarts::Guessed | CsvStarts::Confirmed => {
                offset.saturating_sub(GUESS_BYTES).max(first)
            }
        };
        let mut window = Vec::new();
        self.read(start..offset, |piece| window.extend_from_slice(piece))?;

        let mut cases = if start == first || start == offset {
            Cases::One(self.scanner(start))
        } else {
            Cases::InLine(start)
        };
        cases.pass(self.dialect.as_ref(), &window);
        let (scanner, is_proven) = if let Cases::One(scanner) = cases {
            (scanner, true)
        } else {
            let outside = last_opening_quote(self.dialect.as_ref(), &window)
                .or_else(|| memchr(b'\n', &window))
                .unwrap_or(0);
            let mut scanner = self.scanner(start + outside as u64);
            scanner.pass(&window[outside..]);
            (scanner, false)
        };
        let boundary = self.end_of_record(scanner)?;
        Ok(Guess {
            boundary,
            is_proven,
        })
    }

    /// Returns the true boundary.
    pub fn confirm(&mut self, offset: u64) -> Result<u64, InputError> {
        let guess = self.guess(offset)?;
        self.correct(guess, offset)
    }

    /// Fails if the guess for an offset is wrong.
    pub fn check_guess(&mut self, offset: u64) -> Result<(), InputError> {
        let guess = self.guess(offset)?;
        if self.correct(guess, offset)? == guess.boundary {
            Ok(())
        } else {
            Err(InputError::Problem(InputProblem::WrongGuess { offset }))
        }
    }

    fn correct(&mut self, guess: Guess, offset: u64) -> Result<u64, InputError> {
        if guess.is_proven {
            return Ok(guess.boundary);
        }
        let scanner = self.true_scanner(offset)?;
        self.confirmed.add(scanner.record_start);
        self.end_of_record(scanner)
    }

    /// Returns a scanner in the true state at an offset behind the header.
    fn true_scanner(&mut self, offset: u64) -> Result<Scanner, InputError> {
        let known = self.confirmed.before(offset).unwrap_or(self.division.first);
        let dialect = self.dialect;
        for bytes in WINDOW_BYTES {
            if bytes * WINDOW_GAIN_MIN > offset - known {
                break;
            }
            let mut cases = Cases::InLine(offset - bytes);
            self.read(offset - bytes..offset, |piece| {
                cases.pass(dialect.as_ref(), piece)
            })?;
            if let Cases::One(scanner) = cases {
                return Ok(scanner);
            }
        }
        let mut scanner = self.scanner(known);
        self.read(known..offset, |piece| scanner.pass(piece))?;
        Ok(scanner)
    }

    /// Returns where the scanner's record ends, or the end of the file if it is too long.
    fn end_of_record(&mut self, mut scanner: Scanner) -> Result<u64, InputError> {
        let offset = scanner.at;
        let limit = self.file.bytes.min(offset + TOO_LONG_BYTES);
        let mut buffer = Vec::new();
        while scanner.at < limit {
            let bytes = (scanner.at - offset).clamp(AHEAD_BYTES, READ_BYTES as u64);
            let range = scanner.at..limit.min(scanner.at + bytes);
            self.reader.expect(range.clone());
            let piece = self.read_piece(range, &mut buffer)?;
            if scanner.find_boundary(piece, offset).is_some() {
                return Ok(scanner.at);
            }
        }
        Ok(self.file.bytes)
    }

    /// Passes on a range in pieces. The same request fetches the first bytes behind it.
    fn read(
        &mut self,
        mut range: Range<u64>,
        mut take: impl FnMut(&[u8]),
    ) -> Result<(), InputError> {
        let expected = range.start..self.file.bytes.min(range.end + AHEAD_BYTES);
        if range.end - range.start >= ANNOUNCED_BYTES_MIN {
            self.opener
                .announce(&mut std::iter::once((self.file, expected.clone())));
        }
        self.reader.expect(expected);
        let mut buffer = Vec::new();
        while !range.is_empty() {
            let piece = self.read_piece(range.clone(), &mut buffer)?;
            range.start += piece.len() as u64;
            take(piece);
        }
        Ok(())
    }

    /// Reads at least the first byte of a range.
    fn read_piece<'b>(
        &mut self,
        range: Range<u64>,
        buffer: &'b mut Vec<u8>,
    ) -> Result<&'b [u8], InputError> {
        buffer.resize(bytes_in(&range, READ_BYTES), 0);
        let got = read_planned(&mut *self.reader, self.file.bytes, buffer, range.start)?;
        Ok(&buffer[..got])
    }
}

/// The states that a text may be in, if it is read from somewhere in the middle.
enum Cases {
    /// There was no line end before this offset.
    InLine(u64),
    Two(Scanner, Scanner),
    One(Scanner),
}

impl Cases {
    fn pass(&mut self, dialect: Option<&Dialect>, piece: &[u8]) {
        match self {
            Self::InLine(at) => {
                let Some(end) = memchr(b'\n', piece) else {
                    *at += piece.len() as u64;
                    return;
                };
                let at = *at + end as u64 + 1;
                *self = Self::Two(
                    Scanner::new(dialect, at),
                    Scanner::within_quotes(dialect, at),
                );
                self.pass(dialect, &piece[end + 1..]);
            }
            Self::Two(one, other) => {
                let start = one.at;
                one.pass(piece);
                other.pass(piece);
                let agree = one.record_start > start && one.record_start == other.record_start;
                if agree || other.record_bytes() > TOO_LONG_BYTES {
                    *self = Self::One(one.clone());
                } else if one.record_bytes() > TOO_LONG_BYTES {
                    *self = Self::One(other.clone());
                }
            }
            Self::One(scanner) => scanner.pass(piece),
        }
    }
}
