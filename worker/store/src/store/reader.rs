//! Reads blocks. Bytes are returned only after their 64 KiB have matched their checksum.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use bytes::Bytes;
use vivat_shared::dataset::BlockSummary;
use vivat_shared::limits::STREAM_CHUNK_BYTES;

use super::Store;
use crate::error::{Damage, StoreError};
use crate::format::{
    self, CHUNK_BYTES, FOOTER_BYTES, FOOTER_SIZE, FORMAT_VERSION, Footer, HEADER_BYTES,
    HEADER_SIZE, VERSIONED_SIZE,
};
use crate::{rights, system};

/// Returns an error if a newer program wrote the file, so that it is not mistaken for a damaged
/// one. Call it for a file whose end is not in this version's format.
pub(crate) fn refuse_newer(file: &File, path: &Path) -> Result<(), StoreError> {
    let mut first = [0; VERSIONED_SIZE];
    // If the bytes cannot be read, they stay 0 and do not match. The caller has found damage
    // anyway.
    file.read_exact_at(&mut first, 0).ok();
    match format::newer_version(&first) {
        None => Ok(()),
        Some(found) => Err(StoreError::NewerFormat {
            path: path.to_owned(),
            found,
            known: FORMAT_VERSION,
        }),
    }
}

/// An open block. It can still be read after the block has been deleted.
#[derive(Debug)]
pub struct BlockReader {
    store: Store,
    file: File,
    summary: BlockSummary,
    generation: u64,
    sums: Vec<u32>,
}

