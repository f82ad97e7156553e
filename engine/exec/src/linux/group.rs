//! Creates a control group (cgroup) for each command, if the system has delegated a part of its
//! cgroup tree to the worker. The kernel then counts what a command uses, and kills all of its
//! processes with one write.
//!
//! systemd delegates to a unit with `Delegate=yes`. Without that, the supervisor does both.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use super::hierarchy::Membership;
use crate::wire::{Excess, Limits};

/// The attribute that marks a delegated directory.
const MARKS: [&str; 2] = ["user.delegate", "trusted.delegate"];
/// Group of the worker itself. A group can have either processes or child groups with limits.
const OWN: &str = "worker";
const COMMAND: &str = "command-";
/// A group stays busy for a moment after its last process ended.
const REMOVE_TRIES_MAX: u32 = 50;
const REMOVE_PAUSE: Duration = Duration::from_millis(2);

/// Returns the directory where groups for commands can be created, if one was delegated to this
/// process. Moves this process to a child group.
#[must_use]
pub fn delegated() -> Option<PathBuf> {
    let own = Membership::read().unified_directory()?;
    let top = if is_delegated(&own) {
        let inner = own.join(OWN);
        fs::create_dir_all(&inner).ok()?;
        // 0 stands for the process that writes.
        fs::write(inner.join("cgroup.procs"), "0").ok()?;
        own
    } else {
        // The worker is already in a child group, for example because it has restarted itself.
        own.parent().filter(|above| is_delegated(above))?.to_owned()
    };
    for controller in ["+memory", "+pids"] {
        // If a controller is missing, the supervisor checks those limits.
        let _absent = fs::write(top.join("cgroup.subtree_control"), controller);
    }
    for entry in fs::read_dir(&top).into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with(COMMAND) {
            // Left by a worker that was killed together with its supervisors. Groups in use stay.
            let _busy = fs::remove_dir(entry.path());
        }
    }
    Some(top)
}

fn is_delegated(group: &Path) -> bool {
    MARKS.iter().any(|mark| {
        let mut value = [0; 8];
        let read = rustix::fs::getxattr(group, *mark, &mut value);
        read.is_ok_and(|bytes| value.get(..bytes) == Some(b"1"))
    })
}

/// The group of one command. It is deleted when this is dropped.
#[derive(Debug)]
pub(crate) struct Group {
    path: PathBuf,
}

impl Group {
    /// Creates the group, with the limits that the kernel supports.
    pub fn create(top: &Path, limits: &Limits, tasks_max: u64) -> io::Result<Self> {
        let path = top.join(format!("{COMMAND}{}", std::process::id()));
        fs::create_dir(&path)?;
        let group = Self { path };
        if let Some(bytes) = limits.memory_bytes {
            let _unknown = group.write("memory.max", &bytes.to_string());
            let _unknown = group.write("memory.swap.max", "0");
        }
        let _unknown = group.write("pids.max", &tasks_max.to_string());
        Ok(group)
    }

    /// Adds a process. Processes that it starts later are in the group, too.
    pub fn add(&self, process: u32) -> io::Result<()> {
        self.write("cgroup.procs", &process.to_string())
    }

    /// Kills all processes in the group.
    pub fn kill(&self) {
        // Kernels before 5.14 do not have this file.
        let _unknown = self.write("cgroup.kill", "1");
    }

    /// Returns the exceeded limit if the kernel has killed processes of the group.
    pub fn excess(&self, limits: &Limits) -> Option<Excess> {
        let events = fs::read_to_string(self.path.join("memory.events")).ok()?;
        let killed = events
            .lines()
            .find_map(|line| line.strip_prefix("oom_kill "))?;
        let most = limits.memory_bytes?;
        (killed != "0").then_some(Excess::Memory(most))
    }

    fn write(&self, file: &str, text: &str) -> io::Result<()> {
        // Only opened, never created: if the file does not exist, the kernel does not support it.
        let file = fs::OpenOptions::new()
            .write(true)
            .open(self.path.join(file))?;
        io::Write::write_all(&mut &file, text.as_bytes())
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        for _ in 0..REMOVE_TRIES_MAX {
            match fs::remove_dir(&self.path) {
                Err(error) if error.kind() == io::ErrorKind::ResourceBusy => {
                    std::thread::sleep(REMOVE_PAUSE);
                }
                // If it cannot be removed now, that happens when the worker restarts.
                Ok(()) | Err(_) => return,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_written_where_they_are_known_and_nowhere_else() {
        let top = tempfile::tempdir().unwrap();
        let limits = Limits {
            memory_bytes: Some(1 << 20),
            ..Limits::default()
        };
        let group = Group::create(top.path(), &limits, 7).unwrap();
        assert_eq!(fs::read_dir(&group.path).unwrap().count(), 0);
        assert!(group.add(1).is_err());
        fs::write(group.path.join("memory.events"), "low 0\noom_kill 2\n").unwrap();
        assert_eq!(group.excess(&limits), Some(Excess::Memory(1 << 20)));
        fs::write(group.path.join("memory.events"), "low 0\noom_kill 0\n").unwrap();
        assert_eq!(group.excess(&limits), None);
        fs::remove_file(group.path.join("memory.events")).unwrap();
        let path = group.path.clone();
        drop(group);
        assert!(!path.exists());
    }
}
