//! `LimitService`: the limits on owners' slots and stored bytes.

use tonic::{Request, Response, Status};
use vivat_core::command::{Command, Rejection};
use vivat_core::{Level, view};
use vivat_proto::convert::owner_limits::parse_optional;
use vivat_proto::v1;
use vivat_proto::v1::limit_service_server::LimitService;
use vivat_shared::identity::Name;
use vivat_shared::owner_limits::{LimitChange, LimitsView, OwnerUse};

use super::{Services, opened};

/// Maximum number of owners in one page.
const OWNERS_LISTED_MAX: usize = 2_000;

#[tonic::async_trait]
impl LimitService for Services {
    async fn set_limits(
        &self,
        request: Request<v1::SetLimitsRequest>,
    ) -> Result<Response<v1::SetLimitsResponse>, Status> {
        let (caller, request) = opened(request)?;
        let change = LimitChange::try_from(request)?;
        // Older masters could not read the entry.
        self.check_level(Level::V0_6)?;
        // The scheduler's next tick uses a higher limit.
        self.leader()?
            .propose_for_client(&caller, Command::SetLimits(change))
            .await
            .map_err(|error| self.status(error))?;
        Ok(Response::new(v1::SetLimitsResponse {}))
    }

    async fn list_limits(
        &self,
        request: Request<v1::ListLimitsRequest>,
    ) -> Result<Response<v1::ListLimitsResponse>, Status> {
        let (caller, request) = opened(request)?;
        let owner: Option<Name> = parse_optional(&request.owner, "owner")?;
        let after: Option<Name> = parse_optional(&request.after, "after")?;
        if owner.is_some() && !caller.may_have(owner.as_ref()) {
            let problem = "only an admin may see the limits of another owner".to_owned();
            return Err(self.status(Rejection::NotAllowed { problem }.into()));
        }

        let LimitsView {
            defaults,
            mut owners,
        } = self.look(|state| view::limits(state, &caller)).await?;
        if owner.is_some() {
            owners.retain(|row| row.owner == owner);
            if owners.is_empty() {
                owners.push(OwnerUse {
                    owner,
                    ..OwnerUse::default()
                });
            }
        }
        if after.is_some() {
            owners.retain(|row| row.owner > after);
        }
        let more = owners.len() > OWNERS_LISTED_MAX;
        owners.truncate(OWNERS_LISTED_MAX);
        Ok(Response::new(v1::ListLimitsResponse {
            defaults: Some(defaults.into()),
            owners: owners.into_iter().map(Into::into).collect(),
            more,
        }))
    }
}
