//! Scans one split of a file: it finds the row groups that may have wanted rows, and reads them.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::common::parquet_config::RowGroupRangeAssignment;
use datafusion::common::{DataFusionError, Result, internal_datafusion_err};
use datafusion::datasource::listing::PartitionedFile;
use datafusion::datasource::physical_plan::FileScanConfig;
use datafusion::datasource::physical_plan::parquet::{
    ParquetAccessPlan, ParquetFileMetrics, RowGroupAccess, RowGroupAccessPlanFilter,
    apply_file_schema_type_coercions,
};
use datafusion::physical_expr::expressions::lit;
use datafusion::physical_expr::{PhysicalExpr, PhysicalExprSimplifier};
use datafusion::physical_expr_adapter::replace_columns_with_literals;
use datafusion::physical_expr_common::physical_expr::snapshot_generation;
use datafusion::physical_optimizer::pruning::{PruningPredicate, PruningPredicateBuilder};
use datafusion::physical_plan::metrics::ExecutionPlanMetricsSet;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use parquet::arrow::async_reader::AsyncFileReader;
use parquet::arrow::parquet_to_arrow_schema;
use parquet::basic::Encoding;
use parquet::errors::ParquetError;
use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData};

use super::Library;
use super::conditions::{Projection, Test};
use super::group::{File, Group, Leaves};
use super::values::Kind;
use crate::source::parquet::Reader;
use crate::source::scan::Opened;

type ExprRef = Arc<dyn PhysicalExpr>;
pub(super) type Batches = BoxStream<'static, Result<RecordBatch>>;

pub(super) struct Split {
    file: Arc<File>,
    groups: Groups,
    current: Option<Group>,
    tests: Vec<Test>,
    output: Projection,
    schema: SchemaRef,
    batch_rows: usize,
    /// The share of the last window's rows that passed all tests.
    passing: f64,
}

/// The row groups that have not been read or excluded.
struct Groups {
    numbers: VecDeque<usize>,
    /// It is over the columns of the file.
    predicate: ExprRef,
    columns: SchemaRef,
    /// The state of a sort's threshold in it, when the statistics were judged last.
    generation: Option<u64>,
}

impl Groups {
    /// Drops those that the statistics exclude. Returns the predicate, if it had changed.
    fn prune(&mut self, footer: &ParquetMetaData) -> Option<Arc<PruningPredicate>> {
        let generation = snapshot_generation(&self.predicate);
        if self.generation.replace(generation) == Some(generation) {
            return None;
        }
        let predicate = PruningPredicateBuilder::new()
            .with_file_schema(self.columns.clone())
            .build(self.predicate.clone())?;
        let mut wanted = ParquetAccessPlan::new_none(footer.num_row_groups());
        self.numbers.iter().for_each(|number| wanted.scan(*number));
        let mut filter = RowGroupAccessPlanFilter::new(wanted);
        let unread = ParquetFileMetrics::new(0, "", &ExecutionPlanMetricsSet::new());
        filter.prune_by_statistics_with_metadata(&self.columns, footer, &predicate, &unread);
        self.numbers = filter.row_group_indexes().collect();
        Some(predicate)
    }

