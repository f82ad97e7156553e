//! Errors in reading and writing blocks.

use std::time::Duration;

use derive_more::Display;
use tonic::{Code, Status};
use vivat_proto::error::detail_of;
use vivat_proto::v1::error_detail::Kind;
use vivat_shared::dataset::BlockSummary;
use vivat_shared::ids::{BlockId, DatasetId, WorkerId};

use crate::error::ClientError;

/// Why data couldn't be read or written.
#[derive(Debug, thiserror::Error)]
pub enum DataError {
    /// The leader refused, or there is none.
    #[error(transparent)]
    Leader(#[from] ClientError),
    /// No worker could deliver the block. The error names the workers that were asked, with their
    /// answers. It is temporary if a worker with the block may come back.
    #[error(
        "block {position} of dataset `{dataset}` ({block}) cannot be read: {}",
        asked_text(asked, lost_holders)
    )]
    Unreadable {
        /// Name of the dataset.
        dataset: String,
        /// The block's position in the dataset.
        position: u32,
        /// Its id.
        block: BlockId,
        /// The workers that were asked, with their answers.
        asked: Vec<HolderProblem>,
        /// Lost workers that had the block. Their disks may come back.
        lost_holders: Vec<WorkerId>,
    },
    /// No worker accepted the block before the time ran out.
    #[error(
        "no worker took block {position} of {dataset} within {:.0} s{}",
        waited.as_secs_f64(), told_text(asked)
    )]
    NoTaker {
        /// The dataset that is being written.
        dataset: DatasetId,
        /// The block's position in the dataset.
        position: u32,
        /// How long it was tried.
        waited: Duration,
        /// The workers that were asked, with their answers.
        asked: Vec<HolderProblem>,
    },
    /// The dataset's contents don't match the directory.
    #[error("dataset `{dataset}` does not match the directory: {problem}")]
    Inconsistent {
        /// Its name.
        dataset: String,
        /// What doesn't match.
        problem: String,
    },
    /// The caller stopped the transfer.
    #[error("the transfer was stopped")]
    GivenUp,
}

impl DataError {
    /// Returns true if the same operation may succeed later.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        match self {
            Self::Leader(error) => error.refusal() == crate::error::Refusal::Temporary,
            Self::Unreadable {
                asked,
                lost_holders,
                ..
            } => {
                let may_answer = |asked: &HolderProblem| asked.problem.is_temporary();
                !lost_holders.is_empty() || asked.iter().any(may_answer)
            }
            Self::NoTaker { .. } => true,
            Self::Inconsistent { .. } | Self::GivenUp => false,
        }
    }
}

/// A worker, and why it couldn't help.
#[derive(Debug, Clone, PartialEq, Eq, Display)]
#[display("{worker} {problem}")]
pub struct HolderProblem {
    /// The worker.
    pub worker: WorkerId,
    /// Its problem.
    pub problem: BlockProblem,
}

/// Why a worker didn't deliver or accept a block.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BlockProblem {
    /// The worker didn't answer, or the connection broke.
    #[error("did not answer ({said})")]
    Unreachable {
        /// The connection's error.
        said: String,
    },
    /// The worker can't serve another stream now.
    #[error("is busy ({said})")]
    Busy {
        /// The worker's message.
        said: String,
    },
    /// The worker needs a valid ticket, which the leader issues.
    #[error("needs a new ticket ({said})")]
    Ticket {
        /// The worker's message.
        said: String,
    },
    /// Another worker uses the address now.
    #[error("is no longer at its address")]
    OtherWorker,
    /// The worker doesn't have the block.
    #[error("does not have it")]
    Gone,
    /// The worker's copy is damaged.
    #[error("has a damaged copy ({said})")]
    Damaged {
        /// The worker's message.
        said: String,
    },
    /// The worker has different contents under this block id.
    #[error(
        "has another block under that name ({} bytes, checksum {:08x})", found.bytes, found.crc32c
    )]
    Differs {
        /// What the worker has.
        found: BlockSummary,
    },
    /// The data was corrupted in transit.
    #[error("sent bytes that do not match their checksum")]
    Corrupt,
    /// The worker's disk is full.
    #[error("has no room ({said})")]
    NoRoom {
        /// The worker's message.
        said: String,
    },
    /// Another reason.
    #[error("refused ({said})")]
    Refused {
        /// The worker's message.
        said: String,
    },
}

