//! Why the leader refused or failed a request.
//!
//! Errors are sorted by what the caller must do: look for another leader, wait, repeat the request
//! under the same key, or correct it. The gRPC services turn each into a status code with a typed
//! detail; this module knows nothing of either.

use vivat_core::command::Rejection;
use vivat_shared::ids::WorkerEpoch;

/// Why a request to the leader failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LeaderError {
    /// This replica does not lead, or its services are closed.
    #[error("this master does not lead")]
    NotLeader,
    /// The leader is busy. Nothing was proposed.
    #[error("the leader is busy: {what}")]
    Overloaded {
        /// Which limit was reached.
        what: &'static str,
    },
    /// The command was proposed, but it may or may not be applied (S5).
    #[error("the outcome of the write is unknown")]
    OutcomeUnknown,
    /// The command alone is larger than a log entry may be.
    #[error("the command has {bytes} bytes, and a log entry holds only {bytes_max}")]
    TooLarge {
        /// The encoded size.
        bytes: usize,
        /// The largest size.
        bytes_max: usize,
    },
    /// The worker must register again.
    #[error("{worker} is not current")]
    StaleEpoch {
        /// The worker as the caller named it.
        worker: WorkerEpoch,
    },
    /// `apply` refused the command.
    #[error(transparent)]
    Rejected(Rejection),
    /// The Raft core has stopped, and the process is about to exit.
    #[error("this master's Raft core has stopped")]
    Stopped,
}

impl From<Rejection> for LeaderError {
    fn from(rejection: Rejection) -> Self {
        match rejection {
            Rejection::StaleTerm { .. } => Self::NotLeader,
            Rejection::StaleEpoch { worker, .. } => Self::StaleEpoch { worker },
            other @ (Rejection::StaleAttempt { .. }
            | Rejection::UnknownJob(_)
            | Rejection::UnknownWorker(_)
            | Rejection::JobEnded(_)
            | Rejection::JobNotEnded(_)
            | Rejection::TooLate(_)
            | Rejection::NotRetryable { .. }
            | Rejection::NotDue(_)
            | Rejection::KeyConflict { .. }
            | Rejection::InvalidSpec(_)
            | Rejection::NotGrantable(_)
            | Rejection::InvalidPlan { .. }
            | Rejection::Limit { .. }
            | Rejection::DatasetExists { .. }
            | Rejection::UnknownDataset(_)
            | Rejection::UnknownDatasetName(_)
            | Rejection::DatasetInUse { .. }
            | Rejection::InvalidBlocks { .. }
            | Rejection::UnknownValue(_)
            | Rejection::VersionConflict { .. }
            | Rejection::NotDrained(_)
            | Rejection::NotAllowed { .. }
            | Rejection::NotAdmitted(_)
            | Rejection::UnknownToken(_)
            | Rejection::SeatChanged(_)
            | Rejection::WorkerConnected(_)
            | Rejection::OnlyCopies { .. }
            | Rejection::OtherCluster { .. }
            | Rejection::UnknownSchedule(_)
            | Rejection::ScheduleChanged(_)
            | Rejection::ScheduleConflict { .. }
            | Rejection::NeedsLevel(_)) => Self::Rejected(other),
        }
    }
}
