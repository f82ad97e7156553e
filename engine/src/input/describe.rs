//! Describes a file: its format, its columns, and how many records it has.

use std::collections::HashSet;

use vivat_mapreduce::{CsvHeader, CsvRow, Framing};
use vivat_shared::attempt::{InputFile, InputOrigin, SplitRange};
use vivat_shared::job::InputFormat;
use vivat_shared::reading::{Reading, TableFormat};

use super::reader::InputOpener;
use super::typed::{Opened, typed_format};
use super::{
    Input, InputError, InputOptions, PeekedReader, TABLE_FRONT_BYTES, csv_header, dialect, json,
    name_of, of_input, recognize, rows, text, unpacked,
};
use crate::compression::Compression;
use crate::error::EngineError;
use crate::scalar::{ValueKind, Values};

/// How many different values of a column are kept as examples.
const EXAMPLES_MAX: usize = 3;
/// Longer values are not used as examples, unless there is no example yet.
const EXAMPLE_BYTES: usize = 40;
/// Maximum number of parts that are opened to detect the kind of a result.
const PARTS_MAX: usize = 64;

/// The encoding that is reported for text that is not UTF-8, if neither its first bytes nor the
/// user name one.
pub const UNKNOWN_ENCODING: &str = "unknown";

/// The kind of a job's result, found from all of its parts. A part alone may be too short to tell,
/// and only the first part of a table has a header.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum ResultKind {
    /// CSV with a header.
    Table,
    /// Lines. They may still be JSON or a log.
    Lines,
}

impl ResultKind {
    /// Finds the kind from the first bytes of the parts, which must be in order.
    ///
    /// # Errors
    ///
    /// A part cannot be read.
    pub fn detect<'f>(
        parts: impl Iterator<Item = &'f InputFile>,
        opener: &dyn InputOpener,
    ) -> Result<Self, EngineError> {
        let mut front = Vec::new();
        for part in parts.take(PARTS_MAX) {
            let failed = |error| of_input(&part.display, error);
            let raw = opener.open(part).map_err(failed)?;
            let (text, _) = unpacked(raw, name_of(part), TABLE_FRONT_BYTES).map_err(failed)?;
            front.extend_from_slice(text.front());
            if front.len() >= TABLE_FRONT_BYTES {
                break;
            }
        }
        // Jobs write tables with commas. Other results may have a tab in each line, after the key.
        let found = dialect::delimiter_of(&front, &Reading::default(), false);
        let is_table = recognize::format_of(&front).is_none() && matches!(found, Ok(Some(b',')));
        Ok(if is_table { Self::Table } else { Self::Lines })
    }
}

/// What a file is, as its content shows.
#[derive(Debug, Clone, PartialEq)]
pub struct Description {
    /// How a job would read it: as a table, or as lines.
    pub format: InputFormat,
    /// The format of the table.
    pub table: TableFormat,
    /// How it is compressed, from the outside in.
    pub compressions: Vec<Compression>,
    /// The encoding of its text, if it is text.
    pub encoding: Option<&'static str>,
    /// What separates the fields, in CSV.
    pub delimiter: Option<char>,
    /// Its columns, if it is a table.
    pub columns: Vec<ColumnDescription>,
    /// Number of records.
    pub records: Count,
    /// Records that cannot be read, or lines that do not belong to the log.
    pub bad_records: u64,
}

/// A number of records.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Count {
    /// How many were sampled. The description of the columns is based on this sample.
    pub seen: u64,
    /// How many there are.
    pub all: u64,
    /// `all` is extrapolated from the size of the sample, not counted.
    pub is_estimate: bool,
}

