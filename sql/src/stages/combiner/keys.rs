//! Numbers the groups of keys that fit in a few machine words: integers, times and texts.
//!
//! A long text is known by its length, its start and its hash. The caller must compare the rest.

use datafusion::arrow::array::{Array, ArrayRef, AsArray, StringViewArray};
use datafusion::arrow::datatypes::DataType;
use xxhash_rust::xxh3::xxh3_64;

use crate::probe::threshold;
use crate::stages::keys::GOLDEN_RATIO;

/// Stands for null. A batch that has this value itself cannot be packed.
const NULL_WORD: u64 = 0x8000_0000_FFFF_FFFF;
/// Arrow's view of a text holds the text itself if it has at most this size.
const INLINE_BYTES: u32 = 12;
/// With so many slots for each group, seven of eight keys are in the first that is tried.
const SLOTS_PER_GROUP: usize = 4;
const SLOTS_MIN: usize = 4_096;
/// The bits of a slot that have the number of a group.
const GROUP_BITS: u32 = 22;
const EMPTY: u32 = u32::MAX;

/// The groups of the rows of one batch.
pub(super) struct Numbered {
    pub(super) groups: Vec<usize>,
    /// The first row of each new group.
    pub(super) first_rows: Vec<u32>,
}

/// Numbers groups in the order in which they appear.
pub(super) trait GroupNumbers: Send {
    /// Returns `None`, and adds no group, if some key does not fit.
    fn number(&mut self, columns: &[ArrayRef]) -> Option<Numbered>;

    fn bytes(&self) -> usize;
}

/// Returns `None` unless keys of these types can fit.
pub(super) fn for_types(types: &[DataType]) -> Option<Box<dyn GroupNumbers>> {
    let words = types
        .iter()
        .map(|data_type| Some(width(data_type)?.div_ceil(size_of::<u64>())))
        .sum::<Option<usize>>()?;
    Some(match words {
        1 => Box::new(Table::<1>::new()),
        2 => Box::new(Table::<2>::new()),
        3 => Box::new(Table::<3>::new()),
        4 => Box::new(Table::<4>::new()),
        _ => return None,
    })
}

/// Returns the size of a value, if values of this type are equal when their bytes are.
fn width(data_type: &DataType) -> Option<usize> {
    match data_type {
        DataType::Utf8View => Some(size_of::<u128>()),
        DataType::Date32 | DataType::Timestamp(..) => data_type.primitive_width(),
        integer if integer.is_integer() => integer.primitive_width(),
        _ => None,
    }
}

/// A hash table with linear probing.
struct Table<const WORDS: usize> {
    /// Each has the number of a group, and above it a tag from its hash. So a probe seldom loads
    /// another group's key. Their count is a power of two.
    slots: Vec<u32>,
    /// The key of each group.
    keys: Vec<[u64; WORDS]>,
}

#[inline]
#[expect(clippy::cast_possible_truncation, reason = "it folds the halves")]
fn hash(key: &[u64]) -> u64 {
    let folded = key.iter().fold(0, |hash: u64, word| {
        let product = u128::from(hash ^ word) * u128::from(GOLDEN_RATIO);
        product as u64 ^ (product >> 64) as u64
    });
    folded.wrapping_mul(GOLDEN_RATIO)
}

#[expect(clippy::cast_possible_truncation, reason = "slots and groups are few")]
impl<const WORDS: usize> Table<WORDS> {
    fn new() -> Self {
        Self {
            slots: vec![EMPTY; SLOTS_MIN],
            keys: Vec::new(),
        }
    }

    #[inline]
    fn first_slot(&self, hash: u64) -> usize {
        (hash >> 40) as usize & (self.slots.len() - 1)
    }

    /// Returns the group in a slot. Without the tag of this hash, the number is beyond all groups.
    #[inline]
    fn group_in(&self, slot: usize, hash: u64) -> usize {
        (self.slots[slot] ^ tag(hash)) as usize
    }

    /// Returns the slot that `is_own` accepts, or else the empty one where the hash belongs.
    #[inline]
    fn slot(&self, hash: u64, is_own: impl Fn(usize) -> bool) -> usize {
        let mut slot = self.first_slot(hash);
        while self.slots[slot] != EMPTY && !is_own(self.group_in(slot, hash)) {
            slot = (slot + 1) & (self.slots.len() - 1);
        }
        slot
    }

    fn find_or_add(&mut self, key: &[u64; WORDS], own_hash: u64) -> usize {
        if self.keys.len() * SLOTS_PER_GROUP >= self.slots.len() {
            self.slots = vec![EMPTY; self.slots.len() * 2];
            for group in 0..self.keys.len() {
                let hash = hash(&self.keys[group]);
                let slot = self.slot(hash, |_| false);
                self.slots[slot] = tag(hash) | group as u32;
            }
        }
        let slot = self.slot(own_hash, |group| self.keys.get(group) == Some(key));
        if self.slots[slot] == EMPTY {
            self.slots[slot] = tag(own_hash) | self.keys.len() as u32;
            self.keys.push(*key);
        }
        self.group_in(slot, own_hash)
    }
}

/// Returns the bits of a hash that a slot keeps.
#[inline]
#[expect(clippy::cast_possible_truncation, reason = "it is a part of the hash")]
fn tag(hash: u64) -> u32 {
    (hash >> 8) as u32 >> GROUP_BITS << GROUP_BITS
}

