//! Maps several small files in one task, which writes one segment file.
//!
//! Each file gets its own mapper and split number, so a program sees what it would see if each file
//! had a task. Only a program that [joins files](Program::joins_files) has one mapper for all.

use vivat_mapreduce::{Blame, CounterSet, Mapper, Program, ProgramError};
use vivat_shared::attempt::{CombinedFiles, InputFile, SplitRange};
use vivat_shared::job::InputFormat;
use vivat_shared::reading::Reading;

use super::buffer::SortBuffer;
use super::report::Mapped;
use super::run::RunContext;
use super::spill::Spills;
use super::table::MergeTable;
use super::{Gather, InputFacts, context, drive, in_csv, known_of, merges, open, pass};
use crate::error::EngineError;
use crate::task::{MapReport, MapTask};
use crate::view::{Columns, TableView};

/// How files are read, and what the program sees of tables.
#[derive(Clone, Copy)]
pub(super) struct Reads<'r> {
    pub(super) reading: &'r Reading,
    pub(super) view: Option<&'r dyn TableView>,
}

pub(super) fn run<P: Program>(
    program: &P,
    task: &MapTask<'_>,
    reads: Reads<'_>,
) -> Result<MapReport, EngineError> {
    let counter_set = CounterSet::default();
    let first = numbered(task);
    let context = context(&first, None, &counter_set);
    let place = RunContext {
        program,
        context: &context,
        cancel: task.cancel,
    };
    let spills = Spills::new::<P>(task);
    if const { merges::<P>() } {
        files(place, task, reads, MergeTable::new(place, spills))
    } else {
        files(place, task, reads, SortBuffer::new(place, spills))
    }
}

fn files<P: Program, G: Gather<P>>(
    place: RunContext<'_, P>,
    task: &MapTask<'_>,
    reads: Reads<'_>,
    mut gather: G,
) -> Result<MapReport, EngineError> {
    let mut mapped = Mapped::default();
    if task.format == InputFormat::Text && place.program.joins_files() {
        joined(place, task, reads, &mut mapped, &mut gather)?;
    } else {
        for of_file in each_file(task) {
            let done = one(place.program, &of_file, reads, &mut mapped, &mut gather);
            let done = done.map_err(|error| in_csv(&of_file, reads.reading, error));
            done.map_err(|error| named(of_file.file, error))?;
        }
    }
    let gathered = gather.finish();
    let gathered = gathered.map_err(|error| error.in_input(&task.file.display, None))?;
    Ok(mapped.report(&gathered))
}

fn each_file<'t>(task: &'t MapTask<'t>) -> impl Iterator<Item = MapTask<'t>> {
    let files = (task.range.file..).zip(task.combined.after(task.file));
    files.map(move |(index, file)| {
        numbered(&MapTask {
            file,
            range: SplitRange {
                file: index,
                offset: 0,
                bytes: file.bytes,
            },
            ..*task
        })
    })
}

/// Adds the file's name to an error of the program, because the task has other files too.
fn named(file: &InputFile, error: EngineError) -> EngineError {
    match error {
        EngineError::Program {
            source:
                ProgramError {
                    detail,
                    offset,
                    blame: Blame::Program,
                },
        } => EngineError::Program {
            source: ProgramError {
                detail: format!("{}: {detail}", file.display),
                offset,
                blame: Blame::Program,
            },
        },
        error => error,
    }
}

/// Maps all files of lines with one mapper.
fn joined<P: Program, G: Gather<P>>(
    place: RunContext<'_, P>,
    task: &MapTask<'_>,
    reads: Reads<'_>,
    mapped: &mut Mapped,
    gather: &mut G,
) -> Result<(), EngineError> {
    let failed = |source| EngineError::Program { source };
    let mut mapper = place.program.mapper(place.context).map_err(failed)?;
    for of_file in each_file(task) {
        let counter_set = CounterSet::default();
        let context = context(&of_file, None, &counter_set);
        let of_place = RunContext {
            program: place.program,
            context: &context,
            cancel: place.cancel,
        };
        let begun = mapper.begin_file(&context, gather);
        gather
            .check()
            .map_err(|error| error.in_input(&of_file.file.display, None))?;
        begun.map_err(failed)?;
        let mut input = open(&of_file, reads.reading)?;
        pass(
            &mut mapper,
            of_place,
            &of_file,
            &mut input,
            None,
            gather,
            mapped,
        )?;
        input.check()?;
        mapped.add(&of_file, &counter_set);
    }
    let finished = mapper.finish(gather);
    gather
        .check()
        .map_err(|error| error.in_input(&task.file.display, None))?;
    finished.map_err(failed)?;
    mapped.add(task, place.context.counters);
    task.cancel.check()
}

fn one<P: Program, G: Gather<P>>(
    program: &P,
    task: &MapTask<'_>,
    reads: Reads<'_>,
    mapped: &mut Mapped,
    gather: &mut G,
) -> Result<(), EngineError> {
    let Some(file) = known_of(task, reads.reading)? else {
        return Ok(());
    };
    let task = &MapTask {
        file: file.file.as_ref().unwrap_or(task.file),
        ..*task
    };
    let columns = Columns::new(reads.view, file.header, file.table.as_ref())?;
    let known = InputFacts {
        columns: &columns,
        reading: reads.reading,
    };
    let counter_set = CounterSet::default();
    let context = context(task, columns.seen(), &counter_set);
    let place = RunContext {
        program,
        context: &context,
        cancel: task.cancel,
    };
    drive(place, task, known, None, gather, mapped)?;
    mapped.add(task, &counter_set);
    Ok(())
}

/// In a round that combines files, numbers each file as if it were a split of its own. The numbers
/// are unique and follow the order of the input.
pub(super) fn numbered<'t>(task: &MapTask<'t>) -> MapTask<'t> {
    let files = task.combined.of_round;
    MapTask {
        combined: NOT_COMBINED,
        split: task.split + if files > 0 { task.range.file } else { 0 },
        splits: task.splits + files.saturating_sub(1),
        ..*task
    }
}

const NOT_COMBINED: &CombinedFiles = &CombinedFiles {
    more: Vec::new(),
    of_round: 0,
};
