//! Finds out which parts of the sandbox this machine has, by confining a process.

use std::io::{self, Read};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::OnceLock;

use vivat_shared::commands::{CommandRules, MissingPart, SandboxPart};

use super::Sandbox;
use crate::confinement::Confinement;
use crate::supervisors;
use crate::wire::{self, Report, SupervisorRequest};

/// Returns what this machine lacks for confining the commands of a worker with this directory.
/// Finds out by confining a process.
///
/// # Errors
///
/// No process can be started, or it does not answer.
pub fn missing_parts(rules: &CommandRules, dir: &Path) -> io::Result<Vec<MissingPart>> {
    probe(Sandbox::probing(rules, dir).confinement)
}

/// Confines a process, and returns what is missing.
fn probe(confinement: Confinement) -> io::Result<Vec<MissingPart>> {
    let (mut socket, theirs) = UnixStream::pair()?;
    let mut process = supervisors::command(theirs).spawn()?;
    wire::send_request(&socket, &SupervisorRequest::Probe(confinement), &[])?;
    let mut answer = Vec::new();
    socket.read_to_end(&mut answer)?;
    process.wait()?;
    match wire::report_in(&answer) {
        Some(Report::Unconfined(missing)) => Ok(missing),
        Some(Report::NotStarted { detail, .. }) => Err(io::Error::other(detail)),
        Some(Report::Ended { .. }) | None => Err(io::Error::other("a process did not answer")),
    }
}

/// Returns true if this machine can protect the attributes of files from commands. Probes once in a
/// separate process, because a failed try leaves a process unfit to run a command.
pub(super) fn can_protect_attributes(confinement: &Confinement) -> bool {
    static CAN: OnceLock<bool> = OnceLock::new();
    if let Some(can) = CAN.get() {
        return *can;
    }
    let Ok(missing) = probe(confinement.clone()) else {
        // No process could be started. The next command tries again.
        return false;
    };
    *CAN.get_or_init(|| !missing.iter().any(|it| it.part == SandboxPart::Attributes))
}
