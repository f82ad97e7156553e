//! Writes the rows of one task as the files of a table.
//!
//! An encoder has large buffers, so only the first partitions encode their rows as they come. The
//! rows of others wait until they fill a row group. A file stays in memory until it is complete,
//! and is then sent whole. If memory runs short, the partition that holds most of it ends its row
//! group, or else its file.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashSet};
use std::io::{self, Write};
use std::sync::Arc;

use datafusion::arrow::array::{Array, AsArray, RecordBatch};
use datafusion::arrow::datatypes::{Float32Type, Float64Type, SchemaRef};
use datafusion::common::Result;
use datafusion::common::utils::memory::get_record_batch_memory_size;
use parking_lot::Mutex;
use vivat_engine::table_files::{FileFacts, Header};

use super::partitions::Partitioner;
use super::table_layout::Partition;
use super::{Layout, ROW_GROUP_BYTES_MAX, Sink, TableLayout, voids};
use crate::delta::write::statistics;

/// The part of a slot's memory for waiting rows and unfinished files.
const MEMORY_PART: usize = 4;
/// About what a waiting column takes beside its values.
const COLUMN_BYTES: usize = 128;
/// A larger file would not be faster to read.
const FILE_BYTES_MAX: usize = 256 << 20;
/// How many files encode their rows as they come. Most buckets have no more partitions.
const STREAMED_MAX: usize = 2;

/// The bytes of an unfinished file. One buffer would be copied as it grows.
#[derive(Clone, Default)]
struct Chunks(Arc<Mutex<Written>>);

#[derive(Default)]
struct Written {
    chunks: Vec<Vec<u8>>,
    bytes: usize,
}

impl Chunks {
    fn bytes(&self) -> usize {
        self.0.lock().bytes
    }
}

impl Write for Chunks {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut written = self.0.lock();
        written.chunks.push(bytes.to_vec());
        written.bytes += bytes.len();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The next file of a partition.
struct OpenFile {
    partition: Partition,
    is_streamed: bool,
    waiting: Vec<RecordBatch>,
    /// The memory of the unfinished row group, in `waiting` or in the encoder.
    waiting_bytes: usize,
    /// `None` until rows are encoded.
    sink: Option<Sink>,
    encoded: Chunks,
    encoded_bytes: usize,
    /// The columns that have a NaN.
    with_nan: HashSet<usize>,
}

/// What becomes of a row group after some rows.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RowGroup {
    Continue,
    End,
}

/// Writes the files of one task.
pub(crate) struct TableSink<'l, W> {
    layout: Cow<'l, TableLayout>,
    stored_columns: Vec<usize>,
    stored: SchemaRef,
    partitioner: Partitioner,
    /// By the numbers of their partitions.
    files: BTreeMap<usize, OpenFile>,
    held_bytes: usize,
    held_bytes_max: usize,
    out: W,
}

impl<'l, W: Write> TableSink<'l, W> {
    pub(crate) fn new(layout: &'l TableLayout, memory_bytes: usize, mut out: W) -> Result<Self> {
        if let Some(definition) = &layout.definition {
            Header::Table(definition.clone()).write(&mut out)?;
        }
        let stored_columns = layout.stored_columns();
        Ok(Self {
            layout: Cow::Borrowed(layout),
            stored: layout.stored_schema()?,
            stored_columns,
            partitioner: Partitioner::new(layout.partition.clone(), &layout.schema)?,
            files: BTreeMap::new(),
            held_bytes: 0,
            held_bytes_max: memory_bytes / MEMORY_PART,
            out,
        })
    }

    pub(crate) fn write(&mut self, batch: &RecordBatch) -> Result<()> {
        self.write_checked(batch, |_| Ok(()))
    }

    /// `check` sees the rows as the table will have them.
    pub(crate) fn write_checked(
        &mut self,
        batch: &RecordBatch,
        check: impl FnOnce(&RecordBatch) -> Result<()>,
    ) -> Result<()> {
        self.add_columns(batch)?;
        let batch = self.layout.convert(batch)?;
        check(&batch)?;
        for (number, rows) in self.partitioner.by_partition(batch)? {
            let mut file = match self.files.remove(&number) {
                Some(file) => file,
                None => OpenFile::new(
                    self.layout.partition_of(&rows)?,
                    self.files.len() < STREAMED_MAX,
                ),
            };
            let mut rows = rows.project(&self.stored_columns)?;
            if self.layout.definition.is_some() {
                rows = voids::stored_rows(rows, self.stored.fields())?;
            }
            // The columns from an earlier stage share one buffer, which must count only once.
            let bytes = get_record_batch_memory_size(&rows) + COLUMN_BYTES * rows.num_columns();
            file.waiting.push(rows);
            file.waiting_bytes += bytes;
            self.held_bytes += bytes;

            if file.is_streamed {
                self.encode(&mut file, RowGroup::Continue)?;
            } else if file.waiting_bytes >= ROW_GROUP_BYTES_MAX {
                self.encode(&mut file, RowGroup::End)?;
            }
            self.keep(number, file)?;
        }
        while self.held_bytes > self.held_bytes_max && self.shrink()? {}
        Ok(())
    }

