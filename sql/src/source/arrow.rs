//! Arrow's IPC format: files, which are also called Feather 2, and streams.
//!
//! Both are a series of messages. This module finds them by their headers, so that a task reads
//! only the batches that begin in its split, and the dictionaries before them.

use std::io::{self, Read};
use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, RecordBatch, UInt64Array, new_null_array};
use datafusion::arrow::buffer::Buffer;
use datafusion::arrow::compute::take;
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::arrow::error::ArrowError;
use datafusion::arrow::ipc::convert::try_fb_to_schema;
use datafusion::arrow::ipc::reader::{FileDecoder, read_footer_length};
use datafusion::arrow::ipc::{self, Block, MetadataVersion, root_as_footer, root_as_message};
use datafusion::datasource::physical_plan::FileSource;
use datafusion::datasource::table_schema::TableSchema;
use vivat_engine::typed::{StoredBytes, TypedFile};
use vivat_engine::{EngineError, FileSplit, RowGroup, WholeFile};
use vivat_shared::details::Observations;
use vivat_shared::reading::TableFormat;

use super::findings::{Footers, TypedFileFacts};
use super::text::{self, Batches};
use super::typed_rows::typed_file;
use super::{Findings, Inspection, no_table};
use crate::types::{FileColumns, conform, counterpart, decoded, with_own_texts};

const MAGIC: [u8; 6] = *b"ARROW1";
/// A file ends with the length of its footer and the magic bytes.
const TRAILER_BYTES: u64 = 10;
/// A message begins with this, unless it is from before Arrow 0.15.
const MARKER: [u8; 4] = [0xFF; 4];
/// Rows are turned into text in batches of this many.
const TEXT_ROWS: usize = 8_192;

/// Finds the columns of a file, and where its batches begin.
pub(super) fn inspect(file: &WholeFile, _: Inspection<'_>) -> Result<Findings, EngineError> {
    let opened =
        ArrowFile::open(Source::Whole(file.clone())).map_err(|error| unread(file, error))?;
    let mut cuts: Vec<u64> = opened
        .batches()
        .map(|(bytes, _)| bytes.start)
        .skip(1)
        .collect();
    cuts.sort_unstable();

    Ok(Findings {
        rows: opened
            .batches()
            .fold(0, |sum, (_, rows)| sum.saturating_add(rows)),
        footers: Footers {
            columns: FileColumns::new(decoded(opened.schema.fields()), &file.file.display),
            files: vec![TypedFileFacts { cuts, sample: None }],
            ..Footers::default()
        },
        ..Findings::default()
    })
}

/// Returns the scan of a table.
pub(super) fn source(schema: TableSchema, united: SchemaRef) -> Arc<dyn FileSource> {
    let read = move |split: &FileSplit, batches: &mut Batches<'_>| scan(split, batches, &united);
    text::source(schema, Some(TableFormat::Arrow), Arc::new(read))
}

fn scan(
    split: &FileSplit,
    out: &mut Batches<'_>,
    united: &Schema,
) -> Result<Observations, EngineError> {
    let whole = &split.whole;
    let file =
        ArrowFile::open(Source::Whole(whole.clone())).map_err(|error| unread(whole, error))?;
    let fields = out.schema.fields().clone();
    let indices: Vec<Option<usize>> = fields
        .iter()
        .map(|field| counterpart(field.name(), united.fields(), file.schema.fields()))
        .collect();

    let (mut number, mut wanted) = (0_u64, Vec::new());
    for (bytes, rows) in file.batches() {
        if bytes.start < split.range.start {
            number = number.saturating_add(rows);
        }
        wanted.push(if split.range.contains(&bytes.start) {
            0..rows
        } else {
            0..0
        });
    }

    for batch in file.read(wanted, indices.iter().flatten().copied().collect()) {
        let batch = batch.map_err(|error| unread(whole, error))?;
        let (mut stored, rows) = (batch.columns().iter(), batch.num_rows());
        let columns: Vec<ArrayRef> = fields
            .iter()
            .zip(&indices)
            .map(|(field, index)| match index.and_then(|_| stored.next()) {
                Some(column) => conform(column, field.data_type(), field.name()),
                None => Ok(new_null_array(field.data_type(), rows)),
            })
            .collect::<Result<_, _>>()
            .map_err(|misfit| no_table(&whole.file.display, misfit.in_table(united)))?;

        let mut start = 0;
        for end in 1..=rows {
            if out.count(number, 0) || end == rows {
                out.send(
                    columns
                        .iter()
                        .map(|column| copied(column, start..end))
                        .collect(),
                )?;
                start = end;
            }
            number += 1;
        }
    }
    Ok(Observations::default())
}

