//! Divides listed files into splits, and writes them as the chunks of a plan.

use std::ops::Range;

use vivat_engine::{CsvStarts, InputOptions, OVERSHOOT_BYTES};
use vivat_files::datasets::PlannedFile;
use vivat_files::source::{Combining, CutOptions, Parts, PlanSums, PlanWriter};
use vivat_shared::attempt::{Outcome, PlanChunk, SplitRange, Work};
use vivat_shared::cause::FailureCause;
use vivat_shared::details::DiscardedPlan;
use vivat_shared::job::{StepKind, StepSpec};
use vivat_shared::stage::{PlanWork, ReplanReason};
use vivat_shared::task_settings::{self, KEEP_GOING};

use super::json_columns::add_json_headers;
use super::tables::{divide_file, unite_tables};
use crate::attempt::programs::reading_of;
use crate::attempt::{Attempt, Fault};

/// One request fetches a smaller split as fast as several.
const ANNOUNCED_BYTES_MIN: u64 = 2 << 20;

/// Sends a chunk of a plan with its number. The last chunk comes with the plan's outcome.
pub(crate) type SendChunk<'s> =
    dyn FnMut(u32, PlanChunk, Option<&Outcome>) -> Result<(), Fault> + 's;

/// A chunk of a plan with its number.
pub(crate) type NumberedChunk = (u32, PlanChunk);

/// Sends all chunks of the plan but the last. The caller sends that one together with the outcome,
/// so that both are in one log entry.
pub(crate) fn write_splits(
    attempt: &Attempt<'_>,
    mut files: Vec<PlannedFile>,
    split_bytes: u64,
    combining: Combining,
    send: &mut SendChunk<'_>,
) -> Result<(PlanSums, Option<NumberedChunk>), Fault> {
    let spec = attempt.spec;
    let step = attempt.step;
    let format = step.format(spec.format);
    let multiline = step
        .parameters
        .get("multiline")
        .is_none_or(|value| value != "false");
    let mut last: Option<NumberedChunk> = None;
    let mut hold = |number, chunk| match last.replace((number, chunk)) {
        Some((number, chunk)) => send(number, chunk, None),
        None => Ok(()),
    };
    let mut reading = reading_of(step)?;
    reading.skips_bad = spec.skipped_max > 0;
    let mut writer = PlanWriter::new(format, split_bytes).combining(combining);
    let options = CutOptions {
        input: InputOptions {
            format,
            reading: &reading,
        },
        split_bytes,
        multiline,
        splits_dialects: all_read_dialect_splits(&attempt.grant.work)
            && !vivat_programs::may_use_offsets(&step.program),
        starts: csv_starts(attempt),
    };
    add_json_headers(attempt, &mut files, options)?;
    let tables = unite_tables(attempt, &files, options.input)?;
    let mut parts = Parts::within(attempt.rules());
    let keeps_going = task_settings::has(step, KEEP_GOING);
    for (number, file) in files.into_iter().enumerate() {
        let undivided = keeps_going.then(|| PlannedFile {
            is_whole: true,
            ..PlannedFile::from_file(file.file.clone())
        });
        let file = match (
            divide_file(attempt, file, options, &mut parts, number, &tables),
            undivided,
        ) {
            // Its task will meet the same fault, and leave the file out.
            (Err(Fault::Cause(FailureCause::InvalidInput { .. })), Some(file)) => file,
            (divided, _) => divided?,
        };
        writer.add(file, &mut hold)?;
    }
    let sums = writer.finish(&mut hold)?;
    Ok((sums, last))
}

/// Returns true if the leader says so. Masters of release 0.3.0 and before never do.
fn all_read_dialect_splits(work: &Work) -> bool {
    matches!(
        work,
        Work::Plan {
            may_split_dialects: true,
            ..
        } | Work::PlanStages(PlanWork {
            may_split_dialects: true,
            ..
        })
    )
}

/// Returns how the tasks of a step find their first record of CSV, if all workers can.
fn csv_starts(attempt: &Attempt<'_>) -> Option<CsvStarts> {
    let (Work::Plan {
        may_cut_anywhere: true,
        ..
    }
    | Work::PlanStages(PlanWork {
        may_cut_anywhere: true,
        ..
    })) = attempt.grant.work
    else {
        return None;
    };
    let was_wrong = attempt
        .grant
        .details
        .all::<DiscardedPlan>()
        .any(|plan| plan.replan_reason() == ReplanReason::WrongGuess);
    // Nothing can take back what users' code has done with a record, or a failure for too many
    // skipped ones. Tasks without a shuffle keep their results one by one.
    let is_final = vivat_programs::runs_users_code(&attempt.step.program)
        || attempt.spec.skipped_max > 0
        || attempt.kind == StepKind::PerInput;
    Some(if was_wrong || is_final {
        CsvStarts::Confirmed
    } else {
        CsvStarts::Guessed
    })
}

/// Returns the bytes to fetch ahead for a split. There are none for a binary table, because a task
/// may need only some of its columns.
pub(crate) fn announced_range(step: &StepSpec, split: SplitRange) -> Option<Range<u64>> {
    if split.bytes < ANNOUNCED_BYTES_MIN || reading_of(step).ok()?.table.is_typed() {
        return None;
    }
    Some(split.offset..split.offset + split.bytes + OVERSHOOT_BYTES)
}
