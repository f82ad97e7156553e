//! Runs one task of a step per input, in whichever of its stages.

use vivat_engine::{PartReport, SURVEY_MARK};
use vivat_shared::attempt::Outcome;
use vivat_shared::stage::StageWork;

use super::MAIN_STAGE;
use super::dataset::assemble_dataset;
use super::task::run_inputs;
use crate::attempt::broadcast::round_inputs;
use crate::attempt::programs::BuiltProgram;
use crate::attempt::{Attempt, Fault};
use crate::outputs::part::StagedPart;
use crate::steps::stages::run_stage_task;
use crate::steps::task::write_part;

/// Runs the task, and writes its part.
///
/// The main stage runs the program over the inputs. A survey may come before it, if the program
/// reads its inputs as one table. A stage that makes a dataset of the results may come after it.
pub(crate) fn run(attempt: &Attempt<'_>, work: &StageWork) -> Result<Outcome, Fault> {
    write_part(attempt, work.output, |part| {
        let program = attempt.program()?;
        let given = round_inputs(attempt, &work.plan)?;
        if given.broadcast.starts_with(SURVEY_MARK) {
            survey(attempt, work, (&program, &given.broadcast), part)
        } else if let Some(results) = work.written.get(&MAIN_STAGE) {
            assemble_dataset(attempt, *results, work.tasks, part)
        } else {
            run_inputs(attempt, &program, &given, part)
        }
    })
}

/// Reads the task's share of the inputs, so that the next plan knows the types of their columns.
fn survey(
    attempt: &Attempt<'_>,
    work: &StageWork,
    (program, plan): (&BuiltProgram, &[u8]),
    part: &mut StagedPart<'_>,
) -> Result<PartReport, Fault> {
    let Some(reader) = program.executable.as_per_file() else {
        return Err(Fault::internal(
            "a program that takes no whole files has got a survey",
        ));
    };
    run_stage_task(attempt, work, (program, plan), part, |task, output| {
        reader.survey_table(task, output)
    })
}
