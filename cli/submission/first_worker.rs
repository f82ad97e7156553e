//! Waits for the first worker, because only its machine tells whether files must be uploaded.
//!
//! The wait counts as demand. Otherwise an autoscaler would wait for the job, and the job for it.

use std::path::Path;
use std::time::{Duration, Instant};

use vivat_client::demand::want_worker;
use vivat_client::{ClientError, LeaderClient};
use vivat_shared::resources::Resources;
use vivat_shared::view::WorkerState;
use vivat_view::failure::Failure;
use vivat_view::quantity::TimeSpan;

use super::transfer::{Attendance, Transfer};
use crate::app::App;
use crate::app::follow::outage_max;
use crate::draft::Draft;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Like [`Transfer::choose`], but a command that waits for its job first waits for a worker. Also
/// returns what is left of `timeout`.
///
/// A timeout is no failure here: `--timeout` promises that the job goes on, so it is submitted.
///
/// # Errors
///
/// If there is no leader.
pub async fn choose_transfer(
    app: &App,
    client: &LeaderClient,
    draft: &Draft,
    files: &[&Path],
    attendance: Attendance,
    timeout: Option<TimeSpan>,
) -> Result<(Transfer, Option<TimeSpan>), Failure> {
    let has_files = !files.is_empty()
        || draft.files_of_this_host().next().is_some()
        || draft.has_temporary_side_file();
    let waited = if has_files && attendance != Attendance::Detaches && draft.earlier.is_none() {
        await_worker(app, client, draft, timeout).await?
    } else {
        Duration::ZERO
    };
    let transfer = Transfer::choose(client, draft, files, attendance).await?;
    // As released, such a command never waits: a script may start its workers afterwards.
    if attendance == Attendance::Detaches
        && transfer == Transfer::Nothing
        && !files.is_empty()
        && draft.earlier.is_none()
        && !has_live_worker(client).await?
    {
        app.note(
            "no worker is live: with plain paths, the job waits for one on this machine \
             (name shared folders as file:///PATH)",
        );
    }
    let time_left = timeout.map(|timeout| TimeSpan(timeout.0.saturating_sub(waited)));
    Ok((transfer, time_left))
}

async fn has_live_worker(client: &LeaderClient) -> Result<bool, Failure> {
    let nodes = client.list_workers_briefly().await?;
    Ok(nodes
        .iter()
        .any(|node| node.worker.state == WorkerState::Live))
}

/// Returns for how long it has waited.
async fn await_worker(
    app: &App,
    client: &LeaderClient,
    draft: &Draft,
    timeout: Option<TimeSpan>,
) -> Result<Duration, Failure> {
    let needs = draft
        .steps
        .first()
        .map(Resources::from_step)
        .unwrap_or_default();
    if !want_worker(client, &needs).await? {
        return Ok(Duration::ZERO);
    }
    app.note("no worker is live: waiting for one, to see whether it shares this machine's files");

    // The job's own limit must also end a command for which no worker ever comes.
    let limit = [timeout, draft.job_timeout()]
        .into_iter()
        .flatten()
        .map(|limit| limit.0)
        .min();
    let began = Instant::now();
    let mut answered_at = began;
    while limit.is_none_or(|limit| began.elapsed() < limit) {
        tokio::time::sleep(POLL_INTERVAL).await;
        match want_worker(client, &needs).await {
            Ok(false) => return Ok(began.elapsed()),
            Ok(true) => answered_at = Instant::now(),
            Err(error @ ClientError::NoLeader { .. })
                if error.distrust().is_none() && answered_at.elapsed() < outage_max() => {}
            Err(error) => return Err(error.into()),
        }
    }
    app.note("no worker has come: the job now waits for one on this machine");
    Ok(began.elapsed())
}
