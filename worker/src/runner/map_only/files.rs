//! Lists the inputs of a program that takes whole files, and finds their columns if they are a
//! table.

use std::sync::Arc;

use vivat_engine::{FileProgram, PlanTask, StageSetting, TableFacts};
use vivat_files::datasets::PlannedFile;
use vivat_files::reuse::{Input, named_inputs};
use vivat_shared::commands::saves_records;
use vivat_shared::dataset::part_name;
use vivat_shared::stage::PlanWork;
use vivat_shared::task_settings::{self, AMEND, BY_NAME, KEEP_GOING, KNOWN_BY};

use super::Item;
use crate::held::Grant;
use crate::runner::inputs::{LeftOut, Listed};
use crate::runner::log::SlotContext;
use crate::runner::stages::reasons;
use crate::runner::work::step;
use crate::runner::{Fault, Runner, delta};

impl Runner {
    pub(super) fn file_items(
        &self,
        grant: &Arc<Grant>,
        work: &PlanWork,
        listed: Vec<Listed>,
        slot: &SlotContext,
    ) -> Result<(Vec<Item>, TableFacts), Fault> {
        let program = self.program(grant)?;
        let scratch = self
            .dir
            .slot_scratch(slot.cell)
            .map_err(self.storage("a plan"))?;
        let setting = self.setting(grant, &program, &scratch)?;
        let reader = program
            .executable
            .as_per_file()
            .filter(|program| program.reads_table(setting));
        let mut log = None;
        let mut inputs = match work.previous {
            None => {
                for input in listed.iter().filter(|_| reader.is_some()) {
                    if let Some(pattern) = &input.pattern {
                        self.refuse_history(grant, pattern, &input.files, &input.left_out.logs)?;
                    }
                }
                let listed: Vec<_> = listed
                    .into_iter()
                    .filter_map(|input| Some((input.pattern?, input.files)))
                    .collect();
                log = listed
                    .iter()
                    .find(|(_, files)| delta::is_log(files))
                    .cloned();
                named_inputs(listed)
            }
            Some(written) => {
                let parts = self
                    .opener(grant)
                    .parts(written, "output of an earlier step")?;
                (0..)
                    .zip(parts)
                    .map(|(number, part)| Input::new(part, part_name(number)))
                    .collect()
            }
        };
        if let Some(known_by) = step(grant)?.parameters.get(KNOWN_BY) {
            for input in &mut inputs {
                input.forget_place(known_by != BY_NAME);
            }
        }
        let table =
            reader.map(|reader| self.plan_table(grant, work, (reader, setting), &mut inputs));
        let mut table = table.transpose()?.unwrap_or_default();
        if let Some(((pattern, listed), files)) = log.zip(table.files.take()) {
            let files = delta::as_listed(files, listed);
            inputs = named_inputs([(pattern, files)]);
        }
        if saves_records(step(grant)?) && !task_settings::has(step(grant)?, AMEND) {
            inputs.iter_mut().for_each(Input::unhide_name);
        }
        let item = |(number, input)| Item::new(number, input, Vec::new());
        Ok(((0..).zip(inputs).map(item).collect(), table))
    }

    /// Finds the columns of the inputs, and gives the later parts of a job's result their header.
    fn plan_table(
        &self,
        grant: &Arc<Grant>,
        work: &PlanWork,
        (program, setting): (&dyn FileProgram, StageSetting<'_>),
        inputs: &mut [Input],
    ) -> Result<TableFacts, Fault> {
        let pattern = grant.spec.inputs.first().cloned();
        let display = pattern
            .as_ref()
            .map(|pattern| pattern.display.clone())
            .unwrap_or_default();
        let files = inputs
            .iter()
            .map(|input| PlannedFile::from_file(input.file.clone()))
            .collect();
        let table = self.whole_input(
            grant,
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
            split_bytes: grant.spec.split_bytes,
            basis: self.basis(grant, work),
            surveys: self.surveys(grant, work)?,
            // Any release may get the tasks of this step. Those that cut anywhere know surveys.
            may_survey: work.may_survey && work.may_cut_anywhere,
            threads: self.threads_of_plan(),
            reasons: &reasons(grant, work),
            details: &grant.details,
            target: Default::default(),
        };
        let planned = program.plan_table(task, task_settings::has(step(grant)?, KEEP_GOING));
        planned.map_err(|error| self.stage_fault(grant, error))
    }
}
