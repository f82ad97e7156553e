//! Why an attempt or a job failed.
//!
//! The variant decides what happens next: [`FailureCause::is_final`] says whether another attempt
//! could help, and [`FailureCause::hint`] says what the user can do. The command line derives its
//! exit code from the variant. No code looks at a cause's text.

use derive_more::Display;
use serde::{Deserialize, Serialize};

use crate::compat;
use crate::details::{Detail, Rule, Scope};
use crate::ids::{AttemptId, JobId, TaskKind, WorkerId};
use crate::shown::shown;

/// The hint for a dataset that exceeds its owner's limit on stored bytes.
pub const DISK_LIMIT_HINT: &str = "nothing of it is kept; `vivat cluster limit` shows your use, \
                                   and `vivat data ls` your datasets";

/// Why an attempt failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum FailureCause {
    /// Nothing is at the path, or the glob matches nothing.
    #[error("input not found: {}", shown(.path))]
    InputNotFound {
        /// As the user wrote it.
        path: String,
    },
    /// The path is a directory where a file is expected.
    #[error("input is a directory: {}", shown(.path))]
    InputIsDirectory {
        /// As the user wrote it.
        path: String,
    },
    /// The file exists, but the worker may not read it.
    #[error("cannot read input {}: {detail}", shown(.path))]
    InputUnreadable {
        /// As the user wrote it.
        path: String,
        /// The operating system's message.
        detail: String,
    },
    /// The file isn't the one that was planned.
    #[error("input changed since it was planned: {}: {detail}", shown(.path))]
    InputChanged {
        /// As the user wrote it.
        path: String,
        /// What differs: size or time.
        detail: String,
    },
    /// The bytes aren't in the declared format, or a record exceeds a limit.
    #[error("invalid input in {}: {detail}", shown(.path))]
    InvalidInput {
        /// As the user wrote it.
        path: String,
        /// The place, and what is wrong there.
        detail: String,
    },
    /// The plan exceeds the limit for splits, files or bytes of names.
    #[error("the plan is too large: {detail}")]
    PlanTooLarge {
        /// What exceeds which limit.
        detail: String,
    },
    /// The worker's catalogue has no such program.
    #[error("unknown program: {program}")]
    ProgramNotFound {
        /// The name asked for.
        program: String,
    },
    /// The program rejected a parameter.
    #[error("parameter `{parameter}` of {program}: {detail}")]
    InvalidParameter {
        /// The program.
        program: String,
        /// The parameter.
        parameter: String,
        /// What it accepts.
        detail: String,
    },
    /// There is something at the output's path already. On the wire and in the log, this also
    /// stands for any [`Self::OutputConflict`], which travels beside it as a detail.
    #[error("output exists: {}", shown(.path))]
    OutputExists {
        /// As the user wrote it.
        path: String,
    },
    /// The output cannot be written.
    #[error("cannot write output {}: {detail}", shown(.path))]
    OutputUnwritable {
        /// As the user wrote it.
        path: String,
        /// The operating system's message.
        detail: String,
    },
    /// The program returned an error.
    #[error("the program failed: {detail}")]
    Program {
        /// Its message.
        detail: String,
    },
    /// The program panicked.
    #[error("the program panicked: {message}")]
    Panicked {
        /// The panic's message and place.
        message: String,
    },
    /// The worker's process died repeatedly while it ran the task.
    #[error("the worker process died while it ran this task")]
    WorkerCrashed,
    /// The worker's disk is full, or a result exceeds its owner's limit on stored bytes.
    #[error("no space left for {}", shown(.what))]
    DiskFull {
        /// What the space was for: a spill, a segment or an output.
        what: String,
    },
    /// The worker's disk failed.
    #[error("storage error on the worker: {detail}")]
    Storage {
        /// The operation, and the operating system's message.
        detail: String,
    },
    /// The task was lost with its workers more often than allowed.
    #[error("lost with its worker {losses} times")]
    LostTooOften {
        /// How often.
        losses: u32,
    },
    /// `--job-timeout` passed.
    #[error("the job's time of {limit_ms} ms passed")]
    JobTimeout {
        /// The limit in milliseconds.
        limit_ms: u64,
    },
    /// A bug in Vivat, with what is needed to report it.
    #[error("internal error: {detail}")]
    Internal {
        /// What happened.
        detail: String,
    },
    /// More bad records were skipped than the job allows.
    #[error("{skipped} bad records were skipped, but the limit is {skipped_max}")]
    TooManySkipped {
        /// How many were skipped.
        skipped: u64,
        /// How many are allowed.
        skipped_max: u64,
    },
    /// The machine that has the input didn't deliver it, which may be temporary.
    #[error("input out of reach: {}: {detail}", shown(.path))]
    InputUnreachable {
        /// As the user wrote it.
        path: String,
        /// Which machine didn't answer, and how often it was asked.
        detail: String,
    },
    /// A command that the program should run doesn't exist.
    #[error("command not found: {}: {detail}", shown(.command))]
    CommandNotFound {
        /// As the user wrote it.
        command: String,
        /// Where it was searched.
        detail: String,
    },
    /// The worker's settings forbid what the job asks for. Other workers may allow it.
    #[error("{}", compat::refusal_text(.detail))]
    Refused {
        /// What is forbidden.
        detail: String,
    },
    /// What is at the output's path stays.
    #[error("{}: {}", .0.heading(), shown(&compat::conflict_text(.0)))]
    OutputConflict(OutputConflict),
}

