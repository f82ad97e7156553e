//! Reads Raft's membership, and changes it step by step.
//!
//! [`vivat_core::seats`] decides which step comes next, and the leader's loop takes it. Every step
//! may be repeated, and an unanswered step may have taken effect. Steps must not run at the same
//! time, or openraft would be left between two memberships.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::ChangeMembers;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::raft::ClientWriteResponse;
use vivat_core::seats::{AtSeat, Seated};
use vivat_shared::ids::{NodeId, Seat};

use super::api::{AppliedMembership, Formation, MembershipError};
use super::handle::{Handle, Inner};
use super::peers::{Adoption, KeepAliveTimeout};
use super::settings::LEARNER_LAG_ENTRIES;
use super::types::{MemberNode, StoredMembership, TypeConfig};

/// Deadline for one change: two log entries, each synced on a majority, and possibly an election.
const CHANGE_DEADLINE: Duration = Duration::from_secs(5);

type Change = ChangeMembers<u64, MemberNode>;

/// Converts a membership, if there is one.
pub(super) fn applied(membership: &StoredMembership) -> Option<AppliedMembership> {
    let log_id = membership.log_id().as_ref()?;
    Some(AppliedMembership {
        log_id: (log_id.leader_id.term, log_id.index),
        node_ids: membership.nodes().map(|(id, _)| NodeId(*id)).collect(),
    })
}

/// Tells the address book who the masters are now. Logs once if the configuration differs.
pub(super) fn follow(inner: &Inner, membership: &StoredMembership, is_told: &mut bool) {
    if membership.log_id().is_none() {
        return;
    }
    let members = membership.nodes();
    let members =
        members.map(|(id, node)| (NodeId(*id), Seat(node.seat), node.raft_address.clone()));
    let differs = inner.peers.follow(members);
    if differs && !*is_told {
        *is_told = true;
        let seats: Vec<u32> = membership.nodes().map(|(_, node)| node.seat).collect();
        tracing::info!(
            ?seats,
            "the cluster's masters differ from --peers; using the cluster's own list"
        );
    }
}

impl Handle {
    /// Returns all members, with and without a vote.
    #[must_use]
    pub fn seated(&self) -> Vec<Seated> {
        let membership = self.inner.metrics().membership_config;
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        let members = membership.nodes().map(|(node_id, node)| Seated {
            node_id: NodeId(*node_id),
            seat: Seat(node.seat),
            votes: voters.contains(node_id),
        });
        members.collect()
    }

    /// Returns true if a change of the membership was begun but not finished, because its leader
    /// died.
    #[must_use]
    pub fn is_between_memberships(&self) -> bool {
        let membership = self.inner.metrics().membership_config;
        membership.get_joint_config().len() > 1
    }

    /// Returns the members that answer under their own node ids.
    pub async fn answering(&self, deadline: Duration) -> BTreeSet<NodeId> {
        let described = self.describe_peers(deadline).await;
        let answering = described.into_iter().filter(|(_, peer)| peer.is_some());
        answering.map(|(member, _)| member.node_id).collect()
    }

    /// Returns which master answers at an address, and whether it could take the seat.
    pub async fn look_at(&self, seat: Seat, address: &str, deadline: Duration) -> AtSeat {
        let Ok(found) = self.inner.peers.describe_at(address, deadline).await else {
            return AtSeat::Nobody;
        };
        if found.seat != seat {
            tracing::debug!(address, found = %found.seat, wanted = %seat, "another seat answers");
            return AtSeat::Nobody;
        }
        if found.reads < self.level() {
            let (version, needs) = (found.version, self.level().needs());
            tracing::warn!(
                address,
                version,
                needs,
                "a master of an older vivat cannot join"
            );
            return AtSeat::Nobody;
        }
        match (found.formation, found.drawn, found.membership) {
            (Formation::Pristine, Some(drawn), _) => AtSeat::Empty(drawn),
            (_, _, Some((cluster_id, node_id))) if cluster_id == self.inner.identity.cluster_id => {
                let caught_up = self.has_caught_up(node_id);
                AtSeat::Master { node_id, caught_up }
            }
            (Formation::Pristine | Formation::Adopted | Formation::Initialized, _, _) => {
                AtSeat::Nobody
            }
        }
    }

