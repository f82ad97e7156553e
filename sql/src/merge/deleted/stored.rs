//! The hash of a deleted key, and the record of its version. Tables store both, so both must stay.
//!
//! Both are made of the texts of the values, in which a wider type changes nothing: the `int` 7,
//! the `decimal` 7.00 and the text `7` are one key. So are a date and its midnight.

use datafusion::arrow::array::{Array, ArrayRef, AsArray, LargeBinaryArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{DataFusionError, Result, exec_datafusion_err};
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use vivat_shared::binary;
use xxhash_rust::xxh3::xxh3_64;

use crate::merge::newest::NewestColumn;
use crate::types::texts::texts;

fn plain_values(column: &ArrayRef) -> Result<LargeBinaryArray> {
    if column.data_type().is_binary() {
        return Ok(cast(column, &DataType::LargeBinary)?.as_binary().clone());
    }
    let texts = texts(column.as_ref(), true)?;
    if matches!(column.data_type(), DataType::Timestamp(..)) {
        return Ok(texts.iter().map(|text| text.map(plain_time)).collect());
    }
    Ok(texts.into())
}

fn plain_time(text: &str) -> &str {
    let text = text.strip_suffix("+00:00").unwrap_or(text);
    text.strip_suffix("T00:00:00").unwrap_or(text)
}

/// Passes the bytes of each key to `hash`. `positions` has the order of the key's columns.
pub(super) fn map_keys<T>(
    key: &[ArrayRef],
    positions: &[usize],
    hash: impl Fn(&[u8]) -> T,
) -> Result<Vec<T>> {
    let columns = positions
        .iter()
        .map(|position| plain_values(&key[*position]))
        .collect::<Result<Vec<_>>>()?;
    let mut hashes = Vec::new();
    let mut bytes = Vec::new();
    for row in 0..key.first().map_or(0, Array::len) {
        bytes.clear();
        for column in &columns {
            let value = column.value(row);
            bytes.extend_from_slice(&(value.len() as u64).to_le_bytes());
            bytes.extend_from_slice(value);
        }
        hashes.push(hash(&bytes));
    }
    Ok(hashes)
}

/// Returns the first 16 bits of a key's [`hash`].
pub(super) fn prefix(key: &[u8]) -> u16 {
    (xxh3_64(key) >> 48) as u16
}

/// Returns the hash by which a table knows a deleted key. The other 112 bits are those of SHA-256,
/// because a short key could be computed from a fast hash.
pub(super) fn hash(key: &[u8]) -> u128 {
    let mut bytes = [0; size_of::<u128>()];
    bytes[..2].copy_from_slice(&prefix(key).to_be_bytes());
    bytes[2..].copy_from_slice(&digest(&SHA256, key).as_ref()[..14]);
    u128::from_be_bytes(bytes)
}

/// What a table knows of a deleted key.
#[derive(Serialize, Deserialize)]
pub(super) struct Record<'r> {
    /// That of the list to which it was added.
    pub(super) generation: u64,
    /// The delete's values of `--newest-by`.
    #[serde(borrow)]
    version: Vec<Value<'r>>,
}

#[derive(Serialize, Deserialize)]
struct Value<'r> {
    column: &'r str,
    kind: Kind,
    bytes: &'r [u8],
}

/// The types between which a value keeps its meaning. Seconds that become a timestamp do not.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum Kind {
    Text,
    Number,
    Time,
    Other,
}

impl Kind {
    fn from_type(data_type: &DataType) -> Self {
        if data_type.is_string() {
            Self::Text
        } else if data_type.is_numeric() {
            Self::Number
        } else if data_type.is_temporal() {
            Self::Time
        } else {
            Self::Other
        }
    }

    fn converts_to(self, other: Self) -> bool {
        self == other || self == Self::Text || other == Self::Text
    }
}

impl<'r> Record<'r> {
    pub(super) fn decode(bytes: &'r [u8]) -> Result<Self> {
        binary::decode(bytes)
            .map_err(|error| exec_datafusion_err!("a deleted key cannot be read: {error}"))
    }

    fn value(&self, column: &str) -> Option<&Value<'r>> {
        let mut values = self.version.iter();
        values.find(|value| value.column.eq_ignore_ascii_case(column))
    }

    /// Returns its version, for a message.
    pub(super) fn describe(&self) -> String {
        let values: Vec<String> = self
            .version
            .iter()
            .map(|value| {
                format!(
                    "{} = {}",
                    value.column,
                    String::from_utf8_lossy(value.bytes)
                )
            })
            .collect();
        values.join(", ")
    }
}

/// Makes the records of some deletes.
pub(super) struct RecordEncoder<'c> {
    columns: &'c [NewestColumn],
    values: Vec<LargeBinaryArray>,
    generation: u64,
}

