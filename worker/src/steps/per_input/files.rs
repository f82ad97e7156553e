//! Lists the inputs of a program that takes whole files, and finds their columns if they are a
//! table.

use vivat_engine::{FileProgram, PlanTask, StageSetting, TableFacts};
use vivat_files::datasets::PlannedFile;
use vivat_files::reuse::{Input, named_inputs};
use vivat_shared::commands::saves_records;
use vivat_shared::dataset::part_name;
use vivat_shared::stage::PlanWork;
use vivat_shared::task_settings::{self, AMEND, BY_NAME, KEEP_GOING, KNOWN_BY};

use super::Item;
use crate::attempt::opener::Opener;
use crate::attempt::{Attempt, Fault};
use crate::inputs::delta::{as_listed, is_delta_log, refuse_history};
use crate::inputs::listing::{LeftOut, Listed};
use crate::inputs::whole::whole_input;
use crate::steps::stages::{
    plan_basis, replan_reasons, stage_fault, stage_setting, survey_outputs,
};

pub(super) fn file_items(
    attempt: &Attempt<'_>,
    work: &PlanWork,
    listed: Vec<Listed>,
) -> Result<(Vec<Item>, TableFacts), Fault> {
    let program = attempt.program()?;
    let scratch = attempt.scratch("a plan")?;
    let setting = stage_setting(attempt, &program, &scratch);
    let reader = program
        .executable
        .as_per_file()
        .filter(|program| program.reads_table(setting));
    let mut log = None;
    let mut inputs = match work.previous {
        None => {
            for input in &listed {
                if reader.is_some()
                    && let Some(pattern) = &input.pattern
                {
                    refuse_history(attempt, pattern, &input.files, &input.left_out.logs)?;
                }
            }
            let listed: Vec<_> = listed
                .into_iter()
                .filter_map(|input| Some((input.pattern?, input.files)))
                .collect();
            log = listed
                .iter()
                .find(|(_, files)| is_delta_log(files))
                .cloned();
            named_inputs(listed)
        }
        Some(written) => {
            let parts = Opener::new(attempt).parts(written, "output of an earlier step")?;
            (0..)
                .zip(parts)
                .map(|(number, part)| Input::new(part, part_name(number)))
                .collect()
        }
    };
    if let Some(known_by) = attempt.step.parameters.get(KNOWN_BY) {
        for input in &mut inputs {
            input.forget_place(known_by != BY_NAME);
        }
    }
    let mut table = match reader {
        Some(reader) => plan_table(attempt, work, (reader, setting), &mut inputs)?,
        None => TableFacts::default(),
    };
    if let (Some((pattern, listed)), Some(files)) = (log, table.files.take()) {
        let files = as_listed(files, listed);
        inputs = named_inputs([(pattern, files)]);
    }
    if saves_records(attempt.step) && !task_settings::has(attempt.step, AMEND) {
        inputs.iter_mut().for_each(Input::unhide_name);
    }
    let item = |(number, input)| Item::new(number, input, Vec::new());
    Ok(((0..).zip(inputs).map(item).collect(), table))
}

/// Finds the columns of the inputs, and gives the later parts of a job's result their header.
fn plan_table(
    attempt: &Attempt<'_>,
    work: &PlanWork,
    (program, setting): (&dyn FileProgram, StageSetting<'_>),
    inputs: &mut [Input],
) -> Result<TableFacts, Fault> {
    let pattern = attempt.spec.inputs.first().cloned();
    let display = pattern
        .as_ref()
        .map(|pattern| pattern.display.clone())
        .unwrap_or_default();
    let files = inputs
        .iter()
        .map(|input| PlannedFile::from_file(input.file.clone()))
        .collect();
    let table = whole_input(
        attempt,
        Listed {
            pattern,
            display,
            files,
            left_out: LeftOut::default(),
        },
    )?;
    for (input, whole) in inputs.iter_mut().zip(&table.files) {
        input.file.header.clone_from(&whole.file.header);
    }
    let task = PlanTask {
        setting,
        inputs: vec![table],
        split_bytes: attempt.spec.split_bytes,
        basis: plan_basis(attempt, work),
        surveys: survey_outputs(attempt, work)?,
        // Any release may get the tasks of this step. Those that cut anywhere know surveys.
        may_survey: work.may_survey && work.may_cut_anywhere,
        threads: attempt.plan_threads(),
        reasons: &replan_reasons(attempt, work),
        details: &attempt.grant.details,
        target: Default::default(),
    };
    program
        .plan_table(task, task_settings::has(attempt.step, KEEP_GOING))
        .map_err(|error| stage_fault(attempt, error))
}
