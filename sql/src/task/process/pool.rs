//! Keeps the query processes of a worker, and kills those that must stop.
//!
//! The limit is on the memory of the worker and all these processes together. So a task may use
//! what other slots leave free, but is killed for it when there is too little.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt;
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, ExitStatus};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use rustix::process::Signal;
use vivat_engine::CancelFlag;
use vivat_shared::threads;

use super::QUERY_PROCESS_ARGUMENT;
use super::freed::FreedMemory;

/// What all processes may use beyond `--memory`. Deployments allow 256 MiB; the rest of that is for
/// the binary's code, and for what is allocated between two checks.
const OVERHEAD_BYTES: u64 = 144 << 20;
/// What a process needs before it holds any rows.
const EMPTY_PROCESS_BYTES: u64 = 16 << 20;
/// Killing a smaller process would not end a shortage.
const SMALL_PROCESS_BYTES: u64 = 48 << 20;
/// No process fills new pages faster.
const GROWTH_BYTES_PER_MS: u64 = 8 << 20;
const CHECK_INTERVAL_MS: (u64, u64) = (2, 50);
const IDLE_TIME_MAX: Duration = Duration::from_secs(30);
/// An idle process keeps its freed memory this long, for the next stage or query.
const IDLE_KEEPING_TIME: Duration = Duration::from_secs(2);
/// While memory is short, freed memory is asked back at most this often.
const ASKING_INTERVAL: Duration = Duration::from_millis(10);

pub(super) static POOL: OnceLock<Pool> = OnceLock::new();

/// Lets this process run queries in child processes, within `memory_bytes` in all. Only the first
/// call counts.
///
/// # Errors
///
/// The thread that watches them cannot start.
pub fn isolate_queries(memory_bytes: u64) -> io::Result<()> {
    if POOL.get().is_some() {
        return Ok(());
    }
    let pool = POOL.get_or_init(|| Pool {
        memory_bytes_max: memory_bytes.saturating_add(OVERHEAD_BYTES),
        keeping_bytes_max: memory_bytes / 2,
        processes: Mutex::default(),
        has_work: Condvar::new(),
    });
    // The thread ends with the worker. It starts here, because slots have a lower priority.
    threads::named("query-watch")
        .spawn(|| pool.watch())
        .map(drop)
}

pub(super) struct Pool {
    memory_bytes_max: u64,
    /// Above this use, memory is short. The processes then keep nothing that they have freed, so
    /// that none is killed for it.
    keeping_bytes_max: u64,
    processes: Mutex<Vec<Process>>,
    has_work: Condvar,
}

struct Process {
    child: Child,
    socket: Arc<UnixStream>,
    memory: MemoryGauge,
    freed: FreedMemory,
    state: State,
    is_killed_for_memory: bool,
    /// The result of [`kernel_kills`] when its attempt began.
    kernel_kills: Option<u64>,
}

/// How a process has ended.
pub(super) enum Death {
    /// The pool has killed it to free memory.
    OutOfMemory,
    /// It was killed while the kernel killed some process of the machine for memory.
    AmidKernelKill(ExitStatus),
    Other(ExitStatus),
}

enum State {
    Idle {
        since: Instant,
    },
    Busy {
        cancel: CancelFlag,
        /// The memory that its attempt was promised.
        share_bytes: u64,
    },
    /// Its attempt has yet to notice.
    Killed,
}

impl Pool {
    /// Returns the socket and the id of a process for one attempt, which must call
    /// [`Self::give_back`] or [`Self::remove`].
    pub(super) fn take(
        &self,
        cancel: &CancelFlag,
        share_bytes: usize,
    ) -> io::Result<(Arc<UnixStream>, u32)> {
        let mut processes = self.processes.lock();
        processes.retain_mut(|process| {
            process.idle_since().is_none() || matches!(process.child.try_wait(), Ok(None))
        });
        // The one that was used last most likely has the query's plan.
        let latest = (0..processes.len())
            .filter_map(|position| Some((processes[position].idle_since()?, position)))
            .max();
        let idle = latest.map(|(_, position)| processes.swap_remove(position));
        drop(processes);

        let mut process = idle.map_or_else(Process::start, Ok)?;
        process.state = State::Busy {
            cancel: cancel.clone(),
            share_bytes: share_bytes as u64,
        };
        process.kernel_kills = kernel_kills();
        let (socket, pid) = (process.socket.clone(), process.child.id());
        self.processes.lock().push(process);
        self.has_work.notify_one();
        Ok((socket, pid))
    }

    pub(super) fn give_back(&self, socket: &Arc<UnixStream>) {
        if let Some(mut process) = self.extract(socket)
            && matches!(process.state, State::Busy { .. })
        {
            process.state = State::Idle {
                since: Instant::now(),
            };
            self.processes.lock().push(process);
            self.has_work.notify_one();
        }
    }

    /// Kills a process unless it has ended, and returns how it has ended.
    pub(super) fn remove(&self, socket: &Arc<UnixStream>) -> Option<Death> {
        let mut process = self.extract(socket)?;
        process.kill();
        let status = process.child.wait().ok()?;
        // The kernel counts its kills, but does not say whom they hit.
        let is_by_kernel =
            status.signal() == Some(Signal::KILL.as_raw()) && kernel_kills() > process.kernel_kills;
        Some(if process.is_killed_for_memory {
            Death::OutOfMemory
        } else if is_by_kernel {
            Death::AmidKernelKill(status)
        } else {
            Death::Other(status)
        })
    }

