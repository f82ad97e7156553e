//! Reduces the fetched segments of one partition into a part.

use vivat_engine::ReduceTask;
use vivat_shared::attempt::{Broadcast, Outcome, counters};
use vivat_shared::ids::DatasetId;

use crate::attempt::broadcast::round_inputs;
use crate::attempt::{Attempt, Fault};
use crate::fetched::Fetched;
use crate::steps::task::write_part;

/// Runs the program's reducer. Its part goes into `dataset`, or else into the job's output.
pub(crate) fn run(
    attempt: &Attempt<'_>,
    fetched: Option<&Fetched>,
    dataset: Option<DatasetId>,
    broadcast: &Broadcast,
) -> Result<Outcome, Fault> {
    write_part(attempt, dataset, |part| {
        let program = attempt.program()?;
        let given = round_inputs(attempt, broadcast)?;
        let scratch = attempt.scratch("a merge")?;
        let reduced = program.executable.reduce(&mut ReduceTask {
            partition: attempt.id.task.index,
            partitions: attempt.step.reducers,
            sources: fetched.map(Fetched::sources).unwrap_or_default(),
            output: part,
            scratch: &scratch,
            memory_bytes: attempt.memory_bytes(),
            compression: attempt.services.segment_compression,
            parameters: &program.parameters,
            broadcast: &given.broadcast,
            side_files: &given.side_files,
            host: attempt.log,
            progress: &attempt.grant.progress,
            cancel: &attempt.grant.cancel,
        });
        let mut report = reduced.map_err(|error| part.fault(error))?;

        if let Some(fetched) = fetched {
            report
                .counters
                .insert(counters::SHUFFLE_BYTES.to_owned(), fetched.bytes());
            fetched
                .sums()
                .count(attempt.services.dir.threads(), &mut report.counters);
        }
        Ok(report)
    })
}
