//! The hash table, for programs that merge values.
//!
//! The table holds an entry for each key, and long keys are stored in an arena. A record whose key
//! is already known costs a hash, a comparison and the program's merge. Keys of up to fifteen bytes
//! are stored in the entry, in two words that include the length. That keeps entries small, which
//! matters because the table soon outgrows the fast CPU caches. The partition is computed when a
//! run is written: once for each key, not for each record.

use std::ops::Range;

use hashbrown::HashTable;
use vivat_mapreduce::{Emit, EncodedKey, Key, Program, TextKey, Value};
use vivat_shared::limits::KEY_BYTES_MAX;

use super::run::{RunContext, RunFile};
use super::spill::Spills;
use super::{Gather, Gathered};
use crate::error::EngineError;
use crate::merge::key_prefix;
use crate::segment::VALUE_BYTES_MAX;

/// Keys up to this many bytes fit into two words. The last byte holds the length.
const SHORT_BYTES: usize = 15;
/// Stored instead of the length for long keys.
const LONG: u64 = 0xFF << LENGTH_SHIFT;
const LENGTH_SHIFT: u32 = 56;
/// A long key's place in the arena has this many bits for its offset. The 25 bits above them hold
/// its length, which is at most [`KEY_BYTES_MAX`].
const START_BITS: u32 = 31;
const START_MAX: u64 = (1 << START_BITS) - 1;
/// How much of a text is read at once for a short key.
const FRONT_BYTES: usize = SHORT_BYTES + 1;
/// How many short keys are looked up in one batch. Batching lets the processor overlap memory
/// accesses. The result is the same as with immediate lookups, but it takes a third of the time if
/// the table does not fit into a fast cache.
const PENDING_MAX: usize = 128;

/// The form in which a key is looked up. For a short key: its bytes, padded with zeros, and its
/// length. For a long key: its hash, and [`LONG`] with its place in the arena.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Probe([u64; 2]);

impl Probe {
    #[inline]
    fn from_key(key: &[u8]) -> Self {
        let bytes = key.len();
        let words = match (key.first_chunk::<8>(), key.last_chunk::<8>()) {
            (Some(first), Some(last)) if bytes <= SHORT_BYTES => {
                // The last eight bytes overlap the first eight, or are the same.
                let first = u128::from(u64::from_le_bytes(*first));
                halves(first | u128::from(u64::from_le_bytes(*last)) << (8 * (bytes - 8)))
            }
            (Some(_), Some(_)) => return Self([EncodedKey::new(key).hash(), LONG]),
            _ => [few(key), 0],
        };
        Self::short(words, bytes)
    }

    /// Returns the probe of the first `bytes` bytes of a text, at least one. It masks the rest
    /// instead of branching on the length, because the processor could not predict that branch.
    #[inline]
    fn of_front(front: &[u8; FRONT_BYTES], bytes: usize) -> Self {
        let mask = u128::MAX >> (8 * (FRONT_BYTES - bytes));
        Self::short(halves(u128::from_le_bytes(*front) & mask), bytes)
    }

    #[inline]
    fn short([low, high]: [u64; 2], bytes: usize) -> Self {
        Self([low, high | (bytes as u64) << LENGTH_SHIFT])
    }

    #[inline]
    fn is_long(self) -> bool {
        self.0[1] >= LONG
    }

    /// Returns the bytes of a short key, padded with zeros, and their number.
    #[inline]
    fn bytes(self) -> ([u8; FRONT_BYTES], usize) {
        let [low, high] = self.0;
        let text = u128::from(low) | u128::from(high) << 64;
        (text.to_le_bytes(), (high >> LENGTH_SHIFT) as usize)
    }

    /// Multiplies the words and combines both halves of the product. That is fast, and good enough
    /// for a table that exists for one task. The odd constants are digits of pi.
    #[inline]
    fn hash(self) -> u64 {
        let [low, high] = self.0;
        // The place of a long key is not part of its hash.
        let high = if self.is_long() { LONG } else { high };
        let a = low ^ 0x243F_6A88_85A3_08D3;
        let b = high ^ 0x1319_8A2E_0370_7345;
        let [low, high] = halves(u128::from(a) * u128::from(b));
        low ^ high
    }
}

/// Returns the lower and the upper half.
#[inline]
#[expect(clippy::cast_possible_truncation, reason = "the halves are wanted")]
fn halves(word: u128) -> [u64; 2] {
    [word as u64, (word >> 64) as u64]
}

