//! Runs a map task: reads a split, collects what the program emits, and writes the segment file.
//!
//! Programs that merge values use a hash table, the others a sort buffer. Both stay within the
//! memory limit by spilling sorted runs.

mod buffer;
mod careful;
mod order;
mod probes;
mod report;
mod run;
mod several;
mod spare;
mod spill;
mod table;

use std::ops::Range;

use vivat_mapreduce::{
    Attempt, Blame, Block, Combiner, CounterSet, CsvHeader, Emit, Framing, MapContext, Mapper,
    PassedOver, Program, ProgramError,
};
use vivat_shared::attempt::InputFile;
use vivat_shared::job::InputFormat;
use vivat_shared::reading::{Reading, TableFormat};

use crate::error::{EngineError, InputProblem};
use crate::input::{
    Input, InputOptions, confirmed_error, csv_header, csv_line_of, damage, lacks, own_and_table,
    reported_offset, with_columns,
};
use crate::segment::Finished;
use crate::task::{MapReport, MapTask};
use crate::view::{Columns, TableView, mapper};
use buffer::SortBuffer;
use careful::Watch;
use report::Mapped;
use spill::{SpillSums, Spills};
use table::MergeTable;

pub(crate) use run::storage;

/// How many bytes the mapper gets at a time. The chunk must be small enough to stay in the CPU
/// cache and to notice a cancelled task soon, and large enough for fast searches.
const CHUNK_BYTES: usize = 64 * 1024;

/// Collects emitted records: the sort buffer or the merge table.
trait Gather<P: Program>: Emit<P::Key, P::Value> {
    /// Returns the first error that happened while emitting.
    fn check(&mut self) -> Result<(), EngineError>;

    /// Writes everything that was collected.
    fn finish(self) -> Result<Gathered, EngineError>;
}

/// Returns true if a program needs the merge table. Ask with `if const`: otherwise the engine and
/// the mapper are compiled for both ways to collect records.
const fn merges<P: Program>() -> bool {
    matches!(P::COMBINER, Combiner::Merge)
}

#[derive(Debug, Default)]
struct Gathered {
    segment: Finished,
    emitted: u64,
    spilled: SpillSums,
}

impl Gathered {
    fn from_emitted(emitted: u64, (segment, spilled): (Finished, SpillSums)) -> Self {
        Self {
            segment,
            emitted,
            spilled,
        }
    }
}

/// Frees the memory that this thread has kept from its last map. Call it when the thread has no
/// more tasks to run.
pub fn free_spare_memory() {
    spare::free();
}

pub(crate) fn run<P: Program>(
    program: &P,
    view: Option<&dyn TableView>,
    task: &MapTask<'_>,
) -> Result<MapReport, EngineError> {
    let mut reading = reading_of(task)?;
    reading.skips_bad = task.skipped_max > 0;
    reading.skipped_max = task.skipped_max;
    if P::NAMES_ITS_COLUMNS {
        reading.mention(task.parameters);
    }
    if !task.combined.more.is_empty() {
        let reads = several::Reads {
            reading: &reading,
            view,
        };
        return several::run(program, task, reads);
    }
    let task = &several::numbered(task);
    let Some(known) = known_of(task, &reading)? else {
        return nothing(program, task);
    };
    let task = &MapTask {
        file: known.file.as_ref().unwrap_or(task.file),
        ..*task
    };
    let columns = Columns::new(view, known.header, known.table.as_ref());
    let columns = columns.map_err(|error| in_csv(task, &reading, error))?;
    let known = InputFacts {
        columns: &columns,
        reading: &reading,
    };
    let mapped = match task.skipped_max {
        0 => once(program, task, known, None),
        _ => careful::run(program, task, known),
    };
    mapped
        .map_err(|error| confirmed_error(task.file, task.input, task.range.offset, error))
        .map_err(|error| in_csv(task, &reading, error))
}

/// What is known about a file before it is read.
struct KnownFile {
    /// The file's entry with only its own columns. `None` if the plan's entry can be used as it is.
    file: Option<InputFile>,
    header: Option<CsvHeader>,
    /// The columns of the whole table. `None` if the program can use the file's own columns.
    table: Option<CsvHeader>,
}

