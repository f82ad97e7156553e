//! Reads logs as tables. All known formats of web server logs get the same columns. A user's
//! pattern defines its own.

use std::borrow::Cow;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use memchr::{memchr, memmem};

use super::layer::{Below, Layer, Rewrite};
use super::reader::{InputError, InputReader};
use super::rows::{Lines, PIECE_BYTES, end_row, header, write_cell};
use crate::error::InputProblem;
use crate::log::{
    Columns, Field, JsonLine, LogLine, LogPattern, NOTHING, PatternError, Times, wants_columns,
};

/// Prefix of the line that names the columns in the W3C's format.
const NAMES: &[u8] = b"#Fields:";
const READ_BYTES: usize = 1024 * 1024;

/// Lines that are not log lines: how many, and where the first one begins.
#[derive(Debug, Default)]
pub(super) struct OtherLines {
    count: AtomicU64,
    first: AtomicU64,
}

impl OtherLines {
    fn add(&self, offset: u64) {
        if self.count.fetch_add(1, Ordering::Relaxed) == 0 {
            self.first.store(offset, Ordering::Relaxed);
        }
    }

    /// Returns their number, and the offset of the first.
    pub fn sums(&self) -> (u64, u64) {
        let sum = |of: &AtomicU64| of.load(Ordering::Relaxed);
        (sum(&self.count), sum(&self.first))
    }
}

/// Returns the header of the table. For a log in the W3C's format, `planned_header` appends a
/// second line with the log's own columns.
pub(super) fn log_header(pattern: Option<&str>) -> Result<Vec<u8>, InputProblem> {
    Ok(match pattern {
        Some(pattern) => header(parsed(pattern)?.names()),
        None => header(Field::ALL.iter().map(|field| field.column())),
    })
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
    LogPattern::new(pattern).map_err(|error| InputProblem::BadRecord {
        offset: 0,
        line: None,
        detail: format!("the pattern of its lines is invalid: {error}"),
    })
}

/// Where the lines of a split come from.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Split<'t> {
    /// Where the first line begins in the file.
    pub start: u64,
    /// What the plan says about the file: see [`log_header`].
    pub header: &'t [u8],
}

/// Converts the lines to CSV. The header ends with `\r` instead of a line end, so that records keep
/// their line numbers.
pub(super) fn as_table(
    lines: Box<dyn InputReader>,
    pattern: Option<&str>,
    split: Split<'_>,
) -> Result<Layer, InputProblem> {
    let below = Below::new(lines);
    let mut begins = log_header(pattern)?;
    begins.push(b'\r');
    let named = memchr(b'\n', split.header).map(|end| &split.header[end + 1..]);
    let form = match pattern {
        Some(pattern) => {
            let pattern = parsed(pattern)?;
            let are_times = pattern.names().map(is_time).collect();
            Form::Pattern { pattern, are_times }
        }
        None => Form::Access {
            columns: named.and_then(Columns::named_by),
        },
    };
    let other = Arc::new(OtherLines::default());
    let code = Rows {
        lines: Lines::new(below.clone()),
        form,
        times: Times::default(),
        start: split.start,
        other: Arc::clone(&other),
    };
    Ok(Layer::rewritten(below, begins, code, problem).with_other_lines(other))
}

fn problem(error: &io::Error) -> InputProblem {
    let place = error
        .get_ref()
        .and_then(|it| it.downcast_ref::<NoColumns>());
    InputProblem::BadRecord {
        offset: place.map_or(0, |it| it.offset),
        line: None,
        detail: error.to_string(),
    }
}

/// A line in the W3C's format whose `#Fields` line is in another split.
#[derive(Debug, thiserror::Error)]
#[error(
    "the #Fields line that names the columns of this log is not at the beginning of the file: \
     read it in one piece, with a --split-size that is larger than the file"
)]
struct NoColumns {
    offset: u64,
}

enum Form {
    /// A web server's log. `columns` are those that the last `#Fields` line named.
    Access { columns: Option<Columns> },
    /// Lines as the user described them. `are_times` tells which of the fields are times.
    Pattern {
        pattern: LogPattern,
        are_times: Vec<bool>,
    },
}

struct Rows {
    lines: Lines,
    form: Form,
    times: Times,
    /// Where the first line begins in the file.
    start: u64,
    other: Arc<OtherLines>,
}

impl Rewrite for Rows {
    fn next(&mut self, text: &mut Vec<u8>) -> io::Result<bool> {
        while text.len() < PIECE_BYTES {
            if !self.lines.advance()? {
                return Ok(false);
            }
            self.row(text)?;
            text.push(b'\n');
        }
        Ok(true)
    }
}

