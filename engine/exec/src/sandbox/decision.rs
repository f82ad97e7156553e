//! Decides what the commands of an attempt may do. That depends on the worker's rules, on what the
//! commands need, and on what the machine supports.

use std::os::fd::AsFd;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use rustix::process::geteuid;
use vivat_mapreduce::ProgramError;
use vivat_shared::commands::{CommandRules, SandboxMode};

use super::probe::can_protect_attributes;
use super::programs::Readable;
use super::runtime::{self, is_open, is_reachable};
use crate::confinement::Confinement;
use crate::settings::{PATH_DEFAULT, Role, Settings};
use crate::system::{Lease, can_change_users};

/// The confinement of all commands of one attempt.
#[derive(Debug)]
pub(crate) struct Sandbox {
    pub confinement: Confinement,
    /// The user that the commands run as.
    pub lease: Option<Lease>,
}

impl Sandbox {
    /// Returns `None` if the worker does not confine commands.
    ///
    /// # Errors
    ///
    /// The job asks for something that the worker does not allow.
    pub fn of_attempt(
        rules: &CommandRules,
        settings: &Settings,
        directory: &Path,
        given: &[PathBuf],
    ) -> Result<Option<Self>, ProgramError> {
        if settings.network && !rules.network {
            return Err(ProgramError::refused(
                "the command asks for network access, but this worker does not allow it",
            ));
        }
        if rules.sandbox == SandboxMode::Off {
            return Ok(None);
        }
        // A module needs no programs, and its runtime confines it even if parts of the sandbox are
        // missing.
        let is_module = settings.guest.is_some();
        let programs = match is_module {
            true => Vec::new(),
            false => programs(settings, directory),
        };
        let of_programs = reads_of_programs(&programs, rules, given)?;
        let mut around = Self::around(rules, directory, programs, given, settings.network);
        let confinement = &mut around.confinement;
        confinement.reads.extend(of_programs.into_iter().map(bytes));
        if is_module {
            confinement.required.clear();
        }
        confinement.mounts =
            confinement.mounts && !is_module && can_protect_attributes(confinement);
        Ok(Some(around))
    }

    fn around(
        rules: &CommandRules,
        directory: &Path,
        programs: Vec<PathBuf>,
        given: &[PathBuf],
        network: bool,
    ) -> Self {
        let mut reads = rules.reads.clone();
        reads.extend(runtime::search_path().reads.iter().cloned());
        let needed = programs.iter().map(PathBuf::as_path);
        let needed = needed.chain(given.iter().map(PathBuf::as_path));
        let (lease, no_user) = match user(directory, needed) {
            Ok(lease) => (lease, None),
            Err(why) => (None, Some(why)),
        };
        let closed = rules.closed.as_ref();
        let closed = closed.map(|path| fs::canonicalize(path).unwrap_or_else(|_| path.clone()));
        Self {
            confinement: Confinement {
                required: rules.sandbox.required_parts().to_vec(),
                directory: bytes(directory.to_owned()),
                reads: reads.into_iter().map(bytes).collect(),
                given: given.iter().cloned().map(bytes).collect(),
                closed: closed.map(bytes),
                secret_paths: Vec::new(),
                // A command that has its own user cannot change files outside its directory anyway.
                mounts: lease.is_none(),
                devices: Vec::new(),
                shared_memory_bytes: None,
                network,
                sockets: rules.sockets,
                user: lease.as_ref().map(Lease::user),
                no_user,
            },
            lease,
        }
    }

    /// Returns the confinement for a process that only tests what the machine supports.
    pub fn probing(rules: &CommandRules, dir: &Path) -> Self {
        let dir = fs::canonicalize(dir).unwrap_or_else(|_| dir.to_owned());
        Self::around(rules, &dir, Vec::new(), &[], false)
    }

