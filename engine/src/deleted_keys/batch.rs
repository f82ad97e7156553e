//! Deleted keys in memory, and as the bytes of a file.
//!
//! ```text
//! format version (u8) | number of keys (u32) | each hash (u128) | records | crc32c of all that
//! records: one frame of zstd, with the length of each record (u32) and then their bytes
//! ```
//!
//! All numbers are little-endian. Hashes do not compress, so a search reads them in place, and
//! unpacks the records only if it has found a key.

use std::io;

const FORMAT_VERSION: u8 = 1;
const HASH_BYTES: usize = size_of::<u128>();
const LENGTH_BYTES: usize = size_of::<u32>();
const COMPRESSION_LEVEL: i32 = 1;

/// Some deleted keys, in the order of their hashes.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct KeyBatch {
    hashes: Vec<u128>,
    /// Where each key's record ends in `records`.
    ends: Vec<usize>,
    records: Vec<u8>,
}

impl KeyBatch {
    /// Adds a key. Its hash must be greater than the others.
    pub fn push(&mut self, hash: u128, record: &[u8]) {
        self.hashes.push(hash);
        self.records.extend_from_slice(record);
        self.ends.push(self.records.len());
    }

    /// Returns the hash of each key.
    #[must_use]
    pub fn hashes(&self) -> &[u128] {
        &self.hashes
    }

    /// Returns the record of the key at a position.
    #[must_use]
    pub fn record(&self, position: usize) -> &[u8] {
        let start = position.checked_sub(1).map_or(0, |last| self.ends[last]);
        &self.records[start..self.ends[position]]
    }

    /// Returns the size of all records.
    #[must_use]
    pub fn record_bytes(&self) -> usize {
        self.records.len()
    }

    /// Returns the bytes of a file with these keys.
    ///
    /// # Errors
    ///
    /// It is too large for the format.
    pub fn encode(&self) -> io::Result<Vec<u8>> {
        let mut records = Vec::new();
        for position in 0..self.hashes.len() {
            records.extend(encode_length(self.record(position).len())?);
        }
        records.extend_from_slice(&self.records);

        let mut bytes = vec![FORMAT_VERSION];
        bytes.extend(encode_length(self.hashes.len())?);
        for hash in &self.hashes {
            bytes.extend_from_slice(&hash.to_le_bytes());
        }
        bytes.extend(zstd::bulk::compress(&records, COMPRESSION_LEVEL)?);
        bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
        Ok(bytes)
    }
}

fn encode_length(length: usize) -> io::Result<[u8; LENGTH_BYTES]> {
    let length = u32::try_from(length).map_err(io::Error::other)?;
    Ok(length.to_le_bytes())
}

/// An encoded [`KeyBatch`] whose checksum is right.
#[derive(Debug, Clone, Copy)]
pub struct PackedKeys<'b> {
    hashes: &'b [[u8; HASH_BYTES]],
    records: &'b [u8],
}

impl<'b> PackedKeys<'b> {
    /// Returns `None` if the bytes are damaged.
    #[must_use]
    pub fn new(bytes: &'b [u8]) -> Option<Self> {
        let (checked, checksum) = bytes.split_last_chunk()?;
        if crc32c::crc32c(checked) != u32::from_le_bytes(*checksum) {
            return None;
        }
        let rest = checked.strip_prefix(&[FORMAT_VERSION])?;
        let (count, rest) = rest.split_first_chunk()?;
        let (hashes, records) =
            rest.split_at_checked(u32::from_le_bytes(*count) as usize * HASH_BYTES)?;
        Some(Self {
            hashes: hashes.as_chunks().0,
            records,
        })
    }

    /// Returns the hash of each key.
    pub fn hashes(self) -> impl Iterator<Item = u128> {
        self.hashes.iter().copied().map(u128::from_le_bytes)
    }

    /// Returns the position of the key with this hash.
    #[must_use]
    pub fn find(self, hash: u128) -> Option<usize> {
        self.hashes
            .binary_search_by_key(&hash, |stored| u128::from_le_bytes(*stored))
            .ok()
    }

    /// Returns `None` if the records are damaged.
    #[must_use]
    pub fn unpack(self) -> Option<KeyBatch> {
        let unpacked = zstd::decode_all(self.records).ok()?;
        let (lengths, records) = unpacked.split_at_checked(self.hashes.len() * LENGTH_BYTES)?;
        let mut ends = Vec::with_capacity(self.hashes.len());
        let mut end = 0;
        for length in lengths.as_chunks().0 {
            end += u32::from_le_bytes(*length) as usize;
            ends.push(end);
        }
        (end == records.len()).then(|| KeyBatch {
            hashes: self.hashes().collect(),
            ends,
            records: records.to_vec(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn two_keys() -> KeyBatch {
        let mut keys = KeyBatch::default();
        keys.push(7, b"old");
        keys.push(u128::MAX, b"");
        keys
    }

    #[test]
    fn file_of_the_first_format_gives_its_keys() {
        let mut bytes = vec![1, 2, 0, 0, 0, 7];
        bytes.extend([0; 15]);
        bytes.extend([255; 16]);
        // A frame of zstd with one uncompressed block.
        bytes.extend(b"\x28\xb5\x2f\xfd\x20\x0b\x59\0\0\x03\0\0\0\0\0\0\0old");
        bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());

        let packed = PackedKeys::new(&bytes).unwrap();
        assert_eq!([7, 8].map(|hash| packed.find(hash)), [Some(0), None]);
        assert_eq!(packed.unpack(), Some(two_keys()));
    }

    #[test]
    fn file_with_a_changed_or_missing_byte_is_damaged() {
        let bytes = two_keys().encode().unwrap();
        assert_eq!(PackedKeys::new(&bytes).unwrap().unpack(), Some(two_keys()));
        for position in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[position] ^= 1;
            assert!(PackedKeys::new(&changed).is_none());
            assert!(PackedKeys::new(&bytes[..position]).is_none());
        }
    }
}
