//! The headers of blocks, and lengths as varints.

use vivat_shared::limits::may_unpack;

use super::BLOCK_RAW_BYTES_MAX;
use super::error::{Damage, SegmentError};

/// Bytes of a block's header.
pub(super) const BLOCK_HEADER_BYTES: usize = 24;
/// Stored bytes of the block that ends a run.
pub(super) const END_BYTES: usize = 16;
const CHECKED_BYTES: usize = 20;
/// The maximum ratio of raw to stored bytes in a compressed block. This is the limit of lz4. A
/// header that claims more is wrong, and no memory is allocated for it.
const PACKED_RATIO_MAX: usize = 255;

/// What the stored bytes of a block are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BlockKind {
    /// Uncompressed records.
    Plain,
    /// Records compressed with lz4.
    Lz4,
    /// Totals of the run.
    End,
    /// Records compressed with Zstandard.
    Zstd,
}

/// A block's header without its checksum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct BlockHeader {
    pub kind: BlockKind,
    pub partition: u32,
    pub stored_bytes: u32,
    pub raw_bytes: u32,
    pub records: u32,
}

impl BlockHeader {
    /// Returns the header's bytes, with the checksum of the header and `stored`.
    pub fn encode(&self, stored: &[u8]) -> [u8; BLOCK_HEADER_BYTES] {
        let mut bytes = [0; BLOCK_HEADER_BYTES];
        bytes[0] = match self.kind {
            BlockKind::Plain => 0,
            BlockKind::Lz4 => 1,
            BlockKind::End => 2,
            BlockKind::Zstd => 3,
        };
        bytes[4..8].copy_from_slice(&self.partition.to_le_bytes());
        bytes[8..12].copy_from_slice(&self.stored_bytes.to_le_bytes());
        bytes[12..16].copy_from_slice(&self.raw_bytes.to_le_bytes());
        bytes[16..20].copy_from_slice(&self.records.to_le_bytes());
        let crc = crc32c::crc32c_append(crc32c::crc32c(&bytes[..CHECKED_BYTES]), stored);
        bytes[20..].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// Reads a header. Checks that the lengths are possible, but not that they are right: [`check`]
    /// does that when the stored bytes have been read.
    pub fn decode(bytes: &[u8; BLOCK_HEADER_BYTES], offset: u64) -> Result<Self, SegmentError> {
        let fail = |field| SegmentError::Damaged {
            offset,
            damage: Damage::Field { field },
        };
        let kind = match bytes[0] {
            0 => BlockKind::Plain,
            1 => BlockKind::Lz4,
            2 => BlockKind::End,
            3 => BlockKind::Zstd,
            4.. => return Err(fail("block kind")),
        };
        let header = Self {
            kind,
            partition: u32_at(bytes, 4),
            stored_bytes: u32_at(bytes, 8),
            raw_bytes: u32_at(bytes, 12),
            records: u32_at(bytes, 16),
        };
        let stored = header.stored_bytes as usize;
        let raw = header.raw_bytes as usize;
        let lengths_fit = match kind {
            BlockKind::Plain => stored == raw,
            BlockKind::Lz4 | BlockKind::Zstd => stored <= raw && is_believed(stored, raw),
            BlockKind::End => stored == END_BYTES && raw == 0 && header.records == 0,
        };
        if !lengths_fit || raw > BLOCK_RAW_BYTES_MAX {
            return Err(fail("block length"));
        }
        Ok(header)
    }
}

/// Returns true if these sizes of a compressed block are plausible, so readers may allocate for it.
pub(super) fn is_believed(stored: usize, raw: usize) -> bool {
    raw <= stored.saturating_mul(PACKED_RATIO_MAX) && may_unpack(stored as u64, raw as u64)
}

/// Checks the header and the stored bytes against the checksum in the header.
pub(super) fn check(
    header: &[u8; BLOCK_HEADER_BYTES],
    stored: &[u8],
    offset: u64,
) -> Result<(), SegmentError> {
    let expected = u32_at(header, CHECKED_BYTES);
    let found = crc32c::crc32c_append(crc32c::crc32c(&header[..CHECKED_BYTES]), stored);
    if found == expected {
        Ok(())
    } else {
        Err(SegmentError::Damaged {
            offset,
            damage: Damage::Checksum { found, expected },
        })
    }
}

pub(super) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    let mut field = [0; 4];
    field.copy_from_slice(&bytes[at..at + 4]);
    u32::from_le_bytes(field)
}

pub(super) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    let mut field = [0; 8];
    field.copy_from_slice(&bytes[at..at + 8]);
    u64::from_le_bytes(field)
}

/// Appends a length in LEB128.
#[inline]
#[expect(
    clippy::cast_possible_truncation,
    reason = "each byte takes seven bits by its mask"
)]
pub(crate) fn push_length(mut length: usize, out: &mut Vec<u8>) {
    while length >= 0x80 {
        out.push((length & 0x7F) as u8 | 0x80);
        length >>= 7;
    }
    out.push(length as u8);
}

/// Reads a length of at most five bytes at `at`, and moves `at` to the byte after it.
#[inline]
pub(crate) fn take_length(bytes: &[u8], at: &mut usize) -> Option<usize> {
    let first = *bytes.get(*at)?;
    *at += 1;
    if first < 0x80 {
        return Some(usize::from(first));
    }
    let mut length = usize::from(first & 0x7F);
    for shift in [7, 14, 21, 28] {
        let byte = *bytes.get(*at)?;
        *at += 1;
        length |= usize::from(byte & 0x7F) << shift;
        if byte < 0x80 {
            return Some(length);
        }
    }
    None
}
