//! Rewrites tables of spreadsheets and databases as the CSV that programs read: commas between
//! fields, `"` around fields that need them, a decimal point in numbers.
//!
//! Each skipped line leaves an empty line, which is not a record. So every record keeps its line
//! number, and messages name the line that users see in their file.

use std::io::{self, BufRead, BufReader};

use memchr::{memchr2, memchr3};
use vivat_mapreduce::BYTE_ORDER_MARK;
use vivat_shared::reading::{Decimal, Reading};

use super::layer::{Below, Layer, Rewrite, unexpected};
use super::number::with_point;
use super::reader::InputReader;
use super::rows::write_quoted;
use crate::error::InputProblem;

/// How many bytes are rewritten at a time.
const READ_BYTES: usize = 64 * 1024;
/// A longer field is written in pieces, unchanged. It is not a number, and after an unmatched quote
/// it may be the whole rest of the file.
const FIELD_BYTES_MAX: usize = 64 * 1024;
/// How many records are inspected to find the delimiter.
const SAMPLED_MAX: usize = 64;
/// The delimiters that are recognized if the user names none.
const DELIMITERS: [u8; 4] = [b',', b';', b'\t', b'|'];

/// How a table is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Dialect {
    delimiter: u8,
    quote: u8,
    escape: Option<u8>,
    comment: Option<u8>,
    /// The decimal separator, if numbers may have to be rewritten.
    decimal: Option<char>,
    /// A space follows every delimiter, to make the file easier to read.
    is_spaced: bool,
    /// Lines before the header.
    skipped: u32,
}

/// The dialect that every program reads.
const USUAL: Dialect = Dialect {
    delimiter: b',',
    quote: b'"',
    escape: None,
    comment: None,
    decimal: None,
    is_spaced: false,
    skipped: 0,
};

impl Dialect {
    /// Finds the dialect from what the user says and from the first bytes of the table. Returns
    /// `None` if every program can read the table unchanged.
    pub fn of(front: &[u8], reading: &Reading) -> Result<Option<Self>, InputProblem> {
        let mut dialect = Self {
            delimiter: b',',
            quote: reading.quote.map_or(b'"', |sign| sign.byte()),
            escape: reading.escape.map(|sign| sign.byte()),
            comment: reading.comment.map(|sign| sign.byte()),
            decimal: reading.decimal.map(|decimal| match decimal {
                Decimal::Point => '.',
                Decimal::Comma => ',',
            }),
            is_spaced: false,
            skipped: reading.skip_lines,
        };
        let front = front.strip_prefix(BYTE_ORDER_MARK).unwrap_or(front);
        let lines = usize::try_from(dialect.skipped).unwrap_or(usize::MAX);
        let start = behind_lines(front, lines);
        let mut table = &front[start.min(front.len())..];
        let mut chosen = reading.delimiter.map(|sign| sign.byte());
        // Excel writes the delimiter into a line of its own. Other programs take that line for the
        // header.
        if let Some((sign, bytes)) = separator_line(table) {
            dialect.skipped = dialect.skipped.saturating_add(1);
            table = &table[bytes..];
            chosen = chosen.or(Some(sign));
        }
        dialect.delimiter = match chosen {
            Some(sign) => sign,
            None => dialect.guess(table)?,
        };
        dialect.is_spaced = dialect.is_spaced_in(table);
        // Old Macs end lines with `\r` alone.
        let only_returns = table.contains(&b'\r') && !table.contains(&b'\n');
        Ok(Some(dialect).filter(|it| *it != USUAL || only_returns))
    }

    /// Returns the delimiter. It must occur in the header and in at least half of the records. If
    /// several qualify, the winner must give every record as many fields as the header. A comma
    /// breaks a tie.
    fn guess(&self, table: &[u8]) -> Result<u8, InputProblem> {
        let widths = DELIMITERS.map(|delimiter| (delimiter, self.widths(table, delimiter)));
        let separates = |widths: &Vec<usize>| {
            let records = widths.get(1..).unwrap_or_default();
            let cut = records.iter().filter(|width| **width > 1).count();
            widths.first().is_some_and(|header| *header > 1) && cut * 2 >= records.len()
        };
        let fitting: Vec<_> = widths.iter().filter(|(_, it)| separates(it)).collect();
        let is_even = |widths: &Vec<usize>| widths.iter().all(|width| *width == widths[0]);
        let even: Vec<_> = fitting.iter().filter(|(_, it)| is_even(it)).collect();
        match (fitting.as_slice(), even.as_slice()) {
            ([], _) => Ok(b','),
            ([(only, _)], _) | (_, [(only, _)] | [(only @ b',', _), ..]) => Ok(*only),
            _ => Err(InputProblem::Delimiters {
                fitting: fitting.iter().map(|(sign, _)| char::from(*sign)).collect(),
            }),
        }
    }

    /// Returns true if a space follows every delimiter in the first lines: `a, "b, c"`.
    fn is_spaced_in(&self, table: &[u8]) -> bool {
        if self.delimiter == b' ' {
            return false;
        }
        let lines = table.split(|byte| matches!(byte, b'\n' | b'\r'));
        let mut lines = lines
            .filter(|line| line.contains(&self.delimiter))
            .take(SAMPLED_MAX);
        let is_spaced = |line: &[u8]| {
            let mut behind = line.split(|byte| *byte == self.delimiter).skip(1);
            behind.all(|field| field.first() == Some(&b' '))
        };
        // A header alone is not enough to tell, and spaces around its names are removed anyway.
        lines.clone().count() > 1 && lines.all(is_spaced)
    }

