//! Merges sorted runs with a loser tree, and groups records by key.
//!
//! If runs have equal keys, the earlier source comes first. So the values of a key are in the order
//! of the sources, and within a source in the order of its run.

use std::hint::select_unpredictable;
use std::io::Read;

use vivat_shared::limits::MERGE_RUNS_MAX;

use crate::control::{CancelFlag, Progress};
use crate::error::EngineError;
use crate::segment::{SegmentError, SegmentReader};

/// Memory that one run takes in a merge, unless it has a huge record: its stored block, its raw
/// block, and their unused capacity.
pub(crate) const RUN_BYTES: usize = 192 * 1024;
/// Memory that a merge may always use, even if the limit is lower: enough for 16 runs.
pub(crate) const MERGE_BYTES_MIN: usize = 16 * RUN_BYTES;

/// Returns how many of the first runs one merge may read: as many as fit into the memory, at least
/// two and at most [`MERGE_RUNS_MAX`]. `run_bytes` is the memory for reading each run.
pub(crate) fn group_len(run_bytes: impl Iterator<Item = usize>, memory_bytes: usize) -> usize {
    let mut left_bytes = memory_bytes.max(MERGE_BYTES_MIN);
    let mut runs = 0;
    for bytes in run_bytes.take(MERGE_RUNS_MAX) {
        let bytes = bytes.max(RUN_BYTES);
        if runs >= 2 && bytes > left_bytes {
            break;
        }
        left_bytes = left_bytes.saturating_sub(bytes);
        runs += 1;
    }
    runs
}

/// An error of one source of a merge, with the index of that source.
#[derive(Debug)]
pub(crate) struct MergeError {
    pub source_index: usize,
    pub source: SegmentError,
}

/// A run in the tree, with the part of its current key that is compared first. Most keys differ in
/// it, so the tree seldom looks at the runs.
#[derive(Debug, Clone, Copy, Default)]
struct Player {
    /// The first eight bytes of the key, or `u64::MAX` if the run is exhausted.
    prefix: u64,
    run: usize,
}

/// Merges several runs into one sorted sequence of records.
#[derive(Debug)]
pub(crate) struct Merge<R> {
    readers: Vec<SegmentReader<R>>,
    /// Which runs have a current record.
    live: Vec<bool>,
    /// `tree[0]` is the winner. The others are the losers of their matches.
    tree: Vec<Player>,
    started: bool,
}

impl<R: Read> Merge<R> {
    pub fn new(readers: Vec<SegmentReader<R>>) -> Self {
        Self {
            live: vec![true; readers.len()],
            tree: Vec::new(),
            readers,
            started: false,
        }
    }

    /// Moves to the next record. Returns false after the last one.
    #[inline]
    pub fn advance(&mut self) -> Result<bool, MergeError> {
        if !self.started {
            return self.start();
        }
        let Some(&winner) = self.tree.first() else {
            return Ok(false);
        };
        if !self.live[winner.run] {
            return Ok(false);
        }
        let player = self.pull(winner.run)?;
        self.replay(player);
        Ok(self.live[self.tree[0].run])
    }

    /// Returns the first eight bytes of the current key, see [`key_prefix`].
    #[inline]
    fn prefix(&self) -> u64 {
        self.tree[0].prefix
    }

    #[inline]
    pub fn key(&self) -> &[u8] {
        self.readers[self.tree[0].run].key()
    }

    #[inline]
    pub fn value(&self) -> &[u8] {
        self.readers[self.tree[0].run].value()
    }

    /// Returns how many stored bytes were read so far from the sources for which `is_wanted` is
    /// true.
    pub fn stored_bytes(&self, is_wanted: impl Fn(usize) -> bool) -> u64 {
        let readers = self.readers.iter().enumerate();
        let wanted = readers.filter(|&(index, _)| is_wanted(index));
        wanted.map(|(_, reader)| reader.stored_bytes()).sum()
    }

    #[cold]
    fn start(&mut self) -> Result<bool, MergeError> {
        self.started = true;
        let count = self.readers.len();
        // Play every match once, from the leaves up: leaf i is node count + i.
        let mut winners = vec![Player::default(); count];
        for run in 0..count {
            winners.push(self.pull(run)?);
        }
        if count == 0 {
            return Ok(false);
        }
        self.tree = vec![Player::default(); count];
        for node in (1..count).rev() {
            let (left, right) = (winners[2 * node], winners[2 * node + 1]);
            let (winner, loser) = if self.precedes(left, right) {
                (left, right)
            } else {
                (right, left)
            };
            winners[node] = winner;
            self.tree[node] = loser;
        }
        // If there is only one run, this is its leaf.
        self.tree[0] = winners[1];
        Ok(self.live[self.tree[0].run])
    }