/// Returns what is known about the columns of a file. Returns `None` for a table without a header,
/// which has no records.
fn known_of(task: &MapTask<'_>, reading: &Reading) -> Result<Option<KnownFile>, EngineError> {
    let options = InputOptions {
        format: task.format,
        reading,
    };
    let stopped = || task.cancel.is_cancelled();
    let (own, table) = own_and_table(task.file).unzip();
    let planned = own.as_ref().unwrap_or(task.file);
    let with_columns = with_columns(planned, task.input, options, &stopped)?;
    let header = match task.format {
        InputFormat::Csv => {
            let file = with_columns.as_ref().unwrap_or(planned);
            match csv_header(file, task.input, reading)? {
                Some(header) => Some(header),
                None => return Ok(None),
            }
        }
        InputFormat::Text | InputFormat::WholeFile | InputFormat::Fixed(_) => None,
    };
    // A program that names its columns finds them wherever they are. Rows are rewritten only if the
    // file lacks a column that the program needs.
    let is_needed = |table: &CsvHeader| {
        let own = header.as_ref().filter(|_| reading.mentions.is_some());
        own.is_none_or(|own| lacks(own, table, |name| reading.needs(name)))
    };
    let table = table.filter(is_needed);
    Ok(Some(KnownFile {
        file: with_columns.or(own),
        header,
        table,
    }))
}

/// Returns how the user says the input must be read. That is stored among the parameters.
fn reading_of(task: &MapTask<'_>) -> Result<Reading, EngineError> {
    let taken = Reading::take_from(&mut task.parameters.clone());
    taken.map_err(|error| EngineError::Program {
        source: ProgramError::new(error.to_string()),
    })
}

/// Returns an empty report: a table without a header has no records, so no mapper is started.
fn nothing<P: Program>(program: &P, task: &MapTask<'_>) -> Result<MapReport, EngineError> {
    let counter_set = CounterSet::default();
    let context = context(task, None, &counter_set);
    let place = run::RunContext {
        program,
        context: &context,
        cancel: task.cancel,
    };
    let gathered = SortBuffer::new(place, Spills::new::<P>(task)).finish()?;
    Ok(Mapped::default().report(&gathered))
}

/// What is known about the input.
#[derive(Clone, Copy)]
struct InputFacts<'k> {
    /// The columns, if it is a table.
    columns: &'k Columns<'k>,
    /// How the user says the input must be read.
    reading: &'k Reading,
}

/// Maps the split with a new mapper. If `watch` is given, the records that it lists are skipped.
fn once<P: Program>(
    program: &P,
    task: &MapTask<'_>,
    known: InputFacts<'_>,
    watch: Option<&Watch>,
) -> Result<MapReport, EngineError> {
    let counter_set = CounterSet::default();
    let context = context(task, known.columns.seen(), &counter_set);
    let place = run::RunContext {
        program,
        context: &context,
        cancel: task.cancel,
    };
    let spills = Spills::new::<P>(task);
    let mut mapped = Mapped::default();
    let gathered = if const { merges::<P>() } {
        let mut table = MergeTable::new(place, spills);
        drive(place, task, known, watch, &mut table, &mut mapped)?;
        table.finish()
    } else {
        let mut buffer = SortBuffer::new(place, spills);
        drive(place, task, known, watch, &mut buffer, &mut mapped)?;
        buffer.finish()
    };
    let gathered = gathered.map_err(|error| error.in_input(&task.file.display, None))?;
    mapped.add(task, &counter_set);
    Ok(mapped.report(&gathered))
}

fn context<'t>(
    task: &'t MapTask<'_>,
    header: Option<&'t CsvHeader>,
    counters: &'t CounterSet,
) -> MapContext<'t> {
    MapContext {
        display: &task.file.display,
        header,
        file_index: task.range.file,
        file_bytes: task.file.bytes,
        split_offset: task.range.offset,
        split_bytes: task.range.bytes,
        split: task.split,
        splits: task.splits,
        partitions: task.partitions.max(1),
        parameters: task.parameters,
        broadcast: task.broadcast,
        side_files: task.side_files,
        counters,
        attempt: Attempt {
            scratch: task.scratch,
            stop: task.cancel,
            host: task.host,
        },
    }
}

