//! Refuses a damaged input. The engine has the rules for all jobs, and this module adds those for
//! loads and for jobs that remove rows.
//!
//! A query answers in spite of short rows and a few odd lines, and remarks on them. A removal would
//! take the missing records for rows that must go. Scans do the check, so it costs no further pass,
//! and files that the query skips by their folders do not count.
//! With `--skip-bad-records`, CSV and logs are read once more, to count their bad records.

use datafusion::arrow::datatypes::Schema;
use vivat_engine::damage::{check_cut_off, check_odd_lines, may_be_growing};
use vivat_engine::scalar::Values;
use vivat_engine::typed::is_named_parquet;
use vivat_engine::{Compression, EngineError, FileSplit, InputOptions, WholeFile};
use vivat_shared::attempt::Counters;
use vivat_shared::compat::Figures;
use vivat_shared::job::InputFormat;
use vivat_shared::passed_over::PassedOver;
use vivat_shared::reading::TableFormat;
use vivat_shared::shown::thousands;

use super::{InspectedInput, Settings, no_table};

/// The reasons for which a record or a part of it is lost. A repeated header loses nothing.
const LOSSES: [PassedOver; 2] = [PassedOver::NoLogLine, PassedOver::ShortRow];

/// How much damage a removal accepts in one of its inputs.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DamageLimit {
    /// The value of `--skip-bad-records`, which is for all inputs together.
    pub(crate) skipped_max: u64,
    /// JSON lines may end within a record, because a later load goes on there.
    pub(crate) is_continued: bool,
}

/// Fails if the reader of a split has lost more than the settings allow, beside its `rows`.
pub(super) fn check_split(
    split: &FileSplit,
    counters: &Counters,
    rows: u64,
    settings: &Settings,
) -> Result<(), EngineError> {
    let (figures, file) = (Figures(counters), &split.whole.file);
    if figures.passed_over(PassedOver::CutOff) > 0 {
        check_end(split, settings)?;
    }
    let Some(limit) = settings.damage_limit else {
        let options = InputOptions {
            format: InputFormat::Csv,
            reading: &split.reading,
        };
        let odd_lines = figures.passed_over(PassedOver::NoLogLine);
        return check_odd_lines(file, split.whole.opener.as_ref(), options, odd_lines, rows);
    };

    if figures.passed_over(PassedOver::NoHeader) > 0 && !settings.columns.states_header {
        return Err(doubtful_header(&file.display));
    }

    let Some((reason, count)) = losses(counters).find(|(_, count)| *count > limit.skipped_max)
    else {
        return Ok(());
    };
    let detail = format!(
        "{} {} {}; so no rows were removed: {}, or accept up to N such records with \
         --skip-bad-records N",
        thousands(count),
        reason.unit(count),
        reason.said(count),
        reason.remedy().unwrap_or("correct the file"),
    );
    Err(no_table(&file.display, detail))
}

/// Decides on a file that ends within a record.
fn check_end(split: &FileSplit, settings: &Settings) -> Result<(), EngineError> {
    let file = &split.whole.file;
    // A later load can go on only in JSON lines. Any other file would count as changed.
    let is_json = split.reading.table == TableFormat::JsonLines;
    let detail = match settings.damage_limit {
        Some(limit) if limit.is_continued && is_json => return Ok(()),
        Some(_) => {
            "it is cut off within a record, so no rows were removed: run the job again when the \
             file is complete"
        }
        None if settings.is_loaded_once && is_json => return Ok(()),
        None if settings.is_loaded_once && may_be_growing(file) => {
            "it seems to be half copied, because its last row lacks fields and a line end: load \
             again when it is complete; if it is, add a line end"
        }
        None => return check_cut_off(file, &split.reading),
    };
    Err(no_table(&file.display, detail.to_owned()))
}

