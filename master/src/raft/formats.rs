//! The binary formats of Raft: what it stores in the log, and what it sends to its peers.
//!
//! The types behind them stay in this folder. Code that only checks bytes, such as the
//! fuzzer, names a format instead.

use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, StreamAppendResult, TransferLeaderRequest,
    TransferLeaderResponse, VoteResponse,
};
use prost::Message;
use vivat_core::command::encoding;
use vivat_proto::raft::v1 as proto;

use super::codec::{self, Codec};
use super::types::{Entry, LogId, SnapshotMeta, TypeConfig, Vote};
use super::wire;

/// What the bytes should contain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// A record of the log: an entry, with or without a proposal.
    LogEntry,
    /// A mark beside the log: what was purged or committed.
    LogMark,
    /// The vote beside the log.
    Vote,
    /// The proposal in an entry.
    Proposal,
    /// The metadata of a snapshot file.
    SnapshotMeta,
    /// A request to append entries.
    AppendRequest,
    /// The answer to a request to append entries.
    AppendResponse,
    /// An answer on a stream of appends.
    StreamAppendResponse,
    /// A request for a vote or a pre-vote.
    VoteRequest,
    /// The answer to a request for a vote.
    VoteResponse,
    /// The header of a snapshot that is sent.
    SnapshotHeader,
    /// The answer to a snapshot.
    SnapshotResponse,
    /// A request to hand leadership over.
    TransferRequest,
    /// The answer to such a request.
    TransferResponse,
    /// How a master describes itself.
    Description,
}

impl Format {
    /// All formats.
    pub const ALL: [Self; 15] = [
        Self::LogEntry,
        Self::LogMark,
        Self::Vote,
        Self::Proposal,
        Self::SnapshotMeta,
        Self::AppendRequest,
        Self::AppendResponse,
        Self::StreamAppendResponse,
        Self::VoteRequest,
        Self::VoteResponse,
        Self::SnapshotHeader,
        Self::SnapshotResponse,
        Self::TransferRequest,
        Self::TransferResponse,
        Self::Description,
    ];

    /// Decodes bytes as a master does, and encodes the result again. Returns `None` if a master
    /// refuses the bytes.
    #[must_use]
    pub fn reencode(self, bytes: &[u8]) -> Option<Vec<u8>> {
        match self {
            Self::LogEntry => reencode::<Entry>(bytes),
            Self::LogMark => reencode::<LogId>(bytes),
            Self::Vote => reencode::<Vote>(bytes),
            Self::Proposal => {
                let proposal = encoding::decode(bytes).ok()?;
                let (level, _) = encoding::split(bytes);
                Some(encoding::encode(&proposal, level))
            }
            Self::SnapshotMeta => reencode::<SnapshotMeta>(bytes),
            Self::AppendRequest => reencode::<AppendEntriesRequest<TypeConfig>>(bytes),
            Self::AppendResponse => reencode::<codec::AppendResponse>(bytes),
            Self::StreamAppendResponse => reencode::<StreamAppendResult<TypeConfig>>(bytes),
            Self::VoteRequest => reencode::<codec::Candidacy>(bytes),
            Self::VoteResponse => reencode::<VoteResponse<TypeConfig>>(bytes),
            Self::SnapshotHeader => reencode::<(Vote, SnapshotMeta)>(bytes),
            Self::SnapshotResponse => reencode::<SnapshotResponse<TypeConfig>>(bytes),
            Self::TransferRequest => reencode::<TransferLeaderRequest<TypeConfig>>(bytes),
            Self::TransferResponse => reencode::<TransferLeaderResponse<TypeConfig>>(bytes),
            Self::Description => {
                let message = proto::DescribeMasterResponse::decode(bytes).ok()?;
                let description = wire::description_from_proto(message).ok()?;
                Some(wire::description_to_proto(description).encode_to_vec())
            }
        }
    }
}

fn reencode<T: Codec>(bytes: &[u8]) -> Option<Vec<u8>> {
    let value: T = codec::decode(bytes).ok()?;
    Some(codec::encode(&value).to_vec())
}