impl Rows {
    /// Writes the current line as a row, or nothing if it does not belong to the log.
    fn row(&mut self, text: &mut Vec<u8>) -> io::Result<()> {
        let line = self.lines.line();
        let line = line.strip_suffix(b"\n").unwrap_or(line);
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        let offset = self.start + self.lines.offset();
        let times = &mut self.times;
        let columns = match &mut self.form {
            Form::Access { columns } => columns,
            Form::Pattern { pattern, are_times } => {
                match pattern.fields(line) {
                    Some(fields) => write(fields.zip(are_times.iter().copied()), times, text),
                    None if line.trim_ascii().is_empty() => {}
                    None => self.other.add(offset),
                }
                return Ok(());
            }
        };
        if let Some(line) = LogLine::parse(line) {
            write(cells(|it| line.field(it)), times, text);
        } else if line.first().is_none_or(|first| *first == b'#') || line.trim_ascii().is_empty() {
            *columns = Columns::named_by(line).or(columns.take());
        } else if let Some(line) = JsonLine::parse(line) {
            write(cells(|it| line.field(it)), times, text);
        } else if let Some(columns) = columns.as_ref().filter(|it| it.fit(line)) {
            write(cells(|it| columns.field(it, line)), times, text);
        } else if self.start > 0 && columns.is_none() && wants_columns(line) {
            let error = NoColumns { offset };
            return Err(io::Error::new(io::ErrorKind::InvalidData, error));
        } else {
            self.other.add(offset);
        }
        Ok(())
    }
}

/// Returns whether a column of a user's pattern has times.
fn is_time(name: &str) -> bool {
    name.to_ascii_lowercase().contains("time")
}

/// Returns the fields of a web server's line in the order of the columns, each with whether it is a
/// time.
fn cells<C>(field: impl Fn(Field) -> C) -> impl Iterator<Item = (C, bool)> {
    let cell = move |it| (field(it), it == Field::Time);
    Field::ALL.into_iter().map(cell)
}

/// Writes a row. Each field comes with whether it is a time.
fn write<C: AsRef<[u8]>>(
    cells: impl Iterator<Item = (C, bool)>,
    times: &mut Times,
    text: &mut Vec<u8>,
) {
    let start = text.len();
    for (place, (cell, is_time)) in cells.enumerate() {
        if place > 0 {
            text.push(b',');
        }
        match cell.as_ref() {
            NOTHING => {}
            time if is_time => write_cell(times.convert(time), text),
            cell if memchr(b'\\', cell).is_some() => write_cell(&unescaped(cell), text),
            cell => write_cell(cell, text),
        }
    }
    end_row(start, text);
}

/// Decodes the backslash escapes that servers use for quotes and control characters. If the result
/// is not UTF-8, as in some attacks, the text stays as the server wrote it.
fn unescaped(cell: &[u8]) -> Cow<'_, [u8]> {
    let mut text = Vec::with_capacity(cell.len());
    let mut rest = cell;
    while let Some((first, behind)) = rest.split_first() {
        let (byte, taken) = match (first, behind) {
            (b'\\', [b'x', high, low, ..]) => match (hex(*high), hex(*low)) {
                (Some(high), Some(low)) => (high * 16 + low, 4),
                (_, None) | (None, _) => (b'\\', 1),
            },
            (b'\\', [b'n', ..]) => (b'\n', 2),
            (b'\\', [b'r', ..]) => (b'\r', 2),
            (b'\\', [b't', ..]) => (b'\t', 2),
            (b'\\', [sign @ (b'"' | b'\\'), ..]) => (*sign, 2),
            (first, _) => (*first, 1),
        };
        text.push(byte);
        rest = &rest[taken..];
    }
    match str::from_utf8(&text) {
        Ok(_) => Cow::Owned(text),
        Err(_) => Cow::Borrowed(cell),
    }
}

fn hex(digit: u8) -> Option<u8> {
    let digit = char::from(digit).to_digit(16)?;
    u8::try_from(digit).ok()
}

