//! Converts what masters send to one another.

use std::io;

use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, StreamAppendError, StreamAppendResult,
    TransferLeaderError, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};

use super::Codec;
use super::layout::{self, AppendRefusal, AppendResponse, TransferRefusal};
use crate::raft::types::{LogId, SnapshotMeta, TypeConfig, Vote};

impl Codec for AppendEntriesRequest<TypeConfig> {
    type Layout = layout::AppendRequest;

    fn to_layout(&self) -> Self::Layout {
        layout::AppendRequest {
            vote: self.vote.to_layout(),
            previous: self.prev_log_id.to_layout(),
            entries: self.entries.iter().map(Codec::to_layout).collect(),
            committed: self.leader_commit.to_layout(),
        }
    }

    fn from_layout(request: Self::Layout) -> io::Result<Self> {
        let entries = request.entries.into_iter().map(Codec::from_layout);
        Ok(Self {
            vote: Codec::from_layout(request.vote)?,
            prev_log_id: Codec::from_layout(request.previous)?,
            entries: entries.collect::<io::Result<_>>()?,
            leader_commit: Codec::from_layout(request.committed)?,
        })
    }
}

impl From<StreamAppendResult<TypeConfig>> for AppendResponse {
    fn from(result: StreamAppendResult<TypeConfig>) -> Self {
        match result {
            Ok(_) => Self::Appended,
            Err(StreamAppendError::Conflict(_)) => Self::Conflict,
            Err(StreamAppendError::HigherVote(vote)) => Self::HigherVote(vote.to_layout()),
        }
    }
}

// openraft has no type for this answer.
impl Codec for AppendResponse {
    type Layout = Self;

    fn to_layout(&self) -> Self {
        self.clone()
    }

    fn from_layout(response: Self) -> io::Result<Self> {
        Ok(response)
    }
}

impl Codec for StreamAppendResult<TypeConfig> {
    type Layout = layout::StreamAppendResponse;

    fn to_layout(&self) -> Self::Layout {
        let refusal = match self {
            Ok(last) => return layout::StreamAppendResponse::AppendedUpTo(last.to_layout()),
            Err(StreamAppendError::Conflict(lacks)) => AppendRefusal::Conflict(lacks.to_layout()),
            Err(StreamAppendError::HigherVote(vote)) => AppendRefusal::HigherVote(vote.to_layout()),
        };
        layout::StreamAppendResponse::Refused(refusal)
    }

    fn from_layout(response: Self::Layout) -> io::Result<Self> {
        Ok(match response {
            layout::StreamAppendResponse::AppendedUpTo(last) => Ok(Codec::from_layout(last)?),
            layout::StreamAppendResponse::Refused(AppendRefusal::Conflict(lacks)) => {
                Err(StreamAppendError::Conflict(Codec::from_layout(lacks)?))
            }
            layout::StreamAppendResponse::Refused(AppendRefusal::HigherVote(vote)) => {
                Err(StreamAppendError::HigherVote(Codec::from_layout(vote)?))
            }
        })
    }
}

/// A request for a vote as masters send it. It says whether a leader has handed over, but not
/// which leader, as openraft's request does.
#[derive(Debug)]
pub struct Candidacy {
    vote: Vote,
    last_log_id: Option<LogId>,
    is_hand_over: bool,
}

impl Candidacy {
    /// Returns openraft's request for a voter whose current vote is `own`.
    ///
    /// A candidate takes over from the leader of the term before its own, and a term has only one
    /// leader. So a voter that follows the leader of that term knows who has handed over.
    pub fn into_request(self, own: Vote) -> VoteRequest<TypeConfig> {
        let is_next_term = own.leader_id.term.checked_add(1) == Some(self.vote.leader_id.term);
        let is_from_own_leader = self.is_hand_over && own.committed && is_next_term;
        VoteRequest {
            vote: self.vote,
            last_log_id: self.last_log_id,
            leadership_transfer_from: is_from_own_leader.then_some(own),
        }
    }
}