impl<const WORDS: usize> GroupNumbers for Table<WORDS> {
    fn number(&mut self, columns: &[ArrayRef]) -> Option<Numbered> {
        let keys = pack::<WORDS>(columns)?;
        // The highest number could look like an empty slot.
        if self.keys.len() + keys.len() >= (1 << GROUP_BITS) - 1 {
            return None;
        }
        let hashes: Vec<u64> = keys.iter().map(|key| hash(key)).collect();

        // No branch of these two loops depends on the memory that they wait for. So the processor
        // loads the slots and keys of many rows at once.
        let mut groups: Vec<usize> = hashes
            .iter()
            .map(|hash| self.group_in(self.first_slot(*hash), *hash))
            .collect();
        let mut missed_rows = vec![0; keys.len()];
        let mut misses = 0;
        let (none, last) = ([[0; WORDS]], self.keys.len().saturating_sub(1));
        let known = if self.keys.is_empty() {
            &none[..]
        } else {
            &self.keys
        };
        for (row, (key, group)) in (0_u32..).zip(keys.iter().zip(&groups)) {
            let words = known[last.min(*group)].iter().zip(key);
            let difference = words.fold(0, |all, (known, own)| all | known ^ own);
            missed_rows[misses] = row;
            misses += usize::from((difference != 0) | (*group >= self.keys.len()));
        }

        let mut first_rows = Vec::new();
        for &row in &missed_rows[..misses] {
            let known = self.keys.len();
            groups[row as usize] = self.find_or_add(&keys[row as usize], hashes[row as usize]);
            if self.keys.len() > known {
                first_rows.push(row);
            }
        }
        Some(Numbered { groups, first_rows })
    }

    fn bytes(&self) -> usize {
        size_of_val(&self.slots[..]) + self.keys.capacity() * size_of::<[u64; WORDS]>()
    }
}

/// Returns the key of each row. A text takes two words, and any other column one.
fn pack<const WORDS: usize>(columns: &[ArrayRef]) -> Option<Vec<[u64; WORDS]>> {
    let mut keys = vec![[0; WORDS]; columns.first()?.len()];
    let mut word = 0;
    for column in columns {
        let data = column.to_data();
        let width = width(column.data_type())?;
        let values = &data.buffers()[0][data.offset() * width..];
        match width {
            1 => copy::<1, WORDS>(values, &mut keys, word),
            2 => copy::<2, WORDS>(values, &mut keys, word),
            4 => copy::<4, WORDS>(values, &mut keys, word),
            8 => copy::<8, WORDS>(values, &mut keys, word),
            _ => copy::<16, WORDS>(values, &mut keys, word),
        }
        if let Some(texts) = column.as_string_view_opt() {
            // With few bits, the search of queries meets texts of the same hash.
            let kept_bits = threshold(u64::MAX, 1);
            for row in long_texts(texts) {
                keys[row][word + 1] = xxh3_64(texts.value(row).as_bytes()) & kept_bits;
            }
        }
        if width == size_of::<u64>() && keys.iter().any(|key| key[word] == NULL_WORD) {
            return None;
        }

        let end = word + width.div_ceil(size_of::<u64>());
        if let Some(nulls) = column.nulls() {
            for row in (!nulls.inner()).set_indices() {
                keys[row][word..end].fill(NULL_WORD);
            }
        }
        word = end;
    }
    Some(keys)
}

/// Returns the rows whose views do not have their whole text. Some may be null.
pub(super) fn long_texts(texts: &StringViewArray) -> impl Iterator<Item = usize> {
    let rows = if texts.data_buffers().is_empty() {
        0
    } else {
        texts.len()
    };
    let lengths = texts.lengths().take(rows).enumerate();
    lengths
        .filter(|(_, bytes)| *bytes > INLINE_BYTES)
        .map(|(row, _)| row)
}

/// Copies values of `WIDTH` bytes into the keys, from a word on.
fn copy<const WIDTH: usize, const WORDS: usize>(
    values: &[u8],
    keys: &mut [[u64; WORDS]],
    first_word: usize,
) {
    for (key, value) in keys.iter_mut().zip(values.as_chunks::<WIDTH>().0) {
        let mut padded = [[0; 8]; 2];
        padded.as_flattened_mut()[..WIDTH].copy_from_slice(value);
        key[first_word] = u64::from_le_bytes(padded[0]);
        if WIDTH > size_of::<u64>() {
            key[first_word + 1] = u64::from_le_bytes(padded[1]);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use datafusion::arrow::array::Int64Array;

    use super::*;

    #[test]
    fn null_is_a_group_of_its_own_and_keys_that_do_not_fit_are_refused() {
        let mut table = for_types(&[DataType::Int64, DataType::Utf8View]).unwrap();
        let mut groups = |rows: &[(Option<i64>, Option<&str>)]| {
            let numbers: Int64Array = rows.iter().map(|row| row.0).collect();
            let texts: StringViewArray = rows.iter().map(|row| row.1).collect();
            let numbered = table.number(&[Arc::new(numbers), Arc::new(texts)])?;
            Some((numbered.groups, numbered.first_rows))
        };

        let (zero, empty) = (Some(0), Some(""));
        assert_eq!(
            groups(&[(zero, empty), (None, empty), (zero, empty), (zero, None)]),
            Some((vec![0, 1, 0, 2], vec![0, 1, 3]))
        );
        assert_eq!(groups(&[(Some(NULL_WORD.cast_signed()), empty)]), None);
        assert_eq!(
            groups(&[(zero, None), (zero, Some("twelve bytes"))]),
            Some((vec![2, 3], vec![1]))
        );
        let long = ["13 characters", "13 characterS", "13 characters"];
        assert_eq!(
            groups(&long.map(|text| (zero, Some(text)))),
            Some((vec![4, 5, 4], vec![0, 1]))
        );
    }
}