impl Description {
    /// Adds a file of the same format and with the same columns. Returns false if either differs.
    pub fn join(&mut self, other: &Self) -> bool {
        let names = |it: &Self| {
            let names = it.columns.iter().map(|column| column.name.clone());
            names.collect::<Vec<_>>()
        };
        let form = |it: &Self| (it.format, it.table, it.encoding, it.compressions.clone());
        if form(self) != form(other) || names(self) != names(other) {
            return false;
        }
        for (column, more) in self.columns.iter_mut().zip(&other.columns) {
            column.missing += more.missing;
            column.values.merge(&more.values);
            column.kind = match (column.kind, more.kind) {
                _ if !self.table.is_typed() => column.values.kind(),
                (Some(kind), Some(more)) => Some(kind.and(more)),
                (kind, more) => kind.or(more),
            };
            let known = column.examples.clone();
            let new = more
                .examples
                .iter()
                .filter(|example| !known.contains(example));
            let room = EXAMPLES_MAX.saturating_sub(known.len());
            column.examples.extend(new.take(room).cloned());
        }
        let (records, more) = (&mut self.records, other.records);
        records.seen += more.seen;
        records.all += more.all;
        records.is_estimate |= more.is_estimate;
        self.bad_records += other.bad_records;
        true
    }
}

/// What is known about a column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ColumnDescription {
    /// Its name.
    pub name: String,
    /// The type of its values. `None` if it has none.
    pub kind: Option<ValueKind>,
    /// What its values have been, unless the file states their type.
    pub values: Values,
    /// Some of its values.
    pub examples: Vec<String>,
    /// In how many of the records it is empty.
    pub missing: u64,
}

impl ColumnDescription {
    fn new(name: &[u8], kind: Option<ValueKind>) -> Self {
        Self {
            name: String::from_utf8_lossy(name).into_owned(),
            kind,
            values: Values::default(),
            examples: Vec::new(),
            missing: 0,
        }
    }

    /// A string of JSON may be a date or a time, but is never a number.
    fn add(&mut self, value: &[u8], is_typed: bool, is_string: bool) {
        if value.is_empty() {
            self.missing += 1;
            return;
        }
        if !is_typed {
            let text = str::from_utf8(value).unwrap_or("\u{FFFD}");
            if is_string {
                self.values.add_text(text);
            } else {
                self.values.add(text);
            }
            self.kind = self.values.kind();
        }
        if self.examples.len() < EXAMPLES_MAX {
            let text = String::from_utf8_lossy(value);
            let is_short = value.len() <= EXAMPLE_BYTES || self.examples.is_empty();
            if is_short && !self.examples.iter().any(|known| *known == text) {
                self.examples.push(text.into_owned());
            }
        }
    }
}

/// Describes a file. Looks at about `bytes_max` of its content. `result` is the kind of the job's
/// result, if the file is a part of one.
///
/// # Errors
///
/// The file cannot be read, or is of a type without records.
pub fn describe(
    file: &InputFile,
    opener: &dyn InputOpener,
    reading: &Reading,
    bytes_max: u64,
    result: Option<ResultKind>,
) -> Result<Description, EngineError> {
    let failed = |error| of_input(&file.display, error);
    let raw = opener.open(file).map_err(failed)?;
    let (front, compressions) = unpacked(raw, name_of(file), TABLE_FRONT_BYTES).map_err(failed)?;
    let found = typed_format(front.front()).filter(|_| compressions.is_empty());
    if let Some(table) = found.or(Some(reading.table).filter(|it| it.is_typed())) {
        return describe_typed(file, opener, table, bytes_max);
    }
    let of_text = text::encoding_of(front.front(), reading.encoding.as_deref());
    let encoding = of_text.map_err(|it| failed(InputError::Problem(it)))?;
    let options = InputOptions {
        format: InputFormat::Text,
        reading,
    };
    // The last character may be cut.
    let is_utf_8 = match str::from_utf8(front.front()) {
        Ok(_) => true,
        Err(error) => error.error_len().is_none(),
    };
    let is_plain = compressions.is_empty() && encoding.is_none();
    // A local file can be read as if it were shorter, because readers accept a file that has grown.
    let is_cut =
        is_plain && file.bytes > bytes_max && matches!(file.origin, InputOrigin::FileSystem { .. });
    let seen = InputFile {
        bytes: if is_cut { bytes_max } else { file.bytes },
        ..file.clone()
    };
    let input = Input::open(&seen, opener, options, 0..seen.bytes)?;
    let front = PeekedReader::new(input.reader, TABLE_FRONT_BYTES).map_err(failed)?;
    let mut described = Description {
        format: InputFormat::Csv,
        table: reading.table,
        compressions,
        encoding: Some(match encoding {
            Some(encoding) => encoding.name(),
            None if is_utf_8 => "utf-8",
            None => UNKNOWN_ENCODING,
        }),
        delimiter: None,
        columns: Vec::new(),
        records: Count {
            seen: 0,
            all: 0,
            is_estimate: false,
        },
        bad_records: 0,
    };
    if reading.table == TableFormat::Csv {
        let found = find_format(file, front.front(), reading, result);
        let (table, delimiter) = found.map_err(failed)?;
        described.delimiter = delimiter.map(char::from);
        match table {
            Some(table) => described.table = table,
            None => described.format = InputFormat::Text,
        }
    }
    drop(front);
    let reading = Reading {
        table: described.table,
        // Do not guess the dialect from a part, which may have a single row.
        as_is: reading.as_is || (is_plain && result == Some(ResultKind::Table)),
        ..reading.clone()
    };
    // Text in another encoding is read to its end, because the position in the file is unknown
    // after conversion. Compressed files do report their position.
    let is_read_to_end = is_cut || (encoding.is_some() && described.compressions.is_empty());
    let bytes_max = if is_read_to_end { u64::MAX } else { bytes_max };
    let looked = look(&seen, opener, &reading, bytes_max, &mut described)?;
    extrapolate(&mut described.records, looked.min(file.bytes), file.bytes);
    Ok(described)
}