impl From<VoteRequest<TypeConfig>> for Candidacy {
    fn from(request: VoteRequest<TypeConfig>) -> Self {
        Self {
            vote: request.vote,
            last_log_id: request.last_log_id,
            is_hand_over: request.leadership_transfer_from.is_some(),
        }
    }
}

impl Codec for Candidacy {
    type Layout = layout::VoteRequest;

    fn to_layout(&self) -> Self::Layout {
        layout::VoteRequest {
            vote: self.vote.to_layout(),
            last_log_id: self.last_log_id.to_layout(),
            is_hand_over: self.is_hand_over,
        }
    }

    fn from_layout(request: Self::Layout) -> io::Result<Self> {
        Ok(Self {
            vote: Codec::from_layout(request.vote)?,
            last_log_id: Codec::from_layout(request.last_log_id)?,
            is_hand_over: request.is_hand_over,
        })
    }
}

impl Codec for VoteResponse<TypeConfig> {
    type Layout = layout::VoteResponse;

    fn to_layout(&self) -> Self::Layout {
        layout::VoteResponse {
            vote: self.vote.to_layout(),
            granted: self.vote_granted,
            last_log_id: self.last_log_id.to_layout(),
        }
    }

    fn from_layout(response: Self::Layout) -> io::Result<Self> {
        Ok(Self {
            vote: Codec::from_layout(response.vote)?,
            vote_granted: response.granted,
            last_log_id: Codec::from_layout(response.last_log_id)?,
        })
    }
}

impl Codec for (Vote, SnapshotMeta) {
    type Layout = layout::SnapshotHeader;

    fn to_layout(&self) -> Self::Layout {
        layout::SnapshotHeader {
            vote: self.0.to_layout(),
            meta: self.1.to_layout(),
        }
    }

    fn from_layout(header: Self::Layout) -> io::Result<Self> {
        let vote = Codec::from_layout(header.vote)?;
        Ok((vote, Codec::from_layout(header.meta)?))
    }
}

impl Codec for SnapshotResponse<TypeConfig> {
    type Layout = layout::Vote;

    fn to_layout(&self) -> Self::Layout {
        self.vote.to_layout()
    }

    fn from_layout(vote: Self::Layout) -> io::Result<Self> {
        Ok(Self::new(Codec::from_layout(vote)?))
    }
}

impl Codec for TransferLeaderRequest<TypeConfig> {
    type Layout = layout::TransferRequest;

    fn to_layout(&self) -> Self::Layout {
        layout::TransferRequest {
            vote: self.from_leader().to_layout(),
            to_node_id: *self.to_node_id(),
            last_log_id: self.last_log_id().map(Codec::to_layout),
        }
    }

    fn from_layout(request: Self::Layout) -> io::Result<Self> {
        Ok(Self::new(
            Codec::from_layout(request.vote)?,
            request.to_node_id,
            Codec::from_layout(request.last_log_id)?,
        ))
    }
}

impl Codec for TransferLeaderResponse<TypeConfig> {
    type Layout = layout::TransferResponse;

    fn to_layout(&self) -> Self::Layout {
        let refusal = match self {
            Ok(()) => return layout::TransferResponse::Accepted,
            Err(TransferLeaderError::VoteChanged { expected, actual }) => {
                TransferRefusal::VoteChanged {
                    expected: expected.to_layout(),
                    actual: actual.to_layout(),
                }
            }
            Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
                TransferRefusal::LogBehind {
                    expected: expected.to_layout(),
                    actual: actual.to_layout(),
                }
            }
        };
        layout::TransferResponse::Refused(refusal)
    }

    fn from_layout(response: Self::Layout) -> io::Result<Self> {
        let layout::TransferResponse::Refused(refusal) = response else {
            return Ok(Ok(()));
        };
        Ok(Err(match refusal {
            TransferRefusal::VoteChanged { expected, actual } => TransferLeaderError::VoteChanged {
                expected: Codec::from_layout(expected)?,
                actual: Codec::from_layout(actual)?,
            },
            TransferRefusal::LogBehind { expected, actual } => TransferLeaderError::LogNotFlushed {
                expected: Codec::from_layout(expected)?,
                actual: Codec::from_layout(actual)?,
            },
        }))
    }
}
