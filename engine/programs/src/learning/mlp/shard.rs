//! Reads and checks the rows of a shard, and defines what map tasks send to the reduce task.

use std::path::Path;

use serde::{Deserialize, Serialize};
use vivat_engine::TableView;
use vivat_mapreduce::{CsvHeader, ProgramError, Record};

use super::net::Rows;
use crate::learning::number_table::{FileColumns, each_row};
use crate::learning::numbers::{self, Lines};

/// Reads the rows of one file or split.
#[derive(Debug)]
pub(super) struct RowReader<'t> {
    display: &'t str,
    classes: usize,
    lines: Lines,
    /// The current row: its numbers, then its class.
    numbers: Vec<f64>,
    /// Numbers in a row without its class, taken from the first row.
    features: Option<usize>,
}

/// One labelled row.
#[derive(Debug, Clone, Copy)]
pub(super) struct Row<'t> {
    pub(super) x: &'t [f64],
    pub(super) label: u32,
}

impl<'t> RowReader<'t> {
    pub(super) fn new(display: &'t str, classes: usize, split_offset: u64) -> Self {
        Self {
            display,
            classes,
            lines: Lines::new(split_offset),
            numbers: Vec::new(),
            features: None,
        }
    }

    /// Reads a line. Returns `None` if it is blank.
    ///
    /// # Errors
    ///
    /// Returns an error with the file, the line and what is wrong.
    pub(super) fn read(&mut self, record: Record<'_>) -> Result<Option<Row<'_>>, ProgramError> {
        self.lines.pass(record);
        if record.bytes.trim_ascii().is_empty() {
            return Ok(None);
        }
        match self.parse(record.bytes) {
            Ok(label) => {
                let x = &self.numbers[..self.numbers.len() - 1];
                Ok(Some(Row { x, label }))
            }
            Err(detail) => Err(self.lines.refused(self.display, record, &detail)),
        }
    }

    fn parse(&mut self, line: &[u8]) -> Result<u32, String> {
        self.numbers.clear();
        let columns = numbers::read(line, &mut self.numbers)?;
        let features = columns - 1;
        if features == 0 {
            return Err("it has one column: a row is numbers and, last, its class".to_owned());
        }
        let expected = *self.features.get_or_insert(features);
        if features != expected {
            return Err(format!(
                "it has {columns} columns, and the rows before it have {}",
                expected + 1
            ));
        }
        label(self.numbers[features], self.classes)
    }
}

/// Returns the class that a number stands for.
pub(super) fn label(number: f64, classes: usize) -> Result<u32, String> {
    let bound = u32::try_from(classes).unwrap_or(u32::MAX);
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "what does not fit is another number, and refused"
    )]
    let label = number as u32;
    if label < bound && f64::from(label) == number {
        return Ok(label);
    }
    Err(format!(
        "its class, the last column, is {number}: with {classes} classes it is a whole number \
         from 0 to {}",
        bound.saturating_sub(1)
    ))
}

impl Rows {
    /// Adds a row.
    ///
    /// # Errors
    ///
    /// Returns an error if the row is not as long as the others.
    pub(super) fn push(&mut self, row: Row<'_>) -> Result<(), String> {
        if self.labels.is_empty() {
            self.features = row.x.len();
        }
        if self.features != row.x.len() {
            return Err(format!(
                "it has rows of {} columns and of {}",
                self.features + 1,
                row.x.len() + 1
            ));
        }
        self.x.extend_from_slice(row.x);
        self.labels.push(row.label);
        Ok(())
    }
}