/// A slice would count against the task's memory with the size of its whole message.
fn copied(column: &ArrayRef, rows: Range<usize>) -> Result<ArrayRef, ArrowError> {
    let indices = UInt64Array::from_iter_values(rows.map(|row| row as u64));
    take(column, &indices, None).map(with_own_texts)
}

/// Opens a file for a program that reads rows of text.
pub(super) fn open(bytes: StoredBytes) -> io::Result<TypedFile> {
    let file = ArrowFile::open(Source::Stored(bytes))?;
    let groups = file
        .batches()
        .map(|(bytes, rows)| {
            RowGroup::new(
                &[(bytes.start, bytes.end - bytes.start)],
                rows,
                file.source.len(),
            )
        })
        .collect();
    let in_pieces = |batch: io::Result<RecordBatch>| match batch {
        Ok(batch) => (0..batch.num_rows())
            .step_by(TEXT_ROWS)
            .map(|start| Ok(batch.slice(start, TEXT_ROWS.min(batch.num_rows() - start))))
            .collect(),
        Err(error) => vec![Err(error)],
    };
    Ok(typed_file(
        decoded(file.schema.fields()),
        groups,
        move |rows, columns| {
            Ok(Box::new(
                file.read(rows.to_vec(), columns).flat_map(in_pieces),
            ))
        },
    ))
}

fn damaged(cause: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!("the Arrow file cannot be read: {cause}"))
}

fn malformed() -> io::Error {
    damaged("it is damaged or incomplete")
}

fn unread(file: &WholeFile, error: io::Error) -> EngineError {
    error
        .downcast()
        .unwrap_or_else(|error| no_table(&file.file.display, error.to_string()))
}

enum Source {
    Whole(WholeFile),
    Stored(StoredBytes),
}

impl Source {
    fn len(&self) -> u64 {
        match self {
            Self::Whole(whole) => whole.file.bytes,
            Self::Stored(stored) => stored.file_bytes(),
        }
    }

    fn bytes(&self, range: Range<u64>) -> io::Result<Vec<u8>> {
        if range.end > self.len() {
            return Err(malformed());
        }
        match self {
            Self::Whole(whole) => whole.bytes(range).map_err(io::Error::other),
            Self::Stored(stored) => {
                let mut bytes = vec![0; fitting(range.end - range.start)?];
                stored.at(range.start).read_exact(&mut bytes)?;
                Ok(bytes)
            }
        }
    }

    fn array<const N: usize>(&self, at: u64) -> io::Result<[u8; N]> {
        fitting(self.bytes(at..at + N as u64)?)
    }

    /// Reads the header of the message at an offset. Returns `None` at the end of a stream.
    fn message(&self, start: u64) -> io::Result<Option<Message>> {
        if start == self.len() {
            return Ok(None);
        }
        let prefix: [u8; 8] = self.array(start)?;
        let (length, at) = match prefix.strip_prefix(&MARKER) {
            Some(length) => (length, start + 8),
            None => (&prefix[..4], start + 4),
        };
        let body = at + u64::from(u32::from_le_bytes(fitting(length)?));
        if body == at {
            return Ok(None);
        }

        let header = self.bytes(at..body)?;
        let header = root_as_message(&header).map_err(|_| malformed())?;
        let end = body.saturating_add(fitting(header.bodyLength())?);
        if end > self.len() {
            return Err(malformed());
        }
        let content = if let Some(batch) = header.header_as_record_batch() {
            Content::Rows(fitting(batch.length())?)
        } else if header.header_as_dictionary_batch().is_some() {
            Content::Dictionary
        } else {
            Content::Schema(schema_of(header.header_as_schema())?)
        };
        Ok(Some(Message {
            bytes: start..end,
            block: Block::new(0, fitting(body - start)?, header.bodyLength()),
            content,
        }))
    }
}

