//! Asks the leader what members contributed and used. Returns domain types.

use vivat_proto::v1;
use vivat_shared::caller::Principal;

use crate::error::ClientError;
use crate::leader::LeaderClient;
use crate::services::Cluster;

/// Number of members in one page.
const CREDITS_LISTED: u32 = 500;

/// What a worker gave to the cluster, or what a client consumed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreditView {
    /// The worker or client.
    pub who: Principal,
    /// For how long attempts ran, in milliseconds.
    pub ran_ms: u64,
    /// Bytes that the attempts read as input and wrote as output.
    pub bytes: u64,
    /// Whether the member is a connected worker.
    pub is_connected: bool,
    /// Whether its requests are refused.
    pub shut_out: bool,
}

fn credit_view(credit: &v1::Credit) -> Option<CreditView> {
    Some(CreditView {
        who: credit.member.parse().ok()?,
        ran_ms: credit.ran_ms,
        bytes: credit.bytes,
        is_connected: credit.connected,
        shut_out: credit.shut_out,
    })
}

impl LeaderClient {
    /// Returns what each worker gave and each client used.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`], and [`ClientError::BadAnswer`] if the leader is too old.
    /// Refused while a master runs release 0.1.0.
    pub async fn list_credits(&self) -> Result<Vec<CreditView>, ClientError> {
        let mut all = Vec::new();
        let mut after = String::new();
        loop {
            let request = v1::ListCreditsRequest {
                after,
                limit: CREDITS_LISTED,
            };
            let answer = self
                .ask(Cluster::list_credits, request)
                .await
                .map_err(|error| error.or_too_old("does not add up what members give"))?;
            all.extend(answer.credits.iter().filter_map(credit_view));
            match answer.credits.last() {
                Some(last) if answer.more => after = last.member.clone(),
                Some(_) | None => return Ok(all),
            }
        }
    }
}
