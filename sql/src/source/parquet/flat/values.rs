//! The values of a dictionary or of a plain page. They stay as stored until a row needs them.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use datafusion::arrow::array::{
    ArrayRef, BooleanArray, PrimitiveArray, StringViewBuilder, UInt32Array, new_null_array,
};
use datafusion::arrow::buffer::NullBuffer;
use datafusion::arrow::compute::take;
use datafusion::arrow::datatypes::{
    ArrowPrimitiveType, DataType, Date32Type, Decimal128Type, Float32Type, Float64Type, Int8Type,
    Int16Type, Int32Type, Int64Type, TimeUnit, TimestampMicrosecondType, TimestampMillisecondType,
    TimestampNanosecondType, UInt8Type, UInt16Type, UInt32Type, UInt64Type,
};
use parquet::basic::Type as PhysicalType;
use parquet::errors::Result;
use parquet::schema::types::ColumnDescriptor;

use super::damaged;
use super::number::Number;
use crate::bits::pack;

/// The code of a row without a value.
pub(super) const NULL: u32 = u32::MAX;
/// A text follows its length, which has so many bytes.
const LENGTH_BYTES: usize = 4;
/// A dictionary of texts is decoded whole once a batch has a row for each so many of them.
const TEXTS_PER_ROW_MAX: usize = 16;
/// Neighbouring texts are checked for UTF-8 together, up to this size.
const CHECKED_BYTES: usize = 16 << 10;

/// Makes an array of the values with these codes.
type Gather = fn(&Values, &[u32], Option<NullBuffer>) -> Result<ArrayRef>;

/// How a column's values are stored, and what they become.
#[derive(Debug, Clone)]
pub(super) struct Kind {
    pub(super) data_type: DataType,
    /// The size of a value. Texts have none.
    bits: Option<usize>,
    gather: Gather,
}

impl Kind {
    /// Returns `None` unless this module decodes such a column.
    pub(super) fn new(column: &ColumnDescriptor, data_type: &DataType) -> Option<Self> {
        use DataType::{Decimal128, Timestamp};
        use PhysicalType::{
            BOOLEAN, BYTE_ARRAY, DOUBLE, FIXED_LEN_BYTE_ARRAY, FLOAT, INT32, INT64,
        };
        use TimeUnit::{Microsecond, Millisecond, Nanosecond};
        let gather: Gather = match (column.physical_type(), data_type) {
            (INT32, DataType::Int8) => Values::numbers::<Int8Type, 4>,
            (INT32, DataType::Int16) => Values::numbers::<Int16Type, 4>,
            (INT32, DataType::Int32) => Values::numbers::<Int32Type, 4>,
            (INT32, DataType::UInt8) => Values::numbers::<UInt8Type, 4>,
            (INT32, DataType::UInt16) => Values::numbers::<UInt16Type, 4>,
            (INT32, DataType::UInt32) => Values::numbers::<UInt32Type, 4>,
            (INT32, DataType::Date32) => Values::numbers::<Date32Type, 4>,
            (INT32, Decimal128(..)) => Values::numbers::<Decimal128Type, 4>,
            (INT64, DataType::Int64) => Values::numbers::<Int64Type, 8>,
            (INT64, DataType::UInt64) => Values::numbers::<UInt64Type, 8>,
            (INT64, Decimal128(..)) => Values::numbers::<Decimal128Type, 8>,
            (INT64, Timestamp(Millisecond, _)) => Values::numbers::<TimestampMillisecondType, 8>,
            (INT64, Timestamp(Microsecond, _)) => Values::numbers::<TimestampMicrosecondType, 8>,
            (INT64, Timestamp(Nanosecond, _)) => Values::numbers::<TimestampNanosecondType, 8>,
            (FLOAT, DataType::Float32) => Values::numbers::<Float32Type, 4>,
            (DOUBLE, DataType::Float64) => Values::numbers::<Float64Type, 8>,
            (FIXED_LEN_BYTE_ARRAY, Decimal128(..)) => Values::long_decimals,
            (BOOLEAN, DataType::Boolean) => Values::booleans,
            (BYTE_ARRAY, DataType::Utf8View) => Values::texts,
            _ => return None,
        };
        let bits = match column.physical_type() {
            BOOLEAN => Some(1),
            INT32 | FLOAT => Some(32),
            INT64 | DOUBLE => Some(64),
            FIXED_LEN_BYTE_ARRAY => match usize::try_from(column.type_length()) {
                Ok(bytes @ 1..=16) => Some(bytes * 8),
                Ok(_) | Err(_) => return None,
            },
            BYTE_ARRAY | PhysicalType::INT96 => None,
        };
        let data_type = data_type.clone();
        Some(Self {
            data_type,
            bits,
            gather,
        })
    }

