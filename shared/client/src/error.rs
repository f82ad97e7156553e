//! Errors of requests, sorted by what the caller can do.

use std::time::Duration;

use tonic::{Code, Status};
use vivat_identity::refusal;
use vivat_proto::error::{WireError, detail_of};
use vivat_proto::v1::NotLeader;
use vivat_proto::v1::error_detail::Kind;

/// Why a request has no result.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// No master answered as the leader in time. Trying again may help.
    #[error("no leader answered for {:.1} s (asked {})", waited.as_secs_f64(), tried.join(", "))]
    NoLeader {
        /// The masters that were asked, `HOST:PORT`.
        tried: Vec<String>,
        /// How long the client tried.
        waited: Duration,
        /// The trust error between a master and this client, if there was one. Otherwise the error
        /// from the last master that was asked.
        #[source]
        last: Option<Box<Status>>,
    },
    /// The leader refused the request, either for good or because it was busy until the time ran
    /// out. [`ClientError::detail`] returns the typed reason.
    #[error("{}", .0.message())]
    Refused(Box<Status>),
    /// An answer that this version can't read.
    #[error("cannot read the answer: {problem}")]
    BadAnswer {
        /// What is wrong with it.
        problem: String,
    },
}

/// Kinds of refusal, by what the caller can do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// Change the request.
    Invalid,
    /// The object doesn't exist.
    NotFound,
    /// Something else prevents it, for example an object of the same name.
    Conflict,
    /// Use another identity.
    NotAllowed,
    /// Try again later.
    Temporary,
    /// Report a bug.
    Failed,
}

impl ClientError {
    pub(crate) fn is_refused_with(&self, code: Code) -> bool {
        matches!(self, Self::Refused(status) if status.code() == code)
    }

    /// Returns the typed reason of a refusal, if it has one.
    #[must_use]
    pub fn detail(&self) -> Option<Kind> {
        match self {
            Self::Refused(status) => detail_of(status),
            Self::NoLeader { .. } | Self::BadAnswer { .. } => None,
        }
    }

    /// Returns the kind of refusal, for refusals without a typed reason.
    #[must_use]
    pub fn refusal(&self) -> Refusal {
        match self {
            Self::NoLeader { .. } => Refusal::Temporary,
            Self::BadAnswer { .. } => Refusal::Failed,
            Self::Refused(status) => match status.code() {
                Code::InvalidArgument | Code::OutOfRange => Refusal::Invalid,
                Code::NotFound => Refusal::NotFound,
                Code::AlreadyExists | Code::FailedPrecondition => Refusal::Conflict,
                Code::PermissionDenied | Code::Unauthenticated => Refusal::NotAllowed,
                Code::ResourceExhausted
                | Code::Unavailable
                | Code::DeadlineExceeded
                | Code::Aborted => Refusal::Temporary,
                Code::Ok
                | Code::Cancelled
                | Code::Unknown
                | Code::Unimplemented
                | Code::Internal
                | Code::DataLoss => Refusal::Failed,
            },
        }
    }

    /// Returns the trust error between a master and this client, if it may explain why no leader
    /// answered.
    #[must_use]
    pub fn distrust(&self) -> Option<&str> {
        match self {
            Self::NoLeader {
                last: Some(last), ..
            } if is_distrust(last) => Some(last.message()),
            Self::NoLeader { .. } | Self::Refused(_) | Self::BadAnswer { .. } => None,
        }
    }

    /// Creates an error for an answer that lacks a required part.
    pub(crate) fn bad_answer(problem: impl ToString) -> Self {
        Self::BadAnswer {
            problem: problem.to_string(),
        }
    }
}

/// Returns true if a try failed because the two sides don't trust each other. When a master itself
/// sends this code, the answer is final, so the two cases don't mix.
pub(crate) fn is_distrust(status: &Status) -> bool {
    status.code() == Code::PermissionDenied
}

