//! A frame has some rows of one partition, or the index of a part.
//!
//! ```text
//! kind (u8) | rows (u32) | plain bytes (u32) | stored bytes (u32) | the columns, maybe compressed
//! ```

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::Result;
use vivat_engine::SegmentCompression;
use vivat_engine::segment::compress_lz4;

use super::columns::{Columns, counted};
use super::{FRAME_ROWS, damaged};

const PLAIN: u8 = 0;
const LZ4: u8 = 1;
const ZSTD: u8 = 2;
/// Readers of a whole part pass over it.
const INDEX: u8 = 3;
pub(super) const HEADER_BYTES: usize = 13;
/// Fewer bytes are not worth compressing.
const COMPRESSED_BYTES_MIN: usize = 128;

/// Appends a frame with these rows to `out`. `plain` is only a buffer.
pub(super) fn encode(
    columns: Columns,
    compression: SegmentCompression,
    plain: &mut Vec<u8>,
    out: &mut Vec<u8>,
) -> Result<()> {
    let rows = columns.rows;
    plain.clear();
    columns.encode(plain)?;
    let packed = match compression {
        SegmentCompression::None => None,
        SegmentCompression::Lz4 | SegmentCompression::Zstd
            if plain.len() < COMPRESSED_BYTES_MIN =>
        {
            None
        }
        SegmentCompression::Lz4 => compress_lz4(plain).map(|stored| (LZ4, stored)),
        SegmentCompression::Zstd => Some((ZSTD, zstd::bulk::compress(plain, 1)?)),
    };
    match packed {
        Some((kind, stored)) if stored.len() < plain.len() => {
            append(kind, [rows, plain.len()], &stored, out)
        }
        Some(_) | None => append(PLAIN, [rows, plain.len()], plain, out),
    }
}

/// Returns the frame of an index.
pub(super) fn of_index(index: &[u8]) -> Result<Vec<u8>> {
    let mut frame = Vec::new();
    append(INDEX, [0, index.len()], index, &mut frame).map(|()| frame)
}

fn append(
    kind: u8,
    [rows, plain_bytes]: [usize; 2],
    stored: &[u8],
    out: &mut Vec<u8>,
) -> Result<()> {
    out.push(kind);
    for count in [rows, plain_bytes, stored.len()] {
        out.extend(counted(count)?);
    }
    out.extend_from_slice(stored);
    Ok(())
}

/// Makes batches of frames, which may arrive in any pieces. Small frames share a batch.
pub(super) struct Decoder {
    schema: SchemaRef,
    /// A batch ends when it has this size.
    batch_bytes: usize,
    bytes: Vec<u8>,
    /// Where the next frame begins in `bytes`.
    start: usize,
    columns: Columns,
    plain: Vec<u8>,
}

impl Decoder {
    pub(super) fn new(schema: SchemaRef, batch_bytes: usize) -> Self {
        Self {
            schema,
            batch_bytes,
            bytes: Vec::new(),
            start: 0,
            columns: Columns::default(),
            plain: Vec::new(),
        }
    }

    pub(super) fn push(&mut self, mut more: Vec<u8>) {
        self.bytes.drain(..std::mem::take(&mut self.start));
        if self.bytes.is_empty() {
            self.bytes = more;
        } else {
            self.bytes.append(&mut more);
        }
    }

    /// Returns the next full batch, or `None` if that needs more bytes.
    pub(super) fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        while let Some((header, rest)) =
            self.bytes[self.start..].split_first_chunk::<HEADER_BYTES>()
        {
            let counts = header[1..].as_chunks().0;
            let [rows, plain_bytes, stored_bytes] =
                [0, 1, 2].map(|at| u32::from_le_bytes(counts[at]) as usize);
            if self.columns.rows > 0
                && (self.columns.rows + rows > FRAME_ROWS || self.columns.bytes >= self.batch_bytes)
            {
                return self.take_batch();
            }
            let Some(stored) = rest.get(..stored_bytes) else {
                break;
            };

            self.start += HEADER_BYTES + stored_bytes;
            let plain = match header[0] {
                INDEX => continue,
                PLAIN => stored,
                kind => unpack(kind, stored, plain_bytes, &mut self.plain).ok_or_else(damaged)?,
            };
            self.columns.decode(&self.schema, plain, rows)?;
        }
        Ok(None)
    }

    /// Returns the last rows, after all bytes were pushed.
    pub(super) fn finish(&mut self) -> Result<Option<RecordBatch>> {
        if self.start < self.bytes.len() {
            return Err(damaged());
        }
        self.take_batch()
    }

    fn take_batch(&mut self) -> Result<Option<RecordBatch>> {
        let columns = std::mem::take(&mut self.columns);
        (columns.rows > 0)
            .then(|| columns.into_batch(&self.schema))
            .transpose()
    }
}

fn unpack<'b>(
    kind: u8,
    stored: &[u8],
    plain_bytes: usize,
    buffer: &'b mut Vec<u8>,
) -> Option<&'b [u8]> {
    buffer.resize(buffer.len().max(plain_bytes), 0);
    let plain = &mut buffer[..plain_bytes];
    let filled = match kind {
        LZ4 => lz4_flex::block::decompress_into(stored, plain).ok()?,
        ZSTD => zstd::bulk::decompress_to_buffer(stored, plain).ok()?,
        _ => return None,
    };
    (filled == plain_bytes).then_some(plain)
}
