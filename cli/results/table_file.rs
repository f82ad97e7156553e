//! Writes results that are tables as one file, in the format that the user asked for.
//!
//! Programs write CSV, and queries any [`Encoding`]. In JSON lines and Parquet, each value has a
//! type. All parts go into one file, so that a column has one type.

use std::fs::File;
use std::io::{self, BufWriter, IsTerminal, Write};
use std::path::{Path, PathBuf};

use vivat_engine::EngineError;
use vivat_files::output::delta::is_taken_for_leftover;
use vivat_files::source::delta::is_local_table;
use vivat_shared::attempt::Counters;
use vivat_shared::compat::Figures;
use vivat_shared::job::{JobSpec, StepSpec};
use vivat_shared::passed_over::PassedOver;
use vivat_shared::stage::PART_SUFFIX;
use vivat_view::compat;
use vivat_view::failure::Failure;
use vivat_view::job_text::RESULT_PREFIX;
use vivat_view::query::{NoTable, no_table, other_format};

use crate::app::App;
use crate::args::job::ResultFormat;
use crate::process::signals::Interrupt;
use crate::process::temporary::TemporaryDir;

/// How the parts of a table are written.
#[derive(Debug, Clone)]
pub struct Encoding {
    pub format: ResultFormat,
    /// `gz`, `zst`, or empty.
    compression: String,
    /// Each part of CSV has a header, and not only the first.
    repeats_header: bool,
}

impl Encoding {
    const CSV: Self = Self {
        format: ResultFormat::Csv,
        compression: String::new(),
        repeats_header: false,
    };

    /// Returns the encoding of the table that the last of these steps writes.
    pub fn new(steps: &[StepSpec]) -> Self {
        let Some(step) = steps.last().filter(|step| step.has_stages()) else {
            return Self::CSV;
        };
        let name = other_format(step).unwrap_or("csv");
        let (format, compression) = name.split_once('.').unwrap_or((name, ""));
        let suffix = step.parameters.get(PART_SUFFIX);
        Self {
            format: match format {
                "csv" => ResultFormat::Csv,
                "jsonl" => ResultFormat::Jsonl,
                _ => ResultFormat::Parquet,
            },
            compression: compression.to_owned(),
            repeats_header: format == "csv" && suffix.is_some_and(|suffix| !suffix.is_empty()),
        }
    }

    /// Returns true if the parts, one after the other, are one file of CSV.
    fn is_plain_csv(&self) -> bool {
        self.format == ResultFormat::Csv && self.compression.is_empty() && !self.repeats_header
    }
}

/// The parts of a table on this machine, in order.
#[derive(Debug)]
pub struct StoredTable {
    pub parts: Vec<PathBuf>,
    pub encoding: Encoding,
}

/// Checks that the result of a job that has run is a table with a header, and returns its encoding.
///
/// # Errors
///
/// Exit 2 if it is not, 4 if the leader is too old to tell.
pub fn check_result(spec: Option<&JobSpec>) -> Result<Encoding, Failure> {
    let spec = compat::known_spec(spec, "does not tell whether a result is a table")?;
    let message = match no_table(&spec.steps, spec.format) {
        None | Some(NoTable::Written(_)) => return Ok(Encoding::new(&spec.steps)),
        Some(NoTable::Lines(program)) => {
            format!("--output-format is for tables, and {program} wrote lines")
        }
        Some(NoTable::Json) => "the result was written with -p output=json".to_owned(),
        Some(NoTable::NoHeader) => "the result was written with -p header=none".to_owned(),
    };
    Err(Failure::usage(message).hint("leave out --output-format to get it as it is"))
}

/// Refuses to print Parquet on a terminal. `hint` says where else it can go.
///
/// # Errors
///
/// Exit 2 in that case.
pub fn check_terminal(format: ResultFormat, hint: &str) -> Result<(), Failure> {
    if format == ResultFormat::Parquet && io::stdout().is_terminal() {
        return Err(Failure::usage("Parquet is not for terminals").hint(hint));
    }
    Ok(())
}

/// Refuses to write a file into a Delta table whose vacuum would delete it. Unlike a folder of
/// parts, a single file has no marker that shows it to be a result.
///
/// # Errors
///
/// Exit 2 in that case.
pub fn check_survives_vacuum(path: &Path) -> Result<(), Failure> {
    // Links and `..` are resolved as far as the folders exist.
    let path = Path::new(".").join(path);
    let real = path
        .ancestors()
        .skip(1)
        .find_map(|folder| {
            Some(
                folder
                    .canonicalize()
                    .ok()?
                    .join(path.strip_prefix(folder).ok()?),
            )
        })
        .unwrap_or_default();
    for folder in real.ancestors().skip(1) {
        if let Ok(below) = real.strip_prefix(folder)
            && is_taken_for_leftover(&below.to_string_lossy())
            && is_local_table(folder)
        {
            let message = format!(
                "the output is inside the Delta table {}, whose vacuum would delete it",
                folder.display()
            );
            return Err(Failure::usage(message).hint("name a file beside that table"));
        }
    }
    Ok(())
}

/// Makes a temporary directory for parts that this process fetches.
///
/// # Errors
///
/// If the system refuses.
pub fn scratch() -> Result<TemporaryDir, Failure> {
    TemporaryDir::new(RESULT_PREFIX)
}

