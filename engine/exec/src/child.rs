//! Runs a command for a task.
//!
//! One thread does everything: it writes the command's input, reads its output and its standard
//! error, whichever is ready, and checks whether the attempt was told to stop. So a command can
//! never block the task forever, whether it prints without reading, reads without printing, or does
//! neither.
//!
//! A command may stop reading early. The rest of its input is dropped.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::Path;
use std::time::Instant;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{Errno, ioctl_fionbio, read, write};
use vivat_engine::activity::{self, Recorded};
use vivat_engine::disk;
use vivat_mapreduce::{Attempt, CounterSet, ProgramError};
use vivat_shared::health::Wait;

use super::environment;
use super::lines::{LINE_BYTES_MAX, LineError, Lines};
use super::sandbox::Sandbox;
use super::script;
use super::settings::{Role, Settings, limits};
use super::stderr::StderrParser;
use super::supervisor::{FILES_MAX, PROCESSES_MAX};
use super::supervisors::{Supervisor, check_may_run};
use super::system::{self, Lease};
use super::wire::{self, CommandSpec, Excess, Report, SupervisorRequest};
use super::workdir::WorkDir;

/// Bytes of one read.
const READ_BYTES: usize = 64 * 1024;
/// This many reads empty a pipe.
const LOG_READS_MAX: usize = 17;

/// How soon a request to stop is noticed.
const TURN: Timespec = Timespec {
    tv_sec: 0,
    tv_nsec: 100_000_000,
};
/// Receives a line that the command printed, without its line end. For `each` it receives the
/// bytes as they come.
pub(super) type Sink<'s> = dyn FnMut(&[u8]) -> Result<(), ProgramError> + 's;

/// The settings of one command. Those that all commands of the step share are in `settings`.
pub(super) struct Start<'s, 't> {
    pub settings: &'t Settings,
    pub role: Role,
    /// Added after the command's own arguments.
    pub more_arguments: Vec<Vec<u8>>,
    pub environment: BTreeMap<String, Vec<u8>>,
    pub directory: &'s WorkDir,
    pub attempt: Attempt<'t>,
    pub counters: &'t CounterSet,
}

/// A running command. If this is dropped, the command and everything that it started are killed.
pub(super) struct Child<'t> {
    settings: &'t Settings,
    role: Role,
    attempt: Attempt<'t>,
    directory: Vec<u8>,
    /// `None` when no process of the command is left.
    supervisor: Option<Supervisor>,
    answer: Vec<u8>,
    report: Option<Report>,
    input: Option<OwnedFd>,
    output: Option<OwnedFd>,
    errors: Option<OwnedFd>,
    lines: Lines,
    stderr: StderrParser<'t>,
    buffer: Vec<u8>,
    moved_at: Instant,
    moves: u64,
    is_launcher: bool,
    _watched: Option<Recorded>,
}

/// A running command that no attempt uses. If this is dropped, the command is killed.
pub(super) struct Process {
    directory: Vec<u8>,
    supervisor: Supervisor,
    pipes: [OwnedFd; 3],
    buffer: Vec<u8>,
    is_launcher: bool,
}

impl Process {
    /// Returns false if the command has ended, or has printed something that nobody asked for.
    pub fn is_idle(&self) -> bool {
        let mut fds = [
            PollFd::new(&self.supervisor.socket, PollFlags::IN),
            PollFd::new(&self.pipes[1], PollFlags::IN),
        ];
        poll(&mut fds, Some(&Timespec::default())) == Ok(0)
    }
}

/// What was done in one turn.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Turn {
    /// Something was read, written or closed.
    Moved,
    /// Nothing was ready.
    Idle,
}

impl<'t> Child<'t> {
    pub fn start(start: Start<'_, 't>) -> Result<Self, ProgramError> {
        Self::spawn(start, false)
    }

    /// Starts the launcher of `each`, confined as the command would be.
    pub fn start_launcher(start: Start<'_, 't>) -> Result<Self, ProgramError> {
        Self::spawn(start, true)
    }

