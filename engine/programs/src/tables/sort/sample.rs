//! Takes a sample of the keys and computes cut points from it.
//!
//! One byte is drawn from every 64 bytes of every file. The record that holds the byte is a
//! candidate, and its rank is a hash of the position. The candidates with the lowest ranks are the
//! sample. So the sample depends on the input alone. A long record is drawn more often, so the
//! parts get about the same number of bytes. The output of a map task and the size of the sample
//! are bounded, however large the input is.
//!
//! Ranks do not depend on the records. So in a large file, a map knows in advance which few records
//! can be in the sample, and the engine need not read the others.

use std::collections::{BTreeMap, BinaryHeap};
use std::ops::Range;

use vivat_engine::Runner;
use vivat_engine::program::entry::{Built, Format, ProgramEntry};
use vivat_engine::program::parameters::{Parameters, integer};
use vivat_engine::program::splitmix::mixed;
use vivat_mapreduce::{
    Block, CloseContext, Closed, Emit, Framing, MapContext, Mapper, Output, Parts, Program,
    ProgramError, Ranges, Record, ReduceContext, Reducer, Values,
};
use vivat_shared::limits::REDUCERS_MAX;

use super::key::{self, KeyRule, Keys};
use super::oracle;
use crate::tables::ask::{LIMIT_BY, ORDER_BY, WHERE};
use crate::tables::table::MISSING;
use crate::tables::table::sheet::DERIVE;

pub(crate) const ENTRY: ProgramEntry = ProgramEntry {
    parameters: &[
        key::COLUMN,
        key::DELIMITER,
        key::CSV_COLUMN,
        key::KEY_START,
        key::KEY_BYTES,
        key::NUMERIC,
        key::REVERSE,
        key::RECORD_BYTES,
        WHERE,
        DERIVE,
        ORDER_BY,
        LIMIT_BY,
        MISSING,
        key::TIES,
        integer(
            "parts",
            1..=REDUCERS_MAX as i64,
            "number of parts of the sort",
        ),
    ],
    formats: &[Format::Text, Format::Csv, Format::Fixed],
    example: "vivat run sort-sample data/input/*.txt --reducers 1 -p parts=4",
    oracle: oracle::sample,
    ..ProgramEntry::new(
        "sort-sample",
        "samples the keys of a sort and cuts them into ranges",
        build,
    )
};

/// One byte is drawn from each cell of this size.
pub(super) const CELL_BYTES: u64 = 64;
/// Maximum number of bytes of a key that are kept in the sample. Cut points do not need more.
pub(super) const KEY_BYTES_KEPT: usize = 1024;
/// Number of sampled keys for each part. With this many, the parts differ by a few per cent.
const KEYS_PER_PART: usize = 128;
const KEYS_MIN: usize = 1024;
const KEYS_MAX: usize = 64 * 1024;
/// A map task may emit this many times its fair share of the sample, and at least `SHARE_MIN` keys.
const SHARE_FACTOR: usize = 16;
const SHARE_MIN: usize = 256;

fn build(parameters: &Parameters) -> Built {
    let parts = u32::try_from(parameters.integer("parts"))
        .unwrap_or(1)
        .max(1);
    let program = SortSample {
        rule: KeyRule::from_parameters(parameters)?,
        parts,
        keys_max: keys_max(parts),
    };
    let view = super::view_of(parameters)?.shared();
    Ok(Box::new(Runner::new(program).seeing(view)))
}

/// Returns the number of keys in the sample for a sort into `parts` parts.
pub(super) fn keys_max(parts: u32) -> usize {
    (parts as usize * KEYS_PER_PART).clamp(KEYS_MIN, KEYS_MAX)
}

/// Returns the average distance of the candidates in a file whose ranks are low enough for the
/// sample. With a quarter more of them than keys, a file practically never has too few.
fn gap_bytes(file_bytes: u64, keys_max: usize) -> u64 {
    file_bytes / (keys_max + keys_max / 4) as u64
}

