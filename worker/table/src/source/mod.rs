//! Turns the files of an input into a table. Each format has a module that finds the columns and
//! reads batches. This one adds the columns that come from a file's path, and skips files by them.

mod csv;
mod failures;
mod folders;
mod json;
mod lines;
mod parquet;
mod settings;
mod text;
mod thread;
mod values;

use std::sync::Arc;

use async_trait::async_trait;
use datafusion::arrow::array::{AsArray, RecordBatch};
use datafusion::arrow::datatypes::{Fields, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::{Column, DFSchema, Result, ScalarValue, Statistics};
use datafusion::datasource::listing::PartitionedFile;
use datafusion::datasource::physical_plan::{FileGroup, FileScanConfigBuilder, FileSource};
use datafusion::datasource::source::DataSourceExec;
use datafusion::datasource::table_schema::TableSchema;
use datafusion::datasource::{TableType, ViewTable, provider_as_source};
use datafusion::execution::object_store::ObjectStoreUrl;
use datafusion::logical_expr::{Expr, LogicalPlanBuilder, TableProviderFilterPushDown};
use datafusion::physical_plan::ExecutionPlan;
use tokio::runtime::Runtime;
use vivat_engine::{CancelFlag, EngineError, InputProblem, WholeFile, WholeInput};
use vivat_shared::attempt::{Counters, counters};
use vivat_shared::reading::TableFormat;

pub(crate) use self::failures::Failures;
pub(crate) use self::settings::Settings;
use crate::names::Spellings;

/// How the columns of a table are looked for.
pub(crate) struct Looking<'t> {
    pub(crate) settings: Settings,
    /// How many records of each file are read at most.
    pub(crate) records_max: u64,
    /// Whether the table gets a column with the names of its files.
    pub(crate) has_filename: bool,
    pub(crate) runtime: &'t Runtime,
    pub(crate) cancel: &'t CancelFlag,
    pub(crate) failures: &'t Arc<Failures>,
}

/// What a format has found out about its files.
#[derive(Debug)]
struct Found {
    schema: SchemaRef,
    statistics: Statistics,
    /// What the readers passed over.
    counters: Counters,
    /// Every record was seen, or the files state their types.
    is_complete: bool,
}

/// The files of one input as a table.
#[derive(Debug, Clone)]
pub(crate) struct Table {
    name: String,
    /// `None` for plain lines.
    format: Option<TableFormat>,
    files: Arc<[WholeFile]>,
    found: Arc<Found>,
    /// The columns that come from the paths, with a row for each file.
    of_paths: RecordBatch,
    schema: TableSchema,
    settings: Settings,
    failures: Arc<Failures>,
}

