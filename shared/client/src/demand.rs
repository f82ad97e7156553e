//! Asks the leader how many slots the cluster could use.

use tonic::Status;
use vivat_proto::v1;
use vivat_shared::resources::Resources;
pub use vivat_shared::resources::SlotDemand;

use crate::error::ClientError;
use crate::leader::LeaderClient;
use crate::services::Cluster;

/// Returns the demand for each kind of needs. The first entry is that without needs.
///
/// # Errors
///
/// The same as [`LeaderClient::call`]. Leaders before release 0.6.0 refuse.
pub async fn list(client: &LeaderClient) -> Result<Vec<SlotDemand>, ClientError> {
    let answer = match client
        .ask(Cluster::get_demand, v1::GetDemandRequest {})
        .await
    {
        Err(error) if error.is_unknown_request() => {
            return Err(ClientError::Refused(Box::new(Status::failed_precondition(
                "the leader does not count the demand: upgrade all masters to vivat 0.6.0 or later",
            ))));
        }
        answer => answer?,
    };
    let rows = answer.demands.into_iter().map(|row| SlotDemand {
        needs: row.needs,
        slots_wanted: row.slots_wanted,
        slots_live: row.slots_live,
    });
    Ok(rows.collect())
}

/// Returns true if the caller should wait, because no worker takes tasks. The call then counts as
/// demand for three seconds. Leaders before release 0.6.0 cannot count it, so nobody waits there.
/// This is for the command line, and not part of the API.
///
/// # Errors
///
/// The same as [`LeaderClient::call`].
#[doc(hidden)]
pub async fn want_worker(client: &LeaderClient, needs: &Resources) -> Result<bool, ClientError> {
    let request = v1::WantWorkerRequest {
        needs: needs.to_string(),
    };
    match client.ask(Cluster::want_worker, request).await {
        Ok(answer) => Ok(answer.must_wait),
        Err(error) if error.is_unknown_request() => Ok(false),
        Err(error) => Err(error),
    }
}