/// Returns up to seven bytes as a word, padded with zeros.
#[inline]
fn few(key: &[u8]) -> u64 {
    let bytes = key.len();
    match (key.first_chunk::<4>(), key.last_chunk::<4>(), key) {
        (Some(first), Some(last), _) => {
            let (first, last) = (u32::from_le_bytes(*first), u32::from_le_bytes(*last));
            u64::from(first) | u64::from(last) << (8 * (bytes - 4))
        }
        (_, _, [first, .., last]) => {
            let middle = u64::from(key[bytes / 2]) << (8 * (bytes / 2));
            u64::from(*first) | middle | u64::from(*last) << (8 * (bytes - 1))
        }
        (_, _, [only]) => u64::from(*only),
        (_, _, []) => 0,
    }
}

struct Entry<V> {
    probe: Probe,
    value: V,
}

/// The long keys, one after another. A probe holds its key's offset and length, because a separate
/// list of offsets would cost another cache miss.
#[derive(Default)]
struct Arena {
    bytes: Vec<u8>,
}

impl Arena {
    /// Returns a long key by its place.
    #[inline]
    fn get(&self, probe: Probe) -> &[u8] {
        let place = probe.0[1] ^ LONG;
        let number = |bits: u64| usize::try_from(bits).unwrap_or(usize::MAX);
        let start = number(place & START_MAX);
        &self.bytes[start..start + number(place >> START_BITS)]
    }

    /// Returns true if the probe of an entry belongs to this key.
    #[inline]
    fn is(&self, found: Probe, wanted: Probe, key: &[u8]) -> bool {
        if wanted.is_long() {
            found.is_long() && found.0[0] == wanted.0[0] && self.get(found) == key
        } else {
            found == wanted
        }
    }

    /// Returns the key of an entry. A short key is copied to `short`, because it is not in the
    /// arena.
    #[inline]
    fn key<'a>(&'a self, probe: Probe, short: &'a mut [u8; FRONT_BYTES]) -> &'a [u8] {
        if probe.is_long() {
            return self.get(probe);
        }
        let (text, bytes) = probe.bytes();
        *short = text;
        &short[..bytes]
    }

    /// Adds a long key. Returns `None` if it does not fit, which cannot happen after a check with
    /// [`MergeTable::has_room`].
    fn add(&mut self, probe: Probe, key: &[u8]) -> Option<Probe> {
        let start = self.bytes.len() as u64;
        if start > START_MAX {
            return None;
        }
        self.bytes.extend_from_slice(key);
        let place = start | (key.len() as u64) << START_BITS;
        Some(Probe([probe.0[0], LONG | place]))
    }

    fn clear(&mut self) {
        self.bytes.clear();
    }

    fn allocated_bytes(&self) -> usize {
        self.bytes.capacity()
    }
}

/// Collects records by merging the values of equal keys.
pub(super) struct MergeTable<'t, P: Program> {
    place: RunContext<'t, P>,
    spills: Spills,
    entries: HashTable<Entry<P::Value>>,
    /// Records that wait for the next batch of lookups. They are newer than all in the table.
    pending: Vec<(Probe, P::Value)>,
    arena: Arena,
    /// Bytes that values have allocated outside their entries.
    heap_bytes: usize,
    /// Buffer for keys that must be encoded.
    encoded: Vec<u8>,
    emitted: u64,
    error: Option<EngineError>,
}

impl<'t, P: Program> MergeTable<'t, P> {
    pub fn new(place: RunContext<'t, P>, spills: Spills) -> Self {
        super::spare::free();
        Self {
            place,
            spills,
            entries: HashTable::new(),
            pending: Vec::with_capacity(PENDING_MAX),
            arena: Arena::default(),
            heap_bytes: 0,
            encoded: Vec::new(),
            emitted: 0,
            error: None,
        }
    }

    #[inline]
    fn add(&mut self, key: &[u8], value: <P::Value as Value>::View<'_>) {
        let probe = Probe::from_key(key);
        let arena = &self.arena;
        let found = self
            .entries
            .find_mut(probe.hash(), |entry| arena.is(entry.probe, probe, key));
        match found {
            Some(entry) => {
                let before = entry.value.heap_bytes();
                self.place.program.merge(&mut entry.value, value);
                let after = entry.value.heap_bytes();
                self.heap_bytes = (self.heap_bytes + after).saturating_sub(before);
                if after > before {
                    self.keep_within_budget();
                }
            }
            None => self.insert(probe, key, value),
        }
    }

