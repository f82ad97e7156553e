//! Restricts which files a command may read and write: the system's programs and libraries, the
//! files that it was given, and its own directory.
//!
//! Symbolic links do not lead outside, because the kernel checks the file that is reached. In
//! `/proc` a command may see the arguments of outside processes. It cannot read their memory,
//! environment or files, because it may not trace them.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use landlock::{
    ABI, Access, AccessFs, AccessNet, CompatLevel, Compatible, Ruleset, RulesetAttr,
    RulesetCreatedAttr, RulesetError, RulesetStatus, Scope, path_beneath_rules,
};
use vivat_shared::commands::{MissingPart, SandboxPart};

use super::{lacks, private_folders};
use crate::confinement::Confinement;

/// The newest Landlock version that this was tested with. Older kernels support fewer rules.
const RULES: ABI = ABI::V9;

/// Programs, libraries, and files that libraries read. Only files without secrets are listed from
/// `/etc`, because a worker that runs as root may be able to read the rest.
const SYSTEM: &[&str] = &[
    "/usr",
    "/bin",
    "/sbin",
    "/lib",
    "/lib32",
    "/lib64",
    "/libx32",
    "/opt",
    "/nix/store",
    "/gnu/store",
    "/proc",
    "/sys/devices/system",
    "/sys/fs/cgroup",
    "/sys/kernel/mm/transparent_hugepage",
    "/sys/module",
    "/dev/random",
    "/dev/urandom",
    "/etc/alternatives",
    "/etc/ca-certificates",
    "/etc/debian_version",
    "/etc/fonts",
    "/etc/gai.conf",
    "/etc/group",
    "/etc/host.conf",
    "/etc/hosts",
    "/etc/inputrc",
    "/etc/ld.so.cache",
    "/etc/ld.so.conf",
    "/etc/ld.so.conf.d",
    "/etc/ld.so.preload",
    "/etc/ld-musl-x86_64.path",
    "/etc/locale.alias",
    "/etc/localtime",
    "/etc/magic",
    "/etc/mime.types",
    "/etc/nsswitch.conf",
    "/etc/os-release",
    "/etc/passwd",
    "/etc/perl",
    "/etc/pki/tls/certs",
    "/etc/pki/ca-trust",
    "/etc/protocols",
    "/etc/resolv.conf",
    "/run/systemd/resolve/stub-resolv.conf",
    "/run/systemd/resolve/resolv.conf",
    "/etc/services",
    "/etc/ssl/certs",
    "/etc/ssl/openssl.cnf",
    "/etc/timezone",
];

/// Directories in `/etc` whose names end in a version.
const SYSTEM_PREFIXES: &[&str] = &["python", "java", "jvm", "R", "php", "ruby", "node"];

/// Devices that store nothing.
const DEVICES: &[&str] = &["/dev/null", "/dev/zero", "/dev/full", "/dev/tty"];

/// Where drivers describe their hardware. Only a command with devices reads it.
const HARDWARE: [&str; 3] = ["/sys/bus", "/sys/class", "/sys/devices"];

/// What is open to a command beside the system's files.
pub(super) struct OpenPaths {
    pub(super) readable: Vec<PathBuf>,
    /// Directories that it may list, although it may not read all their files.
    pub(super) listable: Vec<PathBuf>,
}

impl OpenPaths {
    pub(super) fn new(confinement: &Confinement) -> Self {
        Self {
            readable: readable(confinement),
            listable: listable(confinement),
        }
    }
}

fn readable(confinement: &Confinement) -> Vec<PathBuf> {
    let closed = closed(confinement);
    let open = confinement.reads.iter().map(|bytes| path(bytes).to_owned());
    let given = confinement.given.iter().map(|bytes| path(bytes).to_owned());
    let open = open.flat_map(|open| around(open, &closed));
    let own = confinement.closed.as_deref().map(path);
    let given = given.flat_map(|given| {
        // The worker keeps downloaded side files and environments in its own directory.
        if own.is_some_and(|own| given.starts_with(own)) {
            around(given, &confinement.secret_paths)
        } else {
            around(given, &closed)
        }
    });
    open.chain(given).collect()
}