/// Checks that a side file's columns are at the same positions as the input's. `input` has the
/// columns that the program sees. Rows are read by position, so a mismatch could take the class
/// from the wrong column.
///
/// # Errors
///
/// Returns an error if a column is at a different position, or if the file cannot be read.
pub(super) fn check_places(
    path: &Path,
    name: &str,
    view: &dyn TableView,
    input: &CsvHeader,
) -> Result<(), ProgramError> {
    let bytes = std::fs::read(path)
        .map_err(|error| ProgramError::new(format!("{name} cannot be read: {error}")))?;
    let failed = |error: ProgramError| ProgramError::new(format!("{name}: {}", error.detail));
    let Some(file) = CsvHeader::parse(&bytes, true).map_err(failed)? else {
        return Ok(());
    };
    let seen = view.header(&file).map_err(|it| failed(it.error))?;
    for (place, column) in input.names().iter().enumerate() {
        let column = String::from_utf8_lossy(column);
        if seen.column(&column).is_ok_and(|other| other != place) {
            return Err(ProgramError::new(format!(
                "{name}: column `{column}` is not at the same position as in the input; \
                 -p columns=... names the columns to read, the class last"
            )));
        }
    }
    Ok(())
}

/// Reads all rows of a side file. `view` is the program's view of tables, if it reads tables.
///
/// # Errors
///
/// Returns an error with the file and the line.
pub(super) fn read_file(
    path: &Path,
    name: &str,
    classes: usize,
    view: Option<&dyn TableView>,
) -> Result<Rows, ProgramError> {
    let bytes = std::fs::read(path)
        .map_err(|error| ProgramError::new(format!("{name} cannot be read: {error}")))?;
    let display = if view.is_some() { "" } else { name };
    let mut reader = RowReader::new(display, classes, 0);
    let mut rows = Rows::default();
    let take = |record: Record<'_>| -> Result<(), ProgramError> {
        match reader.read(record)? {
            Some(row) => rows.push(row).map_err(ProgramError::new),
            None => Ok(()),
        }
    };
    let read = match view {
        Some(view) => each_row(view, &bytes, take),
        None => lines_of(&bytes).try_for_each(take),
    };
    read.map_err(|error| match view {
        Some(_) => {
            let line = error.offset.map(|offset| line_at(&bytes, offset));
            let line = line
                .map(|line| format!("line {line}: "))
                .unwrap_or_default();
            ProgramError::new(format!("{name}: {line}{}", error.detail))
        }
        None => ProgramError {
            offset: None,
            ..error
        },
    })?;
    if rows.labels.is_empty() {
        return Err(ProgramError::new(format!("{name} has no rows")));
    }
    Ok(rows)
}

/// Returns the 1-based number of the line that contains `offset`.
fn line_at(bytes: &[u8], offset: u64) -> usize {
    let before = usize::try_from(offset)
        .ok()
        .and_then(|end| bytes.get(..end));
    1 + memchr::memchr_iter(b'\n', before.unwrap_or_default()).count()
}

fn lines_of(bytes: &[u8]) -> impl Iterator<Item = Record<'_>> {
    let mut offset = 0;
    let lines = bytes.split_inclusive(|byte| *byte == b'\n');
    lines.map(move |line| {
        let record = Record {
            bytes: line.strip_suffix(b"\n").unwrap_or(line),
            offset,
        };
        offset += line.len() as u64;
        record
    })
}

/// What a map task sends to the reduce task. The key is the index of the file.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) enum ShardResult {
    /// A row of a file that was cut into several splits.
    Row {
        /// Its numbers.
        x: Vec<f64>,
        /// Its class.
        label: u32,
    },
    /// The result of training a whole file.
    Trained(Trained),
    /// The columns of a file that is a table.
    Columns(FileColumns),
}

/// The result of training a shard in one round.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Trained {
    pub(super) rows: u64,
    pub(super) features: u32,
    pub(super) epochs: u32,
    /// Loss of the shard's own weights over its own rows.
    pub(super) loss: f64,
    pub(super) errors: u64,
    /// Change of each weight, `W` first.
    pub(super) deltas: Vec<f64>,
    /// The means of Adam, then its squares; empty for plain steps.
    pub(super) moments: Vec<f64>,
    /// Number of steps in the moments. For several shards, the smallest number.
    pub(super) steps: u64,
}
