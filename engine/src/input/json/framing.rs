//! Reads an array of objects, or indented objects, as JSON lines.
//!
//! If an object spans several lines, its line ends are moved after it. So each object keeps its
//! line number, unless several begin on the same line.

use std::io::{self, BufRead, BufReader};

use serde::de::IgnoredAny;
use vivat_mapreduce::BYTE_ORDER_MARK;

use crate::input::layer::{Below, Layer, PeekedReader, Rewrite, unexpected};

/// How much is read at a time.
const READ_BYTES: usize = 64 * 1024;

fn trimmed(front: &[u8]) -> &[u8] {
    let text = front.strip_prefix(BYTE_ORDER_MARK).unwrap_or(front);
    text.trim_ascii_start()
}

/// Returns whether a text begins with an object, or an array of objects. The first one may be
/// longer than `front`.
pub(in crate::input) fn begins_json(front: &[u8]) -> bool {
    let text = trimmed(front);
    let object = text.strip_prefix(b"[").unwrap_or(text).trim_ascii_start();
    match object.strip_prefix(b"{").map(<[u8]>::trim_ascii_start) {
        Some([b'}', ..]) => true,
        Some(key @ [b'"', ..]) => {
            let mut values = serde_json::Deserializer::from_slice(key).into_iter::<IgnoredAny>();
            let is_key = values.next().is_some_and(|key| key.is_ok());
            is_key
                && key[values.byte_offset()..]
                    .trim_ascii_start()
                    .starts_with(b":")
        }
        Some(_) => false,
        None => text.starts_with(b"[") && object.trim_ascii_end() == b"]",
    }
}

/// Returns whether a text is an array, or its first object goes on in the next line.
pub(in crate::input) fn is_not_in_lines(front: &[u8]) -> bool {
    let text = trimmed(front);
    let first = memchr::memchr(b'\n', text).map(|end| text[..end].trim_ascii_end());
    let goes_on = matches!(first, Some([.., b'{' | b'[' | b',']));
    begins_json(front) && (text.starts_with(b"[") || goes_on)
}

/// Writes each object on a line of its own. `may_go_on` is true if the file may have grown since it
/// was planned, or if only its first part is described. Then the JSON may continue after the text.
pub(in crate::input) fn one_a_line(text: PeekedReader, may_go_on: bool) -> Layer {
    let below = Below::new(Box::new(text));
    let code = Elements {
        source: BufReader::with_capacity(READ_BYTES, below.clone()),
        place: Position::default(),
        may_go_on,
    };
    Layer::rewritten(below, Vec::new(), code, unexpected)
}

struct Elements {
    source: BufReader<Below>,
    place: Position,
    may_go_on: bool,
}

impl Elements {
    /// Returns an error if the JSON has no end. Otherwise a truncated file would silently give an
    /// incomplete result.
    fn check_end(&self) -> io::Result<()> {
        if self.place.depth == 0 && !self.place.is_in_array {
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
        let what = "its JSON has no end: the file is incomplete, or a quote or bracket is missing";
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

/// Where the next byte is.
#[derive(Debug, Default)]
struct Position {
    /// Between the brackets around the records.
    is_in_array: bool,
    /// Number of open brackets within the current record.
    depth: u32,
    is_quoted: bool,
    /// After a backslash between quotes.
    is_escaped: bool,
    /// The current line of the output has a record.
    is_used: bool,
    /// Line ends within the current record.
    line_ends: usize,
}

impl Position {
    /// Writes a byte if it belongs to a record.
    fn pass(&mut self, byte: u8, text: &mut Vec<u8>) {
        if self.is_quoted {
            text.push(byte);
            self.is_quoted = byte != b'"' || self.is_escaped;
            self.is_escaped = byte == b'\\' && !self.is_escaped;
            return;
        }
        match (byte, self.depth) {
            (b'[', 0) if !self.is_in_array => self.is_in_array = true,
            (b']', 0) => self.is_in_array = false,
            (b',' | b' ' | b'\t' | b'\r', 0) => {}
            (b'\n', 0) => {
                text.push(b'\n');
                self.is_used = false;
            }
            (b'\n', _) => {
                text.push(b' ');
                self.line_ends += 1;
            }
            _ => self.add(byte, text),
        }
    }

    fn add(&mut self, byte: u8, text: &mut Vec<u8>) {
        if self.depth == 0 && byte == b'{' && std::mem::replace(&mut self.is_used, true) {
            text.push(b'\n');
        }
        text.push(byte);
        match byte {
            b'"' => self.is_quoted = true,
            b'{' | b'[' => self.depth += 1,
            b'}' | b']' => self.depth = self.depth.saturating_sub(1),
            _ => {}
        }
        if self.depth == 0 && self.line_ends > 0 {
            text.resize(text.len() + self.line_ends, b'\n');
            (self.line_ends, self.is_used) = (0, false);
        }
    }
}