/// Why a job does not replace what is at its output.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
pub enum ConflictKind {
    /// `--overwrite` does not replace it either.
    Obstacle = 0,
    /// It is a result, and the job lacks `--overwrite`.
    Exists = 1,
    /// Another writer has changed the table first.
    TableChanged = 2,
    /// The new result would be empty.
    AllInputsFailed = 3,
    /// The job could damage a Delta table. The reason says what to do.
    Protected = 4,
}

/// An output that a job does not replace.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, prost::Message)]
pub struct OutputConflict {
    /// As the user wrote it.
    #[prost(string, tag = "1")]
    pub output: String,
    /// Why not.
    #[prost(enumeration = "ConflictKind", tag = "2")]
    kind: i32,
    /// What is in the way, or how the table has changed. It may be empty.
    #[prost(string, tag = "3")]
    pub reason: String,
}

impl Detail for OutputConflict {
    const KIND: &'static str = "conflicts-of-outputs";
    const RULE: Rule = Rule::ONE.with_scope(Scope::Failure);
}

impl OutputConflict {
    pub(crate) fn new(output: &str, kind: ConflictKind, reason: &str) -> Self {
        Self {
            output: output.to_owned(),
            kind: kind.into(),
            reason: reason.to_owned(),
        }
    }

    fn heading(&self) -> &'static str {
        match self.kind() {
            ConflictKind::Exists | ConflictKind::Obstacle | ConflictKind::AllInputsFailed => {
                "output exists"
            }
            ConflictKind::TableChanged | ConflictKind::Protected => "cannot change the table",
        }
    }

    fn hint(&self) -> &'static str {
        match self.kind() {
            ConflictKind::Exists => "choose another --output, or add --overwrite",
            ConflictKind::Obstacle => "move away what is in the way, or write to another place",
            ConflictKind::TableChanged => {
                "run the command again: it then starts from the table as it is now"
            }
            ConflictKind::Protected => "the table is as it was; see docs/delta.md",
            ConflictKind::AllInputsFailed => "check the command, and run it again",
        }
    }
}

impl FailureCause {
    /// Returns the cause for an output that only `--overwrite` replaces.
    #[must_use]
    pub fn output_exists(output: &str) -> Self {
        Self::OutputConflict(OutputConflict::new(output, ConflictKind::Exists, ""))
    }

    /// Returns the cause for an output that `--overwrite` does not replace either.
    #[must_use]
    pub fn output_conflict(output: &str, reason: &str) -> Self {
        Self::OutputConflict(OutputConflict::new(output, ConflictKind::Obstacle, reason))
    }

    /// Returns the cause for a Delta table that the job could damage.
    #[must_use]
    pub fn table_protected(output: &str, reason: &str) -> Self {
        Self::OutputConflict(OutputConflict::new(output, ConflictKind::Protected, reason))
    }

    /// Returns the cause for a table that another writer has changed first. `change` says how.
    #[must_use]
    pub fn table_changed(output: &str, change: &str) -> Self {
        Self::OutputConflict(OutputConflict::new(
            output,
            ConflictKind::TableChanged,
            change,
        ))
    }

    /// Returns the cause for a result that is kept, because the new one would be empty.
    #[must_use]
    pub fn all_inputs_failed(output: &str) -> Self {
        Self::OutputConflict(OutputConflict::new(
            output,
            ConflictKind::AllInputsFailed,
            "",
        ))
    }

