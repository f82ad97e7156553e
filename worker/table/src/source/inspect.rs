//! Finds the format, the columns and the splits of an input, for a plan.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::common::Statistics;
use datafusion::common::stats::Precision;
use tokio::runtime::Runtime;
use vivat_engine::{CancelFlag, EngineError, FileSplit, ResultKind, WholeFile, WholeInput};
use vivat_shared::attempt::counters;
use vivat_shared::details::{Observations, RetypedColumn};
use vivat_shared::reading::TableFormat;
use vivat_shared::table_remark::TableRemark;
use vivat_shared::threads;

use super::declared::{with_declared, with_declared_texts};
use super::settings::Consumer;
use super::tags::TextTag;
use super::{
    PlannedFile, PlannedTable, Settings, Sizes, TableKind, Versions, count_records, csv, json,
    lines, no_table,
};

/// How many records of each file a sample has.
const SAMPLE_RECORDS: u64 = 1_000;
/// How many splits each thread looks at before their columns are united.
const SPLITS_AT_ONCE: usize = 64;
/// How many of the columns that some files lack get a remark. Files may differ in hundreds.
const MISSING_MAX: usize = 3;

/// What a plan has for looking at its inputs.
#[derive(Clone, Copy)]
pub(crate) struct Inspection<'t> {
    pub(crate) runtime: &'t Runtime,
    pub(crate) threads: NonZeroUsize,
    pub(crate) cancel: &'t CancelFlag,
}

/// What a format has found out about its files.
#[derive(Debug)]
pub(super) struct Inferred {
    pub(super) schema: SchemaRef,
    pub(super) statistics: Statistics,
    /// The rows, and what the readers passed over.
    pub(super) observed: Observations,
    pub(super) is_complete: bool,
    /// Some column has had no value that tells its type.
    pub(super) is_undecided: bool,
}

impl Inferred {
    /// Returns a complete table of about this many rows, by which joins choose their smaller side.
    pub(super) fn new(columns: Vec<Field>, rows: u64, files: &[WholeFile]) -> Self {
        let schema = Arc::new(Schema::new(columns));
        let about = |count: u64| Precision::Inexact(count.try_into().unwrap_or(usize::MAX));
        let statistics = Statistics::new_unknown(&schema)
            .with_num_rows(about(rows))
            .with_total_byte_size(about(files.iter().map(|whole| whole.file.bytes).sum()));
        Self {
            schema,
            statistics,
            observed: Observations::default(),
            is_complete: true,
            is_undecided: false,
        }
    }

    fn declare(&mut self, declared: &[Field], format: Option<TableFormat>) {
        match format {
            _ if declared.is_empty() => {}
            Some(TableFormat::Csv | TableFormat::Log) => {
                self.schema = Arc::new(with_declared(&self.schema, declared));
                let fields = self.schema.fields().iter();
                let mut tags = fields.flat_map(|field| TextTag::from_field(field));
                self.is_undecided &= tags.any(|tag| tag.is_undecided());
            }
            Some(TableFormat::JsonLines) => {
                let fields = with_declared_texts(self.schema.fields(), &declared.to_vec().into());
                self.schema = Arc::new(Schema::new(fields));
            }
            Some(_) | None => {}
        }
    }
}

/// The columns of some records of a text.
pub(super) trait Columns: Default + Send {
    /// Adds the records of a split, and tells `seen` of each. Returns what it passed over.
    fn read(
        &mut self,
        split: &FileSplit,
        options: &super::ColumnOptions,
        seen: &mut RecordCounter<'_>,
    ) -> Result<Observations, EngineError>;
    /// Adds the records that follow.
    fn merge(&mut self, later: Self);
    fn fields(&self) -> Vec<Field>;
    /// Returns the fields, with a [`TextTag`] where texts stand for more.
    fn tagged_fields(&self) -> Vec<Field> {
        self.fields()
    }
    /// Returns what the user should know, whatever the query does.
    fn remark(&self) -> Option<TableRemark> {
        None
    }
    /// Returns remarks on the first columns that only some of the files have.
    fn missing(&self) -> Vec<TableRemark> {
        Vec::new()
    }
    /// See [`Inferred::is_undecided`].
    fn is_undecided(&self) -> bool;
}

