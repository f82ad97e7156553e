//! The types with which openraft is configured.
//!
//! Nothing outside `raft/` names them. With `leader_id_std` a term has only one leader, so the term
//! alone is a fencing token.

use std::fmt;

use bytes::Bytes;
use derive_more::Display;
use openraft::impls::leader_id_std;
use openraft::type_config::alias;
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use vivat_core::Level;
use vivat_core::command::encoding::{self, ProposalError};
use vivat_core::command::{Proposal, Reply};

openraft::declare_raft_types!(
    /// The types of our Raft.
    pub TypeConfig:
        D = Payload,
        R = ApplyReply,
        NodeId = u64,
        Node = MemberNode,
        LeaderId = leader_id_std::LeaderId<u64, u64>,
);

pub type LogId = alias::LogIdOf<TypeConfig>;
pub type Vote = alias::VoteOf<TypeConfig>;
pub type Entry = alias::EntryOf<TypeConfig>;
pub type Membership = openraft::Membership<u64, MemberNode>;
pub type StoredMembership = alias::StoredMembershipOf<TypeConfig>;
pub type SnapshotMeta = alias::SnapshotMetaOf<TypeConfig>;
pub type Snapshot = alias::SnapshotOf<TypeConfig, Bytes>;
pub type CommittedLeaderId = alias::CommittedLeaderIdOf<TypeConfig>;

/// An encoded [`Proposal`].
/// A proposal is encoded once, before it is proposed. So the log, each follower's stream and
/// openraft's queues share the bytes, and its size is known before Raft sees it.
#[derive(derive_more::Debug, Clone, PartialEq, Eq, Display)]
#[display("{} bytes", self.0.len())]
#[debug("Payload({} bytes)", self.0.len())]
pub struct Payload(pub Bytes);

impl Payload {
    /// Encodes a proposal in the format of the cluster's level.
    pub fn encode(proposal: &Proposal, level: Level) -> Self {
        Self(encoding::encode(proposal, level).into())
    }

    /// Decodes the proposal. An error means that another program wrote it.
    pub fn decode(&self) -> Result<Proposal, ProposalError> {
        encoding::decode(&self.0)
    }
}

// Written by hand, because a derived implementation would encode the bytes one by one.
impl Serialize for Payload {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Payload {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_byte_buf(PayloadVisitor)
    }
}

struct PayloadVisitor;

impl<'de> Visitor<'de> for PayloadVisitor {
    type Value = Payload;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the bytes of a proposal")
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Payload, E> {
        Ok(Payload(Bytes::copy_from_slice(bytes)))
    }

    fn visit_byte_buf<E: Error>(self, bytes: Vec<u8>) -> Result<Payload, E> {
        Ok(Payload(bytes.into()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Payload, A::Error> {
        let mut bytes = Vec::new();
        while let Some(byte) = items.next_element()? {
            bytes.push(byte);
        }
        Ok(Payload(bytes.into()))
    }
}

/// The replies of `apply` to the proposer. Empty for entries without commands.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ApplyReply {
    /// One reply for each command.
    pub replies: Vec<Reply>,
}

/// What the membership in the log stores about a member.
///
/// For founders, the configured address of a seat takes precedence over the one stored here, so
/// that a cluster can be moved without a membership change.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct MemberNode {
    /// Its seat.
    pub seat: u32,
    /// `HOST:PORT` of its Raft listener when it joined.
    pub raft_address: String,
}

/// Returns the id that openraft uses for the leader of a term.
pub fn committed_leader(term: u64) -> CommittedLeaderId {
    use openraft::vote::RaftLeaderId as _;
    leader_id_std::LeaderId {
        term,
        voted_for: 0u64,
    }
    .to_committed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn payload_survives_postcard_at_one_byte_a_byte() {
        let payload = Payload(Bytes::from(vec![7; 1000]));
        let bytes = postcard::to_vec(&payload).unwrap();
        assert_eq!(bytes.len(), 1002);
        assert_eq!(
            vivat_shared::binary::decode::<Payload>(&bytes).unwrap(),
            payload
        );
    }
}
