//! Compares the versions of two rows: their values in the columns of `--newest-by`.
//!
//! Texts compare as texts, unless both are dates or times. A table may store `9/30/2026` as it is
//! written, so that is decided for each pair.

use std::cmp::Ordering;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, StringArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::arrow::row::{RowConverter, Rows, SortField};
use datafusion::common::Result;
use vivat_engine::scalar::{Moment, Notation, means_missing};
use vivat_shared::details::TextOrder;

use super::written_times::compare_times;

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
pub(super) struct Versions(Vec<EncodedColumn>);

enum EncodedColumn {
    /// Their bytes compare as the values do. Null is the least.
    Values(Rows),
    Texts(StringArray),
}

impl Versions {
    /// Replaces `encoded` by the version of a row. Each column but the last begins with its length.
    pub(super) fn encode(&self, row: usize, encoded: &mut Vec<u8>) {
        encoded.clear();
        for (column, number) in self.0.iter().zip(1..) {
            let (mark, bytes): (&[u8], &[u8]) = match column {
                EncodedColumn::Values(values) => (&[], values.row(row).data()),
                EncodedColumn::Texts(texts) if texts.is_null(row) => (&[], &[]),
                EncodedColumn::Texts(texts) => (&[TEXT_MARK], texts.value(row).as_bytes()),
            };
            if number < self.0.len() {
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
    /// The first two texts that have the other order as numbers.
    pub(super) disagreement: Option<TextOrder>,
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
            disagreement: None,
        })
    }

    pub(super) fn versions(&self, columns: &[ArrayRef]) -> Result<Versions> {
        let mut encoded = Vec::new();
        for (values, converter) in columns.iter().zip(&self.converters) {
            encoded.push(match converter {
                Some(converter) => {
                    EncodedColumn::Values(converter.convert_columns(std::slice::from_ref(values))?)
                }
                None => EncodedColumn::Texts(cast(values, &DataType::Utf8)?.as_string().clone()),
            });
        }
        Ok(Versions(encoded))
    }

    /// Compares two encoded versions. Fails for dates whose order would be a guess.
    pub(super) fn compare(&mut self, mut one: &[u8], mut other: &[u8]) -> Result<Ordering> {
        let columns = self.columns;
        for (position, column) in columns.iter().enumerate() {
            let is_last = position + 1 == columns.len();
            let values = [
                take_column(&mut one, is_last),
                take_column(&mut other, is_last),
            ];
            let order = match values {
                [[TEXT_MARK, one @ ..], [TEXT_MARK, other @ ..]]
                    if self.converters[position].is_none() && one != other =>
                {
                    let texts = [one, other].map(|text| str::from_utf8(text).unwrap_or_default());
                    self.compare_texts(column, texts)?
                }
                [one, other] => one.cmp(other),
            };
            if order.is_ne() {
                return Ok(order);
            }
        }
        Ok(Ordering::Equal)
    }

    fn compare_texts(&mut self, column: &NewestColumn, texts: [&str; 2]) -> Result<Ordering> {
        let [one, other] = texts;
        let order = one.cmp(other);
        let are_digits = texts
            .iter()
            .all(|text| text.bytes().all(|byte| byte.is_ascii_digit()));
        if are_digits && one.len() == other.len() {
            return Ok(order);
        }
        if let [Some(one), Some(other)] = texts.map(|text| Moment::iso(text.as_bytes())) {
            return Ok(one.elapsed().cmp(&other.elapsed()));
        }
        if !are_digits
            && let Some(of_times) = compare_times(column.field.name(), column.day_order, texts)?
        {
            return Ok(of_times);
        }

        if self.disagreement.is_none() && compare_numbers(texts) == Some(order.reverse()) {
            let winner_first = if order.is_gt() { texts } else { [other, one] };
            self.disagreement = Some(TextOrder::new(column.field.name(), winner_first));
        }
        Ok(order)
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

/// Also compares the numbers within texts like `1.2.10`, `2026-W9` and PostgreSQL's `0/FFFFFF`.
fn compare_numbers(texts: [&str; 2]) -> Option<Ordering> {
    let number = |text: &str| -> Option<f64> {
        let plain = || Notation::DecimalPoint.plain(text)?.parse().ok();
        text.trim().parse().ok().or_else(plain)
    };
    if let [Some(one), Some(other)] = texts.map(number) {
        return one.partial_cmp(&other);
    }
    // Decimal digits have the same order in this base.
    let [one, other] = texts.map(|text| text.split(|letter: char| !letter.is_ascii_hexdigit()));
    let parts: [&str; 2] = one.zip(other).find(|(one, other)| one != other)?.into();
    let [one, other] = parts.map(|part| u64::from_str_radix(part, 16).ok());
    Some(one?.cmp(&other?))
}
