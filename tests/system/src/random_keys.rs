//! A word count whose maps write other records in every attempt: each word gets a random key. Its
//! sums are right only if all reduces read the same attempt of each map (S16).

use vivat_mapreduce::prelude::*;
use vivat_programs::{ProgramEntry, built};

/// The program, for a worker's catalogue.
pub const ENTRY: ProgramEntry =
    ProgramEntry::new("random-keys", "lists all words", |_| built(RandomKeys));

type Done = Result<(), ProgramError>;

struct RandomKeys;

impl Program for RandomKeys {
    type Key = u64;
    type Value = Vec<u8>;
    type Mapper<'t> = Self;
    type Reducer<'t> = Self;

    fn mapper<'t>(&'t self, _: &'t MapContext<'t>) -> Result<Self, ProgramError> {
        Ok(Self)
    }

    fn reducer<'t>(&'t self, _: &'t ReduceContext<'t>) -> Result<Self, ProgramError> {
        Ok(Self)
    }
}

impl Mapper<u64, Vec<u8>> for RandomKeys {
    fn map<E: Emit<u64, Vec<u8>>>(&mut self, line: Record<'_>, emit: &mut E) -> Done {
        for word in line.bytes.split(|byte| *byte == b' ') {
            emit.emit(rand::random(), word);
        }
        Ok(())
    }
}

impl Reducer<u64, Vec<u8>> for RandomKeys {
    fn reduce<V: Values<Vec<u8>>>(&mut self, _: u64, words: &mut V, out: &mut Output<'_>) -> Done {
        while let Some(word) = words.next() {
            out.pair(word, 1);
        }
        Ok(())
    }
}
