//! `vivat each`: runs a command for each file.

use vivat_view::failure::Failure;
use vivat_view::hints::check_success;

use crate::app::App;
use crate::args::FlagSources;
use crate::args::each::EachArgs;
use crate::submission::each::draft;
use crate::submission::fit::fit_to_cluster;
use crate::submission::run::run_draft;
use crate::submission::submit::submit_as;

/// Runs the command.
pub async fn each(app: &App, args: EachArgs, given: &FlagSources<'_>) -> Result<(), Failure> {
    let detaches = args.detach;
    let timeout = args.job.timeout;
    let mut draft = draft(app, args, given)?;
    fit_to_cluster(app, &mut draft).await?;
    if detaches {
        submit_as(app, draft, false, None).await
    } else {
        run_draft(app, draft, timeout, &check_success).await
    }
}
