//! Reads logs as tables.
//!
//! All formats of access logs get the same columns, and so do all forms of syslog. The columns of
//! logfmt are the keys of the whole file. A user's pattern defines its own.
//!
//! The header of a plan has the columns. A second line tells a split what only the beginning of the
//! file shows: `syslog`, `logfmt`, or the `#Fields` line of the W3C's format.

use std::borrow::Cow;
use std::collections::HashMap;
use std::io;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use memchr::memchr;

use super::csv::CSV_HEADER_BYTES_MAX;
use super::layer::{Below, Layer, PeekedReader, Rewrite, unexpected};
use super::reader::{InputError, InputReader};
use super::rows::{Lines, PIECE_BYTES, end_row, write_cell};
use crate::error::InputProblem;
use crate::log::{
    AccessLog, Columns, Field, Line, LogKind, LogPattern, PatternError, TimeColumn, Times,
    is_half_line, logfmt, syslog,
};

/// How many bytes are inspected to find the kind of a log.
const FRONT_BYTES: usize = 32 * 1024;
/// The first lines of a split show how many quotes a line of its access log has.
const COMPARED_LINES: RangeInclusive<u64> = 3..=64;
const SYSLOG: &[u8] = b"syslog";
const LOGFMT: &[u8] = b"logfmt";

/// Lines that are not log lines: how many, and where the first one begins.
#[derive(Debug, Default)]
pub(super) struct OtherLines {
    count: AtomicU64,
    first: AtomicU64,
    /// Where the last line begins, if it is cut off. It is not counted.
    cut_off: OnceLock<u64>,
}

impl OtherLines {
    fn add(&self, offset: u64) {
        if self.count.fetch_add(1, Ordering::Relaxed) == 0 {
            self.first.store(offset, Ordering::Relaxed);
        }
    }

    pub fn cut_off_at(&self) -> Option<u64> {
        self.cut_off.get().copied()
    }

    /// Returns their number, and the offset of the first.
    pub fn sums(&self) -> (u64, u64) {
        let sum = |of: &AtomicU64| of.load(Ordering::Relaxed);
        (sum(&self.count), sum(&self.first))
    }
}

/// Checks the pattern of a log's lines.
///
/// # Errors
///
/// The pattern is invalid, or names no field.
pub fn check_log_pattern(pattern: &str) -> Result<(), PatternError> {
    LogPattern::new(pattern).map(drop)
}

fn parsed(pattern: &str) -> Result<LogPattern, InputProblem> {
    LogPattern::new(pattern).map_err(|error| {
        let detail = format!("the pattern of its lines is invalid: {error}");
        unexpected(&io::Error::other(detail))
    })
}

/// Returns the header of a log with a user's pattern.
pub(super) fn pattern_header(pattern: &str) -> Result<Vec<u8>, InputProblem> {
    Ok(parsed(pattern)?
        .names()
        .collect::<Vec<_>>()
        .join(",")
        .into())
}

/// Returns the header of a log without a pattern, and whether the log may be cut. `open` opens the
/// text, and is told how many bytes will be read. Logfmt is read to its end, because any line may
/// add a column. So is the W3C's format if it `will_be_cut`, because its columns may change.
pub(super) fn planned_header(
    open: &dyn Fn(u64) -> Result<Box<dyn InputReader>, InputError>,
    will_be_cut: bool,
    stopped: &dyn Fn() -> bool,
) -> Result<(Vec<u8>, bool), InputError> {
    let front = PeekedReader::new(open(FRONT_BYTES as u64)?, FRONT_BYTES)?;
    let front = front.front();
    let access = || Field::ALL.map(Field::column).join(",").into_bytes();
    let mut may_be_cut = true;
    let lines = match LogKind::of_most(front.split(|byte| *byte == b'\n')).0 {
        // An empty log adds no columns to those of other files.
        _ if front.len() < FRONT_BYTES && front.trim_ascii().is_empty() => Vec::new(),
        LogKind::Syslog => vec![syslog::COLUMNS.into(), SYSLOG.to_vec()],
        LogKind::Logfmt => vec![keys_of(open(u64::MAX)?, stopped)?, LOGFMT.to_vec()],
        LogKind::Access if will_be_cut && front.trim_ascii_start().starts_with(b"#") => {
            let mut named: Option<Vec<u8>> = None;
            each_line(open(u64::MAX)?, stopped, |line| {
                if Columns::named_by(line).is_some() {
                    may_be_cut = named.get_or_insert_with(|| line.to_vec()) == line;
                }
                may_be_cut
            })?;
            std::iter::once(access()).chain(named).collect()
        }
        LogKind::Access => vec![access()],
    };
    Ok((lines.join(&b'\n'), may_be_cut))
}

