//! Converts what masters send to one another.

use std::io;

use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendError,
    StreamAppendResult, TransferLeaderError, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};

use super::Codec;
use super::layout::{self, AppendRefusal, TransferRefusal};
use crate::raft::types::{SnapshotMeta, TypeConfig, Vote};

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

impl Codec for AppendEntriesResponse<TypeConfig> {
    type Layout = layout::AppendResponse;

    fn to_layout(&self) -> Self::Layout {
        match self {
            Self::Success => layout::AppendResponse::Appended,
            Self::PartialSuccess(last) => layout::AppendResponse::AppendedUpTo(last.to_layout()),
            Self::Conflict => layout::AppendResponse::Conflict,
            Self::HigherVote(vote) => layout::AppendResponse::HigherVote(vote.to_layout()),
        }
    }

    fn from_layout(response: Self::Layout) -> io::Result<Self> {
        Ok(match response {
            layout::AppendResponse::Appended => Self::Success,
            layout::AppendResponse::AppendedUpTo(last) => {
                Self::PartialSuccess(Codec::from_layout(last)?)
            }
            layout::AppendResponse::Conflict => Self::Conflict,
            layout::AppendResponse::HigherVote(vote) => Self::HigherVote(Codec::from_layout(vote)?),
        })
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

impl Codec for VoteRequest<TypeConfig> {
    type Layout = layout::VoteRequest;

    fn to_layout(&self) -> Self::Layout {
        layout::VoteRequest {
            vote: self.vote.to_layout(),
            last_log_id: self.last_log_id.to_layout(),
            is_hand_over: self.leadership_transfer,
        }
    }

    fn from_layout(request: Self::Layout) -> io::Result<Self> {
        Ok(Self {
            vote: Codec::from_layout(request.vote)?,
            last_log_id: Codec::from_layout(request.last_log_id)?,
            leadership_transfer: request.is_hand_over,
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
