//! Maps one split into a segment for each partition.

use std::path::Path;
use std::sync::Arc;

use vivat_engine::{
    EngineError, InputOpener, InputProblem, MapTask, csv_line_of, reads_around_splits,
};
use vivat_failpoint::point;
use vivat_files::datasets::located;
use vivat_shared::attempt::{
    Broadcast, CombinedFiles, Counters, InputFile, InputOrigin, Outcome, SplitRange, counters,
};
use vivat_shared::cause::FailureCause;
use vivat_shared::dataset::LocatedBlock;
use vivat_shared::size_code::SizeCode;

use super::read_ahead;
use crate::attempt::broadcast::round_inputs;
use crate::attempt::opener::Opener;
use crate::attempt::programs::{BuiltProgram, reading_of};
use crate::attempt::times::Times;
use crate::attempt::{Attempt, Fault};
use crate::datasets::Served;
use crate::inputs::splits::announced_range;

/// To name a line in an error message, the file is read again from its beginning, from other
/// workers if need be. This limits how many bytes that may take.
const LINE_SEARCH_BYTES_MAX: u64 = 1024 * 1024 * 1024;

/// The input of a map.
pub(crate) struct MapInput<'t> {
    pub(crate) file: &'t InputFile,
    pub(crate) combined: &'t CombinedFiles,
    pub(crate) range: SplitRange,
    /// Number of splits of the round.
    pub(crate) splits: u32,
    /// For a file of a dataset: the blocks that contain it.
    pub(crate) blocks: &'t [LocatedBlock],
    pub(crate) blocks_start: u64,
    pub(crate) broadcast: &'t Broadcast,
}

/// Runs the program's mapper over the split, and writes the attempt's file of segments.
pub(crate) fn run(attempt: &Attempt<'_>, input: &MapInput<'_>) -> Result<Outcome, Fault> {
    let given = round_inputs(attempt, input.broadcast)?;
    let opener = opener_of_map(attempt, input);
    let reader: &dyn InputOpener = match &opener {
        Some(opener) => opener.as_ref(),
        None => &attempt.slot.cache.file,
    };
    let dir = &attempt.services.dir;
    let program = checked_program(attempt, input)?;
    let segment_path = dir
        .new_segment_path(attempt.id)
        .map_err(attempt.disk_fault("a segment"))?;
    let scratch = attempt
        .slot
        .map_scratch(dir, attempt.id.job())
        .map_err(attempt.disk_fault("a spill"))?;
    let times = Times::start(dir.threads());
    read_ahead::next_split(attempt, input.file, input.range);
    let mapped = program.executable.map(&mut MapTask {
        file: input.file,
        combined: input.combined,
        input: reader,
        range: input.range,
        format: attempt.step.format(attempt.spec.format),
        split: attempt.id.task.index,
        splits: input.splits,
        partitions: attempt.step.reducers,
        segment_path: &segment_path,
        scratch: &scratch,
        memory_bytes: attempt.memory_bytes(),
        compression: attempt.services.segment_compression,
        skipped_max: attempt.spec.skipped_max,
        parameters: &program.parameters,
        broadcast: &given.broadcast,
        side_files: &given.side_files,
        host: attempt.log,
        progress: &attempt.grant.progress,
        cancel: &attempt.grant.cancel,
    });

    let mut report =
        mapped.map_err(|error| attempt.engine_fault(add_line_number(attempt, input, error)))?;
    // Tests make a map slow here, and the scheduler must see that in its elapsed time.
    point("map-done").map_err(attempt.disk_fault("a segment"))?;
    times.count(
        &mut report.counters,
        counters::MAP_ELAPSED_US,
        counters::MAP_CPU_US,
    );
    if let Some(opener) = &opener {
        count_read(&opener.served, &mut report.counters);
    }
    attempt.grant.tell_all(&report.details);
    Ok(Outcome::Mapped {
        log: None,
        segments: report
            .stored_bytes
            .iter()
            .copied()
            .map(SizeCode::of)
            .collect(),
        digest: report.digest,
        counters: report.counters,
        skipped: report.skipped,
    })
}

