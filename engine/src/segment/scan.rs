//! Estimates how much memory reading a run takes. Reads only the headers of its blocks, and skips
//! the stored bytes between them.
//!
//! The estimate is for planning a merge. Nothing is checked here, because damage is found when the
//! run is read.

use super::block::{BLOCK_HEADER_BYTES, BlockHeader};

/// Returns the stored plus raw size of the run's largest block. `read_at` fills a buffer from an
/// offset in the run, or returns false if it cannot.
pub(crate) fn reader_bytes(
    run_bytes: u64,
    mut read_at: impl FnMut(u64, &mut [u8]) -> bool,
) -> usize {
    let mut offset = 0;
    let mut largest = 0;
    while offset < run_bytes {
        let mut bytes = [0; BLOCK_HEADER_BYTES];
        if !read_at(offset, &mut bytes) {
            break;
        }
        let Ok(header) = BlockHeader::decode(&bytes, offset) else {
            break;
        };
        largest = largest.max(header.stored_bytes as usize + header.raw_bytes as usize);
        offset += BLOCK_HEADER_BYTES as u64 + u64::from(header.stored_bytes);
    }
    largest
}
