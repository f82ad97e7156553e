//! Shared helpers that detect a change of leader, a stale registration and an older master.

use vivat_client::{ClientError, LeaderClient, Refusal};
use vivat_proto::v1::error_detail::Kind;

/// Waits until another master becomes the leader.
pub(crate) async fn another_leader(leader: &LeaderClient) {
    let mut leadership = leader.leadership();
    let before = leadership.borrow().endpoint.clone();
    let another = leadership
        .wait_for(|view| view.endpoint.is_some() && view.endpoint != before)
        .await
        .is_ok();
    if !another {
        std::future::pending::<()>().await;
    }
}

/// Returns true if the error says that the epoch is stale.
pub(crate) fn is_stale(error: &ClientError) -> bool {
    matches!(
        error.detail(),
        Some(Kind::StaleEpoch(_) | Kind::UnknownWorker(_))
    )
}

/// Returns true for the answer of an older master. With certificates, it allows no unknown call.
pub(crate) fn is_unknown_call(error: &ClientError) -> bool {
    matches!(error, ClientError::Refused(status) if status.code() == tonic::Code::Unimplemented)
        || error.refusal() == Refusal::NotAllowed
}
