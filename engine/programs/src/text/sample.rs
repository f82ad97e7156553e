//! Takes a sample of the lines that is the same every time.
//!
//! The hash of a line's bytes and of `seed` decides whether the line is in the sample. So equal
//! lines are all in the sample or all out, and splits and workers do not matter. With `fraction`,
//! every line has that chance, and parts are sorted by line. With `count`, the lines with the
//! smallest hashes are taken and printed in the order of their hashes, all in the first part.

use std::collections::{BTreeMap, BinaryHeap};
use std::io::{self, Write};

use vivat_engine::program::entry::{Built, Format, OracleInput, ProgramEntry, built};
use vivat_engine::program::oracle::{lines, part_of};
use vivat_engine::program::parameters::{ParameterKind, ParameterSpec, Parameters, integer};
use vivat_mapreduce::{
    Combiner, Emit, EncodedKey, MapContext, Mapper, Output, Program, ProgramError, Record,
    ReduceContext, Reducer, Values,
};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::tables::tuple::first_partition;

pub(crate) const ENTRY: ProgramEntry = ProgramEntry {
    parameters: &[
        ParameterSpec {
            name: "fraction",
            kind: ParameterKind::Number { min: 0.0, max: 1.0 },
            default: Some(FRACTION),
            help: "the chance of each line, from 0 to 1; not together with `count`",
        },
        integer(
            "count",
            0..=1_000_000,
            "take this many lines; 0 to use `fraction`",
        )
        .or("0"),
        integer("seed", 0..=i64::MAX, "another seed gives another sample").or("1"),
    ],
    formats: &[Format::Text],
    example: "vivat run sample data/input/access.log -p fraction=0.2",
    oracle,
    ..ProgramEntry::new(
        "sample",
        "takes a sample of the lines, the same one every time",
        build,
    )
};

fn build(parameters: &Parameters) -> Built {
    let seed = parameters.integer("seed").unsigned_abs();
    if parameters.integer("count") > 0 && parameters.text("fraction") != FRACTION {
        let detail = "it cannot be used together with `count`: leave one of them out";
        return Err(parameters.error("fraction", detail.to_owned()));
    }
    let take = match usize::try_from(parameters.integer("count")) {
        Ok(0) | Err(_) => Take::Below(threshold(parameters)),
        Ok(count) => Take::Smallest(count),
    };
    built(Sample { seed, take })
}

/// The default fraction.
const FRACTION: &str = "0.01";

/// Returns the number of hashes that the fraction selects. Hashes below it are taken.
fn threshold(parameters: &Parameters) -> u128 {
    let fraction = parameters.number("fraction");
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "it is from 0 to 2^64"
    )]
    let below = (fraction * 2_f64.powi(64)) as u128;
    below
}

/// Which hashes are taken.
#[derive(Debug, Clone, Copy)]
enum Take {
    Below(u128),
    Smallest(usize),
}

struct Sample {
    seed: u64,
    take: Take,
}

/// Hash (0 if the order does not depend on it), line.
type Line = (u64, Vec<u8>);

impl Program for Sample {
    type Key = Line;
    type Value = u64;
    type Mapper<'t> = Choose;
    type Reducer<'t> = Print;

    const DETERMINISTIC: bool = true;
    const COMBINER: Combiner = Combiner::Merge;

    fn mapper<'t>(&'t self, _: &'t MapContext<'t>) -> Result<Choose, ProgramError> {
        Ok(Choose {
            seed: self.seed,
            take: self.take,
            smallest: BinaryHeap::new(),
        })
    }

    fn reducer<'t>(&'t self, _: &'t ReduceContext<'t>) -> Result<Print, ProgramError> {
        let left = match self.take {
            Take::Below(_) => u64::MAX,
            Take::Smallest(count) => count as u64,
        };
        Ok(Print { left })
    }

    fn merge(&self, accumulator: &mut u64, value: u64) {
        *accumulator += value;
    }

    fn partition(&self, key: EncodedKey<'_>, context: &MapContext<'_>) -> u32 {
        match self.take {
            Take::Smallest(_) => 0,
            // The line follows the hash.
            Take::Below(_) => {
                let line = key.bytes().get(8..).unwrap_or_default();
                first_partition(line, context.partitions)
            }
        }
    }
}

struct Choose {
    seed: u64,
    take: Take,
    /// The smallest hashes so far, with the largest of them on top.
    smallest: BinaryHeap<u64>,
}

impl Mapper<Line, u64> for Choose {
    #[inline]
    fn map<E: Emit<Line, u64>>(
        &mut self,
        record: Record<'_>,
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        let hash = xxh3_64_with_seed(record.bytes, self.seed);
        match self.take {
            Take::Below(threshold) if u128::from(hash) < threshold => {
                emit.emit((0, record.bytes), 1);
            }
            Take::Below(_) => {}
            // A line that is not among this task's smallest cannot be among the smallest overall.
            // Lines that are later evicted from the heap have already been sent; the reducer drops
            // them.
            Take::Smallest(count) => {
                if self.smallest.len() == count {
                    if self.smallest.peek().is_some_and(|most| hash > *most) {
                        return Ok(());
                    }
                    self.smallest.pop();
                }
                self.smallest.push(hash);
                emit.emit((hash, record.bytes), 1);
            }
        }
        Ok(())
    }
}

struct Print {
    left: u64,
}

impl Reducer<Line, u64> for Print {
    fn reduce<S: Values<u64>>(
        &mut self,
        (_, line): (u64, std::borrow::Cow<'_, [u8]>),
        values: &mut S,
        out: &mut Output<'_>,
    ) -> Result<(), ProgramError> {
        while let Some(times) = values.next() {
            let times = times.min(self.left);
            self.left -= times;
            for _ in 0..times {
                out.line(&line);
            }
        }
        Ok(())
    }
}

/// Reads all lines, then takes those that belong to the sample.
fn oracle(
    parameters: &Parameters,
    inputs: &[OracleInput],
    reducers: u32,
    out: &mut dyn Write,
) -> io::Result<()> {
    let seed = parameters.integer("seed").unsigned_abs();
    let mut by_hash: BTreeMap<u64, Vec<Vec<u8>>> = BTreeMap::new();
    for input in inputs {
        for line in lines(&std::fs::read(&input.path)?) {
            let hash = xxh3_64_with_seed(&line, seed);
            by_hash.entry(hash).or_default().push(line);
        }
    }
    let all = by_hash.into_iter().flat_map(|(hash, mut lines)| {
        lines.sort();
        lines.into_iter().map(move |line| (hash, line))
    });
    let count = usize::try_from(parameters.integer("count")).unwrap_or(0);
    if count > 0 {
        for (_, line) in all.take(count) {
            out.write_all(&line)?;
            out.write_all(b"\n")?;
        }
        return Ok(());
    }
    let fraction: f64 = parameters
        .text("fraction")
        .parse()
        .map_err(io::Error::other)?;
    let mut parts = vec![Vec::new(); reducers as usize];
    for (hash, line) in all {
        if fraction >= 1.0 || (hash as f64) < fraction * 2_f64.powi(64) {
            parts[part_of(&line, reducers)].push(line);
        }
    }
    for part in &mut parts {
        part.sort();
        for line in part {
            out.write_all(line)?;
            out.write_all(b"\n")?;
        }
    }
    Ok(())
}
