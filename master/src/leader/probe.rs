//! Asks a worker whether all segments of a map attempt are still intact.
//!
//! A worker counts as unreachable only after two tries, one second apart: the first try may have
//! hit a restart or a full accept queue.

use std::time::Duration;

use vivat_ground::Transport;
use vivat_proto::v1;
use vivat_shared::ids::{AttemptId, WorkerEpoch};

use super::worker_calls::{self, CallError};

/// Deadline for one try, including the connection.
const DEADLINE: Duration = Duration::from_secs(2);
const TRIES: u32 = 2;
const PAUSE: Duration = Duration::from_secs(1);

/// What a probe found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Finding {
    /// The segments are there and their checksums are right.
    Healthy,
    /// The holder answered that they are missing or damaged.
    Damaged {
        /// The problem as the holder described it.
        problem: String,
    },
    /// The holder did not answer.
    Unreachable,
}

/// Probes a holder, and repeats the probe if it does not answer.
pub(super) async fn segments(
    transport: &Transport,
    address: &str,
    holder: WorkerEpoch,
    map: AttemptId,
) -> Finding {
    for attempt in 0..TRIES {
        if attempt > 0 {
            tokio::time::sleep(PAUSE).await;
        }
        match tokio::time::timeout(DEADLINE, ask(transport, address, holder, map)).await {
            Ok(Ok(v1::ProbeSegmentsResponse { healthy: true, .. })) => return Finding::Healthy,
            Ok(Ok(v1::ProbeSegmentsResponse { problem, .. })) => {
                return Finding::Damaged { problem };
            }
            Ok(Err(error)) => {
                tracing::debug!(worker_id = %holder.worker, error = %error, "probe failed");
            }
            Err(_elapsed) => {
                tracing::debug!(worker_id = %holder.worker, "probe not answered");
            }
        }
    }
    Finding::Unreachable
}

async fn ask(
    transport: &Transport,
    address: &str,
    holder: WorkerEpoch,
    map: AttemptId,
) -> Result<v1::ProbeSegmentsResponse, CallError> {
    let mut client = worker_calls::segments(transport, address)?;
    let request = v1::ProbeSegmentsRequest {
        holder: Some(holder.into()),
        map: Some(map.into()),
    };
    Ok(client.probe_segments(request).await?.into_inner())
}
