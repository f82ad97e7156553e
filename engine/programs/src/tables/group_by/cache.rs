//! Keeps a task's first groups in a small hash table, ahead of the engine's table.
//!
//! Most results have few groups with short keys. The engine's table measures a group's memory
//! before and after each row, which takes longer than to add the row. Counts and sums hardly grow,
//! so they need no measuring, and they are exact, so it does not matter where a row is added.

use vivat_mapreduce::Emit;

use super::aggregate::{Function, Group, GroupView, Measure};

/// Base-2 logarithm of the number of places (buckets). Some hundred groups leave most of them free,
/// so the first place that is tried is nearly always the right one.
const PLACE_BITS: u32 = 12;
const PLACES: usize = 1 << PLACE_BITS;
/// How many places are tried for a key.
const TRIES: usize = 4;
/// Maximum key length. Up to this length, two words and the length identify a key.
const KEY_BYTES_MAX: usize = 16;
/// After this many misses, the table is used only as long as hits are no fewer than misses.
const MISSES_MIN: u64 = 4_096;

#[derive(Debug, Clone)]
struct CacheEntry {
    words: [u64; 2],
    key: Box<[u8]>,
    rows: u64,
    group: Group,
}

impl CacheEntry {
    #[cold]
    fn new(key: &[u8], measures: &[Measure]) -> Self {
        Self {
            words: words_of(key),
            key: key.into(),
            rows: 0,
            group: Group::new(measures),
        }
    }
}

#[derive(Debug)]
pub(super) struct Cache<'t> {
    measures: &'t [Measure],
    places: Vec<Option<CacheEntry>>,
    /// How many more misses are allowed.
    credit: u64,
}

impl<'t> Cache<'t> {
    pub(super) fn new(measures: &'t [Measure]) -> Self {
        let is_bounded = |it: &Measure| {
            matches!(
                it.function,
                Function::Count | Function::Sum | Function::Mean
            )
        };
        Self {
            measures,
            places: vec![None; PLACES],
            credit: MISSES_MIN * u64::from(measures.iter().all(is_bounded)),
        }
    }

    /// Returns the group to which a row with this key is added, or `None` if the row must be
    /// emitted.
    #[expect(clippy::inline_always, reason = "a call takes longer than the work")]
    #[inline(always)]
    pub(super) fn group(&mut self, key: &[u8]) -> Option<&mut Group> {
        if self.credit == 0 || key.len() > KEY_BYTES_MAX {
            return None;
        }
        let words = words_of(key);
        // The odd constants are digits of pi.
        let mixed = words[0].wrapping_mul(0x243F_6A88_85A3_08D3) ^ words[1];
        let mixed = mixed.wrapping_mul(0x1319_8A2E_0370_7345) >> (u64::BITS - PLACE_BITS);
        let home = usize::try_from(mixed).ok()?;
        let is_own = |place: &CacheEntry| place.words == words && place.key.len() == key.len();
        let mut tried = (home..home + TRIES).map(|index| index % PLACES);
        let Some(index) = tried.find(|index| self.places[*index].as_ref().is_none_or(is_own))
        else {
            self.credit -= 1;
            return None;
        };
        self.credit += 1;
        let place = self.places[index].get_or_insert_with(|| CacheEntry::new(key, self.measures));
        place.rows += 1;
        Some(&mut place.group)
    }

    /// Emits the groups.
    pub(super) fn finish<E: Emit<Vec<u8>, Group>>(self, emit: &mut E) {
        for place in self.places.iter().flatten() {
            emit.emit_merged(&place.key, GroupView::Whole(&place.group), place.rows);
        }
    }
}

/// Returns two words that differ for any two keys of the same length.
#[inline]
fn words_of(key: &[u8]) -> [u64; 2] {
    // The last bytes may overlap the first. A copy of unknown length would take longer.
    if let (Some(first), Some(last)) = (key.first_chunk::<8>(), key.last_chunk::<8>()) {
        return [u64::from_le_bytes(*first), u64::from_le_bytes(*last)];
    }
    if let (Some(first), Some(last)) = (key.first_chunk::<4>(), key.last_chunk::<4>()) {
        return [first, last].map(|bytes| u64::from(u32::from_le_bytes(*bytes)));
    }
    let byte = |index: usize| key.get(index).map_or(0, |byte| u64::from(*byte));
    [byte(0) | byte(1) << 8, byte(2)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_of_the_same_length_have_different_words() {
        for bytes in 1..=KEY_BYTES_MAX {
            let mut all = std::collections::BTreeSet::new();
            for changed in 0..bytes {
                let mut key = vec![b'a'; bytes];
                key[changed] = b'b';
                assert!(all.insert(words_of(&key)), "{changed} of {bytes}");
            }
        }
    }
}
