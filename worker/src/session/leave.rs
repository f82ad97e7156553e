//! Leaves the cluster in good order: asks the leader to drain this worker, and waits until it holds
//! nothing that the cluster needs. The leader orders the copies. The session goes on meanwhile.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;
use vivat_client::services::Tasks;
use vivat_client::{ClientError, LeaderClient, Refusal};
use vivat_proto::v1;
use vivat_shared::ids::WorkerEpoch;

use crate::leader::is_stale;

const LOOK_INTERVAL: Duration = Duration::from_millis(200);
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns when nothing is left on this worker, or after `within`. Attempts may run for half of
/// that time. The other half is for handing over what the last of them wrote.
pub(crate) async fn leave(
    leader: &LeaderClient,
    registered: &watch::Receiver<Option<WorkerEpoch>>,
    within: Duration,
) {
    let began = Instant::now();
    let mut last = None;
    let waiting = async {
        loop {
            let worker = *registered.borrow();
            let attempts_time = (within / 2).saturating_sub(began.elapsed());
            if let Some(worker) = worker {
                match ask_to_drain(leader, worker, attempts_time).await {
                    Ok(left) if left == v1::LeaveResponse::default() => return Ok(()),
                    Ok(left) => last = Some(left),
                    Err(error) if is_stale(&error) || error.refusal() == Refusal::Temporary => {}
                    Err(error) => return Err(error),
                }
            }
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    };
    match (tokio::time::timeout(within, waiting).await, last) {
        (Ok(Ok(())), _) => tracing::info!("everything is handed over"),
        (Ok(Err(error)), _) => {
            tracing::warn!(error = %error, "cannot hand over; masters need vivat 0.3.0 or later");
        }
        (Err(_elapsed), None) => tracing::warn!("nothing is handed over: no leader has answered"),
        (Err(_elapsed), Some(left)) => tracing::warn!(
            attempts = left.attempts_held,
            blocks = left.blocks_only_here,
            segments = left.segments_needed,
            reason = left.reason,
            "the time is over before everything is handed over"
        ),
    }
}

/// Asks the leader to drain this worker. Its attempts may run for `attempts_time`.
pub(crate) async fn ask_to_drain(
    leader: &LeaderClient,
    worker: WorkerEpoch,
    attempts_time: Duration,
) -> Result<v1::LeaveResponse, ClientError> {
    let request = v1::LeaveRequest {
        worker: Some(worker.into()),
        deadline_ms: u64::try_from(attempts_time.as_millis()).unwrap_or(u64::MAX),
    };
    leader
        .ask_within(CALL_TIMEOUT, CALL_TIMEOUT, Tasks::leave, &request)
        .await
}
