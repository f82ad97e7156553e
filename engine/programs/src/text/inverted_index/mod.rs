//! An inverted index: lists for each word the documents that contain it.
//!
//! A document is an input file, with the name that the user typed. Each word is followed by its
//! documents, sorted by name. Each document has the number of occurrences or, with
//! `positions=true`, their byte offsets.
//!
//! Records contain file numbers instead of names. Each map sends its file's name once to every
//! reduce, with a key that sorts before all words.

mod key;
mod oracle;
mod positions;

use vivat_engine::Runner;
use vivat_engine::program::entry::{Built, Format, ProgramEntry};
use vivat_engine::program::parameters::{Parameters, flag};
use vivat_mapreduce::{
    Block, Combiner, Emit, EncodedKey, MapContext, Mapper, Output, Program, ProgramError, Record,
    ReduceContext, Reducer, Values,
};

use super::words::{Reading, Scanner, WORDS, block_of, records_of};
use key::{IndexKey, Names, Posting, View};

pub(crate) const ENTRY: ProgramEntry = ProgramEntry {
    parameters: &[
        WORDS,
        flag("fold-case", "convert words to lower case"),
        flag(
            "positions",
            "print the byte offsets of the word instead of its count",
        ),
    ],
    formats: &[Format::Text, Format::WholeFile],
    example: "vivat run inverted-index data/input/*.txt",
    oracle: oracle::oracle,
    ..ProgramEntry::new(
        "inverted-index",
        "lists for each word the documents it occurs in, with counts or positions",
        build,
    )
};

fn build(parameters: &Parameters) -> Built {
    let how = Reading::from_parameters(parameters);
    Ok(if parameters.is_true("positions") {
        Box::new(Runner::new(positions::PositionIndex { how }))
    } else {
        Box::new(Runner::new(CountIndex { how }))
    })
}

struct CountIndex {
    how: Reading,
}

impl Program for CountIndex {
    type Key = IndexKey;
    type Value = Posting;
    type Mapper<'t> = CountWords<'t>;
    type Reducer<'t> = PrintCounts;

    const DETERMINISTIC: bool = true;
    const COMBINER: Combiner = Combiner::Merge;

    fn mapper<'t>(&'t self, context: &'t MapContext<'t>) -> Result<CountWords<'t>, ProgramError> {
        Ok(CountWords {
            scanner: Scanner::new(self.how, context),
            context,
        })
    }

    fn reducer<'t>(&'t self, _: &'t ReduceContext<'t>) -> Result<PrintCounts, ProgramError> {
        Ok(PrintCounts {
            names: Names::default(),
            postings: Vec::new(),
        })
    }

    /// All postings of a map task have the same file.
    #[inline]
    fn merge(&self, accumulator: &mut Posting, value: Posting) {
        accumulator.add(value);
    }

    #[inline]
    fn partition(&self, key: EncodedKey<'_>, context: &MapContext<'_>) -> u32 {
        key::partition(key, context.partitions)
    }
}

struct CountWords<'t> {
    scanner: Scanner,
    context: &'t MapContext<'t>,
}

impl CountWords<'_> {
    #[inline]
    fn text<E: Emit<IndexKey, Posting>>(&mut self, block: &Block<'_>, emit: &mut E) {
        let one = Posting::new(self.context.file_index, 1);
        self.scanner.scan(block, |word| {
            emit.emit_slice(word.text, word.range(), one);
        });
    }
}

impl Mapper<IndexKey, Posting> for CountWords<'_> {
    fn map<E: Emit<IndexKey, Posting>>(
        &mut self,
        record: Record<'_>,
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        self.text(&block_of(record), emit);
        Ok(())
    }

    fn map_block<E: Emit<IndexKey, Posting>>(
        &mut self,
        block: &Block<'_>,
        emit: &mut E,
    ) -> Result<u64, ProgramError> {
        self.text(block, emit);
        Ok(records_of(block))
    }

    fn finish<E: Emit<IndexKey, Posting>>(self, emit: &mut E) -> Result<(), ProgramError> {
        let nothing = Posting::new(self.context.file_index, 0);
        key::tell_name(self.context, |key| emit.emit(key, nothing));
        Ok(())
    }
}

struct PrintCounts {
    names: Names,
    /// Rank of the name, and number of occurrences.
    postings: Vec<(u32, u64)>,
}

impl Reducer<IndexKey, Posting> for PrintCounts {
    fn reduce<S: Values<Posting>>(
        &mut self,
        key: View<'_>,
        values: &mut S,
        out: &mut Output<'_>,
    ) -> Result<(), ProgramError> {
        let word = match key {
            View::File { file, name, .. } => return self.names.learn(file, name),
            View::Word(word) => word,
        };
        self.names.rank();
        self.postings.clear();
        while let Some(posting) = values.next() {
            let rank = self.names.rank_of(posting.file())?;
            match self.postings.last_mut() {
                Some((last, count)) if *last == rank => *count += posting.count(),
                Some(_) | None => self.postings.push((rank, posting.count())),
            }
        }
        self.postings.sort_unstable_by_key(|(rank, _)| *rank);
        out.raw(word);
        for of_file in self.postings.chunk_by(|a, b| a.0 == b.0) {
            let count: u64 = of_file.iter().map(|(_, count)| count).sum();
            out.raw(b"\t");
            out.raw(self.names.name(of_file[0].0));
            out.raw(b":");
            out.raw(itoa::Buffer::new().format(count).as_bytes());
        }
        out.end_record();
        Ok(())
    }
}
