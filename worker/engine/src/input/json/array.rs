//! Reads an array of JSON objects as JSON lines: writes each element on a line of its own.
//!
//! If an element spans several lines, its line ends are moved after it. So each element keeps its
//! line number, unless several begin on the same line.

use std::io::{self, BufRead, BufReader};

use vivat_mapreduce::BYTE_ORDER_MARK;

use crate::input::layer::{Below, Layer, PeekedReader, Rewrite, unexpected};

/// How much is read at a time.
const READ_BYTES: usize = 64 * 1024;

/// Returns whether a text begins with an array of objects.
pub(in crate::input) fn begins_array(front: &[u8]) -> bool {
    let text = front.strip_prefix(BYTE_ORDER_MARK).unwrap_or(front);
    let elements = text.trim_ascii_start().strip_prefix(b"[");
    elements.is_some_and(|it| it.trim_ascii_start().starts_with(b"{"))
}

/// Writes the elements of an array as lines. `may_go_on` is true if the file may have grown since
/// it was planned, or if only its first part is described. Then the array may continue after the
/// text.
pub(in crate::input) fn elements(text: PeekedReader, may_go_on: bool) -> Layer {
    let below = Below::new(Box::new(text));
    let code = Elements {
        source: BufReader::with_capacity(READ_BYTES, below.clone()),
        place: Place::default(),
        may_go_on,
    };
    Layer::rewritten(below, Vec::new(), code, unexpected)
}

struct Elements {
    source: BufReader<Below>,
    place: Place,
    may_go_on: bool,
}

impl Elements {
    /// Returns an error if the array has no end. Otherwise a truncated file would silently give an
    /// incomplete result.
    fn check_end(&self) -> io::Result<()> {
        if self.place.depth == 0 {
            return Ok(());
        }
        let below = self.source.get_ref();
        let goes_on = match below.length().filter(|_| self.may_go_on) {
            Some(length) => below.read_at(&mut [0], length)? > 0,
            None => false,
        };
        if goes_on {
            return Ok(());
        }
        let what = "its array of JSON objects has no end: the file is incomplete, or a quote or \
                    bracket is missing";
        Err(io::Error::new(io::ErrorKind::InvalidData, what))
    }
}

impl Rewrite for Elements {
    fn next(&mut self, text: &mut Vec<u8>) -> io::Result<bool> {
        let piece = self.source.fill_buf()?;
        for byte in piece {
            self.place.pass(*byte, text);
        }
        let read = piece.len();
        self.source.consume(read);
        if read == 0 {
            self.check_end()?;
        }
        Ok(read > 0)
    }
}

/// Where in the array the next byte is.
#[derive(Debug, Default)]
struct Place {
    /// Number of open brackets, including the array's own.
    depth: u32,
    is_quoted: bool,
    /// After a backslash between quotes.
    is_escaped: bool,
    /// Within an element.
    is_begun: bool,
    /// The current line of the output has an element.
    is_used: bool,
    /// Line ends within the current element.
    line_ends: usize,
}

impl Place {
    /// Writes a byte if it belongs to an element.
    fn pass(&mut self, byte: u8, text: &mut Vec<u8>) {
        if self.is_quoted {
            text.push(byte);
            match byte {
                _ if self.is_escaped => self.is_escaped = false,
                b'\\' => self.is_escaped = true,
                b'"' => self.is_quoted = false,
                _ => {}
            }
            return;
        }
        match (byte, self.depth) {
            (b'[', 0) => self.depth = 1,
            (b']', 1) => (self.depth, self.is_begun) = (0, false),
            (b',', 1) => self.is_begun = false,
            (b'\n', 0 | 1) => {
                text.push(b'\n');
                self.is_used = false;
            }
            (b'\n', _) => {
                text.push(b' ');
                self.line_ends += 1;
            }
            (b' ' | b'\t' | b'\r', 1) => {}
            _ => self.add(byte, text),
        }
    }

    fn add(&mut self, byte: u8, text: &mut Vec<u8>) {
        if self.depth > 0 && !self.is_begun {
            if self.is_used {
                text.push(b'\n');
            }
            (self.is_begun, self.is_used) = (true, true);
        }
        text.push(byte);
        match byte {
            b'"' => self.is_quoted = true,
            b'{' | b'[' => self.depth += 1,
            b'}' | b']' => self.depth = self.depth.saturating_sub(1),
            _ => {}
        }
        if self.depth == 1 && self.line_ends > 0 {
            text.resize(text.len() + self.line_ends, b'\n');
            (self.line_ends, self.is_used) = (0, false);
        }
    }
}
