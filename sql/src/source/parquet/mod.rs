//! Parquet. DataFusion decodes it and skips columns, row groups and pages. This module gives it the
//! bytes, a corrected footer, and an adapter from each file's columns to the table's. The scans of
//! stages decode most files in [`flat`].

mod adapter;
mod ahead;
mod counted;
mod filters;
pub(super) mod flat;
mod footer;
mod int96;
mod last_footer;
mod rows;
mod statistics;

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use datafusion::arrow::datatypes::{Fields, SchemaRef};
use datafusion::common::{DataFusionError, Result, Statistics};
use datafusion::datasource::listing::PartitionedFile;
use datafusion::datasource::physical_plan::parquet::metadata::DFParquetMetadata;
use datafusion::datasource::physical_plan::{FileSource, ParquetFileReaderFactory, ParquetSource};
use datafusion::datasource::table_schema::TableSchema;
use datafusion::physical_plan::metrics::ExecutionPlanMetricsSet;
use futures_util::{FutureExt, TryFutureExt, future::BoxFuture};
use parquet::arrow::{arrow_reader::ArrowReaderOptions, async_reader::AsyncFileReader};
use parquet::errors::ParquetError;
use parquet::file::metadata::{ParquetMetaData, ParquetMetaDataReader};
use vivat_engine::{EngineError, InputReader, LocalFiles, WholeFile};

use self::footer::{columns_of, for_decoder, rows_of};
use super::findings::{Footers, TypedFileFacts};
use super::scan::{Named, Opened};
use super::{Findings, Inspection, Notes, Piece, Selection, no_table, on_thread};
use crate::delta::read::Mapping;
use crate::types::FileColumns;

pub(super) use self::adapter::Adapters;
use self::ahead::LaterGroups;
pub(super) use self::ahead::{first_read, tail};
pub(super) use self::filters::with_hints;
pub(super) use self::int96::FarTimes;
pub(super) use self::last_footer::LastFooter;
use self::last_footer::SharedFooter;
pub(super) use self::rows::open;
pub(super) use self::statistics::MergedStatistics;

/// Most footers fit, so that one request is enough.
const FOOTER_BYTES: usize = 64 << 10;

/// Finds the columns of a file, and where its row groups begin. It opens the file once.
pub(super) fn inspect(
    file: &WholeFile,
    inspection: Inspection<'_>,
) -> Result<Findings, EngineError> {
    let mut reader = Reader::new(file, None);
    let (footer, columns) = reader.footer(inspection)?;
    let sample = reader
        .local
        .as_ref()
        .and_then(|local| LocalFiles::sample(local.local_file()?, file.file.bytes).ok());

    Ok(Findings {
        rows: rows_of(&footer).try_into().unwrap_or(0),
        footers: Footers {
            statistics: MergedStatistics::from_footer(&footer, &columns),
            undecided: int96::undecided_columns(&footer, &columns),
            columns: FileColumns::new(columns, &file.file.display),
            files: vec![TypedFileFacts {
                cuts: cuts_of(&footer, file.file.bytes),
                sample,
            }],
        },
        ..Findings::default()
    })
}

/// Reads those of the selected columns whose unit depends on their values.
pub(super) fn read_times(
    piece: &Piece,
    selection: &Selection,
    inspection: Inspection<'_>,
) -> Result<Findings, EngineError> {
    let (footer, columns) = Reader::new(&piece.whole, None).footer(inspection)?;
    Ok(Findings {
        far_times: FarTimes::read(piece, &footer, &columns, selection, inspection.cancel)?,
        ..Findings::default()
    })
}

/// What the footer of a file says.
pub(super) struct Summary {
    pub(super) rows: u64,
    pub(super) cuts: Vec<u64>,
    pub(super) statistics: Option<Statistics>,
}

/// Reads the footer of a file whose table states its columns. Returns `None` if that fails.
pub(super) fn summary(
    file: &WholeFile,
    mapping: Option<&Mapping>,
    schema: &SchemaRef,
    inspection: Inspection<'_>,
) -> Option<Summary> {
    let (footer, _) = Reader::new(file, mapping).footer(inspection).ok()?;
    Some(Summary {
        rows: rows_of(&footer).try_into().ok()?,
        cuts: cuts_of(&footer, file.file.bytes),
        statistics: DFParquetMetadata::statistics_from_parquet_metadata(&footer, schema).ok(),
    })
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

/// Returns the scan of a table. It needs [`Adapters`].
pub(super) fn source(schema: TableSchema, _: SchemaRef) -> Arc<dyn FileSource> {
    let source = ParquetSource::new(schema);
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
        let opened = Opened::from_entry(&entry)?;
        if let Some(failure) = opened.failure {
            return Err(DataFusionError::Execution(failure));
        }
        if let Some(rows) = opened.row_count {
            return Ok(Box::new(counted::CountedFile { rows }));
        }
        Ok(Box::new(Reader::for_split(&entry, opened)))
    }
}

