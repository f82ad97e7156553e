//! `ListCredits`: how much each member contributed to the cluster or consumed.

use std::collections::BTreeSet;

use tonic::Status;
use vivat_core::{Level, State};
use vivat_proto::v1;
use vivat_shared::caller::{Principal, Sort};
use vivat_shared::identity::Name;

use super::Services;
use super::data::page;
use super::enrolment::principal;

/// Maximum number of members in one page.
const CREDITS_LISTED_MAX: usize = 1_000;

impl Services {
    pub(super) async fn credits(
        &self,
        request: &v1::ListCreditsRequest,
    ) -> Result<v1::ListCreditsResponse, Status> {
        self.check_level(Level::V0_2)?;
        let after = match request.after.as_str() {
            "" => None,
            after => Some(principal(after)?),
        };
        let limit = page(request.limit, CREDITS_LISTED_MAX);
        self.look(|state| list(state, after.as_ref(), limit)).await
    }
}

fn list(state: &State, after: Option<&Principal>, limit: usize) -> v1::ListCreditsResponse {
    let connected = state.workers().filter(|worker| worker.is_registered());
    let connected: BTreeSet<&Name> = connected.filter_map(|it| it.name.as_ref()).collect();
    let members = state.admission().members(after);
    // Masters neither run attempts nor own jobs.
    let mut rest = members.filter(|(who, _)| who.sort != Sort::Master);
    let credits = rest.by_ref().take(limit).map(|(who, member)| v1::Credit {
        member: who.to_string(),
        ran_ms: member.credit.ran_ms,
        bytes: member.credit.bytes,
        connected: who.sort == Sort::Worker && connected.contains(&who.name),
        shut_out: member.shut_out,
    });
    v1::ListCreditsResponse {
        credits: credits.collect(),
        more: rest.next().is_some(),
    }
}
