//! What the formats of text share: a scan whose reader runs on a thread of its own, and the count
//! of records while columns are looked for.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::arrow::error::ArrowError;
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Result, Statistics};
use datafusion::datasource::listing::PartitionedFile;
use datafusion::datasource::physical_plan::{
    FileOpenFuture, FileOpener, FileScanConfig, FileSource,
};
use datafusion::datasource::projection::{ProjectionOpener, SplitProjection};
use datafusion::datasource::table_schema::TableSchema;
use datafusion::physical_expr::projection::ProjectionExprs;
use datafusion::physical_plan::metrics::ExecutionPlanMetricsSet;
use datafusion::physical_plan::stream::RecordBatchReceiverStreamBuilder;
use datafusion::physical_plan::{PhysicalExpr, apply_expression_roots};
use futures_util::{FutureExt, StreamExt};
use object_store::ObjectStore;
use tokio::sync::mpsc::Sender;
use vivat_engine::{EngineError, WholeFile};
use vivat_shared::attempt::Counters;
use vivat_shared::reading::{Reading, TableFormat};

use super::thread::on_thread;
use super::{Failures, Found, Looking, Settings, file_of, no_table};

/// A batch ends with this many rows unless the query wants fewer, or with this many bytes.
const BATCH_ROWS: usize = 8_192;
const BATCH_BYTES: usize = 4 << 20;
/// The advice for bytes that are not UTF-8.
pub(super) const NO_UTF_8: &str = "is not UTF-8: name the encoding, like --encoding windows-1252";

/// Reads a file of one format, and sends the columns that `Batches` asks for.
pub(super) type Read = fn(&WholeFile, &Reading, &mut Batches<'_>) -> Result<(), EngineError>;

/// Takes the batches of one file.
pub(super) struct Batches<'b> {
    /// The columns that the query needs.
    pub(super) schema: SchemaRef,
    display: &'b str,
    sender: &'b Sender<Result<RecordBatch>>,
    rows_max: usize,
    rows: usize,
    bytes: usize,
}

impl Batches<'_> {
    /// Counts a record. Returns true if the batch is full.
    pub(super) fn count(&mut self, bytes: usize) -> bool {
        self.rows += 1;
        self.bytes += bytes;
        self.rows >= self.rows_max || self.bytes >= BATCH_BYTES
    }

    /// Sends the records that were counted. Fails if the query needs no more.
    pub(super) fn send(
        &mut self,
        columns: Result<Vec<ArrayRef>, ArrowError>,
    ) -> Result<(), EngineError> {
        let rows = RecordBatchOptions::new().with_row_count(Some(self.rows));
        (self.rows, self.bytes) = (0, 0);
        let schema = self.schema.clone();
        let batch = columns.and_then(|it| RecordBatch::try_new_with_options(schema, it, &rows));
        // All values had their types when the columns were found.
        let changed = |error| no_table(self.display, format!("has it changed? {error}"));
        let sent = self.sender.blocking_send(Ok(batch.map_err(changed)?));
        sent.map_err(|_| EngineError::Cancelled)
    }
}

/// Counts the records of a table while its columns are looked for.
pub(super) struct Seen<'l> {
    looking: &'l Looking<'l>,
    in_file: u64,
    rows: usize,
    is_complete: bool,
    pub(super) counters: Counters,
}

impl<'l> Seen<'l> {
    pub(super) fn new(looking: &'l Looking<'l>) -> Self {
        Self {
            looking,
            in_file: 0,
            rows: 0,
            is_complete: true,
            counters: Counters::new(),
        }
    }

    /// Counts a record. Fails if the file's sample is complete, or the task must stop.
    pub(super) fn record(&mut self) -> Result<(), EngineError> {
        self.in_file += 1;
        self.rows += 1;
        match self.in_file > self.looking.records_max || self.looking.cancel.is_cancelled() {
            true => Err(EngineError::Cancelled),
            false => Ok(()),
        }
    }

    /// Ends a file with what its reader returned.
    pub(super) fn end(&mut self, read: Result<Counters, EngineError>) -> Result<(), EngineError> {
        self.in_file = 0;
        match read {
            Err(EngineError::Cancelled) if !self.looking.cancel.is_cancelled() => {
                self.is_complete = false;
            }
            read => {
                for (name, count) in read? {
                    *self.counters.entry(name).or_default() += count;
                }
            }
        }
        Ok(())
    }

