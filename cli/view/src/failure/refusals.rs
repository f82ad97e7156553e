//! Turns the errors of clients, and what a cluster refuses, into failures with hints.

use vivat_client::data::DataError;
use vivat_client::{ClientError, Refusal};
use vivat_identity::IdentityError;
use vivat_proto::v1::NotAllowed;
use vivat_proto::v1::error_detail::Kind;
use vivat_shared::cause::DISK_LIMIT_HINT;
use vivat_shared::compat::{NO_WORKER_FOR_DATA, is_disk_limit};
use vivat_shared::ids::{DatasetId, JobId};
use vivat_shared::joining::JoinRefusal;
use vivat_shared::shown::{shown, with_sources};

use super::{Failure, exit};

const KEY_CONFLICT_HINT: &str =
    "choose another --key for a new job, or submit exactly what was submitted";

/// What to do if a dataset exists. It may belong to somebody else.
const NAME_TAKEN: &str = "choose another name. If the dataset is yours, `vivat data rm NAME` \
                          removes it, and --overwrite replaces it";

/// What the owner of a worker types to become a client.
const JOIN_AS_CLIENT: &str = "`vivat cluster join TOKEN`, with an admin's token for a client; in a \
                              party, `vivat cluster join HOST:PORT --party-password-file FILE --id \
                              NAME`";

/// What to do if no worker takes a block.
const NO_ROOM: &str = "`vivat node list -o wide` shows the workers and how full their disks are. \
    An eighth of --disk, at most 16 MiB, is headroom for small jobs, which datasets cannot use. \
    Add workers, raise their --disk, or remove datasets: `vivat data ls`, `vivat data rm NAME`. \
    Nothing of an unfinished one is kept";

/// What to do if there is no worker to offer a block to.
const NO_WORKER: &str = "start a worker with `vivat worker --dir DIR`, or resume a drained one \
    with `vivat node resume WORKER`. `vivat node list` shows the workers";

/// Returns what to do after the refusal `NoRoom`.
fn no_room_hint(message: &str) -> &'static str {
    if message.contains(NO_WORKER_FOR_DATA) {
        NO_WORKER
    } else {
        NO_ROOM
    }
}

impl From<IdentityError> for Failure {
    fn from(error: IdentityError) -> Self {
        let message = with_sources(&error);
        match error {
        IdentityError::Exposed { path } => Failure::not_allowed(message)
            .hint(format!(
                "whoever reads a key can use it: chmod 600 {}",
                crate::format::quoted(&path.to_string_lossy())
            )),
        IdentityError::Exists { .. } => Failure::conflict(message).hint(
            "a cluster keeps its authority for ever; to create a new cluster, move the file away",
        ),
        missing if missing.is_missing() => Failure::not_found(message),
        IdentityError::File { .. }
        | IdentityError::Malformed { .. }
        | IdentityError::OtherAuthority
        | IdentityError::Crypto { .. } => Failure::failed(message),
    }
    }
}

impl From<DataError> for Failure {
    fn from(error: DataError) -> Self {
        let message = with_sources(&error);
        let temporary = error.is_temporary();
        match error {
            DataError::Leader(error) if matches!(error.detail(), Some(Kind::NoRoom(_))) => {
                let hint = no_room_hint(&message);
                Self::new("no-worker", exit::TEMPORARY, message).hint(hint)
            }
            DataError::Leader(error) => error.into(),
            DataError::Unreadable { .. } if temporary => {
                Self::new("block-unreachable", exit::TEMPORARY, message)
                    .hint("a worker that has it may come back: `vivat node list`; then again")
            }
            DataError::Unreadable { .. } => Self::new("block-lost", exit::FAILED, message).hint(
                "repair or start a worker that had this block (`vivat node list`), or put the \
                     dataset again with --overwrite",
            ),
            DataError::NoTaker { .. } => {
                Self::new("no-worker", exit::TEMPORARY, message).hint(NO_ROOM)
            }
            DataError::Inconsistent { .. } => Self::failed(message),
            DataError::GivenUp => Self::new("cancelled", exit::CANCELLED, message),
        }
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        if let Some(distrust) = error.distrust() {
            let message = format!("{error}: {distrust}");
            return Self::new("no-leader", exit::TEMPORARY, message).hint(
                "check --cluster. If your identity has expired, or it or your token is from before \
                 the cluster's authority was replaced, ask an admin for a new one",
            );
        }
        let detail = error.detail();
        match (&error, detail) {
            (ClientError::NoLeader { .. }, _) => Self::new(
                "no-leader",
                exit::TEMPORARY,
                error.to_string(),
            )
            .hint(
                "check --cluster, and that a majority of the masters runs: `vivat cluster status`",
            ),
            (ClientError::BadAnswer { .. }, _) => Self::failed(error.to_string())
                .hint("client and cluster may be of different versions: `vivat --version`"),
            (ClientError::Refused(_), Some(kind)) => refusal(&kind, error.to_string()),
            (ClientError::Refused(_), None) => refusal_without_detail(&error),
        }
    }
}