    pub(super) fn is_boolean(&self) -> bool {
        self.data_type == DataType::Boolean
    }
}

#[derive(Debug)]
pub(super) struct Values {
    kind: Kind,
    bytes: Bytes,
    pub(super) count: usize,
    /// Of texts: 0, and where each ends.
    ends: Vec<u32>,
    pub(super) is_dictionary: bool,
    /// All texts of a dictionary.
    decoded: OnceLock<ArrayRef>,
}

impl Values {
    /// Takes at most `count_max` values. A page with nulls has fewer values than rows.
    pub(super) fn new(kind: &Kind, bytes: Bytes, count_max: usize, is_dictionary: bool) -> Self {
        let (count, ends) = match kind.bits {
            Some(bits) => (count_max.min(bytes.len() * 8 / bits), Vec::new()),
            None => {
                let ends = text_ends(&bytes, count_max);
                (ends.len() - 1, ends)
            }
        };
        Self {
            kind: kind.clone(),
            bytes,
            count,
            ends,
            is_dictionary,
            decoded: OnceLock::new(),
        }
    }

    /// Returns the values with these codes. Each is below the count, or [`NULL`] if `has_nulls`.
    pub(super) fn gather(&self, codes: &[u32], has_nulls: bool) -> Result<ArrayRef> {
        if self.count == 0 {
            return Ok(new_null_array(&self.kind.data_type, codes.len()));
        }
        let nulls = has_nulls.then(|| NullBuffer::new(pack(codes, |code| code != NULL)));
        (self.kind.gather)(self, codes, nulls.filter(|nulls| nulls.null_count() > 0))
    }

    /// Returns all values, and then a null.
    pub(super) fn with_null(&self) -> Result<ArrayRef> {
        let codes: Vec<u32> = (0..).take(self.count).chain([NULL]).collect();
        self.gather(&codes, true)
    }

    /// Decodes numbers that are stored in `BYTES` each. A null gets the last one, so that the loop
    /// has no branch.
    fn numbers<T: ArrowPrimitiveType<Native: Number>, const BYTES: usize>(
        &self,
        codes: &[u32],
        nulls: Option<NullBuffer>,
    ) -> Result<ArrayRef> {
        let stored = &self.bytes.as_chunks::<BYTES>().0[..self.count];
        let last = stored.len().checked_sub(1).expect("`gather` has checked");
        let number = |code: &u32| {
            let mut word = [0; 8];
            word[8 - BYTES..].copy_from_slice(&stored[last.min(*code as usize)]);
            Number::from_word(i64::from_le_bytes(word) >> (64 - 8 * BYTES))
        };
        Ok(self.array::<T>(codes.iter().map(number).collect(), nulls))
    }

    fn array<T: ArrowPrimitiveType>(
        &self,
        numbers: Vec<T::Native>,
        nulls: Option<NullBuffer>,
    ) -> ArrayRef {
        let array = PrimitiveArray::<T>::new(numbers.into(), nulls);
        Arc::new(array.with_data_type(self.kind.data_type.clone()))
    }

