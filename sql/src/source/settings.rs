//! How the files of a table are read: the job's reading flags, and the table's own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use vivat_engine::{Compression, EngineError, ResultKind, WholeFile};
use vivat_engine::{check_log_pattern, knows_encoding};
use vivat_shared::job::InputFormat;
use vivat_shared::reading::{PREFIX, Reading, TableFormat};

use super::{ColumnOptions, DamageLimit};

/// The flags that `read` takes beside `format`.
const FLAGS: [&str; 9] = [
    "comment-lines",
    "decimal",
    "delimiter",
    "encoding",
    "escape",
    "log-pattern",
    "no-header",
    "quote",
    "skip-lines",
];

/// The format that the user has named.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Named {
    /// The files tell.
    #[default]
    Nothing,
    Lines,
    Table(TableFormat),
    /// The files tell, unless they look like plain lines.
    AnyTable(TableFormat),
}

/// What gets the columns of a table.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Consumer {
    /// A user's function.
    #[default]
    Batches,
    /// A program, for which dates and times in a text stay texts.
    Program,
    /// A query, which may use texts like `$5` by value.
    Sql,
}

/// The settings of one table.
#[derive(Debug, Clone, Default)]
pub(crate) struct Settings {
    pub(crate) columns: Arc<ColumnOptions>,
    format: Named,
    reading: Reading,
    pub(super) consumer: Consumer,
    /// Columns may get metadata for remarks on JSON, and about their lack of values.
    pub(super) has_hints: bool,
    /// The version of a Delta table that the query asks for.
    pub(super) version: Option<u64>,
    /// The query asks for so many commits of a Delta table, instead of its rows.
    pub(super) history: Option<usize>,
    /// Only a job that removes rows has one.
    pub(crate) damage_limit: Option<DamageLimit>,
    /// The value of `--skip-bad-records`.
    pub(crate) skipped_max: u64,
    /// A ledger notes its files as loaded.
    pub(crate) is_loaded_once: bool,
    /// The job may change the columns of its Delta table, so files that differ need no remark.
    pub(crate) expects_new_columns: bool,
    /// Lines of JSON that are `null` are passed over.
    pub(crate) skips_null_lines: bool,
    /// Passes note how the values are written.
    pub(crate) notes_forms: bool,
    /// A column or key with one of these names, in lower case, has no type while it has no value.
    pub(crate) untyped_names: Arc<BTreeSet<String>>,
}

impl Settings {
    /// Returns the settings of a step.
    pub(crate) fn new(format: InputFormat, reading: Reading) -> Self {
        let format = match format {
            InputFormat::Csv => Named::Table(reading.table),
            // An earlier step may have written JSON lines or Parquet.
            InputFormat::Text if !reading.as_is => Named::Lines,
            InputFormat::Text | InputFormat::WholeFile | InputFormat::Fixed(_) => Named::Nothing,
        };
        let reading = Reading {
            as_is: false,
            table: TableFormat::Csv,
            ..reading
        };
        Self {
            columns: Arc::default(),
            format,
            reading,
            consumer: Consumer::Batches,
            has_hints: false,
            version: None,
            history: None,
            damage_limit: None,
            skipped_max: 0,
            is_loaded_once: false,
            expects_new_columns: false,
            skips_null_lines: false,
            notes_forms: false,
            untyped_names: Arc::default(),
        }
    }

    /// Returns the version of a Delta table that the query asks for.
    pub(crate) fn version(&self) -> Option<u64> {
        self.version
    }

    /// Returns the settings of a query.
    pub(crate) fn of_sql(query: &str, format: InputFormat, reading: Reading) -> Self {
        Self {
            consumer: Consumer::Sql,
            // DataFusion refuses a recursive query whose two parts differ in their metadata.
            has_hints: !query.to_lowercase().contains("recursive"),
            ..Self::new(format, reading)
        }
    }

    /// Returns the settings of a program. The tables of a join may have different formats.
    pub(crate) fn of_program(reading: Reading, is_join: bool) -> Self {
        let format = if is_join {
            Named::AnyTable(reading.table)
        } else {
            Named::Table(reading.table)
        };
        Self {
            format,
            consumer: Consumer::Program,
            ..Self::new(InputFormat::Csv, reading)
        }
    }