    /// Gives a file or a directory to the commands' user.
    pub fn hand_over(&self, path: &Path) -> io::Result<()> {
        match self.confinement.user {
            Some(user) => std::os::unix::fs::chown(path, Some(user), Some(user)),
            None => Ok(()),
        }
    }

    /// Gives an open file to the commands' user, because opening `/dev/stderr` reopens the pipe.
    pub fn hand_over_open(&self, file: impl AsFd) -> io::Result<()> {
        match self.confinement.user {
            Some(user) => std::os::unix::fs::fchown(file, Some(user), Some(user)),
            None => Ok(()),
        }
    }
}

/// Returns what commands may read because they name these programs.
fn reads_of_programs(
    programs: &[PathBuf],
    rules: &CommandRules,
    given: &[PathBuf],
) -> Result<Vec<PathBuf>, ProgramError> {
    let Some(open_files) = &rules.open_files else {
        return Ok(programs
            .iter()
            .flat_map(|program| runtime::of_program(program))
            .collect());
    };
    let readable = Readable::new(rules, open_files, given);
    let mut reads = Vec::new();
    for program in programs {
        reads.extend(readable.for_program(program).ok_or_else(|| {
            ProgramError::refused(format!(
                "only the jobs of admins may run {}, which is private. Name another program, or \
                 start the worker with its installation in --command-reads",
                program.display()
            ))
        })?);
    }
    Ok(reads)
}

fn bytes(path: PathBuf) -> Vec<u8> {
    path.into_os_string().into_vec()
}

/// Returns the programs of all commands, including programs named in arguments. For example,
/// `sh -c 'sort | /opt/tools/bin/python count.py'` needs that Python's libraries.
fn programs(settings: &Settings, directory: &Path) -> Vec<PathBuf> {
    let declared = settings.environment.get("PATH").cloned();
    let own = || env::var("PATH").ok().filter(|path| !path.is_empty());
    let path = declared.or_else(own);
    let path = path.as_deref().unwrap_or(PATH_DEFAULT);
    let all = Role::ALL.into_iter().filter(|role| settings.has(*role));
    all.flat_map(|role| {
        let program = settings.program(role);
        // A side file with this name takes precedence. The command can already read the side file,
        // but not its interpreter.
        let first = match is_side_file(program, directory) {
            true => runtime::interpreter(&directory.join(program)),
            false => runtime::find(program, path, directory),
        };
        let arguments = settings.words(role).iter().skip(1);
        let named = arguments
            .filter_map(|argument| shlex::split(argument))
            .flatten()
            .map(PathBuf::from)
            .filter(|word| word.is_absolute() && !runtime::of_program(word).is_empty());
        first.into_iter().chain(named)
    })
    .collect()
}

/// Returns true if the program is a side file, which is a link in the attempt's directory. An
/// absolute path may be a link, too, like the Python of a virtual environment, but it is not a side
/// file.
fn is_side_file(program: &str, directory: &Path) -> bool {
    Path::new(program).is_relative() && directory.join(program).is_symlink()
}

/// Reserves a user for the attempt if the worker runs as root. Other workers need none. Returns an
/// error if the commands need files that only root can read. The commands then run as root, but
/// without root's capabilities.
fn user<'p>(
    directory: &Path,
    mut needed: impl Iterator<Item = &'p Path>,
) -> Result<Option<Lease>, String> {
    if !geteuid().is_root() {
        return Ok(None);
    }
    if !can_change_users() {
        return Err("root may not change users here".to_owned());
    }
    let closed = |path: &Path| format!("only root can read {}", path.display());
    if let Some(path) = &runtime::search_path().closed {
        return Err(format!("{}, which is in PATH", closed(path)));
    }
    if !is_reachable(directory) {
        return Err(format!("only root can enter {}", directory.display()));
    }
    if let Some(path) = needed.find(|path| path.exists() && !is_open(path)) {
        return Err(closed(path));
    }
    Lease::take().map(Some).map_err(|error| error.to_string())
}