    fn spawn(start: Start<'_, 't>, is_launcher: bool) -> Result<Self, ProgramError> {
        let (settings, role) = (start.settings, start.role);
        let failed = |error: io::Error| {
            let shown = settings.shown(role);
            ProgramError::refused(format!("cannot run {role} `{shown}`: {error}"))
        };
        let program = settings.program(role);
        if settings.guest.is_some() && !start.directory.has(program.as_bytes()) {
            let detail = format!("the job has no side file `{program}`");
            return Err(ProgramError::no_command(program, detail));
        }
        let sandbox = start.directory.sandbox();
        let request = SupervisorRequest::Supervise(CommandSpec {
            words: if is_launcher { vec![] } else { words(&start)? },
            environment: environment::with_secrets(start.environment, role, start.attempt.host)?
                .into_iter()
                .map(|(name, value)| (name.into_bytes(), value))
                .collect(),
            directory: start.directory.bytes(),
            limits: limits(settings, start.attempt.host),
            confinement: sandbox.map(|sandbox| sandbox.confinement.clone()),
            groups: start.attempt.host.rules().groups.clone(),
            guest: settings.guest,
        });
        let (ours, theirs) = pipes(sandbox).map_err(failed)?;
        let process = Process {
            directory: start.directory.bytes(),
            supervisor: Supervisor::take().map_err(failed)?,
            pipes: ours,
            buffer: vec![0; READ_BYTES],
            is_launcher,
        };
        let child = Self::attach(process, settings, role, start.attempt, start.counters);
        // A process of `each` does nothing until it is fed, and a setup may be repeated.
        if !matches!(role, Role::Each | Role::Setup) {
            check_may_run()?;
        }
        let lease = sandbox.and_then(|sandbox| sandbox.lease.as_ref());
        let kept = lease.map(Lease::socket);
        let descriptors: Vec<&OwnedFd> = theirs.iter().chain(kept).collect();
        if let Some(Supervisor { socket, .. }) = &child.supervisor {
            wire::send_request(socket, &request, &descriptors).map_err(failed)?;
            socket.set_nonblocking(true).map_err(failed)?;
        }
        Ok(child)
    }

    /// Lets a running command work for an attempt.
    pub fn attach(
        process: Process,
        settings: &'t Settings,
        role: Role,
        attempt: Attempt<'t>,
        counters: &'t CounterSet,
    ) -> Self {
        let [input, output, errors] = process.pipes.map(Some);
        Self {
            settings,
            role,
            attempt,
            directory: process.directory,
            is_launcher: process.is_launcher,
            _watched: process.supervisor.watch(process.is_launcher),
            supervisor: Some(process.supervisor),
            answer: Vec::new(),
            report: None,
            input,
            output,
            errors,
            lines: Lines::default(),
            stderr: StderrParser::new(attempt.host, counters),
            buffer: process.buffer,
            moved_at: Instant::now(),
            moves: 0,
        }
    }

    /// Lets the command run on for another attempt. Returns `None` if it has ended.
    pub fn detach(mut self) -> Option<Process> {
        self.supervisor.as_mut()?.count_cpu();
        Some(Process {
            supervisor: self.supervisor.take().filter(|_| self.answer.is_empty())?,
            pipes: [self.input.take()?, self.output.take()?, self.errors.take()?],
            directory: std::mem::take(&mut self.directory),
            buffer: std::mem::take(&mut self.buffer),
            is_launcher: self.is_launcher,
        })
    }

    /// Waits a moment for output. Returns false if the command has ended.
    pub fn wait(&mut self, sink: &mut Sink<'_>) -> Result<bool, ProgramError> {
        self.turn(false, sink)?;
        Ok(self.supervisor.is_some())
    }

    /// Reads what the command has written to standard error so far.
    pub fn read_log(&mut self) -> Result<(), ProgramError> {
        for _ in 0..LOG_READS_MAX {
            let before = self.moves;
            self.read_errors()?;
            if self.moves == before {
                break;
            }
        }
        self.stderr.finish();
        Ok(())
    }