impl Table {
    /// Finds the format and the columns of an input.
    pub(crate) fn new(
        name: &str,
        input: &WholeInput,
        looking: &Looking<'_>,
    ) -> Result<Self, EngineError> {
        // An empty file has no format, and no rows.
        let files = input.files.iter().filter(|it| it.file.bytes > 0);
        let files: Arc<[WholeFile]> = files.cloned().collect();
        let format = looking.settings.format_of(&files, looking.cancel)?;
        let found = match format {
            Some(TableFormat::Parquet) => parquet::look(&files, looking)?,
            Some(TableFormat::Csv | TableFormat::Log) => csv::look(&files, format, looking)?,
            Some(TableFormat::JsonLines) => json::look(&files, looking)?,
            None => lines::found(&files),
        };
        let of_paths = folders::columns(&files, &found.schema, looking.has_filename);
        let of_paths = of_paths.map_err(|error| no_table(&input.display, error.to_string()))?;
        let schema = TableSchema::builder(found.schema.clone());
        let schema = schema.with_table_partition_cols(of_paths.schema().fields().clone());
        Ok(Self {
            name: name.to_owned(),
            format,
            files,
            found: Arc::new(found),
            of_paths,
            schema: schema.build(),
            settings: looking.settings.clone(),
            failures: looking.failures.clone(),
        })
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn columns(&self) -> &Fields {
        self.schema.table_schema().fields()
    }

    /// Returns true if the types of its columns are certain.
    pub(crate) fn is_complete(&self) -> bool {
        self.found.is_complete
    }

    /// Returns true if no later record can add a column.
    pub(crate) fn has_all_columns(&self) -> bool {
        self.is_complete() || self.format != Some(TableFormat::JsonLines)
    }

    /// Adds its size, and what its readers passed over, to the counters of a task.
    pub(crate) fn count(&self, sums: &mut Counters) {
        let bytes = self.files.iter().map(|it| it.file.bytes).sum();
        let rows = self.found.statistics.num_rows.get_value();
        let rows = rows.filter(|_| self.format.is_some());
        let own = [
            (counters::MAP_INPUT_BYTES, bytes),
            (counters::MAP_INPUT_RECORDS, rows.map_or(0, |it| *it as u64)),
        ];
        let found = self.found.counters.iter();
        for (name, count) in found
            .map(|(name, count)| (name.as_str(), *count))
            .chain(own)
        {
            *sums.entry(name.to_owned()).or_default() += count;
        }
    }

    /// Returns the table for DataFusion, with its columns in the query's spelling.
    pub(crate) fn provider(&self, spellings: &Spellings) -> Result<Arc<dyn TableProvider>> {
        let table = Arc::new(self.clone());
        let names = self.columns().iter().map(|field| field.name());
        if names.clone().all(|name| spellings.of(name) == *name) {
            return Ok(table);
        }
        let column = |name: &String| Expr::Column(Column::from_name(name));
        let renamed = names.map(|name| column(name).alias(spellings.of(name)));
        let scan = LogicalPlanBuilder::scan("files", provider_as_source(table), None)?;
        let plan = scan.project(renamed)?.build()?;
        Ok(Arc::new(ViewTable::new(plan, None)))
    }

    /// Returns for each file whether it can have rows that pass the filters.
    fn wanted(&self, session: &dyn Session, filters: &[Expr]) -> Result<Vec<bool>> {
        let schema = DFSchema::try_from(self.of_paths.schema())?;
        let mut wanted = vec![true; self.files.len()];
        for filter in filters.iter().filter(|filter| self.is_on_paths(filter)) {
            let filter = datafusion::logical_expr::expr_rewriter::unnormalize_col(filter.clone());
            let passes = session.create_physical_expr(filter, &schema)?;
            let passes = passes.evaluate(&self.of_paths)?.into_array(wanted.len())?;
            let passes = passes.as_boolean_opt().into_iter().flatten();
            for (wanted, passes) in wanted.iter_mut().zip(passes) {
                *wanted &= passes == Some(true);
            }
        }
        Ok(wanted)
    }

    fn is_on_paths(&self, filter: &Expr) -> bool {
        let (columns, schema) = (filter.column_refs(), self.of_paths.schema());
        let is_of_path = |column: &&Column| schema.index_of(&column.name).is_ok();
        !filter.is_volatile() && !columns.is_empty() && columns.iter().all(is_of_path)
    }

    fn source(&self) -> Arc<dyn FileSource> {
        let (schema, failures) = (self.schema.clone(), self.failures.clone());
        let settings = self.settings.clone();
        let read = match self.format {
            Some(TableFormat::Parquet) => return parquet::source(schema, failures),
            Some(TableFormat::Csv | TableFormat::Log) => csv::read,
            Some(TableFormat::JsonLines) => json::read,
            None => lines::read,
        };
        text::source(schema, self.format, read, settings, failures)
    }
}

#[async_trait]
impl TableProvider for Table {
    fn schema(&self) -> SchemaRef {
        self.schema.table_schema().clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> Result<Vec<TableProviderFilterPushDown>> {
        let support = filters.iter().map(|filter| match self.is_on_paths(filter) {
            true => TableProviderFilterPushDown::Inexact,
            false => TableProviderFilterPushDown::Unsupported,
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
        let mut files = Vec::new();
        for (row, whole) in self.files.iter().enumerate().filter(|it| wanted[it.0]) {
            let values = self.of_paths.columns().iter();
            let values = values.map(|column| ScalarValue::try_from_array(column, row));
            let file = PartitionedFile::new(&whole.file.display, whole.file.bytes);
            let file = file.with_partition_values(values.collect::<Result<_>>()?);
            files.push(file.with_extension(whole.clone()));
        }
        let mut statistics = self.found.statistics.clone();
        let unknown = Statistics::unknown_column(&self.of_paths.schema());
        statistics.column_statistics.extend(unknown);
        // DataFusion wants a store, but the sources never use it.
        let scan = FileScanConfigBuilder::new(ObjectStoreUrl::local_filesystem(), self.source())
            .with_file_group(FileGroup::new(files))
            // Only estimates, so that no answer comes from what a file claims about itself.
            .with_statistics(statistics.to_inexact())
            .with_limit(limit)
            .with_projection_indices(projection.map(<[usize]>::to_vec))?;
        Ok(DataSourceExec::from_data_source(scan.build()))
    }
}

/// Returns the file behind an entry of a scan.
fn file_of(entry: &PartitionedFile) -> Result<WholeFile> {
    let file = entry.extension::<WholeFile>().cloned();
    file.ok_or_else(|| datafusion::common::internal_datafusion_err!("a scan has lost its file"))
}

fn no_table(display: &str, detail: String) -> EngineError {
    EngineError::BadInput {
        display: display.to_owned(),
        problem: InputProblem::NoTable { detail },
    }
}