    /// Looks up the pending records, in the order of emission.
    #[inline(never)]
    fn settle(&mut self) {
        let mut pending = std::mem::take(&mut self.pending);
        for (probe, value) in &pending {
            let found = self
                .entries
                .find_mut(probe.hash(), |entry| entry.probe == *probe);
            match found {
                Some(entry) => {
                    let before = entry.value.heap_bytes();
                    self.place.program.merge(&mut entry.value, value.view());
                    let after = entry.value.heap_bytes();
                    self.heap_bytes = (self.heap_bytes + after).saturating_sub(before);
                    if after > before {
                        self.keep_within_budget();
                    }
                }
                None => {
                    let (key, bytes) = probe.bytes();
                    self.insert(*probe, &key[..bytes], value.view());
                }
            }
        }
        pending.clear();
        self.pending = pending;
    }

    #[cold]
    #[inline(never)]
    fn insert(&mut self, probe: Probe, key: &[u8], value: <P::Value as Value>::View<'_>) {
        if key.len() > KEY_BYTES_MAX {
            self.error.get_or_insert(EngineError::EmittedTooLarge {
                what: "key",
                bytes: key.len(),
                bytes_max: KEY_BYTES_MAX,
                display: String::new(),
                offset: None,
            });
            return;
        }
        if !self.entries.is_empty() && !self.has_room(key.len()) {
            self.spill();
        }
        let probe = match probe.is_long() {
            true => self.arena.add(probe, key),
            false => Some(probe),
        };
        let Some(probe) = probe else {
            // Cannot happen: `has_room` spills long before, and the arena is empty after a spill.
            return;
        };
        let value = P::Value::own(value);
        self.heap_bytes += value.heap_bytes();
        self.entries
            .insert_unique(probe.hash(), Entry { probe, value }, |entry| {
                entry.probe.hash()
            });
    }

    /// Returns true if another key fits. Counts the table twice, because writing a run sorts a copy
    /// of the entries, and four times if the table is about to grow.
    fn has_room(&self, key_bytes: usize) -> bool {
        let table = self.entries.allocation_size();
        let table = if self.entries.len() == self.entries.capacity() {
            table * 4
        } else {
            table * 2
        };
        // A short key takes no space in the arena, but counting it does no harm.
        let arena_after = self.arena.bytes.len() + key_bytes;
        let arena = if arena_after > self.arena.allocated_bytes() {
            arena_after * 2
        } else {
            self.arena.allocated_bytes()
        };
        arena_after as u64 <= START_MAX
            && table + arena + self.heap_bytes <= self.spills.memory_bytes
    }

    /// Spills if values have grown beyond the memory limit.
    fn keep_within_budget(&mut self) {
        if !self.has_room(0) {
            self.spill();
        }
    }

    fn spill(&mut self) {
        if self.error.is_none() {
            let (entries, arena, place) = (&mut self.entries, &self.arena, self.place);
            let records = entries.len();
            let spilled = self.spills.spill(place, records, &mut |run| {
                write_run(place, entries, arena, run)
            });
            self.error = spilled.err();
        }
        // After an error, the records are dropped: the next check ends the task.
        self.entries.clear();
        self.arena.clear();
        self.heap_bytes = 0;
        if self.arena.allocated_bytes() > self.spills.memory_bytes / 2 {
            self.arena = Arena::default();
        }
    }
}

impl<P: Program> Emit<P::Key, P::Value> for MergeTable<'_, P> {
    #[inline]
    fn emit(&mut self, key: <P::Key as Key>::View<'_>, value: <P::Value as Value>::View<'_>) {
        self.emitted += 1;
        if !self.pending.is_empty() {
            self.settle();
        }
        if let Some(bytes) = P::Key::encoded(key) {
            self.add(bytes, value);
        } else {
            let mut encoded = std::mem::take(&mut self.encoded);
            encoded.clear();
            P::Key::encode(key, &mut encoded);
            self.add(&encoded, value);
            self.encoded = encoded;
        }
    }

    #[inline]
    fn emit_merged(
        &mut self,
        key: <P::Key as Key>::View<'_>,
        value: <P::Value as Value>::View<'_>,
        records: u64,
    ) {
        self.emit(key, value);
        self.emitted += records.saturating_sub(1);
    }

    #[inline]
    fn emit_slice(&mut self, text: &[u8], slice: Range<usize>, value: <P::Value as Value>::View<'_>)
    where
        P::Key: TextKey,
    {
        let bytes = slice.len();
        let key = P::Key::of_text(&text[slice.clone()]);
        match (text[slice.start..].first_chunk(), P::Key::encoded(key)) {
            (Some(front), Some(key))
                if (1..=SHORT_BYTES).contains(&bytes) && key.len() == bytes =>
            {
                self.emitted += 1;
                let probe = Probe::of_front(front, bytes);
                self.pending.push((probe, P::Value::own(value)));
                if self.pending.len() == PENDING_MAX {
                    self.settle();
                }
            }
            _ => self.emit(key, value),
        }
    }
}

