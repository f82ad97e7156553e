//! Decides whether a result is printed, by `--cat-output` and `--no-output`.

use std::path::Path;

use vivat_shared::dataset::SCHEME;
use vivat_shared::view::JobView;
use vivat_view::failure::Failure;
use vivat_view::quantity::TimeSpan;

use crate::app::App;
use crate::app::ended_job::summary;
use crate::datasets;
use crate::draft::paths::{Location, LocationKind};
use crate::draft::{Draft, local_output};
use crate::results::parts;
use crate::submission::run::{OnEnd, run_draft};

/// What happens to the result, compared with `vivat run`.
#[derive(Debug, PartialEq, Eq)]
pub enum Printing {
    /// The same: it is printed, unless an output is named.
    Usual,
    /// No output is named, and the result is not printed.
    Nothing,
    /// An output is named, and the result is printed too.
    Also(Location),
}

impl Printing {
    /// Decides by the flags: `wanted` is true for `--cat-output`, false for `--no-output`.
    pub fn new(wanted: Option<bool>, output: Option<&Location>) -> Self {
        match (wanted, output) {
            (Some(false), None) => Self::Nothing,
            (Some(true), Some(output)) => Self::Also(output.clone()),
            (Some(_) | None, _) => Self::Usual,
        }
    }

    /// Runs the job. The caller removes `scratch` when it has ended.
    ///
    /// # Errors
    ///
    /// Those of [`run_draft`], and if the result cannot be printed.
    pub async fn run(
        self,
        app: &App,
        mut draft: Draft,
        timeout: Option<TimeSpan>,
        scratch: &Path,
        told: &OnEnd<'_>,
    ) -> Result<(), Failure> {
        match self {
            Self::Usual => run_draft(app, draft, timeout, told).await,
            Self::Nothing => {
                // The result needs a place until the job has ended.
                draft.output = Some(local_output(scratch.join("result"))?);
                let told = |job: &JobView| {
                    app.note_remarks(job);
                    told(job)?;
                    app.note(&summary(job));
                    Ok(())
                };
                // Suppress notes, which would name this temporary directory.
                let silent = App {
                    quiet: true,
                    ..app.clone()
                };
                run_draft(&silent, draft, timeout, &told).await
            }
            Self::Also(output) => {
                run_draft(app, draft, timeout, told).await?;
                match app.print.is_json() {
                    true => Ok(()),
                    false => print(app, &output).await,
                }
            }
        }
    }
}

async fn print(app: &App, output: &Location) -> Result<(), Failure> {
    match output.kind {
        LocationKind::Files => parts::print_parts(Path::new(&output.path)),
        LocationKind::Dataset => datasets::cat(app, output.path.trim_start_matches(SCHEME)).await,
        LocationKind::Url => parts::print_objects(&output.path).await,
    }
}