    /// Writes data to the command's input, and reads its output meanwhile. Data that the command
    /// does not want to read is dropped.
    pub fn feed(&mut self, mut data: &[u8], sink: &mut Sink<'_>) -> Result<(), ProgramError> {
        check_may_run()?;
        self.moved_at = Instant::now();
        while !data.is_empty() && self.input.is_some() {
            if !self.write(&mut data)? {
                self.turn(true, sink)?;
            }
            if self.report.is_some() || self.supervisor.is_none() {
                // The command has ended, so nothing reads its input.
                self.input = None;
            }
        }
        match &self.report {
            Some(report) => self.judge(&report.clone()),
            None => Ok(()),
        }
    }

    /// Returns true if the supervisor has killed the command because its disk is full.
    pub fn has_filled_disk(&self) -> bool {
        matches!(
            self.report,
            Some(Report::Ended {
                excess: Some(Excess::Disk),
                ..
            })
        )
    }

    /// Returns the reader of its standard error.
    pub fn stderr(&mut self) -> &mut StderrParser<'t> {
        &mut self.stderr
    }

    /// Closes the command's input, and reads its output until it ends.
    pub fn finish(mut self, sink: &mut Sink<'_>) -> Result<(), ProgramError> {
        self.input = None;
        self.moved_at = Instant::now();
        while self.supervisor.is_some() {
            self.turn(false, sink)?;
        }
        // All processes that could write are dead, but their output may still be in the pipes.
        while self.output.is_some() || self.errors.is_some() {
            if self.turn(false, sink)? == Turn::Idle {
                break;
            }
        }
        if let Some(rest) = self.lines.finish() {
            sink(&rest)?;
        }
        self.stderr.finish();
        match self.report.take() {
            Some(report) => self.judge(&report),
            None => Err(ProgramError::new(format!(
                "the result of {} is unknown, because its supervisor was killed",
                self.named()
            ))),
        }
    }

    /// Writes as much as fits. Returns false if the pipe is full.
    fn write(&mut self, data: &mut &[u8]) -> Result<bool, ProgramError> {
        let Some(input) = &self.input else {
            return Ok(true);
        };
        match write(input, data) {
            Ok(written) => {
                *data = &data[written..];
                self.moved();
                Ok(true)
            }
            Err(Errno::INTR) => Ok(true),
            Err(Errno::AGAIN) => Ok(false),
            // The command has closed its input, as `head` does.
            Err(Errno::PIPE) => {
                self.input = None;
                Ok(true)
            }
            Err(error) => Err(self.broken(error)),
        }
    }

    fn moved(&mut self) {
        self.moved_at = Instant::now();
        self.moves += 1;
        activity::advance();
    }

    /// Waits until something is ready, and handles it. Returns an error if the attempt must stop,
    /// or if the command has done nothing for too long.
    fn turn(&mut self, is_writing: bool, sink: &mut Sink<'_>) -> Result<Turn, ProgramError> {
        let [output, errors, socket] = self.look(is_writing)?;
        let before = self.moves;
        if output {
            self.read_output(sink)?;
        }
        if errors {
            self.read_errors()?;
        }
        if socket {
            self.read_report()?;
        }
        if self.attempt.stop.is_stopped() {
            return Err(ProgramError::new(format!("{} was stopped", self.named())));
        }
        let timeout = self.settings.timeout;
        if self.moved_at.elapsed() > timeout {
            return Err(self.failed(&format!(
                "has neither read nor printed anything for {}",
                super::settings::span(timeout)
            )));
        }
        Ok(if self.moves > before {
            Turn::Moved
        } else {
            Turn::Idle
        })
    }

    /// Waits for a limited time. Returns which of output, errors and socket can be read.
    fn look(&self, is_writing: bool) -> Result<[bool; 3], ProgramError> {
        let mut fds = Vec::with_capacity(4);
        let readable = [
            self.output
                .as_ref()
                .map(|fd| PollFd::new(fd, PollFlags::IN)),
            self.errors
                .as_ref()
                .map(|fd| PollFd::new(fd, PollFlags::IN)),
            self.supervisor
                .as_ref()
                .map(|it| PollFd::new(&it.socket, PollFlags::IN)),
        ];
        let places = readable.map(|fd| {
            fd.map(|fd| {
                fds.push(fd);
                fds.len() - 1
            })
        });
        if let Some(input) = self.input.as_ref().filter(|_| is_writing) {
            fds.push(PollFd::new(input, PollFlags::OUT));
        }
        // After the command has ended, no more data comes, so only check what is there.
        let timeout = match self.supervisor {
            Some(_) => TURN,
            None => Timespec::default(),
        };
        let _waiting = activity::wait(Wait::Command);
        match poll(&mut fds, Some(&timeout)) {
            Ok(_) => {}
            Err(Errno::INTR) => return Ok([false; 3]),
            Err(error) => return Err(self.broken(error)),
        }
        Ok(places.map(|place| place.is_some_and(|at| !fds[at].revents().is_empty())))
    }

    fn read_output(&mut self, sink: &mut Sink<'_>) -> Result<(), ProgramError> {
        let Some(output) = &self.output else {
            return Ok(());
        };
        match read(output, &mut self.buffer[..]) {
            Ok(0) => self.output = None,
            Ok(bytes) if self.role == Role::Each => sink(&self.buffer[..bytes])?,
            Ok(bytes) => match self.lines.push(&self.buffer[..bytes], sink) {
                Ok(()) => {}
                Err(LineError::Refused(error)) => return Err(error),
                Err(LineError::TooLong) => {
                    let how = format!("printed a line of more than {LINE_BYTES_MAX} bytes");
                    return Err(self.failed(&how));
                }
            },
            Err(Errno::AGAIN | Errno::INTR) => return Ok(()),
            Err(error) => return Err(self.broken(error)),
        }
        // Handling the lines may have taken long. That must not count as silence of the command.
        self.moved();
        Ok(())
    }

    fn read_errors(&mut self) -> Result<(), ProgramError> {
        let Some(errors) = &self.errors else {
            return Ok(());
        };
        match read(errors, &mut self.buffer[..]) {
            Ok(0) => self.errors = None,
            Ok(bytes) => self.stderr.push(&self.buffer[..bytes]),
            Err(Errno::AGAIN | Errno::INTR) => return Ok(()),
            Err(error) => return Err(self.broken(error)),
        }
        self.moved();
        Ok(())
    }

    fn read_report(&mut self) -> Result<(), ProgramError> {
        let Some(supervisor) = &mut self.supervisor else {
            return Ok(());
        };
        supervisor.count_cpu();
        match read(&supervisor.socket, &mut self.buffer[..]) {
            // The supervisor has ended.
            Ok(0) | Err(Errno::CONNRESET) => self.supervisor = None,
            Ok(bytes) => {
                self.answer.extend_from_slice(&self.buffer[..bytes]);
                self.report = wire::report_in(&self.answer);
                if let Some(idle) = self.supervisor.take_if(|_| wire::is_ready(&self.answer)) {
                    idle.keep();
                }
            }
            Err(Errno::AGAIN | Errno::INTR) => return Ok(()),
            Err(error) => return Err(self.broken(error)),
        }
        self.moved();
        Ok(())
    }

    /// Returns an error if the command did not succeed.
    pub fn judge(&self, report: &Report) -> Result<(), ProgramError> {
        let how = match report {
            Report::NotStarted {
                is_missing: true,
                detail,
            } => {
                let detail = format!("the {} cannot be started: {detail}", self.role);
                let program = self.settings.program(self.role);
                return Err(ProgramError::no_command(program, self.advised(detail)));
            }
            Report::NotStarted { detail, .. } => format!("cannot be started: {detail}"),
            Report::Unconfined(missing) => {
                let missing: Vec<String> = missing.iter().map(ToString::to_string).collect();
                return Err(ProgramError::refused(format!(
                    "it runs this job's commands only in a sandbox, and the machine lacks: {}. \
                     A worker with --sandbox best-effort runs them anyway",
                    missing.join(", ")
                )));
            }
            Report::Ended {
                excess: Some(excess),
                ..
            } => self.too_much(*excess),
            Report::Ended { code: Some(0), .. } => return Ok(()),
            Report::Ended {
                code: Some(code), ..
            } => {
                let error = self.failed(&format!("exited with code {code}"));
                return Err(ProgramError::new(self.advised(error.detail)));
            }
            Report::Ended {
                signal: Some(signal),
                ..
            } => format!("was killed by {}", self.settings.signal(*signal)),
            Report::Ended { .. } => "could not be killed".to_owned(),
        };
        Err(self.failed(&how))
    }

    fn too_much(&self, excess: Excess) -> String {
        match excess {
            Excess::Memory(bytes) => {
                let limits = limits(self.settings, self.attempt.host);
                let most = limits.memory_bytes.unwrap_or_default();
                let whose = match self.settings.limits.memory_bytes {
                    Some(own) if own == most => "`memory`",
                    Some(_) | None => {
                        self.attempt.host.note_memory_shortage();
                        "the worker"
                    }
                };
                format!("had {bytes} bytes in memory, {whose} allows {most}")
            }
            Excess::Processes(count) => {
                format!("had {count} processes, the limit is {PROCESSES_MAX}")
            }
            Excess::Files(_) => format!("had more than {FILES_MAX} files in its directory"),
            Excess::Disk => {
                let directory = OsString::from_vec(self.directory.clone());
                format!(
                    "left no room on the disk of {}",
                    disk::describe(directory.as_ref())
                )
            }
        }
    }

    fn named(&self) -> String {
        format!("{} `{}`", self.role, self.settings.shown(self.role))
    }

    /// Makes an error from what the command did wrong and the last line that it printed on standard
    /// error.
    pub fn failed(&self, how: &str) -> ProgramError {
        let mut detail = format!("{} {}", self.named(), self.stderr.mask.text(how));
        if let Some(last) = self.stderr.last_line() {
            detail.push_str(": ");
            detail.push_str(&last);
        }
        ProgramError::new(detail)
    }

    /// Adds advice to an error, if the command's files show what is wrong.
    fn advised(&self, mut detail: String) -> String {
        let directory = Path::new(OsStr::from_bytes(&self.directory));
        if let Some(advice) = script::advice(self.settings, self.role, directory) {
            detail.push_str("; ");
            detail.push_str(&advice);
        }
        detail
    }

    fn broken(&self, error: Errno) -> ProgramError {
        let error = io::Error::from(error);
        ProgramError::new(format!("a pipe of {} broke: {error}", self.named()))
    }
}