    /// Returns true if a text is a valid `HOST:PORT` address.
    #[must_use]
    pub fn is_address(&self, text: &str) -> bool {
        let port = text.rsplit_once(':').map(|(_, port)| port.parse::<u16>());
        matches!(port, Some(Ok(_)))
            && self
                .inner
                .peers
                .channel(text, KeepAliveTimeout::Short)
                .is_ok()
    }

    fn has_caught_up(&self, node_id: NodeId) -> bool {
        let metrics = self.inner.metrics();
        let replication = metrics.replication.as_ref();
        let matched = replication.and_then(|to| to.get(&node_id.0)?.as_ref());
        matched.is_some_and(|matched| {
            matched.index + LEARNER_LAG_ENTRIES >= metrics.last_log_index.unwrap_or(0)
        })
    }

    /// Confirms to a master with an empty disk that the node id which it drew is now its own.
    ///
    /// # Errors
    ///
    /// Returns an error if it does not answer, or if it has another identity by now.
    pub async fn invite(
        &self,
        seat: Seat,
        node_id: NodeId,
        address: &str,
        deadline: Duration,
    ) -> Result<(), MembershipError> {
        let adoption = Adoption {
            seat,
            cluster_id: self.inner.identity.cluster_id,
            node_id,
            drawn: true,
        };
        let invited = self.inner.peers.adopt_at(address, adoption, deadline).await;
        invited.map_err(|status| MembershipError::Refused {
            problem: status.message().to_owned(),
        })
    }

    /// Adds a member without a vote.
    ///
    /// # Errors
    ///
    /// Returns a [`MembershipError`].
    pub async fn add_learner(
        &self,
        seat: Seat,
        node_id: NodeId,
        raft_address: &str,
    ) -> Result<(), MembershipError> {
        let node = MemberNode {
            seat: seat.0,
            raft_address: raft_address.to_owned(),
        };
        let raft = self.inner.raft.clone();
        self.confirm(async move { raft.add_learner(node_id.0, node, false).await })
            .await
    }

    /// Gives a learner a vote, if one is named, and removes the members in `retires`.
    ///
    /// # Errors
    ///
    /// Returns a [`MembershipError`].
    pub async fn change_voters(
        &self,
        joins: Option<NodeId>,
        retires: &BTreeSet<NodeId>,
    ) -> Result<(), MembershipError> {
        let seated = self.seated();
        let retired = |votes| {
            let gone = seated.iter().filter(|member| member.votes == votes);
            let gone = gone.map(|member| member.node_id);
            let gone = gone.filter(|node_id| retires.contains(node_id));
            gone.map(|node_id| node_id.0).collect::<BTreeSet<u64>>()
        };
        let (voters, learners) = (retired(true), retired(false));
        if joins.is_some() || !voters.is_empty() {
            let joins = joins.map(|node_id| node_id.0).into_iter().collect();
            // Do not use `RemoveNodes` here: the old voters are needed until the new membership is
            // committed. Voters that lose their vote leave with the second of the two entries.
            let change = vec![Change::AddVoterIds(joins), Change::RemoveVoters(voters)];
            self.change(Change::Batch(change)).await?;
        }
        if learners.is_empty() {
            return Ok(());
        }
        self.change(Change::RemoveNodes(learners)).await
    }

    /// Finishes a change that an earlier leader began.
    ///
    /// # Errors
    ///
    /// Returns a [`MembershipError`].
    pub async fn end_membership_change(&self) -> Result<(), MembershipError> {
        self.change(Change::AddVoterIds(BTreeSet::new())).await
    }

    async fn change(&self, change: Change) -> Result<(), MembershipError> {
        let raft = self.inner.raft.clone();
        self.confirm(async move { raft.change_membership(change, false).await })
            .await
    }

    async fn confirm<F>(&self, change: F) -> Result<(), MembershipError>
    where
        F: Future<Output = Changed> + Send + 'static,
    {
        // Run the change on Raft's own runtime until it ends. If it were dropped between its two
        // entries, the next check would have to finish it.
        let changing = self.inner.runtime.spawn(change);
        match tokio::time::timeout(CHANGE_DEADLINE, changing).await {
            Ok(Ok(Ok(_))) => Ok(()),
            Ok(Ok(Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(error))))) => {
                let problem = error.to_string();
                Err(MembershipError::Refused { problem })
            }
            Ok(Ok(Err(_)) | Err(_)) | Err(_) => Err(MembershipError::Unconfirmed),
        }
    }
}

type Changed =
    Result<ClientWriteResponse<TypeConfig>, RaftError<TypeConfig, ClientWriteError<TypeConfig>>>;
