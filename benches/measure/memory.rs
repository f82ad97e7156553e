//! Measures the memory and the processor time of processes, as the kernel counts it.

use std::fs;
use std::process::{Child, Command};
use std::thread;
use std::time::{Duration, Instant};

/// How often the memory of a running process is read. After its end, that is no longer possible.
const LOOK: Duration = Duration::from_millis(10);

/// Returns the peak memory of a process in KiB, or 0 if it has ended.
pub fn peak_kib(pid: u64) -> u64 {
    kib_of(pid, "VmHWM:")
}

/// Returns the peaks of a process and of all that it has started and that still run, added up.
pub fn family_peak_kib(pid: u64) -> u64 {
    family(pid).into_iter().map(peak_kib).sum()
}

/// Returns the processor time of a process and of all that it has started, also if they have ended.
pub fn family_cpu_seconds(pid: u64) -> f64 {
    let ticks = |pid: u64| -> u64 {
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        let fields = stat
            .rsplit(')')
            .next()
            .unwrap_or_default()
            .split_whitespace();
        fields
            .skip(11)
            .take(4)
            .filter_map(|ticks| ticks.parse::<u64>().ok())
            .sum()
    };
    // Linux reports hundredths of a second, whatever its own clock has.
    family(pid).into_iter().map(ticks).sum::<u64>() as f64 / 100.0
}

/// Returns the current memory of a process in KiB.
pub fn resident_kib(pid: u64) -> u64 {
    kib_of(pid, "VmRSS:")
}

fn kib_of(pid: u64, field: &str) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    status
        .lines()
        .find_map(|line| line.strip_prefix(field))
        .and_then(|rest| rest.trim().strip_suffix(" kB"))
        .and_then(|kib| kib.trim().parse().ok())
        .unwrap_or(0)
}

/// A process that has succeeded.
#[derive(Debug, Clone, Copy)]
pub struct Ended {
    /// From its start to its exit.
    pub took: Duration,
    /// Peak memory of the process and its descendants together, as far as it was seen.
    pub peak_kib: u64,
}

/// Runs a command to its end. Panics if it fails.
pub fn run(command: &mut Command) -> Ended {
    let started = Instant::now();
    let mut child = command
        .spawn()
        .unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let mut peak_kib = 0;
    loop {
        if let Some(took) = ended(&mut child, started, command) {
            return Ended { took, peak_kib };
        }
        let family = family(u64::from(child.id()));
        peak_kib = peak_kib.max(family.into_iter().map(resident_kib).sum());
        // The wait is short at first, so that the end of a short process is noticed at once.
        thread::sleep(LOOK.min(started.elapsed() / 50));
    }
}

fn ended(child: &mut Child, started: Instant, command: &Command) -> Option<Duration> {
    let status = child.try_wait().expect("it is our child")?;
    let took = started.elapsed();
    assert!(status.success(), "{command:?}: {status}");
    Some(took)
}

/// Returns a process and all that it started.
fn family(pid: u64) -> Vec<u64> {
    let mut all = vec![pid];
    let mut next = 0;
    while let Some(&pid) = all.get(next) {
        next += 1;
        all.extend(children(pid));
    }
    all
}

/// Returns a process's children. Each of its threads lists those that it started.
fn children(pid: u64) -> Vec<u64> {
    let Ok(threads) = fs::read_dir(format!("/proc/{pid}/task")) else {
        return Vec::new();
    };
    let lists = threads.flatten().map(|thread| {
        let list = thread.path().join("children");
        fs::read_to_string(list).unwrap_or_default()
    });
    let pids = lists.flat_map(|list| {
        let pids = list.split_whitespace().map(str::parse::<u64>);
        pids.flatten().collect::<Vec<_>>()
    });
    pids.collect()
}