struct SortSample {
    rule: KeyRule,
    parts: u32,
    keys_max: usize,
}

impl Program for SortSample {
    /// The rank of the candidate.
    type Key = u64;
    /// The encoded key, cut to [`KEY_BYTES_KEPT`].
    type Value = Vec<u8>;
    type Mapper<'t> = Draw<'t>;
    type Reducer<'t> = Keep;

    const DETERMINISTIC: bool = true;
    const CLOSES: bool = true;

    /// All files are one table.
    fn table_of(&self, _: &str) -> Option<u32> {
        Some(0)
    }

    fn mapper<'t>(&'t self, context: &'t MapContext<'t>) -> Result<Draw<'t>, ProgramError> {
        let share = self.keys_max * SHARE_FACTOR / context.splits.max(1) as usize;
        Ok(Draw {
            keys: Keys::new(&self.rule, context)?,
            seed: mixed(u64::from(context.file_index)),
            lowest: BinaryHeap::new(),
            found: 0..0,
            key: Vec::new(),
            keys_max: share.max(SHARE_MIN).min(self.keys_max),
            split: context.split_offset..context.split_offset + context.split_bytes,
            gap_bytes: gap_bytes(context.file_bytes, self.keys_max),
        })
    }

    fn reducer<'t>(&'t self, _: &'t ReduceContext<'t>) -> Result<Keep, ProgramError> {
        Ok(Keep {
            left: self.keys_max,
        })
    }

    fn close(&self, _: &CloseContext<'_>, parts: &mut Parts<'_>) -> Result<Closed, ProgramError> {
        let bytes = parts.read_to_end()?;
        let mut keys = Vec::new();
        let mut rest = bytes.as_slice();
        while let Some((length, tail)) = rest.split_first_chunk::<4>() {
            let length = u32::from_le_bytes(*length) as usize;
            let (key, tail) = tail
                .split_at_checked(length)
                .ok_or_else(|| ProgramError::new("the sample of the keys is cut short"))?;
            keys.push(key);
            rest = tail;
        }
        keys.sort_unstable();
        let parts = self.parts as usize;
        let cuts = (1..parts).filter_map(|part| keys.get(part * keys.len() / parts).copied());
        // No key sorts before the empty one. So a cut there would leave the first part empty,
        // without even a header.
        let cuts = cuts.filter(|cut| !cut.is_empty());
        #[expect(clippy::cast_precision_loss, reason = "it is at most some thousands")]
        let sampled = keys.len() as f64;
        Ok(Closed {
            broadcast: Ranges::encode(cuts),
            metrics: BTreeMap::from([("sampled_keys".to_owned(), sampled)]),
            again: false,
        })
    }
}

struct Draw<'t> {
    keys: Keys<'t>,
    seed: u64,
    /// The candidates with the lowest ranks so far, the highest rank on top.
    lowest: BinaryHeap<(u64, Vec<u8>)>,
    keys_max: usize,
    split: Range<u64>,
    /// See [`gap_bytes`].
    gap_bytes: u64,
    /// The file range of the last record that was looked up; `key` caches its key. A long record is
    /// drawn many times, but read only once.
    found: Range<u64>,
    key: Vec<u8>,
}

/// The range of a record in a block, with its line end, and its bytes, without the line end.
type Around<'b> = (Range<usize>, &'b [u8]);

