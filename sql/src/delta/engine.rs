//! Reads and writes the files of a Delta log for the kernel, on the calling thread.
//!
//! Every byte goes through the [`StorageHandler`] that the caller gives. The kernel's default
//! engine is not used, because it opens files and URLs by itself.

use std::io::Cursor;
use std::iter;
use std::sync::Arc;

use bytes::Bytes;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::json::ReaderBuilder;
use delta_kernel::engine::arrow_conversion::TryFromArrow;
use delta_kernel::engine::arrow_data::ArrowEngineData;
use delta_kernel::engine::arrow_expression::ArrowEvaluationHandler;
use delta_kernel::engine::{arrow_utils, reader_options, writer_options};
use delta_kernel::schema::{SchemaRef, StructType};
use delta_kernel::{
    Engine, EngineData, EvaluationHandler, FileDataReadResultIterator, FileMeta, FileSize,
    FilteredEngineData, JsonHandler, KernelError, KernelResult, KernelResultIterator,
    ParquetFooter, ParquetHandler, PredicateRef, StorageHandler,
};
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_reader::{ArrowReaderMetadata, ParquetRecordBatchReaderBuilder};
use url::Url;

/// The kernel's view of one storage.
pub(crate) struct DeltaEngine {
    files: Arc<LogFiles>,
}

impl DeltaEngine {
    pub(crate) fn new(storage: Arc<dyn StorageHandler>) -> Self {
        Self {
            files: Arc::new(LogFiles { storage }),
        }
    }
}

impl Engine for DeltaEngine {
    fn evaluation_handler(&self) -> Arc<dyn EvaluationHandler> {
        Arc::new(ArrowEvaluationHandler)
    }

    fn storage_handler(&self) -> Arc<dyn StorageHandler> {
        Arc::clone(&self.files.storage)
    }

    fn json_handler(&self) -> Arc<dyn JsonHandler> {
        self.files.clone()
    }

    fn parquet_handler(&self) -> Arc<dyn ParquetHandler> {
        self.files.clone()
    }
}

/// Decodes and encodes commits and checkpoints. Each file is read or written whole.
struct LogFiles {
    storage: Arc<dyn StorageHandler>,
}

/// Turns the contents of the file at a URL into batches with a schema.
type Decoder = fn(Bytes, String, SchemaRef) -> KernelResult<FileDataReadResultIterator>;

impl LogFiles {
    /// Returns the batches of `files`, in order.
    fn read(
        &self,
        files: &[FileMeta],
        schema: SchemaRef,
        decode: Decoder,
    ) -> KernelResult<FileDataReadResultIterator> {
        // The storage gets all files in one call, so that it can fetch several at a time.
        let slices = files
            .iter()
            .map(|file| (file.location.clone(), None))
            .collect();
        let urls: Vec<_> = files.iter().map(|file| file.location.to_string()).collect();
        let contents = self.storage.read_files(slices)?;

        Ok(Box::new(contents.zip(urls).flat_map(
            move |(bytes, url)| {
                bytes
                    .and_then(|bytes| decode(bytes, url, Arc::clone(&schema)))
                    .unwrap_or_else(|error| Box::new(iter::once(Err(error))))
            },
        )))
    }

    fn put(&self, url: &Url, bytes: Vec<u8>, overwrite: bool) -> KernelResult<FileSize> {
        let size = bytes.len() as FileSize;
        self.storage.put(url, bytes.into(), overwrite)?;
        Ok(size)
    }
}

fn decode_json(
    bytes: Bytes,
    url: String,
    schema: SchemaRef,
) -> KernelResult<FileDataReadResultIterator> {
    let order = arrow_utils::build_json_reorder_indices(&schema)?;
    let batches = ReaderBuilder::new(Arc::new(arrow_utils::json_arrow_schema(&schema)?))
        .with_coerce_primitive(true)
        .build(Cursor::new(bytes))?;

    Ok(Box::new(batches.map(move |batch| {
        Ok(Box::new(arrow_utils::fixup_json_read(batch?, &order, &url)?) as Box<dyn EngineData>)
    })))
}

fn decode_parquet(
    bytes: Bytes,
    url: String,
    schema: SchemaRef,
) -> KernelResult<FileDataReadResultIterator> {
    let footer = ArrowReaderMetadata::load(&bytes, reader_options())?;
    let (order, columns) = arrow_utils::parquet_read_plan(&schema, &footer)?;
    let mut row_numbers =
        arrow_utils::RowIndexBuilder::new(footer.metadata().row_groups()).build()?;
    let mut reader = ParquetRecordBatchReaderBuilder::new_with_metadata(bytes, footer);
    if let Some(columns) = columns {
        reader = reader.with_projection(columns);
    }

    Ok(Box::new(reader.build()?.map(move |batch| {
        let numbers = Some(&mut row_numbers);
        let data =
            arrow_utils::fixup_parquet_read(batch?, &order, numbers, Some(&url), Some(&schema))?;
        Ok(Box::new(data) as Box<dyn EngineData>)
    })))
}

// The predicates are hints, and the kernel filters the rows again.
impl JsonHandler for LogFiles {
    fn parse_json(
        &self,
        texts: Box<dyn EngineData>,
        schema: SchemaRef,
    ) -> KernelResult<Box<dyn EngineData>> {
        arrow_utils::parse_json(texts, schema)
    }

    fn read_json_files(
        &self,
        files: &[FileMeta],
        schema: SchemaRef,
        _predicate: Option<PredicateRef>,
    ) -> KernelResult<FileDataReadResultIterator> {
        self.read(files, schema, decode_json)
    }

    fn write_json_file(
        &self,
        url: &Url,
        rows: Box<dyn KernelResultIterator<FilteredEngineData> + '_>,
        overwrite: bool,
    ) -> KernelResult<FileSize> {
        self.put(url, arrow_utils::to_json_bytes(rows)?, overwrite)
    }
}

impl ParquetHandler for LogFiles {
    fn read_parquet_files(
        &self,
        files: &[FileMeta],
        schema: SchemaRef,
        _predicate: Option<PredicateRef>,
    ) -> KernelResult<FileDataReadResultIterator> {
        self.read(files, schema, decode_parquet)
    }

    fn write_parquet_file(
        &self,
        url: Url,
        data: Box<dyn KernelResultIterator<Box<dyn EngineData>>>,
    ) -> KernelResult<FileSize> {
        let mut batches = data.map(|data| record_batch(data?));
        let first = batches
            .next()
            .ok_or_else(|| KernelError::generic("no rows to write"))??;
        let mut writer =
            ArrowWriter::try_new_with_options(Vec::new(), first.schema(), writer_options())?;
        writer.write(&first)?;
        for batch in batches {
            writer.write(&batch?)?;
        }
        self.put(&url, writer.into_inner()?, true)
    }

    fn read_parquet_footer(&self, file: &FileMeta) -> KernelResult<ParquetFooter> {
        let mut contents = self
            .storage
            .read_files(vec![(file.location.clone(), None)])?;
        let bytes = contents
            .next()
            .ok_or_else(|| KernelError::file_not_found(&file.location))??;
        let footer = ArrowReaderMetadata::load(&bytes, reader_options())?;
        let schema = StructType::try_from_arrow(footer.schema().as_ref())?;
        Ok(ParquetFooter {
            schema: Arc::new(schema),
        })
    }
}

/// Returns the batch inside data that this engine has made.
pub(super) fn record_batch(data: Box<dyn EngineData>) -> KernelResult<RecordBatch> {
    Ok((*ArrowEngineData::try_from_engine_data(data)?).into())
}
