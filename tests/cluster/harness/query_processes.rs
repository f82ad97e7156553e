//! Finds the query processes of a worker, and sends them signals.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

/// How soon [`StoppedQueries`] finds a new process.
const LOOK_INTERVAL: Duration = Duration::from_millis(20);

/// The children of one worker that run queries.
#[derive(Debug)]
pub struct QueryProcesses(Vec<Pid>);

impl QueryProcesses {
    /// Finds those that a worker has now.
    pub fn find(worker: u32) -> Self {
        let children = of_threads(worker, "children");
        let runs_queries = |child: &&str| {
            let line = fs::read_to_string(format!("/proc/{child}/cmdline"));
            line.is_ok_and(|line| line.contains("query-process"))
        };
        let pids = children.split_whitespace().filter(runs_queries);
        Self(
            pids.filter_map(|pid| Pid::from_raw(pid.parse().ok()?))
                .collect(),
        )
    }

    /// Returns true if a thread of the worker is blocked in reading from a process's socket.
    pub fn is_awaited_by(worker: u32) -> bool {
        of_threads(worker, "wchan").contains("unix_stream")
    }

    /// Returns true if there is at least one.
    pub fn exist(&self) -> bool {
        !self.0.is_empty()
    }

    /// Returns the threads of the one that has most.
    pub fn threads(&self) -> usize {
        let threads = |pid: &Pid| {
            fs::read_dir(format!("/proc/{}/task", pid.as_raw_nonzero())).map_or(0, Iterator::count)
        };
        self.0.iter().map(threads).max().unwrap_or(0)
    }

    /// Stops them, so that the next attempt waits in one.
    pub fn pause(&self) {
        self.signal(Signal::STOP);
    }

    /// Sends a signal to those that their worker has not ended meanwhile.
    pub fn signal(&self, signal: Signal) {
        for pid in &self.0 {
            kill_process(*pid, signal).ok();
        }
    }
}

/// Stops all query processes of a worker, also those that it starts later, until it is dropped.
pub struct StoppedQueries {
    has_struck: Arc<AtomicBool>,
    end: mpsc::Sender<()>,
    thread: Option<JoinHandle<()>>,
}

impl StoppedQueries {
    pub fn start(worker: u32) -> Self {
        let (end, ended) = mpsc::channel();
        let has_struck = Arc::new(AtomicBool::new(false));
        let struck = Arc::clone(&has_struck);
        let thread = thread::spawn(move || {
            while ended.recv_timeout(LOOK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let processes = QueryProcesses::find(worker);
                processes.pause();
                struck.fetch_or(processes.exist(), Ordering::SeqCst);
            }
            QueryProcesses::find(worker).signal(Signal::CONT);
        });
        Self {
            has_struck,
            end,
            thread: Some(thread),
        }
    }

    /// Returns true if it has stopped a process.
    pub fn has_struck(&self) -> bool {
        self.has_struck.load(Ordering::SeqCst)
    }
}

impl Drop for StoppedQueries {
    fn drop(&mut self) {
        self.end.send(()).ok();
        if let Some(thread) = self.thread.take() {
            thread.join().ok();
        }
    }
}

/// Returns a file of `/proc` for all threads of a process, one after the other.
fn of_threads(process: u32, file: &str) -> String {
    let threads = fs::read_dir(format!("/proc/{process}/task"))
        .into_iter()
        .flatten()
        .flatten();
    threads
        .filter_map(|thread| fs::read_to_string(thread.path().join(file)).ok())
        .collect()
}
