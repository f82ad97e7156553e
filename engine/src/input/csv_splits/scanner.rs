//! Follows the records of a file in its own dialect, piece by piece.

use std::ops::Range;

use memchr::memchr_iter;
use vivat_mapreduce::CsvScanner;

use crate::input::dialect::{Dialect, USUAL};
use crate::input::dialect_scanner::DialectScanner;

/// The two differ on faulty quotes. Each agrees with the reader of its files.
#[derive(Debug, Clone)]
enum State {
    Usual(CsvScanner),
    Rewritten(Box<DialectScanner>),
}

#[derive(Debug, Clone)]
pub(super) struct Scanner {
    state: State,
    /// The offset of the next piece.
    pub at: u64,
    /// Where the current record begins, or else where the scanner began.
    pub record_start: u64,
}

impl Scanner {
    /// Starts at the beginning of a record.
    pub fn new(dialect: Option<&Dialect>, at: u64) -> Self {
        let state = match dialect {
            Some(dialect) => State::Rewritten(Box::new(DialectScanner::new(dialect))),
            None => State::Usual(CsvScanner::default()),
        };
        Self {
            state,
            at,
            record_start: at,
        }
    }

    /// Starts within quotes, if the dialect has any.
    pub fn within_quotes(dialect: Option<&Dialect>, at: u64) -> Self {
        let mut scanner = Self::new(dialect, at);
        match &mut scanner.state {
            State::Usual(usual) => _ = usual.last_end(b"\""),
            State::Rewritten(rewritten) => rewritten.open_quote(),
        }
        scanner
    }

    /// Reads a whole piece.
    pub fn pass(&mut self, piece: &[u8]) {
        let end = match &mut self.state {
            State::Usual(usual) => usual.last_end(piece),
            State::Rewritten(rewritten) => rewritten.last_end(piece),
        };
        if let Some(end) = end {
            self.record_start = self.at + end as u64;
        }
        self.at += piece.len() as u64;
    }

    /// Reads a piece, but stops at the boundary of an offset. Returns the bytes before that
    /// boundary, if it is there. The record that ends there stays the current one.
    pub fn find_boundary(&mut self, piece: &[u8], offset: u64) -> Option<usize> {
        let (before, rest) = piece.split_at(bytes_in(&(self.at..offset), piece.len()));
        self.pass(before);
        let end = match &mut self.state {
            State::Usual(usual) => usual.first_end(rest),
            State::Rewritten(rewritten) => rewritten.first_end(rest),
        };
        self.at += end.unwrap_or(rest.len()) as u64;
        end.map(|end| before.len() + end)
    }

    /// Returns how much of the current record it has read.
    pub fn record_bytes(&self) -> u64 {
        self.at - self.record_start
    }
}

/// Returns the length of a range, or `bytes_max` if that is less.
pub(super) fn bytes_in(range: &Range<u64>, bytes_max: usize) -> usize {
    usize::try_from(range.end.saturating_sub(range.start))
        .map_or(bytes_max, |bytes| bytes.min(bytes_max))
}

/// Returns the last quote between a delimiter and text. In valid CSV it opens a field.
pub(super) fn last_opening_quote(dialect: Option<&Dialect>, text: &[u8]) -> Option<usize> {
    let dialect = dialect.unwrap_or(&USUAL);
    let (quote, delimiter) = (dialect.quote?, dialect.delimiter);
    memchr_iter(quote, text).rfind(|at| {
        let (before, after) = (text[..*at].last(), text.get(at + 1));
        before.is_some_and(|byte| [delimiter, b'\n'].contains(byte))
            && after.is_some_and(|byte| {
                ![delimiter, quote].contains(byte) && !byte.is_ascii_whitespace()
            })
    })
}
