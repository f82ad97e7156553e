//! Tests that a mapper which asks for a few records gets each of them once, from its own split.

#![expect(clippy::unwrap_used, reason = "a helper that fails fails its test")]

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use proptest::prelude::*;
use vivat_engine::Runner;
use vivat_mapreduce::{Emit, MapContext, Mapper, Program, ProgramError, Record, ReduceContext};
use vivat_shared::attempt::counters::MAP_INPUT_BYTES;
use vivat_shared::job::InputFormat;

use crate::common::{Bench, Join};

/// A record: its split, its offset and its bytes.
type Seen = (u32, u64, Vec<u8>);

/// Notes the records that it gets. Without offsets it asks for all.
struct Ask {
    wanted: Option<BTreeSet<u64>>,
    seen: Arc<Mutex<Vec<Seen>>>,
}

impl Program for Ask {
    type Key = Vec<u8>;
    type Value = Vec<u8>;
    type Mapper<'t> = Note<'t>;
    type Reducer<'t> = Join;

    fn mapper<'t>(&'t self, context: &'t MapContext<'t>) -> Result<Note<'t>, ProgramError> {
        Ok(Note(self, context.split))
    }

    fn reducer<'t>(&'t self, _: &'t ReduceContext<'t>) -> Result<Join, ProgramError> {
        Ok(Join)
    }
}

struct Note<'t>(&'t Ask, u32);

impl Mapper<Vec<u8>, Vec<u8>> for Note<'_> {
    fn map<E: Emit<Vec<u8>, Vec<u8>>>(
        &mut self,
        record: Record<'_>,
        _: &mut E,
    ) -> Result<(), ProgramError> {
        let seen = (self.1, record.offset, record.bytes.to_vec());
        self.0.seen.lock().unwrap().push(seen);
        Ok(())
    }

    fn wanted_offsets(&self, _: u64) -> Option<Vec<u64>> {
        Some(self.0.wanted.as_ref()?.iter().copied().collect())
    }
}

/// Maps all splits. Returns the records that the mappers got, and the bytes that count as read.
fn map(bench: &Bench, split_bytes: usize, wanted: Option<BTreeSet<u64>>) -> (Vec<Seen>, u64) {
    let seen = Arc::default();
    let program = Runner::new(Ask {
        wanted,
        seen: Arc::clone(&seen),
    });
    let mut bytes = 0;
    for (split, start) in (0..).zip((0..bench.file.bytes).step_by(split_bytes)) {
        let range = start..bench.file.bytes.min(start + split_bytes as u64);
        bytes += bench.map(&program, split, 1, range).unwrap().counters[MAP_INPUT_BYTES];
    }
    (std::mem::take(&mut seen.lock().unwrap()), bytes)
}

fn check(bench: &Bench, split_bytes: usize, wanted: &BTreeSet<u64>) {
    let (all, _) = map(bench, split_bytes, None);
    let (found, bytes) = map(bench, split_bytes, Some(wanted.clone()));
    assert!(bytes >= bench.file.bytes, "progress reaches the end");
    assert!(found.is_sorted_by(|a, b| a < b), "{found:?}");
    assert!(found.iter().all(|seen| all.contains(seen)), "{found:?}");
    for offset in wanted.range(..bench.file.bytes) {
        let around = all.iter().rfind(|(_, start, _)| start <= offset);
        assert!(around.is_none_or(|it| found.contains(it)), "{offset}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn lines_with_a_wanted_byte_reach_the_mapper_of_their_split(
        text in "\u{feff}?[ab\r\n]{1,60}",
        split_bytes in 4_usize..70,
        wanted in proptest::collection::btree_set(0_u64..60, 0..6),
    ) {
        check(&Bench::new(text.as_bytes()), split_bytes, &wanted);
    }

    #[test]
    fn fixed_records_with_a_wanted_byte_reach_the_mapper_of_their_split(
        text in "([ab\n]{5}){1,12}",
        split_bytes in 4_usize..70,
        wanted in proptest::collection::btree_set(0_u64..60, 0..6),
    ) {
        let mut bench = Bench::new(text.as_bytes());
        bench.format = InputFormat::Fixed(5);
        check(&bench, split_bytes, &wanted);
    }
}

#[test]
fn other_lines_are_left_out_however_long_the_wanted_one_is() {
    let text = format!("first\nb\n{}\nd\ne\nlast", "c".repeat(30_000));
    let bench = Bench::new(text.as_bytes());
    let (found, bytes) = map(&bench, 1 << 20, Some([29_000, 29_001].into()));
    let lengths: Vec<usize> = found.iter().map(|(_, _, line)| line.len()).collect();
    assert_eq!((lengths, bytes), (vec![5, 30_000, 4], bench.file.bytes));
}

#[test]
fn split_of_one_line_end_counts_as_read() {
    check(&Bench::new(b"aa\naa\n"), 5, &BTreeSet::new());
}