impl<P: Program> Gather<P> for MergeTable<'_, P> {
    fn check(&mut self) -> Result<(), EngineError> {
        self.error.take().map_or(Ok(()), Err)
    }

    fn finish(mut self) -> Result<Gathered, EngineError> {
        self.settle();
        self.check()?;
        let (place, emitted) = (self.place, self.emitted);
        if self.spills.is_empty() {
            let (entries, arena) = (&mut self.entries, &self.arena);
            let written = self.spills.finish_in_memory(entries.len(), &mut |run| {
                write_run(place, entries, arena, run)
            })?;
            return Ok(Gathered::from_emitted(emitted, written));
        }
        if !self.entries.is_empty() {
            self.spill();
            self.check()?;
        }
        let Self {
            spills,
            entries,
            arena,
            ..
        } = self;
        // The merge may use all of the memory.
        drop((entries, arena));
        Ok(Gathered::from_emitted(emitted, spills.finish(place)?))
    }
}

struct Sorted<V> {
    prefix: u64,
    partition: u32,
    entry: Entry<V>,
}

fn write_run<P: Program>(
    place: RunContext<'_, P>,
    entries: &mut HashTable<Entry<P::Value>>,
    arena: &Arena,
    run: &mut RunFile<'_>,
) -> Result<(), EngineError> {
    let mut sorted = Vec::with_capacity(entries.len());
    let (mut short, mut other) = ([0; FRONT_BYTES], [0; FRONT_BYTES]);
    for entry in entries.drain() {
        let key = arena.key(entry.probe, &mut short);
        sorted.push(Sorted {
            prefix: key_prefix(key),
            partition: place.partition(EncodedKey::new(key))?,
            entry,
        });
    }
    sorted.sort_unstable_by(|a, b| {
        (a.partition, a.prefix)
            .cmp(&(b.partition, b.prefix))
            .then_with(|| {
                let key = arena.key(a.entry.probe, &mut short);
                key.cmp(arena.key(b.entry.probe, &mut other))
            })
    });
    let mut value = Vec::new();
    for item in &sorted {
        value.clear();
        P::Value::encode(item.entry.value.view(), &mut value);
        if value.len() > VALUE_BYTES_MAX {
            return Err(EngineError::EmittedTooLarge {
                what: "value",
                bytes: value.len(),
                bytes_max: VALUE_BYTES_MAX,
                display: String::new(),
                offset: None,
            });
        }
        run.push(
            item.partition,
            arena.key(item.entry.probe, &mut short),
            &value,
        )?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_keys_are_found_at_their_places() {
        let mut arena = Arena::default();
        let keys = [SHORT_BYTES + 1, KEY_BYTES_MAX, 300, 17].map(|bytes| vec![7; bytes]);
        let places: Vec<Probe> = keys
            .iter()
            .map(|key| arena.add(Probe::from_key(key), key).unwrap())
            .collect();
        for (place, key) in places.iter().zip(&keys) {
            assert!(place.is_long() && arena.get(*place) == key);
            assert_eq!(place.hash(), Probe::from_key(key).hash());
            let same = keys.iter();
            let same = same.filter(|key| arena.is(*place, Probe::from_key(key), key));
            assert_eq!(same.count(), 1);
        }
    }

    #[test]
    fn a_key_is_known_by_the_same_words_whatever_stands_behind_it() {
        let text: Vec<u8> = (1..=64).collect();
        for start in 0..20 {
            for bytes in 1..=SHORT_BYTES {
                let key = &text[start..start + bytes];
                let front = text[start..].first_chunk().unwrap();
                let (alone, within) = (Probe::from_key(key), Probe::of_front(front, bytes));
                assert!(alone == within, "{bytes} bytes at {start}");
                let (text, length) = alone.bytes();
                assert_eq!(&text[..length], key);
                let mut padded = [0; FRONT_BYTES];
                padded[..bytes].copy_from_slice(key);
                assert!(alone == Probe::of_front(&padded, bytes));
            }
        }
    }
}