/// Counts the records of a split while its columns are looked for.
pub(super) struct RecordCounter<'t> {
    cancel: &'t CancelFlag,
    records_max: u64,
    records: u64,
    /// Where the last one begins.
    offset: u64,
}

impl<'t> RecordCounter<'t> {
    pub(super) fn new(cancel: &'t CancelFlag, records_max: u64) -> Self {
        Self {
            cancel,
            records_max,
            records: 0,
            offset: 0,
        }
    }

    /// Counts a record. Fails if the sample is complete, or the task must stop.
    pub(super) fn record(&mut self, offset: u64) -> Result<(), EngineError> {
        (self.records, self.offset) = (self.records + 1, offset);
        if self.records > self.records_max || self.cancel.is_cancelled() {
            Err(EngineError::Cancelled)
        } else {
            Ok(())
        }
    }
}

/// An input, while it is looked at.
pub(crate) struct InspectedInput {
    name: String,
    format: Option<TableFormat>,
    settings: Settings,
    files: Vec<WholeFile>,
    /// Where each file may be split.
    cuts: Vec<Vec<u64>>,
    found: Inferred,
    /// The columns that have the types of the table into which they are written.
    declared: Vec<Field>,
    /// Those of them that are texts, but look like numbers.
    retyped: Vec<RetypedColumn>,
    kind: TableKind,
}