    /// Returns these settings with the flags of a table, or what is wrong with one of them.
    pub(crate) fn with(&self, flags: &[(String, String)]) -> Result<Self, String> {
        let (mut format, mut parameters) = (self.format, BTreeMap::new());
        self.reading.add_to(&mut parameters);
        let (mut version, mut history) = (self.version, self.history);
        for (name, value) in flags {
            match (name.as_str(), value.as_str()) {
                ("format", "text") => format = Named::Lines,
                ("format", "csv") => format = Named::Table(TableFormat::Csv),
                ("format", other) => {
                    let unknown =
                        format!("`{other}` is not text, csv, jsonl, log, parquet or arrow");
                    format = Named::Table(TableFormat::named(other).ok_or(unknown)?);
                }
                ("version", number) => {
                    let wrong = |_| format!("a version is a whole number, not `{number}`");
                    version = Some(number.parse().map_err(wrong)?);
                }
                ("history", "all") => history = Some(usize::MAX),
                ("history", count) => {
                    let wrong = |_| format!("a number of commits is whole, not `{count}`");
                    history = Some(count.parse().map_err(wrong)?);
                }
                ("encoding", label) if !knows_encoding(label) => {
                    return Err(format!("there is no encoding `{label}`"));
                }
                (name, _) if FLAGS.contains(&name) => {
                    parameters.insert(format!("{PREFIX}{name}"), value.clone());
                }
                (name, _) => {
                    let known = FLAGS.join(", ").replace('-', "_");
                    return Err(format!(
                        "`read` has no `{name}`, but format, {known}, version"
                    ));
                }
            }
        }
        let reading = Reading::take_from(&mut parameters)
            .map_err(|error| error.to_string().replacen(PREFIX, "", 1))?;
        if let Some(pattern) = &reading.log_pattern {
            check_log_pattern(pattern).map_err(|error| format!("log_pattern: {error}"))?;
        }
        Ok(Self {
            format,
            reading,
            version,
            history,
            ..self.clone()
        })
    }

    /// Returns true if the user has said that the files are plain lines.
    pub(super) fn reads_lines(&self) -> bool {
        self.format == Named::Lines
    }

    /// Returns true if the user or the file's name says that it is Parquet.
    pub(super) fn expects_parquet(&self, file: &WholeFile) -> bool {
        match self.format {
            Named::Lines => false,
            Named::Table(format) => format == TableFormat::Parquet,
            Named::Nothing | Named::AnyTable(_) => {
                vivat_engine::typed::is_named_parquet(&file.file)
            }
        }
    }

    /// Returns the format of a file; `None` for plain lines.
    pub(super) fn format_of(&self, file: &WholeFile) -> Result<Option<TableFormat>, EngineError> {
        let says_csv = self.reading.says_csv();
        Ok(match self.format {
            Named::Lines => None,
            Named::Table(format) => Some(format),
            Named::AnyTable(format) => Some(file.format(&self.reading)?.unwrap_or(format)),
            Named::Nothing => match file.format(&self.reading)? {
                None | Some(TableFormat::Csv) if self.reading.log_pattern.is_some() => {
                    Some(TableFormat::Log)
                }
                // A damaged first page must not turn Parquet into lines of text.
                None if has_marks_of_parquet(file) => Some(TableFormat::Parquet),
                None if says_csv => Some(TableFormat::Csv),
                // The first record may be damaged.
                None if has_suffix(file, &["json", "jsonl", "ndjson"]) => {
                    Some(TableFormat::JsonLines)
                }
                // Times like `10:00:00,123` look like fields, and the first line would be lost.
                Some(TableFormat::Csv) if !says_csv && has_suffix(file, &["log"]) => None,
                found => found,
            },
        })
    }

    /// Returns how the engine reads a file of this format.
    pub(super) fn reading(
        &self,
        result: Option<ResultKind>,
        format: Option<TableFormat>,
    ) -> Reading {
        // A part may have a single row, from which no delimiter can be guessed.
        let of_result = ","
            .parse()
            .ok()
            .filter(|_| result == Some(ResultKind::Table));
        Reading {
            table: format.unwrap_or_default(),
            delimiter: self.reading.delimiter.or(of_result),
            skips_bad: self.skips_null_lines && format == Some(TableFormat::JsonLines),
            skipped_max: self.skipped_max,
            ..self.reading.clone()
        }
    }
}

fn has_marks_of_parquet(file: &WholeFile) -> bool {
    let is_at = |at: u64| file.bytes(at..at + 4).is_ok_and(|mark| mark == b"PAR1");
    is_at(0) && is_at(file.file.bytes.saturating_sub(4))
}

/// Returns true if one of the suffixes is the name's last, apart from those of compression and
/// rotation.
fn has_suffix(file: &WholeFile, suffixes: &[&str]) -> bool {
    let name = file.file.display.rsplit('/').next().unwrap_or_default();
    let is_added =
        |suffix: &&str| Compression::is_extension(suffix) || suffix.parse::<u64>().is_ok();
    name.split('.')
        .skip(1)
        .filter(|suffix| !is_added(suffix))
        .last()
        .is_some_and(|last| suffixes.contains(&last))
}
