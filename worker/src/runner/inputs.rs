//! Lists the files that a step reads, as far as the worker's rules allow.

use std::path::Path;
use std::sync::Arc;

use vivat_files::datasets::PlannedFile;
use vivat_files::source::{above_glob, leave_empty_tables, list, list_remote};
use vivat_shared::cause::FailureCause;
use vivat_shared::ids::DatasetId;
use vivat_shared::job::{InputFormat, InputPattern, StepInput, StepSpec, is_url};
use vivat_shared::limits::INPUT_FILES_MAX;
use vivat_shared::task_settings::{self, EARLIER, is_map_only};

use super::work::step;
use super::{Fault, Runner, remote_files};
use crate::held::Grant;

/// The files of one input.
pub(super) struct Listed {
    /// The input, unless it is the output of an earlier step.
    pub(super) pattern: Option<InputPattern>,
    /// Its name in messages.
    pub(super) display: String,
    pub(super) files: Vec<PlannedFile>,
}

impl Runner {
    /// Lists the files of all inputs, in the order of the inputs.
    pub(super) fn inputs(
        &self,
        grant: &Arc<Grant>,
        step: &StepSpec,
        datasets: &[DatasetId],
    ) -> Result<Vec<PlannedFile>, Fault> {
        let inputs = self.each_input(grant, step, datasets)?.into_iter();
        Ok(all_files(grant, inputs.flat_map(|input| input.files)))
    }

    /// Lists the files of each input.
    pub(super) fn each_input(
        &self,
        grant: &Arc<Grant>,
        step: &StepSpec,
        datasets: &[DatasetId],
    ) -> Result<Vec<Listed>, Fault> {
        let mut datasets = datasets.iter();
        let (mut inputs, mut count) = (Vec::new(), 0);
        let named = self.named_inputs(grant, step, &mut datasets)?;
        let own = named
            .len()
            .saturating_sub(task_settings::has(step, EARLIER).into());
        for input in &named[..own] {
            let files = if is_url(&input.path) {
                let listed = list_remote(&self.stores, input, &self.waiting(grant));
                listed.map_err(|cause| remote_files::unless_stopped(grant, cause))?
            } else if input.dataset().is_none() {
                self.local_files(grant, input)?
            } else {
                let dataset = datasets.next().ok_or_else(|| FailureCause::Internal {
                    detail: format!("{} came without an id: upgrade the masters", input.display),
                })?;
                self.dataset_files(grant, *dataset, &input.display)?
            };
            if step.has_stages() && !is_map_only(step) || grant.spec.format == InputFormat::Csv {
                let files: Vec<_> = files.iter().map(|it| it.file.clone()).collect();
                self.refuse_history(grant, input, &files)?;
            }
            count += files.len();
            if count > INPUT_FILES_MAX as usize {
                let detail = format!("more than {INPUT_FILES_MAX} input files");
                return Err(FailureCause::PlanTooLarge { detail }.into());
            }
            inputs.push(Listed {
                pattern: Some(input.clone()),
                display: input.display.clone(),
                files,
            });
        }
        Ok(inputs)
    }

    /// Lists the parts that an earlier step wrote.
    pub(super) fn earlier_output(
        &self,
        grant: &Arc<Grant>,
        written: DatasetId,
    ) -> Result<Listed, Fault> {
        let display = match step(grant)?.input {
            StepInput::Job => String::new(),
            // Users count steps from 1.
            StepInput::Step(read) => format!("output of step {}", read + 1),
        };
        Ok(Listed {
            pattern: None,
            files: self.dataset_files(grant, written, &display)?,
            display,
        })
    }

    fn local_files(&self, grant: &Grant, input: &InputPattern) -> Result<Vec<PlannedFile>, Fault> {
        // Checked before listing, so that a job cannot learn the file names in a closed directory.
        let directory = Path::new(above_glob(&input.path));
        self.rules.file(directory, &input.display)?;
        let listed = list(std::slice::from_ref(input), &|| grant.cancel.is_cancelled())?;
        for file in &listed {
            self.rules.file(Path::new(&file.path), &file.display)?;
        }
        Ok(listed.into_iter().map(PlannedFile::from_file).collect())
    }

    fn dataset_files(
        &self,
        grant: &Grant,
        dataset: DatasetId,
        display: &str,
    ) -> Result<Vec<PlannedFile>, Fault> {
        let listing = vivat_files::datasets::files(&self.leader, dataset, display);
        let listed = self.blocks.wait(listing, &grant.stopped);
        Ok(listed.ok_or(Fault::Stopped)??)
    }
}

/// Returns the files of all inputs as one list.
pub(super) fn all_files(
    grant: &Grant,
    files: impl Iterator<Item = PlannedFile>,
) -> Vec<PlannedFile> {
    let mut files = files.collect();
    if grant.spec.format == InputFormat::Csv {
        leave_empty_tables(&mut files);
    }
    files
}
