//! Rewrites tables of spreadsheets and databases as the CSV that programs read: commas between
//! fields, `"` around fields that need them, a decimal point in numbers.
//!
//! Each skipped line leaves an empty line, which is not a record. So every record keeps its line
//! number, and messages name the line that users see in their file.

use std::io::{self, BufRead, BufReader};

use memchr::{memchr2, memchr3};
use vivat_mapreduce::BYTE_ORDER_MARK;

use super::dialect::Dialect;
use super::layer::{Below, Layer, Rewrite};
use super::reader::InputReader;
use super::rows::write_quoted;
use crate::error::InputProblem;
use crate::scalar::with_point;

/// How many bytes are rewritten at a time.
const READ_BYTES: usize = 64 * 1024;
/// A longer field is written in pieces, unchanged. It is not a number, and after an unmatched quote
/// it may be the whole rest of the file.
const FIELD_BYTES_MAX: usize = 64 * 1024;

/// Rewrites the table as the CSV that every program reads. `offset` is where programs see that text
/// begin. It is 0 only at the beginning of a file.
pub(super) fn rewritten(table: Box<dyn InputReader>, dialect: Dialect, offset: u64) -> Layer {
    let below = Below::new(table);
    let code = Rewriting {
        source: BufReader::with_capacity(READ_BYTES, below.clone()),
        dialect,
        state: match dialect.skipped {
            0 => State::Record,
            lines => State::Skipped(lines),
        },
        field: Vec::new(),
        fields: 0,
        was_quoted: false,
        is_open: false,
        text: Vec::new(),
        lines: (offset > 0).then_some(0),
        offset,
        is_later_split: offset > 0,
        quoted: QuotedPart::default(),
    };
    // The header ends with `\r` alone, so that records keep their line numbers.
    let names = (1..=dialect.unnamed).map(|number| format!("column{number}"));
    let header = names
        .reduce(|names, name| names + "," + &name)
        .map(|names| names + "\r");
    Layer::rewritten(below, header.unwrap_or_default().into(), code, problem)
}

/// A quoted field that has probably swallowed rows.
#[derive(Debug, thiserror::Error)]
#[error(
    "a field begins with a quote, and goes on over lines with tabs: if quotes are plain text in \
     this table, add --quote none; if they enclose fields, add --quote '\"'"
)]
struct StrayQuote {
    offset: u64,
    /// A later split does not know it.
    line: Option<u64>,
}

fn problem(error: &io::Error) -> InputProblem {
    let stray = error
        .get_ref()
        .and_then(|it| it.downcast_ref::<StrayQuote>());
    InputProblem::BadRecord {
        offset: stray.map_or(0, |stray| stray.offset),
        line: stray.and_then(|stray| stray.line),
        detail: error.to_string(),
    }
}

/// What the current field has had within quotes.
#[derive(Default)]
struct QuotedPart {
    /// A place in the output on the line of the opening quote.
    offset: u64,
    tabs: usize,
    line_ends: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// In a line that is skipped. Holds how many lines are left to skip.
    Skipped(u32),
    /// Where a record may begin.
    Record,
    /// In a line that is a comment.
    Comment,
    /// Where a field begins.
    Field,
    /// In a field without quotes, or after a closing quote.
    Plain,
    Quoted,
    /// After the escape character: the next character is taken as it is.
    Escaped,
    /// After a quote that ended the quoted part, unless a second quote follows.
    QuoteSeen,
    /// After a `\r`. A `\n` that follows belongs to the same line end.
    Return,
}

struct Rewriting {
    source: BufReader<Below>,
    dialect: Dialect,
    state: State,
    /// Content of the field so far.
    field: Vec<u8>,
    /// How many fields of the record were written.
    fields: u64,
    was_quoted: bool,
    /// The beginning of the field was already written, with an opening quote.
    is_open: bool,
    /// Output for the current piece.
    text: Vec<u8>,
    /// The line ends before the current piece. `None` at the beginning of the file.
    lines: Option<usize>,
    /// Where the output for the current piece begins.
    offset: u64,
    is_later_split: bool,
    quoted: QuotedPart,
}