impl<'c> RecordEncoder<'c> {
    pub(super) fn new(
        columns: &'c [NewestColumn],
        versions: &[ArrayRef],
        generation: u64,
    ) -> Result<Self> {
        Ok(Self {
            columns,
            values: versions.iter().map(plain_values).collect::<Result<_>>()?,
            generation,
        })
    }

    pub(super) fn encode(&self, row: usize) -> Result<Vec<u8>> {
        let version = self.columns.iter().zip(&self.values);
        let record = Record {
            generation: self.generation,
            version: version
                .filter(|(_, values)| values.is_valid(row))
                .map(|(column, values)| Value {
                    column: column.field.name(),
                    kind: Kind::from_type(column.field.data_type()),
                    bytes: values.value(row),
                })
                .collect(),
        };
        postcard::to_vec(&record).map_err(|error| DataFusionError::External(error.into()))
    }
}

/// The versions of some records, with the types that their columns have now.
pub(super) struct StoredVersions {
    /// As in a row of the table, a column that a record lacks is null, and so the oldest.
    pub(super) columns: Vec<ArrayRef>,
    /// For each record, false if one of its values does not fit the present type.
    pub(super) fits: Vec<bool>,
}

impl StoredVersions {
    pub(super) fn new(records: &[Record<'_>], newest: &[NewestColumn]) -> Result<Self> {
        let mut fits = vec![true; records.len()];
        let mut columns = Vec::new();
        for column in newest {
            let data_type = column.field.data_type();
            let values: Vec<Option<&Value<'_>>> = records
                .iter()
                .map(|record| record.value(column.field.name()))
                .collect();
            let plain: LargeBinaryArray = values
                .iter()
                .map(|value| value.map(|value| value.bytes))
                .collect();
            // These casts give null for a value that does not fit.
            let typed = if data_type.is_binary() {
                cast(&plain, data_type)?
            } else {
                cast(&cast(&plain, &DataType::LargeUtf8)?, data_type)?
            };
            for (row, value) in values.iter().enumerate() {
                fits[row] &= value.is_none_or(|value| {
                    typed.is_valid(row) && value.kind.converts_to(Kind::from_type(data_type))
                });
            }
            columns.push(typed);
        }
        Ok(Self { columns, fits })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use datafusion::arrow::array::StringArray;
    use datafusion::arrow::datatypes::{Field, TimeUnit};

    use super::*;

    fn typed(text: &str, data_type: &DataType) -> ArrayRef {
        cast(&StringArray::from(vec![text]), data_type).unwrap()
    }

    fn column(data_type: &DataType) -> [NewestColumn; 1] {
        [NewestColumn {
            field: Arc::new(Field::new("v", data_type.clone(), true)),
            day_order: None,
        }]
    }

    #[test]
    fn key_has_the_same_bytes_in_every_type_that_can_hold_it() {
        let local = DataType::Timestamp(TimeUnit::Microsecond, None);
        let zoned = DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into()));
        let decimal = DataType::Decimal128(12, 2);
        for (text, types) in [
            (
                "-70",
                vec![
                    DataType::Int8,
                    DataType::Int64,
                    DataType::Float64,
                    decimal.clone(),
                ],
            ),
            ("0.5", vec![DataType::Float32, DataType::Float64, decimal]),
            (
                "2026-02-01",
                vec![DataType::Date32, local.clone(), zoned.clone()],
            ),
            ("2026-02-01T09:00:00.25", vec![local, zoned]),
            ("true", vec![DataType::Boolean, DataType::Binary]),
        ] {
            let expected = [&(text.len() as u64).to_le_bytes(), text.as_bytes()].concat();
            for data_type in types.iter().chain([&DataType::Utf8]) {
                let keys = map_keys(&[typed(text, data_type)], &[0], <[u8]>::to_vec).unwrap();
                assert_eq!(keys[0], expected, "{text} as {data_type}");
            }
        }
    }

    #[test]
    fn hashes_and_records_are_those_that_tables_have_stored() {
        assert_eq!(hash(b""), 0x2d06_e3b0_c442_98fc_1c14_9afb_f4c8_996f);
        let columns = column(&DataType::Int32);
        let encoder = RecordEncoder::new(&columns, &[typed("42", &DataType::Int32)], 3).unwrap();
        assert_eq!(encoder.encode(0).unwrap(), b"\x03\x01\x01v\x01\x0242");
    }

    #[test]
    fn version_fits_a_wider_type_but_a_number_is_no_date() {
        let record = Record::decode(b"\x03\x01\x01v\x01\x0820260201").unwrap();
        let records = [record];
        for data_type in [DataType::Decimal128(12, 2), DataType::Utf8] {
            let versions = StoredVersions::new(&records, &column(&data_type)).unwrap();
            assert_eq!(versions.columns, [typed("20260201", &data_type)]);
            assert_eq!(versions.fits, [true]);
        }
        for data_type in [DataType::Int8, DataType::Date32] {
            let versions = StoredVersions::new(&records, &column(&data_type)).unwrap();
            assert_eq!(versions.fits, [false]);
        }
    }
}
