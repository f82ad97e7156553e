//! Compares the versions of two rows: their values in the columns of `--newest-by`.

use std::cmp::Ordering;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, StringArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::arrow::row::{RowConverter, Rows, SortField};
use datafusion::common::Result;
use vivat_engine::scalar::{Notation, means_missing};

use super::snapshots::{Message, are_of_messages};
use super::text_order::compare_texts;

/// Begins a text in an encoded version. A null has no bytes, so it is the least.
const TEXT_MARK: u8 = 1;
const LENGTH_BYTES: usize = size_of::<usize>();

/// A column of `--newest-by`.
#[derive(Debug)]
pub(super) struct NewestColumn {
    pub(super) field: FieldRef,
    /// How its dates are written, if the changes show that.
    pub(super) day_order: Option<Notation>,
}

/// Returns true for a text like `NaN` or `n/a`, which stands for no version.
pub(super) fn is_no_version(text: &str) -> bool {
    let is_usual = text.starts_with(|first: char| first.is_ascii_digit()) || text.trim().is_empty();
    !is_usual && means_missing(text)
}

/// The versions of some rows.
pub(super) enum Versions {
    Columns(Vec<EncodedColumn>),
    Messages(Vec<Message>),
}

pub(super) enum EncodedColumn {
    /// Their bytes compare as the values do. Null is the least.
    Values(Rows),
    Texts(StringArray),
}

impl Versions {
    /// Replaces `encoded` by the version of a row. Each column but the last begins with its length.
    pub(super) fn encode(&self, row: usize, encoded: &mut Vec<u8>) {
        encoded.clear();
        let columns = match self {
            Self::Columns(columns) => columns,
            Self::Messages(messages) => return messages[row].encode(encoded),
        };
        for (column, number) in columns.iter().zip(1..) {
            let (mark, bytes): (&[u8], &[u8]) = match column {
                EncodedColumn::Values(values) => (&[], values.row(row).data()),
                EncodedColumn::Texts(texts) if texts.is_null(row) => (&[], &[]),
                EncodedColumn::Texts(texts) => (&[TEXT_MARK], texts.value(row).as_bytes()),
            };
            if number < columns.len() {
                encoded.extend((mark.len() + bytes.len()).to_le_bytes());
            }
            encoded.extend_from_slice(mark);
            encoded.extend_from_slice(bytes);
        }
    }
}

/// The order of versions.
pub(super) struct VersionOrder<'k> {
    columns: &'k [NewestColumn],
    /// For each column, unless it is text.
    converters: Vec<Option<RowConverter>>,
    has_messages: bool,
    /// See [`Message::replaces`].
    pub(super) first_lsn: Option<i64>,
}

impl<'k> VersionOrder<'k> {
    pub(super) fn new(columns: &'k [NewestColumn]) -> Result<Self> {
        let mut converters = Vec::new();
        for column in columns {
            let data_type = column.field.data_type();
            converters.push(if data_type.is_string() {
                None
            } else {
                Some(RowConverter::new(vec![SortField::new(data_type.clone())])?)
            });
        }
        Ok(Self {
            columns,
            converters,
            has_messages: are_of_messages(columns),
            first_lsn: None,
        })
    }

    pub(super) fn versions(&self, columns: &[ArrayRef]) -> Result<Versions> {
        if self.has_messages {
            return Ok(Versions::Messages(Message::from_columns(columns)?));
        }
        let mut encoded = Vec::new();
        for (values, converter) in columns.iter().zip(&self.converters) {
            encoded.push(match converter {
                Some(converter) => {
                    EncodedColumn::Values(converter.convert_columns(std::slice::from_ref(values))?)
                }
                None => EncodedColumn::Texts(cast(values, &DataType::Utf8)?.as_string().clone()),
            });
        }
        Ok(Versions::Columns(encoded))
    }

    /// Compares the encoded version of a row with that of a row that has arrived later. Fails for
    /// texts whose order would be a guess.
    pub(super) fn compare(&self, mut earlier: &[u8], mut later: &[u8]) -> Result<Ordering> {
        if self.has_messages {
            let wins = Message::decode(later).replaces(Message::decode(earlier), self.first_lsn);
            return Ok(if wins {
                Ordering::Less
            } else {
                Ordering::Greater
            });
        }
        for (position, column) in self.columns.iter().enumerate() {
            let is_last = position + 1 == self.columns.len();
            let values = [
                take_column(&mut earlier, is_last),
                take_column(&mut later, is_last),
            ];
            let order = match values {
                [[TEXT_MARK, one @ ..], [TEXT_MARK, other @ ..]]
                    if self.converters[position].is_none() && one != other =>
                {
                    let texts = [one, other].map(|text| str::from_utf8(text).unwrap_or_default());
                    compare_texts(column, texts)?
                }
                [one, other] => one.cmp(other),
            };
            if order.is_ne() {
                return Ok(order);
            }
        }
        Ok(Ordering::Equal)
    }
}

/// Takes the bytes of the next column from an encoded version.
fn take_column<'v>(rest: &mut &'v [u8], is_last: bool) -> &'v [u8] {
    let (Some((length, all)), false) = (rest.split_first_chunk::<LENGTH_BYTES>(), is_last) else {
        return rest;
    };
    let (own, later) = all.split_at(usize::from_le_bytes(*length));
    *rest = later;
    own
}