impl Rewrite for Rewriting {
    fn next(&mut self, text: &mut Vec<u8>) -> io::Result<bool> {
        // A copy, because `rewrite` changes `self` while it reads the piece.
        let piece = self.source.fill_buf()?.to_vec();
        self.source.consume(piece.len());
        std::mem::swap(text, &mut self.text);
        let unmarked = piece
            .strip_prefix(BYTE_ORDER_MARK)
            .filter(|_| self.lines.is_none());
        match piece.is_empty() {
            true => self.end(),
            false => self.rewrite(unmarked.unwrap_or(&piece))?,
        }
        // The reader of this text drops a mark, too. It must not take that of the first name.
        if self.lines.is_none() && self.text.starts_with(BYTE_ORDER_MARK) {
            self.text.splice(0..0, BYTE_ORDER_MARK.iter().copied());
        }
        self.offset += self.text.len() as u64;
        self.lines = Some(self.lines.unwrap_or(0) + count(b'\n', &piece));
        std::mem::swap(text, &mut self.text);
        Ok(!piece.is_empty())
    }
}

fn count(sign: u8, text: &[u8]) -> usize {
    memchr::memchr_iter(sign, text).count()
}

impl Rewriting {
    fn rewrite(&mut self, piece: &[u8]) -> io::Result<()> {
        let (delimiter, quote) = (self.dialect.delimiter, self.dialect.quote);
        let mut at = 0;
        while at < piece.len() {
            let byte = piece[at];
            match self.state {
                State::Return if byte == b'\n' => {
                    self.state = State::Record;
                    at += 1;
                }
                State::Return => self.state = State::Record,
                State::Skipped(_) | State::Comment => match self.pass_line(&piece[at..]) {
                    Some(passed) => at += passed,
                    None => break,
                },
                State::Record if Some(byte) == self.dialect.comment => self.state = State::Comment,
                State::Record => self.state = State::Field,
                State::Field if byte == b' ' && self.dialect.is_spaced && self.fields > 0 => {
                    at += 1;
                }
                State::Field if Some(byte) == quote => {
                    self.quoted = QuotedPart {
                        offset: self.offset + self.text.len() as u64,
                        ..QuotedPart::default()
                    };
                    self.was_quoted = true;
                    self.state = State::Quoted;
                    at += 1;
                }
                State::Field => self.state = State::Plain,
                State::Plain => {
                    let end = memchr3(delimiter, b'\n', b'\r', &piece[at..]);
                    let end = end.map_or(piece.len(), |end| at + end);
                    self.add(&piece[at..end]);
                    at = end;
                    if let Some(byte) = piece.get(at) {
                        self.end_field(*byte);
                        at += 1;
                    }
                }
                State::Quoted => at = self.pass_quoted(piece, at)?,
                State::Escaped => {
                    self.add(&[byte]);
                    self.state = State::Quoted;
                    at += 1;
                }
                State::QuoteSeen if Some(byte) == quote => {
                    self.add(&[byte]);
                    self.state = State::Quoted;
                    at += 1;
                }
                State::QuoteSeen if matches!(byte, b' ' | b'\t') && byte != delimiter => at += 1,
                State::QuoteSeen => {
                    if byte != delimiter && !matches!(byte, b'\n' | b'\r') {
                        self.close_wrongly();
                    }
                    self.state = State::Plain;
                }
            }
        }
        Ok(())
    }