pub(super) fn refusal(kind: &Kind, message: String) -> Failure {
    match kind {
        Kind::KeyConflict(conflict) => Failure::new(
            "key-conflict",
            exit::CONFLICT,
            format!(
                "key `{}` belongs to {}, which has another specification",
                conflict.key,
                JobId(conflict.job)
            ),
        )
        .hint(KEY_CONFLICT_HINT),
        Kind::UnknownJob(unknown) => Failure::new(
            "job-not-found",
            exit::NOT_FOUND,
            format!("{} does not exist", JobId(unknown.job)),
        )
        .hint("`vivat job list` shows the jobs, `vivat data ls` the results of forgotten ones"),
        Kind::UnknownWorker(_) => Failure::new("worker-not-found", exit::NOT_FOUND, message)
            .hint("`vivat node list` shows the workers"),
        Kind::NotRetryable(not) => Failure::new(
            "not-retryable",
            exit::CONFLICT,
            format!("{} cannot be retried: {}", JobId(not.job), not.problem),
        )
        .hint("only jobs that failed or were cancelled are retried, while their inputs exist"),
        Kind::TooLate(late) => Failure::new(
            "too-late",
            exit::CONFLICT,
            format!(
                "{} is writing its output: too late to cancel",
                JobId(late.job)
            ),
        ),
        Kind::JobEnded(ended) => Failure::new(
            "job-ended",
            exit::CONFLICT,
            format!("{} has ended: too late to cancel", JobId(ended.job)),
        ),
        Kind::InvalidSpec(invalid) => Failure::new(
            "invalid-job",
            exit::USAGE,
            format!("{}: {}", invalid.field, invalid.problem),
        ),
        Kind::NotAllowed(not) => not_allowed(not),
        Kind::NotAdmitted(not) => not_admitted(&not.reason, message),
        Kind::Limit(_) => Failure::new("limit-reached", exit::TEMPORARY, message),
        Kind::OutcomeUnknown(_) | Kind::NotLeader(_) => {
            Failure::new("no-leader", exit::TEMPORARY, message)
        }
        Kind::DatasetExists(_)
        | Kind::UnknownDataset(_)
        | Kind::DatasetInUse(_)
        | Kind::InvalidBlocks(_)
        | Kind::NoRoom(_)
        | Kind::BlockGone(_)
        | Kind::BlockDamaged(_)
        | Kind::OtherWorker(_)
        | Kind::UnknownValue(_)
        | Kind::VersionConflict(_) => data_refusal(kind, message),
        Kind::StaleEpoch(_) | Kind::SegmentGone(_) | Kind::SegmentDamaged(_) => {
            Failure::failed(message)
        }
    }
}

fn not_allowed(refusal: &NotAllowed) -> Failure {
    let message = shown(&refusal.problem).to_string();
    if is_disk_limit(&message) {
        return Failure::new("disk-limit", exit::NOT_ALLOWED, message).hint(DISK_LIMIT_HINT);
    }
    Failure::not_allowed(message).hint(who_may(&refusal.role))
}

/// Says who can help a caller that is refused. `role` is the role that the caller lacks, or empty
/// for other reasons. Only an admin can give roles, so the hint says what the admin types.
fn who_may(role: &str) -> String {
    match role {
        "" => "ask an admin of the cluster, or the owner of what you asked for".to_owned(),
        "worker" | "master" => format!("only a {role} of the cluster may do this"),
        // Every client may read, so the caller is none.
        "read" => format!(
            "the identity of a worker or a master cannot submit or see jobs. Join as a person, and \
             leave out --identity: {JOIN_AS_CLIENT}"
        ),
        // The token must be for the caller's name, because jobs and datasets belong to that name.
        role => format!(
            "ask an admin of the cluster for a token, and join with it: `vivat cluster join \
             TOKEN`. The admin types `vivat cluster token create --role client --access {} --id \
             NAME`, with the name that you have in the cluster",
            shown(role)
        ),
    }
}