    /// Decodes decimals that are stored with their highest byte first.
    fn long_decimals(&self, codes: &[u32], nulls: Option<NullBuffer>) -> Result<ArrayRef> {
        let bits = self.kind.bits.unwrap_or(128);
        let number = |code: &u32| {
            let rest = &self.bytes[(self.count - 1).min(*code as usize) * (bits / 8)..];
            let bytes = rest
                .first_chunk()
                .copied()
                .unwrap_or_else(|| std::array::from_fn(|at| rest.get(at).copied().unwrap_or(0)));
            i128::from_be_bytes(bytes) >> (128 - bits)
        };
        Ok(self.array::<Decimal128Type>(codes.iter().map(number).collect(), nulls))
    }

    fn booleans(&self, codes: &[u32], nulls: Option<NullBuffer>) -> Result<ArrayRef> {
        let values = pack(codes, |code| {
            let at = (self.count - 1).min(code as usize);
            self.bytes[at / 8] >> (at % 8) & 1 == 1
        });
        Ok(Arc::new(BooleanArray::new(values, nulls)))
    }

    fn texts(&self, codes: &[u32], nulls: Option<NullBuffer>) -> Result<ArrayRef> {
        let is_dense = codes.len() * TEXTS_PER_ROW_MAX >= self.count;
        if self.is_dictionary && is_dense && self.decoded.get().is_none() {
            let all = self.copy_texts(&Vec::from_iter((0..).take(self.count)))?;
            self.decoded.get_or_init(|| all);
        }
        let Some(all) = self.decoded.get() else {
            return self.copy_texts(codes);
        };
        let known = codes
            .iter()
            .map(|code| if *code == NULL { 0 } else { *code });
        Ok(take(all, &UInt32Array::new(known.collect(), nulls), None)?)
    }

    fn copy_texts(&self, codes: &[u32]) -> Result<ArrayRef> {
        let range = |code: u32| {
            let ends = self.ends.get(code as usize..)?.first_chunk::<2>()?;
            Some(ends[0] as usize + LENGTH_BYTES..ends[1] as usize)
        };
        let bytes: usize = codes
            .iter()
            .filter_map(|code| Some(range(*code)?.len()))
            .sum();
        let mut texts = StringViewBuilder::with_capacity(codes.len())
            .with_fixed_block_size(u32::try_from(bytes).unwrap_or(u32::MAX).clamp(1, 1 << 30));
        let (mut checked, mut checked_from) = ("", 0);
        for (at, code) in codes.iter().enumerate() {
            let Some(own) = range(*code) else {
                texts.append_null();
                continue;
            };
            if own.start < checked_from || own.end > checked_from + checked.len() {
                let has_neighbour = codes.get(at + 1) == Some(&(code + 1));
                let ahead = if has_neighbour { CHECKED_BYTES } else { 0 };
                let end = self.bytes.len().min(own.end + ahead);
                (checked, checked_from) = (valid_start(&self.bytes[own.start..end]), own.start);
            }
            let text = checked.get(own.start - checked_from..own.end - checked_from);
            texts.try_append_value(text.ok_or_else(|| damaged("a text is not UTF-8"))?)?;
        }
        Ok(Arc::new(texts.finish()))
    }
}

/// Returns the longest start that is UTF-8. The lengths between texts of under 128 bytes are, too.
fn valid_start(bytes: &[u8]) -> &str {
    simdutf8::compat::from_utf8(bytes).unwrap_or_else(|error| {
        simdutf8::basic::from_utf8(&bytes[..error.valid_up_to()]).unwrap_or_default()
    })
}

fn text_ends(bytes: &[u8], count_max: usize) -> Vec<u32> {
    let mut ends = Vec::with_capacity(1 + count_max.min(bytes.len() / LENGTH_BYTES));
    let mut end = 0;
    while let Ok(known) = u32::try_from(end)
        && let Some(rest) = bytes.get(end..)
    {
        ends.push(known);
        match rest.first_chunk::<LENGTH_BYTES>() {
            Some(length) if ends.len() <= count_max => {
                end += LENGTH_BYTES + u32::from_le_bytes(*length) as usize;
            }
            Some(_) | None => break,
        }
    }
    ends
}
