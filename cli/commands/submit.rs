//! `vivat submit`: submits a job and prints its id.

use vivat_view::failure::Failure;

use crate::app::App;
use crate::args::FlagSources;
use crate::args::job::SubmitArgs;
use crate::draft::{Draft, paths};
use crate::submission::fit::fit_to_cluster;
use crate::submission::submit::submit_as;

/// Submits, and waits when asked to.
pub async fn submit(app: &App, args: SubmitArgs, given: &FlagSources<'_>) -> Result<(), Failure> {
    let mut draft = Draft::sized(app, args.what, &args.job, given, &paths::current_dir()?).await?;
    fit_to_cluster(app, &mut draft).await?;
    submit_as(app, draft, args.wait, args.job.timeout).await
}
