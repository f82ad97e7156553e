//! What differs when a job is drafted for a schedule.

use std::borrow::Cow;
use std::os::unix::fs::FileTypeExt;

use vivat_shared::job::InputFormat;
use vivat_view::failure::Failure;

use super::paths::Location;
use super::{Draft, piped};
use crate::args::FlagSources;
use crate::args::placeholders::Placeholders;

impl Draft {
    /// Returns the inputs, the output and the side files.
    pub fn places_mut(&mut self) -> impl Iterator<Item = &mut Location> {
        let side_files = self.side_files.iter_mut().map(|(_, place)| place);
        self.inputs
            .iter_mut()
            .chain(&mut self.output)
            .chain(side_files)
    }

    /// Returns the job with the places of one run.
    pub fn sample(&self, placeholders: &Placeholders) -> Self {
        let mut sample = self.clone();
        for place in sample.places_mut() {
            *place = filled(place, placeholders);
        }
        sample
    }

    /// Returns true if the steps depend on the format that this process has found in the input.
    pub fn has_detected_format(&self) -> bool {
        self.settings.format.is_none() && self.format == InputFormat::Csv
    }

    /// Returns true if the job is named after its programs.
    pub fn has_default_name(&self) -> bool {
        let programs = self.typed.steps.iter().map(|step| step.program.as_str());
        self.settings.name == Some(Vec::from_iter(programs).join("+"))
    }
}

fn filled(place: &Location, placeholders: &Placeholders) -> Location {
    Location {
        path: placeholders.fill(&place.path),
        display: placeholders.fill(&place.display),
        ..*place
    }
}

/// Returns the inputs that tell formats and sizes. For a schedule, they are those of one run.
///
/// # Errors
///
/// Exit 2 if a schedule would read a pipe.
pub(super) fn sampled<'a>(
    inputs: &'a [Location],
    given: &FlagSources<'_>,
) -> Result<Cow<'a, [Location]>, Failure> {
    let Some(placeholders) = given.placeholders else {
        return Ok(Cow::Borrowed(inputs));
    };
    let is_pipe = |place: &Location| {
        place.path == piped::TYPED
            || std::fs::metadata(&place.path).is_ok_and(|found| found.file_type().is_fifo())
    };
    if inputs.iter().any(is_pipe) {
        return Err(Failure::usage("a schedule cannot read a pipe")
            .hint("store the data with `vivat data put NAME -`, and read vivat://NAME"));
    }
    Ok(inputs
        .iter()
        .map(|place| filled(place, placeholders))
        .collect())
}
