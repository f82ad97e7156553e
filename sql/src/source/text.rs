//! What the formats of text share: a scan whose reader runs on a thread of its own.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, Int64Builder, RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::arrow::error::ArrowError;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Result};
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
use vivat_engine::{EngineError, FileSplit};
use vivat_shared::details::Observations;
use vivat_shared::reading::TableFormat;

use super::forms::FormCheck;
use super::scan::Opened;
use super::{ROW, count_records, damage, no_table, on_thread};

/// A batch ends with this many rows unless the query wants fewer, or with this many bytes.
const BATCH_ROWS: usize = 8_192;
const BATCH_BYTES: usize = 4 << 20;
/// The advice for bytes that are not UTF-8.
pub(super) const NO_UTF_8: &str = "is not UTF-8: name the encoding, like --encoding windows-1252";

/// Reads a split of one format, and sends the columns that `Batches` asks for. Returns the counts
/// of what it passed over.
pub(super) type Read =
    Arc<dyn Fn(&FileSplit, &mut Batches<'_>) -> Result<Observations, EngineError> + Send + Sync>;

/// Takes the batches of one split.
pub(super) struct Batches<'b> {
    /// The columns that the query needs.
    pub(super) schema: SchemaRef,
    /// All columns of the files.
    pub(super) known: SchemaRef,
    /// The same as `schema`, with [`ROW`] at its end if the query needs that.
    sent_schema: SchemaRef,
    pub(super) options: Arc<super::ColumnOptions>,
    pub(super) checks: Vec<FormCheck>,
    offsets: Option<Int64Builder>,
    display: &'b str,
    take: &'b mut dyn FnMut(RecordBatch) -> Result<(), EngineError>,
    rows_max: usize,
    /// The query needs no more rows than these. Later ones must not fail it.
    limit: u64,
    rows: usize,
    bytes: usize,
    /// The rows of earlier batches.
    sent: u64,
}

impl<'b> Batches<'b> {
    pub(super) fn new(
        needed: SchemaRef,
        known: SchemaRef,
        split: &'b FileSplit,
        take: &'b mut dyn FnMut(RecordBatch) -> Result<(), EngineError>,
    ) -> Self {
        let own = needed.fields().iter().filter(|field| field.name() != ROW);
        let schema = Arc::new(Schema::new(own.cloned().collect::<Vec<_>>()));
        Self {
            offsets: (schema.fields().len() < needed.fields().len()).then(Int64Builder::new),
            schema,
            known,
            sent_schema: needed,
            options: Arc::default(),
            checks: Vec::new(),
            display: &split.whole.file.display,
            take,
            rows_max: BATCH_ROWS,
            limit: u64::MAX,
            rows: 0,
            bytes: 0,
            sent: 0,
        }
    }

    /// Counts a record that begins at an offset. Returns true if the batch is full.
    pub(super) fn count(&mut self, offset: u64, bytes: usize) -> bool {
        if let Some(offsets) = &mut self.offsets {
            offsets.append_value(offset.cast_signed());
        }
        self.rows += 1;
        self.bytes += bytes;
        self.rows >= self.rows_max || self.bytes >= BATCH_BYTES || self.has_enough()
    }

    fn has_enough(&self) -> bool {
        self.sent + self.rows as u64 >= self.limit
    }

    /// Sends the records that were counted. Fails if the query needs no more.
    pub(super) fn send(
        &mut self,
        columns: Result<Vec<ArrayRef>, ArrowError>,
    ) -> Result<(), EngineError> {
        let rows = RecordBatchOptions::new().with_row_count(Some(self.rows));
        self.sent += self.rows as u64;
        (self.rows, self.bytes) = (0, 0);
        let offsets = self
            .offsets
            .as_mut()
            .map(|offsets| Arc::new(offsets.finish()) as _);
        let batch = columns
            .and_then(|mut columns| {
                columns.extend(offsets);
                RecordBatch::try_new_with_options(self.sent_schema.clone(), columns, &rows)
            })
            .map_err(|error| self.unexpected(&error))?;
        (self.take)(batch)?;
        if self.has_enough() {
            return Err(EngineError::Cancelled);
        }
        Ok(())
    }

    /// Returns the error for values that do not have the planned types. If these came from a
    /// sample, the query is planned again.
    pub(super) fn unexpected(&self, error: &ArrowError) -> EngineError {
        let detail = match error {
            ArrowError::SchemaError(detail) => detail.clone(),
            other => other.to_string(),
        };
        no_table(
            self.display,
            format!("it is not as the plan has found it: {detail}"),
        )
    }
}

/// Returns the scan of a table of text.
pub(super) fn source(
    schema: TableSchema,
    format: Option<TableFormat>,
    read: Read,
) -> Arc<dyn FileSource> {
    Arc::new(TextSource {
        projection: SplitProjection::unprojected(&schema),
        schema,
        format,
        read,
        rows_max: BATCH_ROWS,
        limit: u64::MAX,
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
    limit: u64,
    metrics: ExecutionPlanMetricsSet,
}

impl FileOpener for TextSource {
    fn open(&self, entry: PartitionedFile) -> Result<FileOpenFuture> {
        let (opened, source) = (Opened::from_entry(&entry)?, self.clone());
        let schema = self.schema.file_schema();
        let schema = Arc::new(schema.project(&self.projection.file_indices)?);
        let open = async move {
            let mut stream = RecordBatchReceiverStreamBuilder::new(schema.clone(), 1);
            let sender = stream.tx();
            let read = move || {
                let Opened { split, notes, .. } = &opened;
                let known = source.schema.file_schema().clone();
                let mut send = |batch| {
                    sender
                        .blocking_send(Ok(batch))
                        .map_err(|_| EngineError::Cancelled)
                };
                let mut batches = Batches::new(schema, known, split, &mut send);
                batches.rows_max = source.rows_max;
                batches.limit = source.limit;
                batches.options = opened.settings.columns.clone();
                batches.checks.clone_from(&opened.checks);
                let read = (source.read)(split, &mut batches).and_then(|sums| {
                    damage::check_split(split, &sums.counters, batches.sent, &opened.settings)?;
                    Ok(sums)
                });
                if read.is_ok() {
                    notes.guesses.note_read(split);
                }
                match read {
                    Ok(mut sums) if opened.is_counted => {
                        count_records(&mut sums.counters, batches.sent);
                        notes.add(&sums);
                        Ok(())
                    }
                    Err(EngineError::Cancelled) if batches.has_enough() => Ok(()),
                    // Whatever is wrong with the rest of the file, the query does not need it.
                    Err(error) if !sender.is_closed() => {
                        Err(DataFusionError::Execution(notes.keep(error)))
                    }
                    Ok(_) | Err(_) => Ok(()),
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
        scan: &FileScanConfig,
        _: usize,
    ) -> Result<Arc<dyn FileOpener>> {
        let opener = Arc::new(Self {
            limit: scan.limit.map_or(u64::MAX, |rows| rows as u64),
            ..self.clone()
        });
        ProjectionOpener::try_new(self.projection.clone(), opener, self.schema.file_schema())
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