/// Returns the table format that a file's first bytes show, or `None` for CSV and for files that
/// are not tables. Unlike [`describe`], it reads no records.
///
/// # Errors
///
/// The file cannot be read, or is of a type without records.
pub fn table_format_of(
    file: &InputFile,
    opener: &dyn InputOpener,
) -> Result<Option<TableFormat>, EngineError> {
    let failed = |error| of_input(&file.display, error);
    let raw = opener.open(file).map_err(failed)?;
    let raw = PeekedReader::new(raw, TABLE_FRONT_BYTES).map_err(failed)?;
    if let Some(format) = typed_format(raw.front()) {
        return Ok(Some(format));
    }
    let options = InputOptions {
        format: InputFormat::Text,
        reading: &Reading::default(),
    };
    let input = Input::open(file, opener, options, 0..file.bytes)?;
    let text = PeekedReader::new(input.reader, TABLE_FRONT_BYTES).map_err(failed)?;
    Ok(recognize::format_of(text.front()))
}

/// Detects the format of a text from its first bytes. Used unless the user names a format other
/// than CSV. Returns the format, which is `None` for lines, and the delimiter of CSV.
pub(super) fn find_format(
    file: &InputFile,
    front: &[u8],
    reading: &Reading,
    result: Option<ResultKind>,
) -> Result<(Option<TableFormat>, Option<u8>), InputError> {
    if !reading.no_header && recognize::is_named_table(file) {
        recognize::refuse_web_page(file, front).map_err(InputError::Problem)?;
    }
    let may_be_other =
        reading.delimiter.is_none() && !reading.no_header && result != Some(ResultKind::Table);
    if let Some(table) = recognize::format_of(front).filter(|_| may_be_other) {
        return Ok((Some(table), None));
    }
    let delimiter = match result {
        Some(ResultKind::Table) => Some(b','),
        Some(ResultKind::Lines) => None,
        None => {
            let name = Compression::strip_suffix(name_of(file));
            let is_named = name.ends_with(".csv") || name.ends_with(".tsv");
            dialect::delimiter_of(front, reading, is_named).map_err(InputError::Problem)?
        }
    };
    Ok((delimiter.map(|_| TableFormat::Csv), delimiter))
}

fn describe_typed(
    file: &InputFile,
    opener: &dyn InputOpener,
    table: TableFormat,
    bytes_max: u64,
) -> Result<Description, EngineError> {
    let opened = opener.open(file).and_then(Opened::new);
    let opened = opened.map_err(|error| of_input(&file.display, error))?;
    let (rows, kinds) = (opened.rows_before(u64::MAX), opened.file.columns);
    let mut described = Description {
        format: InputFormat::Csv,
        table,
        compressions: Vec::new(),
        encoding: None,
        delimiter: None,
        columns: kinds
            .into_iter()
            .map(|(name, kind)| ColumnDescription::new(name.as_bytes(), Some(kind)))
            .collect(),
        records: Count {
            seen: 0,
            all: rows,
            is_estimate: false,
        },
        bad_records: 0,
    };
    let reading = Reading {
        table,
        ..Reading::default()
    };
    look(file, opener, &reading, bytes_max, &mut described)?;
    described.records.all = rows;
    Ok(described)
}

