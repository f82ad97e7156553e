//! Plans a round: checks the job, divides its input, and sends the splits to the leader.

use vivat_failpoint::point;
use vivat_files::output::Prepared;
use vivat_files::source::{Combining, Sharing};
use vivat_shared::attempt::{Outcome, PlanFindings};
use vivat_shared::ids::DatasetId;

use crate::attempt::programs::reading_of;
use crate::attempt::{Attempt, Fault};
use crate::inputs::fingerprint::input_fingerprint;
use crate::inputs::listing::{list_earlier_output, list_inputs, listed_files};
use crate::inputs::splits::{SendChunk, write_splits};
use crate::outputs::place::prepare_output;
use crate::steps::absences::Absences;

/// Checks the program, its parameters, the inputs and the output, in the order in which errors
/// help the user most, and sends the splits. `slots` is the number of slots that can run the
/// maps, or `None` if a split may not cover several files.
pub(crate) fn run(
    attempt: &Attempt<'_>,
    datasets: &[DatasetId],
    previous: Option<DatasetId>,
    slots: Option<u32>,
    send: &mut SendChunk<'_>,
) -> Result<Outcome, Fault> {
    let spec = attempt.spec;
    let program = attempt.unchecked_program()?;
    let format = attempt.step.format(spec.format);
    let sharing = match slots {
        // Skipping bad records works only with one file per split.
        Some(slots) if spec.skipped_max == 0 => {
            Sharing::for_program(program.executable.as_ref(), format, slots)
        }
        Some(_) | None => Sharing::Nothing,
    };
    let mut absences = Absences::from_output(attempt);
    let files = match previous {
        None => {
            let inputs = list_inputs(attempt, attempt.step, datasets)?;
            absences.add_inputs(&inputs);
            listed_files(attempt, inputs)
        }
        Some(written) => list_earlier_output(attempt, written)?.files,
    };
    absences.report(attempt)?;
    let listed = previous.is_none().then_some(files.as_slice());
    let fingerprint = input_fingerprint(attempt, datasets, listed);
    let Prepared {
        replaces,
        staging_is_new,
        ..
    } = prepare_output(attempt)?;
    let table = reading_of(attempt.step)?.table;
    let split_bytes = table.split_bytes(spec.split_bytes);
    let combining = Combining::for_files(&files, split_bytes, sharing);
    let (sums, last) = write_splits(attempt, files, split_bytes, combining, send)?;
    point("plan-done").map_err(attempt.disk_fault("a plan"))?;
    if attempt.is_stopped() {
        return Err(Fault::Stopped);
    }
    let planned = Outcome::Planned {
        chunks: sums.chunks,
        files: sums.files,
        splits: sums.splits,
        crc32c: sums.crc32c,
        replaces,
        findings: PlanFindings {
            fingerprint,
            staging_is_new,
            ..PlanFindings::default()
        },
    };
    if let Some((number, chunk)) = last {
        send(number, chunk, Some(&planned))?;
    }
    Ok(planned)
}
