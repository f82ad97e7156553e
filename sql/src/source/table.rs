//! A table as DataFusion sees it. This adds the columns that come from a file's path, skips files
//! by them and by the statistics of a Delta log, and divides the rest among tasks.

use std::ops::Range;
use std::sync::Arc;

use ::parquet::arrow::RowNumber;
use async_trait::async_trait;
use datafusion::arrow::array::{AsArray, RecordBatch};
use datafusion::arrow::datatypes::{DataType, Field, Fields, Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::stats::Precision;
use datafusion::common::{Column, ColumnStatistics, DFSchema, Result, ScalarValue, Statistics};
use datafusion::datasource::listing::{FileRange, PartitionedFile};
use datafusion::datasource::physical_plan::{FileGroup, FileScanConfigBuilder, FileSource};
use datafusion::datasource::source::DataSourceExec;
use datafusion::datasource::table_schema::TableSchema;
use datafusion::datasource::{MemTable, TableType, ViewTable, provider_as_source};
use datafusion::execution::object_store::ObjectStoreUrl;
use datafusion::logical_expr::{Expr, LogicalPlanBuilder, TableProviderFilterPushDown};
use datafusion::physical_plan::ExecutionPlan;
use vivat_engine::{EngineError, FileSplit, InputOpener, rewritten_offset};
use vivat_shared::reading::{Layout, TableFormat};

use super::parquet::{Adapters, LastFooter};
use super::scan::{Access, Named, Scan};
use super::{
    Extra, PlannedTable, ROW, Settings, TableKind, csv, delta, folders, json, lines, no_table,
    text, whole,
};
use crate::delta::read::Bounds;
use crate::types::ipc;

/// A sample has rows from so many files, or splits of a text.
const SAMPLE_PLACES_MAX: usize = 4;

/// Returns how many tasks scan this many bytes.
type ScanTasks = Arc<dyn Fn(u64) -> u64 + Send + Sync>;

/// The files of one input as a table.
#[derive(derive_more::Debug, Clone)]
pub(crate) struct Table {
    planned: Arc<PlannedTable>,
    settings: Arc<Settings>,
    /// The columns that come from the paths, with a row for each file.
    of_paths: RecordBatch,
    /// The columns as a scan has them: those of the files, then those of the paths.
    schema: TableSchema,
    /// The columns as the user sees them. A Delta table has its partition columns anywhere.
    shown: SchemaRef,
    /// For each of those, its index in `schema`.
    order: Vec<usize>,
    bounds: Option<Bounds>,
    /// The columns of the files, with what the plan has noted about them for messages.
    united: SchemaRef,
    statistics: Statistics,
    #[debug(skip)]
    last_footer: Arc<LastFooter>,
    #[debug(skip)]
    tasks: ScanTasks,
}

impl Table {
    /// Returns the scan of one whole file.
    pub(crate) fn scan_file(
        &self,
        number: usize,
        access: &Access,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        self.scan_files(&[number], None, access)
    }

    /// Returns the scan of some columns of whole files, or of all columns.
    pub(crate) fn scan_files(
        &self,
        numbers: &[usize],
        columns: Option<&[usize]>,
        access: &Access,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let entries = numbers
            .iter()
            .map(|number| self.entry(*number, 0..self.planned.files[*number].file.bytes))
            .collect::<Result<_>>()?;
        let scan = self
            .scan_builder()
            .with_file_group(FileGroup::new(entries))
            .with_projection_indices(self.indices(columns))?;
        Ok(Scan::new(&scan.build()).for_task(0..1, access, false))
    }

    /// Returns scans of at most `rows` rows in all, from places that are spread over the table.
    pub(crate) fn sample_scans(
        &self,
        columns: &[usize],
        rows: usize,
        access: &Access,
    ) -> Result<Vec<Arc<dyn ExecutionPlan>>> {
        let mut places = Vec::new();
        for (number, planned) in self.planned.files.iter().enumerate() {
            if self.has_stated_types() {
                places.push((number, 0..planned.file.bytes));
            } else {
                // Without a guess, finding the first record of a later split may take long.
                let splits = if self.planned.may_guess {
                    usize::MAX
                } else {
                    1
                };
                places.extend(planned.splits().take(splits).map(|range| (number, range)));
            }
        }

        let count = places.len().min(SAMPLE_PLACES_MAX);
        let mut scans = Vec::new();
        for place in 0..count {
            let (number, range) = places[place * places.len() / count].clone();
            let scan = self
                .scan_builder()
                .with_file_group(FileGroup::new(vec![self.entry(number, range)?]))
                .with_limit(Some(rows / count))
                .with_projection_indices(self.indices(Some(columns)))?;
            scans.push(Scan::new(&scan.build()).for_task(0..1, access, false));
        }
        Ok(scans)
    }

    pub(crate) fn new(
        planned: PlannedTable,
        settings: Settings,
        extra: Extra,
        tasks: ScanTasks,
    ) -> Result<Self> {
        let (united, mut statistics) = planned.sizes.open()?;
        let own = Arc::new(Schema::new(united.fields().clone()));
        let delta = planned.delta();
        let partitions = delta
            .map(|facts| ipc::decode(facts.partitions.clone()))
            .transpose()?;
        let of_paths = folders::columns(&planned, partitions.as_ref(), &own, extra)?;
        let row = Field::new(ROW, DataType::Int64, false);
        let schema = match (extra, planned.format) {
            (Extra::None | Extra::Filename, _) => TableSchema::builder(own),
            (Extra::Positions, Some(TableFormat::Parquet)) => {
                let row = row.with_extension_type(RowNumber);
                TableSchema::builder(own).with_virtual_columns(vec![row])
            }
            (Extra::Positions, _) => {
                let fields = own.fields().iter().cloned().chain([row.into()]);
                TableSchema::builder(Arc::new(Schema::new(fields.collect::<Fields>())))
            }
        };
        let schema = schema.with_table_partition_cols(of_paths.schema().fields().clone());
        let (schema, columns) = (schema.build(), &mut statistics.column_statistics);
        columns.resize(
            schema.table_schema().fields().len(),
            ColumnStatistics::new_unknown(),
        );
        let all = schema.table_schema();
        let stated = delta.map_or(&[][..], |facts| &facts.names);
        let mut order = stated
            .iter()
            .map(|name| all.index_of(name))
            .collect::<Result<Vec<_>, _>>()?;
        order.extend(stated.len()..all.fields().len());
        Ok(Self {
            shown: Arc::new(all.project(&order)?),
            order,
            bounds: delta
                .map(|facts| Bounds::decode(&facts.bounds))
                .transpose()?,
            planned: Arc::new(planned),
            settings: Arc::new(settings),
            of_paths,
            schema,
            united,
            statistics,
            last_footer: Arc::default(),
            tasks,
        })
    }

    pub(crate) fn name(&self) -> &str {
        &self.planned.name
    }

    pub(crate) fn columns(&self) -> &Fields {
        self.shown.fields()
    }

    pub(crate) fn estimated_rows(&self) -> Option<usize> {
        self.statistics.num_rows.get_value().copied()
    }

    pub(crate) fn column_statistics(&self, name: &str) -> Option<&ColumnStatistics> {
        let index = self.schema.table_schema().index_of(name).ok()?;
        self.statistics.column_statistics.get(index)
    }

    /// Returns the partition columns, with a row for each file.
    pub(crate) fn partition_values(&self) -> &RecordBatch {
        &self.of_paths
    }

    /// Returns the names of its files.
    pub(crate) fn files(&self) -> impl Iterator<Item = &str> {
        self.planned.files().map(|file| file.display.as_str())
    }

    /// Returns true if its files state their types.
    pub(crate) fn has_stated_types(&self) -> bool {
        self.planned.format.is_some_and(TableFormat::is_typed)
    }

    /// Returns the error for a row, by its hidden columns. It reads a text again to find the line.
    pub(crate) fn bad_row(
        &self,
        (file, row): (usize, u64),
        detail: String,
        opener: &Arc<dyn InputOpener + Send>,
    ) -> EngineError {
        let planned = &self.planned.files[file];
        if self.has_stated_types() {
            return no_table(&planned.file.display, format!("row {}: {detail}", row + 1));
        }
        let split = FileSplit {
            whole: whole(&planned.file, opener),
            range: 0..planned.file.bytes,
            may_guess: false,
            reading: self.settings.reading(planned.result(), self.planned.format),
        };
        let begins_before = |range: &Range<u64>| {
            rewritten_offset(&planned.file, range.start).is_some_and(|first| first <= row)
        };
        if let Some(range) = planned.splits().take_while(begins_before).last() {
            return FileSplit { range, ..split }.bad_row(row, detail);
        }
        let found = split.lines(&mut |record, number| {
            if record.offset >= row {
                Err(split.bad_line(row, number, detail.clone()))
            } else {
                Ok(())
            }
        });
        let unplaced = || no_table(&planned.file.display, detail.clone());
        found.err().unwrap_or_else(unplaced)
    }

    /// Returns the table for DataFusion, with its columns in the query's spelling.
    pub(crate) fn provider(
        &self,
        spelling: &dyn Fn(&str) -> String,
    ) -> Result<Arc<dyn TableProvider>> {
        let table: Arc<dyn TableProvider> = if let TableKind::History(rows) = &self.planned.kind {
            let rows = ipc::decode(rows.clone())?;
            Arc::new(MemTable::try_new(rows.schema(), vec![vec![rows]])?)
        } else {
            Arc::new(self.clone())
        };
        let names = self.columns().iter().map(|field| field.name());
        if names.clone().all(|name| spelling(name) == *name) {
            return Ok(table);
        }
        let column = |name: &String| Expr::Column(Column::from_name(name));
        let renamed = names.map(|name| column(name).alias(spelling(name)));
        let scan = LogicalPlanBuilder::scan("files", provider_as_source(table), None)?;
        let plan = scan.project(renamed)?.build()?;
        Ok(Arc::new(ViewTable::new(plan, None)))
    }

    /// Returns for each file whether it can have rows that pass the filters.
    pub(crate) fn wanted(&self, session: &dyn Session, filters: &[Expr]) -> Result<Vec<bool>> {
        let schema = DFSchema::try_from(self.of_paths.schema())?;
        let mut wanted = vec![true; self.planned.files.len()];
        for filter in filters.iter().filter(|filter| self.is_on_paths(filter)) {
            let filter = datafusion::logical_expr::expr_rewriter::unnormalize_col(filter.clone());
            let passes = session
                .create_physical_expr(filter, &schema)?
                .evaluate(&self.of_paths)?
                .into_array(wanted.len())?;
            let passes = passes.as_boolean_opt().into_iter().flatten();
            for (wanted, passes) in wanted.iter_mut().zip(passes) {
                *wanted &= passes == Some(true);
            }
        }
        for filter in filters.iter().filter(|filter| self.is_on_bounds(filter)) {
            let may_pass = self
                .bounds
                .as_ref()
                .and_then(|bounds| delta::may_pass(bounds, filter, &self.shown, session));
            for (wanted, may_pass) in wanted.iter_mut().zip(may_pass.into_iter().flatten()) {
                *wanted &= may_pass;
            }
        }
        Ok(wanted)
    }

    fn is_on_bounds(&self, filter: &Expr) -> bool {
        let Some(bounds) = self.bounds.as_ref().filter(|_| !filter.is_volatile()) else {
            return false;
        };
        filter
            .column_refs()
            .iter()
            .any(|column| bounds.has(&column.name))
    }

    /// Returns the indices in a scan of some of the table's columns, or of all.
    fn indices(&self, projection: Option<&[usize]>) -> Option<Vec<usize>> {
        match projection {
            Some(columns) => Some(columns.iter().map(|column| self.order[*column]).collect()),
            None => (!self.order.is_sorted()).then(|| self.order.clone()),
        }
    }

    fn is_on_paths(&self, filter: &Expr) -> bool {
        let (columns, schema) = (filter.column_refs(), self.of_paths.schema());
        let is_of_path = |column: &&Column| schema.index_of(&column.name).is_ok();
        !filter.is_volatile() && !columns.is_empty() && columns.iter().all(is_of_path)
    }

    fn scan_builder(&self) -> FileScanConfigBuilder {
        // DataFusion wants a store, but the sources never use it. Only Parquet uses the adapters.
        FileScanConfigBuilder::new(ObjectStoreUrl::local_filesystem(), self.source())
            .with_expr_adapter(Some(Arc::new(Adapters(self.united.clone()))))
    }

    fn source(&self) -> Arc<dyn FileSource> {
        if let Some(decoder) = super::decoder(self.planned.format) {
            return (decoder.source)(self.schema.clone(), self.united.clone());
        }
        let read = match self.planned.format.map(TableFormat::layout) {
            Some(Layout::Csv | Layout::Log | Layout::Typed(_)) => csv::read,
            Some(Layout::JsonLines) => json::read,
            None => lines::read,
        };
        text::source(self.schema.clone(), self.planned.format, Arc::new(read))
    }

    /// Returns the statistics without the files that a scan skips, judged by their size.
    fn statistics_of(&self, wanted: &[bool]) -> Statistics {
        let mut statistics = self.statistics.clone();
        if wanted.iter().all(|is_wanted| *is_wanted) {
            return statistics;
        }
        let files = self.planned.files().zip(wanted);
        let bytes: u64 = files
            .filter(|(_, is_wanted)| **is_wanted)
            .map(|(file, _)| file.bytes)
            .sum();
        let share = bytes as f64
            / self
                .planned
                .files()
                .map(|file| file.bytes)
                .sum::<u64>()
                .max(1) as f64;

        let of_columns = statistics.column_statistics.iter_mut();
        let of_columns =
            of_columns.flat_map(|column| [&mut column.null_count, &mut column.byte_size]);
        for count in of_columns.chain([&mut statistics.num_rows, &mut statistics.total_byte_size]) {
            *count = count.with_estimated_selectivity(share);
        }
        statistics
    }

    /// Adds the distinct values that samples have shown for the columns of a text.
    ///
    /// DataFusion takes a key without bounds for unique. A million rows joined with ten would
    /// then seem to be ten, and become the hash table of the next join.
    fn with_sampled_counts(
        &self,
        mut statistics: Statistics,
        counts: &SampledCounts,
    ) -> Statistics {
        let fields = self.schema.table_schema().fields();
        for (field, column) in fields.iter().zip(&mut statistics.column_statistics) {
            if let Some(count) = counts.0(self, field.name()) {
                column.distinct_count = Precision::Inexact(count);
            }
        }
        statistics
    }

    /// Gives each task neighbouring splits of about the same size in all.
    fn groups(&self, wanted: &[bool]) -> Result<Vec<FileGroup>> {
        let files = self
            .planned
            .files
            .iter()
            .enumerate()
            .filter(|(number, _)| wanted[*number]);
        let bytes: u64 = files.clone().map(|(_, planned)| planned.file.bytes).sum();
        let task_bytes = bytes.div_ceil((self.tasks)(bytes)).max(1);
        let (mut splits, mut before) = (Vec::<(u64, usize, Range<u64>)>::new(), 0);
        for (number, file) in files {
            // The offset of a rewritten row must tell `bad_row` where its reader began.
            let may_join = rewritten_offset(&file.file, 0).is_none();
            for range in file.splits() {
                let task = (before + range.start.midpoint(range.end)) / task_bytes;
                match splits.last_mut() {
                    Some(last) if may_join && (last.0, last.1) == (task, number) => {
                        last.2.end = range.end;
                    }
                    Some(_) | None => splits.push((task, number, range)),
                }
            }
            before += file.file.bytes;
        }
        let mut groups = splits
            .chunk_by(|one, next| one.0 == next.0)
            .map(|splits| {
                splits
                    .iter()
                    .map(|split| self.entry(split.1, split.2.clone()))
                    .collect::<Result<_>>()
                    .map(FileGroup::new)
            })
            .collect::<Result<Vec<_>>>()?;
        groups.resize_with(groups.len().max(1), FileGroup::default);
        Ok(groups)
    }

    fn entry(&self, number: usize, range: Range<u64>) -> Result<PartitionedFile> {
        let file = &self.planned.files[number].file;
        let values = self
            .of_paths
            .columns()
            .iter()
            .map(|column| ScalarValue::try_from_array(column, number));
        let mut entry = PartitionedFile::new(&file.display, file.bytes)
            .with_partition_values(values.collect::<Result<_>>()?);
        if range != (0..file.bytes) {
            // The first and the last are open, so that no row group lies outside of all.
            let within = |at: u64| i64::try_from(at).ok().filter(|_| 0 < at && at < file.bytes);
            entry.range = Some(FileRange {
                start: within(range.start).unwrap_or(i64::MIN),
                end: within(range.end).unwrap_or(i64::MAX),
            });
        }
        Ok(entry.with_extension(Named {
            table: self.planned.clone(),
            settings: self.settings.clone(),
            last_footer: self.last_footer.clone(),
            number,
            range,
            stated_rows: self
                .bounds
                .as_ref()
                .and_then(|bounds| bounds.stated_rows(number)),
        }))
    }
}

#[async_trait]
impl TableProvider for Table {
    fn schema(&self) -> SchemaRef {
        self.shown.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> Result<Vec<TableProviderFilterPushDown>> {
        let support = filters.iter().map(|filter| {
            if self.is_on_paths(filter) || self.is_on_bounds(filter) {
                TableProviderFilterPushDown::Inexact
            } else {
                TableProviderFilterPushDown::Unsupported
            }
        });
        Ok(support.collect())
    }

    async fn scan(
        &self,
        session: &dyn Session,
        projection: Option<&[usize]>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let wanted = self.wanted(session, filters)?;
        let mut statistics = self.statistics_of(&wanted);
        if !self.has_stated_types()
            && let Some(counts) = session.config().get_extension::<SampledCounts>()
        {
            statistics = self.with_sampled_counts(statistics, &counts);
        }
        let scan = self
            .scan_builder()
            .with_file_groups(self.groups(&wanted)?)
            .with_statistics(statistics)
            .with_limit(limit)
            .with_projection_indices(self.indices(projection))?;
        Ok(DataSourceExec::from_data_source(scan.build()))
    }
}

/// Tells the scans of a session the distinct values of a column, if a sample has shown them.
pub(crate) struct SampledCounts(pub(crate) Box<DistinctValues>);

type DistinctValues = dyn Fn(&Table, &str) -> Option<usize> + Send + Sync;