    /// Counts the fields of each of the first whole records, with this delimiter.
    fn widths(&self, table: &[u8], delimiter: u8) -> Vec<usize> {
        let (mut widths, mut fields, mut bytes) = (Vec::new(), 1, 0);
        let (mut is_quoted, mut is_comment, mut before) = (false, false, b'\n');
        let mut table = table.iter();
        while let Some(byte) = table.next() {
            let begins = matches!(before, b'\n' | b'\r') || before == delimiter;
            match *byte {
                byte if is_quoted && Some(byte) == self.escape => {
                    table.next();
                }
                byte if is_quoted => is_quoted = byte != self.quote,
                // Two quotes within quotes end the quoted part and begin it again.
                byte if byte == self.quote && (begins || before == self.quote) => is_quoted = true,
                b'\n' | b'\r' => {
                    if bytes > 0 && !is_comment {
                        widths.push(fields);
                    }
                    (fields, bytes, is_comment) = (1, 0, false);
                    before = *byte;
                    if widths.len() == SAMPLED_MAX {
                        break;
                    }
                    continue;
                }
                byte if bytes == 0 && Some(byte) == self.comment => is_comment = true,
                byte if byte == delimiter => fields += 1,
                _ => {}
            }
            bytes += 1;
            before = *byte;
        }
        // If the file is a single record without a line end, that is the header.
        if widths.is_empty() && bytes > 0 && !is_comment {
            widths.push(fields);
        }
        widths
    }
}

/// Returns the delimiter of a text if it is a table. It is one if `is_named` or the user's settings
/// say so, or if it has several columns and nearly all records are as wide as the first.
pub(super) fn delimiter_of(
    front: &[u8],
    reading: &Reading,
    is_named: bool,
) -> Result<Option<u8>, InputProblem> {
    let is_said = reading.delimiter.is_some() || reading.skip_lines > 0;
    let dialect = match Dialect::of(front, reading) {
        Ok(dialect) => dialect.unwrap_or(USUAL),
        Err(_) if !is_named && !is_said => return Ok(None),
        Err(problem) => return Err(problem),
    };
    let skipped = usize::try_from(dialect.skipped).unwrap_or(usize::MAX);
    let table = &front[behind_lines(front, skipped)..];
    let widths = dialect.widths(table, dialect.delimiter);
    let same = widths.iter().filter(|width| **width == widths[0]).count();
    let is_table = widths.len() > 1 && widths[0] > 1 && same * 10 >= widths.len() * 9;
    Ok((is_named || is_said || is_table).then_some(dialect.delimiter))
}

/// Returns the offset after this many lines.
fn behind_lines(text: &[u8], lines: usize) -> usize {
    let mut ends = memchr::memchr_iter(b'\n', text);
    match lines.checked_sub(1) {
        None => 0,
        Some(last) => ends.nth(last).map_or(text.len(), |end| end + 1),
    }
}

/// Returns the delimiter that a line like `sep=;` names, and the length of that line.
fn separator_line(text: &[u8]) -> Option<(u8, usize)> {
    let end = memchr2(b'\n', b'\r', text)?;
    let line = text[..end].trim_ascii_start();
    let line = line.strip_prefix(b"\"").unwrap_or(line);
    let line = line.strip_suffix(b"\"").unwrap_or(line);
    match line {
        [s, e, p, b'=', sign] if [s, e, p].map(u8::to_ascii_lowercase) == *b"sep" => {
            let is_pair = text[end..].starts_with(b"\r\n");
            Some((*sign, end + 1 + usize::from(is_pair)))
        }
        _ => None,
    }
}

/// Rewrites the table as the CSV that every program reads.
pub(super) fn rewritten(table: Box<dyn InputReader>, dialect: Dialect) -> Layer {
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
    };
    Layer::rewritten(below, Vec::new(), code, unexpected)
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
}

impl Rewrite for Rewriting {
    fn next(&mut self, text: &mut Vec<u8>) -> io::Result<bool> {
        // A copy, because `rewrite` changes `self` while it reads the piece.
        let piece = self.source.fill_buf()?.to_vec();
        self.source.consume(piece.len());
        std::mem::swap(text, &mut self.text);
        match piece.is_empty() {
            true => self.end(),
            false => self.rewrite(&piece),
        }
        std::mem::swap(text, &mut self.text);
        Ok(!piece.is_empty())
    }
}

impl Rewriting {
    fn rewrite(&mut self, piece: &[u8]) {
        let Dialect {
            delimiter,
            quote,
            escape,
            ..
        } = self.dialect;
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
                    None => return,
                },
                State::Record if Some(byte) == self.dialect.comment => self.state = State::Comment,
                State::Record => self.state = State::Field,
                State::Field if byte == b' ' && self.dialect.is_spaced && self.fields > 0 => {
                    at += 1;
                }
                State::Field if byte == quote => {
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
                State::Quoted => {
                    let end = memchr2(quote, escape.unwrap_or(quote), &piece[at..]);
                    let end = end.map_or(piece.len(), |end| at + end);
                    self.add(&piece[at..end]);
                    at = end + 1;
                    self.state = match piece.get(end) {
                        Some(byte) if Some(*byte) == escape => State::Escaped,
                        Some(_) => State::QuoteSeen,
                        None => State::Quoted,
                    };
                }
                State::Escaped => {
                    self.add(&[byte]);
                    self.state = State::Quoted;
                    at += 1;
                }
                State::QuoteSeen if byte == quote => {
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
