//! Encodes the batches of a result as Parquet, CSV or JSON lines.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::mpsc::SyncSender;

use datafusion::arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions, StringBuilder};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::arrow::json::writer::{EncoderOptions, LineDelimited, make_encoder};
use datafusion::arrow::{csv, json};
use datafusion::common::Result;
use flate2::write::GzEncoder;
use parquet::arrow::ArrowWriter;
use parquet::basic::{Compression, ZstdLevel};
use parquet::file::properties::WriterProperties;

/// The formats of results.
pub const PARTS_FORMATS: &[&str] = &[
    "parquet",
    "csv",
    "csv.gz",
    "csv.zst",
    "jsonl",
    "jsonl.gz",
    "jsonl.zst",
];

/// A row group is in memory until it is complete.
const ROW_GROUP_BYTES_MAX: usize = 32 << 20;
/// The slot's thread gets the bytes in pieces of about this size.
const PIECE_BYTES: usize = 256 << 10;

/// Takes a part's bytes to the slot's thread.
#[derive(Debug, Clone)]
pub(crate) struct Pieces(pub(crate) SyncSender<Vec<u8>>);

impl Pieces {
    pub(crate) fn buffered(&self) -> Buffered {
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

type Buffered = io::BufWriter<Pieces>;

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
    encoder: Encoder,
}

impl Sink {
    /// Begins a result. `format` is one of [`PARTS_FORMATS`], and `names` replace the planned ones.
    pub(crate) fn new(
        format: &str,
        planned: &Schema,
        names: &[String],
        out: &Pieces,
    ) -> Result<Self> {
        let (format, packing) = format.split_once('.').unwrap_or((format, ""));
        let fields = planned.fields().iter().zip(names).map(|(field, name)| {
            let data_type = match field.data_type() {
                // No format has a type for intervals of months and days.
                DataType::Interval(_) => DataType::Utf8,
                nested if nested.is_nested() && format == "csv" => DataType::Utf8,
                other => other.clone(),
            };
            Field::new(name, data_type, true)
        });
        let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
        let out = out.buffered();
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
                text.write(&as_csv(&RecordBatch::new_empty(schema.clone()), true)?)?;
                Encoder::Csv(text)
            }
            "jsonl" => Encoder::JsonLines(text(out)?),
            _ => {
                let properties = WriterProperties::builder()
                    .set_compression(Compression::ZSTD(ZstdLevel::default()))
                    .build();
                let writer = ArrowWriter::try_new(out, schema.clone(), Some(properties))?;
                Encoder::Parquet(Box::new(writer))
            }
        };
        Ok(Self { schema, encoder })
    }

    pub(crate) fn write(&mut self, batch: &RecordBatch) -> Result<()> {
        let columns = batch.columns().iter().zip(self.schema.fields());
        let columns = columns.map(|(column, field)| match field.data_type() {
            DataType::Utf8 if column.data_type().is_nested() => as_json(column),
            written => Ok(cast(column, written)?),
        });
        let rows = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
        let columns = columns.collect::<Result<_>>()?;
        let batch = RecordBatch::try_new_with_options(self.schema.clone(), columns, &rows)?;
        match &mut self.encoder {
            Encoder::Parquet(writer) => {
                writer.write(&batch)?;
                if writer.memory_size() > ROW_GROUP_BYTES_MAX {
                    writer.flush()?;
                }
            }
            Encoder::Csv(text) => text.write(&as_csv(&batch, false)?)?,
            Encoder::JsonLines(text) => {
                let writer = json::WriterBuilder::new().with_explicit_nulls(true);
                let mut writer = writer.build::<_, LineDelimited>(Vec::new());
                writer.write(&batch)?;
                writer.finish()?;
                text.write(&writer.into_inner())?;
            }
        }
        Ok(())
    }

    pub(crate) fn finish(self) -> Result<()> {
        let mut out = match self.encoder {
            Encoder::Parquet(writer) => writer.into_inner()?,
            Encoder::Csv(text) | Encoder::JsonLines(text) => text.finish()?,
        };
        Ok(out.flush()?)
    }
}

fn as_csv(batch: &RecordBatch, has_header: bool) -> Result<Vec<u8>> {
    let writer = csv::WriterBuilder::new().with_header(has_header);
    let mut writer = writer.build(Vec::new());
    writer.write(batch)?;
    Ok(writer.into_inner())
}

/// Turns lists and structs into JSON texts.
fn as_json(column: &ArrayRef) -> Result<ArrayRef> {
    let field = Arc::new(Field::new("", column.data_type().clone(), true));
    let options = EncoderOptions::default().with_explicit_nulls(true);
    let mut encoder = make_encoder(&field, column, &options)?;
    let (mut texts, mut text) = (StringBuilder::new(), Vec::new());
    for row in 0..column.len() {
        if encoder.is_null(row) {
            texts.append_null();
            continue;
        }
        text.clear();
        encoder.encode(row, &mut text);
        texts.append_value(String::from_utf8_lossy(&text));
    }
    Ok(Arc::new(texts.finish()))
}