/// Adds the line number to an error about a record of a table. If the program raised the error, it
/// becomes an input error.
fn in_csv(task: &MapTask<'_>, reading: &Reading, error: EngineError) -> EngineError {
    // The reader of a later split does not know how many lines came before it.
    let is_later =
        matches!(reading.table, TableFormat::JsonLines | TableFormat::Csv) && task.range.offset > 0;
    let (display, offset, detail) = match (task.format, error) {
        (
            InputFormat::Csv,
            EngineError::Program {
                source:
                    ProgramError {
                        detail,
                        offset: Some(offset),
                        blame: Blame::Program,
                    },
            },
        ) => (task.file.display.clone(), offset, detail),
        (
            InputFormat::Csv,
            EngineError::BadInput {
                display,
                problem:
                    InputProblem::BadRecord {
                        offset,
                        line: None,
                        detail,
                    },
            },
        ) if is_later => (display, offset, detail),
        (_, error) => return error,
    };
    let offset = reported_offset(task.file, task.range.offset, offset);
    EngineError::BadInput {
        display,
        problem: InputProblem::BadRecord {
            offset,
            line: csv_line_of(task.file, task.input, reading, split_of(task), offset),
            detail,
        },
    }
}

fn split_of(task: &MapTask<'_>) -> Range<u64> {
    task.range.offset..task.range.offset.saturating_add(task.range.bytes)
}

fn open<'t>(task: &MapTask<'t>, reading: &Reading) -> Result<Input<'t>, EngineError> {
    let options = InputOptions {
        format: task.format,
        reading,
    };
    Input::open_slice(task.file, task.input, options, split_of(task))
}

/// Opens the split of a file that may be a table.
fn open_known<'t>(task: &MapTask<'t>, known: InputFacts<'_>) -> Result<Input<'t>, EngineError> {
    let mut input = open(task, known.reading)?;
    if let Some(header) = known.columns.own() {
        input.watch_last_row(header, task.input, known.reading);
    }
    Ok(input)
}

/// Fails if the reader or the program has left out too many of the split's `records`.
fn check_damage(
    task: &MapTask<'_>,
    context: &MapContext<'_>,
    reading: &Reading,
    records: u64,
) -> Result<(), EngineError> {
    if context.passed_over(PassedOver::CutOff).count() > 0 {
        damage::check_cut_off(task.file, reading)?;
    }
    let options = InputOptions {
        format: task.format,
        reading,
    };
    let odd_lines = context.passed_over(PassedOver::NoLogLine).count();
    let rows = records.saturating_sub(odd_lines);
    damage::check_odd_lines(task.file, task.input, options, odd_lines, rows)
}

/// Maps all records of the task's split.
fn drive<P: Program, G: Gather<P>>(
    place: run::RunContext<'_, P>,
    task: &MapTask<'_>,
    known: InputFacts<'_>,
    watch: Option<&Watch>,
    gather: &mut G,
    mapped: &mut Mapped,
) -> Result<(), EngineError> {
    let failed = |source| EngineError::Program { source };
    let mut input = open_known(task, known)?;
    let mapper = mapper(place.program, place.context, known.columns, known.reading);
    let mut mapper = mapper.map_err(failed)?;
    let records_before = mapped.records;
    pass(&mut mapper, place, task, &mut input, watch, gather, mapped)?;
    let records = mapped.records - records_before;
    check_damage(task, place.context, known.reading, records)?;
    finish::<P, G, _>(mapper, task, gather)?;
    input.check()?;
    task.cancel.check()
}

/// Ends a mapper, which may still emit.
fn finish<P: Program, G: Gather<P>, M: Mapper<P::Key, P::Value>>(
    mapper: M,
    task: &MapTask<'_>,
    gather: &mut G,
) -> Result<(), EngineError> {
    let finished = mapper.finish(gather);
    let display = task.file.display.as_str();
    gather
        .check()
        .map_err(|error| error.in_input(display, None))?;
    finished.map_err(|source| EngineError::Program { source })
}

