//! Runs one task of a stage of a query.

use vivat_shared::attempt::Outcome;
use vivat_shared::stage::StageWork;

use super::staged_program;
use crate::attempt::broadcast::round_inputs;
use crate::attempt::{Attempt, Fault};
use crate::steps::stages::run_stage_task;
use crate::steps::task::write_part;

/// Runs the task, and writes its part of the stage's output.
pub(crate) fn run(attempt: &Attempt<'_>, work: &StageWork) -> Result<Outcome, Fault> {
    write_part(attempt, work.output, |part| {
        let program = attempt.program()?;
        let plan = round_inputs(attempt, &work.plan)?.broadcast;
        let query = staged_program(&program)?;
        run_stage_task(attempt, work, (&program, &plan), part, |task, output| {
            query.run(task, output)
        })
    })
}