/// Reads records and adds them to the description. Returns how many bytes of the file they take.
fn look(
    file: &InputFile,
    opener: &dyn InputOpener,
    reading: &Reading,
    bytes_max: u64,
    described: &mut Description,
) -> Result<u64, EngineError> {
    let options = InputOptions {
        format: described.format,
        reading,
    };
    let with_header = match reading.table {
        TableFormat::JsonLines => Some(with_first_columns(file, opener, reading, bytes_max)?),
        _ => super::with_columns(file, opener, options, &|| false)?,
    };
    let file = with_header.as_ref().unwrap_or(file);
    let header = match described.format {
        InputFormat::Csv if file.bytes > 0 => csv_header(file, opener, reading)?,
        _ => None,
    };
    let strings = match reading.table {
        TableFormat::JsonLines => json::string_columns(file, opener, reading, bytes_max)?,
        _ => HashSet::new(),
    };
    let mut reader = Records {
        row: CsvRow::default(),
        strings,
        is_typed: !described.columns.is_empty(),
        described,
    };
    if let Some(header) = &header
        && !reader.is_typed
    {
        let columns = header
            .names()
            .iter()
            .map(|name| ColumnDescription::new(name, None));
        reader.described.columns = columns.collect();
    }
    let mut input = Input::open(file, opener, options, 0..file.bytes)?;
    let range = SplitRange {
        file: 0,
        offset: 0,
        bytes: file.bytes,
    };
    let header_bytes = header.as_ref().map_or(0, |header| header.end);
    let mut blocks = input.blocks(range, reader.described.format, header_bytes)?;
    let mut at = 0;
    while at < bytes_max {
        let Some(block) = blocks.next()? else {
            at = u64::MAX;
            break;
        };
        at = block.offset + block.bytes.len() as u64;
        match block.framing {
            Framing::Csv => reader.rows(&block, header.as_ref()),
            Framing::Lines | Framing::Fixed(_) | Framing::Whole => {
                reader.described.records.seen += block.records().count() as u64;
            }
        }
    }
    let (other_lines, _) = input.other_lines();
    described.bad_records += other_lines;
    let read = input.reader.packed().filter(|_| at != u64::MAX);
    Ok(read.unwrap_or(at.min(file.bytes)))
}

/// Returns the entry of a JSON lines file with a header added. The columns come from the records in
/// the first `bytes_max` bytes.
fn with_first_columns(
    file: &InputFile,
    opener: &dyn InputOpener,
    reading: &Reading,
    bytes_max: u64,
) -> Result<InputFile, EngineError> {
    let columns = json::columns_of(file, opener, reading, bytes_max, &|| false)?;
    Ok(InputFile {
        header: rows::header(columns.iter().map(String::as_str)),
        ..file.clone()
    })
}

struct Records<'d> {
    row: CsvRow,
    /// The columns of JSON that have strings.
    strings: HashSet<String>,
    /// The types of the columns are known without their values.
    is_typed: bool,
    described: &'d mut Description,
}

impl Records<'_> {
    fn rows(&mut self, block: &vivat_mapreduce::Block<'_>, header: Option<&CsvHeader>) {
        let columns = header.map_or(0, |header| header.names().len());
        for record in block.records() {
            let Ok(fields) = self.row.read(record, columns) else {
                self.described.bad_records += 1;
                continue;
            };
            self.described.records.seen += 1;
            for (column, value) in self.described.columns.iter_mut().zip(fields.iter()) {
                column.add(value, self.is_typed, self.strings.contains(&column.name));
            }
        }
    }
}

/// Estimates the number of records from the share of the file that was read.
fn extrapolate(records: &mut Count, read: u64, bytes: u64) {
    records.is_estimate = read < bytes;
    records.all = match read {
        0 => records.seen,
        read if records.is_estimate => {
            let all = u128::from(records.seen) * u128::from(bytes) / u128::from(read);
            u64::try_from(all).unwrap_or(u64::MAX)
        }
        _ => records.seen,
    };
}