impl From<Status> for BlockProblem {
    fn from(status: Status) -> Self {
        let said = status.message().to_owned();
        if let Some(kind) = detail_of(&status) {
            match kind {
                Kind::BlockGone(_) => return Self::Gone,
                Kind::BlockDamaged(_) => return Self::Damaged { said },
                Kind::OtherWorker(_) => return Self::OtherWorker,
                Kind::NoRoom(_) => return Self::NoRoom { said },
                // Workers never send these details for blocks. The status code decides.
                Kind::NotLeader(_)
                | Kind::StaleEpoch(_)
                | Kind::KeyConflict(_)
                | Kind::UnknownJob(_)
                | Kind::TooLate(_)
                | Kind::NotRetryable(_)
                | Kind::JobEnded(_)
                | Kind::InvalidSpec(_)
                | Kind::Limit(_)
                | Kind::UnknownWorker(_)
                | Kind::OutcomeUnknown(_)
                | Kind::SegmentGone(_)
                | Kind::SegmentDamaged(_)
                | Kind::DatasetExists(_)
                | Kind::UnknownDataset(_)
                | Kind::DatasetInUse(_)
                | Kind::InvalidBlocks(_)
                | Kind::UnknownValue(_)
                | Kind::VersionConflict(_)
                | Kind::NotAllowed(_)
                | Kind::NotAdmitted(_) => {}
            }
        }
        // A status has a source if this process created it for a broken connection.
        if std::error::Error::source(&status).is_some() {
            return Self::Unreachable {
                said: innermost(&status),
            };
        }
        match status.code() {
            Code::Unavailable | Code::Cancelled | Code::DeadlineExceeded | Code::Unknown => {
                Self::Unreachable { said }
            }
            Code::ResourceExhausted | Code::Aborted => Self::Busy { said },
            Code::DataLoss => Self::Damaged { said },
            Code::NotFound => Self::Gone,
            Code::Unauthenticated => Self::Ticket { said },
            Code::Ok
            | Code::InvalidArgument
            | Code::AlreadyExists
            | Code::PermissionDenied
            | Code::FailedPrecondition
            | Code::OutOfRange
            | Code::Unimplemented
            | Code::Internal => Self::Refused { said },
        }
    }
}

impl BlockProblem {
    /// Returns true if the same worker may answer differently soon.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        match self {
            Self::Unreachable { .. }
            | Self::Busy { .. }
            | Self::Ticket { .. }
            | Self::Corrupt
            | Self::NoRoom { .. } => true,
            Self::OtherWorker
            | Self::Gone
            | Self::Damaged { .. }
            | Self::Differs { .. }
            | Self::Refused { .. } => false,
        }
    }

    /// Returns true if the connection is to blame and should be replaced.
    pub(crate) fn is_connection_fault(&self) -> bool {
        match self {
            Self::Unreachable { .. } | Self::OtherWorker => true,
            Self::Busy { .. }
            | Self::Ticket { .. }
            | Self::Gone
            | Self::Damaged { .. }
            | Self::Differs { .. }
            | Self::Corrupt
            | Self::NoRoom { .. }
            | Self::Refused { .. } => false,
        }
    }
}

/// Returns the innermost source of an error, because `connection refused` says more than
/// `transport error`.
fn innermost(error: &dyn std::error::Error) -> String {
    let mut at = error;
    while let Some(source) = at.source() {
        at = source;
    }
    at.to_string()
}

fn asked_text(asked: &[HolderProblem], lost: &[WorkerId]) -> String {
    let mut parts: Vec<String> = asked.iter().map(ToString::to_string).collect();
    parts.extend(lost.iter().map(|worker| format!("{worker} is lost")));
    if parts.is_empty() {
        return "no worker has it".to_owned();
    }
    parts.join(", ")
}

fn told_text(asked: &[HolderProblem]) -> String {
    if asked.is_empty() {
        return String::new();
    }
    format!(": {}", asked_text(asked, &[]))
}
