//! Notices that a worker installs a job's packages. Only the statuses of running tasks tell that,
//! and a watch of the job lacks them.

use std::time::Duration;

use vivat_client::LeaderClient;
use vivat_shared::ids::JobId;
use vivat_view::installation;

/// The pause before a question grows by half each time: an installation comes first, and may be
/// short.
const PAUSE_MIN: Duration = Duration::from_millis(400);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// Returns the status of the first installation that it sees. Most jobs have none, so the caller
/// drops this future when the job ends.
pub(super) async fn first_status(client: &LeaderClient, job: JobId) -> String {
    let mut pause = PAUSE_MIN;
    loop {
        tokio::time::sleep(pause).await;
        pause = PAUSE_MAX.min(pause + pause / 2);
        // An error is left to the watch of the job, which meets it too.
        if let Ok(view) = client.get_job(job).await
            && let Some(status) = installation::status(&view)
        {
            return status.to_owned();
        }
    }
}
