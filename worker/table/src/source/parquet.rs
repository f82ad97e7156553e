//! Parquet. DataFusion decodes it and skips columns, row groups and pages. This module gives it the
//! bytes, and unites the columns of several files by name.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::common::{DataFusionError, Result, Statistics, config, parquet_config};
use datafusion::datasource::file_format::parquet::transform_schema_to_view;
use datafusion::datasource::listing::PartitionedFile;
use datafusion::datasource::physical_plan::parquet::metadata::DFParquetMetadata;
use datafusion::datasource::physical_plan::{FileSource, ParquetFileReaderFactory, ParquetSource};
use datafusion::datasource::table_schema::TableSchema;
use datafusion::logical_expr::type_coercion::binary::comparison_coercion;
use datafusion::physical_plan::metrics::ExecutionPlanMetricsSet;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use parquet::arrow::arrow_reader::ArrowReaderOptions;
use parquet::arrow::async_reader::AsyncFileReader;
use parquet::errors::ParquetError;
use parquet::file::metadata::{ParquetMetaData, ParquetMetaDataReader};
use vivat_engine::{EngineError, WholeFile};
use vivat_shared::attempt::counters;

use super::footer::{is_written_by_spark, schema_of, with_all_rows};
use super::inspect::{Inferred, Inspection};
use super::scan::Opened;
use super::{Notes, SAME_AS, no_table, on_thread};

/// Most footers fit, so that one request is enough.
const FOOTER_BYTES: usize = 64 << 10;
/// The footers of a table with more files are not kept for the statistics of its columns.
const FOOTERS_MAX: usize = 64;

/// Returns the columns, and for each file where its row groups begin.
pub(super) fn inspect(
    files: &[WholeFile],
    inspection: Inspection<'_>,
) -> Result<(Inferred, Vec<Vec<u64>>), EngineError> {
    // Each column has the first file in which it occurs.
    let mut columns: Vec<(Field, &str)> = Vec::new();
    let (mut footers, mut cuts, mut rows) = (Vec::new(), Vec::new(), 0_u64);
    let (notes, mut has_spark) = (Arc::<Notes>::default(), false);
    for file in files {
        if inspection.cancel.is_cancelled() {
            return Err(EngineError::Cancelled);
        }
        let display = file.file.display.as_str();
        let (footer, schema) = footer(file, &notes, inspection).map_err(|error| {
            let error = DataFusionError::from(error);
            notes
                .behind(&error)
                .unwrap_or_else(|| no_table(display, error.to_string()))
        })?;
        for field in schema.fields() {
            unite(&mut columns, field, (display, &schema))?;
        }
        has_spark |= is_written_by_spark(&footer);
        rows = rows.saturating_add(footer.file_metadata().num_rows().try_into().unwrap_or(0));
        cuts.push(cuts_of(&footer, file.file.bytes));
        footers.extend((files.len() <= FOOTERS_MAX).then_some(footer));
    }
    let columns: Vec<Field> = columns.into_iter().map(|(field, _)| field).collect();
    let schema = Arc::new(transform_schema_to_view(&Schema::new(columns)));
    let each = footers
        .iter()
        .map(|footer| DFParquetMetadata::statistics_from_parquet_metadata(footer, &schema))
        .collect::<Result<Vec<_>>>()
        .ok();
    let merged = each
        .filter(|each| !each.is_empty())
        .and_then(|each| Statistics::try_merge_iter(&each, &schema).ok());
    let columns = schema.fields().iter().map(|field| Field::clone(field));
    let mut found = Inferred::new(columns.collect(), rows, files);
    found.statistics = merged.unwrap_or(found.statistics);
    found.is_of_spark = has_spark;
    found.counters = [(counters::MAP_INPUT_RECORDS.to_owned(), rows)].into();
    Ok((found, cuts))
}

/// Returns where the row groups after the first begin.
fn cuts_of(footer: &ParquetMetaData, bytes: u64) -> Vec<u64> {
    let firsts = footer
        .row_groups()
        .iter()
        .filter_map(|group| group.columns().first());
    let starts: BTreeSet<u64> = firsts
        .map(|chunk| {
            chunk
                .dictionary_page_offset()
                .unwrap_or(chunk.data_page_offset())
        })
        .filter_map(|start| u64::try_from(start).ok())
        .filter(|start| (1..bytes).contains(start))
        .collect();
    starts.into_iter().skip(1).collect()
}

