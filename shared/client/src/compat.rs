//! What a client needs for masters of earlier releases.

use tonic::{Code, Status};
use vivat_proto::error::detail_of;
use vivat_proto::v1;
use vivat_shared::job_query::JobQuery;

use crate::error::ClientError;
use crate::leader::BARRED_MARK;

impl ClientError {
    /// Replaces the error with one that names `lack`, if the leader is too old to know the request.
    pub(crate) fn or_too_old(self, lack: &str) -> Self {
        if !self.is_unknown_request() {
            return self;
        }
        Self::too_old(lack)
    }

    /// Returns true if the leader is too old to know the request. On a secured cluster, such a
    /// leader answers `PERMISSION_DENIED` without a typed reason.
    pub(crate) fn is_unknown_request(&self) -> bool {
        match self {
            Self::Refused(status) if status.metadata().contains_key(BARRED_MARK) => false,
            Self::Refused(status) => {
                status.code() == Code::Unimplemented
                    || (status.code() == Code::PermissionDenied && detail_of(status).is_none())
            }
            Self::NoLeader { .. } | Self::BadAnswer { .. } => false,
        }
    }

    /// Creates an error for a leader that is too old. A newer leader refuses with the same code
    /// while another master is too old.
    pub(crate) fn too_old(lack: &str) -> Self {
        Self::Refused(Box::new(Status::failed_precondition(format!(
            "the leader runs release 0.1.0, which {lack}: upgrade all masters, then try again"
        ))))
    }
}

/// Returns a master's version, if it answers. Masters of 0.1.0 do not report it.
pub(crate) fn version(master: &v1::Master) -> String {
    match master.version.as_str() {
        "" if master.reachable => "0.1.0".to_owned(),
        version => version.to_owned(),
    }
}

/// Checks that the leader has understood a query, and fills in its counts. Leaders of 0.1.0 ignore
/// filters and orders, and count nothing.
pub(crate) fn complete(
    answer: &mut v1::ListJobsResponse,
    query: &JobQuery,
) -> Result<(), ClientError> {
    let count = u32::try_from(answer.jobs.len()).unwrap_or(u32::MAX);
    let newest = JobQuery {
        limit: query.limit,
        ..JobQuery::default()
    };
    if answer.total < count && *query != newest {
        return Err(ClientError::too_old("cannot filter or sort jobs"));
    }
    (answer.matching, answer.total) = (answer.matching.max(count), answer.total.max(count));
    Ok(())
}
