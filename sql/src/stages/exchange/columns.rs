//! Collects rows column by column, and encodes them without a schema.
//!
//! With a thousand partitions, a frame may have ten rows. Arrow's IPC format then takes far more
//! bytes and time than the rows do. So it is used only for nested and other rare types.
//!
//! ```text
//! number or boolean: head (u8) | the bitmap of nulls | the values
//! text or binary:    head (u8) | the bitmap of nulls | the lengths | the bytes
//! any other:         size (u32) | a batch of this column as Arrow IPC
//! ```
//!
//! The head has the [stored width](narrow) of a value or length, and says if there is a bitmap.

use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayData, ArrayRef, AsArray, BinaryViewArray, LargeBinaryArray, LargeStringArray,
    NullBufferBuilder, RecordBatch, RecordBatchOptions, StringViewBuilder, make_array,
};
use datafusion::arrow::buffer::{BooleanBuffer, Buffer, MutableBuffer, NullBuffer, OffsetBuffer};
use datafusion::arrow::compute::{cast, concat};
use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::common::scalar::copy_array_data;
use datafusion::common::{Result, exec_datafusion_err, internal_err};

use super::{damaged, narrow};
use crate::types::ipc;

const LENGTH_BYTES: usize = size_of::<u32>();
/// A bit of a column's head. No width reaches it.
const HAS_NULLS: u8 = 0x80;
/// Arrow's view of a text has its length, and then the text itself if it has at most this size.
const INLINE_BYTES: usize = 12;

/// How the values of a column are encoded.
#[derive(Debug, Clone, Copy)]
enum Layout {
    Fixed { width: usize },
    Variable,
    Ipc,
}

impl Layout {
    fn new(data_type: &DataType) -> Self {
        match data_type {
            DataType::Boolean => Self::Fixed { width: 1 },
            DataType::Binary | DataType::LargeBinary | DataType::BinaryView => Self::Variable,
            text if text.is_string() => Self::Variable,
            other => other
                .primitive_width()
                .map_or(Self::Ipc, |width| Self::Fixed { width }),
        }
    }
}

/// A column of a batch, in the form from which ranges of its rows are copied.
pub(super) struct Source {
    nulls: Option<NullBuffer>,
    values: Values,
}

enum Values {
    Fixed { width: usize, bytes: Buffer },
    Variable(BinaryViewArray),
    Ipc(ArrayRef),
}

impl Source {
    /// Returns an error if the array lacks the type with which it will be decoded.
    pub(super) fn new(array: &ArrayRef, expected: &DataType) -> Result<Self> {
        let found = array.data_type();
        let layout = Layout::new(expected);
        let values = match layout {
            Layout::Ipc => Values::Ipc(array.clone()),
            Layout::Fixed { .. } | Layout::Variable if found != expected => {
                return internal_err!("a column has the type {found}, and not {expected}");
            }
            Layout::Fixed { width } => {
                let data = match found {
                    DataType::Boolean => cast(array, &DataType::UInt8)?.to_data(),
                    _ => array.to_data(),
                };
                let bytes = data.buffers()[0].slice(data.offset() * width);
                Values::Fixed { width, bytes }
            }
            Layout::Variable if found.is_string() => {
                let texts = cast(array, &DataType::Utf8View)?;
                Values::Variable(texts.as_string_view().clone().to_binary_view())
            }
            Layout::Variable => {
                Values::Variable(cast(array, &DataType::BinaryView)?.as_binary_view().clone())
            }
        };
        let nulls = array
            .nulls()
            .filter(|nulls| nulls.null_count() > 0)
            .cloned();
        Ok(Self { nulls, values })
    }

    /// Returns the size of its texts. Many rows may share one, which each of them then copies.
    pub(super) fn text_bytes(&self) -> usize {
        match &self.values {
            Values::Variable(texts) => texts.lengths().map(|length| length as usize).sum(),
            Values::Ipc(array) => nested_text_bytes(&array.to_data()),
            Values::Fixed { .. } => 0,
        }
    }
}

/// The rows of one frame while it is written, or of several frames while they are read.
#[derive(Default)]
pub(super) struct Columns {
    columns: Vec<Column>,
    pub(super) rows: usize,
    /// Roughly their size.
    pub(super) bytes: usize,
}

struct Column {
    nulls: NullBufferBuilder,
    /// The values, or the lengths of texts.
    fixed: MutableBuffer,
    texts: Vec<u8>,
    arrays: Vec<ArrayRef>,
}

impl Columns {
    fn make_room(&mut self, columns: usize) {
        self.columns.resize_with(columns, || Column {
            nulls: NullBufferBuilder::new(0),
            fixed: MutableBuffer::new(0),
            texts: Vec::new(),
            arrays: Vec::new(),
        });
    }

    /// Adds some rows of a batch.
    pub(super) fn add(&mut self, sources: &[Source], rows: Range<usize>) -> Result<()> {
        self.make_room(sources.len());
        for (column, source) in self.columns.iter_mut().zip(sources) {
            self.bytes += column.add(source, rows.clone())?;
        }
        self.rows += rows.len();
        Ok(())
    }