    fn chunks<'f>(
        &self,
        footer: &'f ParquetMetaData,
        leaf: usize,
    ) -> impl Iterator<Item = &'f ColumnChunkMetaData> {
        let groups = self.numbers.iter().map(|number| footer.row_group(*number));
        groups.map(move |group| group.column(leaf))
    }

    /// Returns `None` unless this module decodes all these columns of the file.
    fn leaves(
        &self,
        footer: &ParquetMetaData,
        columns: impl Iterator<Item = usize>,
    ) -> Option<Leaves> {
        let stored = footer.file_metadata().schema_descr();
        let by_column: HashMap<usize, usize> = (0..stored.num_columns())
            .map(|leaf| (stored.get_column_root_idx(leaf), leaf))
            .collect();
        let leaf = |column: usize| {
            let leaf = *by_column.get(&column)?;
            let kind = Kind::new(&stored.column(leaf), self.columns.field(column).data_type())?;
            let is_known = self.chunks(footer, leaf).all(has_known_encodings);
            is_known.then_some((column, (leaf, kind)))
        };
        columns.map(leaf).collect()
    }

    /// Returns true if a Bloom filter may exclude values that no dictionary has.
    fn has_useful_bloom_filter(&self, file: &File, predicate: &PruningPredicate) -> bool {
        let names = predicate.literal_columns();
        let columns = names
            .iter()
            .filter_map(|name| self.columns.index_of(name).ok());
        columns
            .filter_map(|column| file.leaves.get(&column))
            .flat_map(|(leaf, _)| self.chunks(&file.footer, *leaf))
            .filter(|chunk| chunk.bloom_filter_offset().is_some())
            .any(|chunk| chunk.encodings_mask().is_set(Encoding::PLAIN))
    }
}

#[expect(deprecated, reason = "old writers list it for levels that they lack")]
fn has_known_encodings(chunk: &ColumnChunkMetaData) -> bool {
    use Encoding::{BIT_PACKED, PLAIN, PLAIN_DICTIONARY, RLE, RLE_DICTIONARY};
    // The library panics at a negative offset.
    let start = chunk
        .dictionary_page_offset()
        .unwrap_or(chunk.data_page_offset());
    let is_known = |encoding| {
        matches!(
            encoding,
            PLAIN | PLAIN_DICTIONARY | RLE_DICTIONARY | RLE | BIT_PACKED
        )
    };
    start.min(chunk.compressed_size()) >= 0 && chunk.encodings().all(is_known)
}

/// Returns the columns of a file, with the types of texts that the table has.
fn file_columns(footer: &ParquetMetaData, table: &Schema) -> Result<SchemaRef> {
    let own = footer.file_metadata();
    let stored = parquet_to_arrow_schema(own.schema_descr(), own.key_value_metadata())?;
    Ok(Arc::new(
        apply_file_schema_type_coercions(table, &stored).unwrap_or(stored),
    ))
}

/// Returns the predicate and the output of a scan, with the values that the file's path gives.
fn with_path_values(
    config: &FileScanConfig,
    entry: &PartitionedFile,
) -> Result<(ExprRef, Vec<ExprRef>)> {
    let names = config
        .table_partition_cols()
        .iter()
        .map(|field| field.name().as_str());
    let values: HashMap<_, _> = names.zip(&entry.partition_values).collect();
    let replace = |expression| replace_columns_with_literals(expression, &values);
    let source = config.file_source();
    let projection = source.projection();
    let projection = projection.ok_or_else(|| internal_datafusion_err!("a scan has no columns"))?;
    Ok((
        replace(source.filter().unwrap_or_else(|| lit(true)))?,
        projection.expr_iter().map(replace).collect::<Result<_>>()?,
    ))
}