impl Draw<'_> {
    /// Returns the rank of a cell and the position that is drawn in it.
    #[inline]
    fn draw(&self, cell: u64) -> (u64, u64) {
        let rank = mixed(self.seed ^ cell);
        (rank, cell * CELL_BYTES + rank % CELL_BYTES)
    }

    #[inline]
    fn is_wanted(&self, rank: u64) -> bool {
        self.lowest.len() < self.keys_max
            || self
                .lowest
                .peek()
                .is_some_and(|(highest, _)| rank < *highest)
    }

    fn look_up(&mut self, offset: u64, (range, bytes): Around<'_>) -> Result<(), ProgramError> {
        self.found = offset + range.start as u64..offset + range.end as u64;
        let offset = self.found.start;
        let key = self.keys.extract(Record { bytes, offset })?.key;
        self.key.clear();
        self.key
            .extend_from_slice(&key[..key.len().min(KEY_BYTES_KEPT)]);
        Ok(())
    }

    /// Adds the candidates from `bytes`, which begin at `offset` in the file. `find` gets the end
    /// of an earlier record and a position, and returns the record at that position.
    fn sample<'b>(
        &mut self,
        offset: u64,
        bytes: &'b [u8],
        mut find: impl FnMut(usize, usize) -> Around<'b>,
    ) -> Result<(), ProgramError> {
        let end = offset + bytes.len() as u64;
        let within = |place: u64| usize::try_from(place.saturating_sub(offset)).unwrap_or(0);
        for cell in offset / CELL_BYTES..end.div_ceil(CELL_BYTES) {
            let (rank, place) = self.draw(cell);
            if !(offset..end).contains(&place) || !self.is_wanted(rank) {
                continue;
            }
            if !self.found.contains(&place) {
                self.look_up(offset, find(within(self.found.end), within(place)))?;
            }
            self.lowest.push((rank, self.key.clone()));
            if self.lowest.len() > self.keys_max {
                self.lowest.pop();
            }
        }
        Ok(())
    }
}

impl Mapper<u64, Vec<u8>> for Draw<'_> {
    fn map<E: Emit<u64, Vec<u8>>>(
        &mut self,
        record: Record<'_>,
        _: &mut E,
    ) -> Result<(), ProgramError> {
        let bytes = record.bytes;
        self.sample(record.offset, bytes, |_, _| (0..bytes.len(), bytes))
    }

    fn map_block<E: Emit<u64, Vec<u8>>>(
        &mut self,
        block: &Block<'_>,
        emit: &mut E,
    ) -> Result<u64, ProgramError> {
        self.keys.rule.check_framing(block.framing)?;
        let bytes = block.bytes;
        match block.framing {
            Framing::Lines => {
                self.sample(block.offset, bytes, |behind, at| {
                    line_around(bytes, behind, at)
                })?;
                let ends = memchr::memchr_iter(b'\n', bytes).count() as u64;
                let unended = !bytes.is_empty() && !bytes.ends_with(b"\n");
                Ok(ends + u64::from(unended))
            }
            Framing::Fixed(unit) => {
                let unit = unit.max(1) as usize;
                self.sample(block.offset, bytes, |_, at| {
                    let start = at - at % unit;
                    let range = start..bytes.len().min(start + unit);
                    (range.clone(), &bytes[range])
                })?;
                Ok(bytes.len().div_ceil(unit) as u64)
            }
            Framing::Whole | Framing::Csv => {
                let mut records = 0;
                for record in block.records() {
                    self.map(record, emit)?;
                    records += 1;
                }
                Ok(records)
            }
        }
    }

    fn wanted_offsets(&self, gap_bytes: u64) -> Option<Vec<u64>> {
        if self.gap_bytes < gap_bytes.max(CELL_BYTES) {
            return None;
        }
        let rank_max = u64::MAX / self.gap_bytes * CELL_BYTES;
        let cells = self.split.start / CELL_BYTES..self.split.end.div_ceil(CELL_BYTES);
        let drawn = cells.map(|cell| self.draw(cell));
        let low = drawn.filter(|(rank, _)| *rank <= rank_max);
        Some(low.map(|(_, place)| place).collect())
    }

    fn finish<E: Emit<u64, Vec<u8>>>(self, emit: &mut E) -> Result<(), ProgramError> {
        for (rank, key) in self.lowest {
            emit.emit(rank, &key);
        }
        Ok(())
    }
}

