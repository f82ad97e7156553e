//! What a job's commands may do on a worker. These are the worker settings that the `exec` program
//! needs.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::str::FromStr;

use derive_more::Display;
use serde::{Deserialize, Serialize};

use crate::files::OpenFiles;
use crate::job::StepSpec;
use crate::settings::{COMMAND_NETWORK_LABEL, OFF};

/// Whether commands are confined.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Display)]
#[display("{}", self.word())]
pub enum SandboxMode {
    /// Commands run only if all parts of the sandbox but `attributes` work.
    Require,
    /// Commands run only if they can be kept from the files of the worker's user.
    Basic,
    /// Uses every part of the sandbox that the machine supports.
    #[default]
    BestEffort,
    /// No sandbox: commands may do what the worker may do.
    Off,
}

impl SandboxMode {
    /// Returns the word that users type.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Require => "require",
            Self::Basic => "basic",
            Self::BestEffort => "best-effort",
            Self::Off => "off",
        }
    }

    /// Returns the parts without which commands are refused. `Attributes` is never among them:
    /// containers rarely allow it, and a worker can repair its blocks if a command changes their
    /// attributes.
    #[must_use]
    pub const fn required_parts(self) -> &'static [SandboxPart] {
        use SandboxPart::{Calls, Files, Signals, User};
        match self {
            Self::Require => &[Files, Calls, Signals, User],
            Self::Basic => &[Files, Calls],
            Self::BestEffort | Self::Off => &[],
        }
    }

    /// Returns the first required part that a worker with these labels lacks, with the reason.
    #[must_use]
    pub fn lacking_part(self, labels: &BTreeMap<String, String>) -> Option<&str> {
        let required = self.required_parts();
        labels
            .get(SANDBOX_MISSING_LABEL)?
            .split(MISSING_SEPARATOR)
            .find(|missing| required.iter().any(|part| missing.starts_with(part.word())))
    }
}

impl FromStr for SandboxMode {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let all = [Self::Require, Self::Basic, Self::BestEffort, Self::Off];
        all.into_iter()
            .find(|mode| mode.word() == text)
            .ok_or_else(|| format!("`{text}` is not one of require, basic, best-effort, off"))
    }
}

/// The worker label that holds its [`SandboxMode`].
pub const SANDBOX_LABEL: &str = "sandbox";
/// The worker label that lists the sandbox parts its machine lacks, if any.
pub const SANDBOX_MISSING_LABEL: &str = "sandbox-missing";
/// The worker label that lists the programs that it runs. Absent if the worker runs every program.
pub const PROGRAMS_LABEL: &str = "only-programs";
/// Separates the programs in that label.
pub const PROGRAMS_SEPARATOR: &str = ",";
/// The program that runs the commands of users.
pub const COMMAND_PROGRAM: &str = "exec";

/// The parameter with a command that builds an environment for a step's other commands.
pub const SETUP_PARAMETER: &str = "setup";

/// The label of a worker that builds environments.
pub const ENVIRONMENTS_LABEL: &str = "setting.environments";

/// Returns true if a step needs an environment, and a worker with these labels builds none.
#[must_use]
pub fn refuses_environment(labels: &BTreeMap<String, String>, step: &StepSpec) -> bool {
    runs_commands(step)
        && step.parameters.contains_key(SETUP_PARAMETER)
        && !labels.contains_key(ENVIRONMENTS_LABEL)
}

/// The program that runs a command for each file.
pub const EACH_PROGRAM: &str = "each";
/// The parameter of `each` that says in which form one process gets all inputs.
pub const SERVES: &str = "serves";
/// The parameter of `each` with the ending of the one result that it names after each input.
pub const SUFFIX: &str = "suffix";
/// Says that a mapper reads rows, so only rows that cannot be read are bad records. It is an
/// environment variable, because workers of earlier releases refuse unknown parameters.
pub const READS_ROWS: &str = "env.VIVAT_READS_ROWS";

/// Returns true if a step runs the commands of users.
#[must_use]
pub fn runs_commands(step: &StepSpec) -> bool {
    step.program == COMMAND_PROGRAM || step.program == EACH_PROGRAM && step.has_stages()
}

/// Returns true if a task of the step must not run twice without need. That holds for commands
/// that get no backups, because they may have side effects.
#[must_use]
pub fn has_side_effects(spec: &crate::job::JobSpec, step: &StepSpec) -> bool {
    runs_commands(step) && !spec.speculation
}

/// Returns true if a step hands its command the batches of a typed table.
#[must_use]
pub fn reads_batches(step: &StepSpec) -> bool {
    step.program == EACH_PROGRAM
        && step
            .parameters
            .get(SERVES)
            .is_some_and(|form| form == "batches")
}

/// Returns true if a step saves the records of each input in a file that other jobs will read.
#[must_use]
pub fn saves_records(step: &StepSpec) -> bool {
    step.program == EACH_PROGRAM
        && step.parameters.contains_key(SERVES)
        && step
            .parameters
            .get(SUFFIX)
            .is_some_and(|suffix| !suffix.is_empty())
}

/// Returns true if a worker with these labels runs the program.
#[must_use]
pub fn may_run(labels: &BTreeMap<String, String>, program: &str) -> bool {
    labels.get(PROGRAMS_LABEL).is_none_or(|only| {
        let mut known = only.split(PROGRAMS_SEPARATOR);
        known.any(|known| known == program)
    })
}

