//! How a command fails: what failed, what to type next, and the exit code that scripts rely on.

mod refusals;

use std::fmt::Write as _;
use std::io;

use serde::Serialize;
use serde_json::json;
use tokio::task::JoinError;
use vivat_exec::COMMAND;
use vivat_shared::cause::{FailureCause, JobFailure};
use vivat_shared::commands::EACH_PROGRAM;
use vivat_shared::compat::is_disk_limit;
use vivat_shared::details::{Details, MemoryShortage, StoreGivenUp, StoreOutage, WrongSetup};
use vivat_shared::features::LACKS_TABLES;
use vivat_shared::files::CLOSED_TO_JOBS;
use vivat_shared::health::describe_ms;
use vivat_shared::ids::{JobId, WorkerId};
use vivat_shared::job::{SpecError, is_url};
use vivat_shared::masking::masked;
use vivat_shared::query;
use vivat_shared::shown::{shown, shown_lines};
use vivat_shared::view::JobView;

use crate::suggest;
use crate::worker_names::NamedWorker;

/// Ends the message about a compressed file that lacks its end.
const CUT_OFF: &str = "data end too early";

/// Exit codes. Their comments are the table in docs/jobs.md.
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
    /// Not allowed, or beyond your limit on stored bytes.
    pub const NOT_ALLOWED: u8 = 6;
    /// The job was cancelled, a question was not confirmed, or Ctrl-C ended an upload or a fetch.
    pub const CANCELLED: u8 = 7;
    /// The job is done, but `--keep-going` has left out inputs, or replaced objects remain.
    pub const INPUTS_FAILED: u8 = 8;
    /// A master or worker has failed in itself. Start it again.
    pub const FATAL: u8 = 70;
    /// `--timeout` has passed. On a cluster, the job keeps running.
    pub const TIMEOUT: u8 = 124;
    /// Ctrl-C has ended the command at any other time.
    pub const INTERRUPTED: u8 = 130;
}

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
                format!("{} ({})", job.reason, job.job_id),
            );
        };
        // Task and worker say nothing about a mistake in a query.
        if let Some(mistake) = crate::query::mistake(&failure.cause) {
            // But a task has lacked memory on one worker, which was the largest.
            let worker = job.details.get::<MemoryShortage>().and(failure.worker);
            let place = worker.map(|worker| format!(" ({} on {worker})", job.job_id));
            let message = format!("{mistake}{}", place.unwrap_or_default());
            return Self {
                worker,
                ..Self::query(message)
            };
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
        let hint = hint_of_outage(&job.details, &cause).unwrap_or_else(|| hint_of(&cause));
        Self {
            worker: failure.worker,
            ..Self::new(code, exit, message).hint(hint)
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

    /// Returns the text for people, with its URLs masked. It is empty for a closed pipe.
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
            shown_lines(masked(&self.message).trim_end())
        );
        if !self.hint.is_empty() {
            let hint = shown_lines(&masked(&self.hint));
            let _infallible = writeln!(text, "  {dim}hint:{end} {hint}");
        }
        text
    }

    /// Returns the JSON object for scripts, on one line.
    pub fn render_json(&self) -> String {
        if self.message.is_empty() {
            return String::new();
        }
        let error = Self {
            message: masked(&self.message).into_owned(),
            hint: masked(&self.hint).into_owned(),
            ..self.clone()
        };
        format!("{}\n", json!({"error": error}))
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
        FailureCause::Refused { .. } if crate::installation::error(cause).is_some() => {
            ("installation-failed", exit::FAILED)
        }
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
        FailureCause::DiskFull { what } if is_disk_limit(what) => ("disk-limit", exit::NOT_ALLOWED),
        FailureCause::DiskFull { .. } => ("disk-full", exit::FAILED),
        FailureCause::Storage { .. } => ("storage", exit::FAILED),
        FailureCause::LostTooOften { .. } => ("lost-too-often", exit::FAILED),
        FailureCause::JobTimeout { .. } => ("job-timeout", exit::FAILED),
        FailureCause::TooManySkipped { .. } => ("too-many-skipped", exit::FAILED),
        FailureCause::Internal { .. } => ("internal", exit::FAILED),
    }
}

/// Says why a job has failed, and then where.
pub fn describe(job: &JobView, failure: &JobFailure) -> String {
    if let Some(error) = crate::installation::error(&failure.cause) {
        let place = failure.worker.map(|worker| format!(" on {worker}"));
        return format!(
            "{} ({}{})",
            shown(error),
            job.job_id,
            place.unwrap_or_default()
        );
    }
    let program = job.programs.get(usize::from(job.step));
    failure.describe_for(job.job_id, program.map(String::as_str))
}

/// Returns what to do about a cause, or an empty text if its message says all. If a file does not
/// exist, suggests one with a similar name.
pub fn hint_of(cause: &FailureCause) -> String {
    if crate::installation::error(cause).is_some() {
        return crate::installation::HINT.to_owned();
    }
    if let FailureCause::InputNotFound { path } = cause
        && let Some(close) = suggest::closest_file(path)
    {
        return format!("did you mean `{}`?", shown(&close));
    }
    if let FailureCause::InvalidInput { detail, .. } = cause
        && detail.ends_with(CUT_OFF)
    {
        return "the file is cut off: wait until it is written, or copy it again".to_owned();
    }
    if let FailureCause::InvalidParameter {
        program, parameter, ..
    } = cause
    {
        // Users do not type these as parameters, so the list would not help.
        if program == query::PROGRAM || program == EACH_PROGRAM && parameter == COMMAND {
            return String::new();
        }
        return format!(
            "`vivat program show {}` lists the parameters",
            shown(program)
        );
    }
    if matches!(cause, FailureCause::Refused { detail } if detail == LACKS_TABLES) {
        return "start a worker of the whole `vivat`, and retry the job".to_owned();
    }
    if let FailureCause::InputUnreachable { detail, .. }
    | FailureCause::InputUnreadable { detail, .. }
    | FailureCause::OutputUnwritable { detail, .. } = cause
        && WrongSetup::is_told_by(detail)
    {
        return "see docs/store-settings.md; on a cluster, the workers' settings count".to_owned();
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

/// Returns what to do if a job with these details has failed because a store was away.
pub(crate) fn hint_of_outage(details: &Details, cause: &FailureCause) -> Option<String> {
    if let Some(StoreGivenUp { store, waited_ms }) = details.get() {
        let waited = match waited_ms {
            0 => "did not wait".to_owned(),
            _ => format!("waited {}", describe_ms(waited_ms)),
        };
        return Some(format!(
            "{} was away, and the job {waited}: when that is back, run it again or continue it \
             with `vivat job retry`; --outage-wait sets how long it waits",
            shown(&store)
        ));
    }

    let outage: StoreOutage = details.get()?;
    let store = shown(&outage.store);
    if matches!(cause, FailureCause::JobTimeout { .. }) {
        None
    } else if outage.is_certain {
        Some(format!(
            "{store} was away: run the job again when that is back. --outage-wait needs newer \
             masters: `vivat cluster status` shows their versions"
        ))
    } else {
        // The address may be wrong. The usual hint of an input says so, but that of an output
        // would blame the credentials.
        matches!(cause, FailureCause::OutputUnwritable { .. })
            .then(|| format!("check the address of {store}, and that the workers can reach it"))
    }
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

#[cfg(test)]
#[path = "failure_tests.rs"]
mod tests;
