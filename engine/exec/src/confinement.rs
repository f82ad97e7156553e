//! The rights of one command, which the worker sends to the process that confines itself.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use vivat_shared::commands::SandboxPart;

/// What one command may do, as decided by the worker. Paths are bytes.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(super) struct Confinement {
    /// The parts of the sandbox without which the command must not run.
    pub required: Vec<SandboxPart>,
    /// The only directory that it may write to.
    pub directory: Vec<u8>,
    /// What else it may read, besides the system's files. Never anything in the closed directory.
    pub reads: Vec<Vec<u8>>,
    /// Files that it was given. They may be anywhere.
    pub given: Vec<Vec<u8>>,
    /// The worker's own directory, which the command must not read.
    pub closed: Option<Vec<u8>>,
    /// The real paths of the worker's credentials. They are closed even inside given directories.
    pub secret_paths: Vec<PathBuf>,
    /// True if everything outside its directory is mounted read-only for it.
    pub mounts: bool,
    /// True if it may use the network.
    pub network: bool,
    /// True if it gets Unix sockets even if they can reach those of the machine.
    pub sockets: bool,
    /// Devices that it may open, because its task has their resources.
    pub devices: Vec<PathBuf>,
    /// The most that its own `/dev/shm` or `/tmp` may hold. `None` leaves that to the kernel.
    pub shared_memory_bytes: Option<u64>,
    /// Its user and group.
    pub user: Option<u32>,
    /// Why the command has no user of its own, although the worker runs as root.
    pub no_user: Option<String>,
}
