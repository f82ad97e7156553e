//! Finds, measures and kills the descendants of this process.

use std::collections::HashMap;
use std::os::unix::fs::MetadataExt;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, getpid, kill_process};

/// Limit for the processes of one measurement, in case they multiply faster than they are read.
const MEASURED_MAX: usize = 1_000;

/// A process, as described by `/proc/PID/stat`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Process {
    pid: i32,
    parent: i32,
    /// Pages in memory.
    pages: u64,
}

/// Totals of all descendants of this process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Below {
    /// Number of processes.
    pub processes: u64,
    /// Bytes in memory. Pages that several processes share are counted for each. The files of
    /// `memfd_create` count, too.
    pub memory_bytes: u64,
}

/// Counts the descendants.
pub(crate) fn below() -> Below {
    let mut by_parent: HashMap<i32, Vec<Process>> = HashMap::new();
    for process in pids().filter_map(look) {
        by_parent.entry(process.parent).or_default().push(process);
    }
    let mut below = Below::default();
    let mut pages: u64 = 0;
    let mut parents = vec![this()];
    let mut files = HashMap::new();
    while let Some(parent) = parents.pop() {
        // Entries are removed, so the loop ends even if pids were reused while they were read.
        for process in by_parent.remove(&parent).unwrap_or_default() {
            pages = pages.saturating_add(process.pages);
            below.processes += 1;
            parents.push(process.pid);
            files.extend(memory_files(process.pid));
        }
    }
    let mapped = pages.saturating_mul(rustix::param::page_size() as u64);
    below.memory_bytes = files.into_values().fold(mapped, u64::saturating_add);
    below
}

/// Returns the inodes and bytes of the open files of a process that exist only in memory.
fn memory_files(pid: i32) -> impl Iterator<Item = (u64, u64)> {
    const BLOCK_BYTES: u64 = 512;
    let open = std::fs::read_dir(format!("/proc/{pid}/fd"));
    open.into_iter().flatten().flatten().filter_map(|entry| {
        let name = std::fs::read_link(entry.path()).ok()?;
        if !name.as_os_str().as_encoded_bytes().starts_with(b"/memfd:") {
            return None;
        }
        let file = std::fs::metadata(entry.path()).ok()?;
        Some((file.ino(), file.blocks().saturating_mul(BLOCK_BYTES)))
    })
}

/// Returns the CPU time of a child and of all its descendants, also of those that have ended.
pub(crate) fn cpu_time(child: u32) -> Duration {
    // A parent is read before its children, so one that it reaps meanwhile does not count twice.
    let (mut pids, mut ticks) = (vec![child.to_string()], 0);
    for _ in 0..MEASURED_MAX {
        let Some(pid) = pids.pop() else { break };
        let stat = std::fs::read(format!("/proc/{pid}/stat")).unwrap_or_default();
        // These are the times in user and kernel mode, of itself and of its reaped children.
        let times = fields(&stat).into_iter().flatten().skip(11).take(4);
        ticks += times
            .filter_map(|time| time.parse::<u64>().ok())
            .sum::<u64>();

        let children = std::fs::read_to_string(format!("/proc/{pid}/task/{pid}/children"));
        pids.extend(
            children
                .unwrap_or_default()
                .split_whitespace()
                .map(str::to_owned),
        );
    }
    Duration::from_millis(ticks * 1_000 / rustix::param::clock_ticks_per_second())
}

/// Kills all current descendants of this process.
///
/// Stops them all before it kills any. Killing them one by one would make room under the process
/// limit, and a fork bomb would fill it again. Stopped processes still count against the limit, and
/// their pids are not reused, because nothing reaps them yet.
pub(crate) fn kill_all(deadline: Instant) {
    let mut herd = Descendants::new();
    while herd.stop_newcomers() && Instant::now() < deadline {}
    herd.kill();
}

/// Known processes by pid, and whether they are descendants.
struct Descendants {
    known: HashMap<i32, bool>,
}

impl Descendants {
    fn new() -> Self {
        Self {
            known: HashMap::from([(this(), true)]),
        }
    }

    /// Stops descendants that were not seen before. Returns false if there are none. It reads only
    /// new pids, to outrun a fork bomb.
    fn stop_newcomers(&mut self) -> bool {
        let unknown = pids().filter(|pid| !self.known.contains_key(pid));
        let mut fresh: Vec<Process> = unknown.filter_map(look).collect();
        let mut stopped = false;
        loop {
            let before = fresh.len();
            // A process may be listed before its parent. If the parent is unknown, check again
            // later, because the parent may have just ended.
            fresh.retain(|process| match self.known.get(&process.parent) {
                Some(&ours) => {
                    if ours {
                        signal(process.pid, Signal::STOP);
                        stopped = true;
                    }
                    self.known.insert(process.pid, ours);
                    false
                }
                None if process.parent == 0 => {
                    self.known.insert(process.pid, false);
                    false
                }
                None => true,
            });
            if fresh.len() == before {
                return stopped;
            }
        }
    }

    fn kill(self) {
        let ours = self.known.into_iter().filter(|(_, ours)| *ours);
        for (pid, _) in ours.filter(|(pid, _)| *pid != this()) {
            signal(pid, Signal::KILL);
        }
    }
}

fn this() -> i32 {
    getpid().as_raw_nonzero().get()
}

fn signal(pid: i32, signal: Signal) {
    if let Some(pid) = Pid::from_raw(pid) {
        // The process may have ended, or belong to another user.
        let _gone = kill_process(pid, signal);
    }
}

fn pids() -> impl Iterator<Item = i32> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok())
}

/// Returns `None` if the process has ended or cannot be read.
fn look(pid: i32) -> Option<Process> {
    parse(pid, &std::fs::read(format!("/proc/{pid}/stat")).ok()?)
}

/// Returns the fields of `stat` after the name, which may contain anything.
fn fields(stat: &[u8]) -> Option<impl Iterator<Item = &str>> {
    let name_end = memchr::memrchr(b')', stat)?;
    Some(
        str::from_utf8(&stat[name_end + 1..])
            .ok()?
            .split_ascii_whitespace(),
    )
}

/// Parses `stat`. The parent is the second field, and pages in memory are the 22nd.
fn parse(pid: i32, stat: &[u8]) -> Option<Process> {
    let mut fields = fields(stat)?;
    let parent = fields.nth(1)?.parse().ok()?;
    // Two fields were already read.
    let pages = fields.nth(19)?.parse().ok()?;
    Some(Process { pid, parent, pages })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_with_brackets_and_spaces_does_not_move_the_fields() {
        let stat = b"7 (a) b (c)) S 3 7 7 0 -1 4194560 1 2 3 4 5 6 7 8 20 0 1 0 999 4096 42 18 1";
        let expected = Process {
            pid: 7,
            parent: 3,
            pages: 42,
        };
        assert_eq!(parse(7, stat), Some(expected));
        assert_eq!(parse(7, b"7 (a"), None);
        assert_eq!(parse(7, b""), None);
    }

    #[test]
    fn this_process_is_among_those_that_are_seen() {
        assert!(pids().any(|pid| pid == this()));
        assert!(look(this()).unwrap().pages > 0);
    }
}
