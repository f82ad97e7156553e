//! Decides which partition a key belongs to.
//!
//! The partition is `xxh3_64` with seed 0 over the encoded key, modulo the number of partitions.
//! This rule never changes, because users see it: it decides which `part-NNNNN` holds a key.

use xxhash_rust::xxh3::xxh3_64;

/// An encoded key, with its hash if it is known.
#[derive(Debug, Clone, Copy)]
pub struct EncodedKey<'a> {
    bytes: &'a [u8],
    hash: Option<u64>,
}

impl<'a> EncodedKey<'a> {
    /// Makes a key whose hash is computed when needed.
    #[must_use]
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, hash: None }
    }

    /// Makes a key whose `xxh3_64` is already known.
    #[must_use]
    pub fn with_hash(bytes: &'a [u8], hash: u64) -> Self {
        Self {
            bytes,
            hash: Some(hash),
        }
    }

    /// Returns the encoded bytes.
    #[must_use]
    pub fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// Returns the `xxh3_64` of the bytes, with seed 0.
    #[inline]
    #[must_use]
    pub fn hash(&self) -> u64 {
        self.hash.unwrap_or_else(|| xxh3_64(self.bytes))
    }

    /// Returns the key's default partition. `partitions` is at least 1.
    #[inline]
    #[must_use]
    #[expect(
        clippy::cast_possible_truncation,
        reason = "a remainder by a u32 is a u32"
    )]
    pub fn partition(&self, partitions: u32) -> u32 {
        (self.hash() % u64::from(partitions.max(1))) as u32
    }
}

/// Returns the default partition of an encoded key. The answer never changes between releases.
///
/// ```
/// assert_eq!(vivat_mapreduce::partition_of(b"whale", 4), 3);
/// ```
#[inline]
#[must_use]
pub fn partition_of(key: &[u8], partitions: u32) -> u32 {
    EncodedKey::new(key).partition(partitions)
}
