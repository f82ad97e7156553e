//! Compresses the blocks of a segment.
//!
//! Each worker chooses the compression for the segments that it writes. The header of a block tells
//! how it is compressed, so readers accept all kinds, even mixed.
//!
//! The best choice depends on the network and the disks: `zstd` if the network between workers is
//! the bottleneck, `none` if segments never leave the machine and its disk is in memory.

use std::fmt;
use std::str::FromStr;

use zstd::bulk::{Compressor, Decompressor};
use zstd::zstd_safe::compress_bound;

use super::BLOCK_RAW_BYTES;
use super::block::{BlockKind, is_believed};

/// How a worker compresses the segments that it writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, serde::Serialize, serde::Deserialize)]
pub enum SegmentCompression {
    /// Without compression.
    None,
    /// LZ4, which is fast.
    #[default]
    Lz4,
    /// Zstandard at its first level, which is smaller but slower.
    Zstd,
}

impl SegmentCompression {
    /// All kinds of compression.
    pub const ALL: [Self; 3] = [Self::Lz4, Self::Zstd, Self::None];
}

impl fmt::Display for SegmentCompression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::None => "none",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        })
    }
}

/// A text that is not the name of a compression.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{text}` is not a compression: lz4, zstd or none")]
pub struct UnknownCompression {
    /// The text.
    pub text: String,
}

impl FromStr for SegmentCompression {
    type Err = UnknownCompression;

    fn from_str(text: &str) -> Result<Self, UnknownCompression> {
        Self::ALL
            .into_iter()
            .find(|compression| compression.to_string() == text)
            .ok_or_else(|| UnknownCompression {
                text: text.to_owned(),
            })
    }
}

/// Level of Zstandard. Higher levels cost more time than they save on any network.
const ZSTD_LEVEL: i32 = 1;
/// A block is stored compressed if that saves at least `1 / WORTHWHILE_PART` of its size. Saving
/// less is not worth the reader's time.
const WORTHWHILE_PART: usize = 16;
/// After a block that was not worth compressing, the next block is stored without trying. This
/// backoff doubles after each further failure, up to this many blocks.
const UNTRIED_MAX: u32 = 32;

/// Compresses the blocks of one file.
pub(super) struct Packer {
    method: Method,
    packed: Vec<u8>,
    /// How many blocks to store without trying after the next one that is not worth compressing.
    untried_next: u32,
    /// How many blocks must still be stored without trying.
    untried_left: u32,
}

enum Method {
    None,
    Lz4,
    Zstd(Box<Compressor<'static>>),
}

impl fmt::Debug for Packer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.method {
            Method::None => "Packer(none)",
            Method::Lz4 => "Packer(lz4)",
            Method::Zstd(_) => "Packer(zstd)",
        })
    }
}

impl Packer {
    pub fn new(compression: SegmentCompression) -> Self {
        let method = match compression {
            SegmentCompression::None => Method::None,
            SegmentCompression::Lz4 => Method::Lz4,
            // This fails only if there is not enough memory, and lz4 needs less.
            SegmentCompression::Zstd => match Compressor::new(ZSTD_LEVEL) {
                Ok(compressor) => Method::Zstd(Box::new(compressor)),
                Err(_) => Method::Lz4,
            },
        };
        Self {
            method,
            packed: Vec::new(),
            untried_next: 1,
            untried_left: 0,
        }
    }

    /// Returns the bytes to store for a block, and their kind. The result depends only on the
    /// blocks so far, so every writer stores the same blocks in the same way.
    pub fn pack<'b>(&'b mut self, raw: &'b [u8]) -> (BlockKind, &'b [u8]) {
        if self.untried_left > 0 {
            self.untried_left -= 1;
            return (BlockKind::Plain, raw);
        }
        let packed = match &mut self.method {
            Method::None => return (BlockKind::Plain, raw),
            Method::Lz4 => {
                let bound = lz4::block::compress_bound(raw.len()).unwrap_or_default();
                let room = room(&mut self.packed, bound);
                let bytes = lz4::block::compress_to_buffer(raw, None, false, room).ok();
                bytes.map(|bytes| (BlockKind::Lz4, bytes))
            }
            Method::Zstd(compressor) => {
                let room = room(&mut self.packed, compress_bound(raw.len()));
                let bytes = compressor.compress_to_buffer(raw, room).ok();
                bytes.map(|bytes| (BlockKind::Zstd, bytes))
            }
        };
        let worthwhile = raw.len() - raw.len().div_ceil(WORTHWHILE_PART);
        match packed.filter(|&(_, bytes)| bytes <= worthwhile && is_believed(bytes, raw.len())) {
            Some((kind, bytes)) => {
                self.untried_next = 1;
                (kind, &self.packed[..bytes])
            }
            None => {
                self.untried_left = self.untried_next;
                self.untried_next = (self.untried_next * 2).min(UNTRIED_MAX);
                (BlockKind::Plain, raw)
            }
        }
    }
}

/// Returns the bytes as one lz4 block without their size, or `None` if they are too many for that.
#[must_use]
pub fn compress_lz4(raw: &[u8]) -> Option<Vec<u8>> {
    lz4::block::compress(raw, None, false).ok()
}

/// Returns the first bytes of a buffer. The buffer never shrinks, except after a huge record.
fn room(buffer: &mut Vec<u8>, bytes: usize) -> &mut [u8] {
    if buffer.len() < bytes || buffer.len() > 2 * bytes.max(2 * BLOCK_RAW_BYTES) {
        *buffer = vec![0; bytes];
    }
    &mut buffer[..bytes]
}

/// Decompresses the blocks of one run.
#[derive(derive_more::Debug, Default)]
#[debug("Unpacker")]
pub(super) struct Unpacker {
    zstd: Option<Box<Decompressor<'static>>>,
}

impl Unpacker {
    /// Decompresses an lz4 block to `raw`. Returns false if the stored bytes are invalid or have
    /// another size.
    pub fn lz4(stored: &[u8], raw: &mut [u8]) -> bool {
        let bytes = raw.len();
        lz4_flex::block::decompress_into(stored, raw).is_ok_and(|unpacked| unpacked == bytes)
    }

    /// Does the same for a Zstandard block.
    pub fn zstd(&mut self, stored: &[u8], raw: &mut [u8]) -> bool {
        let bytes = raw.len();
        if self.zstd.is_none() {
            self.zstd = Decompressor::new().ok().map(Box::new);
        }
        self.zstd.as_mut().is_some_and(|decompressor| {
            let unpacked = decompressor.decompress_to_buffer(stored, raw);
            unpacked.is_ok_and(|unpacked| unpacked == bytes)
        })
    }
}
