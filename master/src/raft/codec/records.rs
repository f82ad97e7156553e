//! Converts what masters store: log ids, votes, entries and the metadata of snapshots.

use std::io;

use openraft::EntryPayload;

use super::{Codec, invalid, layout};
use crate::raft::types::{
    Entry, LogId, Membership, SnapshotMeta, StoredMembership, Vote, committed_leader,
};

impl Codec for LogId {
    type Layout = layout::LogId;

    fn to_layout(&self) -> Self::Layout {
        layout::LogId {
            term: self.leader_id.term,
            index: self.index,
        }
    }

    fn from_layout(id: Self::Layout) -> io::Result<Self> {
        Ok(Self::new(committed_leader(id.term), id.index))
    }
}

impl Codec for Vote {
    type Layout = layout::Vote;

    fn to_layout(&self) -> Self::Layout {
        layout::Vote {
            term: self.leader_id.term,
            node_id: Some(self.leader_id.voted_for),
            committed: self.committed,
        }
    }

    fn from_layout(vote: Self::Layout) -> io::Result<Self> {
        let node_id = vote
            .node_id
            .ok_or_else(|| invalid("a vote names no master"))?;
        Ok(if vote.committed {
            Self::new_committed(vote.term, node_id)
        } else {
            Self::new(vote.term, node_id)
        })
    }
}

impl Codec for Membership {
    type Layout = layout::Membership;

    fn to_layout(&self) -> Self::Layout {
        let nodes = self.nodes().map(|(id, node)| (*id, node.clone()));
        layout::Membership {
            voters: self.get_joint_config().clone(),
            nodes: nodes.collect(),
        }
    }

    fn from_layout(membership: Self::Layout) -> io::Result<Self> {
        Self::new(membership.voters, membership.nodes).map_err(invalid)
    }
}

impl Codec for Entry {
    type Layout = layout::Entry;

    fn to_layout(&self) -> Self::Layout {
        let content = match &self.payload {
            EntryPayload::Blank => layout::Content::Blank,
            EntryPayload::Normal(payload) => layout::Content::Proposal(payload.clone()),
            EntryPayload::Membership(members) => layout::Content::Membership(members.to_layout()),
        };
        layout::Entry {
            log_id: self.log_id.to_layout(),
            content,
        }
    }

    fn from_layout(entry: Self::Layout) -> io::Result<Self> {
        let payload = match entry.content {
            layout::Content::Blank => EntryPayload::Blank,
            layout::Content::Proposal(payload) => EntryPayload::Normal(payload),
            layout::Content::Membership(members) => {
                EntryPayload::Membership(Codec::from_layout(members)?)
            }
        };
        Ok(Self {
            log_id: Codec::from_layout(entry.log_id)?,
            payload,
        })
    }
}

impl Codec for SnapshotMeta {
    type Layout = layout::SnapshotMeta;

    fn to_layout(&self) -> Self::Layout {
        layout::SnapshotMeta {
            last_log_id: self.last_log_id.to_layout(),
            membership_log_id: self.last_membership.log_id().to_layout(),
            membership: self.last_membership.membership().to_layout(),
            name: String::new(),
        }
    }

    fn from_layout(meta: Self::Layout) -> io::Result<Self> {
        Ok(Self {
            last_log_id: Codec::from_layout(meta.last_log_id)?,
            last_membership: StoredMembership::new(
                Codec::from_layout(meta.membership_log_id)?,
                Codec::from_layout(meta.membership)?,
            ),
        })
    }
}
