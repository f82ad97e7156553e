//! The traits of a program.
//!
//! The order of values is guaranteed: the values of a key reach its reducer in the order of the map
//! tasks, and within a task in the order of emission. A combiner only combines neighbours in this
//! order. Which neighbours it gets at a time depends on memory, so a combiner must be exactly
//! associative. A sum of integers is associative; a sum of floats is not, so it belongs in the
//! reducer.

use std::ops::Range;

use crate::close::{CloseContext, Closed, Parts};
use crate::coded::CodedRows;
use crate::context::{MapContext, ReduceContext};
use crate::csv::{CsvFields, CsvHeader};
use crate::error::ProgramError;
use crate::key::{Key, TextKey};
use crate::output::Output;
use crate::partition::EncodedKey;
use crate::record::{Block, Record};
use crate::value::Value;

/// What happens to records between map and shuffle.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Combiner {
    /// Nothing: every emitted record is sent.
    #[default]
    None,
    /// [`Program::merge`]: the values of a key are merged in a hash table as they are emitted. This
    /// is the fastest choice if keys repeat.
    Merge,
    /// [`Program::combine`]: called with the values of a key whenever a sorted run is written or
    /// merged.
    Combine,
}

/// A map-shuffle-reduce program. One instance serves all tasks of a worker.
pub trait Program: Send + Sync + 'static {
    /// Type of the keys.
    type Key: Key;
    /// Type of the values.
    type Value: Value;
    /// State of one map task.
    type Mapper<'t>: Mapper<Self::Key, Self::Value>
    where
        Self: 't;
    /// State of one reduce task.
    type Reducer<'t>: Reducer<Self::Key, Self::Value>
    where
        Self: 't;

    /// What happens to records between map and shuffle.
    const COMBINER: Combiner = Combiner::None;

    /// Whether a map task leads to the same result whenever it runs. If not, the records of a task
    /// that runs again are compared with those before, and all reduces begin again if they differ.
    /// Set this only if it is true: a mapper that uses chance or a clock would lose records.
    const DETERMINISTIC: bool = false;

    /// Whether the program uses only columns whose names occur in its parameters. The other columns
    /// of a table may then be read as empty.
    const NAMES_ITS_COLUMNS: bool = false;

    /// Has no effect.
    #[deprecated(note = "mappers always get records")]
    const TAKES_ROWS: bool = false;

    /// Whether the program implements [`Program::close`]. If it does not, the command line refuses
    /// a step with several rounds.
    const CLOSES: bool = false;

    /// Whether one task may map several small files in turn, if a job has thousands of them. Each
    /// file still gets its own mapper. Set this to false if even a small file is slow to map.
    const COMBINES_FILES: bool = true;

    /// Returns true if one mapper may map several small text files in turn. That saves time if a
    /// mapper is slow to start. [`Mapper::begin_file`] marks the start of each file. If there are
    /// few files, or the workers are older, each file still gets its own mapper.
    fn joins_files(&self) -> bool {
        false
    }

    /// Returns the number of the table that a file belongs to, if the program reads several files
    /// as one table. `display` is the file's name as the user typed it. The files of a table may
    /// have different columns: the program then sees the union of the columns, matched by name, and
    /// empty fields where a file lacks one. By default, each file has its own columns.
    fn table_of(&self, display: &str) -> Option<u32> {
        let _ = display;
        None
    }

    /// Is never called.
    #[deprecated(note = "a plan finds all columns")]
    fn names_that_matter(&self, header: &CsvHeader) -> Option<Vec<String>> {
        let _ = header;
        None
    }

    /// Starts a map task.
    ///
    /// # Errors
    ///
    /// The attempt fails with the program's error.
    fn mapper<'t>(&'t self, context: &'t MapContext<'t>) -> Result<Self::Mapper<'t>, ProgramError>;

    /// Starts a reduce task.
    ///
    /// # Errors
    ///
    /// The attempt fails with the program's error.
    fn reducer<'t>(
        &'t self,
        context: &'t ReduceContext<'t>,
    ) -> Result<Self::Reducer<'t>, ProgramError>;

    /// Merges `value` into `accumulator`, for [`Combiner::Merge`]. Must be associative. The
    /// accumulator always holds the earlier values.
    #[inline]
    fn merge(&self, accumulator: &mut Self::Value, value: <Self::Value as Value>::View<'_>) {
        let _ = (accumulator, value);
    }

    /// Emits fewer values in place of `values`, for [`Combiner::Combine`]. The default emits them
    /// all.
    fn combine<S: Values<Self::Value>, E: EmitValue<Self::Value>>(
        &self,
        key: <Self::Key as Key>::Decoded<'_>,
        values: &mut S,
        emit: &mut E,
    ) {
        let _ = key;
        while let Some(value) = values.next() {
            emit.emit(value);
        }
    }

    /// Returns the partition of a key: less than `context.partitions`, and always the same for the
    /// same key in a round. The default is [`partition_of`](crate::partition_of).
    #[inline]
    fn partition(&self, key: EncodedKey<'_>, context: &MapContext<'_>) -> u32 {
        key.partition(context.partitions)
    }

    /// Ends a round: reads what its reduces wrote, and returns the data for the next tasks and
    /// whether another round is needed.
    ///
    /// It may run more than once, but only one result counts, so it must return the same for the
    /// same parts. This example repeats until the mean no longer changes:
    ///
    /// ```
    /// use std::collections::BTreeMap;
    /// use std::io::Read;
    /// use vivat_mapreduce::{CloseContext, Closed, Parts, ProgramError};
    ///
    /// fn close(
    ///     context: &CloseContext<'_>,
    ///     parts: &mut Parts<'_>,
    /// ) -> Result<Closed, ProgramError> {
    ///     let mut text = String::new();
    ///     while let Some(mut part) = parts.next()? {
    ///         part.read_to_string(&mut text).map_err(ProgramError::part)?;
    ///     }
    ///     let numbers: Vec<f64> = text.lines().filter_map(|line| line.parse().ok()).collect();
    ///     let mean = numbers.iter().sum::<f64>() / numbers.len().max(1) as f64;
    ///     let broadcast = mean.to_string().into_bytes();
    ///     Ok(Closed {
    ///         again: broadcast != context.broadcast,
    ///         broadcast,
    ///         metrics: BTreeMap::from([("mean".to_owned(), mean)]),
    ///     })
    /// }
    /// ```
    ///
    /// # Errors
    ///
    /// The attempt fails with the program's error. The default always fails, because a program that
    /// does not implement this function cannot close rounds.
    fn close(
        &self,
        context: &CloseContext<'_>,
        parts: &mut Parts<'_>,
    ) -> Result<Closed, ProgramError> {
        let _ = (context, parts);
        Err(ProgramError::new("this program does not close rounds"))
    }
}

