//! The settings of a worker.

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::time::Duration;

use vivat_engine::SegmentCompression;
use vivat_files::rules::Rules;
use vivat_files::secrets::{OwnCredentials, SecretPaths, Secrets};
use vivat_ground::{Environment, Listener};
use vivat_programs::ProgramEntry;
use vivat_shared::commands::{COMMAND_PROGRAM, CommandRules, EACH_PROGRAM, SandboxMode};
use vivat_shared::files::OpenFiles;
use vivat_shared::networks::Networks;
use vivat_shared::resources::{CORES, Device, Gpu, MEMORY, Resources};

use crate::hours::Hours;
use crate::start_error::StartError;
use crate::system::usable_memory_bytes;

/// Default memory of one slot, in bytes: 256 MiB.
pub const SLOT_MEMORY_BYTES_DEFAULT: usize = 256 * 1024 * 1024;

/// Default time between two reports of all blocks.
pub const BLOCK_REPORT_INTERVAL_DEFAULT: Duration = Duration::from_secs(60);
/// Default rate of the background check of blocks, 20 MiB a second: a tenth of what a disk can
/// read, and a terabyte in 15 hours.
pub const SCRUB_BYTES_PER_SECOND_DEFAULT: u64 = 20 * 1024 * 1024;

/// Where a worker serves its segments and blocks.
#[derive(Debug)]
pub enum Listen {
    /// An address to bind; port 0 picks a free port.
    Address(SocketAddr),
    /// A socket that is already bound, so that no other process can take its port.
    Bound(TcpListener),
    /// A listener on a network other than the machine's, for simulations.
    Other(Listener),
}

/// What a worker allows only to the jobs of admins.
#[derive(Debug, Clone, Copy, Default)]
pub struct AdminRights {
    /// They may use all files of the worker's user.
    pub all_files: bool,
    /// Their commands run whatever the sandbox lacks.
    pub best_effort_sandbox: bool,
}

/// Settings of one worker.
#[derive(Debug)]
pub struct WorkerConfig {
    /// The worker's directory, which no other program uses. Created if it is missing.
    pub dir: PathBuf,
    /// A directory that is deleted when this process ends, if there is one. Nothing below it is
    /// synced: neither the worker's own files and blocks, nor the outputs of jobs. Only for
    /// clusters that end with their process.
    pub temporary: Option<PathBuf>,
    /// Addresses of masters, `HOST:PORT`. One that answers is enough.
    pub cluster: Vec<String>,
    /// Number of attempts that run at once, 1 to [`vivat_shared::limits::SLOTS_MAX`].
    pub slots: u32,
    /// Whether a short job may run beside the slots while other jobs have all of them.
    pub spare_slot: bool,
    /// False in a binary without SQL, Parquet and Delta.
    pub has_tables: bool,
    /// Bytes of memory per slot. Three quarters are for the records of the running attempt, one
    /// quarter for segments fetched for reduces that are about to run.
    pub slot_memory_bytes: usize,
    /// Compression of the segments and spills that the worker writes. It reads all kinds.
    pub segment_compression: SegmentCompression,
    /// Disk budget for blocks of datasets, in bytes. If `None`, it is 80 % of the space that is
    /// free at the start or already used by blocks; the rest is for segments, spills and other
    /// users of the disk. 1 % of the file system always stays free.
    pub disk_bytes: Option<u64>,
    /// Time between two reports of all blocks to the leader. A full report makes up for lost
    /// messages about single blocks.
    pub block_report_interval: Duration,
    /// Read rate of the background check for damaged copies; 0 turns the check off.
    pub scrub_bytes_per_second: u64,
    /// Where it serves segments and blocks.
    pub listen: Listen,
    /// Where it serves its metrics; `None` turns them off.
    pub metrics: Option<SocketAddr>,
    /// The host name or address that others use to reach the worker. If `None`, the bound address.
    pub advertise_host: Option<String>,
    /// `key=value` labels, for people and placement.
    pub labels: BTreeMap<String, String>,
    /// The programs that the worker has: the built-in ones, unless a test passes its own. A job
    /// that needs another program fails, and the error names the program.
    pub catalogue: &'static [ProgramEntry],
    /// The programs of the catalogue that the worker may run. If empty, all of them.
    pub programs: Vec<String>,
    /// What the commands of jobs may do. Commands never have access to the worker's own directory.
    /// If no memory limit is set, each gets a share of the machine's memory.
    pub commands: CommandRules,
    /// What tasks may ask for. Cores are its slots, and memory has a default.
    pub resources: Resources,
    /// The devices of those resources.
    pub devices: Vec<Device>,
    /// What the units of `gpu` stand for. Without them, a unit is the GPU with its number.
    pub gpus: Vec<Gpu>,
    /// Where environments for commands are kept. Without it, none are built.
    pub environments: Option<PathBuf>,
    /// Files that jobs may read and write by path. The worker's own directory is never among them.
    pub files: OpenFiles,
    /// What the jobs of admins may do beyond `files` and `commands`.
    pub admin_rights: AdminRights,
    /// Networks that URLs of jobs may lead to. Addresses where cloud machines get their credentials
    /// are always closed.
    pub networks: Networks,
    /// The secrets that jobs may name.
    pub secrets: Secrets,
    /// Whether jobs may use the worker's own credentials for object stores.
    pub own_credentials: OwnCredentials,
    /// True if `own_credentials` is only a default. The worker's owner may then choose a sandbox
    /// that cannot keep them from commands.
    pub is_credentials_default: bool,
    /// For fault tests: kills the process after this many attempts.
    pub fail_after: Option<u32>,
    /// Imitates a busy machine. With this probability (0 to 1) an attempt starts three seconds
    /// late, and an attempt of a job with the policy `least-loaded` is handed back.
    pub load_probability: f64,
    /// The hours in which the worker accepts work. If `None`, always.
    pub hours: Option<Hours>,
    /// Limit on transfers with other workers and clients, in bytes a second, for both directions
    /// together.
    pub bandwidth_bytes_per_second: Option<u64>,
    /// How long a shutdown waits for running attempts.
    pub shutdown_grace: Duration,
    /// Network, threads and clock. If the worker may not start threads, attempts run in tokio
    /// tasks, each after the delay that [`WorkerConfig::pace`] returns.
    pub environment: Environment,
    /// In simulations, where the work itself takes no time: how long an attempt takes.
    pub pace: fn() -> Duration,
}