    /// Appends the rows to `out`. There must be at least one.
    pub(super) fn encode(self, out: &mut Vec<u8>) -> Result<()> {
        for column in self.columns {
            if column.arrays.is_empty() {
                column.encode(self.rows, out)?;
            } else {
                let batch = RecordBatch::try_from_iter([("", joined(&column.arrays)?)])?;
                let encoded = ipc::encode(&batch)?;
                out.extend(counted(encoded.len())?);
                out.extend(encoded);
            }
        }
        Ok(())
    }

    /// Adds what [`Self::encode`] has written.
    pub(super) fn decode(
        &mut self,
        schema: &SchemaRef,
        mut bytes: &[u8],
        rows: usize,
    ) -> Result<()> {
        self.make_room(schema.fields().len());
        self.rows += rows;
        for (column, field) in self.columns.iter_mut().zip(schema.fields()) {
            self.bytes += column.decode(Layout::new(field.data_type()), &mut bytes, rows)?;
        }
        if bytes.is_empty() {
            Ok(())
        } else {
            Err(damaged())
        }
    }

    /// Returns the decoded rows.
    pub(super) fn into_batch(self, schema: &SchemaRef) -> Result<RecordBatch> {
        let columns = self
            .columns
            .into_iter()
            .zip(schema.fields())
            .map(|(column, field)| column.into_array(field.data_type(), self.rows))
            .collect::<Result<_>>()?;
        let options = RecordBatchOptions::new().with_row_count(Some(self.rows));
        Ok(RecordBatch::try_new_with_options(
            schema.clone(),
            columns,
            &options,
        )?)
    }
}

impl Column {
    /// Returns how many bytes it has added.
    fn add(&mut self, source: &Source, rows: Range<usize>) -> Result<usize> {
        let before = self.fixed.len() + self.texts.len();
        match &source.values {
            Values::Fixed { width, bytes } => {
                self.fixed
                    .extend_from_slice(&bytes[rows.start * width..rows.end * width]);
            }
            Values::Variable(texts) => self.add_texts(texts, rows.clone()),
            Values::Ipc(array) => {
                let own = copy_array_data(&array.slice(rows.start, rows.len()).to_data());
                let own = make_array(without_shared_texts(own)?);
                let bytes = own.get_array_memory_size();
                self.arrays.push(own);
                return Ok(bytes);
            }
        }
        match &source.nulls {
            Some(nulls) => self
                .nulls
                .append_buffer(&nulls.slice(rows.start, rows.len())),
            None => self.nulls.append_n_non_nulls(rows.len()),
        }
        Ok(self.fixed.len() + self.texts.len() - before)
    }

    fn add_texts(&mut self, texts: &BinaryViewArray, rows: Range<usize>) {
        self.fixed.reserve(rows.len() * LENGTH_BYTES);
        let views: &[u128] = texts.views();
        for row in rows {
            let view = if texts.is_valid(row) { views[row] } else { 0 };
            let [a, b, c, d, inline @ ..] = view.to_le_bytes();
            let length = u32::from_le_bytes([a, b, c, d]) as usize;
            self.fixed.extend_from_slice(&[a, b, c, d]);
            if length <= INLINE_BYTES {
                // A copy of a constant size needs no call.
                let end = self.texts.len() + length;
                self.texts.extend_from_slice(&inline);
                self.texts.truncate(end);
            } else {
                self.texts.extend_from_slice(texts.value(row));
            }
        }
    }

    /// Appends a column of numbers or texts.
    fn encode(&self, rows: usize, out: &mut Vec<u8>) -> Result<()> {
        let (values, nulls) = (self.fixed.as_slice(), self.nulls.as_slice());
        let width = values.len() / rows;
        let stored_width = narrow::needed_width(values, width);
        let head = u8::try_from(stored_width).map_err(|_| damaged())?;
        out.push(head | nulls.map_or(0, |_| HAS_NULLS));
        out.extend_from_slice(nulls.unwrap_or_default());

        if stored_width == width {
            out.extend_from_slice(values);
        } else {
            let start = out.len();
            out.resize(start + rows * stored_width, 0);
            let stored = &mut out[start..];
            narrow::convert((values, width), (stored, stored_width)).ok_or_else(damaged)?;
        }
        out.extend_from_slice(&self.texts);
        Ok(())
    }

