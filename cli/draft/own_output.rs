//! What a job may replace, and what the listings of its inputs must know of its output.

use std::path::Path;

use vivat_client::data::DatasetView;
use vivat_files::source::OwnOutput;
use vivat_shared::details::{Details, FinalOutput};
use vivat_view::failure::Failure;
use vivat_view::query;

use super::Draft;
use super::paths::Location;
use crate::args::settings::JobArgs;

impl Draft {
    /// Returns true if an output that exists may be replaced.
    pub fn overwrites(&self) -> bool {
        self.settings.overwrite || self.reuses() && !self.masters_know_reuse
    }

    /// Returns how many bad records the job may skip.
    pub fn skipped_max(&self) -> u64 {
        self.settings.skipped_max
    }

    /// Returns true if the job may replace a dataset. `--reuse` replaces only a job's result.
    pub fn may_replace(&self, dataset: &DatasetView) -> bool {
        self.settings.overwrite || self.reuses() && dataset.job.is_some()
    }

    /// Returns the place where the result will be in the end.
    pub fn own_output(&self) -> OwnOutput {
        let is_each = self.steps.first().is_some_and(query::is_each);
        let own = own_output(&self.details, self.output.as_ref(), is_each);
        match self.steps.first() {
            Some(step) => own.read_by(step),
            None => own,
        }
    }
}

/// Does the same for a draft that is being made.
pub(super) fn own_output(details: &Details, output: Option<&Location>, is_each: bool) -> OwnOutput {
    let later = details.get::<FinalOutput>().map(|output| output.path);
    later
        .as_ref()
        .or(output.map(|place| &place.path))
        .map(|path| OwnOutput::new(path, is_each))
        .unwrap_or_default()
}

/// Returns the job's output, and the details that name its final output.
pub(super) fn outputs(
    settings: &JobArgs,
    args: &JobArgs,
    directory: &Path,
) -> Result<(Option<Location>, Details), Failure> {
    let [output, later] = [&settings.output, &args.final_output].map(|typed| {
        typed
            .as_deref()
            .map(|typed| Location::parse(typed, "output", directory))
            .transpose()
    });
    let later = later?.map(|place| FinalOutput { path: place.path });
    Ok((output?, Details::from_iter(later)))
}