impl Drop for Child<'_> {
    fn drop(&mut self) {
        self.supervisor = None;
        self.stderr.finish();
    }
}

/// Makes three pipes, for input, output and errors. Returns the task's ends and the command's ends.
fn pipes(sandbox: Option<&Sandbox>) -> io::Result<([OwnedFd; 3], [OwnedFd; 3])> {
    let (their_input, input) = io::pipe()?;
    let (output, their_output) = io::pipe()?;
    let (errors, their_errors) = io::pipe()?;
    let ours: [OwnedFd; 3] = [input.into(), output.into(), errors.into()];
    let theirs: [OwnedFd; 3] = [their_input.into(), their_output.into(), their_errors.into()];
    for end in &ours {
        ioctl_fionbio(end, true)?;
        system::widen_pipe(end);
    }
    if let Some(sandbox) = sandbox {
        theirs
            .iter()
            .try_for_each(|end| sandbox.hand_over_open(end))?;
    }
    Ok((ours, theirs))
}

/// Returns program and arguments.
pub(super) fn words(start: &Start<'_, '_>) -> Result<Vec<Vec<u8>>, ProgramError> {
    let path = start.environment.get("PATH").map(Vec::as_slice);
    let path = String::from_utf8_lossy(path.unwrap_or_default());
    let (settings, role, directory) = (start.settings, start.role, start.directory);
    let source = directory.source(settings.program(role));
    let words = script::command_line(settings, role, directory.path(), source, &path)?;
    let words = words.into_iter().map(String::into_bytes);
    Ok(words.chain(start.more_arguments.iter().cloned()).collect())
}
