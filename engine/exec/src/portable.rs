//! Runs commands on systems other than Linux: each in a process group, which is killed as a whole.
//! Nothing confines them, and their memory and processes are not counted. A process that leaves its
//! group is not killed.
//!
//! The module `linux` has the same functions.

use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::net::{RecvFlags, SendFlags};
use vivat_shared::commands::{MissingPart, SandboxPart};

pub(super) use super::child_end::watch_in_thread as end_of;
use super::confinement::Confinement;
use super::wire::{Excess, Limits};

/// How a request is sent.
pub(super) const SEND_FLAGS: SendFlags = SendFlags::empty();
/// How a request is received.
pub(super) const RECEIVE_FLAGS: RecvFlags = RecvFlags::empty();
/// Why the parts of the sandbox are missing.
const WHY: &str = "not on this system";

/// Returns the path of the binary that is running. If that is unknown, returns an empty path, which
/// cannot be started.
#[must_use]
pub fn own_binary() -> PathBuf {
    std::env::current_exe().unwrap_or_default()
}

/// Does nothing: the pipe keeps its size.
pub(super) fn widen_pipe(_: &OwnedFd) {}

/// Creates a file without a name. It is deleted when its last descriptor is closed.
#[cfg(feature = "wasm")]
pub(super) fn nameless_file() -> io::Result<std::fs::File> {
    tempfile::tempfile()
}

/// Does nothing: orphans become children of the system's first process.
pub(super) fn adopt_orphans() -> io::Result<()> {
    Ok(())
}

/// Returns no time: only Linux tells that of another process.
pub(super) fn cpu_time(_: u32) -> Duration {
    Duration::ZERO
}

/// Returns no limit for processes.
pub(super) fn tasks_max(_: &Confinement) -> io::Result<Option<u64>> {
    Ok(None)
}

/// Confines nothing. Returns all parts as missing.
pub(super) fn confine(_: &Confinement) -> io::Result<Vec<MissingPart>> {
    let missing = SandboxPart::ALL.map(|part| MissingPart {
        part,
        why: WHY.to_owned(),
    });
    Ok(missing.into())
}

/// Returns false: commands can open every file of their user.
pub(super) fn confines_files() -> bool {
    false
}

/// Returns true: commands can open every file of their user.
pub(super) fn is_system_path(_: &Path) -> bool {
    true
}

/// Returns nothing: commands share the machine's folders.
pub(super) fn private_folders() -> &'static [&'static Path] {
    &[]
}

/// Returns false, so that commands run as the worker's user.
pub(super) fn can_change_users() -> bool {
    false
}

/// Returns `None`: commands run as the worker's user.
#[must_use]
pub fn commands_group() -> Option<u32> {
    None
}

/// A user for commands. There is none.
#[derive(Debug)]
pub(super) enum Lease {}

impl Lease {
    pub fn take() -> io::Result<Self> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub fn user(&self) -> u32 {
        match *self {}
    }

    pub fn socket(&self) -> &OwnedFd {
        match *self {}
    }
}

/// Returns `None`: there are no control groups.
#[must_use]
pub fn delegated() -> Option<PathBuf> {
    None
}

/// Returns `None`: there are no control groups.
#[must_use]
pub fn group_memory_bytes() -> Option<u64> {
    None
}

/// Returns `None`: there are no control groups.
#[must_use]
pub fn group_memory_high_bytes() -> Option<u64> {
    None
}

/// A control group. There is none.
#[derive(Debug)]
pub(super) enum Group {}

impl Group {
    pub fn create(_: &Path, _: &Limits, _: u64) -> io::Result<Self> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub fn add(&self, _: u32) -> io::Result<()> {
        match *self {}
    }

    pub fn kill(&self) {
        match *self {}
    }

    pub fn excess(&self, _: &Limits) -> Option<Excess> {
        match *self {}
    }
}

/// Totals of all descendants of this process.
#[derive(Debug, Default)]
pub(super) struct Below {
    pub processes: u64,
    pub memory_bytes: u64,
}

/// Counts nothing.
pub(super) fn below() -> Below {
    Below::default()
}

/// Does nothing: the command's process group has been killed already.
pub(super) fn kill_all(_: Instant) {}
