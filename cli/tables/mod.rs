//! All that the command line needs of `vivat-table`, except for the command `sql`.
//!
//! `vivat-lite` has `lite/tables.rs` in place of this folder, with the same functions.

mod delta;

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use vivat_engine::EngineError;
use vivat_programs::ProgramEntry;
use vivat_shared::attempt::Counters;
use vivat_table::Statement;
use vivat_view::failure::Failure;

pub use self::delta::describe_delta;
use crate::args::job::ResultFormat;
pub use vivat_table::isolate_queries;

/// Checks that this binary has tables.
///
/// # Errors
///
/// Only in `vivat-lite`.
pub fn require() -> Result<(), Failure> {
    Ok(())
}

/// Lets this process read and write tables, and returns the program `sql`.
pub fn install() -> Option<ProgramEntry> {
    vivat_table::install();
    Some(vivat_table::ENTRY)
}

/// Serves a worker's queries, if this process was started for that.
pub fn serve_if_asked() -> Option<ExitCode> {
    (std::env::args_os().nth(1)? == vivat_table::QUERY_PROCESS_ARGUMENT)
        .then(|| vivat_table::serve_queries(crate::process::system::allow_huge_pages))
}

/// Returns true if the result of a query is its plan.
pub fn explains(query: &str) -> bool {
    vivat_table::statements(query).is_ok_and(|all| all.iter().any(Statement::explains))
}

/// Writes the parts of a table in the format with this name. Returns the counters of what was
/// corrected.
///
/// # Errors
///
/// The parts cannot be read, or the output cannot be written.
pub fn convert(
    parts: &[PathBuf],
    stored: ResultFormat,
    name: &str,
    out: impl Write + Send + 'static,
) -> Result<Counters, EngineError> {
    match stored {
        ResultFormat::Parquet => vivat_table::convert_parquet(parts, name, out)?,
        ResultFormat::Jsonl => vivat_table::convert_json(parts, name, out)?,
        ResultFormat::Csv | ResultFormat::Spreadsheet => {
            return vivat_table::convert(parts, name, out);
        }
    }
    Ok(Counters::new())
}