    /// Moves a run to its next record.
    #[inline]
    fn pull(&mut self, run: usize) -> Result<Player, MergeError> {
        let reader = &mut self.readers[run];
        let live = reader.advance().map_err(|source| MergeError {
            source_index: run,
            source,
        })?;
        let prefix = if live {
            key_prefix(reader.key())
        } else {
            u64::MAX
        };
        self.live[run] = live;
        Ok(Player { prefix, run })
    }

    #[inline]
    fn replay(&mut self, player: Player) {
        let mut winner = player;
        let mut node = usize::midpoint(player.run, self.readers.len());
        while node > 0 {
            let other = self.tree[node];
            // The winner is random for most data, so a branch would be mispredicted half of the
            // time.
            let other_wins = self.precedes(other, winner);
            self.tree[node] = select_unpredictable(other_wins, winner, other);
            winner = select_unpredictable(other_wins, other, winner);
            node /= 2;
        }
        self.tree[0] = winner;
    }

    #[inline]
    fn precedes(&self, a: Player, b: Player) -> bool {
        if a.prefix == b.prefix {
            self.precedes_with_equal_prefix(a.run, b.run)
        } else {
            a.prefix < b.prefix
        }
    }

    /// Compares whole keys. An exhausted run always comes last, even if the other key's prefix is
    /// `u64::MAX` too.
    fn precedes_with_equal_prefix(&self, a: usize, b: usize) -> bool {
        if !(self.live[a] && self.live[b]) {
            return self.live[a] || (!self.live[b] && a < b);
        }
        match self.readers[a].key().cmp(self.readers[b].key()) {
            std::cmp::Ordering::Less => true,
            std::cmp::Ordering::Greater => false,
            std::cmp::Ordering::Equal => a < b,
        }
    }
}

/// Returns the first eight bytes of a key, padded with zeros. If the prefixes of two keys differ,
/// the keys have the same order as the prefixes.
#[inline]
pub(crate) fn key_prefix(key: &[u8]) -> u64 {
    if let Some(front) = key.first_chunk::<8>() {
        return u64::from_be_bytes(*front);
    }
    let mut bytes = [0; 8];
    bytes[..key.len()].copy_from_slice(key);
    u64::from_be_bytes(bytes)
}

/// The cancel flag is checked after this many records.
const PULSE_RECORDS: u64 = 4096;

/// A merge that returns its records key by key.
pub(crate) struct Groups<'t, R> {
    merge: Merge<R>,
    key: Vec<u8>,
    /// The first eight bytes of the key. They tell most keys apart.
    prefix: u64,
    /// The current record of the merge was not returned yet.
    fresh: bool,
    in_group: bool,
    records: u64,
    bytes: u64,
    keys: u64,
    reported: (u64, u64),
    progress: &'t Progress,
    cancel: &'t CancelFlag,
}

/// Why reading a group failed.
#[derive(Debug)]
pub(crate) enum GroupError {
    Cancelled,
    Source(MergeError),
}

impl GroupError {
    /// Converts the error. `name` converts an error of a source.
    pub fn into_engine(self, name: impl FnOnce(MergeError) -> EngineError) -> EngineError {
        match self {
            Self::Cancelled => EngineError::Cancelled,
            Self::Source(error) => name(error),
        }
    }
}

impl<'t, R: Read> Groups<'t, R> {
    pub fn new(
        readers: Vec<SegmentReader<R>>,
        progress: &'t Progress,
        cancel: &'t CancelFlag,
    ) -> Self {
        Self {
            merge: Merge::new(readers),
            key: Vec::new(),
            prefix: 0,
            fresh: false,
            in_group: false,
            records: 0,
            bytes: 0,
            keys: 0,
            reported: (0, 0),
            progress,
            cancel,
        }
    }

    /// Moves to the next key, and skips values of the last one that were not read.
    #[inline]
    pub fn next_key(&mut self) -> Result<bool, GroupError> {
        while self.in_group {
            self.next_value()?;
        }
        if !self.fresh && !self.pull()? {
            return Ok(false);
        }
        self.key.clear();
        self.key.extend_from_slice(self.merge.key());
        self.prefix = self.merge.prefix();
        self.fresh = true;
        self.in_group = true;
        self.keys += 1;
        Ok(true)
    }

