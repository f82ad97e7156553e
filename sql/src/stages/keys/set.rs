//! A set of join keys that may claim a few keys too many, and never lacks one.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, Int64Array, RecordBatch, UInt64Array};
use datafusion::arrow::buffer::BooleanBuffer;
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{
    DataType, Date32Type, Decimal128Type, Field, Int32Type, Int64Type, Schema, SchemaRef,
    UInt64Type,
};
use datafusion::common::Result;
use datafusion::execution::SendableRecordBatchStream;
use futures_util::TryStreamExt;
use xxhash_rust::xxh3::xxh3_64;

use crate::bits::pack;

/// A bitmap is used if it has at most this many bits, in all or for each key.
const BITMAP_BITS: u64 = 1 << 22;
const BITMAP_BITS_PER_KEY: u64 = 128;
/// With this, a Bloom filter passes about one of a hundred other keys.
const BLOOM_KEYS_PER_WORD: usize = 4;
/// A small Bloom filter is fast at any load, so it may as well be precise.
const BLOOM_WORDS_MIN: usize = 1 << 10;
/// Words with four random bits. Rotating one of them is faster than placing four bits.
static BLOOM_MASKS: [u64; 256] = {
    let (mut masks, mut random, mut bit) = ([0; 256], 1_u64, 0);
    while bit < 4 * masks.len() {
        random = random.wrapping_mul(GOLDEN_RATIO).wrapping_add(1);
        masks[bit / 4] |= 1 << (random >> 58);
        bit += 1;
    }
    masks
};
/// Its multiples spread evenly over all numbers.
pub(in crate::stages) const GOLDEN_RATIO: u64 = 0x9E37_79B9_7F4A_7C15;

/// Returns true if [`keys_of`] keeps the order of this type's values.
pub(super) fn is_ordered(data_type: &DataType) -> bool {
    data_type.is_integer() && *data_type != DataType::UInt64
        || matches!(data_type, DataType::Date32 | DataType::Timestamp(..))
}

/// Returns true if [`keys_of`] takes this type. Floats are left out, because 0 equals -0.
pub(super) fn is_key(data_type: &DataType) -> bool {
    is_ordered(data_type)
        || data_type.is_string()
        || matches!(data_type, DataType::UInt64 | DataType::Decimal128(..))
}

/// Returns a number for each value. Integers of any width get equal numbers if they are equal, and
/// so do texts of any layout.
#[expect(clippy::cast_possible_truncation, reason = "keys may collide")]
fn keys_of(column: &ArrayRef) -> Result<Int64Array> {
    let hash = |text: Option<&str>| Some(xxh3_64(text?.as_bytes()).cast_signed());
    Ok(match column.data_type() {
        DataType::Int64 => column.as_primitive::<Int64Type>().clone(),
        DataType::Int32 => column.as_primitive::<Int32Type>().unary(i64::from),
        DataType::Utf8 => column.as_string::<i32>().iter().map(hash).collect(),
        DataType::LargeUtf8 => column.as_string::<i64>().iter().map(hash).collect(),
        DataType::Utf8View => column.as_string_view().iter().map(hash).collect(),
        DataType::UInt64 => column.as_primitive::<UInt64Type>().unary(u64::cast_signed),
        DataType::Decimal128(..) => column
            .as_primitive::<Decimal128Type>()
            .unary(|units| units as i64),
        _ => cast(column, &DataType::Int64)?.as_primitive().clone(),
    })
}

/// Appends the keys of all values of a column but its nulls.
pub(super) fn append_keys(column: &ArrayRef, keys: &mut Vec<i64>) -> Result<()> {
    let found = keys_of(column)?;
    if found.null_count() == 0 {
        keys.extend_from_slice(found.values());
    } else {
        keys.extend(found.iter().flatten());
    }
    Ok(())
}

#[derive(derive_more::Debug)]
pub(in crate::stages) struct KeySet {
    /// The least and the greatest key, unless there is none.
    bounds: Option<(i64, i64)>,
    kind: Kind,
    #[debug(skip)]
    words: Vec<u64>,
}

#[derive(Debug, Clone, Copy)]
enum Kind {
    /// A bit for each number from `min` on. The last word stands for all others, and is 0.
    Bitmap { min: i64 },
    /// Each key sets four bits of one word.
    Bloom,
}

/// Returns the word of a key in a bitmap, and its bit there.
#[inline]
fn in_bitmap(key: i64, min: i64, last_word: usize) -> (usize, u64) {
    let bit = key.wrapping_sub(min).cast_unsigned();
    let word = usize::try_from(bit / 64).unwrap_or(usize::MAX);
    (word.min(last_word), 1 << (bit % 64))
}

/// Returns the word of a key in a Bloom filter, and its bits there.
#[expect(clippy::cast_possible_truncation, reason = "they are parts of a hash")]
#[inline]
fn in_bloom(key: i64, words: usize) -> (usize, u64) {
    let product = u128::from(key.cast_unsigned()) * u128::from(GOLDEN_RATIO);
    let hash = product as u64 ^ (product >> 64) as u64;
    let bits = BLOOM_MASKS[usize::from(hash as u8)].rotate_left((hash >> 8) as u32);
    ((((hash >> 32) * words as u64) >> 32) as usize, bits)
}

impl KeySet {
    pub(in crate::stages) fn new(keys: &[i64], bitmap_bytes_max: usize) -> Self {
        Self::from_keys(keys.iter().copied(), bitmap_bytes_max, usize::MAX)
            .expect("no set is larger than all memory")
    }

