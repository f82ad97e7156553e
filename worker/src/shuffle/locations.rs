//! Follows the leader's stream of segment locations for one reduce. It subscribes again when the
//! stream breaks. A new stream starts from the beginning, and locations that are known already
//! change nothing.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tonic::Request;
use vivat_client::{ClientError, LeaderClient};
use vivat_proto::v1;

use crate::held::Grant;
use crate::leader::another_leader;

const SUBSCRIBE_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause after a refusal. The attempt is no longer granted, and the order to stop it will arrive
/// soon.
const PAUSE_AFTER_REFUSAL: Duration = Duration::from_secs(1);
/// Pause after a stream that ended, in case the leader closes each one at once.
const PAUSE_AFTER_END: Duration = Duration::from_millis(20);

/// Passes on the leader's messages until the receiver is gone.
pub(super) async fn follow(
    leader: LeaderClient,
    grant: Arc<Grant>,
    updates: mpsc::Sender<v1::WatchSegmentsResponse>,
) {
    let request = v1::WatchSegmentsRequest {
        worker: Some(grant.worker.into()),
        reducer: Some(grant.attempt.into()),
    };
    loop {
        let subscribed = leader
            .call(SUBSCRIBE_TIMEOUT, SUBSCRIBE_TIMEOUT, |channel| {
                let request = Request::new(request);
                async move {
                    vivat_client::worker_service(channel)
                        .watch_segments(request)
                        .await
                }
            })
            .await;
        match subscribed {
            Ok(stream) => {
                let mut stream = stream.into_inner();
                let another = another_leader(&leader);
                tokio::pin!(another);
                loop {
                    let message = tokio::select! {
                        message = stream.message() => message,
                        () = &mut another => break,
                    };
                    grant.leader_waits.set_failed(message.is_err());
                    let Ok(Some(update)) = message else {
                        break;
                    };
                    if updates.send(update).await.is_err() {
                        return;
                    }
                }
                tokio::time::sleep(PAUSE_AFTER_END).await;
            }
            Err(ClientError::NoLeader { .. }) => grant.leader_waits.set_failed(true),
            Err(error @ (ClientError::Refused(_) | ClientError::BadAnswer { .. })) => {
                tracing::debug!(error = %error, "locations refused");
                tokio::time::sleep(PAUSE_AFTER_REFUSAL).await;
            }
        }
        if updates.is_closed() {
            return;
        }
    }
}
