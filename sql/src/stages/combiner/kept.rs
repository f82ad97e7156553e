//! Keeps one column of the keys of a combiner's groups.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, StringViewBuilder, UInt32Array};
use datafusion::arrow::compute::{concat, take};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;

use super::keys::long_texts;

pub(super) enum KeptKeys {
    /// The values of the new groups of each batch.
    Numbers(Vec<ArrayRef>),
    Texts(Box<StringViewBuilder>),
}

impl KeptKeys {
    pub(super) fn new(data_type: &DataType) -> Self {
        if *data_type == DataType::Utf8View {
            Self::Texts(Box::default())
        } else {
            Self::Numbers(Vec::new())
        }
    }

    /// Adds the values of these rows. Returns about how many bytes that takes.
    pub(super) fn add(&mut self, column: &ArrayRef, rows: &UInt32Array) -> Result<usize> {
        let values = take(column, rows, None)?;
        match self {
            Self::Numbers(pieces) => {
                pieces.push(values.clone());
                Ok(values.get_array_memory_size())
            }
            Self::Texts(texts) => {
                let values = values.as_string_view();
                values.iter().for_each(|text| texts.append_option(text));
                Ok(size_of_val(&values.views()[..]) + values.total_buffer_bytes_used())
            }
        }
    }

    /// Returns true if each long text equals that of its group, which only has the same hash.
    pub(super) fn agree(&self, column: &ArrayRef, groups: &[usize]) -> bool {
        let Self::Texts(kept) = self else {
            return true;
        };
        let texts = column.as_string_view();
        let pairs: Vec<_> = long_texts(texts)
            .filter(|row| texts.is_valid(*row))
            .map(|row| (texts.value(row).as_bytes(), kept.get_value(groups[row])))
            .collect();
        // This loop has no branch on what it loads, so the processor fetches many texts at once.
        let ends = pairs.iter().map(|(_, kept)| kept.first().zip(kept.last()));
        std::hint::black_box(
            ends.flatten()
                .fold(0, |all, (first, last)| all ^ first ^ last),
        );
        pairs.iter().all(|(own, kept)| own == kept)
    }

    /// Returns the values of the first so many groups.
    pub(super) fn finish(self, count: usize) -> Result<ArrayRef> {
        let all = match self {
            Self::Numbers(pieces) => concat(&Vec::from_iter(pieces.iter().map(AsRef::as_ref)))?,
            Self::Texts(mut texts) => Arc::new(texts.finish()),
        };
        Ok(all.slice(0, count))
    }
}