    /// Adds the text up to the next quote or escape character, and returns the offset after that.
    fn pass_quoted(&mut self, piece: &[u8], at: usize) -> io::Result<usize> {
        let (quote, escape) = (self.dialect.quote.unwrap_or(b'"'), self.dialect.escape);
        let end = memchr2(quote, escape.unwrap_or(quote), &piece[at..]);
        let end = end.map_or(piece.len(), |end| at + end);
        let text = &piece[at..end];
        if let Some(row_tabs) = self.dialect.row_tabs {
            self.quoted.tabs += count(b'\t', text);
            self.quoted.line_ends += count(b'\n', text);
            if self.quoted.line_ends > 0 && self.quoted.tabs >= row_tabs {
                let lines = self.lines.unwrap_or(0) + count(b'\n', &piece[..end]);
                let line = (lines - self.quoted.line_ends + 1) as u64;
                return Err(io::Error::other(StrayQuote {
                    offset: self.quoted.offset,
                    line: (!self.is_later_split).then_some(line),
                }));
            }
        }
        self.add(text);
        self.state = match piece.get(end) {
            Some(byte) if Some(*byte) == escape => State::Escaped,
            Some(_) => State::QuoteSeen,
            None => State::Quoted,
        };
        Ok(end + 1)
    }

    /// Skips the rest of a line. Returns its length, or `None` if the line goes on after this
    /// piece.
    fn pass_line(&mut self, piece: &[u8]) -> Option<usize> {
        let end = memchr::memchr(b'\n', piece)?;
        self.text.push(b'\n');
        self.state = match self.state {
            State::Skipped(lines) if lines > 1 => State::Skipped(lines - 1),
            _ => State::Record,
        };
        Some(end + 1)
    }

    fn add(&mut self, bytes: &[u8]) {
        if self.is_open {
            write_quoted(bytes, &mut self.text);
            return;
        }
        self.field.extend_from_slice(bytes);
        if self.field.len() > FIELD_BYTES_MAX {
            self.open();
        }
    }

    /// Writes the beginning of a field whose end has not been read yet.
    fn open(&mut self) {
        self.separate();
        self.text.push(b'"');
        write_quoted(&self.field, &mut self.text);
        self.field.clear();
        self.is_open = true;
    }

    /// Handles text after a closing quote. Writes it so that the parser of the record reports the
    /// error: only the parser knows the record, and may skip it.
    fn close_wrongly(&mut self) {
        if !self.is_open {
            self.open();
        }
        self.text.extend_from_slice(b"\"?\"");
    }

    fn separate(&mut self) {
        if self.fields > 0 {
            self.text.push(b',');
        }
        self.fields += 1;
    }

    /// Ends the field before a delimiter or a line end.
    fn end_field(&mut self, by: u8) {
        let ends_record = by != self.dialect.delimiter;
        let is_blank = self.fields == 0 && self.field.is_empty() && ends_record;
        if self.is_open {
            self.text.push(b'"');
        } else if !is_blank {
            self.separate();
            self.write_field();
        } else if self.was_quoted {
            self.text.extend_from_slice(b"\"\"");
        }
        self.field.clear();
        (self.is_open, self.was_quoted) = (false, false);
        self.state = State::Field;
        if ends_record {
            self.fields = 0;
            self.text.push(b'\n');
            self.state = match by {
                b'\r' => State::Return,
                _ => State::Record,
            };
        }
    }

    fn write_field(&mut self) {
        let decimal = self.dialect.decimal;
        let number = decimal.and_then(|decimal| with_point(&self.field, decimal));
        let field = number
            .as_ref()
            .map_or(self.field.as_slice(), String::as_bytes);
        let is_plain = memchr3(b',', b'"', b'\n', field).is_none() && !field.contains(&b'\r');
        if field.is_empty() && self.was_quoted {
            // Without quotes, a record with one empty field would be a blank line.
            self.text.extend_from_slice(b"\"\"");
        } else if is_plain {
            self.text.extend_from_slice(field);
        } else {
            self.text.push(b'"');
            write_quoted(field, &mut self.text);
            self.text.push(b'"');
        }
    }

    /// Ends the table, which may end in a record without a line end, or within quotes.
    fn end(&mut self) {
        match self.state {
            State::Skipped(_) | State::Record | State::Comment | State::Return => {}
            State::Quoted | State::Escaped => {
                // The parser of the record reports the missing quote.
                if !self.is_open {
                    self.open();
                }
            }
            State::Field | State::Plain | State::QuoteSeen => {
                self.end_field(b'\n');
                // The input has no line end here, so remove the one that was added.
                self.text.pop();
            }
        }
    }
}
