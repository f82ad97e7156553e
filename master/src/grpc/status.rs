//! Converts errors of the leader to gRPC status codes with typed details.
//!
//! This is the only place where an error of this process becomes a `tonic::Status`. Callers act on
//! the detail, never on the message.

use tonic::{Code, Status};
use vivat_core::command::Rejection;
use vivat_proto::error::status;
use vivat_proto::v1;
use vivat_proto::v1::error_detail::Kind;
use vivat_shared::ids::NodeId;
use vivat_shared::joining::JoinRefusal;

use crate::leader::LeaderError;
use crate::raft::{Handle, TransferError};

/// Returns the status for a failed request to the leader of this process.
pub(super) fn from_error(error: LeaderError, raft: &Handle) -> Status {
    let message = error.to_string();
    match error {
        LeaderError::NotLeader => not_leader(raft),
        // The status has no detail: unlike a limit, a full queue clears in a moment.
        LeaderError::Overloaded { .. } => Status::resource_exhausted(message),
        LeaderError::OutcomeUnknown => {
            let kind = Kind::OutcomeUnknown(v1::OutcomeUnknown {});
            status(Code::Unavailable, message, kind)
        }
        LeaderError::TooLarge { .. } => {
            let limit = message.clone();
            let kind = Kind::Limit(v1::LimitReached { limit });
            status(Code::ResourceExhausted, message, kind)
        }
        LeaderError::StaleEpoch { .. } => {
            let kind = Kind::StaleEpoch(v1::StaleEpoch {});
            status(Code::FailedPrecondition, message, kind)
        }
        LeaderError::Rejected(rejection) => rejected(rejection),
        LeaderError::Stopped => Status::unavailable(message),
    }
}

#[expect(
    clippy::too_many_lines,
    reason = "a table: one place shows the status of every rejection"
)]
fn rejected(rejection: Rejection) -> Status {
    let message = rejection.to_string();
    let (code, kind) = match rejection {
        Rejection::UnknownJob(job) => {
            let unknown = v1::UnknownJob { job: job.0 };
            (Code::NotFound, Kind::UnknownJob(unknown))
        }
        Rejection::UnknownWorker(worker) => {
            let unknown = v1::UnknownWorker { worker: worker.0 };
            (Code::NotFound, Kind::UnknownWorker(unknown))
        }
        Rejection::JobEnded(job) => {
            let ended = v1::JobEnded { job: job.0 };
            (Code::FailedPrecondition, Kind::JobEnded(ended))
        }
        Rejection::TooLate(job) => {
            let late = v1::TooLate { job: job.0 };
            (Code::FailedPrecondition, Kind::TooLate(late))
        }
        Rejection::NotRetryable { job, problem } => {
            let job = job.0;
            let refused = v1::NotRetryable { job, problem };
            (Code::FailedPrecondition, Kind::NotRetryable(refused))
        }
        Rejection::KeyConflict { key, job } => {
            let conflict = v1::JobConflict { key, job: job.0 };
            (Code::AlreadyExists, Kind::KeyConflict(conflict))
        }
        Rejection::InvalidSpec(error) => {
            let invalid = v1::InvalidSpec {
                field: error.field,
                problem: error.problem,
            };
            (Code::InvalidArgument, Kind::InvalidSpec(invalid))
        }
        Rejection::Limit { limit } => {
            let reached = v1::LimitReached { limit };
            (Code::ResourceExhausted, Kind::Limit(reached))
        }
        Rejection::StaleEpoch { .. } => {
            let stale = v1::StaleEpoch {};
            (Code::FailedPrecondition, Kind::StaleEpoch(stale))
        }
        Rejection::DatasetExists { name } => {
            let exists = v1::DatasetExists { name };
            (Code::AlreadyExists, Kind::DatasetExists(exists))
        }
        Rejection::UnknownDataset(dataset) => {
            let unknown = v1::UnknownDataset {
                name: String::new(),
                dataset: dataset.0,
            };
            (Code::NotFound, Kind::UnknownDataset(unknown))
        }
        Rejection::UnknownDatasetName(name) => {
            let unknown = v1::UnknownDataset { name, dataset: 0 };
            (Code::NotFound, Kind::UnknownDataset(unknown))
        }
        Rejection::DatasetInUse { name, job } => {
            let used = v1::DatasetInUse { name, job: job.0 };
            (Code::FailedPrecondition, Kind::DatasetInUse(used))
        }
        Rejection::InvalidBlocks { dataset, problem } => {
            let dataset = dataset.0;
            let invalid = v1::InvalidBlocks { dataset, problem };
            (Code::FailedPrecondition, Kind::InvalidBlocks(invalid))
        }
        Rejection::UnknownValue(name) => {
            let unknown = v1::UnknownValue { name };
            (Code::NotFound, Kind::UnknownValue(unknown))
        }
        Rejection::VersionConflict { name, version } => {
            let conflict = v1::VersionConflict { name, version };
            (Code::FailedPrecondition, Kind::VersionConflict(conflict))
        }
        Rejection::NotAllowed { problem } => return not_allowed(problem),
        Rejection::NotAdmitted(refusal) => return not_admitted(refusal),
        Rejection::ScheduleChanged(_) => return Status::aborted(message),
        Rejection::UnknownToken(_)
        | Rejection::UnknownSchedule(_)
        | Rejection::StaleAttempt { .. }
        | Rejection::NotGrantable(_) => return Status::not_found(message),
        Rejection::InvalidPlan { .. } => return Status::invalid_argument(message),
        Rejection::JobNotEnded(_)
        | Rejection::NotDue(_)
        | Rejection::NotDrained(_)
        | Rejection::StaleTerm { .. }
        | Rejection::SeatChanged(_)
        | Rejection::WorkerConnected(_)
        | Rejection::OnlyCopies { .. }
        | Rejection::OtherCluster { .. }
        | Rejection::ScheduleConflict { .. }
        | Rejection::NeedsLevel(_) => return Status::failed_precondition(message),
    };
    status(code, message, kind)
}