type Fetch = BoxFuture<'static, Result<Vec<Bytes>, ParquetError>>;

struct Reader {
    file: WholeFile,
    notes: Arc<Notes>,
    mapping: Option<Arc<Mapping>>,
    later: Option<LaterGroups>,
    decoded: SharedFooter,
    /// A file of this machine stays open, and is read without another thread.
    local: Option<Box<dyn InputReader>>,
}

impl Reader {
    fn new(file: &WholeFile, mapping: Option<&Mapping>) -> Self {
        Self {
            file: file.clone(),
            notes: Arc::default(),
            mapping: mapping.cloned().map(Arc::new),
            later: None,
            decoded: Arc::default(),
            local: None,
        }
    }

    fn for_split(entry: &PartitionedFile, opened: Opened) -> Self {
        let (later, file) = (LaterGroups::new(&opened.split), opened.split.whole);
        // A task has already asked a store for the footer, and must not wait for another's answer.
        let decoded = match entry.extension::<Named>() {
            Some(named) if !file.file.origin.is_remote() => named.last_footer.place(named.number),
            Some(_) | None => Arc::default(),
        };
        Self {
            decoded,
            file,
            notes: opened.notes,
            mapping: opened.mapping,
            later,
            local: None,
        }
    }

    /// Returns the footer as it is stored, and the columns of the file.
    fn footer(
        &mut self,
        inspection: Inspection<'_>,
    ) -> Result<(ParquetMetaData, Fields), EngineError> {
        inspection
            .runtime
            .block_on(self.stored_footer(None))
            .and_then(|footer| columns_of(&footer).map(|columns| (footer, columns)))
            .map_err(|error| {
                let error = DataFusionError::from(error);
                self.notes
                    .behind(&error)
                    .unwrap_or_else(|| no_table(&self.file.file.display, error.to_string()))
            })
    }

    /// The errors of a decoder do not name their file.
    fn note_decoding(&self) {
        self.notes.decoding(&self.file.file.display);
    }

    fn read_local(&mut self, range: Range<u64>) -> Result<Bytes, ParquetError> {
        let failed = |error| ParquetError::General(self.notes.keep(error));
        let reader = match &mut self.local {
            Some(reader) => reader,
            None => self.local.insert(self.file.open().map_err(failed)?),
        };
        Ok(self
            .file
            .read(reader.as_mut(), range)
            .map_err(failed)?
            .into())
    }

    /// Returns `None` for a file of this machine.
    fn fetch_unless_local(&self, ranges: Vec<Range<u64>>) -> Option<Fetch> {
        if self.file.file.origin.is_local() {
            return None;
        }
        let (file, notes) = (self.file.clone(), self.notes.clone());
        let each = ranges
            .into_iter()
            .map(move |range| file.bytes(range).map(Bytes::from));
        Some(Box::pin(async move {
            let read = on_thread(|| each.collect::<Result<_, _>>()).await;
            read.map_err(|error| ParquetError::General(error.to_string()))?
                .map_err(|error| ParquetError::General(notes.keep(error)))
        }))
    }

    async fn stored_footer(
        &mut self,
        options: Option<&ArrowReaderOptions>,
    ) -> Result<ParquetMetaData, ParquetError> {
        self.note_decoding();
        let (bytes, mapping) = (self.file.file.bytes, self.mapping.clone());
        let footer = ParquetMetaDataReader::new()
            .with_arrow_reader_options(options)
            .with_prefetch_hint(Some(FOOTER_BYTES))
            .load_and_finish(self, bytes)
            .await?;
        match mapping {
            Some(mapping) => mapping.rename(footer),
            None => Ok(footer),
        }
    }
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
            self.later.take_if(|later| later.announce(&file, &ranges));
            let read = match self.fetch_unless_local(ranges.clone()) {
                Some(fetch) => fetch.await,
                None => ranges
                    .into_iter()
                    .map(|range| self.read_local(range))
                    .collect(),
            };
            self.note_decoding();
            read
        };
        read.boxed()
    }

    fn get_metadata<'a>(
        &'a mut self,
        options: Option<&'a ArrowReaderOptions>,
    ) -> BoxFuture<'a, Result<Arc<ParquetMetaData>, ParquetError>> {
        let read = async move {
            let decoded = self.decoded.clone();
            let decode = async {
                let stored = self.stored_footer(options).await?;
                for_decoder(stored, &self.file.file.display)
            };
            let footer = decoded.get_or_try_init(|| decode).await?.clone();
            self.note_decoding();
            if let Some(later) = &mut self.later {
                later.footer = Some(footer.clone());
            }
            Ok(footer)
        };
        read.boxed()
    }
}
