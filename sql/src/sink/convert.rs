//! Writes the parts of a result as one file. CSV has no types, so its parts are read twice: to find
//! the type that fits all values of a column, and to write them.

use std::fmt::Display;
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use datafusion::arrow::datatypes::Schema;
use datafusion::common::DataFusionError;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use vivat_engine::{
    EngineError, FileSplit, LocalFiles, WholeFile, csv_header, csv_header_line,
    header_of_another_file,
};
use vivat_shared::attempt::Counters;
use vivat_shared::reading::Reading;

use crate::errors::failed;
use crate::sink::{Layout, Sink};
use crate::source::{OwnTable, no_table};

/// Converts the parts of a table to `jsonl` or `parquet`. The first part has the header. Returns
/// the counters of what was corrected.
///
/// # Errors
///
/// The parts cannot be read or are not a table, or the output cannot be written.
pub fn convert(
    parts: &[PathBuf],
    format: &str,
    out: impl Write + Send + 'static,
) -> Result<Counters, EngineError> {
    let (splits, names) = splits(parts)?;
    // JSON has no times and no limit of digits, so these stay as they are written.
    let table = OwnTable::new(splits, format == "jsonl")?;
    let trimmed = Some(vec![false; names.len()]);
    let layout = Layout::new(names, trimmed);
    let mut sink = Sink::new(format, table.schema(), &layout, true, Box::new(out))
        .map_err(|error| unwritten(&error))?;
    let observed =
        table.read(&mut |batch| sink.write(&batch).map_err(|error| unwritten(&error)))?;
    sink.finish().map_err(|error| unwritten(&error))?;
    Ok(observed.counters)
}

/// Converts the Parquet that a query has written to `csv`, `jsonl` or one file of `parquet`.
///
/// # Errors
///
/// The parts cannot be read, or the output cannot be written.
pub fn convert_parquet(
    parts: &[PathBuf],
    format: &str,
    out: impl Write + Send + 'static,
) -> Result<(), EngineError> {
    if format == "parquet" {
        return super::row_groups::join(parts, out);
    }
    let open = |part: &Path| {
        let file = File::open(part).map_err(|error| unread(part, &error))?;
        ParquetRecordBatchReaderBuilder::try_new(file).map_err(|error| unread(part, &error))
    };
    let Some(first) = parts.first() else {
        return Ok(());
    };
    let mut sink =
        query_sink(format, open(first)?.schema(), out).map_err(|error| unwritten(&error))?;
    for part in parts {
        for batch in open(part)?.build().map_err(|error| unread(part, &error))? {
            let batch = batch.map_err(|error| unread(part, &error))?;
            sink.write(&batch).map_err(|error| unwritten(&error))?;
        }
    }
    sink.finish().map(drop).map_err(|error| unwritten(&error))
}

/// Begins a file whose values are written as a query writes them.
pub(crate) fn query_sink(
    format: &str,
    schema: &Schema,
    out: impl Write + Send + 'static,
) -> Result<Sink, DataFusionError> {
    let names = schema.fields().iter().map(|field| field.name().clone());
    let layout = Layout::new(names.collect(), None);
    Sink::new(format, schema, &layout, true, Box::new(out))
}

pub(super) fn unread(part: &Path, error: &dyn Display) -> EngineError {
    no_table(&part.to_string_lossy(), error.to_string())
}

/// Returns the parts that are not empty, and the names of the columns.
fn splits(parts: &[PathBuf]) -> Result<(Vec<FileSplit>, Vec<String>), EngineError> {
    // Programs have written the parts, so they need no conversion.
    let reading = Reading {
        as_is: true,
        ..Reading::default()
    };
    let (mut splits, mut names, mut first) = (Vec::new(), Vec::new(), None::<Vec<u8>>);
    for part in parts {
        let display = part.file_name().unwrap_or_default().to_string_lossy();
        let mut file = LocalFiles::describe(part, &display)?;
        if file.bytes == 0 {
            continue;
        }
        let line = csv_header_line(&file, &LocalFiles, &reading)?;
        match &first {
            Some(first) if line != *first => file.header = header_of_another_file(first),
            Some(_) => {}
            None => {
                let header = csv_header(&file, &LocalFiles, &reading)?;
                let own = header.iter().flat_map(|header| header.names());
                names.extend(own.map(|name| String::from_utf8_lossy(name).into_owned()));
                first = Some(line);
            }
        }
        splits.push(FileSplit {
            range: 0..file.bytes,
            may_guess: false,
            whole: WholeFile {
                file,
                opener: Arc::new(LocalFiles),
                result: None,
            },
            reading: reading.clone(),
        });
    }
    Ok((splits, names))
}

pub(crate) fn unwritten(error: &DataFusionError) -> EngineError {
    let mut causes = std::iter::successors(Some(error as &dyn std::error::Error), |cause| {
        cause.source()
    });
    match causes.find_map(|cause| cause.downcast_ref::<io::Error>()) {
        Some(cause) => EngineError::Output {
            source: io::Error::new(cause.kind(), cause.to_string()),
        },
        None => failed(format!(
            "the result cannot be converted: {}",
            error.message()
        )),
    }
}
