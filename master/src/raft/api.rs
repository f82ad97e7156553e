//! The types through which the rest of the master talks to Raft.
//!
//! None of openraft's types appears here. The variant of an error tells the caller what to do.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use vivat_core::command::{Event, Reply};
use vivat_core::{HashPoint, Level};
use vivat_shared::ids::{ClusterId, NodeId, Seat};

pub use super::following::{Follows, Straggler, StragglerReason};
use crate::storage::StorageError;

/// A proposal that is committed on a majority and applied on this replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    /// Index of its log entry.
    pub index: u64,
    /// Term of its log entry.
    pub term: u64,
    /// One reply for each command, in order.
    pub replies: Vec<Reply>,
}

/// Why a proposal or a read failed. Each variant calls for a different reaction.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Nothing was written. Go to the leader; if none is known, because of an election, a transfer
    /// or a lost quorum, wait and ask again.
    #[error("not the leader of term {term}")]
    NotLeader {
        /// The term that this replica is in.
        term: u64,
        /// The leader of that term, if known.
        leader: Option<NodeId>,
    },
    /// Nothing was written, because too many proposals are in flight. Wait and try again.
    #[error("{in_flight} proposals are in flight, which is the limit")]
    Overloaded {
        /// How many are in flight.
        in_flight: u32,
    },
    /// Nothing was written, because the batch does not fit an entry. Propose less at once.
    #[error("batch has {bytes} bytes, the limit is {bytes_max}")]
    TooLarge {
        /// The encoded size.
        bytes: usize,
        /// Maximum number of bytes that an entry may have.
        bytes_max: usize,
    },
    /// The proposal was accepted, but then the deadline passed or leadership was lost. It may be
    /// applied, now or later, or never. Repeat it under the same key.
    #[error("outcome unknown")]
    Unknown,
    /// This replica is stopping; see [`FatalReason`].
    #[error("this replica is stopping")]
    Fatal,
}

/// Why a replica must end its process. Everything acknowledged is safe on the other replicas. The
/// process should be started again, unless the message says otherwise.
#[derive(Debug, Clone, thiserror::Error)]
pub enum FatalReason {
    /// The disk failed. A failed fsync is never repeated.
    #[error("raft storage failed")]
    Storage(#[source] Arc<StorageError>),
    /// The Raft core returned an error or panicked.
    #[error("raft core stopped: {problem}")]
    Core {
        /// The problem in openraft's words.
        problem: String,
    },
    /// Two replicas agree with each other, but not with this one.
    #[error(
        "state differs from that of two other replicas at index {index}: \
         {ours:#018x} here, {theirs:#018x} there"
    )]
    Diverged {
        /// The index at which the states differ.
        index: u64,
        /// The chained hash here.
        ours: u64,
        /// The chained hash on the other replicas.
        theirs: u64,
    },
    /// This master was removed from the cluster. Its disk must not be used again.
    #[error(
        "{node_id} is no longer one of the cluster's masters: others have taken its place; \
         its directory is no longer needed"
    )]
    Retired {
        /// Its node id.
        node_id: NodeId,
    },
    /// The log ends before the last entry that this master acknowledged, so its disk was replaced
    /// with an older copy.
    #[error(
        "the disk of {seat} is an older copy: it ends at entry {last_index}, and this master had \
         acknowledged entry {acknowledged}; treat it as a lost disk: move it away, and see \
         `vivat cluster replace {}`", seat.0
    )]
    DiskOld {
        /// The seat of this master.
        seat: Seat,
        /// The last entry on this disk.
        last_index: u64,
        /// The last entry that it acknowledged, according to its peers.
        acknowledged: u64,
    },
    /// The Raft server stopped unexpectedly.
    #[error("raft server on {address} stopped: {problem}")]
    Server {
        /// The address on which it listened.
        address: String,
        /// The problem in the transport's words.
        problem: String,
    },
}

/// The events of one applied entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppliedEvents {
    /// Index of the entry.
    pub index: u64,
    /// The events in order.
    pub events: Vec<Event>,
}

/// The current leader, as this replica knows it.
///
/// `is_leader` does not mean that writes are accepted: a leader without a quorum stays leader. See
/// [`crate::raft::Handle::quorum_acked_ago`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Leadership {
    /// The term.
    pub term: u64,
    /// Its leader, if known.
    pub leader: Option<NodeId>,
    /// True if this replica leads.
    pub is_leader: bool,
}

