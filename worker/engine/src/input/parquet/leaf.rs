//! Reads the values of one column of a row group as text.
//!
//! Values are converted to text lazily. If the column has a dictionary, each entry is converted
//! once, and each row holds the index of its entry.

use std::sync::Arc;

use parquet::basic::Encoding;
use parquet::column::page::{Page, PageReader};
use parquet::column::reader::{ColumnReader, ColumnReaderImpl, get_column_reader};
use parquet::data_type::DataType;
use parquet::errors::{ParquetError, Result};
use parquet::schema::types::{ColumnDescPtr, ColumnDescriptor};
use vivat_mapreduce::CodedColumn;

use super::super::rows::write_cell;
use super::codes::Codes;
use super::meaning::{Meaning, write_double, write_int96, write_single};
use super::pages::Pages;

/// How many entries of a dictionary are converted at a time.
const ENTRIES_AT_ONCE: usize = 1024;

/// What the text of a value is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// A field of CSV, with quotes if it needs them.
    Cell,
    /// A field that is passed on as it is.
    Field,
    /// A part of JSON, which is put together later.
    Json,
}

/// The next values of a column. Every value has a definition level, which tells how much of the
/// path to it is present, and a repetition level, which tells which list it continues.
pub(super) struct Leaf {
    column: ColumnDescPtr,
    writer: Writer,
    /// Reads the dictionary-encoded pages.
    coded: Option<Codes>,
    /// Reads all other pages. This and `coded` are both `None` if the program does not need the
    /// column.
    values: Option<Box<dyn Values>>,
    /// The texts of the dictionary's entries.
    entries: Texts,
    /// The codes of the batch's leading rows. The remaining rows are in `values`.
    codes: Vec<i32>,
    /// The levels of the remaining rows. `defined` is empty if no value can be missing, and
    /// `repeated` is empty if the column has no lists.
    defined: Vec<i16>,
    repeated: Vec<i16>,
    /// True if one of their values is missing.
    has_missing: bool,
    /// How many rows to skip before the next read.
    behind: usize,
    /// Indexes of the next code, of the next level, and of the next value that is not missing.
    code: usize,
    place: usize,
    value: usize,
    /// The text of the last value that did not come from the dictionary.
    text: Vec<u8>,
}

/// How values become text.
#[derive(Clone, Copy)]
struct Writer {
    meaning: Meaning,
    form: Form,
}

/// Texts, one after another.
#[derive(Default)]
struct Texts {
    text: Vec<u8>,
    ends: Vec<usize>,
}

/// Where definition and repetition levels are put, if the column has them.
type Levels<'l> = (Option<&'l mut Vec<i16>>, Option<&'l mut Vec<i16>>);

/// Reads values of one physical type.
trait Values: Send {
    /// Forgets the values that were read.
    fn clear(&mut self);

    /// Reads the values of up to `rows` rows. Returns how many rows it read.
    fn read(&mut self, rows: usize, levels: Levels<'_>) -> Result<usize>;

    /// Skips up to `rows` rows. Returns how many it skipped.
    fn skip(&mut self, rows: usize) -> Result<usize>;

    /// Writes one of the values that were read.
    fn write(&self, index: usize, text: &mut Vec<u8>);
}

struct Typed<T: DataType, W> {
    reader: ColumnReaderImpl<T>,
    values: Vec<T::T>,
    write: W,
}

impl<T: DataType, W: Fn(&T::T, &mut Vec<u8>) + Send> Values for Typed<T, W> {
    fn clear(&mut self) {
        self.values.clear();
    }

    fn read(&mut self, rows: usize, (defined, repeated): Levels<'_>) -> Result<usize> {
        let read = self
            .reader
            .read_records(rows, defined, repeated, &mut self.values);
        read.map(|(found, _, _)| found)
    }

    fn skip(&mut self, rows: usize) -> Result<usize> {
        self.reader.skip_records(rows)
    }

    fn write(&self, index: usize, text: &mut Vec<u8>) {
        if let Some(value) = self.values.get(index) {
            (self.write)(value, text);
        }
    }
}

impl Leaf {
    /// Makes a column that is not read.
    pub fn unread(column: ColumnDescPtr) -> Self {
        Self {
            writer: Writer {
                meaning: Meaning::of(&column),
                form: Form::Json,
            },
            column,
            coded: None,
            values: None,
            entries: Texts::default(),
            codes: Vec::new(),
            defined: Vec::new(),
            repeated: Vec::new(),
            has_missing: false,
            behind: 0,
            code: 0,
            place: 0,
            value: 0,
            text: Vec::new(),
        }
    }