fn footer(
    file: &WholeFile,
    notes: &Arc<Notes>,
    inspection: Inspection<'_>,
) -> Result<(Arc<ParquetMetaData>, Schema), ParquetError> {
    let mut reader = Reader {
        file: file.clone(),
        notes: notes.clone(),
    };
    let footer = inspection.runtime.block_on(reader.get_metadata(None))?;
    let schema = schema_of(&footer)?;
    Ok((footer, schema))
}

/// Adds a column of a file to those of its table.
fn unite<'f>(
    columns: &mut Vec<(Field, &'f str)>,
    field: &Field,
    (display, of_file): (&'f str, &Schema),
) -> Result<(), EngineError> {
    let (name, found) = (field.name(), field.data_type());
    let Some((known, first)) = columns.iter_mut().find(|column| column.0.name() == name) else {
        let mut others = columns
            .iter()
            .map(|column| column.0.name())
            .filter(|other| of_file.index_of(other).is_err());
        let same = others.find(|other| other.to_lowercase() == name.to_lowercase());
        let mut metadata = field.metadata().clone();
        metadata.extend(same.map(|other| (SAME_AS.to_owned(), other.clone())));
        let field = Field::new(name, found.clone(), true).with_metadata(metadata);
        columns.push((field, display));
        return Ok(());
    };
    let before = known.data_type().clone();
    let mut merged = known.clone();
    let united = if before == *found || merged.try_merge(field).is_ok() {
        Some(merged.data_type().clone())
    } else if before.is_numeric() != found.is_numeric() {
        // Comparing them would fail, or would compare numbers as texts.
        None
    } else if before.is_floating() || found.is_floating() {
        Some(DataType::Float64)
    } else {
        comparison_coercion(&before, found)
    };
    let differs = || format!("column `{name}` is {found}, but in {first} it is {before}");
    known.set_data_type(united.ok_or_else(|| no_table(display, differs()))?);
    Ok(())
}

/// Returns the scan of a table.
pub(super) fn source(schema: TableSchema, is_of_spark: bool) -> Arc<dyn FileSource> {
    let mut options = config::TableParquetOptions::default();
    options.global.coerce_int96 = is_of_spark.then_some(parquet_config::DFTimeUnit::Microsecond);
    let source = ParquetSource::new(schema).with_table_parquet_options(options);
    Arc::new(source.with_parquet_file_reader_factory(Arc::new(Readers)))
}

#[derive(Debug)]
struct Readers;

impl ParquetFileReaderFactory for Readers {
    fn create_reader(
        &self,
        _: usize,
        entry: PartitionedFile,
        _: Option<usize>,
        _: &ExecutionPlanMetricsSet,
    ) -> Result<Box<dyn AsyncFileReader + Send>> {
        let Opened { split, notes, .. } = Opened::from_entry(&entry)?;
        let file = split.whole;
        Ok(Box::new(Reader { file, notes }))
    }
}

struct Reader {
    file: WholeFile,
    notes: Arc<Notes>,
}

impl AsyncFileReader for Reader {
    fn get_bytes(&mut self, range: Range<u64>) -> BoxFuture<'_, Result<Bytes, ParquetError>> {
        self.get_byte_ranges(vec![range])
            .map_ok(|mut one| one.pop().unwrap_or_default())
            .boxed()
    }

    fn get_byte_ranges(
        &mut self,
        ranges: Vec<Range<u64>>,
    ) -> BoxFuture<'_, Result<Vec<Bytes>, ParquetError>> {
        let read = async move {
            let file = self.file.clone();
            let each = ranges
                .into_iter()
                .map(move |range| file.bytes(range).map(Bytes::from));
            let read = on_thread(|| each.collect::<Result<_, _>>()).await;
            self.notes.decoding(&self.file.file.display);
            read.map_err(|error| ParquetError::General(error.to_string()))?
                .map_err(|error| ParquetError::General(self.notes.keep(error)))
        };
        read.boxed()
    }

    fn get_metadata<'a>(
        &'a mut self,
        options: Option<&'a ArrowReaderOptions>,
    ) -> BoxFuture<'a, Result<Arc<ParquetMetaData>, ParquetError>> {
        let read = async move {
            self.notes.decoding(&self.file.file.display);
            let reader = ParquetMetaDataReader::new()
                .with_arrow_reader_options(options)
                .with_prefetch_hint(Some(FOOTER_BYTES));
            let bytes = self.file.file.bytes;
            Ok(with_all_rows(reader.load_and_finish(self, bytes).await?))
        };
        read.boxed()
    }
}