/// Fails for a list whose only column is called like a value, such as `ann@example.org`.
///
/// The reader cannot tell such a header from the texts below it. A statement that names the column
/// shows that the user knows the header. So does a column of that name in the changed `table`.
pub(crate) fn check_header_of_list(
    list: &InspectedInput,
    statement: &str,
    table: &Schema,
) -> Result<(), EngineError> {
    let settings = &list.settings;
    let is_stated = settings.columns.states_header
        || !settings.columns.names.is_empty()
        || settings.reading(None, list.format).no_header;
    if is_stated || list.format != Some(TableFormat::Csv) {
        return Ok(());
    }
    if let [column] = &list.found.schema.fields()[..]
        && let Some(first) = list.files().first()
        && column.data_type().is_string()
        && column
            .name()
            .contains(|sign: char| sign.is_ascii_digit() || "@./".contains(sign))
        && !table
            .fields()
            .iter()
            .any(|known| known.name().eq_ignore_ascii_case(column.name()))
        && !statement
            .to_lowercase()
            .contains(&column.name().to_lowercase())
    {
        return Err(doubtful_header(&first.file.display));
    }
    Ok(())
}

impl InspectedInput {
    /// Returns true if its reader may pass over records for one of the [`LOSSES`].
    pub(crate) fn may_lose_records(&self) -> bool {
        matches!(self.format, Some(TableFormat::Csv | TableFormat::Log))
    }

    /// Returns the values of a column of CSV that is read as text.
    pub(crate) fn unparsed_values(&self, column: &str) -> Option<&Values> {
        let field = self.found.schema.field_with_name(column).ok()?;
        let values = self.findings.header.values(column)?;
        field.data_type().is_string().then_some(values)
    }

    /// Returns true if the option `types` names a column.
    pub(crate) fn has_named_type(&self, column: &str) -> bool {
        let mut named = self.settings.columns.texts.iter();
        named.any(|name| name.eq_ignore_ascii_case(column))
    }

    /// Returns the columns that some file lacks, each with such a file. Only the sample knows them.
    pub(crate) fn lacking_files(&self) -> impl Iterator<Item = (&str, &str)> {
        let names = self.found.schema.fields().iter().map(|field| field.name());
        names.filter_map(|name| Some((name.as_str(), self.file_without(name)?)))
    }
}

fn doubtful_header(file: &str) -> EngineError {
    let detail = "its header looks like a record, so no rows were removed: if it is a header, \
                  write read_csv(FILE, header = true); if not, add --no-header";
    no_table(file, detail.to_owned())
}

/// Fails for a file of no bytes that a failed export may have left.
///
/// An empty text is a usual part of a larger input, and a manifest vouches for the parts of a
/// result. But no Parquet, Arrow or compressed file is ever empty.
pub(super) fn check_empty_files(
    empty: &[WholeFile],
    has_other_files: bool,
    settings: &Settings,
) -> Result<(), EngineError> {
    let Some(limit) = settings.damage_limit else {
        return Ok(());
    };
    if limit.is_continued || limit.skipped_max > 0 {
        return Ok(());
    }
    for whole in empty {
        let name = &whole.file.display;
        let suffix = name.rsplit_once('.').unwrap_or_default().1.to_lowercase();
        let is_binary = Compression::is_extension(&suffix)
            || is_named_parquet(&whole.file)
            || ["parquet", "arrow", "feather"].contains(&suffix.as_str());
        if whole.file.bytes == 0 && whole.result.is_none() && (is_binary || !has_other_files) {
            let detail = "it has no bytes, so no rows were removed: run the job again when the \
                          file is complete, or accept empty files with --skip-bad-records 1";
            return Err(no_table(name, detail.to_owned()));
        }
    }
    Ok(())
}

/// Fails if all inputs together have more bad records than `--skip-bad-records` allows.
///
/// No scan knows that sum. So with this flag, the plan must have read all records.
pub(crate) fn check_skipped_total(tables: &[InspectedInput]) -> Result<(), EngineError> {
    let mut total = 0;
    for table in tables {
        let Some(limit) = table
            .settings
            .damage_limit
            .filter(|limit| limit.skipped_max > 0)
        else {
            continue;
        };
        total += losses(&table.findings.observed.counters)
            .map(|(_, count)| count)
            .sum::<u64>();
        if total > limit.skipped_max {
            let detail = format!(
                "the job has {} bad records, but may skip only {}, so no rows were removed: \
                 correct them, or raise --skip-bad-records",
                thousands(total),
                thousands(limit.skipped_max),
            );
            return Err(no_table(table.name(), detail));
        }
    }
    Ok(())
}

/// Returns each reason for which records were lost, with their number.
fn losses(counters: &Counters) -> impl Iterator<Item = (PassedOver, u64)> {
    LOSSES
        .into_iter()
        .map(move |reason| (reason, Figures(counters).passed_over(reason)))
        .filter(|(_, count)| *count > 0)
}