    /// Makes a column that reads the pages of its chunk.
    pub fn new(column: ColumnDescPtr, mut pages: Box<dyn PageReader>, form: Form) -> Result<Self> {
        let mut leaf = Self::unread(column);
        leaf.writer.form = form;
        // Nested columns do not use the fast path for dictionaries.
        let is_coded =
            form != Form::Json && pages.peek_next_page()?.is_some_and(|page| page.is_dict);
        let dictionary = match is_coded {
            true => pages.get_next_page()?,
            false => None,
        };
        let Some(page) = dictionary else {
            leaf.values = Some(values_of(leaf.column.clone(), pages, leaf.writer));
            return Ok(leaf);
        };
        leaf.entries = entries_of(&leaf.column, &page, leaf.writer)?;
        leaf.coded = Some(Codes::new(page, pages, leaf.column.max_def_level())?);
        Ok(leaf)
    }

    pub fn meaning(&self) -> Meaning {
        self.writer.meaning
    }

    /// Reads the values of the next `rows` rows.
    pub fn fill(&mut self, rows: usize) -> Result<()> {
        let behind = std::mem::take(&mut self.behind);
        if behind > 0 {
            self.pass(behind, Self::leave_out)?;
        }
        self.defined.clear();
        self.repeated.clear();
        if self.coded.is_none() {
            self.codes.clear();
        }
        if let Some(values) = &mut self.values {
            values.clear();
        }
        self.rewind();
        self.pass(rows, Self::read)?;
        let level = self.column.max_def_level();
        self.has_missing = self.defined.iter().copied().min().unwrap_or(level) < level;
        Ok(())
    }

    /// Skips `rows` rows. Skips add up and are applied at the next read, so that whole pages need
    /// not be decompressed.
    pub fn skip(&mut self, rows: usize) {
        self.behind += rows;
    }

    /// Reads or skips rows. Writers stop using a dictionary that grows too large, so the last pages
    /// of a chunk may hold their values directly.
    fn pass(&mut self, rows: usize, by: fn(&mut Self, usize) -> Result<usize>) -> Result<()> {
        let mut found = by(self, rows)?;
        if found < rows
            && let Some(coded) = self.coded.take()
        {
            let pages = Box::new(coded.into_rest());
            self.values = Some(values_of(self.column.clone(), pages, self.writer));
            found += by(self, rows - found)?;
        }
        match found < rows {
            true => Err(ParquetError::General(format!(
                "a column has {found} of {rows} rows"
            ))),
            false => Ok(()),
        }
    }

    fn read(&mut self, rows: usize) -> Result<usize> {
        let defined = (self.column.max_def_level() > 0).then_some(&mut self.defined);
        let repeated = (self.column.max_rep_level() > 0).then_some(&mut self.repeated);
        match (&mut self.coded, &mut self.values) {
            (Some(coded), _) => {
                self.codes.resize(rows, 0);
                let found = coded.read(&mut self.codes)?;
                self.codes.truncate(found);
                Ok(found)
            }
            (None, Some(values)) => values.read(rows, (defined, repeated)),
            (None, None) => Ok(rows),
        }
    }

    fn leave_out(&mut self, rows: usize) -> Result<usize> {
        match (&mut self.coded, &mut self.values) {
            (Some(coded), _) => coded.skip(rows),
            (None, Some(values)) => values.skip(rows),
            (None, None) => Ok(rows),
        }
    }

    /// Returns to the first of the current values.
    pub fn rewind(&mut self) {
        (self.code, self.place, self.value) = (0, 0, 0);
    }

    /// Returns the levels of the next value.
    pub fn levels(&self) -> Option<(i16, i16)> {
        let repeated = self.repeated.get(self.place).copied();
        let defined = self.defined.get(self.place).copied();
        Some((defined?, repeated.unwrap_or(0)))
    }

    /// Takes the next value. Returns its text, or `None` if it is missing.
    #[inline]
    pub fn next(&mut self) -> Option<&[u8]> {
        if let Some(code) = self.codes.get(self.code) {
            self.code += 1;
            return self.entries.get(code.cast_unsigned() as usize);
        }
        let value = self.advance()?;
        self.text.clear();
        self.values.as_ref()?.write(value, &mut self.text);
        Some(&self.text)
    }

    /// Takes the next level. Returns the index of its value, or `None` if that is missing.
    #[inline]
    fn advance(&mut self) -> Option<usize> {
        let defined = self.defined.get(self.place);
        self.place += 1;
        if defined.is_some_and(|defined| *defined < self.column.max_def_level()) {
            return None;
        }
        self.value += 1;
        Some(self.value - 1)
    }