impl InspectedInput {
    /// Finds the format, and the columns of the first records of each file.
    pub(crate) fn sample(
        (name, input): (String, WholeInput),
        settings: Settings,
        versions: &mut Versions,
        inspection: Inspection<'_>,
    ) -> Result<Self, EngineError> {
        if let Some(folder) = crate::delta::read::name_of(&input.files) {
            let table = versions.open((folder, &input.files), settings.version, inspection)?;
            let (found, cuts) = super::delta::inspect(folder, &table, inspection)?;
            return Ok(Self {
                name,
                format: Some(TableFormat::Parquet),
                settings,
                files: table.files,
                cuts,
                found,
                declared: Vec::new(),
                retyped: Vec::new(),
                kind: TableKind::Delta(Box::new(table.facts)),
            });
        }
        if settings.version.is_some() {
            return Err(no_table(
                &input.display,
                "only a Delta table has versions".to_owned(),
            ));
        }

        // An empty file has no format, and no rows.
        let mut files = input.files;
        files.retain(|whole| !whole.is_empty());
        let mut inspected = Self {
            name,
            format: settings.format_of(&files, inspection.cancel)?,
            settings,
            cuts: vec![Vec::new(); files.len()],
            found: lines::found(&files),
            declared: Vec::new(),
            retyped: Vec::new(),
            files,
            kind: TableKind::Files,
        };
        match super::decoder(inspected.format) {
            Some(decoder) => {
                (inspected.found, inspected.cuts) = (decoder.inspect)(&inspected.files, inspection)?
            }
            None => inspected.read(SAMPLE_RECORDS, inspection)?,
        }
        Ok(inspected)
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Returns true unless its files state their types.
    pub(crate) fn is_text(&self) -> bool {
        !self.format.is_some_and(TableFormat::is_typed)
    }

    /// Lets these columns of a text be parsed as their types, whatever their values suggest.
    pub(crate) fn declare(&mut self, columns: Vec<Field>) {
        let guessed = self.found.schema.clone();
        self.declared = columns;
        self.found.declare(&self.declared, self.format);

        let pairs = guessed.fields().iter().zip(self.found.schema.fields());
        let texts = pairs
            .filter(|(guess, now)| guess.data_type().is_numeric() && now.data_type().is_string());
        let names = texts.map(|(guess, _)| RetypedColumn {
            name: guess.name().clone(),
        });
        self.retyped = names.collect();
    }

    /// Finds where the files of a text can be split.
    pub(crate) fn cut(
        &mut self,
        split_bytes: u64,
        inspection: Inspection<'_>,
    ) -> Result<(), EngineError> {
        if self.format.is_some_and(TableFormat::is_typed) {
            return Ok(());
        }
        for (file, cuts) in self.files.iter_mut().zip(&mut self.cuts) {
            let reading = self.settings.reading(file.result, self.format);
            let how = (self.format, &reading);
            *cuts = file.cuts(how, split_bytes, inspection.cancel)?;
        }
        Ok(())
    }

    /// Finds the types from all values, unless they are certain already.
    pub(crate) fn complete(&mut self, inspection: Inspection<'_>) -> Result<(), EngineError> {
        if self.found.is_complete {
            Ok(())
        } else {
            self.read(u64::MAX, inspection)
        }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.files.iter().map(|whole| whole.file.bytes).sum()
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.found.is_complete
    }

    /// Returns true if a scan could not tell whether the types of the sample hold.
    pub(crate) fn is_undecided(&self) -> bool {
        self.found.is_undecided
    }

    /// Returns true if some column has a [`TextTag`].
    pub(crate) fn has_tags(&self) -> bool {
        super::has_tags(self.found.schema.fields())
    }

    /// Returns true if no later record can add a column.
    pub(crate) fn has_all_columns(&self) -> bool {
        self.is_complete() || self.format != Some(TableFormat::JsonLines)
    }

    /// Returns what the plan reports of it. Unless it is complete, a scan counts the rows.
    pub(crate) fn observations(&self) -> Observations {
        let mut observed = self.found.observed.clone();
        if !self.is_complete() {
            observed.counters.clear();
        }
        observed
            .counters
            .insert(counters::MAP_INPUT_BYTES.to_owned(), self.bytes());
        observed.details.extend(self.retyped.iter().cloned());
        observed
    }

    pub(crate) fn planned(&self) -> Result<PlannedTable, EngineError> {
        let sizes = Sizes::new(&self.found.schema, &self.found.statistics);
        Ok(PlannedTable {
            name: self.name.clone(),
            format: self.format,
            files: self.planned_files().collect(),
            sizes: sizes.map_err(|error| no_table(&self.name, error.to_string()))?,
            is_complete: self.is_complete(),
            kind: self.kind.clone(),
            may_guess: false,
        })
    }

    fn planned_files(&self) -> impl Iterator<Item = PlannedFile> {
        self.files
            .iter()
            .zip(&self.cuts)
            .map(|(whole, cuts)| PlannedFile {
                file: whole.file.clone(),
                is_part: whole.result == Some(ResultKind::Table),
                cuts: cuts.clone(),
            })
    }

    fn read(&mut self, records_max: u64, inspection: Inspection<'_>) -> Result<(), EngineError> {
        self.found = match self.format {
            Some(TableFormat::JsonLines) => {
                self.columns::<json::Object>(records_max, inspection)?
            }
            Some(_) => self.columns::<csv::Header>(records_max, inspection)?,
            None => return Ok(()),
        };
        self.found.declare(&self.declared, self.format);
        Ok(())
    }

    fn columns<C: Columns>(
        &self,
        records_max: u64,
        inspection: Inspection<'_>,
    ) -> Result<Inferred, EngineError> {
        let is_sample = records_max == SAMPLE_RECORDS;
        super::announce(&self.files, |bytes| {
            0..if is_sample {
                vivat_engine::INSPECTED_BYTES
            } else {
                bytes
            }
        });
        let files = self.files.iter().zip(self.planned_files());
        let mut splits = files.flat_map(|(whole, planned)| {
            let ranges: Vec<_> = planned.splits().collect();
            ranges.into_iter().map(|range| FileSplit {
                reading: self.settings.reading(whole.result, self.format),
                whole: whole.clone(),
                range,
                may_guess: false,
            })
        });
        let read = |split: &FileSplit| {
            let mut columns = C::default();
            let mut seen = RecordCounter::new(inspection.cancel, records_max);
            match columns.read(split, &self.settings.columns, &mut seen) {
                Err(EngineError::Cancelled) if !inspection.cancel.is_cancelled() => {
                    let record_bytes = (seen.offset / seen.records).max(1);
                    let rows = seen.records.max(split.whole.file.bytes / record_bytes);
                    Ok((columns, rows, None))
                }
                read => Ok((columns, seen.records, Some(read?))),
            }
        };
        let (mut all, mut rows, mut sums) = (C::default(), 0, Some(Observations::default()));
        loop {
            let some: Vec<FileSplit> = splits
                .by_ref()
                .take(SPLITS_AT_ONCE * inspection.threads.get())
                .collect();
            if some.is_empty() {
                break;
            }
            for (columns, records, passed_over) in in_parallel(&some, inspection.threads, &read)? {
                all.merge(columns);
                rows += records;
                sums = sums.zip(passed_over).map(|(mut sums, more)| {
                    sums.merge(&more);
                    sums
                });
            }
        }
        Ok(self.inferred(&all, rows, sums))
    }

    /// `sums` has what the readers passed over, if they have read all records.
    fn inferred(&self, all: &impl Columns, rows: u64, sums: Option<Observations>) -> Inferred {
        let fields = match self.settings.consumer {
            Consumer::Batches => all.fields(),
            Consumer::Program => all.fields().into_iter().map(without_times).collect(),
            Consumer::Sql => all.tagged_fields(),
        };
        let fields = fields
            .into_iter()
            .map(|field| self.settings.columns.field(field));
        let mut found = Inferred::new(fields.collect(), rows, &self.files);
        (found.is_complete, found.is_undecided) = (sums.is_some(), all.is_undecided());
        found.observed = sums.unwrap_or_default();
        count_records(&mut found.observed.counters, rows);

        let details = &mut found.observed.details;
        details.extend(all.remark());
        if self.settings.consumer == Consumer::Sql && self.format == Some(TableFormat::Csv) {
            let missing = all.missing();
            if missing.len() > MISSING_MAX {
                details.mark_overflow::<TableRemark>();
            }
            details.extend(missing.into_iter().take(MISSING_MAX));
        }
        found
    }
}

/// Makes texts of dates and times, so that they keep their form and their offset.
pub(super) fn without_times(field: Field) -> Field {
    let inner = |field: &Field| without_times(field.clone());
    let data_type = match field.data_type() {
        DataType::Struct(fields) => {
            DataType::Struct(fields.iter().map(|field| inner(field)).collect())
        }
        DataType::List(item) => DataType::List(inner(item).into()),
        time if time.is_temporal() => DataType::Utf8,
        other => other.clone(),
    };
    field.with_data_type(data_type)
}

/// Returns what `each` makes of the splits, in their order, or the first of its errors.
fn in_parallel<T: Send>(
    splits: &[FileSplit],
    threads: NonZeroUsize,
    each: &(dyn Fn(&FileSplit) -> Result<T, EngineError> + Sync),
) -> Result<Vec<T>, EngineError> {
    let next = AtomicUsize::new(0);
    let work = || {
        let mut done = Vec::new();
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            let Some(split) = splits.get(number) else {
                return done;
            };
            let made = each(split);
            if made.is_err() {
                next.store(splits.len(), Ordering::Relaxed);
            }
            done.push((number, made));
        }
    };
    let mut done = thread::scope(|scope| {
        // This thread does the work of one that cannot start.
        let start = |_| {
            threads::named("inspect")
                .spawn_scoped(scope, vivat_engine::cpu::delegated(work))
                .ok()
        };
        let others: Vec<_> = (1..threads.get().min(splits.len()))
            .filter_map(start)
            .collect();
        let mut done = work();
        for other in others {
            done.extend(other.join());
        }
        done
    });
    done.sort_by_key(|(number, _)| *number);
    done.into_iter().map(|(_, made)| made).collect()
}
