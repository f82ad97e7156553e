//! The lists of keys that a task attaches to its part, so that their collector need not read rows.
//!
//! A list has the differences between neighbouring keys, with seven bits in each byte. The keys are
//! sorted a chunk at a time, so an integer mostly takes one or two bytes, and a repeated one none.

use std::collections::{BTreeMap, BTreeSet};

use datafusion::arrow::array::RecordBatch;
use datafusion::common::{DataFusionError, Result};

use super::set::append_keys;

/// So many keys are sorted at once. They fit the processor's cache.
const CHUNK_KEYS: usize = 1 << 16;
/// A list is given up when it exceeds this fraction of the task's memory.
const MEMORY_DIVISOR: usize = 64;
/// The bit of a byte that says that another one follows.
const MORE: u8 = 0x80;

/// The lists of one task, by their columns.
pub(crate) struct KeyLists {
    lists: BTreeMap<usize, KeyList>,
    bytes_max: usize,
}

#[derive(Default)]
struct KeyList {
    chunk: Vec<i64>,
    encoded: Vec<u8>,
    last_key: i64,
}

impl KeyLists {
    pub(crate) fn new(columns: &BTreeSet<usize>, memory_bytes: usize) -> Self {
        let lists = columns.iter().map(|column| (*column, KeyList::default()));
        Self {
            lists: lists.collect(),
            bytes_max: memory_bytes / MEMORY_DIVISOR,
        }
    }

    pub(crate) fn add(&mut self, batch: &RecordBatch) -> Result<()> {
        for (column, list) in &mut self.lists {
            append_keys(batch.column(*column), &mut list.chunk)?;
            if list.chunk.len() >= CHUNK_KEYS {
                list.end_chunk();
            }
        }
        self.lists
            .retain(|_, list| list.encoded.len() <= self.bytes_max);
        Ok(())
    }

    /// Returns the attachment of the part.
    pub(crate) fn finish(self) -> Result<Vec<u8>> {
        let mut encoded = BTreeMap::new();
        for (column, mut list) in self.lists {
            list.end_chunk();
            encoded.insert(column, list.encoded);
        }
        if encoded.is_empty() {
            return Ok(Vec::new());
        }
        postcard::to_stdvec(&encoded).map_err(|error| DataFusionError::External(error.into()))
    }
}

impl KeyList {
    fn end_chunk(&mut self) {
        self.chunk.sort_unstable();
        self.chunk.dedup();
        for key in self.chunk.drain(..) {
            let mut difference = key.wrapping_sub(self.last_key).cast_unsigned();
            while difference >= u64::from(MORE) {
                self.encoded.push(difference.to_le_bytes()[0] | MORE);
                difference >>= 7;
            }
            self.encoded.push(difference.to_le_bytes()[0]);
            self.last_key = key;
        }
    }
}

/// Returns the keys of a column. Returns `None` if the task has given up its list, or if an earlier
/// plan has written the part, and needed no list.
pub(super) fn listed_keys(
    attachment: &[u8],
    column: usize,
) -> Option<impl Iterator<Item = i64> + Clone> {
    let mut lists: BTreeMap<usize, &[u8]> = postcard::from_bytes(attachment).ok()?;
    let (mut bytes, mut key) = (lists.remove(&column)?.iter(), 0_i64);
    Some(std::iter::from_fn(move || {
        let mut shift = 0;
        loop {
            let byte = *bytes.next()?;
            key = key.wrapping_add(i64::from(byte & !MORE).wrapping_shl(shift));
            if byte < MORE {
                return Some(key);
            }
            shift += 7;
        }
    }))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use datafusion::arrow::array::{ArrayRef, Int64Array};

    use super::*;

    #[test]
    fn list_has_every_key_of_every_chunk_or_is_missing() {
        let many = Vec::from_iter((0..70_000_i64).map(|number| Some(number * number)));
        let extreme = vec![Some(i64::MAX), None, Some(-128), Some(i64::MIN), Some(4)];
        let expected = BTreeSet::from_iter(many.iter().chain(&extreme).flatten().copied());

        for (memory_bytes, expected) in [(1 << 30, Some(expected)), (1 << 20, None)] {
            let mut lists = KeyLists::new(&BTreeSet::from([0]), memory_bytes);
            for keys in [&many, &extreme] {
                let column: ArrayRef = Arc::new(Int64Array::from(keys.clone()));
                let batch = RecordBatch::try_from_iter([("key", column)]).unwrap();
                lists.add(&batch).unwrap();
            }
            let attachment = lists.finish().unwrap();
            assert!(listed_keys(&attachment, 0).map(BTreeSet::<i64>::from_iter) == expected);
            assert!(listed_keys(&attachment, 1).is_none());
        }
    }
}