/// A master, as described by the membership and by its own last answers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Its seat.
    pub seat: Seat,
    /// Its node id.
    pub node_id: NodeId,
    /// `HOST:PORT` of its Raft listener.
    pub raft_address: String,
    /// `HOST:PORT` of its client and worker services. Unknown until it has answered once.
    pub client_address: Option<String>,
    /// `HOST:PORT` of its HTTP endpoint, if it has one and has answered once.
    pub http_address: Option<String>,
    /// True if it votes.
    pub voter: bool,
}

/// The current Raft role of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Follows without a vote.
    Learner,
    /// Follows.
    Follower,
    /// Asks for votes.
    Candidate,
    /// Leads.
    Leader,
    /// Its core has stopped.
    Stopped,
}

/// The state of this replica's Raft.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaftStatus {
    /// Its role.
    pub role: Role,
    /// Its term.
    pub term: u64,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// The last entry in its log, or 0 if the log is empty.
    pub last_log_index: u64,
    /// The last entry that it knows to be committed.
    pub committed: u64,
    /// The last entry that it has applied.
    pub applied_index: u64,
    /// The last entry in its newest snapshot, or 0 without one.
    pub snapshot_index: u64,
    /// The last entry that was purged from its log, or 0 if none was.
    pub purged_index: u64,
    /// The chained hash at `hash_index`.
    pub state_hash: u64,
    /// The last applied index that is a multiple of 64.
    pub hash_index: u64,
    /// Its node id.
    pub node_id: NodeId,
    /// Its seat.
    pub seat: Seat,
    /// The cluster's id.
    pub cluster_id: ClusterId,
}

/// How a master describes itself to a peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerDescription {
    /// Its seat.
    pub seat: Seat,
    /// How far it has come in joining a cluster.
    pub formation: Formation,
    /// Its cluster and node id. `None` while it is pristine.
    pub membership: Option<(ClusterId, NodeId)>,
    /// `HOST:PORT` of its client and worker services.
    pub client_address: String,
    /// `HOST:PORT` of its HTTP endpoint, if it has one.
    pub http_address: Option<String>,
    /// Its process id.
    pub pid: u32,
    /// The state of its Raft, once that runs.
    pub raft: Option<PeerRaft>,
    /// The random node id that it drew. Set only while it is pristine.
    pub drawn: Option<NodeId>,
    /// The newest level that it can read.
    pub reads: Level,
    /// Its version. Masters of 0.1.0 leave this empty.
    pub version: String,
    /// Its wall clock, in milliseconds since 1970. Masters before 0.6.0 do not tell it.
    pub now_ms: Option<u64>,
}

/// The master that calls a peer, and where the peer can reach it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Caller {
    /// Its seat.
    pub seat: Seat,
    /// Its cluster and node id. `None` while it is pristine.
    pub membership: Option<(ClusterId, NodeId)>,
    /// `HOST:PORT` of its Raft listener, as others should reach it.
    pub raft_address: String,
}

impl PeerDescription {
    /// Returns true if this describes the given member.
    #[must_use]
    pub fn is(&self, cluster_id: ClusterId, node_id: NodeId) -> bool {
        self.membership == Some((cluster_id, node_id))
    }

    /// Returns true if this describes a different member.
    #[must_use]
    pub fn is_other_than(&self, cluster_id: ClusterId, node_id: NodeId) -> bool {
        self.membership
            .is_some_and(|it| it != (cluster_id, node_id))
    }
}

/// How far a master has come in joining a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Formation {
    /// Its disk is empty.
    Pristine,
    /// It has an identity, but neither a log nor a vote.
    Adopted,
    /// It has a log or a vote.
    Initialized,
}

