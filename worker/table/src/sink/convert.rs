//! Writes a result of CSV as one file with types. CSV has none, so its parts are read twice: to
//! find the type that fits all values of a column, and to write them.

use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;

use datafusion::common::DataFusionError;
use vivat_engine::{
    EngineError, FileSplit, LocalFiles, WholeFile, csv_header, csv_header_line,
    header_of_another_file,
};
use vivat_shared::attempt::Counters;
use vivat_shared::reading::Reading;

use crate::errors::failed;
use crate::sink::{Layout, Sink};
use crate::source::OwnTable;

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
    let counters =
        table.read(&mut |batch| sink.write(&batch).map_err(|error| unwritten(&error)))?;
    sink.finish().map_err(|error| unwritten(&error))?;
    Ok(counters)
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

fn unwritten(error: &DataFusionError) -> EngineError {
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