    /// Returns how many bytes it has added.
    fn decode(&mut self, layout: Layout, bytes: &mut &[u8], rows: usize) -> Result<usize> {
        let width = match layout {
            Layout::Fixed { width } => width,
            Layout::Variable => LENGTH_BYTES,
            Layout::Ipc => {
                let size: usize = lengths(take(bytes, LENGTH_BYTES)?).sum();
                let batch = ipc::decode(take(bytes, size)?.to_vec())?;
                self.arrays
                    .push(batch.columns().first().ok_or_else(damaged)?.clone());
                return Ok(size);
            }
        };
        let head = take(bytes, 1)?[0];
        if head & HAS_NULLS == 0 {
            self.nulls.append_n_non_nulls(rows);
        } else {
            let bitmap = BooleanBuffer::new(take(bytes, rows.div_ceil(8))?.into(), 0, rows);
            self.nulls.append_buffer(&NullBuffer::new(bitmap));
        }

        let start = self.fixed.len();
        let stored_width = usize::from(head & !HAS_NULLS);
        let stored = take(bytes, rows * stored_width)?;
        if stored_width == width {
            self.fixed.extend_from_slice(stored);
        } else {
            self.fixed.extend_zeros(rows * width);
            let values = &mut self.fixed.as_slice_mut()[start..];
            narrow::convert((stored, stored_width), (values, width)).ok_or_else(damaged)?;
        }

        let text_bytes: usize = match layout {
            Layout::Variable => lengths(&self.fixed.as_slice()[start..]).sum(),
            Layout::Fixed { .. } | Layout::Ipc => 0,
        };
        self.texts.extend_from_slice(take(bytes, text_bytes)?);
        Ok(rows * width + text_bytes)
    }

    fn into_array(mut self, data_type: &DataType, rows: usize) -> Result<ArrayRef> {
        // Operators count all memory that a batch keeps.
        self.fixed.shrink_to_fit();
        self.texts.shrink_to_fit();
        let nulls = self.nulls.build();
        let array: ArrayRef = match Layout::new(data_type) {
            Layout::Ipc => return joined(&self.arrays),
            Layout::Fixed { .. } => {
                let stored = match data_type {
                    DataType::Boolean => DataType::UInt8,
                    other => other.clone(),
                };
                let data = ArrayData::builder(stored).len(rows).nulls(nulls);
                make_array(data.add_buffer(self.fixed.into()).build()?)
            }
            Layout::Variable => {
                let offsets = OffsetBuffer::from_lengths(lengths(&self.fixed));
                if *data_type == DataType::Utf8View && !self.texts.is_ascii() {
                    return views(&self.texts, &offsets, nulls.as_ref());
                }
                let texts = Buffer::from_vec(self.texts);
                if data_type.is_string() {
                    Arc::new(LargeStringArray::try_new(offsets, texts, nulls)?)
                } else {
                    Arc::new(LargeBinaryArray::try_new(offsets, texts, nulls)?)
                }
            }
        };
        Ok(cast(&array, data_type)?)
    }
}

/// Copying texts takes less time than Arrow's own check of characters beyond ASCII.
fn views(
    texts: &[u8],
    offsets: &OffsetBuffer<i64>,
    nulls: Option<&NullBuffer>,
) -> Result<ArrayRef> {
    let mut rest = simdutf8::basic::from_utf8(texts).map_err(|_| damaged())?;
    let mut views = StringViewBuilder::with_capacity(offsets.len());
    for (row, length) in offsets.lengths().enumerate() {
        let text;
        (text, rest) = rest.split_at_checked(length).ok_or_else(damaged)?;
        views.append_option(
            nulls
                .is_none_or(|nulls| nulls.is_valid(row))
                .then_some(text),
        );
    }
    Ok(Arc::new(views.finish()))
}

fn nested_text_bytes(data: &ArrayData) -> usize {
    match data.data_type() {
        DataType::Utf8View => make_array(data.clone())
            .as_string_view()
            .total_buffer_bytes_used(),
        DataType::BinaryView => make_array(data.clone())
            .as_binary_view()
            .total_buffer_bytes_used(),
        _ => data.child_data().iter().map(nested_text_bytes).sum(),
    }
}

/// Copies nested texts out of the buffers that they share with other rows. IPC would write all of
/// these into each frame.
fn without_shared_texts(data: ArrayData) -> Result<ArrayData> {
    Ok(match data.data_type() {
        DataType::Utf8View => make_array(data).as_string_view().gc().into_data(),
        DataType::BinaryView => make_array(data).as_binary_view().gc().into_data(),
        _ if data.child_data().is_empty() => data,
        _ => {
            let children = data.child_data().iter().cloned().map(without_shared_texts);
            let children = children.collect::<Result<_>>()?;
            data.into_builder().child_data(children).build()?
        }
    })
}

fn joined(arrays: &[ArrayRef]) -> Result<ArrayRef> {
    Ok(concat(&Vec::from_iter(arrays.iter().map(AsRef::as_ref)))?)
}

fn lengths(bytes: &[u8]) -> impl Iterator<Item = usize> {
    bytes
        .as_chunks()
        .0
        .iter()
        .map(|length| u32::from_le_bytes(*length) as usize)
}

fn take<'b>(bytes: &mut &'b [u8], count: usize) -> Result<&'b [u8]> {
    bytes.split_off(..count).ok_or_else(damaged)
}

/// Encodes a size.
#[inline]
pub(super) fn counted(count: usize) -> Result<[u8; LENGTH_BYTES]> {
    u32::try_from(count)
        .map(u32::to_le_bytes)
        .map_err(|_| exec_datafusion_err!("the rows of one batch have more than 4 GiB"))
}
