//! Lists the files that a step reads, as far as the worker's rules allow.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use vivat_engine::typed::is_named_parquet;
use vivat_files::datasets::PlannedFile;
use vivat_files::output::delta::only_new_inputs;
use vivat_files::reuse::renew_stamp;
use vivat_files::source::history::SeenLogs;
use vivat_files::source::{
    FoundFile, IfNone, OwnOutput, RemoteListing, above_glob, add_sample, for_each_file,
    leave_empty_tables,
};
use vivat_shared::attempt::InputFile;
use vivat_shared::cause::FailureCause;
use vivat_shared::details::HiddenObjects;
use vivat_shared::failed_inputs::FailedInput;
use vivat_shared::ids::DatasetId;
use vivat_shared::job::{InputFormat, InputPattern, StepInput, StepSpec, is_url};
use vivat_shared::limits::INPUT_FILES_MAX;
use vivat_shared::task_settings::{self, EARLIER, KEEP_GOING, REUSE, runs_as_query};

use super::own_output::tell_overlap;
use super::work::step;
use super::{Fault, Runner, delta, output};
use crate::held::Grant;

/// The files of one input.
pub(super) struct Listed {
    /// The input, unless it is the output of an earlier step.
    pub(super) pattern: Option<InputPattern>,
    /// Its name in messages.
    pub(super) display: String,
    pub(super) files: Vec<PlannedFile>,
    pub(super) left_out: LeftOut,
}

/// What the listing has left out.
#[derive(Default)]
pub(super) struct LeftOut {
    /// The files that cannot be read, under `--keep-going`.
    pub(super) failed: Vec<FailedInput>,
    /// How many objects have a name that begins with `_`. The client names such local files itself.
    hidden: u64,
    /// The logs of Delta tables among the objects.
    pub(super) logs: SeenLogs,
}

impl LeftOut {
    pub(super) fn sum(inputs: &[Listed]) -> Self {
        let all = inputs.iter().map(|input| &input.left_out);
        Self {
            hidden: all.clone().map(|left_out| left_out.hidden).sum(),
            failed: all.flat_map(|left_out| left_out.failed.clone()).collect(),
            ..Self::default()
        }
    }

    /// Reports the objects that were left out for their names.
    pub(super) fn tell_hidden(&self, grant: &Grant) {
        // Later steps may list the same objects again.
        if self.hidden > 0 && grant.attempt.task.round.step == 0 {
            grant.tell(&HiddenObjects { count: self.hidden });
        }
    }
}

/// Returns true if a plan opens only the files that must run. Opening all would take most of the
/// time of a job that has little to do. Python's steps may read their inputs as one table.
fn opens_inputs_late(step: &StepSpec) -> bool {
    task_settings::has(step, REUSE) && !vivat_exec::is_served(step)
}

/// Returns true if the input is to blame, and not the machine or the job.
pub(super) fn is_of_the_input(cause: &FailureCause) -> bool {
    matches!(
        cause,
        FailureCause::InvalidInput { .. }
            | FailureCause::InputChanged { .. }
            | FailureCause::InputNotFound { .. }
            | FailureCause::InputUnreadable { .. }
    )
}

impl Runner {
    /// Lists the files of all inputs, in the order of the inputs.
    pub(super) fn inputs(
        &self,
        grant: &Arc<Grant>,
        step: &StepSpec,
        datasets: &[DatasetId],
    ) -> Result<Vec<PlannedFile>, Fault> {
        let inputs = self.each_input(grant, step, datasets)?;
        LeftOut::sum(&inputs).tell_hidden(grant);
        let files = inputs.into_iter().flat_map(|input| input.files);
        Ok(all_files(grant, files))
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
        let reads_tables = runs_as_query(step) || grant.spec.format == InputFormat::Csv;
        let own_output = self.own_output(grant, step);
        for (input, is_only_new) in named[..own].iter().zip(only_new_inputs(step, own)) {
            let mut left_out = LeftOut::default();
            // The ledger of a load tells whether an input without files is a mistake.
            let if_none = if is_only_new {
                IfNone::Pass
            } else {
                IfNone::Fail
            };
            let files = if let Some(log) = self.delta_log(grant, step, input)? {
                log
            } else if is_url(&input.path) {
                let listing = RemoteListing::new(
                    &self.stores(grant),
                    input,
                    &own_output,
                    if_none,
                    &self.waiting(grant),
                )
                .map_err(|cause| output::unless_stopped(grant, cause))?;
                left_out.logs = listing.logs;
                left_out.hidden = listing.hidden;
                listing.files
            } else if input.dataset().is_none() {
                let opens_late = is_only_new || opens_inputs_late(step);
                self.local_files(
                    grant,
                    step,
                    (input, &own_output, if_none),
                    opens_late,
                    &mut left_out.failed,
                )?
            } else {
                let dataset = datasets.next().ok_or_else(|| FailureCause::Internal {
                    detail: format!("{} came without an id: upgrade the masters", input.display),
                })?;
                let files = self.dataset_files(grant, *dataset, &input.display)?;
                delta::with_log_entry(step, input, files)
            };
            if is_only_new && delta::is_log(&files) {
                return Err(delta::refuse_only_new(input));
            }
            if reads_tables {
                self.refuse_history(grant, input, &files, &left_out.logs)?;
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
                left_out,
            });
        }
        tell_overlap(grant, step, &own_output, &named[..own]);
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
            left_out: LeftOut::default(),
        })
    }

    fn local_files(
        &self,
        grant: &Grant,
        step: &StepSpec,
        (input, own_output, if_none): (&InputPattern, &OwnOutput, IfNone),
        opens_late: bool,
        failed: &mut Vec<FailedInput>,
    ) -> Result<Vec<PlannedFile>, Fault> {
        // Checked before listing, so that a job cannot learn the file names in a closed directory.
        let directory = Path::new(above_glob(&input.path));
        self.rules.file(directory, &input.display)?;
        let mut open_folder = PathBuf::new();
        let mut check = |FoundFile {
                             mut file,
                             is_link,
                             metadata,
                         }| {
            let folder = Path::new(&file.path).parent().unwrap_or(directory);
            // A query takes the sample of Parquet together with its footer.
            let is_late = opens_late || runs_as_query(step) && is_named_parquet(&file);
            if folder != open_folder && is_late && self.rules.file(folder, "").is_ok() {
                open_folder = folder.to_owned();
            }
            if !is_late || is_link || folder != open_folder {
                self.sample(&mut file)?;
            }
            Ok(PlannedFile {
                stamp: opens_late.then(|| renew_stamp(&mut file, &metadata)),
                ..PlannedFile::from_file(file)
            })
        };
        let (mut files, keeps_going) = (Vec::new(), task_settings::has(step, KEEP_GOING));
        let stopped = || grant.cancel.is_cancelled();
        let inputs = std::slice::from_ref(input);
        for_each_file(inputs, own_output, if_none, &stopped, |name, found| {
            match found.and_then(&mut check) {
                Ok(file) => files.push(file),
                Err(cause) if keeps_going && is_of_the_input(&cause) => failed.push(FailedInput {
                    input: name.to_owned(),
                    cause: cause.to_string(),
                    log: String::new(),
                }),
                Err(cause) => return Err(cause),
            }
            Ok(())
        })?;
        Ok(files)
    }

    /// Checks that the job may read a local file, and takes its sample.
    pub(super) fn sample(&self, file: &mut InputFile) -> Result<(), FailureCause> {
        let open = self
            .rules
            .checked_file(Path::new(&file.path), &file.display)?;
        add_sample(file, open)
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
