//! Keeps the records that come first in the order, up to a limit. A map task then sends only these
//! records, however long its split is.

use std::collections::{BTreeMap, BinaryHeap};

/// Maximum number of bytes of records that a map task holds. Above that limit it flushes them and
/// starts over.
const HELD_BYTES_MAX: usize = 16 * 1024 * 1024;

/// A record. Of two with equal keys, the earlier one comes first.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Held {
    key: Vec<u8>,
    number: u64,
    record: Vec<u8>,
}

/// The first records of each group.
#[derive(Debug)]
pub(crate) struct Best {
    limit: usize,
    groups: BTreeMap<Vec<u8>, BinaryHeap<Held>>,
    records: u64,
    bytes: usize,
}

impl Best {
    pub fn new(limit: usize) -> Self {
        Self {
            limit,
            groups: BTreeMap::new(),
            records: 0,
            bytes: 0,
        }
    }

    /// Keeps a record if it is among the first of its group. The first `prefix` bytes of the key
    /// are the group. Returns true if the records use too much memory, and the caller must flush
    /// them with [`Self::take`].
    #[inline]
    pub fn offer(&mut self, key: &[u8], prefix: usize, record: &[u8]) -> bool {
        let number = self.records;
        self.records += 1;
        let group = &key[..prefix];
        let heap = match self.groups.get_mut(group) {
            Some(heap) => heap,
            None => self.groups.entry(group.to_vec()).or_default(),
        };
        if heap.len() >= self.limit {
            if heap.peek().is_none_or(|last| *key >= *last.key) {
                return false;
            }
            if let Some(last) = heap.pop() {
                self.bytes -= last.key.len() + last.record.len();
            }
        }
        self.bytes += key.len() + record.len();
        heap.push(Held {
            key: key.to_vec(),
            number,
            record: record.to_vec(),
        });
        self.bytes > HELD_BYTES_MAX
    }

    /// Calls `send` with all records and forgets them. Records with equal keys come in the order in
    /// which they were offered.
    pub fn take(&mut self, mut send: impl FnMut(&[u8], &[u8])) {
        let groups = std::mem::take(&mut self.groups);
        self.bytes = 0;
        for heap in groups.into_values() {
            for held in heap.into_sorted_vec() {
                send(&held.key, &held.record);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_records_of_each_group_are_kept_in_their_order() {
        let mut best = Best::new(2);
        for (key, record) in [
            ("a3", "x"),
            ("b1", "y"),
            ("a1", "first"),
            ("a2", "z"),
            ("a1", "second"),
            ("a1", "third"),
        ] {
            assert!(!best.offer(key.as_bytes(), 1, record.as_bytes()));
        }
        let mut found = Vec::new();
        best.take(|_, record| found.push(String::from_utf8_lossy(record).into_owned()));
        assert_eq!(found, ["first", "second", "y"]);
    }
}
