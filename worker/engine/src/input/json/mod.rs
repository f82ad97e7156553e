//! Reads JSON lines as a table: each object is a record, and each field is a column. A field of a
//! nested object has the column `outer.inner`. Missing fields are empty. An array of objects is
//! read in the same way.

mod array;
mod bad;
mod columns;
mod names;
mod scan;
mod template;

use std::collections::HashMap;
use std::io;
use std::sync::Arc;

use serde::de::IgnoredAny;
use vivat_shared::reading::Reading;

pub(super) use self::array::{begins_array, elements};
pub(super) use self::bad::BadLines;
use self::columns::Columns;
pub(super) use self::names::NameSearch;
use self::scan::{Value, scan};
use self::template::Template;
use super::layer::{Below, Layer, Rewrite};
use super::reader::{InputError, InputReader};
use super::rows::{Lines, PIECE_BYTES, end_row, header, write_row};
use crate::error::InputProblem;

/// Number of lines read between checks for cancellation.
const LINES_AT_ONCE: u64 = 4 * 1024;
/// A new template is made after this many lines in a row did not match. Making one costs as much as
/// scanning a few lines.
const MISSES_MAX: u32 = 32;

/// The result of scanning JSON lines for their columns.
#[derive(Debug)]
pub(super) struct Shown {
    /// The columns of all records, in order of first appearance.
    pub columns: Vec<String>,
    /// Number of lines.
    pub lines: u64,
}

/// Reads all records that begin in the first `bytes_max` bytes. Ends early if `stopped` returns
/// true. Lines without an object are an error, unless the job may skip them.
pub(super) fn columns(
    lines: Box<dyn InputReader>,
    bytes_max: u64,
    skips_bad: bool,
    stopped: &dyn Fn() -> bool,
) -> Result<Shown, InputError> {
    let below = Below::new(lines);
    let mut lines = Lines::new(below.clone());
    let mut columns = Columns::of_all_records();
    let read = loop {
        match lines.advance() {
            Ok(true) if lines.offset() < bytes_max => {}
            Ok(_) => break Ok(()),
            Err(error) => break Err(error),
        }
        if lines.number().is_multiple_of(LINES_AT_ONCE) && stopped() {
            return Err(InputError::Stopped);
        }
        let known = columns.count();
        match each_field(&lines, &mut columns, &mut |_, _| {}) {
            Ok(_) => {}
            Err(_) if skips_bad => columns.truncate(known),
            Err(error) => break Err(error),
        }
    };
    read.map_err(|error| below.error(|| problem(&error)))?;
    Ok(Shown {
        columns: columns.into_names(),
        // The last call found no other line.
        lines: lines.number() - 1,
    })
}

/// Converts the records to CSV with these columns. Those that the program does not need are empty.
/// The header ends with `\r` instead of a line end, so that records keep their line numbers.
/// `start` is where the first line begins in the file.
pub(super) fn as_table(
    lines: Box<dyn InputReader>,
    columns: Vec<String>,
    reading: &Reading,
    start: u64,
) -> Layer {
    let below = Below::new(lines);
    let mut begins = header(columns.iter().map(String::as_str));
    begins.push(b'\r');
    let bad = Arc::new(BadLines::default());
    let code = Rows {
        lines: Lines::new(below.clone()),
        start,
        written: begins.len() as u64,
        bad: reading.skips_bad.then(|| Arc::clone(&bad)),
        cells: vec![Vec::new(); columns.len()],
        is_ordered: true,
        template: None,
        misses: MISSES_MAX,
        columns: Columns::named(columns, |column| reading.needs(column)),
    };
    Layer::rewritten(below, begins, code, problem).with_bad_lines(bad)
}

/// Returns whether a line is a JSON object.
pub(super) fn is_object(line: &[u8]) -> bool {
    scan(line, &mut Columns::of_all_records(), &mut |_, _| {}).is_some()
}

fn problem(error: &io::Error) -> InputProblem {
    let line = error.get_ref().and_then(|it| it.downcast_ref::<NoObject>());
    InputProblem::BadRecord {
        offset: line.map_or(0, |it| it.offset),
        line: line.and_then(|it| it.line),
        detail: error.to_string(),
    }
}

/// A line that is not a JSON object.
#[derive(Debug, thiserror::Error)]
#[error("it is not a JSON object: {}", reason(.source))]
struct NoObject {
    /// Its number. `None` if the lines before it are not known.
    line: Option<u64>,
    /// Where it begins. If `line` is `None`, this is an offset into the CSV generated for its
    /// split.
    offset: u64,
    source: serde_json::Error,
}

/// Returns what is wrong with a line. The parser sees a single line and calls it line 1, which
/// would contradict the line's number in the file.
fn reason(error: &serde_json::Error) -> String {
    let text = error.to_string();
    text.replace(" at line 1 column ", " at column ")
}

struct Rows {
    lines: Lines,
    /// Where the first line begins in the file.
    start: u64,
    /// How many bytes of CSV were passed on.
    written: u64,
    /// Where to add lines without an object. `None` if the job may not skip them.
    bad: Option<Arc<BadLines>>,
    columns: Columns,
    /// The fields of the current record, if their order differs from that of the columns.
    cells: Vec<Vec<u8>>,
    /// True while all records of the current piece have their fields in column order.
    is_ordered: bool,
    template: Option<Template>,
    /// How many lines in a row did not match the template.
    misses: u32,
}

