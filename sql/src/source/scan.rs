//! The scans of a [`Table`](super::Table) in a plan and in a task.
//!
//! A plan is shared by the tasks of a worker. So its scans only name files. Each task makes scans
//! of its own from them, which can open its files and no others.

use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::{Result, internal_datafusion_err};
use datafusion::datasource::listing::PartitionedFile;
use datafusion::datasource::physical_plan::{FileGroup, FileScanConfig, FileScanConfigBuilder};
use datafusion::datasource::source::DataSourceExec;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_plan::{ExecutionPlan, PhysicalExpr};
use vivat_engine::{
    FileSplit, INSPECTED_BYTES, InputOpener, LocalFiles, OVERSHOOT_BYTES, WholeFile,
};
use vivat_shared::reading::TableFormat;

use super::forms::FormCheck;
use super::parquet::{LastFooter, flat};
use super::{Notes, PlannedTable, Settings, delta, whole};
use crate::delta::read::{Deletions, Mapping};

/// A split in a plan.
#[derive(Debug)]
pub(super) struct Named {
    pub(super) table: Arc<PlannedTable>,
    pub(super) settings: Arc<Settings>,
    pub(super) last_footer: Arc<LastFooter>,
    /// The number of its file.
    pub(super) number: usize,
    pub(super) range: Range<u64>,
    /// The rows of the whole file, with the deleted ones, if a Delta log says.
    pub(super) stated_rows: Option<u64>,
}

impl Named {
    fn deletions(&self) -> Option<&Deletions> {
        self.table.delta()?.deletions.get(&self.number)
    }

    /// Returns its rows by the log. The first split of a file stands for all.
    fn row_count(&self) -> Option<i64> {
        let deleted = self.deletions().map_or(0, |deletions| deletions.count);
        let rows = self.stated_rows?.checked_sub(deleted)?.try_into().ok()?;
        Some(if self.range.start == 0 { rows } else { 0 })
    }

    /// Returns the bytes that its scan begins with. Of a text, these are at most `bytes_max`.
    fn first_read(&self, bytes_max: u64) -> (&vivat_shared::attempt::InputFile, Range<u64>) {
        let file = &self.table.files[self.number].file;
        if self.table.format == Some(TableFormat::Parquet) {
            (file, super::parquet::first_read(file.bytes))
        } else {
            let Range { start, end } = self.range;
            (
                file,
                start..start.saturating_add(bytes_max).min(end + OVERSHOOT_BYTES),
            )
        }
    }
}

/// A split in a task.
#[derive(Debug, Clone)]
pub(super) struct Opened {
    pub(super) split: FileSplit,
    pub(super) settings: Arc<Settings>,
    pub(super) checks: Vec<FormCheck>,
    pub(super) notes: Arc<Notes>,
    /// Its rows go into the job's counters.
    pub(super) is_counted: bool,
    pub(super) mapping: Option<Arc<Mapping>>,
    /// Why its deletion vector cannot be read. The notes have the error.
    pub(super) failure: Option<String>,
    /// The number of its rows, if the scan needs nothing else. The file is then not opened.
    pub(super) row_count: Option<i64>,
    /// The file is opened, and none of its rows is deleted.
    pub(super) reads_all_rows: bool,
}

impl Opened {
    pub(super) fn from_entry(entry: &PartitionedFile) -> Result<Self> {
        entry
            .extension::<Self>()
            .cloned()
            .ok_or_else(|| internal_datafusion_err!("a scan has lost its file"))
    }
}

/// How one task reaches its files.
#[derive(Debug, Clone)]
pub(crate) struct Access {
    pub(crate) opener: Arc<dyn InputOpener + Send>,
    pub(crate) notes: Arc<Notes>,
}

impl Access {
    /// Returns how a plan attempt reaches its own inputs. Without files, nothing is ever opened.
    pub(crate) fn from_files<'f>(mut files: impl Iterator<Item = &'f WholeFile>) -> Self {
        let opener = match files.next() {
            Some(first) => first.opener.clone(),
            None => Arc::new(LocalFiles),
        };
        Self {
            opener,
            notes: Arc::default(),
        }
    }
}