    /// Returns `None` if the set would exceed `bytes_max`. A bitmap is faster and exact, so up to
    /// `bitmap_bytes_max` it may be larger than a Bloom filter.
    pub(super) fn from_keys(
        keys: impl Iterator<Item = i64> + Clone,
        bitmap_bytes_max: usize,
        bytes_max: usize,
    ) -> Option<Self> {
        let none = (0_usize, i64::MAX, i64::MIN);
        let (count, min, max) = keys.clone().fold(none, |(count, min, max), key| {
            (count + 1, min.min(key), max.max(key))
        });
        let bounds = (count > 0).then_some((min, max));
        let span = bounds.map_or(0, |(min, max)| max.abs_diff(min));

        let bitmap_words = usize::try_from(span / 64 + 2).unwrap_or(usize::MAX);
        let bloom_words = count.div_ceil(BLOOM_KEYS_PER_WORD).max(BLOOM_WORDS_MIN);
        let is_dense = span < BITMAP_BITS.max(count as u64 * BITMAP_BITS_PER_KEY);
        let (kind, length) =
            if is_dense && bitmap_words <= bloom_words.max(bitmap_bytes_max / size_of::<u64>()) {
                (Kind::Bitmap { min }, bitmap_words)
            } else {
                (Kind::Bloom, bloom_words)
            };
        if length > BLOOM_WORDS_MIN.max(bytes_max / size_of::<u64>()) {
            return None;
        }

        let mut words = vec![0; length];
        keys.for_each(|key| {
            let (word, bits) = match kind {
                Kind::Bitmap { min } => in_bitmap(key, min, length - 1),
                Kind::Bloom => in_bloom(key, length),
            };
            words[word] |= bits;
        });
        Some(Self {
            bounds,
            kind,
            words,
        })
    }

    /// Returns the column of a stored set.
    pub(super) fn schema() -> SchemaRef {
        Arc::new(Schema::new(vec![Field::new(
            "word",
            DataType::UInt64,
            false,
        )]))
    }

    /// Returns the words of a set, and then its kind and its bounds. Without a set there is one
    /// word, because a task without rows writes no part.
    pub(super) fn encode(set: Option<&Self>) -> Result<RecordBatch> {
        let words = set.map_or(vec![0], |set| {
            let (min, max) = set.bounds.unwrap_or((1, 0));
            let is_bitmap = matches!(set.kind, Kind::Bitmap { .. });
            let end = [is_bitmap.into(), min.cast_unsigned(), max.cast_unsigned()];
            [set.words.as_slice(), &end].concat()
        });
        Ok(RecordBatch::try_new(
            Self::schema(),
            vec![Arc::new(UInt64Array::from(words))],
        )?)
    }

    pub(super) async fn decode(mut batches: SendableRecordBatchStream) -> Result<Option<Self>> {
        let mut words = Vec::new();
        while let Some(batch) = batches.try_next().await? {
            words.extend_from_slice(batch.column(0).as_primitive::<UInt64Type>().values());
        }
        let Some(&[is_bitmap, min, max]) = words.last_chunk() else {
            return Ok(None);
        };
        words.truncate(words.len() - 3);
        let bounds = Some((min.cast_signed(), max.cast_signed())).filter(|(min, max)| min <= max);
        let kind = if is_bitmap == 1 {
            Kind::Bitmap {
                min: min.cast_signed(),
            }
        } else {
            Kind::Bloom
        };
        Ok(Some(Self {
            bounds,
            kind,
            words,
        }))
    }

    pub(super) fn bounds(&self) -> Option<(i64, i64)> {
        self.bounds
    }

    /// Returns for each key whether the set may have it.
    pub(in crate::stages) fn test(&self, keys: &[i64]) -> BooleanBuffer {
        self.test_numbers(keys)
    }

    /// Does the same for the values of a column. No set has a null.
    pub(super) fn test_column(&self, column: &ArrayRef) -> Result<BooleanBuffer> {
        let known = match column.data_type() {
            DataType::Int32 => {
                self.test_numbers::<i32>(column.as_primitive::<Int32Type>().values())
            }
            DataType::Date32 => {
                self.test_numbers::<i32>(column.as_primitive::<Date32Type>().values())
            }
            _ => self.test(keys_of(column)?.values()),
        };
        Ok(match column.nulls() {
            Some(nulls) => &known & nulls.inner(),
            None => known,
        })
    }

    fn test_numbers<T: Copy + Into<i64>>(&self, keys: &[T]) -> BooleanBuffer {
        let words = self.words.as_slice();
        // With this check, the compiler knows that a bitmap has the word of any key.
        let Some(last_word) = words.len().checked_sub(1) else {
            return BooleanBuffer::new_set(keys.len());
        };
        match self.kind {
            Kind::Bitmap { min } => pack(keys, move |key| {
                let (word, bit) = in_bitmap(key.into(), min, last_word);
                words[word] & bit != 0
            }),
            Kind::Bloom => pack(keys, move |key| {
                let (word, bits) = in_bloom(key.into(), words.len());
                words[word] & bits == bits
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn set_has_all_its_keys_and_few_others() {
        let spread = |step: i64| (-5_000..5_000).map(move |number| number * step);
        let others: Vec<i64> = spread(3_000_000).map(|key| key + 1).collect();
        for keys in [
            vec![],
            vec![i64::MAX],
            vec![i64::MIN, i64::MAX],
            spread(3).collect(),
            spread(3_000_000).collect(),
            spread(1 << 40).collect(),
        ] {
            let set = KeySet::new(&keys, 1 << 20);
            assert_eq!(set.test(&keys).count_set_bits(), keys.len(), "{set:?}");
            assert!(set.test(&others).count_set_bits() < 200, "{set:?}");
        }
    }
}
