//! Aggregates a task's first groups in a small hash table, ahead of the engine's table.
//!
//! Most results have few groups, and most aggregates are counts and sums of short whole numbers.
//! Here such a row costs a few multiplications and additions. All other rows go to the engine's
//! table, even if their group is here: sums are exact, so the result is the same in any order.

use vivat_mapreduce::{CsvFields, Emit};

use super::aggregate::{Group, GroupView};
use super::plan::{FilePlan, Plan, Summed};
use crate::table::number::{Number, whole};
use crate::table::total::Total;

/// Base-2 logarithm of the number of places (buckets). They all fit into a fast CPU cache.
const PLACE_BITS: u32 = 9;
const PLACES: usize = 1 << PLACE_BITS;
/// How many places are tried for a key.
const TRIES: usize = 4;
/// Maximum key length. Up to this length, two words and the length identify a key.
const KEY_BYTES_MAX: usize = 16;
/// With this many columns, a place has the size of a cache line.
const NUMBERS_MAX: usize = 3;
/// After this many misses, the table is used only as long as hits are no fewer than misses.
const STRANGERS_MIN: u64 = 4_096;

/// The sums of one group.
#[derive(Debug, Clone, Copy, Default)]
struct Place {
    words: [u64; 2],
    /// Length of the key, or 0 if the place is free.
    key_bytes: u32,
    rows: u32,
    /// For each column, the count and the sum of its numbers.
    counts: [u32; NUMBERS_MAX],
    sums: [i64; NUMBERS_MAX],
}

#[derive(Debug)]
pub(super) struct EarlyGroups {
    /// The column to group by.
    key: usize,
    /// The columns to add up.
    numbers: Vec<usize>,
    /// For each aggregate, which of `numbers` it needs. `None` counts the rows.
    aggregates: Vec<Option<usize>>,
    places: Vec<Place>,
    /// The keys of the groups, and their places.
    keys: Vec<(Vec<u8>, usize)>,
    taken: u64,
    strangers: u64,
}

impl EarlyGroups {
    /// Returns `None` if the plan needs more than counts and sums of a few columns.
    pub(super) fn of(plan: &Plan, file: &FilePlan) -> Option<Self> {
        let (&[key], 1) = (&file.keys[..], plan.keys.names.len()) else {
            return None;
        };
        let summed = Summed::of(plan, file)?;
        if summed.columns.len() > NUMBERS_MAX || plan.sheet.missing.has_numbers() {
            return None;
        }
        Some(Self {
            key,
            numbers: summed.columns,
            aggregates: summed.aggregates,
            places: vec![Place::default(); PLACES],
            keys: Vec::new(),
            taken: 0,
            strangers: 0,
        })
    }

    /// Adds a row to its group. Returns false if the row must be emitted instead.
    #[inline]
    pub(super) fn take(&mut self, fields: CsvFields<'_>) -> bool {
        if self.strangers > STRANGERS_MIN.max(self.taken) {
            return false;
        }
        let mut numbers = [None; NUMBERS_MAX];
        for (number, column) in numbers.iter_mut().zip(&self.numbers) {
            let text = fields.get(*column);
            if !text.is_empty() {
                *number = whole(text);
                if number.is_none() {
                    return false;
                }
            }
        }
        let Some(index) = self.place_of(fields.get(self.key)) else {
            self.strangers += 1;
            return false;
        };
        let place = &mut self.places[index];
        if place.rows == u32::MAX {
            return false;
        }
        self.taken += 1;
        place.rows += 1;
        for (column, number) in numbers.into_iter().enumerate() {
            if let Some(number) = number {
                place.counts[column] += 1;
                place.sums[column] += i64::from(number);
            }
        }
        true
    }

    /// Finds or assigns the place of a key. Returns `None` if the key is empty or too long, or if
    /// other keys occupy all places tried.
    #[inline]
    fn place_of(&mut self, key: &[u8]) -> Option<usize> {
        if key.is_empty() || key.len() > KEY_BYTES_MAX {
            return None;
        }
        let (words, key_bytes) = (words_of(key), u32::try_from(key.len()).ok()?);
        // The odd constants are digits of pi.
        let mixed = words[0].wrapping_mul(0x243F_6A88_85A3_08D3) ^ words[1];
        let mixed = mixed.wrapping_mul(0x1319_8A2E_0370_7345) >> (u64::BITS - PLACE_BITS);
        let home = usize::try_from(mixed).ok()?;
        for index in (home..home + TRIES).map(|index| index % PLACES) {
            let place = &self.places[index];
            if place.key_bytes == key_bytes && place.words == words {
                return Some(index);
            }
            if place.key_bytes == 0 {
                self.keys.push((key.to_vec(), index));
                self.places[index] = Place {
                    words,
                    key_bytes,
                    ..Place::default()
                };
                return Some(index);
            }
        }
        None
    }

    /// Emits the groups.
    pub(super) fn finish<E: Emit<Vec<u8>, Group>>(self, emit: &mut E) {
        for (key, index) in &self.keys {
            let place = &self.places[*index];
            let sums = self.aggregates.iter().map(|number| match number {
                Some(column) => {
                    let mut total = Total::default();
                    total.add(Number::whole(place.sums[*column].into()));
                    (u64::from(place.counts[*column]), Some(total))
                }
                None => (u64::from(place.rows), None),
            });
            let group = Group::of_sums(sums);
            emit.emit_merged(key, GroupView::Whole(&group), place.rows.into());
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
