//! Counts the keys that a mapper prints without a value, if its job asks for that.
//!
//! The lines `a`, `b`, `a` become `a<TAB>2` and `b<TAB>1`. Python's `counts()` uses this, because a
//! large dict is several times slower. A key may come out more than once, so reducers must add up.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hasher, RandomState};

use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The variable with which a job asks. Workers of earlier releases would refuse a parameter.
pub(super) const WANTED: &str = "VIVAT_PRINTS_KEYS";
/// The variable that tells the mapper that this worker counts.
pub(super) const OFFERED: &str = "VIVAT_COUNTS_KEYS";

/// With this much memory in use, the counts are handed on.
const BYTES_MAX: usize = 32 << 20;
/// What a key needs beside its own bytes, roughly.
const ENTRY_BYTES: usize = 96;

/// How often each key was printed since the last [`Self::drain`].
#[derive(Default)]
pub(super) struct KeyCounts {
    counts: HashMap<Box<[u8]>, u64, KeyHasher>,
    bytes: usize,
}

impl KeyCounts {
    /// Counts a line. Returns false, and counts nothing, if the line has a value.
    pub fn add(&mut self, line: &[u8]) -> bool {
        if let Some(count) = self.counts.get_mut(line) {
            *count += 1;
            return true;
        }
        if line.contains(&b'\t') {
            return false;
        }
        self.counts.insert(line.into(), 1);
        self.bytes += line.len() + ENTRY_BYTES;
        true
    }

    pub fn is_full(&self) -> bool {
        self.bytes >= BYTES_MAX
    }

    /// Removes the counts and returns their lines. They are sorted, so that all attempts of a task
    /// write the same.
    pub fn drain(&mut self) -> Vec<Vec<u8>> {
        self.bytes = 0;
        let mut lines = Vec::with_capacity(self.counts.len());
        for (key, count) in self.counts.drain() {
            let mut line = key.into_vec();
            line.extend_from_slice(format!("\t{count}").as_bytes());
            lines.push(line);
        }
        lines.sort_unstable();
        lines
    }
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
}
