//! Tells the listing of a job's inputs where the job writes, and tells the user if the two meet.

use std::path::Path;

use vivat_files::source::OwnOutput;
use vivat_shared::commands::EACH_PROGRAM;
use vivat_shared::details::{Details, FinalOutput, ReplacedInputs};
use vivat_shared::job::{InputPattern, OutputLocation, StepSpec, is_url};
use vivat_shared::table_output::{TableOutput, explained_table};
use vivat_shared::task_settings::{self, AMEND, KEEP_OTHERS};

use crate::attempt::Attempt;

/// Returns the place where the job's result will be in the end.
pub(super) fn find_own_output(attempt: &Attempt<'_>, step: &StepSpec) -> OwnOutput {
    let of_client = attempt
        .grant
        .details
        .get::<FinalOutput>()
        .map(|output| output.path);
    let of_job = match &attempt.spec.output {
        OutputLocation::Directory { path, .. } | OutputLocation::Objects { url: path } => {
            Some(path.as_str())
        }
        OutputLocation::Dataset { .. } => None,
    };
    of_client
        .as_deref()
        .or(explained_table(step))
        .or(of_job)
        .filter(|place| is_url(place) || attempt.rules().output(Path::new(place), place).is_ok())
        .map(|place| OwnOutput::new(place, step.program == EACH_PROGRAM))
        .unwrap_or_default()
}

/// Tells what the listings of these inputs have skipped, and which input the job replaces.
pub(super) fn tell_overlap(
    attempt: &Attempt<'_>,
    step: &StepSpec,
    own: &OwnOutput,
    inputs: &[InputPattern],
) {
    // These steps keep the files that they read, or are meant to convert them.
    if task_settings::has(step, KEEP_OTHERS) || task_settings::has(step, AMEND) {
        attempt.grant.tell_all(&Details::from_iter(own.skipped()));
        return;
    }
    attempt.grant.tell_all(&own.details());

    // Datasets and Delta tables are replaced as a whole.
    let spec = attempt.spec;
    let replaces_table = spec.overwrite
        && TableOutput::from_spec(spec).is_some_and(|table| table.is_delta && !table.appends);
    let replaced = inputs.iter().find(|input| match &spec.output {
        OutputLocation::Dataset { name } => name.is_some() && input.dataset() == name.as_deref(),
        OutputLocation::Directory { .. } | OutputLocation::Objects { .. } => {
            replaces_table && own.is_named_by(input)
        }
    });
    if let Some(input) = replaced {
        attempt.grant.tell(&ReplacedInputs {
            input: input.display.clone(),
        });
    }
}
