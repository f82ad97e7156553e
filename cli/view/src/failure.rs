//! How a command fails: what failed, what to type next, and the exit code that scripts rely on.

use std::fmt::Write as _;
use std::io;

use serde::Serialize;
use serde_json::json;
use tokio::task::JoinError;
use vivat_client::data::DataError;
use vivat_client::{ClientError, Refusal};
use vivat_identity::IdentityError;
use vivat_proto::v1::error_detail::Kind;
use vivat_shared::cause::{FailureCause, JobFailure};
use vivat_shared::features::LACKS_TABLES;
use vivat_shared::files::CLOSED_TO_JOBS;
use vivat_shared::ids::{DatasetId, JobId, WorkerId};
use vivat_shared::job::{SpecError, is_url};
use vivat_shared::joining::JoinRefusal;
use vivat_shared::shown::{shown, shown_lines, with_sources};
use vivat_shared::view::JobView;

use crate::suggest;
use crate::worker_names::NamedWorker;

const KEY_CONFLICT_HINT: &str =
    "choose another --key for a new job, or submit exactly what was submitted";

/// Exit codes, which docs/jobs.md documents for scripts.
pub mod exit {
    /// The job failed, or something else that has no code of its own.
    pub const FAILED: u8 = 1;
    /// Wrong usage.
    pub const USAGE: u8 = 2;
    /// Input, program, job or worker not found.
    pub const NOT_FOUND: u8 = 3;
    /// Key, output, port or directory is taken, or it is too late.
    pub const CONFLICT: u8 = 4;
    /// A retry may help.
    pub const TEMPORARY: u8 = 5;
    /// Not allowed.
    pub const NOT_ALLOWED: u8 = 6;
    /// The job was cancelled.
    pub const CANCELLED: u8 = 7;
    /// The job is done, but has left out inputs that failed.
    pub const INPUTS_FAILED: u8 = 8;
    /// A master's or worker's own core failed; its supervisor starts it again.
    pub const FATAL: u8 = 70;
    /// `--timeout` passed.
    pub const TIMEOUT: u8 = 124;
    /// Ended by Ctrl-C.
    pub const INTERRUPTED: u8 = 130;
}

/// What to do if a dataset exists. It may belong to somebody else.
const NAME_TAKEN: &str = "choose another name. If the dataset is yours, `vivat data rm NAME` \
                          removes it, and --overwrite lets a job replace it";

/// What to do if no worker takes a block.
const NO_ROOM: &str = "`vivat node list -o wide` shows the workers and how full their disks are. \
    Add workers, raise their --disk, or remove datasets; nothing of an unfinished one is kept";

/// Why a command ends with a non-zero exit code.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Failure {
    /// For scripts: lower case, words joined by `-`.
    pub code: &'static str,
    /// What failed, and for what.
    pub message: String,
    /// What to do about it; may be empty.
    pub hint: String,
    /// The process' exit code.
    pub exit: u8,
    /// The worker on which a job failed. Its name is added to the message before printing.
    #[serde(skip)]
    pub worker: Option<WorkerId>,
    /// The workers that the message mentions, with their names. Only scripts get this list.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub workers: Vec<NamedWorker>,
}

impl Failure {
    /// A signal ended the command.
    pub fn interrupted(message: impl Into<String>) -> Self {
        Self::new("interrupted", exit::INTERRUPTED, message)
    }

    /// The user lacks a right.
    pub fn not_allowed(message: impl Into<String>) -> Self {
        Self::new("not-allowed", exit::NOT_ALLOWED, message)
    }

    /// A failure without a hint.
    pub fn new(code: &'static str, exit: u8, message: impl Into<String>) -> Self {
        Self {
            code,
            message: message.into(),
            hint: String::new(),
            exit,
            worker: None,
            workers: Vec::new(),
        }
    }

    /// The command line is wrong.
    pub fn usage(message: impl Into<String>) -> Self {
        Self::new("usage", exit::USAGE, message)
    }

    /// Something that was named does not exist.
    pub fn not_found(message: impl Into<String>) -> Self {
        Self::new("not-found", exit::NOT_FOUND, message)
    }

    /// Something that exists is in the way.
    pub fn conflict(message: impl Into<String>) -> Self {
        Self::new("conflict", exit::CONFLICT, message)
    }

    /// Anything that has no code of its own.
    pub fn failed(message: impl Into<String>) -> Self {
        Self::new("failed", exit::FAILED, message)
    }