/// Makes a temporary directory for parts that a job writes.
///
/// # Errors
///
/// If the system refuses.
pub fn job_scratch(app: &App) -> Result<TemporaryDir, Failure> {
    TemporaryDir::for_job(app.cluster.is_some(), RESULT_PREFIX)
}

/// Does the same in the directory of an embedded cluster.
///
/// # Errors
///
/// If the system refuses.
pub fn scratch_in(directory: &Path) -> Result<TemporaryDir, Failure> {
    TemporaryDir::unswept(directory, RESULT_PREFIX)
}

/// Writes the table to standard output.
///
/// # Errors
///
/// Those of [`write`].
pub async fn print(app: &App, table: StoredTable, format: ResultFormat) -> Result<(), Failure> {
    write(
        app,
        table,
        format,
        crate::process::terminal::stdout()?,
        Failure::output,
    )
    .await
}

/// Writes the table to an open file. `path` is for error messages.
///
/// # Errors
///
/// Those of [`write`].
pub async fn write_to(
    app: &App,
    table: StoredTable,
    format: ResultFormat,
    file: File,
    path: &Path,
) -> Result<(), Failure> {
    let path = path.to_owned();
    let failed = move |error: &io::Error| Failure::file("write", &path, error);
    write(app, table, format, file, failed).await
}

/// Writes on a thread of its own, so that Ctrl-C works meanwhile.
///
/// # Errors
///
/// If the parts are not a table or cannot be read, the file cannot be written, or Ctrl-C was
/// pressed.
async fn write(
    app: &App,
    table: StoredTable,
    format: ResultFormat,
    file: impl Write + Send + 'static,
    failed: impl Fn(&io::Error) -> Failure + Send + 'static,
) -> Result<(), Failure> {
    let mut interrupt = Interrupt::new()?;
    let writing =
        tokio::task::spawn_blocking(move || write_now(&table, format, Box::new(file), &failed));
    tokio::select! {
        written = writing => {
            let failed = |_| Err(Failure::failed("writing the result failed"));
            let why = PassedOver::NoUtf8;
            let count = Figures(&written.unwrap_or_else(failed)?).passed_over(why);
            if count > 0 {
                let remedy = why.remedy().unwrap_or_default();
                let what = "had bytes that are not UTF-8, which became U+FFFD";
                app.note(&format!("{count} of the values {what}: {remedy}"));
            }
            Ok(())
        }
        () = interrupt.wait() => {
            let message = "interrupted: the result was not written";
            Err(Failure::interrupted(message))
        }
    }
}

fn write_now(
    table: &StoredTable,
    format: ResultFormat,
    file: Box<dyn Write + Send>,
    failed: &dyn Fn(&io::Error) -> Failure,
) -> Result<Counters, Failure> {
    use ResultFormat::{Csv, Jsonl, Parquet, Spreadsheet};

    let StoredTable { parts, encoding } = table;
    let needs_plain_csv = format == Spreadsheet || encoding.format == Csv && format != Csv;
    if needs_plain_csv && !encoding.is_plain_csv() {
        let scratch = scratch()?;
        let plain = as_plain_csv(table, scratch.path().join("table"))?;
        return write_now(&plain, format, file, failed);
    }

    let out = BufWriter::with_capacity(super::parts::BUFFER_BYTES, file);
    let name = match format {
        Csv => "csv",
        Jsonl => "jsonl",
        Parquet => "parquet",
        Spreadsheet => {
            super::spreadsheet::convert(parts, out, failed)?;
            return Ok(Counters::new());
        }
    };
    // Files of Parquet, one after the other, would be no file of Parquet.
    let written = if encoding.format == format && (format != Parquet || parts.len() == 1) {
        vivat_engine::concatenate(parts, &encoding.compression, encoding.repeats_header, out)
            .map(|()| Counters::new())
    } else {
        crate::tables::convert(parts, encoding.format, name, out)
    };
    match written {
        Ok(corrected) => Ok(corrected),
        Err(EngineError::Output { source }) => Err(failed(&source)),
        Err(other) => Err(Failure::from(&other.cause())),
    }
}

fn as_plain_csv(table: &StoredTable, path: PathBuf) -> Result<StoredTable, Failure> {
    let failed = |error: &io::Error| Failure::file("write", &path, error);
    let file = File::create(&path).map_err(|error| failed(&error))?;
    write_now(table, ResultFormat::Csv, Box::new(file), &failed)?;
    Ok(StoredTable {
        parts: vec![path],
        encoding: Encoding::CSV,
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn parts_become_one_table_in_each_format() {
        let directory = tempfile::tempdir().unwrap();
        let parts = ["city,count\nOslo,3\n", "Rome,20\n", ""];
        let parts = parts.iter().enumerate().map(|(number, text)| {
            let path = directory.path().join(format!("part-{number:05}"));
            fs::write(&path, text).unwrap();
            path
        });
        let table = StoredTable {
            parts: parts.collect(),
            encoding: Encoding::CSV,
        };
        for (format, expected) in [
            (ResultFormat::Csv, "city,count\nOslo,3\nRome,20\n"),
            (
                ResultFormat::Jsonl,
                "{\"city\":\"Oslo\",\"count\":3}\n{\"city\":\"Rome\",\"count\":20}\n",
            ),
        ] {
            let path = directory.path().join("table");
            let file = File::create(&path).unwrap();
            write_now(&table, format, Box::new(file), &Failure::output).unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), expected);
        }
    }
}
