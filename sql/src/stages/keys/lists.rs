//! The lists of keys that a task attaches to its part, so that their collector need not read rows.
//!
//! A list has the differences between neighbouring keys, with seven bits in each byte. The keys are
//! sorted a chunk at a time, so an integer mostly takes one or two bytes, and a repeated one none.

use std::collections::{BTreeMap, BTreeSet};

use datafusion::arrow::array::RecordBatch;
use datafusion::common::{DataFusionError, Result};
use vivat_shared::binary;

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
        postcard::to_vec(&encoded).map_err(|error| DataFusionError::External(error.into()))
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

/// Returns the keys of a column in all parts of a stage. Returns `None` if some part lacks the
/// list: its task has given up, or has run for an earlier plan that needed no list.
pub(super) fn listed_keys(
    attachments: &[Vec<u8>],
    column: usize,
) -> Option<impl Iterator<Item = i64> + Clone> {
    let mut lists = Vec::new();
    for attachment in attachments {
        lists.push(decode(attachment, column)?);
    }
    Some(lists.into_iter().flatten())
}

fn decode(attachment: &[u8], column: usize) -> Option<impl Iterator<Item = i64> + Clone> {
    let mut lists: BTreeMap<usize, &[u8]> = binary::decode(attachment).ok()?;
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
    use std::ops::Range;
    use std::path::Path;
    use std::sync::Arc;

    use datafusion::arrow::array::{ArrayRef, Int64Array};
    use datafusion::physical_expr::expressions::Column;
    use vivat_engine::{LocalFiles, SegmentCompression};
    use vivat_shared::attempt::InputFile;

    use super::*;
    use crate::source::Access;
    use crate::stages::exchange::{Divider, Fetcher, Writer};

    const PARTITIONS: usize = 3;

    /// Writes a part with these keys in column 0, and their negatives in column 1. The writer has
    /// so little memory that a section ends after about a thousand rows.
    fn write_part(dir: &Path, keys: Range<i64>, listed: &[usize]) -> InputFile {
        let columns = [("key", 1_i64), ("negative", -1)].map(|(name, sign)| {
            let values = Int64Array::from_iter_values(keys.clone().map(|key| key * sign));
            (name, Arc::new(values) as ArrayRef)
        });
        let rows = RecordBatch::try_from_iter(columns).unwrap();

        let divider = Divider::Hash(vec![Arc::new(Column::new("key", 0))]);
        let (mut bytes, how) = (Vec::<u8>::new(), (SegmentCompression::Lz4, 1));
        let mut writer = Writer::new(&mut bytes, rows.schema(), (divider, Some(PARTITIONS)), how);
        let mut lists = KeyLists::new(&BTreeSet::from_iter(listed.iter().copied()), 1 << 30);
        for start in (0..rows.num_rows()).step_by(100) {
            let batch = rows.slice(start, 100);
            lists.add(&batch).unwrap();
            writer.write(batch).unwrap();
        }
        writer.finish_with(lists.finish().unwrap()).unwrap();

        let path = dir.join(keys.start.to_string());
        std::fs::write(&path, bytes).unwrap();
        LocalFiles::describe(&path, "part").unwrap()
    }

    #[tokio::test]
    async fn parts_with_any_number_of_sections_give_all_their_keys_or_none() {
        let dir = tempfile::tempdir().unwrap();
        let parts = [
            write_part(dir.path(), -2_000..0, &[]),
            write_part(dir.path(), 0..5_000, &[0, 1]),
            write_part(dir.path(), 5_000..5_100, &[0, 1]),
            write_part(dir.path(), 5_100..8_000, &[1]),
        ];
        let access = Access {
            opener: Arc::new(LocalFiles),
            notes: Arc::default(),
        };
        let fetcher = Fetcher::new(access, 1 << 20);
        let indexes = fetcher.indexes(&parts, PARTITIONS, 0..1).await.unwrap();
        let has_sections = indexes.iter().map(|index| index.runs(0).count() > 1);
        assert_eq!(Vec::from_iter(has_sections), [true, true, false, true]);

        let attachments = fetcher.attachments(&parts, PARTITIONS, u64::MAX).await;
        let attachments = attachments.unwrap().unwrap();
        for (chosen, column, expected) in [
            (1..3_usize, 0, Some(0..5_100_i64)),
            (1..4, 1, Some(-7_999..1)),
            (1..4, 0, None),
            (0..4, 1, None),
        ] {
            let found = listed_keys(&attachments[chosen], column).map(BTreeSet::<i64>::from_iter);
            assert_eq!(found, expected.map(BTreeSet::<i64>::from_iter));
        }

        let too_few_bytes = attachments.concat().len() as u64 - 1;
        let refused = fetcher.attachments(&parts, PARTITIONS, too_few_bytes).await;
        assert!(refused.unwrap().is_none());
    }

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
            assert!(decode(&attachment, 0).map(BTreeSet::<i64>::from_iter) == expected);
            assert!(decode(&attachment, 1).is_none());
        }
    }
}
