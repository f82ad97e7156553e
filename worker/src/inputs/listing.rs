//! Lists the files that a step reads, as far as the worker's rules allow.

use std::path::{Path, PathBuf};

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
use vivat_shared::failed_inputs::FailedInput;
use vivat_shared::ids::DatasetId;
use vivat_shared::job::{InputFormat, InputPattern, StepInput, StepKind, StepSpec, is_url};
use vivat_shared::limits::INPUT_FILES_MAX;
use vivat_shared::task_settings::{self, EARLIER, KEEP_GOING, REUSE};

use super::delta::{is_delta_log, list_delta_log, refuse_history, refuse_only_new, with_log_entry};
use super::names::input_patterns;
use super::own_output::find_own_output;
use crate::attempt::side_files::list_dataset;
use crate::attempt::{Attempt, Fault};

/// The files of one input.
pub(crate) struct Listed {
    /// The input, unless it is the output of an earlier step.
    pub(crate) pattern: Option<InputPattern>,
    /// Its name in messages.
    pub(crate) display: String,
    pub(crate) files: Vec<PlannedFile>,
    pub(crate) left_out: LeftOut,
}

/// What the listing has left out.
#[derive(Default)]
pub(crate) struct LeftOut {
    /// The files that cannot be read, under `--keep-going`.
    pub(crate) failed: Vec<FailedInput>,
    /// The causes of those that another machine may be able to read.
    pub(crate) machine_causes: Vec<FailureCause>,
    /// The logs of Delta tables among the objects.
    pub(crate) logs: SeenLogs,
    /// The local folders without files. A missing mount would look like that.
    pub(crate) empty_folders: Vec<String>,
}

impl LeftOut {
    pub(crate) fn sum(inputs: &[Listed]) -> Self {
        let all = inputs.iter().map(|input| &input.left_out);
        Self {
            machine_causes: all
                .clone()
                .flat_map(|left_out| left_out.machine_causes.clone())
                .collect(),
            empty_folders: all
                .clone()
                .flat_map(|left_out| left_out.empty_folders.clone())
                .collect(),
            failed: all.flat_map(|left_out| left_out.failed.clone()).collect(),
            ..Self::default()
        }
    }

    fn add_failure(&mut self, input: &str, cause: FailureCause) {
        self.failed.push(FailedInput {
            input: input.to_owned(),
            cause: cause.to_string(),
            log: String::new(),
        });
        if cause.machine_subject().is_some() {
            self.machine_causes.push(cause);
        }
    }
}

/// Returns true if a plan opens only the files that must run. Opening all would take most of the
/// time of a job that has little to do. Python's steps may read their inputs as one table.
fn opens_inputs_late(step: &StepSpec) -> bool {
    task_settings::has(step, REUSE) && !vivat_exec::is_served(step)
}

/// Returns true if the input is to blame, and not the machine or the job.
pub(crate) fn is_input_fault(cause: &FailureCause) -> bool {
    matches!(
        cause,
        FailureCause::InvalidInput { .. }
            | FailureCause::InputChanged { .. }
            | FailureCause::InputNotFound { .. }
            | FailureCause::InputUnreadable { .. }
    )
}

/// Lists the files of all inputs, in the order of the inputs.
pub(crate) fn list_files(
    attempt: &Attempt<'_>,
    step: &StepSpec,
    datasets: &[DatasetId],
) -> Result<Vec<PlannedFile>, Fault> {
    Ok(listed_files(attempt, list_inputs(attempt, step, datasets)?))
}

/// Returns the files of these inputs as one list.
pub(crate) fn listed_files(attempt: &Attempt<'_>, inputs: Vec<Listed>) -> Vec<PlannedFile> {
    all_files(attempt, inputs.into_iter().flat_map(|input| input.files))
}