/// Fetched segments get `1 / FETCH_SHARE` of a worker's memory.
const FETCH_SHARE: usize = 4;

impl WorkerConfig {
    /// Returns the memory for fetched segments, over all slots, and the memory for the engine in
    /// each slot.
    pub(crate) fn memory_bytes(&self) -> (u64, usize) {
        let fetched = self.slot_memory_bytes / FETCH_SHARE;
        let all_fetched = fetched as u64 * u64::from(self.slots);
        (all_fetched, self.slot_memory_bytes - fetched)
    }

    /// Returns all of its resources.
    #[must_use]
    pub fn all_resources(&self) -> Resources {
        let mut all = self.resources.clone();
        all.set(CORES, self.slots.into());
        if all.get(MEMORY) == 0 {
            let each = self
                .commands
                .memory_bytes
                .unwrap_or_else(|| command_memory_bytes(self.slots));
            all.set(MEMORY, each.saturating_mul(self.slots.into()) >> 20 << 20);
        }
        all
    }

    /// Returns what the jobs of admins may do.
    pub(crate) fn admin_rules(&self) -> Rules {
        let mut commands = self.commands.clone();
        if self.admin_rights.best_effort_sandbox {
            commands.sandbox = SandboxMode::BestEffort;
        }
        if self.admin_rights.all_files {
            self.rules(commands, OpenFiles::all())
        } else {
            self.rules(commands, self.files.clone())
        }
    }

    /// Returns what the jobs of other clients may do. Without identities there are no others.
    pub(crate) fn client_rules(&self) -> Rules {
        let mut commands = self.commands.clone();
        if self.environment.transport.keyring().is_some() {
            commands.open_files = Some(self.files.clone());
        }
        self.rules(commands, self.files.clone())
    }

    fn rules(&self, mut commands: CommandRules, files: OpenFiles) -> Rules {
        // The start has checked these parts, but one may still fail for a single command.
        if commands.sandbox == SandboxMode::BestEffort && self.flag_for_secrets().is_some() {
            commands.sandbox = SandboxMode::Basic;
        }
        let mut rules = Rules::new(
            commands,
            self.programs.clone(),
            files,
            &self.dir,
            command_memory_bytes(self.slots),
        );
        rules.environments.clone_from(&self.environments);
        rules.secret_paths = SecretPaths::new(self.secrets.folder(), self.own_credentials);
        rules.key_files = self.secrets.callers_key_files();
        rules
    }