/// The state of one map task.
pub trait Mapper<K: Key, V: Value> {
    /// Begins a file, if the mapper gets [several](MapContext::joins_files). `file` describes it.
    ///
    /// # Errors
    ///
    /// The attempt fails with the program's error.
    fn begin_file<E: Emit<K, V>>(
        &mut self,
        file: &MapContext<'_>,
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        let _ = (file, emit);
        Ok(())
    }

    /// Maps one record.
    ///
    /// # Errors
    ///
    /// The attempt fails with the program's error.
    fn map<E: Emit<K, V>>(&mut self, record: Record<'_>, emit: &mut E) -> Result<(), ProgramError>;

    /// Maps a block of whole records and returns their number. The default calls [`Mapper::map`]
    /// for each.
    ///
    /// # Errors
    ///
    /// The attempt fails with the program's error.
    #[inline]
    fn map_block<E: Emit<K, V>>(
        &mut self,
        block: &Block<'_>,
        emit: &mut E,
    ) -> Result<u64, ProgramError> {
        let mut records = 0;
        for record in block.records() {
            self.map(record, emit)
                .map_err(|error| error.or_at(record.offset))?;
            records += 1;
        }
        Ok(records)
    }

    /// Is never called.
    ///
    /// # Errors
    ///
    /// The default always fails.
    #[deprecated(note = "mappers always get records")]
    fn map_row<E: Emit<K, V>>(
        &mut self,
        row: CsvFields<'_>,
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        let _ = (row, emit);
        Err(ProgramError::new("this program does not take rows"))
    }

    /// Is never called.
    #[deprecated(note = "mappers always get records")]
    fn map_coded<E: Emit<K, V>>(&mut self, rows: &CodedRows<'_>, emit: &mut E) -> bool {
        let _ = (rows, emit);
        false
    }

    /// Returns offsets of the split in ascending order, if the mapper needs only the records that
    /// contain these bytes. The engine may then leave out other records. Returns `None`, as the
    /// default does, if the offsets would be less than `gap_bytes` apart on average.
    fn wanted_offsets(&self, gap_bytes: u64) -> Option<Vec<u64>> {
        let _ = gap_bytes;
        None
    }

    /// Ends the task. This is the last chance to emit.
    ///
    /// # Errors
    ///
    /// The attempt fails with the program's error.
    fn finish<E: Emit<K, V>>(self, emit: &mut E) -> Result<(), ProgramError>
    where
        Self: Sized,
    {
        let _ = emit;
        Ok(())
    }
}

/// Takes what a mapper emits. Emitting returns no error: if a disk is full, the engine ends the
/// task after the current block.
pub trait Emit<K: Key, V: Value> {
    /// Emits one record.
    fn emit(&mut self, key: K::View<'_>, value: V::View<'_>);

