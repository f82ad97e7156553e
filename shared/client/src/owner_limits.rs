//! Requests to the leader about owners' limits, using domain types.

use tonic::Status;
use tonic::transport::Channel;
use vivat_proto::error::{collect, required};
use vivat_proto::v1;
use vivat_proto::v1::limit_service_client::LimitServiceClient;
use vivat_shared::identity::Name;
use vivat_shared::owner_limits::{LimitChange, LimitsView, OwnerUse};

use crate::error::ClientError;
use crate::leader::LeaderClient;
use crate::services::Service;

type Limits = LimitServiceClient<Channel>;

impl Service for Limits {
    const CONNECT: fn(Channel) -> Self = Self::new;
}

/// The requests about the limits on owners' slots and stored bytes.
///
/// Each fails as [`LeaderClient::call`] does. It is also refused if the leader is too old.
#[derive(Clone, Copy)]
pub struct LimitClient<'a>(&'a LeaderClient);

impl<'a> LimitClient<'a> {
    /// Sends the requests through this client.
    #[must_use]
    pub fn new(client: &'a LeaderClient) -> Self {
        Self(client)
    }

    /// Changes the limits of an owner, or the default.
    ///
    /// # Errors
    ///
    /// Also if the caller is no admin, or if any master is too old.
    pub async fn set(self, change: LimitChange) -> Result<(), ClientError> {
        let request = v1::SetLimitsRequest::from(change);
        self.0
            .ask(Limits::set_limits, request)
            .await
            .map_err(or_too_old)?;
        Ok(())
    }

    /// Returns the caller's limits and use. An admin gets those of all owners who use something or
    /// have limits of their own.
    ///
    /// # Errors
    ///
    /// See [`LimitClient`].
    pub async fn list(self) -> Result<LimitsView, ClientError> {
        self.read_pages("").await
    }

    /// Returns the limits and use of one owner.
    ///
    /// # Errors
    ///
    /// Also if the caller is neither that owner nor an admin.
    pub async fn get(self, owner: &Name) -> Result<LimitsView, ClientError> {
        self.read_pages(owner.as_str()).await
    }

    async fn read_pages(self, owner: &str) -> Result<LimitsView, ClientError> {
        let mut owners: Vec<OwnerUse> = Vec::new();
        let mut after = String::new();
        loop {
            let request = v1::ListLimitsRequest {
                owner: owner.to_owned(),
                after,
            };
            let answer = self
                .0
                .ask(Limits::list_limits, request)
                .await
                .map_err(or_too_old)?;
            after = answer
                .owners
                .last()
                .map(|last| last.owner.clone())
                .unwrap_or_default();
            owners.append(&mut collect(answer.owners)?);
            if !answer.more || after.is_empty() {
                let defaults = required(answer.defaults, "defaults")?.try_into()?;
                return Ok(LimitsView { defaults, owners });
            }
        }
    }
}

fn or_too_old(error: ClientError) -> ClientError {
    if !error.is_unknown_request() {
        return error;
    }
    ClientError::Refused(Box::new(Status::failed_precondition(
        "the leader runs a release without limits: upgrade all masters to vivat 0.6.0 or later",
    )))
}