impl Split {
    /// Returns `None` if DataFusion must read the split.
    pub(super) async fn open(library: &Library) -> Result<Option<Self>> {
        let Library {
            config,
            entry,
            task,
        } = library;
        let opened = Opened::from_entry(entry)?;
        let (Some(adapters), true) = (&config.expr_adapter_factory, opened.reads_all_rows) else {
            return Ok(None);
        };
        let (predicate, output) = with_path_values(config, entry)?;
        let mut reader = Reader::for_split(entry, opened);
        let footer = reader.get_metadata(None).await?;
        let columns = file_columns(&footer, config.file_schema())?;
        let adapter = adapters.create(config.file_schema().clone(), columns.clone())?;
        let simplifier = PhysicalExprSimplifier::new(&columns);
        let adapt = |expression| simplifier.simplify(adapter.rewrite(expression)?);
        let predicate = adapt(predicate)?;
        let output = output.into_iter().map(adapt).collect::<Result<_>>()?;
        let output = Projection::new(output, &columns)?;
        let tests = Test::from_predicate(&predicate, &columns)?;

        let mut own =
            RowGroupAccessPlanFilter::new(ParquetAccessPlan::new_all(footer.num_row_groups()));
        if let Some(range) = &entry.range {
            own.prune_by_range(
                footer.row_groups(),
                range,
                RowGroupRangeAssignment::StartOffset,
            );
        }
        let mut groups = Groups {
            numbers: own.row_group_indexes().collect(),
            predicate,
            columns: columns.clone(),
            generation: None,
        };
        let pruning = groups.prune(&footer);
        let tested = tests.iter().flat_map(|test| &test.projection.columns);
        let needed = tested.chain(&output.columns).copied();
        let Some(leaves) = groups.leaves(&footer, needed) else {
            return Ok(None);
        };
        let file = File {
            reader: Arc::new(Mutex::new(reader)),
            footer,
            leaves,
        };
        if pruning.is_some_and(|pruning| groups.has_useful_bloom_filter(&file, &pruning)) {
            return Ok(None);
        }

        Ok(Some(Self {
            file: Arc::new(file),
            groups,
            current: None,
            tests,
            output,
            schema: config.projected_schema()?,
            batch_rows: task.session_config().batch_size(),
            passing: 1.0,
        }))
    }

    pub(super) fn batches(self, library: Library) -> Batches {
        let windows = stream::try_unfold(Some((self, library)), |unread| async move {
            let Some((mut split, library)) = unread else {
                return Ok(None);
            };
            match split.next_rows().await {
                Ok(None) => Ok(None),
                Ok(Some(rows)) => Ok(Some((
                    slices(rows, split.batch_rows),
                    Some((split, library)),
                ))),
                Err(DataFusionError::ParquetError(error))
                    if matches!(*error, ParquetError::NYI(_)) =>
                {
                    Ok(Some((library.read_only(split.unread())?, None)))
                }
                Err(error) => {
                    split.file.reader.lock().note_decoding();
                    Err(error)
                }
            }
        });
        windows.try_flatten().boxed()
    }

    /// Returns the rows from the start of the last window on.
    fn unread(&self) -> ParquetAccessPlan {
        let mut rows = ParquetAccessPlan::new_none(self.file.footer.num_row_groups());
        self.groups
            .numbers
            .iter()
            .for_each(|number| rows.scan(*number));
        if let Some(group) = &self.current {
            rows.set(group.number, RowGroupAccess::Selection(group.unread()));
        }
        rows
    }

    /// Returns the rows of the next window in which some pass.
    async fn next_rows(&mut self) -> Result<Option<RecordBatch>> {
        loop {
            // The task must notice its cancellation, even if no row passes.
            tokio::task::coop::consume_budget().await;
            let Some(group) = &mut self.current else {
                self.groups.prune(&self.file.footer);
                match self.groups.numbers.pop_front() {
                    Some(number) => self.current = Some(Group::new(self.file.clone(), number)),
                    None => return Ok(None),
                }
                continue;
            };
            let Some(mut window) = group.next_window(&self.output, self.batch_rows, self.passing)
            else {
                self.current = None;
                continue;
            };
            group
                .filter(&mut window, &mut self.tests, &self.output)
                .await?;
            let rows = window.count();
            self.passing = rows as f64 / window.rows.len() as f64;
            if rows > 0 {
                let stored = group.values(&self.output.columns, &window).await?;
                let columns = self.output.evaluate(stored, rows)?;
                let options = RecordBatchOptions::new().with_row_count(Some(rows));
                let schema = self.schema.clone();
                return Ok(Some(RecordBatch::try_new_with_options(
                    schema, columns, &options,
                )?));
            }
        }
    }
}

fn slices(all: RecordBatch, batch_rows: usize) -> Batches {
    let rows = all.num_rows();
    let slice = move |start| Ok(all.slice(start, batch_rows.min(rows - start)));
    stream::iter((0..rows).step_by(batch_rows).map(slice)).boxed()
}
