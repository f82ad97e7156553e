//! Turns a process of this binary into a command: the process first gives up everything that the
//! command must not have, and then executes the command.
//!
//! If that succeeds, its descriptors close automatically. It sends a report only if it fails.

use std::ffi::OsString;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::confinement::Confinement;
use super::system;
use super::wire::{CommandSpec, DESCRIPTORS, Limits, Report, not_started};

/// Seconds between the signal that warns a process about its CPU limit and the one that kills it.
const CPU_GRACE_SECONDS: u64 = 5;
/// Limit for threads and processes of a command. On a processor with many cores, a single library
/// may start hundreds of threads.
pub(super) const TASKS_MAX: u64 = 1024;

/// Becomes the command. Returns only if that fails.
pub(super) fn become_command(order: CommandSpec, descriptors: Vec<OwnedFd>) -> Report {
    let missing = match order.confinement.as_ref().map(confined) {
        None => Vec::new(),
        Some(Ok(missing)) => missing,
        Some(Err(error)) => return not_started(&error),
    };
    if let Some(confinement) = &order.confinement
        && missing
            .iter()
            .any(|missing| confinement.required.contains(&missing.part))
    {
        return Report::Unconfined(missing);
    }
    match replace(order, descriptors) {
        Ok(never) => match never {},
        Err(error) => not_started(&error),
    }
}

/// Confines this process to find out what this machine lacks.
pub(super) fn probe(confinement: &Confinement) -> Report {
    match confined(confinement) {
        Ok(missing) => Report::Unconfined(missing),
        Err(error) => not_started(&error),
    }
}

fn confined(confinement: &Confinement) -> io::Result<Vec<vivat_shared::commands::MissingPart>> {
    limit(Resource::Nproc, system::tasks_max(confinement)?)?;
    system::confine(confinement)
}

fn replace(order: CommandSpec, descriptors: Vec<OwnedFd>) -> io::Result<std::convert::Infallible> {
    let descriptors: Result<[OwnedFd; DESCRIPTORS], _> = descriptors.try_into();
    let descriptors =
        descriptors.map_err(|_| io::Error::other("a request arrived without its descriptors"))?;
    limit_all(&order.limits)?;
    #[cfg(feature = "wasm")]
    if let Some(guest) = order.guest {
        return super::module::become_module(&order, guest, descriptors);
    }
    if order.words.is_empty() {
        return super::launcher::become_launcher(order, descriptors);
    }
    let [input, output, errors] = descriptors;
    let mut words = order.words.into_iter().map(OsString::from_vec);
    let program = words
        .next()
        .ok_or_else(|| io::Error::other("a request arrived without a command"))?;
    let environment = order.environment.into_iter();
    let environment =
        environment.map(|(name, value)| (OsString::from_vec(name), OsString::from_vec(value)));
    let mut command = Command::new(program);
    command
        .args(words)
        .env_clear()
        .envs(environment)
        .current_dir(OsString::from_vec(order.directory))
        .stdin(Stdio::from(input))
        .stdout(Stdio::from(output))
        .stderr(Stdio::from(errors));
    Err(command.exec())
}

fn limit_all(limits: &Limits) -> io::Result<()> {
    limit(Resource::Core, Some(0))?;
    limit(Resource::Nofile, limits.open_files)?;
    limit(Resource::Fsize, limits.file_bytes)?;
    limit(
        Resource::Cpu,
        limits
            .cpu_seconds
            .map(|soft| soft.saturating_add(CPU_GRACE_SECONDS)),
    )?;
    if let Some(soft) = limits.cpu_seconds {
        let now = getrlimit(Resource::Cpu);
        let current = Some(now.current.map_or(soft, |had| had.min(soft)));
        setrlimit(Resource::Cpu, Rlimit { current, ..now })?;
    }
    Ok(())
}

/// Lowers a limit permanently. A limit that is lower already stays.
fn limit(resource: Resource, wanted: Option<u64>) -> io::Result<()> {
    let Some(wanted) = wanted else {
        return Ok(());
    };
    let now = getrlimit(resource);
    let lower = |had: Option<u64>| Some(had.map_or(wanted, |had| had.min(wanted)));
    let lowered = Rlimit {
        current: lower(now.current),
        maximum: lower(now.maximum),
    };
    Ok(setrlimit(resource, lowered)?)
}