    /// Adds what to do about it.
    #[must_use]
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = hint.into();
        self
    }

    /// An operation on a file or directory of this machine that failed.
    pub fn file(what: &str, path: &std::path::Path, error: &io::Error) -> Self {
        let (code, exit) = match error.kind() {
            io::ErrorKind::NotFound => ("not-found", exit::NOT_FOUND),
            io::ErrorKind::AlreadyExists | io::ErrorKind::AddrInUse => ("conflict", exit::CONFLICT),
            io::ErrorKind::PermissionDenied => ("not-allowed", exit::NOT_ALLOWED),
            _ => ("failed", exit::FAILED),
        };
        Self::new(
            code,
            exit,
            format!("cannot {what} {}: {error}", shown(&path.to_string_lossy())),
        )
    }

    /// Standard output cannot be written. A closed pipe is not a failure: its reader has read
    /// enough.
    pub fn output(error: &io::Error) -> Self {
        if error.kind() == io::ErrorKind::BrokenPipe {
            return Self::new("broken-pipe", 0, "");
        }
        Self::failed(format!("cannot write the output: {error}"))
    }

    /// A job that failed.
    pub fn job(job: &JobView) -> Self {
        let Some(failure) = &job.failure else {
            return Self::new(
                "job-failed",
                exit::FAILED,
                format!("{} failed: {}", job.job_id, job.reason),
            );
        };
        // Task and worker say nothing about a mistake in a query.
        if let Some(mistake) = crate::query::mistake(&failure.cause) {
            return Self::query(mistake);
        }
        let cause = job.cause_of(failure);
        let (code, exit) = cause_code(&cause);
        let detailed = JobFailure {
            cause: cause.clone(),
            ..failure.clone()
        };
        let mut message = describe(job, &detailed);
        let tail = failure.output_tail.trim_end();
        if !tail.is_empty() {
            let _infallible = write!(message, "\nthe end of the attempt's output:\n{tail}");
        }
        Self {
            worker: failure.worker,
            ..Self::new(code, exit, message).hint(hint_of(&cause))
        }
    }

    /// A mistake in a query.
    pub fn query(message: impl Into<String>) -> Self {
        Self::new("invalid-parameter", exit::USAGE, message)
    }

    /// A job that was cancelled.
    pub fn cancelled(job: JobId) -> Self {
        Self::new("cancelled", exit::CANCELLED, format!("{job} was cancelled"))
    }

    /// `--timeout` passed.
    pub fn timeout(message: impl Into<String>) -> Self {
        Self::new("timeout", exit::TIMEOUT, message)
    }

    /// Returns the text for people. It is empty for a closed pipe.
    pub fn render_text(&self, painted: bool) -> String {
        if self.message.is_empty() {
            return String::new();
        }
        let (red, dim, end) = if painted {
            ("\x1b[1;31m", "\x1b[36m", "\x1b[0m")
        } else {
            ("", "", "")
        };
        let mut text = format!(
            "{red}error:{end} {}\n",
            shown_lines(self.message.trim_end())
        );
        if !self.hint.is_empty() {
            let _infallible = writeln!(text, "  {dim}hint:{end} {}", shown_lines(&self.hint));
        }
        text
    }

    /// Returns the JSON object for scripts, on one line.
    pub fn render_json(&self) -> String {
        if self.message.is_empty() {
            return String::new();
        }
        format!("{}\n", json!({"error": self}))
    }
}

/// Returns the code and the exit code of a failed job, by its typed cause.
pub fn cause_code(cause: &FailureCause) -> (&'static str, u8) {
    match cause {
        FailureCause::InputNotFound { .. } => ("input-not-found", exit::NOT_FOUND),
        FailureCause::InputIsDirectory { .. } => ("input-is-directory", exit::USAGE),
        FailureCause::InputUnreadable { .. } => ("input-unreadable", exit::NOT_ALLOWED),
        FailureCause::InputUnreachable { .. } => ("input-unreachable", exit::FAILED),
        FailureCause::InputChanged { .. } => ("input-changed", exit::FAILED),
        FailureCause::InvalidInput { .. } => ("invalid-input", exit::FAILED),
        FailureCause::PlanTooLarge { .. } => ("plan-too-large", exit::FAILED),
        FailureCause::ProgramNotFound { .. } => ("program-not-found", exit::NOT_FOUND),
        FailureCause::CommandNotFound { .. } => ("command-not-found", exit::NOT_FOUND),
        FailureCause::Refused { .. } => ("refused", exit::NOT_ALLOWED),
        FailureCause::InvalidParameter { .. } => ("invalid-parameter", exit::USAGE),
        FailureCause::OutputConflict(_) if cause.is_all_inputs_failed() => {
            ("all-inputs-failed", exit::INPUTS_FAILED)
        }
        FailureCause::OutputExists { .. } | FailureCause::OutputConflict(_) => {
            ("output-exists", exit::CONFLICT)
        }
        FailureCause::OutputUnwritable { .. } => ("output-unwritable", exit::FAILED),
        FailureCause::Program { .. } => ("program-failed", exit::FAILED),
        FailureCause::Panicked { .. } => ("program-panicked", exit::FAILED),
        FailureCause::WorkerCrashed => ("worker-crashed", exit::FAILED),
        FailureCause::DiskFull { .. } => ("disk-full", exit::FAILED),
        FailureCause::Storage { .. } => ("storage", exit::FAILED),
        FailureCause::LostTooOften { .. } => ("lost-too-often", exit::FAILED),
        FailureCause::JobTimeout { .. } => ("job-timeout", exit::FAILED),
        FailureCause::TooManySkipped { .. } => ("too-many-skipped", exit::FAILED),
        FailureCause::Internal { .. } => ("internal", exit::FAILED),
    }
}