    /// Returns the flag with which the worker's owner has asked it to keep credentials from jobs.
    #[must_use]
    pub fn flag_for_secrets(&self) -> Option<&'static str> {
        if self.secrets.folder().is_some() {
            return Some("--secrets");
        }
        let is_asked = self.own_credentials == OwnCredentials::Keep && !self.is_credentials_default;
        is_asked.then_some("--own-credentials keep")
    }

    /// Returns an error if commands could read what the worker must keep from jobs.
    pub(crate) fn check_secrets(&self) -> Result<(), StartError> {
        let Some(setting) = self.flag_for_secrets() else {
            return Ok(());
        };
        let folder = self
            .secrets
            .folder()
            .and_then(|folder| folder.canonicalize().ok());
        let problem = if let Some(reason) = self.why_unconfined() {
            format!(
                "commands of jobs could read the credentials, because {reason}. Confine them \
                 (docs/sandbox.md), or give --programs without exec and each"
            )
        } else if folder
            .zip(self.dir.canonicalize().ok())
            .is_some_and(|(folder, dir)| dir.starts_with(folder))
        {
            "it contains the worker's directory: give secrets a folder of their own".to_owned()
        } else {
            return Ok(());
        };
        Err(StartError::Setting { setting, problem })
    }

    /// Returns `None` if the worker runs no commands, or if its sandbox keeps them from secrets.
    fn why_unconfined(&self) -> Option<String> {
        let runs_commands = self.programs.is_empty()
            || self
                .programs
                .iter()
                .any(|name| name == COMMAND_PROGRAM || name == EACH_PROGRAM);
        match self.commands.sandbox {
            SandboxMode::Off if runs_commands => Some("--sandbox is off".to_owned()),
            SandboxMode::BestEffort if runs_commands => SandboxMode::Basic
                .lacking_part(&self.labels)
                .map(|missing| format!("the sandbox lacks {missing}")),
            SandboxMode::Off
            | SandboxMode::BestEffort
            | SandboxMode::Basic
            | SandboxMode::Require => None,
        }
    }

    /// Returns the defaults: one slot, any free port on loopback.
    #[must_use]
    pub fn new(dir: PathBuf, cluster: Vec<String>) -> Self {
        Self {
            dir,
            temporary: None,
            cluster,
            slots: 1,
            spare_slot: true,
            has_tables: true,
            slot_memory_bytes: SLOT_MEMORY_BYTES_DEFAULT,
            segment_compression: SegmentCompression::default(),
            disk_bytes: None,
            block_report_interval: BLOCK_REPORT_INTERVAL_DEFAULT,
            scrub_bytes_per_second: SCRUB_BYTES_PER_SECOND_DEFAULT,
            listen: Listen::Address(SocketAddr::from(([127, 0, 0, 1], 0))),
            metrics: None,
            advertise_host: None,
            labels: BTreeMap::new(),
            catalogue: vivat_programs::catalogue(),
            programs: Vec::new(),
            commands: CommandRules::default(),
            resources: Resources::default(),
            devices: Vec::new(),
            gpus: Vec::new(),
            environments: None,
            files: OpenFiles::all(),
            admin_rights: AdminRights::default(),
            networks: Networks::default(),
            secrets: Secrets::default(),
            own_credentials: OwnCredentials::default(),
            is_credentials_default: false,
            fail_after: None,
            load_probability: 0.0,
            hours: None,
            bandwidth_bytes_per_second: None,
            shutdown_grace: Duration::from_secs(5),
            environment: Environment::default(),
            pace: || Duration::ZERO,
        }
    }
}

/// All commands together may use this part of the machine's memory, or of the control group's.
const MEMORY_SHARE: (u64, u64) = (3, 4);

/// Returns the memory limit of one command when `commands` run at once.
#[must_use]
pub fn command_memory_bytes(commands: u32) -> u64 {
    usable_memory_bytes() / MEMORY_SHARE.1 * MEMORY_SHARE.0 / u64::from(commands.max(1))
}

#[cfg(test)]
mod tests {
    use vivat_shared::commands::SANDBOX_MISSING_LABEL;

    use super::*;

    #[test]
    fn credentials_need_a_sandbox_only_where_commands_run() {
        let no_files = "user (why); files (the kernel has no Landlock)";
        for (sandbox, missing, program, starts) in [
            (SandboxMode::BestEffort, no_files, "each", false),
            (SandboxMode::BestEffort, no_files, "sql", true),
            (SandboxMode::BestEffort, "signals (why)", "exec", true),
            (SandboxMode::Require, no_files, "exec", true),
            (SandboxMode::Off, "", "exec", false),
        ] {
            let mut config = WorkerConfig::new("worker".into(), Vec::new());
            config.commands.sandbox = sandbox;
            config.programs = vec![program.to_owned()];
            config.labels = [(SANDBOX_MISSING_LABEL.to_owned(), missing.to_owned())].into();
            config.check_secrets().unwrap();
            config.own_credentials = OwnCredentials::Keep;
            assert_eq!(
                config.check_secrets().is_ok(),
                starts,
                "{sandbox} {program}"
            );
        }
    }

    #[test]
    fn commands_have_a_share_of_the_memory_and_no_more() {
        let mut config = WorkerConfig::new("worker".into(), Vec::new());
        config.slots = 2;
        let one = config.client_rules().commands.memory_bytes.unwrap();
        assert!(one > 0 && one * 2 < usable_memory_bytes(), "{one}");
    }
}
