//! Writes results that are tables as JSON lines or Parquet.
//!
//! Both have types, and CSV has none. So the parts of a result are read twice: first to find the
//! type that fits all values of a column, then to write them.

mod json_lines;
mod parquet;
mod stored;

use std::io::{self, Write};
use std::path::PathBuf;

use vivat_mapreduce::{CsvFields, CsvRow, ProgramError};
use vivat_shared::attempt::{InputFile, SplitRange};
use vivat_shared::job::InputFormat;
use vivat_shared::reading::Reading;

use self::stored::Found;
use crate::error::{EngineError, InputProblem};
use crate::input::{
    Input, InputOptions, LocalFiles, csv_header, csv_header_line, header_of_another_file,
};

/// A format other than CSV for results that are tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TableOutput {
    /// One JSON object per line.
    JsonLines,
    /// Parquet.
    Parquet,
}

/// Converts the parts of a table to another format. The first part has the header.
///
/// # Errors
///
/// The parts cannot be read or are not a table, or the output cannot be written.
pub fn write_table(
    parts: &[PathBuf],
    format: TableOutput,
    out: &mut (dyn Write + Send),
) -> Result<(), EngineError> {
    let table = Table::of(parts)?;
    let mut columns: Vec<Found> = table.names.iter().map(|_| Found::default()).collect();
    table.each_row(&mut |row| {
        for (column, value) in columns.iter_mut().zip(row.iter()) {
            column.add(value);
        }
        Ok(())
    })?;
    let columns = table.names.iter().cloned().zip(columns).collect();
    match format {
        TableOutput::JsonLines => json_lines::write(&table, columns, out),
        TableOutput::Parquet => parquet::write(&table, columns, out),
    }
}

/// A table in several files.
struct Table {
    names: Vec<String>,
    files: Vec<InputFile>,
}

/// The programs have written the parts, so they need no conversion.
fn as_is() -> Reading {
    Reading {
        as_is: true,
        ..Reading::default()
    }
}

impl Table {
    fn of(parts: &[PathBuf]) -> Result<Self, EngineError> {
        let mut table = Self {
            names: Vec::new(),
            files: Vec::new(),
        };
        let mut first = Vec::new();
        for part in parts {
            let display = part.file_name().unwrap_or_default().to_string_lossy();
            let mut file = LocalFiles::describe(part, &display)?;
            if file.bytes == 0 {
                continue;
            }
            let line = csv_header_line(&file, &LocalFiles, &as_is())?;
            if table.files.is_empty() {
                let header = csv_header(&file, &LocalFiles, &as_is())?;
                let names = header.iter().flat_map(|header| header.names());
                let names = names.map(|name| String::from_utf8_lossy(name).into_owned());
                table.names = names.collect();
                first = line;
            } else if line != first {
                file.header = header_of_another_file(&first);
            }
            table.files.push(file);
        }
        Ok(table)
    }

    fn each_row(
        &self,
        row: &mut dyn FnMut(&CsvFields<'_>) -> Result<(), EngineError>,
    ) -> Result<(), EngineError> {
        let reading = as_is();
        let options = InputOptions {
            format: InputFormat::Csv,
            reading: &reading,
        };
        let mut fields = CsvRow::default();
        for file in &self.files {
            let header = csv_header(file, &LocalFiles, &reading)?;
            let header_bytes = header.map_or(0, |header| header.end);
            let mut input = Input::open(file, &LocalFiles, options, 0..file.bytes)?;
            let range = SplitRange {
                file: 0,
                offset: 0,
                bytes: file.bytes,
            };
            let mut blocks = input.blocks(range, InputFormat::Csv, header_bytes)?;
            while let Some(block) = blocks.next()? {
                for record in block.records() {
                    let fields = fields.read(record, self.names.len());
                    row(&fields.map_err(|error| no_row(file, error))?)?;
                }
            }
        }
        Ok(())
    }
}

fn no_row(file: &InputFile, error: ProgramError) -> EngineError {
    EngineError::BadInput {
        display: file.display.clone(),
        problem: InputProblem::BadRecord {
            offset: error.offset.unwrap_or(0),
            line: None,
            detail: error.detail,
        },
    }
}

fn unwritten(source: io::Error) -> EngineError {
    EngineError::Output { source }
}
