//! The worker's Linux-specific system calls. The module `portable` has the same functions for other
//! systems.

use std::fs::{self, File};
use std::io;
use std::num::NonZeroU64;
use std::ops::Range;
use std::path::Path;

use rustix::fs::{Advice, Mode, OFlags, fadvise};
use rustix::system::sysinfo;
use vivat_proto::v1::MachineLoad;

use crate::usage::{CommandUsage, ThreadReads, ThreadUsage};

/// With this niceness a slot gets about a tenth of the time of a normal thread when both want to
/// run.
const TASK_NICENESS: i32 = 10;
/// The names of the kernel's functions in which a thread sleeps between two polls contain these.
const POLLING_FUNCTIONS: [&str; 4] = ["futex", "poll", "select", "nanosleep"];
/// A command with more processes is not measured.
const PROCESSES_MAX: usize = 256;
/// The kernel cuts advice to the size of the device's read-ahead, which is this by default.
const ADVICE_BYTES: usize = 128 * 1024;

thread_local! {
    static THREAD_ID: u32 = rustix::thread::gettid().as_raw_nonzero().get().cast_unsigned();
}

/// Returns the memory of this machine, or the lowest limit of this process's control groups.
#[must_use]
pub fn usable_memory_bytes() -> u64 {
    machine_memory_bytes().min(vivat_exec::group_memory_bytes().unwrap_or(u64::MAX))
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

/// Creates a file in a directory that has no name there.
pub(crate) fn create_unnamed(directory: &Path) -> io::Result<File> {
    let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC;
    Ok(rustix::fs::open(directory, flags, Mode::RUSR | Mode::WUSR)?.into())
}

/// Asks the kernel to begin reading a range of a file into its cache.
pub(crate) fn read_ahead(file: &File, range: Range<u64>) {
    let bytes = NonZeroU64::new(ADVICE_BYTES as u64);
    for offset in range.step_by(ADVICE_BYTES) {
        fadvise(file, offset, bytes, Advice::WillNeed).ok();
    }
}

/// Returns what the calling thread has read, if the kernel counts it.
pub(crate) fn own_reads() -> Option<ThreadReads> {
    let counters = fs::read_to_string("/proc/thread-self/io").ok()?;
    let bytes = |name: &str| {
        let number = counters.lines().find_map(|line| line.strip_prefix(name))?;
        number.trim().parse::<u64>().ok()
    };
    Some(ThreadReads {
        returned_bytes: bytes("rchar:")?,
        disk_bytes: bytes("read_bytes:")?,
    })
}

/// Returns the system's number of the calling thread.
pub(crate) fn thread_id() -> u32 {
    THREAD_ID.with(|id| *id)
}

/// Returns the counters of a thread of this process.
pub(crate) fn own_thread(thread: u32) -> Option<ThreadUsage> {
    thread_usage(Path::new(&format!("/proc/self/task/{thread}")))
}

/// Returns the numbers and the counters of all threads of a process.
pub(crate) fn threads_of(pid: u32) -> Option<Vec<(u32, ThreadUsage)>> {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).ok()?;
    threads
        .map(|thread| {
            let thread = thread.ok()?;
            let number = thread.file_name().to_str()?.parse().ok()?;
            Some((number, thread_usage(&thread.path())?))
        })
        .collect()
}

fn thread_usage(directory: &Path) -> Option<ThreadUsage> {
    let stat = Stat::read(directory)?;
    let status = fs::read(directory.join("status")).ok()?;
    let status = String::from_utf8_lossy(&status);
    let sleeps = status
        .lines()
        .find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"))?;
    Some(ThreadUsage {
        cpu_ms: stat.own_ms,
        sleeps: sleeps.trim().parse().ok()?,
        is_in_io: stat.state == 'D' || (stat.state == 'S' && sleeps_in_io(directory)),
    })
}

/// Returns false also if the kernel does not tell where a thread sleeps.
fn sleeps_in_io(directory: &Path) -> bool {
    let function = fs::read_to_string(directory.join("wchan")).unwrap_or_default();
    !matches!(function.trim(), "" | "0")
        && !POLLING_FUNCTIONS.iter().any(|name| function.contains(name))
}

/// Measures the processes below a supervisor. Its own time is left out, because it polls them.
pub(crate) fn command_usage(supervisor: u32) -> Option<CommandUsage> {
    let (mut usage, mut pids) = (CommandUsage::default(), vec![supervisor]);
    for _ in 0..PROCESSES_MAX {
        let Some(pid) = pids.pop() else {
            return Some(usage);
        };
        let directory = format!("/proc/{pid}");
        let Some(stat) = Stat::read(Path::new(&directory)) else {
            // Any other process may be hidden from this user.
            return (pid == supervisor).then_some(usage);
        };
        usage.cpu_ms += stat.reaped_ms;
        if pid != supervisor {
            usage.cpu_ms += stat.own_ms;
            usage.live_processes += usize::from(stat.state != 'Z');
        }
        let children = fs::read_to_string(format!("{directory}/task/{pid}/children")).ok()?;
        for child in children.split_whitespace() {
            pids.push(child.parse().ok()?);
        }
    }
    None
}

/// Some fields of the file `stat` of a process or a thread.
struct Stat {
    state: char,
    own_ms: u64,
    /// The processor time of the children that it has waited for.
    reaped_ms: u64,
}

impl Stat {
    fn read(directory: &Path) -> Option<Self> {
        let stat = fs::read(directory.join("stat")).ok()?;
        // The name before these fields may contain anything.
        let fields = str::from_utf8(&stat[memchr::memrchr(b')', &stat)? + 1..]).ok()?;
        let fields: Vec<&str> = fields.split_whitespace().collect();
        let ms = |position: usize| {
            let ticks: u64 = fields.get(position)?.parse().ok()?;
            Some(ticks * 1_000 / rustix::param::clock_ticks_per_second())
        };
        Some(Self {
            state: fields.first()?.chars().next()?,
            own_ms: ms(11)? + ms(12)?,
            reaped_ms: ms(13)? + ms(14)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thread_that_sleeps_once_more_is_seen_to() {
        let before = own_thread(thread_id()).unwrap();
        while own_thread(thread_id()).unwrap().sleeps == before.sleeps {
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
        assert!(!own_thread(thread_id()).unwrap().is_in_io);
    }
}