/// Lists the files of each input.
pub(crate) fn list_inputs(
    attempt: &Attempt<'_>,
    step: &StepSpec,
    datasets: &[DatasetId],
) -> Result<Vec<Listed>, Fault> {
    let mut datasets = datasets.iter();
    let mut inputs = Vec::new();
    let mut count = 0;
    let named = input_patterns(attempt, step, &mut datasets)?;
    let own = named
        .len()
        .saturating_sub(task_settings::has(step, EARLIER).into());
    let reads_tables = step.kind() == StepKind::Query || attempt.spec.format == InputFormat::Csv;
    let own_output = find_own_output(attempt, step);
    for (input, is_only_new) in named[..own].iter().zip(only_new_inputs(step, own)) {
        let mut left_out = LeftOut::default();
        // The ledger of a load tells whether an input without files is a mistake.
        let if_none = if is_only_new {
            IfNone::Pass
        } else {
            IfNone::Fail
        };
        let files = if let Some(log) = list_delta_log(attempt, step, input)? {
            log
        } else if is_url(&input.path) {
            let listing = RemoteListing::new(
                &attempt.stores(),
                input,
                &own_output,
                if_none,
                &attempt.waiting(),
            )
            .map_err(|cause| attempt.unless_stopped(cause))?;
            left_out.logs = listing.logs;
            listing.files
        } else if input.dataset().is_none() {
            let opens_late = is_only_new || opens_inputs_late(step);
            list_local_files(
                attempt,
                step,
                (input, &own_output, if_none),
                opens_late,
                &mut left_out,
            )?
        } else {
            let dataset = datasets.next().ok_or_else(|| FailureCause::Internal {
                detail: format!("{} came without an id: upgrade the masters", input.display),
            })?;
            let files = list_dataset(attempt, *dataset, &input.display)?;
            with_log_entry(step, input, files)
        };
        if is_only_new && is_delta_log(&files) {
            return Err(refuse_only_new(input));
        }
        if reads_tables {
            refuse_history(attempt, input, &files, &left_out.logs)?;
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
    Ok(inputs)
}

/// Lists the parts that an earlier step wrote.
pub(crate) fn list_earlier_output(
    attempt: &Attempt<'_>,
    written: DatasetId,
) -> Result<Listed, Fault> {
    let display = match attempt.step.input {
        StepInput::Job => String::new(),
        // Users count steps from 1.
        StepInput::Step(read) => format!("output of step {}", read + 1),
    };
    Ok(Listed {
        pattern: None,
        files: list_dataset(attempt, written, &display)?,
        display,
        left_out: LeftOut::default(),
    })
}

fn list_local_files(
    attempt: &Attempt<'_>,
    step: &StepSpec,
    (input, own_output, if_none): (&InputPattern, &OwnOutput, IfNone),
    opens_late: bool,
    left_out: &mut LeftOut,
) -> Result<Vec<PlannedFile>, Fault> {
    // Checked before listing, so that a job cannot learn the file names in a closed directory.
    let directory = Path::new(above_glob(&input.path));
    attempt.rules().file(directory, &input.display)?;
    let mut open_folder = PathBuf::new();
    let mut check = |FoundFile {
                         mut file,
                         is_link,
                         metadata,
                     }| {
        let folder = Path::new(&file.path).parent().unwrap_or(directory);
        // A query takes the sample of Parquet together with its footer.
        let is_late = opens_late || (step.kind() == StepKind::Query && is_named_parquet(&file));
        if folder != open_folder && is_late && attempt.rules().file(folder, "").is_ok() {
            open_folder = folder.to_owned();
        }
        if !is_late || is_link || folder != open_folder {
            sample_file(attempt, &mut file)?;
        }
        Ok(PlannedFile {
            stamp: opens_late.then(|| renew_stamp(&mut file, &metadata)),
            ..PlannedFile::from_file(file)
        })
    };
    let mut files = Vec::new();
    let keeps_going = task_settings::has(step, KEEP_GOING);
    let stopped = || attempt.is_stopped();
    let inputs = std::slice::from_ref(input);
    let empty_folders = for_each_file(inputs, own_output, if_none, &stopped, |name, found| {
        match found.and_then(&mut check) {
            Ok(file) => files.push(file),
            Err(cause) if keeps_going && is_input_fault(&cause) => {
                left_out.add_failure(name, cause)
            }
            Err(cause) => return Err(cause),
        }
        Ok(())
    })?;
    left_out.empty_folders = empty_folders;
    Ok(files)
}

/// Checks that the job may read a local file, and takes its sample.
pub(crate) fn sample_file(attempt: &Attempt<'_>, file: &mut InputFile) -> Result<(), FailureCause> {
    let open = attempt
        .rules()
        .checked_file(Path::new(&file.path), &file.display)?;
    add_sample(file, open)
}

/// Returns the files of all inputs as one list.
pub(crate) fn all_files(
    attempt: &Attempt<'_>,
    files: impl Iterator<Item = PlannedFile>,
) -> Vec<PlannedFile> {
    let mut files = files.collect();
    if attempt.spec.format == InputFormat::Csv {
        leave_empty_tables(&mut files);
    }
    files
}