/// Returns the status for a caller that is known but lacks permission.
pub(super) fn not_allowed(problem: String) -> Status {
    let detail = v1::NotAllowed {
        problem: problem.clone(),
        role: String::new(),
    };
    let kind = Kind::NotAllowed(detail);
    status(Code::PermissionDenied, problem, kind)
}

fn not_admitted(refusal: JoinRefusal) -> Status {
    let reason = refusal.word().to_owned();
    let kind = Kind::NotAdmitted(v1::NotAdmitted { reason });
    status(Code::PermissionDenied, refusal.to_string(), kind)
}

/// Returns the status "not leader", with the leader's address if it is known.
pub(super) fn not_leader(raft: &Handle) -> Status {
    let leadership = *raft.leadership().borrow();
    // A leader whose services are closed must not refer callers to itself: they should wait and ask
    // again.
    let leader = leadership.leader.filter(|_| !leadership.is_leader);
    let detail = v1::NotLeader {
        term: leadership.term,
        leader_id: leadership.leader.map_or(0, |leader| leader.0),
        leader_endpoint: leader
            .and_then(|leader| endpoint(raft, leadership.term, leader))
            .unwrap_or_default(),
    };
    let message = format!("not the leader of term {}", leadership.term);
    status(Code::FailedPrecondition, message, Kind::NotLeader(detail))
}

/// Returns the address of a leader's services: from the log if the leader's barrier is applied
/// here, otherwise from the leader's last answer to this master.
fn endpoint(raft: &Handle, term: u64, leader: NodeId) -> Option<String> {
    let recorded = raft.read(|state| {
        state
            .leader()
            .filter(|record| state.term() == term && record.node_id == leader)
            .map(|record| record.client_address.clone())
    });
    recorded.or_else(|| {
        raft.members()
            .into_iter()
            .find(|member| member.node_id == leader)?
            .client_address
    })
}

/// Returns the status for a leadership transfer that did not happen.
pub(super) fn of_transfer(error: &TransferError, raft: &Handle) -> Status {
    match error {
        TransferError::NotLeader { .. } => not_leader(raft),
        TransferError::NoTarget { .. } => Status::invalid_argument(error.to_string()),
        TransferError::TimedOut { .. } | TransferError::Fatal => {
            Status::unavailable(error.to_string())
        }
    }
}