/// What the status of one try means for the next one.
#[derive(Debug)]
pub(crate) enum TryOutcome {
    /// This master isn't the leader. It may know who is.
    NotLeader(NotLeader),
    /// There was no usable answer. The channel is replaced, and the request is sent again.
    Transport,
    /// The two sides don't trust each other. Trying again doesn't help.
    Barred(vivat_identity::Refusal),
    /// The leader is busy or doesn't know the outcome. The request is sent again.
    Again,
    /// This is the final answer.
    Final,
}

/// Classifies a status by its detail and code, never by its text.
pub(crate) fn classify(status: &Status) -> TryOutcome {
    if let Some(kind) = detail_of(status) {
        return match kind {
            Kind::NotLeader(not_leader) => TryOutcome::NotLeader(not_leader),
            Kind::OutcomeUnknown(_) => TryOutcome::Again,
            Kind::StaleEpoch(_)
            | Kind::KeyConflict(_)
            | Kind::UnknownJob(_)
            | Kind::TooLate(_)
            | Kind::NotRetryable(_)
            | Kind::JobEnded(_)
            | Kind::InvalidSpec(_)
            | Kind::Limit(_)
            | Kind::UnknownWorker(_)
            | Kind::SegmentGone(_)
            | Kind::SegmentDamaged(_)
            | Kind::DatasetExists(_)
            | Kind::UnknownDataset(_)
            | Kind::DatasetInUse(_)
            | Kind::InvalidBlocks(_)
            | Kind::NoRoom(_)
            | Kind::BlockGone(_)
            | Kind::BlockDamaged(_)
            | Kind::OtherWorker(_)
            | Kind::UnknownValue(_)
            | Kind::VersionConflict(_)
            | Kind::NotAllowed(_)
            | Kind::NotAdmitted(_) => TryOutcome::Final,
        };
    }
    // A status has a source if this process created it for a broken connection. A status from a
    // server has none.
    if std::error::Error::source(status).is_some() {
        return match (refusal(status), status.code()) {
            (Some(why), _) => TryOutcome::Barred(why),
            // This is how a port with TLS answers a client without TLS.
            (None, Code::PermissionDenied) => TryOutcome::Barred(vivat_identity::Refusal::Secured),
            (None, _) => TryOutcome::Transport,
        };
    }
    match status.code() {
        Code::Unavailable | Code::Cancelled | Code::DeadlineExceeded => TryOutcome::Transport,
        // The leader is busy or lost a race. Nothing was changed.
        Code::Aborted | Code::ResourceExhausted => TryOutcome::Again,
        Code::Ok
        | Code::Unknown
        | Code::InvalidArgument
        | Code::NotFound
        | Code::AlreadyExists
        | Code::PermissionDenied
        | Code::FailedPrecondition
        | Code::OutOfRange
        | Code::Unimplemented
        | Code::Internal
        | Code::DataLoss
        | Code::Unauthenticated => TryOutcome::Final,
    }
}

impl From<WireError> for ClientError {
    fn from(error: WireError) -> Self {
        Self::bad_answer(error)
    }
}

#[cfg(test)]
mod tests {
    use vivat_proto::rules::Refused;

    use super::*;

    #[test]
    fn leader_that_does_not_know_a_request_is_too_old() {
        let wrong_role = Refused::WrongRole { needed: "admin" };
        let lacks_identity = crate::leader::barred("a:1", vivat_identity::Refusal::Secured);
        for (status, is_too_old) in [
            (lacks_identity, false),
            (Status::unimplemented(""), true),
            (Status::permission_denied("not allowed"), true),
            (Status::from(wrong_role), false),
            (Status::not_found(""), false),
        ] {
            let error = ClientError::Refused(Box::new(status)).or_too_old("cannot share anything");
            let found = error.refusal() == Refusal::Conflict;
            assert_eq!(found, is_too_old, "{error}");
        }
    }
}
