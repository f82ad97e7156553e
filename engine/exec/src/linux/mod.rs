//! The parts of running commands that need Linux: confining them, and finding and killing all
//! processes that they started. The module `portable` has the same functions for other systems.
//!
//! The parts of the sandbox are independent: if the kernel lacks one, the others still work, and
//! the missing part is reported. No program can regain the rights that are given up here.

mod calls;
mod files;
mod group;
mod hierarchy;
mod mounts;
mod private;
mod processes;
mod user;

use std::io;
use std::os::fd::OwnedFd;
use std::path::PathBuf;

use rustix::net::{RecvFlags, SendFlags};
use rustix::process::{Pid, PidfdFlags, getpid, pidfd_open, set_child_subreaper};
use rustix::thread::{
    CapabilitySet, CapabilitySets, capabilities, disable_transparent_huge_pages, set_capabilities,
    set_no_new_privs,
};
use vivat_shared::commands::{MissingPart, SandboxPart};

pub(super) use files::{is_supported as confines_files, is_system_path};
pub(super) use group::Group;
pub use group::delegated;
pub use hierarchy::{group_memory_bytes, group_memory_high_bytes};
pub(super) use private::private_folders;
pub(super) use processes::{below, cpu_time, kill_all};
pub use user::commands_group;
pub(super) use user::{Lease, can_change_users};

use super::child_end::watch_in_thread;
use super::confinement::Confinement;
use super::stage::TASKS_MAX;
use calls::{Sockets, Truncation};

pub(super) const SEND_FLAGS: SendFlags = SendFlags::NOSIGNAL;
pub(super) const RECEIVE_FLAGS: RecvFlags = RecvFlags::CMSG_CLOEXEC;
/// Requested size of each pipe, so that fewer reads and writes are needed. The kernel may refuse
/// it.
const PIPE_BYTES: usize = 1024 * 1024;
/// When the OOM killer chooses a victim, it adds half of the machine's memory to this process's
/// usage.
const OOM_SCORE: &str = "500";

/// Returns the binary that is running, even if the file at its path was replaced.
#[must_use]
pub fn own_binary() -> PathBuf {
    PathBuf::from("/proc/self/exe")
}

/// Makes a pipe larger. A smaller pipe works, too, but needs more reads and writes.
pub(super) fn widen_pipe(end: &OwnedFd) {
    let _refused = rustix::pipe::fcntl_setpipe_size(end, PIPE_BYTES);
}

/// Creates a file without a name. It is deleted when its last descriptor is closed.
#[cfg(feature = "wasm")]
pub(super) fn nameless_file() -> io::Result<std::fs::File> {
    use rustix::fs::{MemfdFlags, memfd_create};
    Ok(memfd_create("vivat-module", MemfdFlags::CLOEXEC)?.into())
}

/// Makes this process the parent of all orphans among its descendants.
pub(super) fn adopt_orphans() -> io::Result<()> {
    set_child_subreaper(Some(getpid()))?;
    // If memory runs out, the kernel must kill commands before workers and masters. Some systems do
    // not permit this setting, and then the default applies.
    let _refused = std::fs::write("/proc/self/oom_score_adj", OOM_SCORE);
    Ok(())
}

/// Returns a descriptor that becomes readable when this child ends. Does not wait for the child.
pub(super) fn end_of(child: Pid) -> io::Result<OwnedFd> {
    // Linux has this call since 5.3, and the filters of old containers refuse it.
    pidfd_open(child, PidfdFlags::empty()).or_else(|_| watch_in_thread(child))
}

/// Returns the limit for processes. The kernel counts all processes of a user. If the command's
/// user also runs other things, the number of all tasks on the machine is added, as an estimate.
pub(super) fn tasks_max(confinement: &Confinement) -> io::Result<Option<u64>> {
    if confinement.user.is_some() {
        return Ok(Some(TASKS_MAX));
    }
    // Format: "0.00 0.01 0.05 2/531 12345", with the number of running and of all tasks.
    let load = std::fs::read_to_string("/proc/loadavg")?;
    let tasks = load.split(['/', ' ']).nth(4);
    let tasks: u64 = tasks.and_then(|all| all.parse().ok()).unwrap_or(TASKS_MAX);
    Ok(Some(tasks.saturating_add(TASKS_MAX)))
}

fn lacks(part: SandboxPart, why: impl ToString) -> MissingPart {
    let why = why.to_string();
    MissingPart { part, why }
}

/// Confines this thread and everything that it starts. Returns the parts that are missing.
///
/// The order matters: Landlock forbids mounts, paths must be resolved while all files are still
/// readable, and system calls are blocked last.
pub(super) fn confine(confinement: &Confinement) -> io::Result<Vec<MissingPart>> {
    set_no_new_privs(true)?;
    // With mounts of its own, this process may have more capabilities, which it must not keep.
    let own = capabilities(None)?.permitted;
    let unprotected = protect_attributes(confinement);
    // The worker runs without huge pages, but commands may be faster with them. Not every kernel
    // has this setting.
    let _unknown = disable_transparent_huge_pages(false);
    let has_mounts = confinement.mounts && files::is_supported() && unprotected.is_none();
    let open = files::OpenPaths::new(confinement);
    let owns_processes = private::mount_all(confinement, &open, has_mounts);
    let mut missing = files::restrict(confinement, &open, owns_processes);
    let are_files_confined = !missing.iter().any(|it| it.part == SandboxPart::Files);
    match confinement.user {
        Some(id) => {
            user::become_user(id)?;
            // No other process runs as this user, so the command cannot signal any.
            missing.retain(|missing| missing.part != SandboxPart::Signals);
        }
        None => {
            // Without a user of its own, a command that runs as root may still read all files that
            // Landlock allows, whoever owns them. If Landlock is missing, it loses that capability,
            // too.
            let kept = match are_files_confined {
                true => own & CapabilitySet::DAC_READ_SEARCH,
                false => CapabilitySet::empty(),
            };
            let sets = CapabilitySets {
                effective: kept,
                permitted: kept,
                inheritable: CapabilitySet::empty(),
            };
            set_capabilities(None, sets)?;
        }
    }
    if let Some(why) = &confinement.no_user {
        missing.push(lacks(SandboxPart::User, why));
    }
    // Without Landlock, a command may write to all files of its user anyway.
    let may_truncate =
        confinement.user.is_none() && are_files_confined && !files::knows_truncation();
    let truncation = match may_truncate {
        true => Truncation::Refused,
        false => Truncation::Allowed,
    };
    let sockets = Sockets {
        network: confinement.network,
        unix: confinement.sockets || are_files_confined && files::knows_sockets(),
    };
    if let Err(error) = calls::restrict(sockets, truncation) {
        missing.push(lacks(SandboxPart::Calls, error));
    }
    missing.extend(unprotected);
    Ok(missing)
}

/// Prevents changes to modes, owners and times outside the directory. Returns what is missing.
fn protect_attributes(confinement: &Confinement) -> Option<MissingPart> {
    // Without Landlock, commands may write anywhere. That is reported, and not changed here.
    if !confinement.mounts || !files::is_supported() {
        return None;
    }
    let closed = files::closed(confinement);
    match mounts::protect(files::path(&confinement.directory), &closed) {
        Ok(()) => None,
        Err(error) => {
            let why = format!("commands get no mounts of their own: {error}");
            Some(lacks(SandboxPart::Attributes, why))
        }
    }
}