/// Returns why somebody may not join, and what to type.
fn not_admitted(reason: &str, message: String) -> Failure {
    let refusal = JoinRefusal::ALL
        .into_iter()
        .find(|refusal| refusal.word() == reason);
    let Some(refusal) = refusal else {
        return Failure::new("not-admitted", exit::NOT_ALLOWED, message);
    };
    let hint = match refusal {
        JoinRefusal::WrongToken
        | JoinRefusal::Expired
        | JoinRefusal::UsedUp
        | JoinRefusal::Revoked => {
            "ask an admin for a new token: `vivat cluster token create --role worker`, or `--role \
             client` for a person"
        }
        JoinRefusal::ForAnother => "ask an admin whom the token is for: `vivat cluster token list`",
        JoinRefusal::NameTaken => {
            "choose another name with --id. If the name is yours, an admin can make a token for \
             it: `vivat cluster token create --role worker --id NAME`, or `--role client` for a \
             person. An admin can also free the name of a worker that lost its directory: `vivat \
             node remove NAME`"
        }
        JoinRefusal::ShutOut => "an admin can let it in again: `vivat cluster identity allow`",
        JoinRefusal::WrongPassword => "check the password file, and the masters' addresses",
        JoinRefusal::NotInvited => {
            "ask an admin to invite it beside the others: `vivat cluster party set --password-file \
             FILE --invite NAME,...`"
        }
        JoinRefusal::TooManyTries => {
            return Failure::new("too-many-tries", exit::TEMPORARY, refusal.to_string());
        }
    };
    Failure::new("not-admitted", exit::NOT_ALLOWED, message).hint(hint)
}

fn refusal_without_detail(error: &ClientError) -> Failure {
    let message = format!("the cluster refused: {error}");
    match error.refusal() {
        Refusal::Invalid => Failure::usage(message),
        Refusal::NotFound => Failure::not_found(message),
        Refusal::Conflict => Failure::conflict(message),
        Refusal::NotAllowed => Failure::not_allowed(message).hint(format!(
            "if you have an identity in this cluster, name it with --context or --identity. Else \
             join, even if your worker has joined already: {JOIN_AS_CLIENT}"
        )),
        Refusal::Temporary => Failure::new("temporary", exit::TEMPORARY, message),
        Refusal::Failed => Failure::failed(message),
    }
}

fn data_refusal(kind: &Kind, message: String) -> Failure {
    match kind {
        Kind::DatasetExists(exists) => Failure::new(
            "dataset-exists",
            exit::CONFLICT,
            format!("dataset `{}` exists", shown(&exists.name)),
        )
        .hint(NAME_TAKEN),
        Kind::UnknownDataset(unknown) => {
            let which = match unknown.name.as_str() {
                "" => DatasetId(unknown.dataset).to_string(),
                name => format!("dataset `{}`", shown(name)),
            };
            Failure::new(
                "dataset-not-found",
                exit::NOT_FOUND,
                format!("{which} does not exist"),
            )
            .hint("`vivat data ls` shows the datasets")
        }
        Kind::DatasetInUse(used) => Failure::new(
            "dataset-in-use",
            exit::CONFLICT,
            format!(
                "dataset `{}` is read by {}",
                shown(&used.name),
                JobId(used.job)
            ),
        )
        .hint(format!(
            "`vivat job wait {0}` waits for its end, `vivat job cancel {0}` ends it",
            JobId(used.job)
        )),
        Kind::UnknownValue(unknown) => Failure::new(
            "value-not-found",
            exit::NOT_FOUND,
            format!("value `{}` does not exist", shown(&unknown.name)),
        )
        .hint("`vivat value ls` shows the values"),
        Kind::VersionConflict(conflict) => {
            let name = shown(&conflict.name);
            let text = match conflict.version {
                0 => format!("there is no value `{name}`"),
                version => format!("value `{name}` has version {version}"),
            };
            Failure::new("version-conflict", exit::CONFLICT, text)
                .hint("read the value again and decide by its new version: `vivat value get NAME`")
        }
        Kind::NoRoom(_) => {
            Failure::new("no-room", exit::TEMPORARY, message.clone()).hint(no_room_hint(&message))
        }
        Kind::OtherWorker(_) => Failure::new("temporary", exit::TEMPORARY, message),
        Kind::InvalidBlocks(_) | Kind::BlockGone(_) | Kind::BlockDamaged(_) => {
            Failure::failed(message)
        }
        Kind::NotLeader(_)
        | Kind::StaleEpoch(_)
        | Kind::KeyConflict(_)
        | Kind::UnknownJob(_)
        | Kind::TooLate(_)
        | Kind::NotRetryable(_)
        | Kind::JobEnded(_)
        | Kind::InvalidSpec(_)
        | Kind::Limit(_)
        | Kind::NotAllowed(_)
        | Kind::NotAdmitted(_)
        | Kind::UnknownWorker(_)
        | Kind::OutcomeUnknown(_)
        | Kind::SegmentGone(_)
        | Kind::SegmentDamaged(_) => Failure::failed(message),
    }
}