    pub(super) fn found(self, columns: Vec<Field>, files: &[WholeFile]) -> Found {
        let schema = Arc::new(Schema::new(columns));
        Found {
            statistics: statistics(&schema, self.rows, files),
            schema,
            counters: self.counters,
            is_complete: self.is_complete,
        }
    }
}

/// Returns the size of a table, by which joins choose their smaller side.
pub(super) fn statistics(schema: &Schema, rows: usize, files: &[WholeFile]) -> Statistics {
    let bytes: u64 = files.iter().map(|it| it.file.bytes).sum();
    Statistics::new_unknown(schema)
        .with_num_rows(Precision::Inexact(rows))
        .with_total_byte_size(Precision::Inexact(bytes.try_into().unwrap_or(usize::MAX)))
}

/// Returns the scan of a table of text.
pub(super) fn source(
    schema: TableSchema,
    format: Option<TableFormat>,
    read: Read,
    settings: Settings,
    failures: Arc<Failures>,
) -> Arc<dyn FileSource> {
    Arc::new(TextSource {
        projection: SplitProjection::unprojected(&schema),
        schema,
        format,
        read,
        rows_max: BATCH_ROWS,
        settings,
        failures,
        metrics: ExecutionPlanMetricsSet::new(),
    })
}

#[derive(Clone)]
struct TextSource {
    schema: TableSchema,
    projection: SplitProjection,
    format: Option<TableFormat>,
    read: Read,
    rows_max: usize,
    settings: Settings,
    failures: Arc<Failures>,
    metrics: ExecutionPlanMetricsSet,
}

impl FileOpener for TextSource {
    fn open(&self, entry: PartitionedFile) -> Result<FileOpenFuture> {
        let (file, source) = (file_of(&entry)?, self.clone());
        let schema = self.schema.file_schema();
        let schema = Arc::new(schema.project(&self.projection.file_indices)?);
        let open = async move {
            let mut stream = RecordBatchReceiverStreamBuilder::new(schema.clone(), 1);
            let sender = stream.tx();
            let read = move || {
                let mut batches = Batches {
                    schema,
                    display: &file.file.display,
                    sender: &sender,
                    rows_max: source.rows_max,
                    rows: 0,
                    bytes: 0,
                };
                let reading = source.settings.reading(&file, source.format);
                match (source.read)(&file, &reading, &mut batches) {
                    // Whatever is wrong with the rest of the file, the query does not need it.
                    Err(_) if sender.is_closed() => Ok(()),
                    read => read.map_err(|it| DataFusionError::Execution(source.failures.keep(it))),
                }
            };
            stream.spawn(async { on_thread(read).await? });
            Ok(stream.build().boxed())
        };
        Ok(open.boxed())
    }
}

impl FileSource for TextSource {
    fn create_file_opener(
        &self,
        _: Arc<dyn ObjectStore>,
        _: &FileScanConfig,
        _: usize,
    ) -> Result<Arc<dyn FileOpener>> {
        let (projection, opener) = (self.projection.clone(), Arc::new(self.clone()));
        ProjectionOpener::try_new(projection, opener, self.schema.file_schema())
    }

    fn table_schema(&self) -> &TableSchema {
        &self.schema
    }

    fn with_batch_size(&self, rows_max: usize) -> Arc<dyn FileSource> {
        Arc::new(Self {
            rows_max,
            ..self.clone()
        })
    }

    fn projection(&self) -> Option<&ProjectionExprs> {
        Some(&self.projection.source)
    }

    fn try_pushdown_projection(
        &self,
        projection: &ProjectionExprs,
    ) -> Result<Option<Arc<dyn FileSource>>> {
        let merged = self.projection.source.try_merge(projection)?;
        Ok(Some(Arc::new(Self {
            projection: SplitProjection::new(self.schema.file_schema(), &merged),
            ..self.clone()
        })))
    }

    fn supports_repartitioning(&self) -> bool {
        false
    }

    fn metrics(&self) -> &ExecutionPlanMetricsSet {
        &self.metrics
    }

    fn file_type(&self) -> &str {
        self.format.map_or("text", TableFormat::name)
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        apply_expression_roots(self.projection.source.iter(), visit)
    }
}
