//! Checks whether a caller may call a method, by the rules in [`table`].
//!
//! A method that has no rule is refused for every caller.

pub mod audit;
pub mod table;

use tonic::{Code, Status};
use vivat_shared::identity::{Access, Identity, Role};

use crate::error::status;
use crate::v1;
use crate::v1::error_detail::Kind;
pub use table::{RULES, Who};

/// Why a request is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// The method requires a certificate, and the caller showed none.
    #[error("this needs an identity")]
    Unknown,
    /// The caller has a certificate, but not the required role.
    #[error("this needs the role {needed}")]
    WrongRole {
        /// The least privileged role that may call the method.
        needed: &'static str,
    },
    /// The method has no rule.
    #[error("nobody may call this")]
    NoRule,
}

/// Returns who may call the method at this request path, or `None` if the method has no rule.
#[must_use]
pub fn for_path(path: &str) -> Option<&'static [Who]> {
    let (service, method) = path.strip_prefix('/')?.split_once('/')?;
    let (_, methods) = RULES.iter().find(|(name, _)| *name == service)?;
    let (_, who) = methods.iter().find(|(name, _)| *name == method)?;
    Some(who)
}

impl From<Refused> for Status {
    fn from(refused: Refused) -> Self {
        let problem = refused.to_string();
        match refused {
            Refused::Unknown => Self::unauthenticated(problem),
            Refused::WrongRole { needed } => {
                let detail = v1::NotAllowed {
                    problem: problem.clone(),
                    role: needed.to_owned(),
                };
                status(Code::PermissionDenied, problem, Kind::NotAllowed(detail))
            }
            Refused::NoRule => Self::permission_denied(problem),
        }
    }
}

/// Checks a request on a connection with TLS.
///
/// # Errors
///
/// Returns [`Refused`] if the caller may not call the method.
pub fn check(path: &str, caller: Option<&Identity>) -> Result<(), Refused> {
    let who = for_path(path).unwrap_or_default();
    if who.contains(&Who::Anyone) {
        return Ok(());
    }
    let identity = caller.ok_or(Refused::Unknown)?;
    match who.iter().any(|who| includes(*who, identity.role)) {
        true => Ok(()),
        false => Err(lacking(who, identity.role)),
    }
}

/// Returns why a caller with this role is refused. For a client, the error names a client role if
/// one suffices.
fn lacking(who: &[Who], role: Role) -> Refused {
    let is_client = matches!(role, Role::Client(_));
    let for_client = who.iter().find(|who| is_client && is_for_clients(**who));
    let needed = for_client.or_else(|| who.first()).copied();
    needed.map_or(Refused::NoRule, |who| Refused::WrongRole {
        needed: word(who),
    })
}

fn is_for_clients(who: Who) -> bool {
    match who {
        Who::Reader | Who::Submitter | Who::Admin => true,
        Who::Anyone | Who::Worker | Who::Master => false,
    }
}

/// Returns the name of a role, as it is spelled in identities.
fn word(who: Who) -> &'static str {
    match who {
        Who::Anyone => "any",
        Who::Reader => "read",
        Who::Submitter => "submit",
        Who::Admin => "admin",
        Who::Worker => "worker",
        Who::Master => "master",
    }
}

/// The same as [`check`], with a gRPC status as the error. Servers use it as their guard.
///
/// # Errors
///
/// Returns `UNAUTHENTICATED` or `PERMISSION_DENIED`.
pub fn judge(path: &str, caller: Option<&Identity>) -> Result<(), Status> {
    Ok(check(path, caller)?)
}

fn includes(who: Who, role: Role) -> bool {
    match (who, role) {
        (Who::Anyone, _) | (Who::Worker, Role::Worker) | (Who::Master, Role::Master) => true,
        (Who::Reader, Role::Client(_)) => true,
        (Who::Submitter, Role::Client(access)) => access >= Access::Submit,
        (Who::Admin, Role::Client(access)) => access == Access::Admin,
        (Who::Reader | Who::Submitter | Who::Admin, Role::Master | Role::Worker)
        | (Who::Worker, Role::Master | Role::Client(_))
        | (Who::Master, Role::Worker | Role::Client(_)) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::detail_of;

    #[test]
    fn clients_may_more_the_more_they_may() {
        let callers = [
            "client/read/a",
            "client/submit/a",
            "client/admin/a",
            "worker/a",
            "master/0",
        ];
        let may = |path: &str| {
            callers.map(|text| check(path, Some(&text.parse::<Identity>().unwrap())).is_ok())
        };
        assert_eq!(
            may("/vivat.v1.JobService/GetJob"),
            [true, true, true, false, false]
        );
        assert_eq!(
            may("/vivat.v1.JobService/SubmitJob"),
            [false, true, true, false, false]
        );
        assert_eq!(
            may("/vivat.v1.ClusterService/DrainWorker"),
            [false, false, true, false, false]
        );
        assert_eq!(
            may("/vivat.v1.WorkerService/Heartbeat"),
            [false, false, false, true, false]
        );
        assert_eq!(
            may("/vivat.raft.v1.RaftService/RequestVote"),
            [false, false, false, false, true]
        );
        assert_eq!(may("/vivat.v1.EnrolmentService/JoinCluster"), [true; 5]);
    }

    #[test]
    fn refused_caller_is_told_which_role_it_lacks() {
        let lacks = |caller: &str, path: &str| {
            let identity: Identity = caller.parse().unwrap();
            let status = judge(path, Some(&identity)).unwrap_err();
            assert_eq!(status.code(), Code::PermissionDenied);
            let Some(Kind::NotAllowed(detail)) = detail_of(&status) else {
                panic!("{status:?}");
            };
            detail.role
        };
        for (caller, path, role) in [
            ("client/read/a", "/vivat.v1.JobService/SubmitJob", "submit"),
            (
                "client/submit/a",
                "/vivat.v1.ClusterService/DrainWorker",
                "admin",
            ),
            (
                "client/admin/a",
                "/vivat.v1.WorkerService/Heartbeat",
                "worker",
            ),
            (
                "client/read/a",
                "/vivat.v1.DataService/PlaceBlocks",
                "submit",
            ),
            ("worker/a", "/vivat.v1.JobService/GetJob", "read"),
        ] {
            assert_eq!(lacks(caller, path), role, "{caller} at {path}");
        }
    }

    #[test]
    fn what_has_no_rule_may_nobody_call() {
        let admin: Identity = "client/admin/a".parse().unwrap();
        for path in [
            "",
            "/",
            "/vivat.v1.JobService",
            "/vivat.v1.JobService/No",
            "/a/b/c",
        ] {
            assert_eq!(check(path, Some(&admin)), Err(Refused::NoRule), "{path}");
            assert_eq!(check(path, None), Err(Refused::Unknown), "{path}");
        }
    }
}