/// Returns the keys of logfmt as a header, in the order in which they appear.
fn keys_of(log: Box<dyn InputReader>, stopped: &dyn Fn() -> bool) -> Result<Vec<u8>, InputError> {
    let (mut keys, mut bytes) = (HashMap::new(), LOGFMT.len());
    each_line(log, stopped, |line| {
        for (key, _) in logfmt::pairs(line).unwrap_or_default() {
            if !keys.contains_key(key) {
                keys.insert(key.to_vec(), keys.len());
                bytes += key.len() + 1;
            }
        }
        bytes <= CSV_HEADER_BYTES_MAX
    })?;
    if bytes > CSV_HEADER_BYTES_MAX {
        let detail = "it has too many different keys for a table: name those that you need with \
                      --log-pattern";
        return Err(InputError::Problem(unexpected(&io::Error::other(detail))));
    }
    let mut names: Vec<&[u8]> = keys.keys().map(Vec::as_slice).collect();
    names.sort_by_key(|name| keys[*name]);
    Ok(names.join(&b','))
}

/// Passes the lines of a log to `each`, until that returns false.
fn each_line(
    log: Box<dyn InputReader>,
    stopped: &dyn Fn() -> bool,
    mut each: impl FnMut(&[u8]) -> bool,
) -> Result<(), InputError> {
    let below = Below::new(log);
    let mut lines = Lines::new(below.clone());
    let failed = |error| below.error(|| unexpected(&error));
    while lines.advance().map_err(failed)? && each(lines.line().trim_ascii_end()) {
        if stopped() {
            return Err(InputError::Stopped);
        }
    }
    Ok(())
}

/// Where the lines of a split come from.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Split<'t> {
    /// Where the first line begins in the file.
    pub start: u64,
    /// What the plan says about the file.
    pub header: &'t [u8],
}

/// Converts the lines to CSV. The header ends with `\r` instead of a line end, so that records keep
/// their line numbers.
pub(super) fn as_table(
    lines: Box<dyn InputReader>,
    pattern: Option<&str>,
    Split { start, header }: Split<'_>,
) -> Result<Layer, InputProblem> {
    let form = Form::new(pattern, Split { start, header })?;
    let (header, _) = columns_and_form(header);
    let names = header.split(|byte| *byte == b',');
    let columns = names.map(|name| TimeColumn::from_name(&String::from_utf8_lossy(name)));
    let (below, other) = (Below::new(lines), Arc::new(OtherLines::default()));
    let code = Rows {
        lines: Lines::new(below.clone()),
        form,
        writer: Writer {
            columns: columns.collect(),
            times: Times::default(),
        },
        start,
        other: Arc::clone(&other),
        compared_lines: 0,
        quotes_min: usize::MAX,
    };
    let begins = match header {
        [] => Vec::new(),
        header => [header, b"\r"].concat(),
    };
    Ok(Layer::rewritten(below, begins, code, unexpected).with_other_lines(other))
}

/// Splits the header of a plan into its two lines.
fn columns_and_form(header: &[u8]) -> (&[u8], &[u8]) {
    let (columns, form) = header.split_at(memchr(b'\n', header).unwrap_or(header.len()));
    (columns, form.trim_ascii_start())
}

/// Tells which lines [`as_table`] would make rows of.
pub(super) struct LineMatcher {
    form: Form,
    /// A writer without columns, because only the match counts.
    writer: Writer,
}

impl LineMatcher {
    pub(super) fn new(pattern: Option<&str>, header: &[u8]) -> Result<Self, InputProblem> {
        Ok(Self {
            form: Form::new(pattern, Split { start: 0, header })?,
            writer: Writer::default(),
        })
    }

    pub(super) fn matches(&mut self, line: &[u8]) -> bool {
        // A line of logfmt with a new key is an error for its task, but no foreign line.
        let row = self.form.row(line, &mut self.writer, &mut Vec::new());
        row.unwrap_or(true)
    }
}

enum Form {
    Access(AccessLog),
    Syslog,
    /// With the position of each key.
    Logfmt(HashMap<Vec<u8>, usize>),
    Pattern(LogPattern),
}