/// Converts what a file claims.
fn fitting<T>(claimed: impl TryInto<T>) -> io::Result<T> {
    claimed.try_into().map_err(|_| malformed())
}

fn schema_of(stored: Option<ipc::Schema<'_>>) -> io::Result<SchemaRef> {
    let stored = stored.ok_or_else(malformed)?;
    if !stored.endianness().equals_to_target_endianness() {
        return Err(damaged("it has another byte order than this machine"));
    }
    try_fb_to_schema(stored)
        .map(Arc::new)
        .map_err(|_| malformed())
}

struct Message {
    bytes: Range<u64>,
    block: Block,
    content: Content,
}

enum Content {
    Schema(SchemaRef),
    Dictionary,
    Rows(u64),
}

struct ArrowFile {
    source: Source,
    schema: SchemaRef,
    /// In the order in which they must be decoded.
    messages: Vec<Message>,
}

impl ArrowFile {
    fn open(source: Source) -> io::Result<Self> {
        let mut messages = Vec::new();
        if source.array(0)? == MAGIC {
            let end = source.len().saturating_sub(TRAILER_BYTES);
            let length = read_footer_length(source.array(end)?).map_err(|_| malformed())?;
            let footer = source.bytes(end.saturating_sub(length as u64)..end)?;
            let footer = root_as_footer(&footer).map_err(|_| malformed())?;
            for block in [footer.dictionaries(), footer.recordBatches()]
                .into_iter()
                .flatten()
                .flatten()
            {
                messages.push(
                    source
                        .message(fitting(block.offset())?)?
                        .ok_or_else(malformed)?,
                );
            }
            return Ok(Self {
                source,
                schema: schema_of(footer.schema())?,
                messages,
            });
        }

        let Some(Message {
            bytes,
            content: Content::Schema(schema),
            ..
        }) = source.message(0)?
        else {
            return Err(malformed());
        };
        let mut at = bytes.end;
        while let Some(message) = source.message(at)? {
            at = message.bytes.end;
            messages.push(message);
        }
        if source.len() - at > 2 * MARKER.len() as u64 {
            return Err(damaged(
                "more follows the end of its stream: give each stream a file",
            ));
        }
        Ok(Self {
            source,
            schema,
            messages,
        })
    }

    /// Returns the place and the number of rows of each batch.
    fn batches(&self) -> impl Iterator<Item = (&Range<u64>, u64)> {
        self.messages
            .iter()
            .filter_map(|message| match message.content {
                Content::Rows(rows) => Some((&message.bytes, rows)),
                Content::Schema(_) | Content::Dictionary => None,
            })
    }

    /// Reads these rows of each batch.
    fn read(
        self,
        rows: Vec<Range<u64>>,
        columns: Vec<usize>,
    ) -> impl Iterator<Item = io::Result<RecordBatch>> {
        let Self {
            source,
            schema,
            messages,
        } = self;
        // With the first version, the decoder goes by that of each message.
        let mut decoder = FileDecoder::new(schema, MetadataVersion::V1).with_projection(columns);
        let mut rows = rows.into_iter();

        let mut decode = move |Message {
                                   bytes,
                                   block,
                                   content,
                               }| {
            let fetch = || source.bytes(bytes).map(Buffer::from_vec);
            match content {
                Content::Schema(_) => Err(malformed()),
                Content::Dictionary => decoder
                    .read_dictionary(&block, &fetch()?)
                    .map(|()| None)
                    .map_err(damaged),
                Content::Rows(_) => {
                    let Some(rows) = rows.next().filter(|rows| !rows.is_empty()) else {
                        return Ok(None);
                    };
                    let (start, count) = (fitting(rows.start)?, fitting(rows.end - rows.start)?);
                    let batch = decoder
                        .read_record_batch(&block, &fetch()?)
                        .map_err(damaged)?;
                    Ok(batch.map(|batch| batch.slice(start, count)))
                }
            }
        };
        messages
            .into_iter()
            .filter_map(move |message| decode(message).transpose())
    }
}
