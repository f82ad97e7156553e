//! Checks the flags that describe a job's input format, and detects what they leave open.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use vivat_client::host;
use vivat_files::source::delta::client_sees_table;
use vivat_files::source::{OwnOutput, other_table_format};
use vivat_shared::job::{InputFormat, StepSpec};
use vivat_shared::reading::{Quote, Reading, TableFormat};
use vivat_view::failure::Failure;

use super::paths::{Location, LocationKind};
use crate::args::reading::ReadingArgs;
use crate::args::settings::JobArgs;

/// How many inputs of a join are opened to compare their formats.
const LOOKED_MAX: usize = 16;

/// Takes the settings for reading the input out of a program's parameters.
///
/// # Errors
///
/// Exit 2 for invalid settings.
pub fn reading_of(parameters: &mut BTreeMap<String, String>) -> Result<Reading, Failure> {
    let taken = Reading::take_from(parameters);
    taken.map_err(|error| Failure::usage(error.to_string()))
}

/// Detects the format of a table if the user names none. Remote files are assumed to be CSV, unless
/// they are a Delta table. If that is wrong, the reader's error says which format to name.
pub fn table_format(inputs: &[Location], own: &OwnOutput, typed: &ReadingArgs) -> TableFormat {
    let says_csv = typed.reading(TableFormat::Csv).says_csv() || typed.skip_lines.is_some();
    let first = inputs.first().filter(|_| !says_csv);
    first
        .and_then(|place| detected_format(place, own))
        .unwrap_or(TableFormat::Csv)
}

/// Returns `None` if only the workers can tell.
fn detected_format(place: &Location, own: &OwnOutput) -> Option<TableFormat> {
    let pattern = place.clone().input(&host::identity());
    if place.kind == LocationKind::Files {
        Some(other_table_format(&pattern, own).unwrap_or_default())
    } else {
        client_sees_table(&pattern).then_some(TableFormat::Parquet)
    }
}

/// Returns true if programs over these tables run as queries: the tables have types, or a join has
/// several formats.
pub fn is_typed(
    inputs: &[Location],
    own: &OwnOutput,
    steps: &[StepSpec],
    flags: &JobArgs,
    reading: &Reading,
) -> bool {
    let has_types = |format: &TableFormat| format.is_typed() || *format == TableFormat::JsonLines;
    let mut formats = vec![reading.table];
    let is_named = flags.format.is_some_and(|it| it.table != TableFormat::Csv);
    if !is_named && steps.iter().any(|step| step.program == "join") {
        // A shell may have listed thousands of files. One with each suffix is enough.
        let mut suffixes = BTreeSet::new();
        let some = inputs.iter().filter(|place| {
            inputs.len() <= LOOKED_MAX
                || place.kind == LocationKind::Files
                    && suffixes.insert(Path::new(&place.path).extension())
        });
        formats.extend(
            some.take(LOOKED_MAX)
                .filter_map(|place| detected_format(place, own)),
        );
    }
    let is_mixed = flags.format.is_none() && formats.iter().any(|it| *it != reading.table);
    // Only text programs can skip records.
    flags.skipped_max == 0 && (is_mixed || formats.iter().any(has_types))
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
        ("--no-header", reading.no_header),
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

/// Refuses invalid patterns of logs, an escape without quotes, and unknown encodings.
///
/// # Errors
///
/// Exit 2, with a hint.
pub fn check_values(reading: &Reading) -> Result<(), Failure> {
    if let Some(pattern) = &reading.log_pattern {
        vivat_engine::check_log_pattern(pattern)
            .map_err(|error| Failure::usage(format!("--log-pattern: {error}")))?;
    }
    if reading.quote == Some(Quote(None)) && reading.escape.is_some() {
        return Err(Failure::usage("--escape has no effect with --quote none")
            .hint("it escapes only within quotes: leave out one of the two"));
    }
    match &reading.encoding {
        Some(label) if !vivat_engine::knows_encoding(label) => {
            Err(Failure::usage(format!("there is no encoding `{label}`"))
                .hint("utf-8, utf-16, windows-1252, iso-8859-2, shift_jis, gb18030, ..."))
        }
        Some(_) | None => Ok(()),
    }
}