impl BlockReader {
    /// Opens a block and checks everything but its data. The caller must handle damage.
    pub(crate) fn open(
        store: Store,
        summary: BlockSummary,
        generation: u64,
    ) -> Result<Self, StoreError> {
        let id = summary.id;
        let path = store.inner.layout.block(id);
        let damaged = |damage| StoreError::Damaged { block: id, damage };
        let file = match rights::open(store.inner.layout.root(), &path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(damaged(Damage::Missing));
            }
            outcome => outcome.map_err(StoreError::io("open", &path))?,
        };
        let metadata = file.metadata().map_err(StoreError::io("look at", &path))?;
        let found = metadata.len();
        if found < HEADER_BYTES + FOOTER_BYTES {
            refuse_newer(&file, &path)?;
            return Err(damaged(Damage::Length { found }));
        }
        let read = |buffer: &mut [u8], offset| match file.read_exact_at(buffer, offset) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                Err(damaged(Damage::Length { found: offset }))
            }
            outcome => outcome.map_err(StoreError::io("read", &path)),
        };
        let mut end = [0; FOOTER_SIZE];
        read(&mut end, found - FOOTER_BYTES)?;
        let footer = match Footer::decode(id, &end, found) {
            Ok(footer) => footer,
            Err(damage) => {
                refuse_newer(&file, &path)?;
                return Err(damaged(damage));
            }
        };
        let mut header = [0; HEADER_SIZE];
        read(&mut header, 0)?;
        format::check_header(id, &header).map_err(damaged)?;
        if (footer.bytes, footer.crc32c) != (summary.bytes, summary.crc32c) {
            return Err(damaged(Damage::Whole {
                expected: summary.crc32c,
                found: footer.crc32c,
            }));
        }
        let mut table = vec![0; size(footer.table_bytes())];
        read(&mut table, footer.table_offset())?;
        let sums = format::decode_table(&footer, &table).map_err(damaged)?;
        Ok(Self {
            store,
            file,
            summary,
            generation,
            sums,
        })
    }

    /// Returns the id, size and checksum of the block.
    #[must_use]
    pub fn summary(&self) -> BlockSummary {
        self.summary
    }

    /// Returns a range of the block after checking it. The range, extended to whole 64 KiB chunks,
    /// must fit in memory.
    ///
    /// # Errors
    ///
    /// Returns [`StoreError::Range`], or [`StoreError::Damaged`] after moving the copy aside, or an
    /// error of the operating system, which leaves the copy as it is.
    pub fn read(&self, offset: u64, wanted: usize) -> Result<Bytes, StoreError> {
        let end = offset.checked_add(wanted as u64);
        let Some(end) = end.filter(|end| *end <= self.summary.bytes) else {
            return Err(StoreError::Range {
                block: self.summary.id,
                bytes: self.summary.bytes,
                offset,
                wanted: wanted as u64,
            });
        };
        if wanted == 0 {
            return Ok(Bytes::new());
        }
        let first = offset / CHUNK_BYTES * CHUNK_BYTES;
        let last = end.next_multiple_of(CHUNK_BYTES).min(self.summary.bytes);
        let data = self.read_chunks(first..last)?;
        let start = size(offset - first);
        Ok(data.slice(start..start + wanted))
    }

    /// Returns a range in pieces of the size of a message, each checked. For a whole block, the
    /// checksum of the block is checked too, before the last piece is returned.
    ///
    /// # Errors
    ///
    /// Returns [`StoreError::Range`].
    pub fn stream(&self, range: Range<u64>) -> Result<BlockStream<'_>, StoreError> {
        if range.start > range.end || range.end > self.summary.bytes {
            return Err(StoreError::Range {
                block: self.summary.id,
                bytes: self.summary.bytes,
                offset: range.start,
                wanted: range.end.saturating_sub(range.start),
            });
        }
        system::read_ahead(&self.file);
        Ok(BlockStream {
            reader: self,
            whole: (range == (0..self.summary.bytes)).then_some(0),
            range,
        })
    }

    pub(crate) fn generation(&self) -> u64 {
        self.generation
    }

    pub(crate) fn file(&self) -> &File {
        &self.file
    }

    /// Reports the copy as damaged and moves it aside.
    pub(crate) fn mark_damaged(&self, damage: Damage) -> StoreError {
        let block = self.summary.id;
        // The result does not matter: if the copy is gone already, nobody else can read it.
        self.store.mark_damaged(block, self.generation, damage);
        StoreError::Damaged { block, damage }
    }

    /// Reads and checks a range of whole chunks.
    fn read_chunks(&self, range: Range<u64>) -> Result<Bytes, StoreError> {
        let mut data = vec![0; size(range.end - range.start)];
        let at = HEADER_BYTES + range.start;
        if let Err(error) = self.file.read_exact_at(&mut data, at) {
            if error.kind() == io::ErrorKind::UnexpectedEof {
                let found = self.file.metadata().map_or(at, |metadata| metadata.len());
                return Err(self.mark_damaged(Damage::Length { found }));
            }
            let path = self.store.inner.layout.block(self.summary.id);
            return Err(StoreError::io("read", &path)(error));
        }
        let sums = self.sums.iter().skip(size(range.start / CHUNK_BYTES));
        let chunks = data.chunks(size(CHUNK_BYTES));
        for ((chunk, expected), number) in chunks.zip(sums).zip(0..) {
            let found = crc32c::crc32c(chunk);
            if found != *expected {
                return Err(self.mark_damaged(Damage::Chunk {
                    offset: range.start + number * CHUNK_BYTES,
                    expected: *expected,
                    found,
                }));
            }
        }
        Ok(data.into())
    }
}

/// A range of a block, in pieces. It ends after the first error.
#[derive(Debug)]
pub struct BlockStream<'r> {
    reader: &'r BlockReader,
    /// The range that has not been read yet.
    range: Range<u64>,
    /// The checksum so far, if the range is the whole block.
    whole: Option<u32>,
}

impl BlockStream<'_> {
    fn piece(&mut self) -> Result<Bytes, StoreError> {
        // Pieces end where chunks end, so that no chunk is read twice.
        let unit = STREAM_CHUNK_BYTES as u64;
        let end = (self.range.start + 1)
            .next_multiple_of(unit)
            .min(self.range.end);
        let piece = self
            .reader
            .read(self.range.start, size(end - self.range.start))?;
        self.range.start = end;
        if let Some(sum) = &mut self.whole {
            *sum = crc32c::crc32c_append(*sum, &piece);
            let (found, expected) = (*sum, self.reader.summary.crc32c);
            if self.range.is_empty() && found != expected {
                return Err(self.reader.mark_damaged(Damage::Whole { expected, found }));
            }
        }
        Ok(piece)
    }
}

impl Iterator for BlockStream<'_> {
    type Item = Result<Bytes, StoreError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.range.is_empty() {
            return None;
        }
        let piece = self.piece();
        if piece.is_err() {
            self.range.start = self.range.end;
        }
        Some(piece)
    }
}

/// Converts the size of something that fits in memory.
pub(crate) fn size(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}