/// Returns the header that the plan needs to split a log, or `None` if the log's columns change and
/// it must be read whole. Only a log in the W3C's format is read to its end.
pub(super) fn planned_header(
    mut log: Box<dyn InputReader>,
    stopped: &dyn Fn() -> bool,
) -> Result<Option<Vec<u8>>, InputError> {
    let mut header = log_header(None).map_err(InputError::Problem)?;
    let length = log.length().unwrap_or(0);
    let mut buffer = vec![0; READ_BYTES];
    let (mut at, mut filled) = (0, 0);
    let mut named: Option<Vec<u8>> = None;
    while at < length {
        if stopped() {
            return Err(InputError::Stopped);
        }
        let got = log.read_at(&mut buffer[filled..], at)?;
        if got == 0 {
            break;
        }
        let text = &buffer[..filled + got];
        // Logs of other servers do not begin with a comment line.
        if at == 0 && text.trim_ascii_start().first() != Some(&b'#') {
            return Ok(Some(header));
        }
        at += got as u64;
        let whole = memchr::memrchr(b'\n', text).map_or(text.len(), |end| end + 1);
        for found in memmem::find_iter(&text[..whole], NAMES) {
            let line = &text[found..whole];
            let line = line[..memchr(b'\n', line).unwrap_or(line.len())].trim_ascii_end();
            let begins = found == 0 || text[found - 1] == b'\n';
            match &named {
                Some(named) if begins && named != line => return Ok(None),
                None if begins => named = Some(line.to_vec()),
                Some(_) | None => {}
            }
        }
        filled = text.len() - whole;
        buffer.copy_within(whole..whole + filled, 0);
    }
    if let Some(named) = named {
        header.push(b'\n');
        header.extend_from_slice(&named);
    }
    Ok(Some(header))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(log: &str, pattern: Option<&str>) -> (String, (u64, u64)) {
        let reader = Box::new(Text(log.as_bytes().to_vec()));
        let mut layer = as_table(reader, pattern, Split::default()).unwrap();
        let mut text = vec![0; 4096];
        let got = layer.read_at(&mut text, 0).unwrap();
        text.truncate(got);
        (String::from_utf8(text).unwrap(), layer.other_lines())
    }

    #[derive(Debug)]
    struct Text(Vec<u8>);

    impl InputReader for Text {
        fn length(&self) -> Option<u64> {
            Some(self.0.len() as u64)
        }

        fn check(&mut self) -> Result<(), InputError> {
            Ok(())
        }

        fn read_at(&mut self, buffer: &mut [u8], offset: u64) -> Result<usize, InputError> {
            let rest = &self.0[usize::try_from(offset).unwrap()..];
            let taken = rest.len().min(buffer.len());
            buffer[..taken].copy_from_slice(&rest[..taken]);
            Ok(taken)
        }
    }

    const HEADER: &str = "time,host,user,method,url,status,bytes,referrer,agent\r";

    #[test]
    fn lines_of_all_servers_get_the_same_columns() {
        let log = concat!(
            r#"::1 - anna [21/Nov/2026:17:48:21 +0100] "GET /a?b=\"1\" HTTP/1.1" 200 5 "#,
            r#""-" "X, \\Y""#,
            "\nstarted\n",
            "#Fields: date time c-ip cs-method cs-uri-stem cs-uri-query sc-status cs-username\n",
            "2026-11-21 16:48:21 ::1 GET /a b=\"1\" 200 anna\n",
            r#"{"ts":1795279701,"request":{"remote_ip":"::1","method":"GET","#,
            r#""uri":"/a"},"status":200}"#,
        );
        let rows = concat!(
            "2026-11-21T16:48:21+00:00,::1,anna,GET,\"/a?b=\"\"1\"\"\",200,5,,\"X, \\Y\"\n",
            "\n\n",
            "2026-11-21T16:48:21+00:00,::1,anna,GET,\"/a?b=\"\"1\"\"\",200,,,\n",
            "2026-11-21T16:48:21+00:00,::1,,GET,/a,200,,,\n",
        );
        let first = log.find("started").unwrap() as u64;
        assert_eq!(table(log, None), (format!("{HEADER}{rows}"), (1, first)));
    }

    #[test]
    fn columns_of_a_pattern_are_its_fields() {
        let log =
            "2026-11-21 16:48:21,5 WARN disk full\n  at line 3\n\n2026-11-21 16:48:22,0 - x\n";
        let rows = "time,level,text\r2026-11-21T16:48:21.5+00:00,WARN,disk full\n\n\n\
            2026-11-21T16:48:22+00:00,,x\n";
        // The first space in a time belongs to it.
        let pattern = r"^(?<time>\S+ \S+) (?<level>\S+) (?<text>.*)";
        let first = log.find("  at").unwrap() as u64;
        assert_eq!(table(log, Some(pattern)), (rows.to_owned(), (1, first)));
    }

    #[test]
    fn plan_knows_the_columns_of_a_log_unless_they_change() {
        let planned = |log: &str| {
            let log = Box::new(Text(log.as_bytes().to_vec()));
            let header = planned_header(log, &|| false).unwrap();
            header.map(|header| String::from_utf8(header).unwrap())
        };
        let header = HEADER.trim_end();
        assert_eq!(planned("::1 - - x\n#Fields: a\n").unwrap(), header);
        let same = "#Version: 1.0\r\n#Fields: a b\r\n1 2\r\n#Fields: a b\r\n";
        assert_eq!(planned(same).unwrap(), format!("{header}\n#Fields: a b"));
        assert_eq!(planned("#Fields: a b\n1 2\n#Fields: b a\n"), None);
    }
}