    fn extract(&self, socket: &Arc<UnixStream>) -> Option<Process> {
        self.processes
            .lock()
            .extract_if(.., |process| Arc::ptr_eq(&process.socket, socket))
            .next()
    }

    fn watch(&self) {
        let own = MemoryGauge::new(std::process::id());
        let mut processes = self.processes.lock();
        loop {
            self.has_work
                .wait_while(&mut processes, |processes| processes.is_empty());
            for process in processes.iter_mut() {
                if matches!(&process.state, State::Busy { cancel, .. } if cancel.is_cancelled()) {
                    process.kill();
                }
            }
            processes.retain(|process| {
                process
                    .idle_since()
                    .is_none_or(|since| since.elapsed() < IDLE_TIME_MAX)
            });

            let used = own.bytes() + processes.iter().map(Process::bytes).sum::<u64>();
            if used > self.memory_bytes_max {
                free_memory(&mut processes);
            }
            for process in processes.iter_mut() {
                if process.owes_freed_memory(used > self.keeping_bytes_max) {
                    process.freed.ask_back();
                }
            }
            let growth = GROWTH_BYTES_PER_MS * processes.len().max(1) as u64;
            let safe_ms = self.memory_bytes_max.saturating_sub(used) / growth;
            let interval =
                Duration::from_millis(safe_ms.clamp(CHECK_INTERVAL_MS.0, CHECK_INTERVAL_MS.1));
            self.has_work.wait_for(&mut processes, interval);
        }
    }
}

/// Ends the idle processes, or else the one that is furthest above its share, or else the largest.
fn free_memory(processes: &mut Vec<Process>) {
    if processes
        .extract_if(.., |process| process.idle_since().is_some())
        .count()
        == 0
        && let Some(greediest) = processes
            .iter_mut()
            .max_by_key(|process| (process.excess_bytes(), process.bytes()))
        && (greediest.excess_bytes() > 0 || greediest.bytes() > SMALL_PROCESS_BYTES)
    {
        greediest.is_killed_for_memory = true;
        greediest.kill();
    }
}

/// Returns how many processes Linux has killed for memory, also that of a control group.
fn kernel_kills() -> Option<u64> {
    let counts = std::fs::read_to_string("/proc/vmstat").ok()?;
    let count = counts
        .lines()
        .find_map(|line| line.strip_prefix("oom_kill "))?;
    count.parse().ok()
}

impl Process {
    fn start() -> io::Result<Self> {
        let (socket, other_end) = UnixStream::pair()?;
        let mut command = Command::new(vivat_exec::own_binary());
        // Without a gauge, the pool would never learn that memory is short.
        let may_keep = MemoryGauge::new(std::process::id()).pages().is_some();
        let freed = FreedMemory::attach(&mut command, may_keep)?;
        let child = command
            .arg0("vivat")
            .arg(QUERY_PROCESS_ARGUMENT)
            .stdin(OwnedFd::from(other_end))
            // Ctrl-C is for the worker, which may let its tasks finish.
            .process_group(0)
            .spawn()?;
        Ok(Self {
            memory: MemoryGauge::new(child.id()),
            freed,
            child,
            is_killed_for_memory: false,
            kernel_kills: None,
            socket: Arc::new(socket),
            state: State::Idle {
                since: Instant::now(),
            },
        })
    }

    fn idle_since(&self) -> Option<Instant> {
        match self.state {
            State::Idle { since } => Some(since),
            State::Busy { .. } | State::Killed => None,
        }
    }

    fn owes_freed_memory(&self, is_memory_short: bool) -> bool {
        let (now, asked_at) = (Instant::now(), self.freed.asked_at);
        if is_memory_short {
            return asked_at + ASKING_INTERVAL <= now;
        }
        self.idle_since()
            .is_some_and(|since| (asked_at..now).contains(&(since + IDLE_KEEPING_TIME)))
    }

    fn excess_bytes(&self) -> u64 {
        match self.state {
            State::Busy { share_bytes, .. } => self
                .bytes()
                .saturating_sub(share_bytes + EMPTY_PROCESS_BYTES),
            State::Idle { .. } | State::Killed => 0,
        }
    }

    fn bytes(&self) -> u64 {
        match self.state {
            State::Idle { .. } | State::Busy { .. } => self.memory.bytes(),
            // Its memory is about to be free, so no other process must pay for it.
            State::Killed => 0,
        }
    }

    fn kill(&mut self) {
        let _has_ended = self.child.kill();
        self.state = State::Killed;
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
        let _nobody_asks_how = self.child.wait();
    }
}

/// Tells the resident memory of a process, without the files that it has mapped. That is 0 on
/// systems other than Linux.
struct MemoryGauge(Option<File>);

impl MemoryGauge {
    fn new(pid: u32) -> Self {
        Self(File::open(format!("/proc/{pid}/statm")).ok())
    }

    fn bytes(&self) -> u64 {
        self.pages().unwrap_or(0) * rustix::param::page_size() as u64
    }

    fn pages(&self) -> Option<u64> {
        let mut line = [0; 128];
        let length = self.0.as_ref()?.read_at(&mut line, 0).ok()?;
        let mut counts = str::from_utf8(&line[..length])
            .ok()?
            .split(' ')
            .map_while(|count| count.parse::<u64>().ok());
        let (resident, of_files) = (counts.nth(1)?, counts.next()?);
        resident.checked_sub(of_files)
    }
}
