//! Where records and lines of CSV end.

use memchr::{memchr, memchr3, memrchr};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// Between fields, or in a field without quotes.
    Plain,
    /// Inside quotes.
    Quoted,
    /// After a quote that ends the quoted part, unless another quote follows.
    QuoteSeen,
}

/// Finds the ends of records in a stream that is read in pieces.
#[derive(Debug, Clone)]
pub struct CsvScanner {
    state: State,
    /// The last byte of the previous piece.
    previous: u8,
}

impl Default for CsvScanner {
    /// Starts at the beginning of a record.
    fn default() -> Self {
        Self {
            state: State::Plain,
            previous: b'\n',
        }
    }
}

impl CsvScanner {
    /// Reads a whole piece. Returns the position after the last `\n` in it that ends a record.
    #[inline]
    pub fn last_end(&mut self, piece: &[u8]) -> Option<usize> {
        self.scan(piece, false)
    }

    /// Reads a piece up to the first `\n` that ends a record. Returns the position after it.
    #[inline]
    pub fn first_end(&mut self, piece: &[u8]) -> Option<usize> {
        self.scan(piece, true)
    }

    fn scan(&mut self, piece: &[u8], first: bool) -> Option<usize> {
        let mut end = None;
        let mut at = 0;
        while at < piece.len() {
            match self.state {
                State::Plain => {
                    let quote = memchr(b'"', &piece[at..]).map(|found| at + found);
                    let plain = &piece[at..quote.unwrap_or(piece.len())];
                    let found = if first {
                        memchr(b'\n', plain)
                    } else {
                        memrchr(b'\n', plain)
                    };
                    end = found.map(|found| at + found + 1).or(end);
                    if let (true, Some(end)) = (first, end) {
                        self.previous = b'\n';
                        return Some(end);
                    }
                    at += plain.len();
                    if quote.is_some() {
                        let previous = at.checked_sub(1).map_or(self.previous, |at| piece[at]);
                        if matches!(previous, b',' | b'\n' | b'\r') {
                            self.state = State::Quoted;
                        }
                        at += 1;
                    }
                }
                State::Quoted => match memchr(b'"', &piece[at..]) {
                    Some(found) => {
                        self.state = State::QuoteSeen;
                        at += found + 1;
                    }
                    None => at = piece.len(),
                },
                State::QuoteSeen if piece[at] == b'"' => {
                    self.state = State::Quoted;
                    at += 1;
                }
                State::QuoteSeen => self.state = State::Plain,
            }
        }
        self.previous = piece.last().copied().unwrap_or(self.previous);
        end
    }
}

/// The position of the first record in some bytes. The bytes begin at the start of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CsvSlice {
    /// Where the record begins, after empty lines.
    pub start: usize,
    /// Where its last field ends.
    pub end: usize,
    /// The position after the record's line end; the same as `end` if the bytes end without one.
    pub next: usize,
}

impl CsvSlice {
    /// Finds the first record. Returns `None` if there are only blank lines.
    #[inline]
    #[must_use]
    pub fn first(bytes: &[u8]) -> Option<Self> {
        let mut start = bytes
            .iter()
            .position(|byte| !matches!(byte, b'\n' | b'\r'))?;
        if may_be_blank(bytes[start]) {
            start += behind_blank_lines(&bytes[start..])?;
        }
        let mut at = start;
        loop {
            let Some(found) = memchr3(b'\n', b'\r', b'"', &bytes[at..]) else {
                return Some(Self::unended(start, bytes));
            };
            at += found;
            if bytes[at] != b'"' {
                let is_pair = bytes[at..].starts_with(b"\r\n");
                return Some(Self {
                    start,
                    end: at,
                    next: at + 1 + usize::from(is_pair),
                });
            }
            let opens = at == start || bytes[at - 1] == b',';
            at += 1;
            if opens {
                match quoted_end(bytes, at) {
                    Some(end) => at = end,
                    None => return Some(Self::unended(start, bytes)),
                }
            }
        }
    }

    fn unended(start: usize, bytes: &[u8]) -> Self {
        Self {
            start,
            end: bytes.len(),
            next: bytes.len(),
        }
    }
}

/// Returns whether a record that begins with this byte may be a blank line.
#[inline]
pub(crate) fn may_be_blank(first: u8) -> bool {
    matches!(first, b',' | b' ' | b'\t')
}

/// Returns the position after all leading lines that hold only commas and whitespace, or `None` if
/// there is nothing else.
#[cold]
pub(crate) fn behind_blank_lines(bytes: &[u8]) -> Option<usize> {
    let is_blank = |byte: &u8| may_be_blank(*byte) || matches!(byte, b'\n' | b'\r');
    let content = bytes.iter().position(|byte| !is_blank(byte))?;
    let line_end = |byte: &u8| matches!(byte, b'\n' | b'\r');
    Some(
        bytes[..content]
            .iter()
            .rposition(line_end)
            .map_or(0, |end| end + 1),
    )
}

/// Returns whether every field that begins with a quote also ends with one.
pub(crate) fn is_quoted_well(bytes: &[u8]) -> bool {
    let mut at = 0;
    while at < bytes.len() {
        if bytes[at] == b'"' {
            let Some(end) = quoted_end(bytes, at + 1) else {
                // An open quote is reported when the record is unquoted.
                return true;
            };
            at = end;
            while bytes
                .get(at)
                .is_some_and(|byte| matches!(byte, b' ' | b'\t'))
            {
                at += 1;
            }
            if bytes.get(at).is_some_and(|byte| *byte != b',') {
                return false;
            }
        } else {
            at += memchr(b',', &bytes[at..]).unwrap_or(bytes.len() - at);
        }
        at += 1;
    }
    true
}

/// Returns the position after the closing quote of the field that is open at `at`.
#[inline]
fn quoted_end(bytes: &[u8], mut at: usize) -> Option<usize> {
    loop {
        at += memchr(b'"', &bytes[at..])? + 1;
        if bytes.get(at) != Some(&b'"') {
            return Some(at);
        }
        at += 1;
    }
}
