//! Gives the library's reader of pages the bytes of one column of a row group.

use std::io::{self, Read};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use parquet::errors::Result;
use parquet::file::reader::{ChunkReader, Length};

use super::damaged;
use crate::source::parquet::Reader;

/// A chunk of this size is read at once. A larger one is read page by page, so that its bytes stay
/// in the processor's cache, and skipped pages are not read.
const WHOLE_BYTES_MAX: u64 = 128 << 10;
/// Each read takes this much more, which mostly has the header of the next page.
const AHEAD_BYTES: u64 = 512;

/// The columns of a file share its reader.
pub(super) type SharedReader = Arc<Mutex<Reader>>;

#[derive(Clone)]
pub(super) struct Chunk {
    range: Range<u64>,
    reader: SharedReader,
    /// The last read, and its offset in the file.
    last: Arc<Mutex<(u64, Bytes)>>,
}

impl Chunk {
    /// Fetches all bytes, unless the file is on this machine.
    pub(super) async fn open(reader: &SharedReader, range: Range<u64>) -> Result<Self> {
        let fetch = reader.lock().fetch_unless_local(vec![range.clone()]);
        let fetched = match fetch {
            Some(fetch) => fetch.await?.pop(),
            None => None,
        };
        Ok(Self {
            last: Arc::new(Mutex::new((range.start, fetched.unwrap_or_default()))),
            range,
            reader: reader.clone(),
        })
    }
}

impl Length for Chunk {
    fn len(&self) -> u64 {
        self.range.end
    }
}

impl ChunkReader for Chunk {
    type T = Cursor;

    fn get_read(&self, start: u64) -> Result<Cursor> {
        Ok(Cursor {
            chunk: self.clone(),
            next: start,
            ahead: Bytes::new(),
        })
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes> {
        Ok(self.at_least(start, length)?.slice(..length))
    }
}

impl Chunk {
    /// Returns so many bytes from `start` on, and maybe more.
    fn at_least(&self, start: u64, length: usize) -> Result<Bytes> {
        let end = start.saturating_add(length as u64);
        if start < self.range.start || end > self.range.end {
            return Err(damaged("a page lies outside of its column"));
        }
        let mut last = self.last.lock();
        if start < last.0 || end > last.0 + last.1.len() as u64 {
            let range = if self.range.end - self.range.start <= WHOLE_BYTES_MAX {
                self.range.clone()
            } else {
                start..self.range.end.min(end + AHEAD_BYTES)
            };
            *last = (range.start, self.reader.lock().read_local(range)?);
        }
        let offset = usize::try_from(start - last.0)?;
        if offset + length > last.1.len() {
            return Err(damaged("the file ends within a page"));
        }
        Ok(last.1.slice(offset..))
    }
}

/// Reads the header of a page.
pub(super) struct Cursor {
    chunk: Chunk,
    /// The offset after the bytes that are `ahead`.
    next: u64,
    ahead: Bytes,
}

impl Read for Cursor {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.ahead.is_empty() && self.next < self.chunk.range.end {
            self.ahead = self.chunk.at_least(self.next, 1)?;
            self.next += self.ahead.len() as u64;
        }
        let count = out.len().min(self.ahead.len());
        bytes::Buf::copy_to_slice(&mut self.ahead, &mut out[..count]);
        Ok(count)
    }
}
