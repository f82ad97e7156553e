//! Starts the processes that serve the inputs of a step, and keeps them between inputs.

use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tempfile::TempDir;
use vivat_engine::FileTask;
use vivat_mapreduce::{Attempt, ProgramError};
use vivat_shared::resources::Allocation;

use crate::exec::child::{self, Child, Process, Start};
use crate::exec::environment;
use crate::exec::sandbox::find;
use crate::exec::settings::{Role, Settings};
use crate::exec::workdir::WorkDir;

/// What belongs to such a process.
pub(super) struct Server {
    /// The command, with its interpreter if it is a script.
    pub words: Vec<String>,
    /// The file of its first word, if there is one.
    pub program: Option<PathBuf>,
    pub directory: WorkDir,
    /// Its variables and devices fit only attempts that have the same.
    allocation: Allocation,
    _parent: TempDir,
}

/// The idle processes. Each is killed before its directory is deleted.
#[derive(Default)]
pub(super) struct Servers(Mutex<Vec<(Process, Server)>>);

impl Servers {
    /// Returns an idle process, or starts one.
    pub fn take<'t>(
        &self,
        settings: &'t Settings,
        task: &FileTask<'t>,
    ) -> Result<(Server, Child<'t>), ProgramError> {
        let fits =
            |(_, it): &mut (Process, Server)| it.allocation == *task.attempt.host.allocation();
        let idle = self.lock().extract_if(.., fits).next();
        match idle.filter(|(process, _)| process.is_idle()) {
            Some((process, server)) => {
                let child =
                    Child::attach(process, settings, Role::Each, task.attempt, task.counters);
                Ok((server, child))
            }
            None => start(settings, task),
        }
    }

    pub fn keep(&self, server: Server, process: Option<Process>) {
        if let Some(process) = process {
            self.lock().push((process, server));
        }
    }

    fn lock(&self) -> MutexGuard<'_, Vec<(Process, Server)>> {
        // A panic cannot leave the list half changed.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn start<'t>(
    settings: &'t Settings,
    task: &FileTask<'t>,
) -> Result<(Server, Child<'t>), ProgramError> {
    let parent = TempDir::with_prefix_in("each-", task.job_scratch);
    let parent = parent.map_err(|error| {
        ProgramError::refused(format!("cannot make a directory for commands: {error}"))
    })?;
    let attempt = Attempt {
        scratch: parent.path(),
        ..task.attempt
    };
    let directory = WorkDir::create(attempt, task.side_files, settings)?;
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
    let child = Child::start_launcher(start)?;
    let allocation = task.attempt.host.allocation().clone();
    Ok((
        Server {
            words,
            program,
            directory,
            allocation,
            _parent: parent,
        },
        child,
    ))
}
