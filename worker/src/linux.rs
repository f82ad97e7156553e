//! The worker's Linux-specific system calls. The module `portable` has the same functions for other
//! systems.

use std::fs;

use rustix::system::sysinfo;

/// The file in which a container finds its memory limit.
const CGROUP_MEMORY: &str = "/sys/fs/cgroup/memory.max";
/// With this niceness a slot gets about a tenth of the time of a normal thread when both want to
/// run.
const TASK_NICENESS: i32 = 10;

/// Returns the memory of this machine, or of this container if its limit is lower.
pub(crate) fn memory_bytes() -> u64 {
    let machine = sysinfo();
    let all = u64::from(machine.mem_unit).saturating_mul(machine.totalram);
    let own = fs::read_to_string(CGROUP_MEMORY).ok();
    let own = own.and_then(|text| text.trim().parse().ok());
    own.map_or(all, |own: u64| own.min(all))
}

/// Lowers the priority of a slot's thread. Heartbeats, transfers of segments and a master on the
/// same machine then get the CPU before user code does. On Linux each thread has its own priority.
pub(crate) fn yield_to_others() {
    if let Err(error) = rustix::process::setpriority_process(None, TASK_NICENESS) {
        tracing::debug!(error = %error, "cannot lower the priority of a slot");
    }
}
