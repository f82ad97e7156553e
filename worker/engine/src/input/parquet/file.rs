//! Gives the Parquet library the bytes of an input.

use std::io::{BufReader, Chain, Cursor, Read};

use bytes::Bytes;
use parquet::errors::Result;
use parquet::file::reader::{ChunkReader, Length};

use super::super::layer::Below;

/// Size of the buffer for sequential reads. The library uses them for headers of pages, which are
/// short.
const BUFFER_BYTES: usize = 1024;

/// An input with random access, for the library.
pub(super) struct Source {
    below: Below,
    bytes: u64,
    /// A part of the input that was read already, and its offset.
    held: (Bytes, u64),
}

impl Source {
    pub fn new(below: Below) -> Self {
        let bytes = below.length().unwrap_or(0);
        let held = (Bytes::new(), 0);
        Self { below, bytes, held }
    }

    /// Returns a source for the column chunk with this offset and length. It reads a chunk of up to
    /// `held_bytes_max` at once. In a larger one, each page takes two reads.
    pub fn of_chunk(&self, (start, length): (u64, u64), held_bytes_max: u64) -> Result<Self> {
        let held = match length <= held_bytes_max {
            // A chunk that exceeds the file is an error only if a page does so.
            true => length.min(self.bytes.saturating_sub(start)),
            false => 0,
        };
        Ok(Self {
            held: (self.get_bytes(start, usize::try_from(held)?)?, start),
            ..Self::new(self.below.clone())
        })
    }

    /// Returns the bytes from an offset on that were read already.
    fn held_from(&self, offset: u64) -> Bytes {
        let (held, start) = &self.held;
        let at = offset.checked_sub(*start).map(usize::try_from);
        match at {
            Some(Ok(at)) if at < held.len() => held.slice(at..),
            _ => Bytes::new(),
        }
    }
}

impl Length for Source {
    fn len(&self) -> u64 {
        self.bytes
    }
}

impl ChunkReader for Source {
    type T = Chain<Cursor<Bytes>, BufReader<FromOffset>>;

    fn get_read(&self, start: u64) -> Result<Self::T> {
        let held = self.held_from(start);
        let from_offset = FromOffset {
            below: self.below.clone(),
            at: start + held.len() as u64,
        };
        Ok(Cursor::new(held).chain(BufReader::with_capacity(BUFFER_BYTES, from_offset)))
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes> {
        let left = self.bytes.saturating_sub(start);
        // Checked first, because a damaged file may name any length.
        if length as u64 > left {
            return Err(parquet::errors::ParquetError::EOF(format!(
                "{length} bytes are wanted at {start}, the file has {}",
                self.bytes
            )));
        }
        let held = self.held_from(start);
        if length <= held.len() {
            return Ok(held.slice(..length));
        }
        let mut bytes = vec![0; length];
        self.get_read(start)?.read_exact(&mut bytes)?;
        Ok(bytes.into())
    }
}

/// The bytes of an input from an offset on.
pub(super) struct FromOffset {
    below: Below,
    at: u64,
}

impl Read for FromOffset {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        let got = self.below.read_at(buffer, self.at)?;
        self.at += got as u64;
        Ok(got)
    }
}