/// Writes a CSV row whose fields arrive in the order of their columns.
struct OrderedRow<'t> {
    text: &'t mut Vec<u8>,
    /// Where the row begins in `text`.
    begin: usize,
    commas: usize,
}

impl<'t> OrderedRow<'t> {
    fn new(text: &'t mut Vec<u8>) -> Self {
        Self {
            begin: text.len(),
            text,
            commas: 0,
        }
    }

    #[inline]
    fn add(&mut self, column: usize, value: Value<'_>) {
        self.go_to(column);
        value.write_field(self.text);
    }

    #[inline]
    fn go_to(&mut self, column: usize) {
        let length = self.text.len() + column - self.commas;
        self.text.resize(length, b',');
        self.commas = column;
    }

    /// Completes the row with empty fields if `is_kept`, and otherwise removes it.
    #[inline]
    fn end(mut self, columns: usize, is_kept: bool) {
        if is_kept {
            self.go_to(columns.saturating_sub(1));
            end_row(self.begin, self.text);
        } else {
            self.text.truncate(self.begin);
        }
    }
}

impl Rows {
    /// Writes the current line as a row if it matches the template. Returns whether it did.
    fn write_by_template(&mut self, text: &mut Vec<u8>) -> bool {
        let line = self.lines.line().trim_ascii();
        if self.misses >= MISSES_MAX {
            self.template = Template::of(line, &mut self.columns);
            self.misses = 0;
        }
        let mut row = OrderedRow::new(text);
        let template = self.template.as_ref();
        let read = template.and_then(|it| it.read(line, &mut |at, value| row.add(at, value)));
        row.end(self.cells.len(), read.is_some());
        self.misses = read.map_or(self.misses + 1, |()| 0);
        read.is_some()
    }

    /// Writes the current line as a row. Returns false, and writes nothing, if it has no object.
    fn write(&mut self, text: &mut Vec<u8>) -> io::Result<bool> {
        if self.write_by_template(text) {
            return Ok(true);
        }
        if self.is_ordered {
            let (mut row, mut next, mut is_ordered) = (OrderedRow::new(text), 0, true);
            let read = each_field(&self.lines, &mut self.columns, &mut |column, value| {
                // If a field occurs twice, the last value wins.
                is_ordered &= column >= next;
                if is_ordered {
                    row.add(column, value);
                    next = column + 1;
                }
            });
            let is_object = matches!(read, Ok(true));
            row.end(self.cells.len(), is_ordered && is_object);
            if is_ordered || !is_object {
                return read;
            }
            self.is_ordered = false;
        }
        self.cells.iter_mut().for_each(Vec::clear);
        let cells = &mut self.cells;
        let read = each_field(&self.lines, &mut self.columns, &mut |column, value| {
            cells[column].clear();
            value.write_to(&mut cells[column]);
        });
        if matches!(read, Ok(true)) {
            write_row(self.cells.iter().map(Vec::as_slice), text);
        }
        read
    }
}

impl Rewrite for Rows {
    fn next(&mut self, text: &mut Vec<u8>) -> io::Result<bool> {
        self.is_ordered = true;
        while text.len() < PIECE_BYTES {
            if !self.lines.advance()? {
                return Ok(false);
            }
            match (self.write(text), &self.bad) {
                (Err(error), Some(bad)) => {
                    let offset = self.start + self.lines.offset();
                    bad.add(offset, self.lines.line(), &error);
                }
                (Err(error), None) if self.start > 0 => {
                    return Err(in_split(error, self.written + text.len() as u64));
                }
                (read, _) => {
                    read?;
                }
            }
            text.push(b'\n');
        }
        self.written += text.len() as u64;
        Ok(true)
    }
}

/// Replaces the line number in an error with an offset, because only the first split knows its line
/// numbers. `offset` is where the row would begin in the CSV, as in errors from programs.
fn in_split(error: io::Error, offset: u64) -> io::Error {
    match error.downcast::<NoObject>() {
        Ok(line) => {
            let line = NoObject {
                line: None,
                offset,
                source: line.source,
            };
            io::Error::new(io::ErrorKind::InvalidData, line)
        }
        Err(error) => error,
    }
}

/// Calls `field` with the column and the value of each field of the current line. Returns false if
/// the line has no object: it is empty, or it is the last line of a log and not completely written
/// yet.
fn each_field(
    lines: &Lines,
    columns: &mut Columns,
    field: &mut impl FnMut(usize, Value<'_>),
) -> io::Result<bool> {
    let line = lines.line();
    let text = line.trim_ascii();
    if text.is_empty() {
        return Ok(false);
    }
    if scan(text, columns, field).is_some() {
        return Ok(true);
    }
    // Parse the line again with serde_json, which gives a useful error message.
    let source = match serde_json::from_slice::<HashMap<String, IgnoredAny>>(text) {
        Err(error) if error.is_eof() && !line.ends_with(b"\n") => return Ok(false),
        Err(error) => error,
        Ok(_) => serde::de::Error::custom("a field cannot be read"),
    };
    let error = NoObject {
        line: Some(lines.number()),
        offset: lines.offset(),
        source,
    };
    Err(io::Error::new(io::ErrorKind::InvalidData, error))
}
