//! Errors of reading, sending and storing blocks, and their gRPC statuses.

use tonic::{Code, Status};
use vivat_client::data::BlockProblem;
use vivat_proto::error::status;
use vivat_proto::v1;
use vivat_proto::v1::error_detail::Kind;
use vivat_shared::ids::{BlockId, WorkerId};
use vivat_shared::shown::with_sources;
use vivat_store::StoreError;

/// Why a holder did not deliver a block, or not all of it.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    /// The holder failed.
    #[error(transparent)]
    Holder(#[from] BlockProblem),
    /// This worker's own disk failed.
    #[error("{}", with_sources(.0))]
    Disk(StoreError),
    /// Reading panicked.
    #[error("reading it panicked")]
    Panicked,
}

impl FetchError {
    /// Returns true if the same holder should be asked again after a pause. That includes
    /// `OtherWorker`, which means that the holder was just restarted or replaced. Without the
    /// pause, a task could use up all its attempts before the leader knows that the holder is lost.
    pub(super) fn is_transient(&self) -> bool {
        let Self::Holder(problem) = self else {
            return false;
        };
        problem.is_temporary()
            || matches!(
                problem,
                BlockProblem::OtherWorker | BlockProblem::Refused { .. }
            )
    }
}

/// Why one holder did not deliver a block.
#[derive(Debug)]
pub struct Refusal {
    /// The holder.
    pub worker: WorkerId,
    /// The error.
    pub error: FetchError,
}

/// A block could not be read.
#[derive(Debug, thiserror::Error)]
pub enum BlockReadError {
    /// Every holder was asked, and none delivered it.
    #[error("cannot read {block} from byte {offset}: {}", told(refusals))]
    Unreadable {
        /// Which block of which dataset.
        block: BlockId,
        /// The first byte that could not be read.
        offset: u64,
        /// The error of each holder, in the order in which they were asked. Empty if no holder is
        /// known.
        refusals: Vec<Refusal>,
    },
    /// Each piece had the right checksum, but the whole block did not.
    #[error("{block} was read with checksum {found:#010x}, expected {expected:#010x}")]
    Corrupt {
        /// Which block of which dataset.
        block: BlockId,
        /// The checksum in the directory.
        expected: u32,
        /// The checksum of what was read.
        found: u32,
    },
    /// The range is outside the block.
    #[error("{block} has {bytes} bytes, and byte {end} was asked for")]
    Range {
        /// Which block of which dataset.
        block: BlockId,
        /// Size of the block.
        bytes: u64,
        /// End of the range.
        end: u64,
    },
}

/// Why this worker could not store a block.
#[derive(Debug, thiserror::Error)]
pub enum KeepError {
    /// The store failed.
    #[error("{}", with_sources(.0))]
    Store(StoreError),
    /// Some of the bytes were lost on the way.
    #[error("{received} bytes arrived, but its sender sent {announced}")]
    Length {
        /// Bytes received.
        received: u64,
        /// Bytes that the sender claims to have sent.
        announced: u64,
    },
    /// The disk is too slow, or hangs.
    #[error("the disk did not store it in time")]
    Stalled,
    /// Writing panicked.
    #[error("writing it panicked")]
    Panicked,
}

/// A worker of a pipeline that has not stored the block.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailedHop {
    /// The worker.
    pub worker: WorkerId,
    /// The reason.
    pub problem: String,
}

/// No worker has stored a block.
#[derive(Debug, thiserror::Error)]
#[error("no worker stored {block}: {}", failed_hops(failed))]
pub struct BlockWriteError {
    /// Which block of which dataset.
    pub block: BlockId,
    /// Why each worker failed.
    pub failed: Vec<FailedHop>,
    /// True if the writer's own store had no room.
    pub is_full: bool,
}

fn told(refusals: &[Refusal]) -> String {
    if refusals.is_empty() {
        return "no available worker has it".to_owned();
    }
    let told = refusals.iter();
    let told: Vec<String> = told
        .map(|refusal| format!("{}: {}", refusal.worker, refusal.error))
        .collect();
    told.join("; ")
}

pub(super) fn failed_hops(failed: &[FailedHop]) -> String {
    if failed.is_empty() {
        return "this worker has not registered yet, or the block has failed before".to_owned();
    }
    let told = failed.iter();
    let told: Vec<String> = told
        .map(|hop| format!("{}: {}", hop.worker, hop.problem))
        .collect();
    told.join("; ")
}

/// Converts an error of the store to a gRPC status.
pub(super) fn store_status(error: &StoreError) -> Status {
    let message = with_sources(error);
    match error {
        StoreError::NotFound { .. } => {
            status(Code::NotFound, message, Kind::BlockGone(v1::BlockGone {}))
        }
        StoreError::Damaged { .. } => {
            let damaged = Kind::BlockDamaged(v1::BlockDamaged {});
            status(Code::DataLoss, message, damaged)
        }
        StoreError::Full { .. } => {
            let problem = message.clone();
            let no_room = Kind::NoRoom(v1::NoRoom { problem });
            status(Code::ResourceExhausted, message, no_room)
        }
        StoreError::Corrupt { .. } => Status::data_loss(message),
        StoreError::Conflict { .. } => Status::already_exists(message),
        StoreError::TooLong { .. } => Status::invalid_argument(message),
        StoreError::Range { .. } => Status::out_of_range(message),
        StoreError::Broken { .. }
        | StoreError::Stopped
        | StoreError::InUse { .. }
        | StoreError::NewerFormat { .. }
        | StoreError::Io { .. } => Status::internal(message),
    }
}

/// Converts the reason why a block was not stored to a gRPC status.
pub(super) fn keep_status(error: &KeepError) -> Status {
    match error {
        KeepError::Store(error) => store_status(error),
        KeepError::Length { .. } => Status::data_loss(error.to_string()),
        KeepError::Stalled | KeepError::Panicked => Status::internal(error.to_string()),
    }
}