/// Returns the directories that [`readable`] lacks only because of closed files below them. A
/// command may still list those, as Python does to find a module. The right extends to all
/// directories below, so none of them may be closed.
fn listable(confinement: &Confinement) -> Vec<PathBuf> {
    let closed = closed(confinement);
    if !closed.iter().any(|closed| closed.is_file()) {
        return Vec::new();
    }
    let named = confinement.reads.iter().chain(&confinement.given);
    named
        .filter_map(|bytes| std::fs::canonicalize(path(bytes)).ok())
        .filter(|open| !closed.iter().any(|closed| open.starts_with(closed)))
        .filter(|open| {
            let mut below = closed
                .iter()
                .filter(|closed| closed.starts_with(open))
                .peekable();
            below.peek().is_some() && below.all(|closed| closed.is_file())
        })
        .collect()
}

/// Restricts this thread and everything that it starts, permanently. Returns what the kernel lacks.
///
/// `owns_processes` says that the command can change only its own processes in `/proc`.
pub(super) fn restrict(
    confinement: &Confinement,
    open: &OpenPaths,
    owns_processes: bool,
) -> Vec<MissingPart> {
    match restricted(confinement, open, owns_processes) {
        Ok(RulesetStatus::NotEnforced) => vec![
            lacks(SandboxPart::Files, "the kernel has no Landlock"),
            signals(),
        ],
        // Older versions cannot restrict signals. Then only the permissions of the command's user
        // limit them.
        Ok(RulesetStatus::PartiallyEnforced | RulesetStatus::FullyEnforced) => {
            if knows_signals() {
                Vec::new()
            } else {
                vec![signals()]
            }
        }
        Err(error) => vec![lacks(SandboxPart::Files, error), signals()],
    }
}

fn signals() -> MissingPart {
    lacks(SandboxPart::Signals, "the kernel is older than 6.12")
}

/// Returns true if the kernel can restrict signals.
fn knows_signals() -> bool {
    Ruleset::default()
        .set_compatibility(CompatLevel::HardRequirement)
        .scope(Scope::Signal)
        .and_then(Ruleset::create)
        .is_ok()
}

/// Returns true if the kernel can restrict who truncates files, which it does from 6.2 on.
pub(super) fn knows_truncation() -> bool {
    is_known(AccessFs::Truncate)
}

/// Returns true if the kernel can keep a command from Unix sockets that it has not made.
pub(super) fn knows_sockets() -> bool {
    is_known(AccessFs::ResolveUnix)
}

/// Returns true if every command may read this path.
pub(crate) fn is_system_path(path: &Path) -> bool {
    SYSTEM.iter().any(|system| path.starts_with(system))
}

/// Returns true if the kernel has Landlock.
pub(crate) fn is_supported() -> bool {
    is_known(AccessFs::WriteFile)
}

fn is_known(access: AccessFs) -> bool {
    Ruleset::default()
        .set_compatibility(CompatLevel::HardRequirement)
        .handle_access(access)
        .and_then(Ruleset::create)
        .is_ok()
}

fn restricted(
    confinement: &Confinement,
    open: &OpenPaths,
    owns_processes: bool,
) -> Result<RulesetStatus, RulesetError> {
    let read = AccessFs::from_read(RULES);
    let device = AccessFs::ReadFile | AccessFs::WriteFile | AccessFs::IoctlDev;
    let mut rules = Ruleset::default()
        .handle_access(AccessFs::from_all(RULES))?
        .scope(Scope::from_all(RULES))?;
    if !confinement.network {
        rules = rules.handle_access(AccessNet::from_all(RULES))?;
    }
    let closed = closed(confinement);
    let hardware = HARDWARE.iter().filter(|_| !confinement.devices.is_empty());
    let system = SYSTEM.iter().chain(hardware).map(PathBuf::from);
    let system = system
        .chain(numbered())
        .flat_map(|open| around(open, &closed));
    // Threads get their names through `/proc`. Landlock cannot tell those files from the OOM scores
    // of other processes, so a command that shares the worker's user gets only its first process.
    let names = if owns_processes {
        "/proc"
    } else {
        "/proc/self/task"
    };
    let own = private_folders().iter().copied();
    let own = own.chain([path(&confinement.directory)]);
    // The sockets that a command makes need no right, and it must reach no others.
    let all = AccessFs::from_all(RULES) & !AccessFs::ResolveUnix;
    let status = rules
        .create()?
        .add_rules(path_beneath_rules(system, read))?
        .add_rules(path_beneath_rules(&open.readable, read))?
        .add_rules(path_beneath_rules(&open.listable, AccessFs::ReadDir))?
        .add_rules(path_beneath_rules(DEVICES, device))?
        .add_rules(path_beneath_rules(&confinement.devices, device))?
        .add_rules(path_beneath_rules(
            [names],
            AccessFs::WriteFile | AccessFs::Truncate,
        ))?
        .add_rules(path_beneath_rules(own, all))?
        .restrict_self()?;
    Ok(status.ruleset)
}

