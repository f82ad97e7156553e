//! The wire format of messages between masters.
//!
//! Raft's messages travel in a bytes field, as `codec` encodes them. Every call of `RaftService`
//! names the cluster and the node that it is for.

use prost::Message;
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};
use vivat_core::{HashPoint, Level};
use vivat_proto::raft::v1 as proto;
use vivat_shared::ids::{ClusterId, NodeId, Seat};

use super::api::{AppliedMembership, Caller, Formation, PeerDescription, PeerRaft, Role};
use super::codec::{self, Codec};
use super::following;

/// The size of a snapshot's chunks. It is small, so that progress shows even on a slow link.
pub const SNAPSHOT_CHUNK_BYTES: usize = 32 * 1024;
/// The largest snapshot that is accepted.
pub const SNAPSHOT_BYTES_MAX: u64 = 2 * 1024 * 1024 * 1024;
/// The largest message in both directions. It holds an append of 16 entries of 64 KiB, or a chunk.
pub const MESSAGE_BYTES_MAX: usize = vivat_shared::limits::MESSAGE_BYTES_MAX;

const CLUSTER_KEY: &str = "vivat-cluster";
const TARGET_KEY: &str = "vivat-target";

/// The cluster and node that a call is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Target {
    /// The cluster.
    pub cluster_id: ClusterId,
    /// The node.
    pub node_id: NodeId,
}

impl Target {
    /// Writes the target into a call's metadata.
    pub fn write(&self, metadata: &mut MetadataMap) {
        let cluster = self.cluster_id.to_string();
        let node = self.node_id.0.to_string();
        let digits = "digits are ASCII";
        metadata.insert(CLUSTER_KEY, cluster.parse().expect(digits));
        metadata.insert(TARGET_KEY, node.parse().expect(digits));
    }

    /// Returns an error if a call is for another cluster or node.
    pub fn check(&self, metadata: &MetadataMap) -> Result<(), Status> {
        let text = |key| metadata.get(key).and_then(|value| value.to_str().ok());
        let cluster: Option<ClusterId> = text(CLUSTER_KEY).and_then(|text| text.parse().ok());
        let node: Option<u64> = text(TARGET_KEY).and_then(|text| text.parse().ok());
        if cluster == Some(self.cluster_id) && node == Some(self.node_id.0) {
            return Ok(());
        }
        let details = proto::WrongTarget {
            cluster_id: self.cluster_id.to_string(),
            node_id: self.node_id.0,
        };
        Err(Status::with_details(
            Code::FailedPrecondition,
            format!("this is {} of cluster {}", self.node_id, self.cluster_id),
            details.encode_to_vec().into(),
        ))
    }
}

/// Decodes the payload of a message.
pub fn decode<T: Codec>(bytes: &[u8]) -> Result<T, Status> {
    codec::decode(bytes)
        .map_err(|error| Status::invalid_argument(format!("payload does not decode: {error}")))
}

/// Converts a role to its wire format.
pub fn role_to_proto(role: Role) -> proto::RaftRole {
    match role {
        Role::Learner => proto::RaftRole::Learner,
        Role::Follower => proto::RaftRole::Follower,
        Role::Candidate => proto::RaftRole::Candidate,
        Role::Leader => proto::RaftRole::Leader,
        Role::Stopped => proto::RaftRole::Stopped,
    }
}

fn role_from_proto(role: proto::RaftRole) -> Role {
    match role {
        proto::RaftRole::Learner => Role::Learner,
        proto::RaftRole::Follower => Role::Follower,
        proto::RaftRole::Candidate => Role::Candidate,
        proto::RaftRole::Leader => Role::Leader,
        proto::RaftRole::Stopped | proto::RaftRole::Unspecified => Role::Stopped,
    }
}

/// Converts a description to its wire format.
pub fn description_to_proto(description: PeerDescription) -> proto::DescribeMasterResponse {
    let formation = match description.formation {
        Formation::Pristine => proto::Formation::Pristine,
        Formation::Adopted => proto::Formation::Adopted,
        Formation::Initialized => proto::Formation::Initialized,
    };
    let (cluster_id, node_id) = match description.membership {
        Some((cluster, node)) => (cluster.to_string(), node.0),
        None => (String::new(), 0),
    };
    proto::DescribeMasterResponse {
        seat: description.seat.0,
        formation: formation.into(),
        cluster_id,
        node_id,
        client_address: description.client_address,
        http_address: description.http_address.unwrap_or_default(),
        pid: description.pid,
        drawn_node_id: description.drawn.map_or(0, |drawn| drawn.0),
        reads_level: description.reads.0,
        now_ms: description.now_ms,
        version: description.version,
        raft: description.raft.map(|raft| proto::RaftDescription {
            role: role_to_proto(raft.role).into(),
            term: raft.term,
            leader_node_id: raft.leader.map_or(0, |leader| leader.0),
            last_log_index: raft.last_log_index,
            committed_index: raft.committed,
            applied_index: raft.applied_index,
            snapshot_index: raft.snapshot_index,
            purged_index: raft.purged_index,
            membership: raft.membership.map(membership_to_proto),
            joining_seats: raft.joining.into_iter().map(joining_to_proto).collect(),
            acknowledged: following::acknowledged_to_proto(&raft.follows),
            stragglers: following::stragglers_to_proto(&raft.follows),
            newest_hash: raft.newest_hash.map(point_to_proto),
            hash_points: raft.hash_points.into_iter().map(point_to_proto).collect(),
        }),
    }
}