/// Returns the line that contains the byte at `at`, including its line end. An earlier line ends at
/// `behind`, so the search does not go back further and reads no byte twice.
fn line_around(bytes: &[u8], behind: usize, at: usize) -> Around<'_> {
    let start = memchr::memrchr(b'\n', &bytes[behind..at]).map_or(behind, |end| behind + end + 1);
    let length = memchr::memchr(b'\n', &bytes[at..]);
    let end = length.map_or(bytes.len(), |length| at + length);
    let line = &bytes[start..end];
    let line = line.strip_suffix(b"\r").unwrap_or(line);
    (start..bytes.len().min(end + 1), line)
}

/// Writes the keys with the lowest ranks, each after its length.
struct Keep {
    left: usize,
}

impl Reducer<u64, Vec<u8>> for Keep {
    fn reduce<S: Values<Vec<u8>>>(
        &mut self,
        _: u64,
        values: &mut S,
        out: &mut Output<'_>,
    ) -> Result<(), ProgramError> {
        while self.left > 0
            && let Some(key) = values.next()
        {
            self.left -= 1;
            let length = u32::try_from(key.len()).unwrap_or(u32::MAX);
            out.raw(&length.to_le_bytes());
            out.record(key);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use vivat_engine::program::entry::check_parameters;

    #[test]
    fn offsets_that_a_map_asks_for_include_all_of_the_sample() {
        const FILE_BYTES: u64 = 4 << 20;
        let parts = BTreeMap::from([("parts".to_owned(), "4".to_owned())]);
        let parameters = check_parameters(&ENTRY, &parts).expect("it takes parts");
        let rule = KeyRule::from_parameters(&parameters).expect("they go together");
        for seed in (0..4).map(mixed) {
            let draw = Draw {
                keys: Keys::of_lines(&rule),
                seed,
                lowest: BinaryHeap::new(),
                keys_max: KEYS_MIN,
                split: 0..FILE_BYTES,
                gap_bytes: gap_bytes(FILE_BYTES, KEYS_MIN),
                found: 0..0,
                key: Vec::new(),
            };
            assert_eq!(draw.wanted_offsets(FILE_BYTES / 1_000), None);
            let wanted = draw.wanted_offsets(0).expect("any gap will do");
            assert!(wanted.len() < KEYS_MIN * 3 / 2, "{}", wanted.len());
            let cells = 0..FILE_BYTES / CELL_BYTES;
            let mut all: Vec<_> = cells.map(|cell| draw.draw(cell)).collect();
            all.sort_unstable();
            let is_wanted = |(_, place): &(u64, u64)| wanted.binary_search(place).is_ok();
            assert!(all[..KEYS_MIN].iter().all(is_wanted));
        }
    }

    /// If each draw read the line again, a file of 2 MB with one long line would take 14 s.
    #[test]
    fn long_line_is_looked_up_once_however_often_it_is_drawn() {
        let parts = BTreeMap::from([("parts".to_owned(), "4".to_owned())]);
        let parameters = check_parameters(&ENTRY, &parts).expect("it takes parts");
        let rule = KeyRule::from_parameters(&parameters).expect("they go together");
        let mut text = b"short\n".to_vec();
        text.resize(2_000_000, b'x');
        text.extend_from_slice(b"\nlast\n");
        let mut draw = Draw {
            keys: Keys::of_lines(&rule),
            seed: 7,
            lowest: BinaryHeap::new(),
            keys_max: 1024,
            split: 0..0,
            gap_bytes: 0,
            found: 0..0,
            key: Vec::new(),
        };
        let mut looked_at = 0;
        let drawn = draw.sample(0, &text, |behind, at| {
            let found = line_around(&text, behind, at);
            looked_at += found.0.end - behind;
            found
        });
        assert_eq!(drawn, Ok(()));
        assert_eq!(draw.lowest.len(), 1024);
        assert!(looked_at <= text.len(), "{looked_at} of {}", text.len());
    }
}