    /// Begins files with more columns, if these rows need that.
    fn add_columns(&mut self, batch: &RecordBatch) -> Result<()> {
        let Some(layout) = self.layout.widened(batch)? else {
            return Ok(());
        };
        self.end_files()?;
        if let Some(definition) = &layout.definition {
            Header::Table(definition.clone()).write(&mut self.out)?;
        }
        self.stored_columns = layout.stored_columns();
        self.stored = layout.stored_schema()?;
        self.layout = Cow::Owned(layout);
        Ok(())
    }

    /// Sends all files. Later rows begin new ones.
    pub(crate) fn end_files(&mut self) -> Result<()> {
        for file in std::mem::take(&mut self.files).into_values() {
            self.send(file)?;
        }
        Ok(self.out.flush()?)
    }

    /// Keeps a file open, unless it is large enough.
    fn keep(&mut self, number: usize, file: OpenFile) -> Result<()> {
        if file.encoded_bytes >= FILE_BYTES_MAX {
            return self.send(file);
        }
        self.files.insert(number, file);
        Ok(())
    }

    /// Frees some memory. Returns false if no file holds any.
    fn shrink(&mut self) -> Result<bool> {
        let largest = self
            .files
            .iter()
            .map(|(number, file)| (file.waiting_bytes.max(file.encoded_bytes / 4), *number))
            .max();
        let Some((number, mut file)) = largest.and_then(|(_, at)| self.files.remove_entry(&at))
        else {
            return Ok(false);
        };
        // Small row groups read slowly, so a file whose rest would be one is ended instead.
        if file.waiting_bytes > file.encoded_bytes / 4 {
            self.encode(&mut file, RowGroup::End)?;
            self.keep(number, file)?;
        } else {
            self.send(file)?;
        }
        Ok(true)
    }

    /// Encodes the waiting rows.
    fn encode(&mut self, file: &mut OpenFile, row_group: RowGroup) -> Result<()> {
        let sink = match &mut file.sink {
            Some(sink) => sink,
            None => {
                let names = self
                    .stored
                    .fields()
                    .iter()
                    .map(|field| field.name().clone());
                let layout = Layout::new(names.collect(), None);
                let out = Box::new(file.encoded.clone());
                let sink = Sink::new(&self.layout.format, &self.stored, &layout, true, out)?;
                file.sink.insert(sink)
            }
        };
        for batch in file.waiting.drain(..) {
            let columns = batch.columns().iter().enumerate();
            let with_nan = columns.filter(|(_, column)| has_nan(column));
            file.with_nan.extend(with_nan.map(|(index, _)| index));
            sink.write(&batch)?;
        }
        if row_group == RowGroup::End {
            sink.end_row_group()?;
        }

        self.held_bytes -= file.waiting_bytes + file.encoded_bytes;
        file.waiting_bytes = sink.row_group_bytes();
        file.encoded_bytes = file.encoded.bytes() + sink.idle_bytes();
        self.held_bytes += file.waiting_bytes + file.encoded_bytes;
        Ok(())
    }

    fn send(&mut self, mut file: OpenFile) -> Result<()> {
        self.encode(&mut file, RowGroup::End)?;
        self.held_bytes -= file.encoded_bytes;
        let footer = file.sink.map(Sink::finish).transpose()?.flatten();
        let facts = match footer.filter(|_| self.layout.definition.is_some()) {
            Some(footer) => Some(FileFacts {
                partition: file.partition.values,
                statistics: statistics(&self.stored, &footer, &file.with_nan)?,
            }),
            None => None,
        };

        let header = Header::File {
            folder: file.partition.folder,
            bytes: file.encoded.bytes() as u64,
            facts,
        };
        header.write(&mut self.out)?;
        let mut chunks = std::mem::take(&mut *file.encoded.0.lock())
            .chunks
            .into_iter();
        Ok(chunks.try_for_each(|chunk| self.out.write_all(&chunk))?)
    }
}

impl OpenFile {
    fn new(partition: Partition, is_streamed: bool) -> Self {
        Self {
            partition,
            is_streamed,
            waiting: Vec::new(),
            waiting_bytes: 0,
            sink: None,
            encoded: Chunks::default(),
            encoded_bytes: 0,
            with_nan: HashSet::new(),
        }
    }
}

/// The place of a null may hold a NaN, too, which only costs the column its bounds.
fn has_nan(column: &dyn Array) -> bool {
    if let Some(members) = column.as_struct_opt() {
        return members.columns().iter().any(|member| has_nan(member));
    }
    let singles = column.as_primitive_opt::<Float32Type>();
    let doubles = column.as_primitive_opt::<Float64Type>();
    singles.is_some_and(|floats| floats.values().iter().any(|float| float.is_nan()))
        || doubles.is_some_and(|floats| floats.values().iter().any(|float| float.is_nan()))
}