struct Rows {
    lines: Lines,
    form: Form,
    writer: Writer,
    /// Where the first line begins in the file.
    start: u64,
    other: Arc<OtherLines>,
    /// How many of the first lines have matched, and the fewest quotes in one of them.
    compared_lines: u64,
    quotes_min: usize,
}

impl Rows {
    /// Writes the current line as a row, or notes why it is none.
    fn write(&mut self, text: &mut Vec<u8>) -> io::Result<()> {
        let whole = self.lines.line();
        let line = whole.strip_suffix(b"\n").unwrap_or(whole);
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        if line.trim_ascii().is_empty() {
            return Ok(());
        }

        let offset = self.start + self.lines.offset();
        let row_start = text.len();
        let is_match = self.form.row(line, &mut self.writer, text)?;
        if line.len() == whole.len() && offset > 0 && self.is_cut_off(line, is_match) {
            text.truncate(row_start);
            self.other.cut_off.get_or_init(|| offset);
        } else if !is_match {
            self.other.add(offset);
        } else if self.compared_lines < *COMPARED_LINES.end() {
            self.compared_lines += 1;
            self.quotes_min = self.quotes_min.min(count_quotes(line));
        }
        Ok(())
    }

    /// Judges a last line without a line end.
    fn is_cut_off(&self, line: &[u8], is_match: bool) -> bool {
        if !is_match {
            return is_half_line(line, false);
        }
        // The start of a line in the Combined Log Format is a line in the Common one.
        let lacks_fields = COMPARED_LINES.contains(&self.compared_lines)
            && count_quotes(line) < self.quotes_min
            && !line.ends_with(b"}");
        matches!(self.form, Form::Access(_)) && (lacks_fields || is_half_line(line, true))
    }
}

fn count_quotes(line: &[u8]) -> usize {
    memchr::memchr_iter(b'"', line).count()
}

impl Rewrite for Rows {
    fn next(&mut self, text: &mut Vec<u8>) -> io::Result<bool> {
        while text.len() < PIECE_BYTES {
            if !self.lines.advance()? {
                return Ok(false);
            }
            self.write(text)?;
            text.push(b'\n');
        }
        Ok(true)
    }
}

impl Form {
    fn new(
        pattern: Option<&str>,
        Split { start, header }: Split<'_>,
    ) -> Result<Self, InputProblem> {
        let (columns, said) = columns_and_form(header);
        let names = columns.split(|byte| *byte == b',');
        Ok(match (pattern, said) {
            (Some(pattern), _) => Self::Pattern(parsed(pattern)?),
            (None, SYSLOG) => Self::Syslog,
            (None, LOGFMT) => Self::Logfmt(names.map(<[u8]>::to_vec).zip(0..).collect()),
            (None, named) => Self::Access(AccessLog::new(start, named)),
        })
    }

    /// Writes a line as a row. Returns false if it does not belong to the log.
    fn row(&mut self, line: &[u8], writer: &mut Writer, text: &mut Vec<u8>) -> io::Result<bool> {
        let written = match self {
            Self::Access(log) => match log.read(line).map_err(io::Error::other)? {
                Line::Request(request) => {
                    writer.row(Field::ALL.iter().map(|it| request.value(*it)), text);
                    Some(())
                }
                Line::Remark => Some(()),
                Line::Other => None,
            },
            Self::Syslog => syslog::fields(line).map(|fields| writer.row(fields, text)),
            Self::Pattern(pattern) => pattern.fields(line).map(|fields| writer.row(fields, text)),
            Self::Logfmt(positions) => {
                let Some(pairs) = logfmt::pairs(line) else {
                    return Ok(false);
                };
                let mut cells = vec![Cow::default(); positions.len()];
                for (key, value) in pairs {
                    let changed = || io::Error::other("it has got a new key since it was planned");
                    cells[*positions.get(key).ok_or_else(changed)?] = value;
                }
                writer.row(cells, text);
                Some(())
            }
        };
        Ok(written.is_some())
    }
}

/// Writes rows, and converts their times.
#[derive(Default)]
struct Writer {
    columns: Vec<TimeColumn>,
    times: Times,
}

impl Writer {
    fn row(&mut self, cells: impl IntoIterator<Item: AsRef<[u8]>>, text: &mut Vec<u8>) {
        let start = text.len();
        for (place, (cell, column)) in cells.into_iter().zip(&self.columns).enumerate() {
            if place > 0 {
                text.push(b',');
            }
            write_cell(self.times.value(*column, cell.as_ref()), text);
        }
        end_row(start, text);
    }
}
