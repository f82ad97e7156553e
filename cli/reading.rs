//! Checks the flags that describe a job's input format, and detects what they leave open.

use std::collections::BTreeMap;

use vivat_client::host;
use vivat_shared::job::InputFormat;
use vivat_shared::reading::{Reading, TableFormat};
use vivat_worker::other_table_format;

use crate::args::reading::ReadingArgs;
use crate::failure::Failure;
use crate::paths::{Place, PlaceKind};

/// Takes the settings for reading the input out of a program's parameters.
///
/// # Errors
///
/// Exit 2 for invalid settings.
pub fn reading_of(parameters: &mut BTreeMap<String, String>) -> Result<Reading, Failure> {
    let taken = Reading::take_from(parameters);
    taken.map_err(|error| Failure::usage(error.to_string()))
}

/// Detects the format of a local table if the user names none. Remote files are assumed to be CSV.
/// If that is wrong, the reader's error says which format to name.
pub fn table_format(inputs: &[Place], typed: &ReadingArgs) -> TableFormat {
    let says_csv = typed.delimiter.is_some() || typed.quote.is_some() || typed.skip_lines.is_some();
    let first = inputs
        .first()
        .filter(|place| place.kind == PlaceKind::Files && !says_csv);
    let first = first.map(|place| place.clone().input(&host::identity()));
    let found = first.and_then(|pattern| other_table_format(&pattern));
    found.unwrap_or(TableFormat::Csv)
}

/// Refuses settings that would have no effect, and unknown encodings.
///
/// # Errors
///
/// Exit 2, with a hint.
pub fn check_reading(reading: &Reading, format: InputFormat) -> Result<(), Failure> {
    let of_tables = [
        ("--delimiter", reading.delimiter.is_some()),
        ("--decimal", reading.decimal.is_some()),
        ("--quote", reading.quote.is_some()),
        ("--escape", reading.escape.is_some()),
        ("--skip-lines", reading.skip_lines > 0),
        ("--comment-lines", reading.comment.is_some()),
    ];
    let given = of_tables.iter().find(|(_, is_given)| *is_given);
    let is_csv = format == InputFormat::Csv && reading.table == TableFormat::Csv;
    if let (Some((flag, _)), false) = (given, is_csv) {
        return Err(
            Failure::usage(format!("{flag} has no effect on this format"))
                .hint("it says how a table is written: add --format csv"),
        );
    }
    if reading.log_pattern.is_some() && reading.table != TableFormat::Log {
        return Err(Failure::usage("--log-pattern has no effect on this format")
            .hint("it says how the lines of a log are written: add --format log"));
    }
    check_values(reading)
}

/// Refuses invalid patterns of logs, and unknown encodings.
///
/// # Errors
///
/// Exit 2, with a hint.
pub fn check_values(reading: &Reading) -> Result<(), Failure> {
    if let Some(pattern) = &reading.log_pattern {
        vivat_worker::check_log_pattern(pattern)
            .map_err(|error| Failure::usage(format!("--log-pattern: {error}")))?;
    }
    match &reading.encoding {
        Some(label) if !vivat_worker::knows_encoding(label) => {
            Err(Failure::usage(format!("there is no encoding `{label}`"))
                .hint("utf-8, utf-16, windows-1252, iso-8859-2, shift_jis, gb18030, ..."))
        }
        Some(_) | None => Ok(()),
    }
}