    /// Returns the cause for a job of `each` whose work has left no result. `left_file` is what a
    /// command has written instead. Without one, the job would delete earlier results.
    #[must_use]
    pub fn no_result(left_file: Option<&str>) -> Self {
        let detail = match left_file {
            Some(path) => format!(
                "it gave no result, and what it did to `{}` is lost, because it works on a copy in \
                 a temporary folder; let it print its result, or write it into {{out}}",
                shown(path)
            ),
            None => "it gave no result for any input, so the earlier results stay; let it write \
                     into {out}, or delete the output if an empty one is right"
                .to_owned(),
        };
        Self::InvalidParameter {
            program: crate::commands::EACH_PROGRAM.to_owned(),
            parameter: "command".to_owned(),
            detail,
        }
    }

    /// Returns true for the cause of [`Self::all_inputs_failed`].
    #[must_use]
    pub fn is_all_inputs_failed(&self) -> bool {
        if let Self::OutputExists { path } = self {
            return compat::conflict_from_text(path).kind() == ConflictKind::AllInputsFailed;
        }
        let Self::OutputConflict(conflict) = self else {
            return false;
        };
        conflict.kind() == ConflictKind::AllInputsFailed
    }

    /// Returns the path or command that the failure is about, if another machine may see it
    /// differently: it may have another mount, another key or other programs.
    ///
    /// An output that exists is no such failure, because a worker that sees nothing there proves
    /// nothing.
    #[must_use]
    pub fn machine_subject(&self) -> Option<&str> {
        match self {
            Self::InputNotFound { path }
            | Self::InputIsDirectory { path }
            | Self::InputUnreadable { path, .. }
            | Self::InputChanged { path, .. }
            | Self::OutputUnwritable { path, .. } => Some(path),
            Self::CommandNotFound { command, .. } => Some(command),
            Self::InvalidInput { .. }
            | Self::PlanTooLarge { .. }
            | Self::ProgramNotFound { .. }
            | Self::InvalidParameter { .. }
            | Self::OutputExists { .. }
            | Self::OutputConflict(_)
            | Self::LostTooOften { .. }
            | Self::JobTimeout { .. }
            | Self::TooManySkipped { .. }
            | Self::Program { .. }
            | Self::Panicked { .. }
            | Self::WorkerCrashed
            | Self::DiskFull { .. }
            | Self::Storage { .. }
            | Self::Internal { .. }
            | Self::Refused { .. }
            | Self::InputUnreachable { .. } => None,
        }
    }

    /// Returns true if further attempts would fail the same way. Masters still ask a second worker
    /// if the cause has a [`Self::machine_subject`].
    #[must_use]
    pub fn is_final(&self) -> bool {
        match self {
            Self::InputNotFound { .. }
            | Self::InputIsDirectory { .. }
            | Self::InputUnreadable { .. }
            | Self::InputChanged { .. }
            | Self::InvalidInput { .. }
            | Self::PlanTooLarge { .. }
            | Self::ProgramNotFound { .. }
            | Self::InvalidParameter { .. }
            | Self::OutputExists { .. }
            | Self::OutputConflict(_)
            | Self::LostTooOften { .. }
            | Self::JobTimeout { .. }
            | Self::CommandNotFound { .. }
            | Self::TooManySkipped { .. } => true,
            Self::OutputUnwritable { .. }
            | Self::Program { .. }
            | Self::Panicked { .. }
            | Self::WorkerCrashed
            | Self::DiskFull { .. }
            | Self::Storage { .. }
            | Self::Internal { .. }
            | Self::Refused { .. }
            | Self::InputUnreachable { .. } => false,
        }
    }

