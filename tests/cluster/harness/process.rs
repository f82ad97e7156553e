//! One process of the product, which logs to a file.
//!
//! `kill` also reaps the process, so its pid is gone when `kill` returns. Dropping a
//! [`Process`] kills it.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process, test_kill_process};

use super::POLL_INTERVAL;
use super::costs::Account;

/// How many of a log's last lines a failed test prints.
const TAIL_LINES: usize = 30;
const TAIL_LINE_CHARS: usize = 240;

/// A child process of the test.
pub struct Process {
    name: String,
    child: Child,
    account: Account,
    log: PathBuf,
}

impl Process {
    /// Starts it without stdin. Its output is appended to `log`.
    pub fn spawn(name: &str, mut command: Command, log: &Path) -> Self {
        let file = File::options()
            .create(true)
            .append(true)
            .open(log)
            .unwrap_or_else(|error| panic!("{}: {error}", log.display()));
        let again = file.try_clone().expect("a log file can be shared");
        let child = command
            .stdin(Stdio::null())
            .stdout(file)
            .stderr(again)
            .spawn()
            .unwrap_or_else(|error| panic!("cannot start {name}: {error}"));
        Self {
            name: name.to_owned(),
            child,
            account: Account::current(),
            log: log.to_owned(),
        }
    }

    /// Sends SIGKILL and reaps the process.
    pub fn kill(&mut self) {
        // This fails only if the process has already ended, which is fine.
        let _ended = self.child.kill();
        self.account.wait(&mut self.child);
    }

    /// Sends SIGSTOP: the process stays alive but does nothing.
    pub fn pause(&self) {
        self.signal(Signal::STOP);
    }

    /// Sends SIGCONT.
    pub fn resume(&self) {
        self.signal(Signal::CONT);
    }

    /// Sends SIGTERM, which asks the process to end.
    pub fn terminate(&self) {
        self.signal(Signal::TERM);
    }

    /// Its exit status, or `None` while it runs.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.account.try_wait(&mut self.child)
    }

    /// Waits until the process has ended by itself. Fails if that takes longer than `within`.
    pub fn await_end(&mut self, within: Duration) -> ExitStatus {
        let began = Instant::now();
        loop {
            if let Some(status) = self.exit_status() {
                return status;
            }
            let late = began.elapsed() > within;
            assert!(!late, "still running after {within:?}\n{}", self.log_tail());
            // Only a pause between two polls.
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// True if no process has its pid any more.
    pub fn is_gone(&self) -> bool {
        test_kill_process(self.raw_pid()).is_err()
    }

    /// The last lines of its log, for messages.
    pub fn log_tail(&self) -> String {
        let text = fs::read(&self.log).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let lines: Vec<String> = text
            .lines()
            .map(|line| line.chars().take(TAIL_LINE_CHARS).collect())
            .collect();
        let from = lines.len().saturating_sub(TAIL_LINES);
        format!("--- {} ---\n{}\n", self.name, lines[from..].join("\n"))
    }

    /// Its whole log.
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.log).unwrap_or_default()).into_owned()
    }

    /// Its process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    fn raw_pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }

    fn signal(&self, signal: Signal) {
        kill_process(self.raw_pid(), signal)
            .unwrap_or_else(|error| panic!("cannot signal {}: {error}", self.name));
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}