/// Passes all records of the task's split to a mapper.
fn pass<P: Program, G: Gather<P>, M: Mapper<P::Key, P::Value>>(
    mapper: &mut M,
    place: run::RunContext<'_, P>,
    task: &MapTask<'_>,
    input: &mut Input<'_>,
    watch: Option<&Watch>,
    gather: &mut G,
    mapped: &mut Mapped,
) -> Result<(), EngineError> {
    let failed = |source| EngineError::Program { source };
    let display = task.file.display.as_str();
    if input.is_unsplit() {
        place.context.passed_over(PassedOver::Unsplit).add(0);
    }
    let header_bytes = place.context.header.map_or(0, |header| header.end);
    let wanted = |gap_bytes| mapper.wanted_offsets(gap_bytes);
    let probes = probes::ranges(task, input, wanted)?;
    let bytes_before = mapped.bytes;
    for range in probes.as_deref().unwrap_or(&[task.range]) {
        let mut blocks = input.blocks(*range, task.format, header_bytes)?;
        while let Some(block) = blocks.next()? {
            let mut rest = block;
            while let Some(chunk) = take_chunk(&mut rest) {
                task.cancel.check()?;
                let records = match watch {
                    None => mapper.map_block(&chunk, gather),
                    Some(watch) => watch.map(mapper, &chunk, gather),
                };
                // Check for a failed emit first, because it may have caused the program's error.
                gather
                    .check()
                    .map_err(|error| error.in_input(display, Some(chunk.offset)))?;
                let records = records.map_err(failed)?;
                let bytes = chunk.bytes.len() as u64;
                task.progress.add(bytes, records);
                mapped.bytes += bytes;
                mapped.records += records;
            }
        }
    }
    if probes.is_some() {
        // A job's progress is measured in bytes, so those that were left out count as done.
        let left_out = task.range.bytes.saturating_sub(mapped.bytes - bytes_before);
        task.progress.add(left_out, 0);
        mapped.bytes += left_out;
    } else if let Some((lines, header)) = input.report_lines.as_ref().zip(place.context.header) {
        mapped.observed.details.extend(lines.remarks(header));
    }
    let (bad, first_bad) = input.bad_records();
    mapped.skip(task, bad, first_bad);
    // A probe may begin within quotes, and take the rest of a row for a short one.
    if let Some(offset) = input.cut_off()
        && probes.is_none()
    {
        place.context.passed_over(PassedOver::CutOff).add(offset);
        mapped.records += 1;
    }
    let (other_lines, first) = input.other_lines();
    if other_lines > 0 {
        let tally = place.context.passed_over(PassedOver::NoLogLine);
        tally.add_all(other_lines, first);
        mapped.records += other_lines;
    }
    Ok(())
}

/// Takes whole records from the front of a block, about [`CHUNK_BYTES`].
fn take_chunk<'a>(rest: &mut Block<'a>) -> Option<Block<'a>> {
    let bytes = rest.bytes;
    let cut = match rest.framing {
        // One chunk, even if it is empty. The framing is changed, so that the next call returns
        // `None`.
        Framing::Whole => {
            let chunk = *rest;
            rest.framing = Framing::Lines;
            rest.bytes = &[];
            return Some(chunk);
        }
        Framing::Fixed(unit) => {
            let unit = unit as usize;
            (CHUNK_BYTES / unit).max(1) * unit
        }
        // CSV blocks are small enough already.
        Framing::Csv => bytes.len(),
        Framing::Lines if bytes.len() <= CHUNK_BYTES => bytes.len(),
        Framing::Lines => match memchr::memrchr(b'\n', &bytes[..CHUNK_BYTES]) {
            Some(end) => end + 1,
            None => memchr::memchr(b'\n', bytes).map_or(bytes.len(), |end| end + 1),
        },
    };
    if bytes.is_empty() {
        return None;
    }
    let cut = cut.min(bytes.len());
    let chunk = Block {
        bytes: &bytes[..cut],
        ..*rest
    };
    rest.bytes = &bytes[cut..];
    rest.offset += cut as u64;
    Some(chunk)
}