/// Returns one line that says how a job has failed.
pub fn describe(job: &JobView, failure: &JobFailure) -> String {
    let program = job.programs.get(usize::from(job.step));
    failure.describe_for(job.job_id, program.map(String::as_str))
}

/// Returns what to do about a cause. If a file does not exist, suggests one with a similar name.
pub fn hint_of(cause: &FailureCause) -> String {
    if let FailureCause::InputNotFound { path } = cause
        && let Some(close) = suggest::closest_file(path)
    {
        return format!("did you mean `{}`?", shown(&close));
    }
    if matches!(cause, FailureCause::Refused { detail } if detail == LACKS_TABLES) {
        return "start a worker of the whole `vivat`, and retry the job".to_owned();
    }
    if matches!(
        cause,
        FailureCause::InputUnreadable { path, .. } | FailureCause::OutputUnwritable { path, .. }
            if is_url(path)
    ) {
        return "check the URL, and the credentials for it".to_owned();
    }
    if matches!(
        cause,
        FailureCause::InputUnreadable { detail, .. } | FailureCause::OutputUnwritable { detail, .. }
            if detail.starts_with(CLOSED_TO_JOBS)
    ) {
        return "choose another path".to_owned();
    }
    cause.hint().to_owned()
}

/// A cause that was found by this command, before any job was submitted.
impl From<&FailureCause> for Failure {
    fn from(cause: &FailureCause) -> Self {
        let (code, exit) = cause_code(cause);
        Self::new(code, exit, cause.to_string()).hint(hint_of(cause))
    }
}

impl From<FailureCause> for Failure {
    fn from(cause: FailureCause) -> Self {
        Self::from(&cause)
    }
}

impl From<SpecError> for Failure {
    fn from(error: SpecError) -> Self {
        Self::usage(format!("{}: {}", error.field, error.problem))
    }
}

impl From<JoinError> for Failure {
    fn from(error: JoinError) -> Self {
        Self::failed(error.to_string())
    }
}

impl From<IdentityError> for Failure {
    fn from(error: IdentityError) -> Self {
        let message = with_sources(&error);
        match error {
        IdentityError::Exposed { path } => Failure::not_allowed(message)
            .hint(format!(
                "whoever reads a key can use it: chmod 600 {}",
                path.display()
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
                Self::new("no-worker", exit::TEMPORARY, message).hint(NO_ROOM)
            }
            DataError::Leader(error) => error.into(),
            DataError::Unreadable { .. } if temporary => {
                Self::new("block-unreachable", exit::TEMPORARY, message)
                    .hint("a worker that has it may come back: `vivat node list`; then again")
            }
            DataError::Unreadable { .. } => Self::new("block-lost", exit::FAILED, message)
                .hint("no worker has this block any more: put the dataset again"),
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

fn refusal(kind: &Kind, message: String) -> Failure {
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
        Kind::NotAllowed(not) => {
            Failure::not_allowed(shown(&not.problem).to_string()).hint(who_may(&not.role))
        }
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

/// Says who can help a caller that is refused. `role` is the role that the caller lacks, or empty
/// for other reasons. Only an admin can give roles, so the hint says what the admin types.
fn who_may(role: &str) -> String {
    match role {
        "" => "ask an admin of the cluster, or the owner of what you asked for".to_owned(),
        "worker" | "master" => format!("only a {role} of the cluster may do this"),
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
    let refusal = JoinRefusal::ALL.into_iter().find(|it| it.word() == reason);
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
        Refusal::NotAllowed => Failure::not_allowed(message).hint(
            "if you have an identity in this cluster, name it with --context or --identity. \
                 Else ask an admin for a token, and join with it: `vivat cluster join TOKEN`",
        ),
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
        Kind::NoRoom(_) => Failure::new("no-room", exit::TEMPORARY, message).hint(NO_ROOM),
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

#[cfg(test)]
#[path = "failure_tests.rs"]
mod tests;
