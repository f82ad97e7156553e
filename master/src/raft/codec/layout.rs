//! The bytes of Raft's records on disk, and of its messages between masters.
//!
//! These types are encoded with postcard, which writes no names. So the order of fields and
//! variants is the format, and every release reads it. Do not change it: new facts go into the
//! protobuf message around a payload. This module must not know openraft.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::raft::types::{MemberNode, Payload};

/// The position of an entry, and the term in which it was written.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct LogId {
    pub term: u64,
    pub index: u64,
}

/// A master's vote.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Vote {
    pub term: u64,
    /// Always set.
    pub node_id: Option<u64>,
    /// True if a majority has granted it.
    pub committed: bool,
}

/// The masters of a cluster.
#[derive(Serialize, Deserialize)]
pub struct Membership {
    /// One set, or two while the membership changes.
    pub voters: Vec<BTreeSet<u64>>,
    /// Voters and learners.
    pub nodes: BTreeMap<u64, MemberNode>,
}

/// A record of the log.
#[derive(Serialize, Deserialize)]
pub struct Entry {
    pub log_id: LogId,
    pub content: Content,
}

/// What an entry holds.
#[derive(Serialize, Deserialize)]
pub enum Content {
    Blank,
    Proposal(Payload),
    Membership(Membership),
}

/// What a snapshot covers.
#[derive(Serialize, Deserialize)]
pub struct SnapshotMeta {
    pub last_log_id: Option<LogId>,
    pub membership_log_id: Option<LogId>,
    pub membership: Membership,
    /// Always empty.
    pub name: String,
}

/// Entries from the leader, or its heartbeat if there are none.
#[derive(Serialize, Deserialize)]
pub struct AppendRequest {
    pub vote: Vote,
    pub previous: Option<LogId>,
    pub entries: Vec<Entry>,
    pub committed: Option<LogId>,
}

/// The answer to a single [`AppendRequest`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum AppendResponse {
    Appended,
    AppendedUpTo(Option<LogId>),
    Conflict,
    HigherVote(Vote),
}

/// The answer to an [`AppendRequest`] on a stream.
#[derive(Serialize, Deserialize)]
pub enum StreamAppendResponse {
    AppendedUpTo(Option<LogId>),
    Refused(AppendRefusal),
}

/// Why a follower refused entries on a stream.
#[derive(Serialize, Deserialize)]
pub enum AppendRefusal {
    /// It lacks this entry.
    Conflict(LogId),
    HigherVote(Vote),
}

/// A request for a vote or a pre-vote.
#[derive(Serialize, Deserialize)]
pub struct VoteRequest {
    pub vote: Vote,
    pub last_log_id: Option<LogId>,
    /// True if the leader asked the candidate to take over. Voters then ignore the leader's lease.
    pub is_hand_over: bool,
}

/// The answer to a [`VoteRequest`].
#[derive(Serialize, Deserialize)]
pub struct VoteResponse {
    pub vote: Vote,
    pub granted: bool,
    pub last_log_id: Option<LogId>,
}

/// The first part of a snapshot that the leader sends. The answer is the follower's [`Vote`].
#[derive(Serialize, Deserialize)]
pub struct SnapshotHeader {
    pub vote: Vote,
    pub meta: SnapshotMeta,
}

/// The leader's request that another master takes over.
#[derive(Serialize, Deserialize)]
pub struct TransferRequest {
    pub vote: Vote,
    pub to_node_id: u64,
    pub last_log_id: Option<LogId>,
}

/// The answer to a [`TransferRequest`].
#[derive(Serialize, Deserialize)]
pub enum TransferResponse {
    Accepted,
    Refused(TransferRefusal),
}

/// Why a master does not take over.
#[derive(Serialize, Deserialize)]
pub enum TransferRefusal {
    VoteChanged {
        expected: Vote,
        actual: Vote,
    },
    LogBehind {
        expected: Option<LogId>,
        actual: Option<LogId>,
    },
}