/// A scan of a table in a plan.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Scan<'p>(&'p FileScanConfig);

impl<'p> Scan<'p> {
    pub(crate) fn new(config: &'p FileScanConfig) -> Self {
        Self(config)
    }

    /// Returns the scan, if the operator is one.
    pub(crate) fn from_plan(plan: &'p Arc<dyn ExecutionPlan>) -> Option<Self> {
        plan.downcast_ref::<DataSourceExec>()?
            .data_source()
            .downcast_ref()
            .map(Self)
    }

    /// Returns its table, unless it reads no file.
    pub(crate) fn table(self) -> Option<&'p PlannedTable> {
        let entry = self.0.file_groups.first()?.iter().next()?;
        Some(&entry.extension::<Named>()?.table)
    }

    /// Returns the columns that its expressions refer to.
    pub(crate) fn table_schema(self) -> SchemaRef {
        self.0.file_source.table_schema().table_schema().clone()
    }

    /// Returns the expression for one column of its output.
    pub(crate) fn expression(self, index: usize) -> Option<Arc<dyn PhysicalExpr>> {
        let column = self.0.file_source.projection()?.iter().nth(index)?;
        Some(column.expr.clone())
    }

    /// Returns a new scan of each split that a task has already got, with the name of its file.
    /// These scans leave nothing in the task's notes.
    pub(crate) fn opened_splits(
        self,
        access: &Access,
    ) -> impl Iterator<Item = (String, Arc<dyn ExecutionPlan>)> {
        let entries = self.0.file_groups.iter().flat_map(FileGroup::iter);
        entries.filter_map(move |entry| {
            let named = entry.extension::<Named>()?;
            if !access.notes.has_split(named.number, named.range.start) {
                return None;
            }
            let alone = FileScanConfigBuilder::from(self.0.clone())
                .with_file_groups(vec![FileGroup::new(vec![entry.clone()])])
                .build();
            let apart = Access {
                opener: access.opener.clone(),
                notes: Arc::default(),
            };
            let file = named.table.files[named.number].file.display.clone();
            Some((file, Scan::new(&alone).for_task(0..1, &apart, false)))
        })
    }

    /// Returns the size of its splits.
    pub(crate) fn bytes(self) -> u64 {
        let entries = self.0.file_groups.iter().flat_map(FileGroup::iter);
        entries
            .filter_map(PartitionedFile::extension::<Named>)
            .map(|named| named.range.end - named.range.start)
            .sum()
    }

    /// Returns true if it reads Parquet, and tests no row.
    pub(crate) fn is_unfiltered_parquet(self) -> bool {
        let format = self.table().and_then(|table| table.format);
        format == Some(TableFormat::Parquet) && self.0.file_source.filter().is_none()
    }

    /// Returns true if both read the same splits of the same table.
    pub(crate) fn has_splits_of(self, other: Self) -> bool {
        let splits = |scan: Self| {
            let entries = scan.0.file_groups.iter().flat_map(FileGroup::iter);
            let named = entries.filter_map(PartitionedFile::extension::<Named>);
            named.map(|named| (&named.table.name, named.number, &named.range))
        };
        splits(self).eq(splits(other))
    }

    /// Returns a scan that may leave out rows for which a hint is not true. Hints are expressions
    /// over its output. `is_selective` says that few rows will pass them.
    pub(crate) fn with_hints(
        self,
        hints: Vec<Arc<dyn PhysicalExpr>>,
        is_selective: bool,
    ) -> Result<FileScanConfig> {
        match self.table() {
            Some(table) if table.format == Some(TableFormat::Parquet) => {
                super::parquet::with_hints(self.0, hints, is_selective, table)
            }
            Some(_) | None => Ok(self.0.clone()),
        }
    }

    /// Returns true if it needs no other columns than those that come from the paths or the log.
    fn only_counts(self) -> bool {
        let source = self.0.file_source();
        let Some(projection) = source.projection() else {
            return false;
        };
        let first = self.0.file_schema().fields().len();
        let of_paths = first..first + self.0.table_partition_cols().len();
        let tested = source
            .filter()
            .into_iter()
            .flat_map(|filter| collect_columns(&filter));
        tested
            .map(|column| column.index())
            .chain(projection.column_indices())
            .all(|column| of_paths.contains(&column))
    }

    /// Like [`Self::for_task`], but it may decode Parquet itself, and then has no metrics.
    pub(crate) fn for_stage(
        self,
        partitions: Range<usize>,
        access: &Access,
        is_counted: bool,
    ) -> Arc<dyn ExecutionPlan> {
        let opened = self.opened(partitions, access, is_counted);
        let is_near_parquet = self.table().is_some_and(|table| {
            table.format == Some(TableFormat::Parquet)
                && !table.files().any(|file| file.origin.is_remote())
        });
        if is_near_parquet {
            flat::scan(opened)
        } else {
            DataSourceExec::from_data_source(opened)
        }
    }

    /// Returns a scan with one partition that reads these of the plan's.
    pub(crate) fn for_task(
        self,
        partitions: Range<usize>,
        access: &Access,
        is_counted: bool,
    ) -> Arc<dyn ExecutionPlan> {
        DataSourceExec::from_data_source(self.opened(partitions, access, is_counted))
    }

    fn opened(self, partitions: Range<usize>, access: &Access, is_counted: bool) -> FileScanConfig {
        let mapping = self
            .table()
            .and_then(|table| table.delta()?.mapping.clone())
            .map(Arc::new);
        let only_counts = self.only_counts();
        let open = |entry: &PartitionedFile| {
            let Some(named) = entry.extension::<Named>() else {
                return entry.clone();
            };
            let planned = &named.table.files[named.number];
            let split = FileSplit {
                whole: whole(&planned.file, &access.opener),
                range: named.range.clone(),
                reading: named.settings.reading(planned.result(), named.table.format),
                may_guess: named.table.may_guess,
            };
            access.notes.guesses.add(&split);
            access.notes.add_split(named.number, named.range.start);
            let mut entry = entry.clone();
            let mut failure = None;
            let row_count = named.row_count().filter(|_| only_counts);
            if row_count.is_some() {
                entry.range = None;
            } else if let Some(deletions) = named.deletions() {
                match delta::remaining_rows(deletions, &split.whole) {
                    Ok(rows) => entry = entry.with_extension(rows),
                    Err(error) => failure = Some(access.notes.keep(error)),
                }
            }
            entry.with_extension(Opened {
                mapping: mapping.clone(),
                failure,
                reads_all_rows: row_count.is_none() && named.deletions().is_none(),
                row_count,
                split,
                settings: named.settings.clone(),
                checks: named.table.rules.checks.clone(),
                notes: access.notes.clone(),
                is_counted: is_counted && !named.table.is_complete && self.0.limit.is_none(),
            })
        };
        let groups = self.0.file_groups.get(partitions).unwrap_or_default();
        let splits: Vec<&Named> = groups
            .iter()
            .flat_map(FileGroup::iter)
            .filter_map(PartitionedFile::extension::<Named>)
            .filter(|named| !only_counts || named.row_count().is_none())
            .collect();
        let vectors = splits
            .iter()
            .filter_map(|named| named.deletions()?.stored());
        // A limit may need only the first records.
        let (splits_max, bytes_max) = match self.0.limit {
            Some(rows) => (rows, INSPECTED_BYTES),
            None => (usize::MAX, u64::MAX),
        };
        let reads = splits
            .iter()
            .take(splits_max)
            .map(|named| named.first_read(bytes_max));
        access.opener.announce(&mut vectors.chain(reads));
        let entries = groups.iter().flat_map(FileGroup::iter).map(open);
        FileScanConfigBuilder::from(self.0.clone())
            .with_file_groups(vec![FileGroup::new(entries.collect())])
            .build()
    }
}