    /// Returns the next value of the current key, or `None` after the last one.
    #[inline]
    pub fn next_value(&mut self) -> Result<Option<&[u8]>, GroupError> {
        if !self.in_group {
            return Ok(None);
        }
        if self.fresh {
            self.fresh = false;
            return Ok(Some(self.merge.value()));
        }
        if !self.pull()? {
            self.in_group = false;
            return Ok(None);
        }
        if self.merge.prefix() != self.prefix || self.merge.key() != self.key {
            self.in_group = false;
            self.fresh = true;
            return Ok(None);
        }
        Ok(Some(self.merge.value()))
    }

    /// Copies the current key, so that it can be used while values are read.
    pub fn copy_key(&self, key: &mut Vec<u8>) {
        key.clear();
        key.extend_from_slice(&self.key);
    }

    pub fn records(&self) -> u64 {
        self.records
    }

    pub fn keys(&self) -> u64 {
        self.keys
    }

    pub fn stored_bytes(&self, is_wanted: impl Fn(usize) -> bool) -> u64 {
        self.merge.stored_bytes(is_wanted)
    }

    /// Adds everything that was read to the progress.
    pub fn report(&mut self) {
        let (bytes, records) = self.reported;
        self.progress
            .add(self.bytes - bytes, self.records - records);
        self.reported = (self.bytes, self.records);
    }

    #[inline]
    fn pull(&mut self) -> Result<bool, GroupError> {
        if !self.merge.advance().map_err(GroupError::Source)? {
            return Ok(false);
        }
        self.records += 1;
        self.bytes += (self.merge.key().len() + self.merge.value().len()) as u64;
        if self.records.is_multiple_of(PULSE_RECORDS) {
            self.report();
            if self.cancel.is_cancelled() {
                return Err(GroupError::Cancelled);
            }
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::segment::{FileRange, SegmentFile, SegmentWriter};

    type Record = (Vec<u8>, Vec<u8>);

    /// Returns a run of these records, which need not be sorted yet.
    fn run(mut records: Vec<Record>) -> (Vec<Record>, SegmentReader<FileRange>) {
        records.sort_by(|a, b| a.0.cmp(&b.0));
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("run");
        let mut writer = SegmentWriter::create(&path, 1).unwrap();
        for (key, value) in &records {
            writer.push(0, key, value).unwrap();
        }
        writer.finish().unwrap();
        let range = SegmentFile::open(&path).unwrap().run(0).unwrap();
        (records, SegmentReader::of_partition(range, 0))
    }

    /// Returns keys that are equal, empty, padded with zeros, long, or have the prefix that marks
    /// an exhausted run.
    fn keys() -> Vec<Vec<u8>> {
        let mut keys = vec![Vec::new(), vec![0], vec![0; 8], vec![0; 9]];
        keys.extend([
            vec![255; 7],
            vec![255; 8],
            vec![255; 9],
            vec![b'k'; 200_000],
        ]);
        keys.extend((0..40_u8).map(|last| vec![b'a', last % 7]));
        keys.extend((0..40_u8).map(|last| [vec![b'b'; 8], vec![last % 7]].concat()));
        keys
    }

    #[test]
    fn merged_records_are_in_the_order_of_keys_runs_and_emission() {
        let keys = keys();
        for count in [1, 2, 3, 5, 8, 17] {
            let mut noise = 7_usize;
            let mut expected = Vec::new();
            let mut readers = Vec::new();
            for number in 0..count {
                // Runs of different lengths, so that some end long before others.
                let records = (0..=number * 9).map(|at| {
                    noise = noise.wrapping_mul(1_103_515_245).wrapping_add(12_345) % (1 << 31);
                    let key = keys[(noise >> 8) % keys.len()].clone();
                    (key, format!("{number}.{at}").into_bytes())
                });
                let (sorted, reader) = run(records.collect());
                expected.extend(sorted);
                readers.push(reader);
            }
            expected.sort_by(|a, b| a.0.cmp(&b.0));
            let mut merge = Merge::new(readers);
            let mut found = Vec::new();
            while merge.advance().unwrap() {
                assert_eq!(merge.prefix(), key_prefix(merge.key()));
                found.push((merge.key().to_vec(), merge.value().to_vec()));
            }
            assert!(!merge.advance().unwrap());
            assert!(found == expected, "{count} runs");
        }
    }

    #[test]
    fn merge_of_no_runs_has_no_records() {
        let mut merge = Merge::new(Vec::<SegmentReader<FileRange>>::new());
        assert!(!merge.advance().unwrap() && !merge.advance().unwrap());
    }
}
