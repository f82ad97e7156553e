//! Tells the listing of a job's inputs where the job writes.

use std::path::Path;

use vivat_files::source::OwnOutput;
use vivat_shared::commands::EACH_PROGRAM;
use vivat_shared::details::FinalOutput;
use vivat_shared::job::{OutputLocation, StepSpec, is_url};
use vivat_shared::table_output::explained_table;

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
        .map(|place| OwnOutput::new(place, step.program == EACH_PROGRAM).read_by(step))
        .unwrap_or_default()
}
