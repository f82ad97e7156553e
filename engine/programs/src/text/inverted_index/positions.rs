//! The index with positions: every occurrence is a record.
//!
//! Occurrences reach the reducer ordered by file and offset. If files are numbered in the order of
//! their names, as for a single glob, they are streamed to the output. Otherwise the occurrences of
//! each word are collected and sorted.

use vivat_mapreduce::{
    Block, Emit, EncodedKey, MapContext, Mapper, Output, Program, ProgramError, Record,
    ReduceContext, Reducer, Values,
};

use super::key::{self, IndexKey, Names, View};
use crate::text::words::{Reading, Scanner, block_of, records_of};

/// File, and byte offset in it.
type Position = (u64, u64);

pub(super) struct PositionIndex {
    pub(super) how: Reading,
}

impl Program for PositionIndex {
    type Key = IndexKey;
    type Value = Position;
    type Mapper<'t> = PlaceWords<'t>;
    type Reducer<'t> = PrintPlaces;

    const DETERMINISTIC: bool = true;

    fn mapper<'t>(&'t self, context: &'t MapContext<'t>) -> Result<PlaceWords<'t>, ProgramError> {
        Ok(PlaceWords {
            scanner: Scanner::new(self.how, context),
            context,
        })
    }

    fn reducer<'t>(&'t self, _: &'t ReduceContext<'t>) -> Result<PrintPlaces, ProgramError> {
        Ok(PrintPlaces {
            names: Names::default(),
            places: Vec::new(),
        })
    }

    #[inline]
    fn partition(&self, key: EncodedKey<'_>, context: &MapContext<'_>) -> u32 {
        key::partition(key, context.partitions)
    }
}

pub(super) struct PlaceWords<'t> {
    scanner: Scanner,
    context: &'t MapContext<'t>,
}

impl PlaceWords<'_> {
    fn text<E: Emit<IndexKey, Position>>(&mut self, block: &Block<'_>, emit: &mut E) {
        let file = u64::from(self.context.file_index);
        self.scanner.scan(block, |word| {
            emit.emit(
                View::Word(word.bytes()),
                (file, block.offset + word.at as u64),
            );
        });
    }
}

impl Mapper<IndexKey, Position> for PlaceWords<'_> {
    fn map<E: Emit<IndexKey, Position>>(
        &mut self,
        record: Record<'_>,
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        self.text(&block_of(record), emit);
        Ok(())
    }

    fn map_block<E: Emit<IndexKey, Position>>(
        &mut self,
        block: &Block<'_>,
        emit: &mut E,
    ) -> Result<u64, ProgramError> {
        self.text(block, emit);
        Ok(records_of(block))
    }

    fn finish<E: Emit<IndexKey, Position>>(self, emit: &mut E) -> Result<(), ProgramError> {
        let file = u64::from(self.context.file_index);
        key::tell_name(self.context, |key| emit.emit(key, (file, 0)));
        Ok(())
    }
}

pub(super) struct PrintPlaces {
    names: Names,
    /// Rank of the name, and byte offset.
    places: Vec<(u32, u64)>,
}

impl Reducer<IndexKey, Position> for PrintPlaces {
    fn reduce<S: Values<Position>>(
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
        let is_sorted = self.names.is_sorted();
        let mut writer = Writer {
            names: &self.names,
            rank: None,
        };
        self.places.clear();
        out.raw(word);
        while let Some((file, at)) = values.next() {
            let rank = self
                .names
                .rank_of(u32::try_from(file).unwrap_or(u32::MAX))?;
            if is_sorted {
                writer.write(rank, at, out);
            } else {
                self.places.push((rank, at));
            }
        }
        self.places.sort_unstable();
        for (rank, at) in &self.places {
            writer.write(*rank, *at, out);
        }
        out.end_record();
        Ok(())
    }
}

struct Writer<'r> {
    names: &'r Names,
    /// Rank of the document that is being written.
    rank: Option<u32>,
}

impl Writer<'_> {
    fn write(&mut self, rank: u32, at: u64, out: &mut Output<'_>) {
        if self.rank == Some(rank) {
            out.raw(b",");
        } else {
            self.rank = Some(rank);
            out.raw(b"\t");
            out.raw(self.names.name(rank));
            out.raw(b":");
        }
        out.raw(itoa::Buffer::new().format(at).as_bytes());
    }
}