/// Returns the program, if this worker may run it and may read the map's files. A single file is
/// kept open.
fn checked_program(
    attempt: &Attempt<'_>,
    input: &MapInput<'_>,
) -> Result<Arc<BuiltProgram>, FailureCause> {
    let rules = attempt.rules();
    let cache = &attempt.slot.cache;
    rules.program(&attempt.step.program)?;
    if let InputOrigin::FileSystem { .. } = input.file.origin {
        if input.combined.more.is_empty() {
            cache.check(rules, input.file)?;
        } else {
            cache.file.close();
            for file in input.combined.after(input.file) {
                rules.file(Path::new(&file.path), &file.display)?;
            }
        }
    }
    attempt.unchecked_program()
}

/// Returns an opener that knows what the map will read, or `None` for a local file, which the
/// slot has checked and keeps open.
fn opener_of_map(attempt: &Attempt<'_>, input: &MapInput<'_>) -> Option<Arc<Opener>> {
    if matches!(input.file.origin, InputOrigin::FileSystem { .. }) {
        return None;
    }
    let opener = if reads_around_splits(input.file) {
        Opener::new(attempt)
    } else {
        Arc::new(Opener::with_blocks(
            attempt,
            input.blocks,
            input.blocks_start,
        ))
    };
    if !input.combined.more.is_empty() {
        let files = input.combined.after(input.file);
        opener.announce(&mut files.map(|file| (file, 0..file.bytes)));
    } else if let Some(range) = announced_range(attempt.step, input.range) {
        opener.announce(&mut std::iter::once((input.file, range)));
    }
    Some(opener)
}

/// Counts the bytes that a map read from datasets, separately for this worker's disk and other
/// workers.
fn count_read(served: &Served, sums: &mut Counters) {
    for (name, bytes) in [
        (counters::MAP_INPUT_LOCAL_BYTES, served.local()),
        (counters::MAP_INPUT_REMOTE_BYTES, served.remote()),
    ] {
        if bytes > 0 {
            sums.insert(name.to_owned(), bytes);
        }
    }
}

/// Adds the line number of a bad record to the error. Lines are counted from the beginning of
/// the file, but a map has only the blocks of its own split, so the other blocks are looked up
/// here.
fn add_line_number(attempt: &Attempt<'_>, input: &MapInput<'_>, error: EngineError) -> EngineError {
    let named = |file: &&InputFile| match &error {
        EngineError::BadInput { display, .. } => file.display == *display,
        _ => true,
    };
    let file = input
        .combined
        .after(input.file)
        .find(named)
        .unwrap_or(input.file);
    let InputOrigin::Dataset { dataset, .. } = file.origin else {
        return error;
    };
    match error {
        EngineError::BadInput {
            display,
            problem:
                InputProblem::BadRecord {
                    offset,
                    line: None,
                    detail,
                },
        } if offset <= LINE_SEARCH_BYTES_MAX => {
            let listing = attempt.services.leader.list_all_blocks(dataset);
            let blocks = attempt
                .wait(listing)
                .ok()
                .and_then(Result::ok)
                .unwrap_or_default();
            let located: Vec<LocatedBlock> = blocks.iter().map(located).collect();
            let opener = Opener::with_blocks(attempt, &located, 0);
            // The map has read the file with these parameters, so they are valid.
            let mut reading = reading_of(attempt.step).unwrap_or_default();
            // The offset refers to the converted text, so convert the file as the map did.
            let program = attempt.unchecked_program();
            if let Ok(program) = program
                && program.executable.names_its_columns()
            {
                reading.mention(&program.parameters);
            }
            let split = if input.combined.more.is_empty() {
                input.range.offset..input.range.offset + input.range.bytes
            } else {
                0..file.bytes
            };
            EngineError::BadInput {
                display,
                problem: InputProblem::BadRecord {
                    offset,
                    line: csv_line_of(file, &opener, &reading, split, offset),
                    detail,
                },
            }
        }
        error => error,
    }
}
