//! Counts the keys that a mapper prints without a value, if its job asks for that.
//!
//! The lines `a`, `b`, `a` become `a<TAB>2` and `b<TAB>1`. Python's `counts()` uses this, because a
//! large dict is several times slower. A key may come out more than once, so reducers must add up.
//! A line may have many keys, separated by NUL, which costs less than a line for each.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hasher, RandomState};

use memchr::memchr;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The variable with which a job asks. Workers of earlier releases would refuse a parameter.
pub(super) const WANTED: &str = "VIVAT_PRINTS_KEYS";
/// The variable that tells the mapper that this worker counts.
pub(super) const OFFERED: &str = "VIVAT_COUNTS_KEYS";

/// With this much memory in use, the counts are handed on.
const BYTES_MAX: usize = 32 << 20;
/// What a key needs beside its own bytes, roughly.
const ENTRY_BYTES: usize = 96;

/// The bytes of a short key, little-endian, and then zeros.
type ShortKey = u128;

/// How often each key was printed since the last [`Self::drain`].
#[derive(Default)]
pub(super) struct KeyCounts {
    /// Keys of at most 15 bytes are in the table itself, which saves a cache miss for each.
    short: HashMap<ShortKey, u64, KeyHasher>,
    long: HashMap<Box<[u8]>, u64, KeyHasher>,
    bytes: usize,
}

impl KeyCounts {
    /// Counts the keys of a line. Returns false, and counts nothing, if the line has a value.
    pub fn add(&mut self, line: &[u8]) -> bool {
        if memchr(b'\t', line).is_some() {
            return false;
        }
        let mut start = 0;
        while let Some(rest) = line.get(start..) {
            start += self.add_first_key(rest) + 1;
        }
        true
    }

    /// Returns the length of the key that it has counted.
    fn add_first_key(&mut self, keys: &[u8]) -> usize {
        if let Some((key, length)) = first_short_key(keys) {
            if let Some(count) = self.short.get_mut(&key) {
                *count += 1;
            } else {
                self.short.insert(key, 1);
                self.bytes += ENTRY_BYTES;
            }
            return length;
        }

        let key = first_key(keys);
        if let Some(count) = self.long.get_mut(key) {
            *count += 1;
        } else {
            self.long.insert(key.into(), 1);
            self.bytes += key.len() + ENTRY_BYTES;
        }
        key.len()
    }

    pub fn is_full(&self) -> bool {
        self.bytes >= BYTES_MAX
    }

    /// Removes the counts and returns their lines. They are sorted, so that all attempts of a task
    /// write the same.
    pub fn drain(&mut self) -> Vec<Vec<u8>> {
        self.bytes = 0;
        let mut lines = Vec::with_capacity(self.short.len() + self.long.len());
        for (key, count) in self.short.drain() {
            lines.push(count_line(first_key(&key.to_le_bytes()), count));
        }
        for (key, count) in self.long.drain() {
            lines.push(count_line(&key, count));
        }
        lines.sort_unstable();
        lines
    }
}

fn first_key(keys: &[u8]) -> &[u8] {
    &keys[..memchr(0, keys).unwrap_or(keys.len())]
}

/// Returns the first key and its length, if it is short.
///
/// It tests 16 bytes at once, because a loop would mispredict a branch for each key. Subtracting
/// one from each byte sets a high bit that was clear only in a zero byte, or after one.
fn first_short_key(keys: &[u8]) -> Option<(ShortKey, usize)> {
    const ONES: ShortKey = ShortKey::from_le_bytes([0x01; 16]);
    const HIGH_BITS: ShortKey = ShortKey::from_le_bytes([0x80; 16]);

    let bytes = keys.first_chunk().copied().unwrap_or_else(|| {
        let mut padded = [0; 16];
        padded[..keys.len()].copy_from_slice(keys);
        padded
    });
    let word = ShortKey::from_le_bytes(bytes);
    let zeros = word.wrapping_sub(ONES) & !word & HIGH_BITS;
    if zeros == 0 {
        return None;
    }
    let length = zeros.trailing_zeros() as usize / 8;
    Some((word & !(ShortKey::MAX << (length * 8)), length))
}

fn count_line(key: &[u8], count: u64) -> Vec<u8> {
    [key, b"\t", count.to_string().as_bytes()].concat()
}

/// XXH3 with a random seed. The standard hasher and XXH3's own are slow for short keys.
#[derive(Clone, Copy)]
struct KeyHasher(u64);

impl Default for KeyHasher {
    fn default() -> Self {
        Self(RandomState::new().hash_one(0_u8))
    }
}

impl BuildHasher for KeyHasher {
    type Hasher = Self;

    fn build_hasher(&self) -> Self {
        *self
    }
}

impl Hasher for KeyHasher {
    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        self.0 = xxh3_64_with_seed(bytes, self.0);
    }

    /// Skips the key's length, which the hash of its bytes covers.
    fn write_usize(&mut self, _: usize) {}

    fn finish(&self) -> u64 {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lines_without_a_value_are_counted_and_a_drain_makes_room() {
        let mut counts = KeyCounts::default();
        let added = ["b", "a", "", "a\t7", "a"].map(|line| counts.add(line.as_bytes()));
        assert_eq!(added, [true, true, true, false, true]);
        assert_eq!(counts.drain().join(&b' '), b"\t1 a\t2 b\t1");

        assert!(counts.add(&vec![b'a'; BYTES_MAX]) && counts.is_full());
        assert_eq!(counts.drain().len(), 1);
        assert!(!counts.is_full());
    }

    #[test]
    fn keys_of_all_lengths_count_the_same_alone_and_on_one_line() {
        for byte in [0x01, b'a', 0x80, 0xFF] {
            let keys: Vec<Vec<u8>> = (0..20).rev().map(|length| vec![byte; length]).collect();
            let mut counts = KeyCounts::default();
            assert!(keys.iter().all(|key| counts.add(key)));
            assert!(counts.add(&keys.join(&0)));

            let mut expected: Vec<_> = keys.iter().map(|key| [&key[..], b"\t2"].concat()).collect();
            expected.sort();
            assert_eq!(counts.drain(), expected);
        }
    }
}
