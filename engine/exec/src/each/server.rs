//! Starts the processes that serve the inputs of a step, and keeps them between inputs.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use tempfile::TempDir;
use vivat_engine::FileTask;
use vivat_mapreduce::{Attempt, ProgramError};
use vivat_shared::ids::AttemptId;
use vivat_shared::resources::Allocation;

use crate::child::{self, Child, Process, Start};
use crate::environment;
use crate::idle::{self, IdleProcesses};
use crate::sandbox::find;
use crate::settings::{Role, Settings};
use crate::setup::work_dir;
use crate::workdir::WorkDir;

/// What belongs to such a process.
pub(super) struct Server {
    /// The command, with its interpreter if it is a script.
    pub words: Vec<String>,
    /// The file of its first word, if there is one.
    pub program: Option<PathBuf>,
    pub directory: WorkDir,
    /// Its variables and devices fit only attempts that have the same.
    allocation: Allocation,
    only_for: Option<AttemptId>,
    /// The variables of the job's secrets just before its start.
    secrets: BTreeMap<String, String>,
    _parent: TempDir,
}

/// Which process serves inputs, and for how long.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Lifetime {
    /// The launcher, until the step ends.
    Launcher,
    /// The command itself, until the step ends.
    Step,
    /// The command itself, until its attempt ends.
    Attempt,
}

/// Each process is killed before its directory is deleted.
type Idle = Mutex<Vec<(Process, Server)>>;

impl IdleProcesses for Idle {
    fn end_holders(&self, allocation: &Allocation) {
        let holds = |(_, it): &mut (Process, Server)| it.allocation.overlaps(allocation);
        // They are killed after the lock is released.
        let _ended: Vec<_> = self.lock().extract_if(.., holds).collect();
    }
}

pub(super) struct Servers {
    pub lifetime: Lifetime,
    idle: Arc<Idle>,
}

impl Servers {
    pub fn new(lifetime: Lifetime) -> Self {
        let idle = Arc::new(Idle::default());
        if lifetime == Lifetime::Step {
            idle::register(Arc::<Idle>::downgrade(&idle));
        }
        Self { lifetime, idle }
    }

    pub fn end_attempt(&self, attempt: Attempt<'_>) {
        let is_its = |(_, it): &mut (Process, Server)| it.only_for == attempt.host.attempt();
        // It is killed after the lock is released.
        let _ended = self.idle.lock().extract_if(.., is_its).next();
    }

    /// Returns an idle process, or starts one. A process with outdated secrets is replaced.
    pub fn take<'t>(
        &self,
        settings: &'t Settings,
        task: &FileTask<'t>,
    ) -> Result<(Server, Child<'t>), ProgramError> {
        let fits = |(_, it): &mut (Process, Server)| {
            it.allocation == *task.attempt.host.allocation()
                && (it.only_for.is_none() || it.only_for == task.attempt.host.attempt())
        };
        let secrets = task
            .attempt
            .host
            .secret_variables()
            .map_err(ProgramError::refused)?;
        let idle = self.idle.lock().extract_if(.., fits).next();
        match idle.filter(|(process, server)| server.secrets == secrets && process.is_idle()) {
            Some((process, server)) => {
                let child =
                    Child::attach(process, settings, Role::Each, task.attempt, task.counters);
                Ok((server, child))
            }
            None => start(self.lifetime, settings, task, secrets),
        }
    }

    pub fn keep(&self, server: Server, process: Option<Process>) {
        if let Some(process) = process {
            self.idle.lock().push((process, server));
        }
    }
}

fn start<'t>(
    lifetime: Lifetime,
    settings: &'t Settings,
    task: &FileTask<'t>,
    secrets: BTreeMap<String, String>,
) -> Result<(Server, Child<'t>), ProgramError> {
    let parent = TempDir::with_prefix_in("each-", task.job_scratch);
    let parent = parent.map_err(|error| {
        ProgramError::refused(format!("cannot make a directory for commands: {error}"))
    })?;
    let attempt = Attempt {
        scratch: parent.path(),
        ..task.attempt
    };
    let directory = work_dir(attempt, task.side_files, settings)?;
    let start = Start {
        settings,
        role: Role::Each,
        more_arguments: Vec::new(),
        environment: environment::of_each(settings, attempt, &directory),
        directory: &directory,
        attempt: task.attempt,
        counters: task.counters,
    };
    let text = |bytes: &Vec<u8>| String::from_utf8_lossy(bytes).into_owned();
    let words: Vec<String> = child::words(&start)?.iter().map(text).collect();
    let path = start.environment.get("PATH").map(text).unwrap_or_default();
    let program = words
        .first()
        .and_then(|it| find(it, &path, directory.path()));
    let child = match lifetime {
        Lifetime::Launcher => Child::start_launcher(start)?,
        Lifetime::Step | Lifetime::Attempt => Child::start(start)?,
    };
    let allocation = task.attempt.host.allocation().clone();
    Ok((
        Server {
            words,
            program,
            directory,
            allocation,
            only_for: task
                .attempt
                .host
                .attempt()
                .filter(|_| lifetime == Lifetime::Attempt),
            secrets,
            _parent: parent,
        },
        child,
    ))
}