/// Converts the caller's description to its wire format.
pub fn caller_to_proto(caller: Caller) -> proto::DescribeMasterRequest {
    let (cluster_id, node_id) = match caller.membership {
        Some((cluster, node)) => (cluster.to_string(), node.0),
        None => (String::new(), 0),
    };
    proto::DescribeMasterRequest {
        cluster_id,
        node_id,
        seat: caller.seat.0,
        raft_address: caller.raft_address,
    }
}

/// Converts a caller's description from its wire format. Returns `None` if it has no address.
pub fn caller_from_proto(request: proto::DescribeMasterRequest) -> Option<Caller> {
    let cluster_id = request.cluster_id.parse().ok();
    let told = !request.raft_address.is_empty();
    told.then(|| Caller {
        seat: Seat(request.seat),
        membership: cluster_id.map(|cluster| (cluster, NodeId(request.node_id))),
        raft_address: request.raft_address,
    })
}

fn point_to_proto(point: HashPoint) -> proto::HashPoint {
    proto::HashPoint {
        index: point.index,
        hash: point.hash,
    }
}

fn point_from_proto(point: proto::HashPoint) -> HashPoint {
    HashPoint {
        index: point.index,
        hash: point.hash,
    }
}

fn joining_to_proto((seat, node_id): (Seat, Option<NodeId>)) -> proto::JoiningSeat {
    proto::JoiningSeat {
        seat: seat.0,
        node_id: node_id.map_or(0, |node_id| node_id.0),
    }
}

fn joining_from_proto(joining: proto::JoiningSeat) -> (Seat, Option<NodeId>) {
    let node_id = Some(joining.node_id).filter(|id| *id != 0);
    (Seat(joining.seat), node_id.map(NodeId))
}

fn membership_to_proto(membership: AppliedMembership) -> proto::MembershipDescription {
    let (term, index) = membership.log_id;
    proto::MembershipDescription {
        term,
        index,
        node_ids: membership.node_ids.into_iter().map(|id| id.0).collect(),
    }
}

fn membership_from_proto(membership: proto::MembershipDescription) -> AppliedMembership {
    AppliedMembership {
        log_id: (membership.term, membership.index),
        node_ids: membership.node_ids.into_iter().map(NodeId).collect(),
    }
}

/// Converts a description from its wire format.
pub fn description_from_proto(
    response: proto::DescribeMasterResponse,
) -> Result<PeerDescription, Status> {
    let wrong = |what: &str| Status::internal(format!("peer describes itself without {what}"));
    let formation = match response.formation() {
        proto::Formation::Pristine => Formation::Pristine,
        proto::Formation::Adopted => Formation::Adopted,
        proto::Formation::Initialized => Formation::Initialized,
        proto::Formation::Unspecified => return Err(wrong("a formation")),
    };
    let membership = match formation {
        Formation::Pristine => None,
        Formation::Adopted | Formation::Initialized => {
            let cluster = response.cluster_id.parse();
            let cluster = cluster.map_err(|_| wrong("a cluster id"))?;
            Some((cluster, NodeId(response.node_id)))
        }
    };
    Ok(PeerDescription {
        seat: Seat(response.seat),
        formation,
        membership,
        client_address: response.client_address,
        http_address: Some(response.http_address).filter(|address| !address.is_empty()),
        pid: response.pid,
        drawn: Some(response.drawn_node_id)
            .filter(|id| *id != 0)
            .map(NodeId),
        reads: Level(response.reads_level),
        version: response.version,
        now_ms: response.now_ms,
        raft: response.raft.map(|raft| PeerRaft {
            role: role_from_proto(raft.role()),
            term: raft.term,
            leader: Some(raft.leader_node_id).filter(|id| *id != 0).map(NodeId),
            last_log_index: raft.last_log_index,
            committed: raft.committed_index,
            applied_index: raft.applied_index,
            snapshot_index: raft.snapshot_index,
            purged_index: raft.purged_index,
            membership: raft.membership.map(membership_from_proto),
            follows: following::follows_from_proto(raft.acknowledged, raft.stragglers),
            newest_hash: raft.newest_hash.map(point_from_proto),
            joining: raft
                .joining_seats
                .into_iter()
                .map(joining_from_proto)
                .collect(),
            hash_points: raft.hash_points.into_iter().map(point_from_proto).collect(),
        }),
    })
}
