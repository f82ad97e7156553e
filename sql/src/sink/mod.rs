//! Encodes the batches of a result as Parquet, CSV or JSON lines: as one part, or as the
//! files of a [table].

pub(crate) mod convert;
mod exact;
mod layout;
mod new_columns;
mod partitions;
pub(crate) mod precision;
pub(crate) mod preview;
mod row_groups;
mod table;
mod table_layout;
mod voids;

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::mpsc::SyncSender;

use datafusion::arrow::array::{ArrayRef, LargeStringArray, RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion::arrow::json::writer::LineDelimited;
use datafusion::arrow::{csv, json};
use datafusion::common::{DataFusionError, Result};
use flate2::write::GzEncoder;
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use parquet::basic::{Compression, Type, ZstdLevel};
use parquet::file::metadata::ParquetMetaData;
use parquet::file::properties::WriterProperties;
use vivat_engine::written_row;

use crate::differences::WatchedJson;
use crate::types::texts::{JsonOfTexts, TRIMMED, query_texts, texts, write_rows};
use crate::types::{conform, strict_cast};

pub(crate) use self::exact::unknown;
pub(crate) use self::layout::Layout;
pub(crate) use self::partitions::{PartitionColumns, Partitioner};
pub(crate) use self::table::TableSink;
pub(crate) use self::table_layout::TableLayout;

/// A row group is in memory until it is complete.
const ROW_GROUP_BYTES_MAX: usize = 32 << 20;
/// Beyond this, a dictionary of numbers leaves the processor's cache, and saves little over zstd.
const SMALL_DICTIONARY_BYTES: usize = 128 << 10;
/// The slot's thread gets the bytes in pieces of about this size.
const PIECE_BYTES: usize = 256 << 10;

/// About what an encoder holds between two row groups, and what a compressor of text holds.
const ENCODER_BYTES: usize = 16 << 10;
const COMPRESSOR_BYTES: usize = 4 << 20;

/// Why the rows of a query do not fit its table. No other plan would change that.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Unwritable(pub(crate) String);

impl From<Unwritable> for DataFusionError {
    fn from(problem: Unwritable) -> Self {
        Self::External(Box::new(problem))
    }
}

impl Unwritable {
    /// Returns the text of the problem behind an error, if it is such a one.
    pub(crate) fn behind(error: &DataFusionError) -> Option<&str> {
        match error.find_root() {
            DataFusionError::External(error) => Some(&error.downcast_ref::<Self>()?.0),
            _ => None,
        }
    }
}

/// Splits a format like `csv.gz` at its dot.
fn without_packing(format: &str) -> (&str, &str) {
    format.split_once('.').unwrap_or((format, ""))
}

/// Takes a part's bytes to the slot's thread.
#[derive(Debug, Clone)]
pub(crate) struct Pieces(pub(crate) SyncSender<Vec<u8>>);

impl Pieces {
    pub(crate) fn buffered(&self) -> io::BufWriter<Self> {
        io::BufWriter::with_capacity(PIECE_BYTES, self.clone())
    }
}

impl Write for Pieces {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.0.send(bytes.to_vec());
        sent.map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

type Buffered = Box<dyn Write + Send>;

/// Text, compressed or not.
enum Text {
    Plain(Buffered),
    Gzip(GzEncoder<Buffered>),
    Zstd(zstd::Encoder<'static, Buffered>),
}

impl Text {
    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::Plain(out) => out.write_all(bytes),
            Self::Gzip(out) => out.write_all(bytes),
            Self::Zstd(out) => out.write_all(bytes),
        }
    }

    fn finish(self) -> io::Result<Buffered> {
        match self {
            Self::Plain(out) => Ok(out),
            Self::Gzip(out) => out.finish(),
            Self::Zstd(out) => out.finish(),
        }
    }
}

enum Encoder {
    Parquet(Box<ArrowWriter<Buffered>>),
    Csv(Text),
    JsonLines(Text),
}

/// Writes one result.
pub(crate) struct Sink {
    /// The columns as they are written.
    schema: SchemaRef,
    is_of_program: bool,
    encoder: Encoder,
}

impl Sink {
    /// Begins a part. `format` is a `parts-format`. `has_header` is for CSV.
    pub(crate) fn new(
        format: &str,
        planned: &Schema,
        layout: &Layout,
        has_header: bool,
        out: Buffered,
    ) -> Result<Self> {
        let (format, packing) = without_packing(format);
        let schema = Arc::new(layout.schema(planned, format));
        let text = |out| {
            Ok::<_, io::Error>(match packing {
                "gz" => Text::Gzip(GzEncoder::new(out, flate2::Compression::default())),
                "zst" => Text::Zstd(zstd::Encoder::new(out, 0)?),
                _ => Text::Plain(out),
            })
        };
        let encoder = match format {
            "csv" => {
                let mut text = text(out)?;
                if has_header && !layout.names.is_empty() {
                    let name = |name| Some(LargeStringArray::from_iter_values([name]));
                    let (names, mut line) = (layout.names.iter().map(name), Vec::new());
                    write_rows(&names.collect::<Vec<_>>(), 1, &mut line);
                    text.write(&quote_lone_name(line))?;
                }
                Encoder::Csv(text)
            }
            "jsonl" => Encoder::JsonLines(text(out)?),
            _ => {
                let options = parquet_options(&schema)?;
                let writer = ArrowWriter::try_new_with_options(out, schema.clone(), options)?;
                Encoder::Parquet(Box::new(writer))
            }
        };
        Ok(Self {
            schema,
            is_of_program: layout.trimmed.is_some(),
            encoder,
        })
    }

    pub(crate) fn write(&mut self, batch: &RecordBatch) -> Result<()> {
        let schema = match self.encoder {
            Encoder::Parquet(_) => with_views_of(&self.schema, batch),
            Encoder::Csv(_) | Encoder::JsonLines(_) => self.schema.clone(),
        };
        let columns = batch
            .columns()
            .iter()
            .zip(schema.fields())
            .map(
                |(column, field)| match (column.data_type(), field.data_type()) {
                    // What a program has computed may be rounded.
                    (DataType::Decimal256(..), written) => strict_cast(column, written),
                    (_, written) => conform(column, written, field.name()),
                },
            )
            .collect::<Result<_, _>>()
            .map_err(|misfit| DataFusionError::Execution(misfit.to_string()))?;
        let rows = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
        let batch = RecordBatch::try_new_with_options(schema, columns, &rows)?;
        match &mut self.encoder {
            Encoder::Parquet(writer) => {
                writer.write(&batch)?;
                if writer.memory_size() > ROW_GROUP_BYTES_MAX {
                    writer.flush()?;
                }
            }
            Encoder::Csv(text) if self.is_of_program => text.write(&as_texts(&batch)?)?,
            Encoder::Csv(text) => text.write(&as_csv(&batch)?)?,
            Encoder::JsonLines(text) => {
                let mut writer = json::WriterBuilder::new().with_explicit_nulls(true);
                if self.is_of_program {
                    writer = writer.with_encoder_factory(Arc::new(JsonOfTexts));
                } else {
                    writer = writer.with_encoder_factory(Arc::new(WatchedJson));
                }
                let mut writer = writer.build::<_, LineDelimited>(Vec::new());
                writer.write(&batch)?;
                writer.finish()?;
                text.write(&writer.into_inner())?;
            }
        }
        Ok(())
    }

    /// Lets a Parquet encoder give up its buffers.
    fn end_row_group(&mut self) -> Result<()> {
        match &mut self.encoder {
            Encoder::Parquet(writer) => Ok(writer.flush()?),
            Encoder::Csv(_) | Encoder::JsonLines(_) => Ok(()),
        }
    }

    /// Returns about how much memory [`Self::end_row_group`] would free.
    fn row_group_bytes(&self) -> usize {
        match &self.encoder {
            Encoder::Parquet(writer) => writer.memory_size(),
            Encoder::Csv(_) | Encoder::JsonLines(_) => 0,
        }
    }

    /// Returns about how much memory it holds after [`Self::end_row_group`].
    fn idle_bytes(&self) -> usize {
        match &self.encoder {
            Encoder::Parquet(writer) => ENCODER_BYTES * (1 + writer.flushed_row_groups().len()),
            Encoder::Csv(Text::Plain(_)) | Encoder::JsonLines(Text::Plain(_)) => 0,
            Encoder::Csv(_) | Encoder::JsonLines(_) => COMPRESSOR_BYTES,
        }
    }

    /// Ends the part, and returns its footer if it is Parquet.
    pub(crate) fn finish(self) -> Result<Option<ParquetMetaData>> {
        match self.encoder {
            Encoder::Parquet(mut writer) => {
                let footer = writer.finish()?;
                writer.inner_mut().flush()?;
                Ok(Some(footer))
            }
            Encoder::Csv(text) | Encoder::JsonLines(text) => {
                text.finish()?.flush()?;
                Ok(None)
            }
        }
    }
}

fn parquet_options(schema: &Schema) -> Result<ArrowWriterOptions> {
    let stored = layout::parquet_schema(schema)?;
    let mut properties =
        WriterProperties::builder().set_compression(Compression::ZSTD(ZstdLevel::default()));
    for column in stored.columns() {
        if column.physical_type() != Type::BYTE_ARRAY {
            properties = properties.set_column_dictionary_page_size_limit(
                column.path().clone(),
                SMALL_DICTIONARY_BYTES,
            );
        }
    }
    Ok(ArrowWriterOptions::new()
        .with_properties(properties.build())
        .with_parquet_schema(stored))
}

/// Returns the columns that Parquet's encoder gets of a batch. It takes views for texts.
fn with_views_of(written: &SchemaRef, batch: &RecordBatch) -> SchemaRef {
    let mut fields = written.fields().to_vec();
    for (field, column) in fields.iter_mut().zip(batch.columns()) {
        if (column.data_type(), field.data_type()) == (&DataType::Utf8View, &DataType::Utf8) {
            Arc::make_mut(field).set_data_type(DataType::Utf8View);
        }
    }
    Arc::new(Schema::new(fields))
}

fn as_csv(batch: &RecordBatch) -> Result<Vec<u8>> {
    let mut columns = Vec::new();
    for (column, field) in batch.columns().iter().zip(batch.schema_ref().fields()) {
        let texts = query_texts(column, field)?.map(|texts| Arc::new(texts) as ArrayRef);
        columns.push((field.name(), texts.unwrap_or_else(|| column.clone())));
    }
    let batch = if columns.is_empty() {
        batch
    } else {
        &RecordBatch::try_from_iter(columns)?
    };

    let mut writer = csv::WriterBuilder::new()
        .with_header(false)
        .build(Vec::new());
    writer.write(batch)?;
    Ok(keep_blank_rows(writer.into_inner()))
}

/// Quotes a header of one column like `x;y`, in which readers would find a delimiter. The `||` of
/// an unnamed expression stays as it is.
fn quote_lone_name(mut line: Vec<u8>) -> Vec<u8> {
    let name = String::from_utf8_lossy(&line).replace(" || ", "");
    if name.contains([';', '\t', '|']) && !name.contains([',', '"']) {
        line.insert(line.len() - 1, b'"');
        line.insert(0, b'"');
    }
    line
}

/// Quotes the first field of each row that readers would skip as a line of bare separators.
fn keep_blank_rows(rows: Vec<u8>) -> Vec<u8> {
    // `str` finds line ends far faster than a loop over bytes does.
    let has_blank_line = str::from_utf8(&rows).is_ok_and(|text| {
        text.lines()
            .any(|line| line.bytes().all(|byte| b", \t".contains(&byte)))
    });
    if !has_blank_line {
        return rows;
    }

    let (mut kept, mut row, mut is_quoted) = (Vec::new(), Vec::new(), false);
    for byte in rows {
        is_quoted ^= byte == b'"';
        if byte == b'\n' && !is_quoted {
            written_row::keep_blank(&mut row);
            kept.append(&mut row);
            kept.push(byte);
        } else {
            row.push(byte);
        }
    }
    kept
}

fn as_texts(batch: &RecordBatch) -> Result<Vec<u8>> {
    let columns = batch
        .columns()
        .iter()
        .zip(batch.schema_ref().fields())
        .map(|(column, field)| texts(column, field.metadata().contains_key(TRIMMED)))
        .map(|column| column.map(Some))
        .collect::<Result<Vec<_>, _>>()?;
    let mut lines = Vec::new();
    write_rows(&columns, batch.num_rows(), &mut lines);
    Ok(lines)
}
