//! Gives the Parquet library the bytes of an input.

use std::io::{BufReader, Read};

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
}

impl Source {
    pub fn new(below: Below) -> Self {
        let bytes = below.length().unwrap_or(0);
        Self { below, bytes }
    }
}

impl Length for Source {
    fn len(&self) -> u64 {
        self.bytes
    }
}

impl ChunkReader for Source {
    type T = BufReader<FromOffset>;

    fn get_read(&self, start: u64) -> Result<Self::T> {
        let from_offset = FromOffset {
            below: self.below.clone(),
            at: start,
        };
        Ok(BufReader::with_capacity(BUFFER_BYTES, from_offset))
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
