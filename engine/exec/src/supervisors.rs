//! The worker's side of its [supervisors](super::supervisor).
//!
//! Starting this large binary takes most of the time of a short command. So a thread keeps the
//! supervisors whose commands have succeeded, for its next ones. It keeps as many as it has run at
//! once. They end with the thread, and with the worker.

use std::cell::RefCell;
use std::ffi::OsString;
use std::io;
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use vivat_engine::activity::{self, Actor, Recorded};
use vivat_mapreduce::ProgramError;

use super::system;

/// How long a supervisor may take to kill the processes that a command left.
const END_BUDGET: Duration = Duration::from_secs(40);

static SUPERVISOR: OnceLock<Vec<OsString>> = OnceLock::new();

/// Sets the program and arguments that start a process which calls [`super::supervise`]. Only the
/// first call has an effect. The default is this binary with the argument
/// [`super::SUPERVISOR_ARGUMENT`].
pub fn set_supervisor(words: Vec<OsString>) {
    // All callers pass the same words, so a second call may be ignored.
    let _set_already = SUPERVISOR.set(words);
}

/// Returns the command that starts a supervisor, with `socket` as its standard input.
pub(super) fn command(socket: UnixStream) -> Command {
    let mut command = match SUPERVISOR.get().map(Vec::as_slice) {
        Some([program, arguments @ ..]) => {
            let mut command = Command::new(program);
            command.args(arguments);
            command
        }
        Some([]) | None => {
            let mut command = Command::new(system::own_binary());
            command.arg(super::SUPERVISOR_ARGUMENT);
            command
        }
    };
    command
        .env_clear()
        .stdin(Stdio::from(OwnedFd::from(socket)))
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    command
}

thread_local! {
    /// They are not shared, because commands have the priority of the thread that started them.
    static IDLE: RefCell<Vec<Supervisor>> = const { RefCell::new(Vec::new()) };
}

/// A running supervisor. If this is dropped, it kills all processes of its command, and ends.
pub(super) struct Supervisor {
    process: Child,
    pub socket: UnixStream,
    /// The CPU time of it and its commands that attempts have counted.
    counted: Duration,
}

impl Supervisor {
    /// Returns an idle one, or starts one. Its socket blocks.
    pub fn take() -> io::Result<Self> {
        while let Some(mut idle) = IDLE.with_borrow_mut(Vec::pop) {
            if matches!(idle.process.try_wait(), Ok(None)) {
                return idle.socket.set_nonblocking(false).map(|()| idle);
            }
        }
        let (socket, theirs) = UnixStream::pair()?;
        // Ctrl-C must not reach the supervisor. The worker stops it by closing the socket.
        let process = command(theirs).process_group(0).spawn()?;
        Ok(Self {
            process,
            socket,
            counted: Duration::ZERO,
        })
    }

    /// Lets the worker watch its command for the attempt of this thread.
    pub fn watch(&self, has_launcher: bool) -> Option<Recorded> {
        activity::watch(Actor::Command {
            supervisor: self.process.id(),
            has_launcher,
        })
    }

    /// Counts the CPU time since the last call for the attempt of this thread.
    pub fn count_cpu(&mut self) {
        let more = system::cpu_time(self.process.id()).saturating_sub(self.counted);
        self.counted += more;
        vivat_engine::cpu::add(more);
    }

    /// Keeps one that has said that it waits for another request.
    pub fn keep(self) {
        IDLE.with_borrow_mut(|idle| idle.push(self));
    }
}

/// Returns an error if this thread's attempt was abandoned, because another may run its commands.
pub(super) fn check_may_run() -> Result<(), ProgramError> {
    if activity::may_run_command() {
        Ok(())
    } else {
        Err(ProgramError::refused("the attempt was abandoned"))
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        let _has_ended = self.socket.shutdown(Shutdown::Both);
        let deadline = Instant::now() + END_BUDGET;
        while let Ok(None) = self.process.try_wait() {
            if Instant::now() > deadline {
                // The supervisor has tried for long enough: stop waiting for it.
                let _gone = self.process.kill();
                let _waited = self.process.wait();
                break;
            }
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}
