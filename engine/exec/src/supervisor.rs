//! The supervisor: a process between the worker and a command. It makes sure that the command
//! leaves no processes behind.
//!
//! A command may start other processes, even in new sessions, and exit before they do. On Linux,
//! orphans become children of the supervisor, so it can find and kill them. Elsewhere it kills the
//! command's process group. It cleans up when the command ends or the worker's end of the socket
//! closes. The socket closes when the attempt ends or the worker dies, for any reason.
//!
//! A supervisor has one thread and one command at a time. It sleeps most of the time and is not
//! confined. The command confines itself (see `stage`), so it can neither harm nor outlive the
//! supervisor.

use std::ffi::OsStr;
use std::io::{self, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::process::{
    Pid, Signal, WaitOptions, getpriority_process, kill_process_group, setpriority_process, wait,
};

use super::stage;
use super::system::{self, Group};
use super::wire::{
    CommandSpec, DESCRIPTORS, Excess, Limits, Report, SupervisorRequest, receive_request,
    report_in, send_ready, send_report, send_request,
};

/// Shortest interval between two checks of a command.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);
/// Shortest interval between two counts of the files in its directory.
const COUNT_INTERVAL: Duration = Duration::from_secs(1);
/// Longest interval between two counts. A busy disk makes counting slow, too.
const COUNT_PAUSE_MAX: Duration = Duration::from_secs(3);
/// Checks take at most `1 / LOOK_SHARE` of the time.
const LOOK_SHARE: u32 = 50;
/// Longest interval between two checks. If a check is slow because the command uses all of the
/// machine, the next one must come soon.
const LOOK_PAUSE_MAX: Duration = Duration::from_millis(500);
/// Limit for processes of a command at the same time.
pub(super) const PROCESSES_MAX: u64 = 500;
/// Limit for files and directories in a command's directory.
pub(super) const FILES_MAX: u64 = 100_000;
/// How long to wait for killed processes. A process that survives this long is blocked on a device,
/// and nothing more can be done.
const KILL_BUDGET: Duration = Duration::from_secs(30);
/// Interval between two checks whether killed processes have ended.
const KILL_INTERVAL: Duration = Duration::from_millis(2);
/// Higher priority than commands, workers and masters. This process sleeps nearly always.
const NICENESS: i32 = -10;

/// Handles requests until a command does not succeed, or the worker closes the socket. They arrive
/// on standard input, which is that socket.
pub fn supervise() -> ExitCode {
    match handle_requests() {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    }
}

fn handle_requests() -> io::Result<()> {
    let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let niceness = getpriority_process(None)?;
    loop {
        let (request, descriptors) = receive_request(&socket)?;
        let report = match request {
            SupervisorRequest::Supervise(order) => supervised(&socket, order, descriptors)?,
            SupervisorRequest::Become(order) => stage::become_command(order, descriptors),
            SupervisorRequest::Probe(confinement) => stage::probe(&confinement),
        };
        send_report(&socket, &report)?;
        let has_succeeded = matches!(
            report,
            Report::Ended {
                code: Some(0),
                excess: None,
                ..
            }
        );
        // The next command must inherit neither processes nor this process's priority.
        if !has_succeeded || !matches!(wait(WaitOptions::NOHANG), Err(Errno::CHILD)) {
            return Ok(());
        }
        setpriority_process(None, niceness)?;
        send_ready(&socket)?;
    }
}

fn supervised(
    socket: &UnixStream,
    order: CommandSpec,
    mut descriptors: Vec<OwnedFd>,
) -> io::Result<Report> {
    system::adopt_orphans()?;
    // These must stay open until no process of the command is left.
    let _kept = descriptors.split_off(DESCRIPTORS.min(descriptors.len()));
    let group = order.groups.as_deref().map(|groups| {
        // If no group can be created, this process enforces the limits alone.
        Group::create(groups, &order.limits, stage::TASKS_MAX).ok()
    });
    let group = group.flatten();
    let mut looks = Looks::new(order.limits, &order.directory);
    let (child, stage) = start(order, descriptors, group.as_ref())?;
    // This process must get CPU time even among hundreds of others, if the system permits that.
    let _refused = setpriority_process(None, NICENESS);
    let ended = watch(child, socket, &mut looks, group.as_ref())?;
    // The process sends a report only if it did not become the command.
    Ok(last_report(stage)?.unwrap_or(ended))
}

/// Starts the process that becomes the command, in its own process group. Closes the descriptors
/// here, so that the other ends notice when the command closes them.
fn start(
    order: CommandSpec,
    descriptors: Vec<OwnedFd>,
    group: Option<&Group>,
) -> io::Result<(Child, UnixStream)> {
    let (ours, theirs) = UnixStream::pair()?;
    let child = Command::new(system::own_binary())
        .args(std::env::args_os().skip(1))
        .env_clear()
        .stdin(Stdio::from(OwnedFd::from(theirs)))
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .process_group(0)
        .spawn()?;
    // Must happen before the process is told what to become.
    group.map_or(Ok(()), |group| group.add(child.id()))?;
    let descriptors: Vec<&OwnedFd> = descriptors.iter().collect();
    send_request(&ours, &SupervisorRequest::Become(order), &descriptors)?;
    Ok((child, ours))
}

/// Returns the report that the process sent before it ended, if any.
fn last_report(mut stage: UnixStream) -> io::Result<Option<Report>> {
    stage.set_nonblocking(true)?;
    let mut bytes = Vec::new();
    match stage.read_to_end(&mut bytes) {
        // A process that could not be killed still has the socket open.
        Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
        Ok(_) | Err(_) => {}
    }
    Ok(report_in(&bytes))
}

fn pid_of(child: &Child) -> Option<Pid> {
    i32::try_from(child.id()).ok().and_then(Pid::from_raw)
}

/// Waits until the command ends, the worker closes the socket, or a limit is exceeded.
fn watch(
    mut child: Child,
    socket: &UnixStream,
    looks: &mut Looks,
    group: Option<&Group>,
) -> io::Result<Report> {
    let pid = pid_of(&child).ok_or_else(|| io::Error::other("a command without a number"))?;
    let ended = system::end_of(pid)?;
    let mut excess = loop {
        let mut fds = [
            PollFd::new(&ended, PollFlags::IN),
            // The worker sends nothing after the request, so this is readable only when the socket
            // is closed.
            PollFd::new(socket, PollFlags::IN),
        ];
        let timeout = Timespec::try_from(looks.pause).map_err(io::Error::other)?;
        match poll(&mut fds, Some(&timeout)) {
            Ok(0) | Err(Errno::INTR) => {}
            Ok(_) => break None,
            Err(error) => return Err(error.into()),
        }
        if let Some(excess) = looks.look() {
            break Some(excess);
        }
    };
    if let Some(group) = group {
        excess = excess.or_else(|| group.excess(&looks.limits));
        group.kill();
    }
    // Must happen before the wait below: until then, the group's id cannot be reused.
    let killed = kill_process_group(pid, Signal::KILL);
    let status = match killed {
        Ok(()) | Err(Errno::SRCH | Errno::PERM) => waited(&mut child)?,
        Err(error) => return Err(error.into()),
    };
    kill_the_rest();
    Ok(Report::Ended {
        code: status.and_then(|status| status.code()),
        signal: status.and_then(|status| status.signal()),
        excess,
    })
}

/// Checks regularly what a command uses.
struct Looks {
    limits: Limits,
    directory: PathBuf,
    /// Time until the next check.
    pause: Duration,
    count_at: Instant,
}

impl Looks {
    fn new(limits: Limits, directory: &[u8]) -> Self {
        Self {
            limits,
            directory: PathBuf::from(OsStr::from_bytes(directory)),
            pause: LOOK_INTERVAL,
            count_at: Instant::now() + COUNT_INTERVAL,
        }
    }

    fn look(&mut self) -> Option<Excess> {
        let began = Instant::now();
        let excess = self.processes().or_else(|| self.files());
        let pause = began.elapsed().saturating_mul(LOOK_SHARE);
        self.pause = pause.clamp(LOOK_INTERVAL, LOOK_PAUSE_MAX);
        excess
    }

    fn processes(&self) -> Option<Excess> {
        let below = system::below();
        let most = self.limits.memory_bytes.unwrap_or(u64::MAX);
        if below.memory_bytes > most {
            return Some(Excess::Memory(below.memory_bytes));
        }
        (below.processes > PROCESSES_MAX).then_some(Excess::Processes(below.processes))
    }

    fn files(&mut self) -> Option<Excess> {
        if vivat_engine::disk::keep_reserve_in(&self.directory, 0)
            .is_err_and(|error| error.kind() == io::ErrorKind::StorageFull)
        {
            return Some(Excess::Disk);
        }
        let began = Instant::now();
        if began < self.count_at {
            return None;
        }
        let mut files = 0;
        count(&self.directory, &mut files);
        let pause = began.elapsed().saturating_mul(LOOK_SHARE);
        self.count_at = Instant::now() + pause.clamp(COUNT_INTERVAL, COUNT_PAUSE_MAX);
        (files > FILES_MAX).then_some(Excess::Files(files))
    }
}

/// Counts files below a directory, and stops just above the limit.
fn count(directory: &Path, files: &mut u64) {
    for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
        *files += 1;
        if *files > FILES_MAX {
            return;
        }
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            count(&entry.path(), files);
        }
    }
}

/// Waits for the command's own process, which has just ended or was just killed.
fn waited(child: &mut Child) -> io::Result<Option<ExitStatus>> {
    let deadline = Instant::now() + KILL_BUDGET;
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(Some(status));
        }
        if Instant::now() > deadline {
            return Ok(None);
        }
        std::thread::sleep(KILL_INTERVAL);
    }
}

/// Kills everything else that the command started.
fn kill_the_rest() {
    let deadline = Instant::now() + KILL_BUDGET;
    while Instant::now() < deadline {
        match wait(WaitOptions::NOHANG) {
            Ok(Some(_)) | Err(Errno::INTR) => {}
            Ok(None) => {
                system::kill_all(deadline);
                std::thread::sleep(KILL_INTERVAL);
            }
            // No children are left.
            Err(_) => return,
        }
    }
}
