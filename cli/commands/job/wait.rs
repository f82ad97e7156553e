//! `vivat job wait` and `watch`: wait for a job's end. The job keeps running, whatever happens
//! here.

use vivat_client::LeaderClient;
use vivat_shared::ids::JobId;
use vivat_shared::view::JobView;
use vivat_view::failure::Failure;
use vivat_view::quantity::TimeSpan;

use crate::app::App;
use crate::app::ended_job::summary;
use crate::app::follow::{end_of, follow};
use crate::app::progress::Progress;
use crate::args::Print;
use crate::args::job::JobWait;
use crate::process::signals::Interrupt;

/// Waits for the job's end, and prints the job. A watch also shows its counters and changes.
pub async fn wait(
    app: &App,
    client: &LeaderClient,
    wait: JobWait,
    progress: Progress,
) -> Result<(), Failure> {
    let is_printed = progress.is_watch && app.print == Print::Ndjson;
    let job = wait_for(app, client, wait.job.job, wait.timeout, progress).await?;
    if !is_printed {
        app.job_json(client, &job).await?;
    }
    vivat_view::failed_inputs::check(client, &job).await?;
    app.footnote(&summary(&job));
    app.lines((app.print == Print::Name).then_some(job.job_id))
}

/// Waits for a job's end, with progress.
///
/// # Errors
///
/// No leader answers, the timeout passes, or the user presses Ctrl-C.
pub async fn wait_for(
    app: &App,
    client: &LeaderClient,
    job: JobId,
    timeout: Option<TimeSpan>,
    progress: Progress,
) -> Result<JobView, Failure> {
    let ended = follow(app, client, job, timeout, progress, &mut Interrupt::new()?).await?;
    end_of(job, timeout, ended)
}
