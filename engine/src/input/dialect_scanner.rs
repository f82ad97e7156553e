//! Finds the ends of records in a table of any dialect, much faster than rewriting it would.
//!
//! It must agree with the module `table` on every text, also on a faulty one.

use memchr::{memchr, memchr2, memrchr};

use super::dialect::Dialect;

/// The states of the module `table` that matter for the end of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Record,
    Comment,
    /// After a delimiter.
    Field,
    Plain,
    Quoted,
    Escaped,
    QuoteSeen,
}

impl State {
    const ALL: [Self; 7] = [
        Self::Record,
        Self::Comment,
        Self::Field,
        Self::Plain,
        Self::Quoted,
        Self::Escaped,
        Self::QuoteSeen,
    ];

    fn after(self, byte: u8, dialect: &Dialect) -> Self {
        let is_quote = Some(byte) == dialect.quote;
        match self {
            Self::Comment if byte == b'\n' => Self::Record,
            Self::Comment => Self::Comment,
            Self::Quoted if Some(byte) == dialect.escape => Self::Escaped,
            Self::Quoted if is_quote => Self::QuoteSeen,
            Self::Quoted | Self::Escaped => Self::Quoted,
            Self::Record if Some(byte) == dialect.comment => Self::Comment,
            Self::Field if byte == b' ' && dialect.is_spaced => Self::Field,
            Self::Record | Self::Field | Self::QuoteSeen if is_quote => Self::Quoted,
            Self::Record | Self::Field | Self::Plain | Self::QuoteSeen => match byte {
                _ if byte == dialect.delimiter => Self::Field,
                b'\n' | b'\r' => Self::Record,
                b' ' | b'\t' if self == Self::QuoteSeen => Self::QuoteSeen,
                _ => Self::Plain,
            },
        }
    }
}

#[derive(Debug, Clone)]
pub(super) struct DialectScanner {
    /// The next state, by byte and state.
    transitions: [[State; State::ALL.len()]; 256],
    quote: Option<u8>,
    escape: Option<u8>,
    state: State,
}

impl DialectScanner {
    /// Starts at the beginning of a record, below the lines that the dialect skips.
    pub fn new(dialect: &Dialect) -> Self {
        let mut transitions = [State::ALL; 256];
        for (byte, states) in (0..=u8::MAX).zip(&mut transitions) {
            *states = State::ALL.map(|state| state.after(byte, dialect));
        }
        Self {
            transitions,
            quote: dialect.quote,
            escape: dialect.escape,
            state: State::Record,
        }
    }

    /// Goes on within quotes, if the dialect has any.
    pub fn open_quote(&mut self) {
        if self.quote.is_some() {
            self.state = State::Quoted;
        }
    }

    /// Reads a piece up to the first `\n` that ends a record. Returns the position after it.
    pub fn first_end(&mut self, piece: &[u8]) -> Option<usize> {
        if let (State::Quoted, Some(quote)) = (self.state, self.quote) {
            // Nothing else changes this state.
            memchr2(quote, self.escape.unwrap_or(quote), piece)?;
        }
        let mut state = self.state;
        let found = piece.iter().position(|byte| {
            state = self.transitions[usize::from(*byte)][state as usize];
            *byte == b'\n' && state == State::Record
        });
        self.state = state;
        found.map(|found| found + 1)
    }

    /// Reads a whole piece. Returns the position after its last end of a record.
    pub fn last_end(&mut self, piece: &[u8]) -> Option<usize> {
        let mut end = self.first_end(piece)?;
        loop {
            // Up to the next quote, every line is a record.
            let rest = &piece[end..];
            let quote = self.quote.and_then(|quote| memchr(quote, rest));
            let plain = &rest[..quote.unwrap_or(rest.len())];
            end += memrchr(b'\n', plain).map_or(0, |found| found + 1);
            match self.first_end(&piece[end..]) {
                Some(bytes) => end += bytes,
                None => return Some(end),
            }
        }
    }
}