    /// Emits a value that the mapper has already merged from `records` records, for programs with
    /// [`Combiner::Merge`]. All of these records count as emitted in the job's counters.
    #[inline]
    fn emit_merged(&mut self, key: K::View<'_>, value: V::View<'_>, records: u64) {
        let _ = records;
        self.emit(key, value);
    }

    /// Returns true if the task has failed and emitting is pointless. A program that could emit
    /// forever should check this. False does not mean that everything went well.
    fn has_failed(&self) -> bool {
        false
    }

    /// Emits a record whose key is a slice of `text`. Implementations may read the bytes after a
    /// short slice: that is faster than a branch on its length.
    ///
    /// # Panics
    ///
    /// Panics if the text is shorter than the slice.
    #[inline]
    fn emit_slice(&mut self, text: &[u8], slice: Range<usize>, value: V::View<'_>)
    where
        K: TextKey,
    {
        self.emit(K::of_text(&text[slice]), value);
    }
}

/// Takes what a combiner emits for one key.
pub trait EmitValue<V: Value> {
    /// Emits one value.
    fn emit(&mut self, value: V::View<'_>);
}

/// The values of one key, streamed: each is valid until the next one is read.
pub trait Values<V: Value> {
    /// Returns the next value, or `None` after the last. The values also end early if a segment is
    /// damaged; then the engine fails the task, whatever the reducer does.
    fn next(&mut self) -> Option<V::View<'_>>;
}

/// The state of one reduce task.
pub trait Reducer<K: Key, V: Value> {
    /// Reduces one key. Values that are not read are skipped.
    ///
    /// # Errors
    ///
    /// The attempt fails with the program's error.
    fn reduce<S: Values<V>>(
        &mut self,
        key: K::Decoded<'_>,
        values: &mut S,
        out: &mut Output<'_>,
    ) -> Result<(), ProgramError>;

    /// Ends the task. This is the last chance to write.
    ///
    /// # Errors
    ///
    /// The attempt fails with the program's error.
    fn finish(self, out: &mut Output<'_>) -> Result<(), ProgramError>
    where
        Self: Sized,
    {
        let _ = out;
        Ok(())
    }
}
