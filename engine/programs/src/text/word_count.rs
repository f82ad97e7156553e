//! Counts words.
//!
//! With `words=letters`, a word is a run of letters (`char::is_alphabetic`) with their marks, and
//! bytes that are not UTF-8 separate words. With `words=whitespace`, Unicode white space separates
//! words, and bytes that are not UTF-8 are part of them. Line ends separate words in both cases, so
//! blocks are scanned as a whole and lines are only counted. Users are told about lines that are
//! not UTF-8.
//!
//! With `fold-case=true`, words are counted in lower case (`str::to_lowercase`); bytes that are not
//! UTF-8 stay as they are.

use std::collections::BTreeMap;
use std::io::{self, Write};

use vivat_engine::program::entry::{Built, Format, OracleInput, ProgramEntry, built};
use vivat_engine::program::oracle::part_of;
use vivat_engine::program::parameters::{Parameters, flag};
use vivat_mapreduce::{
    Block, Combiner, Emit, Framing, MapContext, Mapper, Output, Program, ProgramError, Record,
    ReduceContext, Reducer, Values,
};

use super::sums::sum_of;
use super::words::{Reading, Scanner, WORDS, block_of, records_of};
use crate::oracles::words;

pub(crate) const ENTRY: ProgramEntry = ProgramEntry {
    parameters: &[WORDS, flag("fold-case", "count words in lower case")],
    formats: &[Format::Text],
    example: "vivat run word-count data/input/*.txt",
    oracle,
    ..ProgramEntry::new("word-count", "counts how often each word occurs", build)
};

fn build(parameters: &Parameters) -> Built {
    let how = Reading::from_parameters(parameters);
    built(WordCount { how })
}

struct WordCount {
    how: Reading,
}

impl Program for WordCount {
    type Key = Vec<u8>;
    type Value = u64;
    type Mapper<'t> = CountWords;
    type Reducer<'t> = SumCounts;

    const DETERMINISTIC: bool = true;
    const COMBINER: Combiner = Combiner::Merge;

    fn mapper<'t>(&'t self, context: &'t MapContext<'t>) -> Result<CountWords, ProgramError> {
        Ok(CountWords {
            scanner: Scanner::new(self.how, context),
        })
    }

    fn reducer<'t>(&'t self, _: &'t ReduceContext<'t>) -> Result<SumCounts, ProgramError> {
        Ok(SumCounts)
    }

    #[inline]
    fn merge(&self, accumulator: &mut u64, value: u64) {
        *accumulator += value;
    }
}

struct CountWords {
    scanner: Scanner,
}

impl CountWords {
    /// Counts the words in a block of consecutive records.
    fn text<E: Emit<Vec<u8>, u64>>(&mut self, block: &Block<'_>, emit: &mut E) {
        self.scanner.scan(block, |word| {
            emit.emit_slice(word.text, word.range(), 1);
        });
    }
}

impl Mapper<Vec<u8>, u64> for CountWords {
    fn map<E: Emit<Vec<u8>, u64>>(
        &mut self,
        record: Record<'_>,
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        self.text(&block_of(record), emit);
        Ok(())
    }

    fn map_block<E: Emit<Vec<u8>, u64>>(
        &mut self,
        block: &Block<'_>,
        emit: &mut E,
    ) -> Result<u64, ProgramError> {
        match block.framing {
            Framing::Lines => {
                self.text(block, emit);
                Ok(records_of(block))
            }
            Framing::Fixed(_) | Framing::Whole | Framing::Csv => {
                let mut records = 0;
                for record in block.records() {
                    self.map(record, emit)?;
                    records += 1;
                }
                Ok(records)
            }
        }
    }
}

struct SumCounts;

impl Reducer<Vec<u8>, u64> for SumCounts {
    fn reduce<S: Values<u64>>(
        &mut self,
        key: &[u8],
        values: &mut S,
        out: &mut Output<'_>,
    ) -> Result<(), ProgramError> {
        out.pair(key, sum_of(values));
        Ok(())
    }
}

/// Counts words with one sorted map.
fn oracle(
    parameters: &Parameters,
    inputs: &[OracleInput],
    reducers: u32,
    out: &mut dyn Write,
) -> io::Result<()> {
    let letters = parameters.text("words") == "letters";
    let fold_case = parameters.is_true("fold-case");
    let mut counts: BTreeMap<Vec<u8>, u64> = BTreeMap::new();
    for input in inputs {
        for (_, word) in words(&std::fs::read(&input.path)?, letters, fold_case) {
            *counts.entry(word).or_default() += 1;
        }
    }
    for part in 0..reducers as usize {
        for (word, count) in &counts {
            if part_of(word, reducers) == part {
                out.write_all(word)?;
                writeln!(out, "\t{count}")?;
            }
        }
    }
    Ok(())
}
