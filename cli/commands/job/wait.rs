//! `vivat job wait` and `watch`: wait for a job's end. The job keeps running, whatever happens
//! here.

use std::time::Duration;

use vivat_client::LeaderClient;
use vivat_shared::ids::JobId;
use vivat_shared::view::JobView;

use crate::app::App;
use crate::args::Print;
use crate::args::job::JobWait;
use crate::failure::{Failure, exit};
use crate::follow::{Ended, follow};
use crate::form;
use crate::passed_over;
use crate::progress::Progress;
use crate::quantity::TimeSpan;
use crate::signals::Interrupt;

/// Shows every change until the end.
pub async fn watch(app: &App, client: &LeaderClient, wait: JobWait) -> Result<(), Failure> {
    let every_change = app.print == Print::Ndjson;
    let mut progress = Progress::with_counters(app);
    let ended = follow(
        client,
        wait.job.job,
        timeout(wait),
        &mut progress,
        &mut Interrupt::new()?,
        |change| {
            if every_change {
                app.json(&form::change(change))?;
            }
            Ok(())
        },
    )
    .await;
    progress.finish();
    let job = end_of(wait.job.job, timeout(wait), ended?)?;
    passed_over::tell(app, &job);
    finish(app, client, &job, every_change).await
}

/// Waits for the end, and prints only the job's final state.
pub async fn wait(app: &App, client: &LeaderClient, wait: JobWait) -> Result<(), Failure> {
    let job = wait_for(app, client, wait.job.job, timeout(wait)).await?;
    finish(app, client, &job, false).await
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
    timeout: Option<Duration>,
) -> Result<JobView, Failure> {
    let mut progress = Progress::new(app);
    let mut interrupt = Interrupt::new()?;
    let ended = follow(client, job, timeout, &mut progress, &mut interrupt, |_| {
        Ok(())
    })
    .await;
    progress.finish();
    let job = end_of(job, timeout, ended?)?;
    passed_over::tell(app, &job);
    Ok(job)
}

/// Returns the job in its final state. If it has not ended, returns a failure that says that the
/// job keeps running.
///
/// # Errors
///
/// Exit 124 after the timeout, 130 after Ctrl-C.
pub fn end_of(job: JobId, timeout: Option<Duration>, ended: Ended) -> Result<JobView, Failure> {
    let again = format!("the job keeps running; `vivat job wait {job}` waits again");
    match ended {
        Ended::Final(view) => Ok(*view),
        Ended::TimedOut => Err(Failure::timeout(format!(
            "{job} has not ended within {}",
            TimeSpan(timeout.unwrap_or_default())
        ))
        .hint(again)),
        Ended::Interrupted => Err(Failure::new(
            "interrupted",
            exit::INTERRUPTED,
            format!("no longer waiting for {job}"),
        )
        .hint(format!("{again}, `vivat job cancel {job}` ends it"))),
    }
}

async fn finish(
    app: &App,
    client: &LeaderClient,
    job: &JobView,
    told: bool,
) -> Result<(), Failure> {
    if app.print.is_json() && !told {
        app.json(&form::job_of(client, job).await)?;
    }
    crate::failed_inputs::check(client, job).await?;
    match app.print {
        Print::Json | Print::Ndjson => Ok(()),
        Print::Name => app.data(&format!("{}\n", job.job_id)),
        Print::Table | Print::Wide => {
            app.note(&super::summary(job));
            Ok(())
        }
    }
}

fn timeout(wait: JobWait) -> Option<Duration> {
    wait.timeout.map(|TimeSpan(limit)| limit)
}