/// Returns the path that the worker sent as bytes.
pub(super) fn path(bytes: &[u8]) -> &Path {
    Path::new(OsStr::from_bytes(bytes))
}

/// Returns the worker's directory and its credentials.
pub(super) fn closed(confinement: &Confinement) -> Vec<PathBuf> {
    let mut closed = confinement.secret_paths.clone();
    closed.extend(confinement.closed.iter().map(|own| path(own).to_owned()));
    closed
}

/// Returns the paths to allow for `open`. Access to a directory includes everything below it. So if
/// something closed is below `open`, this returns the siblings along the way to it instead.
fn around(open: PathBuf, closed: &[PathBuf]) -> Vec<PathBuf> {
    if closed.is_empty() {
        return vec![open];
    }
    let (mut allowed, mut entered) = (Vec::new(), BTreeSet::new());
    let Ok(top) = std::fs::canonicalize(open) else {
        return allowed;
    };
    let mut pending = vec![top.clone()];
    while let Some(next) = pending.pop() {
        // The kernel follows links, and any of these paths may be one.
        let Ok(real) = std::fs::canonicalize(next) else {
            continue;
        };
        if !real.starts_with(&top) || closed.iter().any(|closed| real.starts_with(closed)) {
            continue;
        }
        if !closed.iter().any(|closed| closed.starts_with(&real)) {
            allowed.push(real);
        } else if entered.insert(real.clone()) {
            let entries = std::fs::read_dir(real).into_iter().flatten().flatten();
            pending.extend(entries.map(|entry| entry.path()));
        }
    }
    allowed
}

/// Returns the configuration directories of interpreters, such as `/etc/python3.12`.
fn numbered() -> Vec<PathBuf> {
    let is_one = |name: &OsStr| {
        let name = name.to_string_lossy();
        SYSTEM_PREFIXES.iter().any(|prefix| {
            let rest = name.strip_prefix(prefix);
            rest.is_some_and(|rest| !rest.starts_with(|next: char| next.is_ascii_alphabetic()))
        })
    };
    let entries = std::fs::read_dir("/etc").into_iter().flatten().flatten();
    entries
        .filter(|entry| is_one(&entry.file_name()))
        .map(|entry| entry.path())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_open_opens_no_closed_directory_below_it() {
        let root = tempfile::tempdir().unwrap();
        let root = std::fs::canonicalize(root.path()).unwrap();
        for name in ["lib", "vivat/worker/blocks", "vivat/notes", "other", "keys"] {
            std::fs::create_dir_all(root.join(name)).unwrap();
        }
        for (link, target) in [("to-keys", "keys"), ("vivat/up", ".."), ("out", "/etc")] {
            std::os::unix::fs::symlink(target, root.join(link)).unwrap();
        }
        let closed = [root.join("vivat/worker"), root.join("keys")];
        let mut open = around(root.clone(), &closed);
        open.sort();
        assert_eq!(
            open,
            ["lib", "other", "vivat/notes"].map(|name| root.join(name))
        );
        assert!(around(closed[0].join("blocks"), &closed).is_empty());
        assert_eq!(around(root.join("lib"), &closed), [root.join("lib")]);
        assert_eq!(around(root.clone(), &[]), [root]);
    }
}