/// The state of a peer's Raft.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerRaft {
    /// Its role.
    pub role: Role,
    /// Its term.
    pub term: u64,
    /// The leader, as the peer knows it.
    pub leader: Option<NodeId>,
    /// The last entry in its log.
    pub last_log_index: u64,
    /// The last entry that it knows to be committed.
    pub committed: u64,
    /// The last entry that it has applied.
    pub applied_index: u64,
    /// The last entry in its newest snapshot.
    pub snapshot_index: u64,
    /// The last entry that was purged from its log, or 0 if none was.
    pub purged_index: u64,
    /// Its recent hash points, by index.
    pub hash_points: Vec<HashPoint>,
    /// The membership that it applied last.
    pub membership: Option<AppliedMembership>,
    /// The seats that the peer knows to be open to a master with an empty disk, each with the node
    /// id of the joining master, if any.
    pub joining: BTreeMap<Seat, Option<NodeId>>,
    /// What it knows about how well the members follow.
    pub follows: Follows,
    /// The chained hash after its last applied entry. Masters of 0.1.0 do not send it.
    pub newest_hash: Option<HashPoint>,
}

/// A membership that is committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppliedMembership {
    /// Term and index of its log entry.
    pub log_id: (u64, u64),
    /// Voters and learners.
    pub node_ids: BTreeSet<NodeId>,
}

/// Why leadership was not handed over.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    /// Only the leader can hand leadership over.
    #[error("not the leader of term {term}")]
    NotLeader {
        /// The current term here.
        term: u64,
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// No voter has that seat, or there is no other voter at all.
    #[error("no other voter to hand over to")]
    NoTarget {
        /// The requested seat.
        seat: Option<Seat>,
    },
    /// The target did not become leader in time.
    #[error("{seat} did not take over in time")]
    TimedOut {
        /// The target.
        seat: Seat,
    },
    /// This replica is stopping.
    #[error("this replica is stopping")]
    Fatal,
}

/// Why the membership was not changed. The caller always retries, because an unanswered change may
/// have taken effect.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// This master no longer leads, or a majority does not answer.
    #[error("nobody confirmed the change in time")]
    Unconfirmed,
    /// Raft refuses the change.
    #[error("raft refuses the change: {problem}")]
    Refused {
        /// The problem in openraft's words.
        problem: String,
    },
}

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The settings contradict one another.
    #[error("raft settings are wrong")]
    Config(#[source] super::ConfigError),
    /// Another process uses the directory.
    #[error("{dir} is in use by another process")]
    DirInUse {
        /// The directory.
        dir: PathBuf,
    },
    /// The disk is empty while its peers have a cluster.
    #[error(
        "{seat} has an empty disk, but its peers have a cluster: this replica's disk is lost, \
         see `vivat cluster replace {0}`; a new seat joins after `vivat cluster add {0}=HOST:PORT`",
        seat.0
    )]
    DiskLost {
        /// The seat of this master.
        seat: Seat,
    },
    /// The disk has data that cannot be read.
    #[error(
        "the disk of {seat} is damaged: this replica's disk is lost; move it away, and \
         see `vivat cluster replace {}`", seat.0
    )]
    DiskDamaged {
        /// The seat of this master.
        seat: Seat,
        /// The damage that was found.
        #[source]
        source: StorageError,
    },
    /// The log ends before the last entry that this master acknowledged, so its disk was replaced
    /// with an older copy.
    #[error(
        "the disk of {seat} is an older copy: it ends at entry {last_index}, and this master had \
         acknowledged entry {acknowledged}; treat it as a lost disk: move it away, and see \
         `vivat cluster replace {}`", seat.0
    )]
    DiskOld {
        /// The seat of this master.
        seat: Seat,
        /// The last entry on this disk.
        last_index: u64,
        /// The last entry that it acknowledged, according to its peers.
        acknowledged: u64,
    },
    /// The disk belongs to another seat.
    #[error("{dir} belongs to {found}, not to {configured}")]
    OtherSeat {
        /// The directory.
        dir: PathBuf,
        /// The seat in the configuration.
        configured: Seat,
        /// The seat on the disk.
        found: Seat,
    },
    /// A peer answers under another seat or in another cluster.
    #[error("peer at {address} is {found}, expected {expected}")]
    WrongPeer {
        /// The peer's address.
        address: String,
        /// What the peer answered.
        found: String,
        /// What it should have answered.
        expected: String,
    },
    /// An operation of the operating system failed.
    #[error("cannot {action}")]
    Io {
        /// The operation.
        action: &'static str,
        /// The error of the operating system.
        #[source]
        source: std::io::Error,
    },
    /// The disk failed.
    #[error("raft storage failed")]
    Storage(#[source] StorageError),
    /// Raft did not start.
    #[error("raft did not start: {problem}")]
    Raft {
        /// The problem in openraft's words.
        problem: String,
    },
}