    /// Returns what the user can do about it, or an empty text if the message says all.
    #[must_use]
    pub fn hint(&self) -> &'static str {
        match self {
            Self::InputNotFound { path } if path.starts_with("vivat://") => {
                "check the path; `vivat data ls` shows all datasets"
            }
            Self::InputNotFound { .. } => "check the path",
            Self::InputIsDirectory { .. } => "name the files in it, for example with a glob: DIR/*",
            Self::InputUnreadable { .. } => "give the workers' user permission to read the file",
            Self::InputChanged { .. } => "submit again once nothing writes to the input",
            // Inputs are invalid in too many ways for one advice. The detail has its own.
            Self::InvalidInput { .. } => "",
            Self::PlanTooLarge { .. } => "use larger splits (--split-size) or fewer files",
            Self::ProgramNotFound { .. } => "`vivat program list` shows all programs",
            Self::InvalidParameter { .. } => "`vivat program show NAME` lists the parameters",
            Self::OutputExists { path } => compat::conflict_from_text(path).hint(),
            Self::OutputConflict(conflict) => conflict.hint(),
            Self::OutputUnwritable { .. } => "check the path, its permissions and free space",
            Self::Program { .. } | Self::Panicked { .. } => {
                "run the failing input alone with the program's parameters to see more"
            }
            Self::WorkerCrashed => {
                "the task crashes its worker: check for lack of memory or a fatal signal"
            }
            Self::DiskFull { what } if compat::is_disk_limit(what) => DISK_LIMIT_HINT,
            Self::DiskFull { .. } => {
                "free space on the disk that is named, or give the worker a larger one"
            }
            Self::Storage { .. } => "check the worker's disk and its log",
            Self::LostTooOften { .. } => "workers keep disappearing: see `vivat node list`",
            Self::JobTimeout { .. } => "raise --job-timeout or make the job smaller",
            Self::Internal { .. } => {
                "please report this with the logs of the worker and the leader"
            }
            Self::TooManySkipped { .. } => {
                "fix the records that `vivat job show` lists, or raise --skip-bad-records"
            }
            Self::CommandNotFound { .. } => {
                "install it on every worker, or send it with the job as an executable side file"
            }
            Self::Refused { detail } if compat::is_alert(detail) => {
                "this job only notifies: `vivat schedule ls` says what to do"
            }
            Self::Refused { detail } if compat::is_refused_run(detail) => {
                "mend the cause, then repeat the run: `vivat schedule run NAME --due TIME`"
            }
            Self::Refused { .. } => {
                "one worker that permits it is enough: `vivat node show WORKER` shows what each \
                 restricts, and its operator can change that"
            }
            Self::InputUnreachable { .. } => {
                "check that the machine that has the input runs and answers, then retry the job"
            }
        }
    }
}

/// The slice of input that an attempt was reading.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Display)]
#[display("{} bytes {}..{}", shown(&self.path), self.offset, self.offset + self.bytes)]
pub struct InputRange {
    /// As the user wrote it.
    pub path: String,
    /// First byte.
    pub offset: u64,
    /// Length in bytes.
    pub bytes: u64,
}

/// Why a job failed, for people and for scripts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobFailure {
    /// The cause of the last failed attempt.
    pub cause: FailureCause,
    /// That attempt. `None` if the job as a whole failed, for example by its timeout.
    pub attempt: Option<AttemptId>,
    /// Where it ran.
    pub worker: Option<WorkerId>,
    /// The input that it was reading.
    pub input: Option<InputRange>,
    /// Number of failed attempts of the task.
    pub failures: u32,
    /// The tail of the attempt's output, at most
    /// [`crate::limits::OUTPUT_TAIL_BYTES_MAX`].
    pub output_tail: String,
}

impl JobFailure {
    /// Like [`Self::describe`], for a job that has failed in a step of this program. The tasks of
    /// `each` count as reduces and its failed commands as invalid inputs, but users know neither.
    /// The tasks of stages and surveys count as reduces, too.
    #[must_use]
    pub fn describe_for(&self, job: JobId, program: Option<&str>) -> String {
        if program != Some(crate::commands::EACH_PROGRAM) {
            let has_stages = program.is_some_and(|name| crate::stage::PROGRAMS.contains(&name));
            return self.describe_attempt(job, has_stages);
        }
        let cause = if let FailureCause::InvalidInput { path, detail } = &self.cause {
            format!("{}: {detail}", shown(path))
        } else {
            self.cause.to_string()
        };
        self.with_ids(&cause, None, &job.to_string())
    }

    /// Returns the cause, and then in parentheses the input range, the job, the attempt and the
    /// worker.
    #[must_use]
    pub fn describe(&self, job: JobId) -> String {
        self.describe_attempt(job, false)
    }

    fn describe_attempt(&self, job: JobId, has_stages: bool) -> String {
        let ids = match &self.attempt {
            Some(attempt) if has_stages && attempt.task.kind == TaskKind::Reduce => {
                format!("{job}, task {attempt}")
            }
            Some(attempt) => format!("{job}, {} {attempt}", attempt.task.kind),
            None => job.to_string(),
        };
        self.with_ids(&self.cause.to_string(), self.input.as_ref(), &ids)
    }

    /// The worker comes last, where the command line looks for it to add its name.
    fn with_ids(&self, cause: &str, input: Option<&InputRange>, ids: &str) -> String {
        let mut parts = Vec::from_iter(input.map(InputRange::to_string));
        if self.failures > 1 {
            parts.push(format!("after {} attempts", self.failures));
        }
        parts.push(match self.worker {
            Some(worker) => format!("{ids} on {worker}"),
            None => ids.to_owned(),
        });

        // The last of several lines may be a mark below a place in a query.
        let separator = if cause.contains('\n') { '\n' } else { ' ' };
        format!("{cause}{separator}({})", parts.join(", "))
    }
}