/// Returns true if a step runs commands and asks for a network for them.
#[must_use]
pub fn needs_network(step: &StepSpec) -> bool {
    let asks = step.parameters.get("network");
    runs_commands(step) && asks.is_some_and(|value| value == "true")
}

/// Returns true if a worker with these labels gives commands no network.
#[must_use]
pub fn refuses_network(labels: &BTreeMap<String, String>) -> bool {
    labels.get(COMMAND_NETWORK_LABEL).map(String::as_str) == Some(OFF)
}

/// Separates the parts in [`SANDBOX_MISSING_LABEL`].
pub const MISSING_SEPARATOR: &str = "; ";

/// Returns true if a worker with these labels refuses commands, because its machine lacks a part of
/// the sandbox that it requires. It may still run those of admins.
#[must_use]
pub fn refuses_commands(labels: &BTreeMap<String, String>) -> bool {
    labels
        .get(SANDBOX_LABEL)
        .and_then(|mode| mode.parse::<SandboxMode>().ok())
        .is_some_and(|mode| mode.lacking_part(labels).is_some())
}

/// What commands may do on a worker.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CommandRules {
    /// Whether they run in a sandbox.
    pub sandbox: SandboxMode,
    /// Whether commands that ask for network access get it.
    pub network: bool,
    /// Whether they get Unix sockets even if the kernel cannot keep them from the machine's own.
    pub sockets: bool,
    /// Files and directories that they may read, in addition to system files and the job's own
    /// files.
    pub reads: Vec<PathBuf>,
    /// If set, a job may not have the worker's other files. Naming a program outside these paths
    /// then opens only what the worker offers, or what is public.
    pub open_files: Option<OpenFiles>,
    /// The worker's own directory. Commands can't access it, except for the files they are given.
    pub closed: Option<PathBuf>,
    /// Memory limit in bytes for all processes of one command; `None` for no limit.
    pub memory_bytes: Option<u64>,
    /// A cgroup directory in which the worker can create one cgroup for each command.
    pub groups: Option<PathBuf>,
}

/// The rules if nothing else is configured: a sandbox as far as the machine supports it, and no
/// network.
pub static DEFAULT_RULES: CommandRules = CommandRules {
    sandbox: SandboxMode::BestEffort,
    network: false,
    sockets: false,
    reads: Vec::new(),
    open_files: None,
    closed: None,
    memory_bytes: None,
    groups: None,
};

/// A part of the sandbox that a machine may lack.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum SandboxPart {
    /// A command can read only what it needs, and write only to its own directory.
    Files,
    /// System calls that no command needs are refused, and so is the network.
    Calls,
    /// A command can't send signals to processes outside the sandbox.
    Signals,
    /// A command runs as a user of its own. Needs a worker that runs as root.
    User,
    /// A command can't change modes, owners and times of the worker's files.
    Attributes,
}

impl SandboxPart {
    /// Every part.
    pub const ALL: [Self; 5] = [
        Self::Files,
        Self::Calls,
        Self::Signals,
        Self::User,
        Self::Attributes,
    ];

    /// Returns the word in output and labels.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Files => "files",
            Self::Calls => "calls",
            Self::Signals => "signals",
            Self::User => "user",
            Self::Attributes => "attributes",
        }
    }
}

/// A part that a machine lacks, and why.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Display)]
#[display("{} ({})", self.part.word(), self.why)]
pub struct MissingPart {
    /// The part.
    pub part: SandboxPart,
    /// Why, in a few words.
    pub why: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modes_are_read_as_they_are_shown() {
        for mode in [
            SandboxMode::Require,
            SandboxMode::Basic,
            SandboxMode::BestEffort,
            SandboxMode::Off,
        ] {
            assert_eq!(mode.to_string().parse(), Ok(mode));
        }
        let error = "none".parse::<SandboxMode>().unwrap_err();
        assert!(error.contains("best-effort"), "{error}");
    }

    #[test]
    fn commands_are_refused_where_a_required_part_is_missing() {
        let missing = |parts: &[SandboxPart]| {
            let why = "the kernel has none, and no module".to_owned();
            let parts = parts.iter().map(|part| MissingPart {
                part: *part,
                why: why.clone(),
            });
            let parts: Vec<String> = parts.map(|part| part.to_string()).collect();
            parts.join(MISSING_SEPARATOR)
        };
        let refuses = |mode: SandboxMode, parts: &[SandboxPart]| {
            let mode = (SANDBOX_LABEL.to_owned(), mode.to_string());
            let missing = (SANDBOX_MISSING_LABEL.to_owned(), missing(parts));
            refuses_commands(&BTreeMap::from([mode, missing]))
        };
        let both = [SandboxPart::Attributes, SandboxPart::User];
        assert!(refuses(SandboxMode::Require, &both));
        assert!(!refuses(SandboxMode::BestEffort, &both));
        assert!(!refuses(SandboxMode::Basic, &both));
        assert!(refuses(SandboxMode::Basic, &[SandboxPart::Files]));
        assert!(!refuses(SandboxMode::Require, &both[..1]));
        assert!(!refuses_commands(&BTreeMap::new()));
    }
}
