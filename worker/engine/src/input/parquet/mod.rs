//! Reads Parquet files as tables. A field of a nested group becomes the column `outer.inner`; lists
//! and maps are JSON.

mod chosen;
mod chunks;
mod codes;
mod fields;
mod file;
mod footer;
mod groups;
mod leaf;
mod meaning;
mod pages;
mod runs;
mod schema;
mod statistics;

use std::io;
use std::ops::Range;
use std::sync::Arc;

use parquet::errors::ParquetError;
use vivat_shared::reading::Reading;

use self::chunks::Chunks;
use self::file::Source;
use self::footer::Footer;
use self::leaf::Form;
use self::meaning::Meaning;
use self::schema::Column;
use super::kind::ValueKind;
use super::layer::{Below, Layer, PeekedReader, Rewrite};
use super::reader::{InputError, InputReader};
use super::rows::{end_row, header as header_of, write_cell};
use crate::error::InputProblem;

pub(crate) use self::fields::FieldRows;
pub(crate) use self::footer::forget_footer;

/// How every Parquet file begins and ends.
const MAGIC: &[u8] = b"PAR1";

/// Returns true if a file begins like Parquet. The magic bytes alone do not tell, because a text
/// may begin with them. In Parquet, a binary header or length follows.
#[must_use]
pub fn begins_like_parquet(front: &[u8]) -> bool {
    let is_binary = |byte: &u8| byte.is_ascii_control() && !byte.is_ascii_whitespace();
    let rest = front.strip_prefix(MAGIC).unwrap_or_default();
    rest.iter().take(size_of::<u32>()).any(is_binary)
}

struct Open {
    below: Below,
    footer: Arc<Footer>,
}

impl Open {
    fn new(file: Box<dyn InputReader>) -> Result<Self, InputError> {
        let file = PeekedReader::new(file, MAGIC.len())?;
        if file.front() != MAGIC || file.length().is_none() {
            return Err(InputError::Problem(InputProblem::Foreign {
                what: "not a Parquet file",
                advice: "leave out --format parquet, or say what it is, like --format jsonl",
            }));
        }
        let below = Below::new(Box::new(file));
        let footer = Footer::of(&Source::new(below.clone()));
        let footer = footer.map_err(|error| below.error(|| damaged(&error)))?;
        Ok(Self { below, footer })
    }

    /// Returns a reader of these row groups, each with its range of rows.
    fn chunks(&self, groups: Vec<(usize, Range<u64>)>) -> Chunks {
        let file = Source::new(self.below.clone());
        Chunks::new(file, Arc::clone(&self.footer), groups)
    }

    /// Returns the row groups of a split, each with its range of rows in the split.
    fn groups_in(&self, split: &Range<u64>) -> Vec<(usize, Range<u64>)> {
        let groups = self.footer.groups.iter();
        let groups = groups.map(|group| group.rows_in(split)).enumerate();
        groups.filter(|(_, rows)| !rows.is_empty()).collect()
    }

    fn columns(&self) -> Vec<Column> {
        schema::columns(self.footer.metadata.file_metadata().schema())
    }

    fn header(&self) -> Vec<u8> {
        header_of(self.columns().iter().map(|column| column.name.as_str()))
    }
}

fn damaged(error: &dyn std::fmt::Display) -> InputProblem {
    InputProblem::BadRecord {
        offset: 0,
        line: None,
        detail: format!("the Parquet file cannot be read: {error}"),
    }
}

/// Returns the CSV header of a file.
pub(super) fn header(file: Box<dyn InputReader>) -> Result<Vec<u8>, InputError> {
    Ok(Open::new(file)?.header())
}

/// Returns the CSV header of a file, and where it is cut into splits of about this size.
pub(super) fn plan(
    file: Box<dyn InputReader>,
    split_bytes: u64,
) -> Result<(Vec<u8>, Vec<u64>), InputError> {
    let open = Open::new(file)?;
    let cuts = groups::cuts(open.footer.groups.clone(), split_bytes);
    Ok((open.header(), cuts))
}

/// Returns the number of rows that belong to the splits before this offset.
pub(super) fn rows_before(file: Box<dyn InputReader>, offset: u64) -> Result<u64, InputError> {
    let footer = Open::new(file)?.footer;
    let groups = footer.groups.iter();
    Ok(groups.map(|group| group.rows_before(offset)).sum())
}

/// Returns the number of rows, and the names and types of the columns.
pub(super) fn describe(
    file: Box<dyn InputReader>,
) -> Result<(u64, Vec<(String, ValueKind)>), InputError> {
    let open = Open::new(file)?;
    let metadata = open.footer.metadata.file_metadata();
    let schema = metadata.schema_descr();
    let columns = open.columns().into_iter().map(|column| {
        let kind = column
            .part
            .leaf()
            .map(|leaf| Meaning::of(&schema.column(leaf)).kind());
        (column.name, kind.unwrap_or(ValueKind::Json))
    });
    Ok((
        u64::try_from(metadata.num_rows()).unwrap_or(0),
        columns.collect(),
    ))
}

/// Converts the rows that belong to `split` to CSV. The header ends with `\r` instead of a line
/// end, so that the first row is line 1. Columns that the program does not need are empty.
pub(super) fn as_table(
    file: Box<dyn InputReader>,
    split: Range<u64>,
    reading: &Reading,
) -> Result<Layer, InputError> {
    let open = Open::new(file)?;
    let mut begins = open.header();
    begins.push(b'\r');
    let columns = open.columns();
    let groups = open.groups_in(&split);
    let mut code = Rows {
        chunks: open.chunks(groups),
        needed: Vec::new(),
        commas: columns.len().saturating_sub(1),
        commas_behind: 0,
    };
    for (place, column) in columns.into_iter().enumerate() {
        code.commas_behind += usize::from(place > 0);
        if reading.needs(&column.name) {
            code.chunks.need(&column, Form::Cell);
            let commas = std::mem::take(&mut code.commas_behind);
            code.needed.push((commas, column));
        }
    }
    Ok(Layer::rewritten(open.below, begins, code, |error| {
        damaged(error)
    }))
}

struct Rows {
    chunks: Chunks,
    /// The columns that the program needs, and how many commas are before each one.
    needed: Vec<(usize, Column)>,
    /// The number of commas in a row, and the number after the last needed column.
    commas: usize,
    commas_behind: usize,
}

impl Rewrite for Rows {
    fn next(&mut self, text: &mut Vec<u8>) -> io::Result<bool> {
        let read = self.read(text);
        read.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, Arc::new(error)))
    }
}

impl Rows {
    fn read(&mut self, text: &mut Vec<u8>) -> Result<bool, ParquetError> {
        if !self.chunks.is_open() && !self.chunks.open_next()? {
            return Ok(false);
        }
        let rows = self.chunks.take_rows();
        let leaves = &mut self.chunks.leaves;
        for leaf in leaves.iter_mut() {
            leaf.fill(rows)?;
        }
        for _ in 0..rows {
            let start = text.len();
            for (commas, column) in &self.needed {
                text.resize(text.len() + commas, b',');
                match column.part.leaf() {
                    Some(leaf) => text.extend_from_slice(leaves[leaf].next().unwrap_or_default()),
                    None => write_cell(&column.part.json(leaves), text),
                }
            }
            text.resize(text.len() + self.commas_behind, b',');
            if text.len() - start == self.commas {
                end_row(start, text);
            }
            text.push(b'\n');
        }
        Ok(true)
    }
}