    /// Moves past `count` values, like calling [`Self::next`] that often.
    #[inline]
    pub fn advance_by(&mut self, count: usize) {
        let coded = count.min(self.codes.len() - self.code);
        self.code += coded;
        if self.has_missing {
            for _ in coded..count {
                self.advance();
            }
        } else {
            self.place += count - coded;
            self.value += count - coded;
        }
    }

    /// Returns the codes of the leading rows. That of a missing value is the number of entries.
    pub fn codes(&self) -> &[i32] {
        &self.codes
    }

    /// Returns the current `rows` with their dictionary, if every row has a code.
    pub fn coded(&self, rows: usize) -> Option<CodedColumn<'_>> {
        let Texts { text, ends } = &self.entries;
        (self.codes.len() == rows).then(|| CodedColumn::new(text, ends, &self.codes))
    }

    /// Returns the texts of the dictionary's entries.
    pub fn entries(&self) -> impl Iterator<Item = &[u8]> {
        let entries = &self.entries;
        (0..entries.ends.len()).map(move |entry| entries.get(entry).unwrap_or_default())
    }
}

/// Returns a reader for pages with values.
fn values_of(column: ColumnDescPtr, pages: Box<dyn PageReader>, writer: Writer) -> Box<dyn Values> {
    let meaning = writer.meaning;
    match get_column_reader(column, pages) {
        ColumnReader::BoolColumnReader(it) => typed(it, |value, text| {
            text.extend_from_slice(if *value { b"true" } else { b"false" });
        }),
        ColumnReader::Int32ColumnReader(it) => typed(it, move |value, text| {
            meaning.write_int32(*value, text);
        }),
        ColumnReader::Int64ColumnReader(it) => typed(it, move |value, text| {
            meaning.write_int64(*value, text);
        }),
        ColumnReader::Int96ColumnReader(it) => typed(it, write_int96),
        ColumnReader::FloatColumnReader(it) => typed(it, |value, text| write_single(*value, text)),
        ColumnReader::DoubleColumnReader(it) => typed(it, |value, text| write_double(*value, text)),
        ColumnReader::ByteArrayColumnReader(it) => typed(it, move |value, text| {
            writer.write_bytes(value.data(), text);
        }),
        ColumnReader::FixedLenByteArrayColumnReader(it) => typed(it, move |value, text| {
            writer.write_bytes(value.data(), text);
        }),
    }
}

fn typed<T: DataType>(
    reader: ColumnReaderImpl<T>,
    write: impl Fn(&T::T, &mut Vec<u8>) + Send + 'static,
) -> Box<dyn Values> {
    Box::new(Typed {
        reader,
        values: Vec::new(),
        write,
    })
}

/// Converts the entries of a dictionary to text. They are encoded like a plain data page without
/// missing values.
fn entries_of(column: &ColumnDescriptor, page: &Page, writer: Writer) -> Result<Texts> {
    let count = usize::try_from(page.num_values()).unwrap_or(usize::MAX);
    let short = || {
        let bytes = page.buffer().len();
        ParquetError::General(format!(
            "{count} entries of a dictionary are in {bytes} bytes"
        ))
    };
    // Checked first, because a damaged file may name any number.
    if count > page.buffer().len() {
        return Err(short());
    }
    let entries = Page::DataPage {
        buf: page.buffer().clone(),
        num_values: page.num_values(),
        encoding: Encoding::PLAIN,
        def_level_encoding: Encoding::RLE,
        rep_level_encoding: Encoding::RLE,
        statistics: None,
    };
    let column = ColumnDescriptor::new(column.self_type_ptr(), 0, 0, column.path().clone());
    let pages = Box::new(Pages::new([entries].into(), None));
    let mut values = values_of(Arc::new(column), pages, writer);
    let mut texts = Texts::default();
    while texts.ends.len() < count {
        let wanted = ENTRIES_AT_ONCE.min(count - texts.ends.len());
        values.clear();
        let got = values.read(wanted, (None, None))?;
        if got == 0 {
            return Err(short());
        }
        for entry in 0..got {
            values.write(entry, &mut texts.text);
            texts.ends.push(texts.text.len());
        }
    }
    Ok(texts)
}

impl Writer {
    fn write_bytes(self, value: &[u8], text: &mut Vec<u8>) {
        let is_cell = self.form == Form::Cell && self.meaning.is_text();
        match is_cell && str::from_utf8(value).is_ok() {
            true => write_cell(value, text),
            // Hex digits and values of other types never need quotes.
            false => self.meaning.write_bytes(value, text),
        }
    }
}

impl Texts {
    fn get(&self, index: usize) -> Option<&[u8]> {
        let start = match index.checked_sub(1) {
            None => 0,
            Some(before) => *self.ends.get(before)?,
        };
        self.text.get(start..*self.ends.get(index)?)
    }
}
