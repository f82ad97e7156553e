//! A set of join keys that may claim a few keys too many, and never lacks one.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, Int64Array, RecordBatch, UInt64Array};
use datafusion::arrow::buffer::BooleanBuffer;
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{
    DataType, Decimal128Type, Field, Schema, SchemaRef, UInt64Type,
};
use datafusion::common::Result;
use datafusion::execution::SendableRecordBatchStream;
use futures_util::TryStreamExt;
use xxhash_rust::xxh3::xxh3_64;

/// A bitmap is used if it has at most this many bits, in all or for each key.
const BITMAP_BITS: u64 = 1 << 22;
const BITMAP_BITS_PER_KEY: u64 = 128;
/// With this, a Bloom filter passes about one of a hundred other keys.
const BLOOM_KEYS_PER_WORD: usize = 4;
pub(super) const BLOOM_BYTES_PER_KEY: usize = size_of::<u64>() / BLOOM_KEYS_PER_WORD;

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
pub(super) fn keys_of(column: &ArrayRef) -> Result<Int64Array> {
    let hash = |text: Option<&str>| Some(xxh3_64(text?.as_bytes()).cast_signed());
    Ok(match column.data_type() {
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
    /// A bit for each number from `min` on. The bit `beyond` stands for all others, and is 0.
    Bitmap { min: i64, beyond: u64 },
    /// Each key sets four bits of one word.
    Bloom { words: u64 },
}

impl Kind {
    fn bitmap((min, max): (i64, i64)) -> Self {
        let beyond = max.abs_diff(min) + 1;
        Self::Bitmap { min, beyond }
    }

    /// Returns the word of a key, and its bits there.
    #[expect(clippy::cast_possible_truncation, reason = "the words are in memory")]
    #[inline]
    fn locate(self, key: i64) -> (usize, u64) {
        match self {
            Self::Bitmap { min, beyond } => {
                let bit = key.wrapping_sub(min).cast_unsigned().min(beyond);
                ((bit / 64) as usize, 1 << (bit % 64))
            }
            Self::Bloom { words } => {
                let product = u128::from(key.cast_unsigned()) * 0x9E37_79B9_7F4A_7C15;
                let hash = product as u64 ^ (product >> 64) as u64;
                let bits = [0, 6, 12, 18].map(|shift| 1 << ((hash >> shift) % 64));
                let word = ((hash >> 32) * words) >> 32;
                (word as usize, bits[0] | bits[1] | bits[2] | bits[3])
            }
        }
    }
}

impl KeySet {
    pub(in crate::stages) fn new(keys: &[i64], bitmap_bytes_max: usize) -> Self {
        let bounds = keys.iter().copied().min().zip(keys.iter().copied().max());
        let (min, max) = bounds.unwrap_or_default();
        let span = max.abs_diff(min);
        let is_dense = span < BITMAP_BITS.max(keys.len() as u64 * BITMAP_BITS_PER_KEY);
        let (kind, words) = if is_dense && span / 8 < bitmap_bytes_max as u64 {
            let kind = Kind::bitmap((min, max));
            (kind, kind.locate(max.wrapping_add(1)).0 + 1)
        } else {
            // A small filter is fast at any load, so it may as well be precise.
            let words = keys.len().div_ceil(BLOOM_KEYS_PER_WORD).max(1 << 10);
            let kind = Kind::Bloom {
                words: words as u64,
            };
            (kind, words)
        };

        let mut words = vec![0; words];
        for key in keys {
            let (word, bits) = kind.locate(*key);
            words[word] |= bits;
        }
        Self {
            bounds,
            kind,
            words,
        }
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
            Kind::bitmap(bounds.unwrap_or_default())
        } else {
            Kind::Bloom {
                words: words.len() as u64,
            }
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
        BooleanBuffer::collect_bool(keys.len(), |row| {
            let (word, bits) = self.kind.locate(keys[row]);
            self.words[word] & bits == bits
        })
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
