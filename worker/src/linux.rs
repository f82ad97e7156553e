//! The worker's Linux-specific system calls. The module `portable` has the same functions for other
//! systems.

use std::fs;
use std::path::Path;

use rustix::system::sysinfo;
use vivat_proto::v1::MachineLoad;

/// The file in which a container finds its memory limit.
const CGROUP_MEMORY: &str = "/sys/fs/cgroup/memory.max";
/// With this niceness a slot gets about a tenth of the time of a normal thread when both want to
/// run.
const TASK_NICENESS: i32 = 10;

/// Returns the memory of this machine, or of this container if its limit is lower.
pub(crate) fn memory_bytes() -> u64 {
    let all = machine_memory_bytes();
    let own = fs::read_to_string(CGROUP_MEMORY).ok();
    let own = own.and_then(|text| text.trim().parse().ok());
    own.map_or(all, |own: u64| own.min(all))
}

/// Returns the memory of this machine, or the lowest limit of this process's control groups.
#[must_use]
pub fn usable_memory_bytes() -> u64 {
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    groups
        .lines()
        .filter_map(|line| group_limit_bytes(Path::new("/sys/fs/cgroup"), line))
        .fold(memory_bytes(), u64::min)
}

/// Returns true if a control group gives this process less memory than the machine has.
#[must_use]
pub fn is_memory_limited() -> bool {
    usable_memory_bytes() < machine_memory_bytes()
}

fn machine_memory_bytes() -> u64 {
    let machine = sysinfo();
    u64::from(machine.mem_unit).saturating_mul(machine.totalram)
}

/// Returns the lowest limit of the group in a line of `/proc/self/cgroup`, and of those above it.
/// A container may see the host's path in that line, and its own group at the top.
fn group_limit_bytes(mounts: &Path, line: &str) -> Option<u64> {
    let (controllers, group) = line.split_once(':')?.1.split_once(":/")?;
    let (top, file) = match controllers {
        "" => (mounts.to_owned(), "memory.max"),
        "memory" => (mounts.join("memory"), "memory.limit_in_bytes"),
        _ => return None,
    };
    Path::new(group)
        .ancestors()
        .filter_map(|group| fs::read_to_string(top.join(group).join(file)).ok())
        .filter_map(|limit| limit.trim().parse().ok())
        .min()
}

/// Returns the load of the whole machine.
pub(crate) fn machine_load() -> Option<MachineLoad> {
    let (times, memory) = (
        fs::read_to_string("/proc/stat").ok()?,
        fs::read_to_string("/proc/meminfo").ok()?,
    );
    // Later numbers are parts of the first eight. The fourth and fifth are idle time.
    let ticks: Vec<u64> = times
        .split_whitespace()
        .skip(1)
        .take(8)
        .map_while(|it| it.parse().ok())
        .collect();
    let bytes = |name| {
        let kib = memory.split_once(name)?.1.split_whitespace().next()?;
        kib.parse::<u64>().ok()?.checked_mul(1_024)
    };
    Some(MachineLoad {
        ticks: ticks.iter().sum(),
        idle_ticks: ticks.get(3..5)?.iter().sum(),
        memory_bytes: bytes("MemTotal:")?,
        memory_available_bytes: bytes("MemAvailable:")?,
    })
}

/// Lowers the priority of a slot's thread. Heartbeats, transfers of segments and a master on the
/// same machine then get the CPU before user code does. On Linux each thread has its own priority.
pub(crate) fn yield_to_others() {
    if let Err(error) = rustix::process::setpriority_process(None, TASK_NICENESS) {
        tracing::debug!(error = %error, "cannot lower the priority of a slot");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lowest_limit_above_a_process_counts_in_both_versions_of_control_groups() {
        let mounts = tempfile::tempdir().unwrap();
        for (file, limit) in [
            ("a/memory.max", "500\n"),
            ("a/b/memory.max", "900\n"),
            ("c/memory.max", "max\n"),
            ("memory/memory.limit_in_bytes", "400\n"),
        ] {
            let path = mounts.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, limit).unwrap();
        }
        let limits = ["0::/a/b", "0::/c", "4:memory:/docker/1f", "1:cpu:/a"]
            .map(|line| group_limit_bytes(mounts.path(), line));
        assert_eq!(limits, [Some(500), None, Some(400), None]);
    }
}
