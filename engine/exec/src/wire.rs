//! Messages between a task, the supervisor of its command, and the process that becomes the
//! command. They are sent over socket pairs: one request with descriptors, then one report back.
//!
//! All ends are the same binary, so the format has no version.

use std::io::{self, IoSlice, IoSliceMut, Read, Write};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;

use rustix::io::{FdFlags, fcntl_setfd};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, SendAncillaryBuffer, SendAncillaryMessage, recvmsg,
    sendmsg,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use vivat_shared::binary;
use vivat_shared::commands::MissingPart;

use super::confinement::Confinement;
use super::system::{RECEIVE_FLAGS, SEND_FLAGS};

/// What a process must do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum SupervisorRequest {
    /// Start the command, and leave no processes behind.
    Supervise(CommandSpec),
    /// Confine itself, and become the command.
    Become(CommandSpec),
    /// Confine itself, and report what the machine lacks.
    Probe(Confinement),
}

/// A command to run. Texts are bytes, because they need not be UTF-8.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CommandSpec {
    /// Program and arguments. Without any, the process becomes the launcher of `each`.
    pub words: Vec<Vec<u8>>,
    /// The complete environment.
    pub environment: Vec<(Vec<u8>, Vec<u8>)>,
    /// The working directory.
    pub directory: Vec<u8>,
    /// The command's limits.
    pub limits: Limits,
    /// What the command may do. `None`: everything that the worker may.
    pub confinement: Option<Confinement>,
    /// Where a control group can be created for it.
    pub groups: Option<PathBuf>,
    /// Limits of the WebAssembly module, if the command is one.
    pub guest: Option<Guest>,
}

/// Limits of a WebAssembly module, in addition to those of its process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Guest {
    /// Bytes of memory.
    pub memory_bytes: u64,
    /// CPU time.
    pub cpu_seconds: Option<u64>,
    /// Instructions.
    pub fuel: Option<u64>,
}

/// Limits of a command. `None` means no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(super) struct Limits {
    /// Bytes in memory, of all of its processes.
    pub memory_bytes: Option<u64>,
    /// CPU time of one process.
    pub cpu_seconds: Option<u64>,
    /// Descriptors of one process.
    pub open_files: Option<u64>,
    /// The largest file that it may write.
    pub file_bytes: Option<u64>,
}

/// The result of a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Report {
    /// The command could not be started.
    NotStarted {
        /// There is no such file, or it may not be executed.
        is_missing: bool,
        /// The operating system's message.
        detail: String,
    },
    /// The machine lacks these parts of the confinement.
    Unconfined(Vec<MissingPart>),
    /// The command ended, and no process that it started is left.
    Ended {
        /// Its exit code, unless a signal ended it.
        code: Option<i32>,
        /// The signal.
        signal: Option<i32>,
        /// The limit that it was killed for exceeding, if any.
        excess: Option<Excess>,
    },
}

/// What a command used too much of.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Excess {
    /// Bytes in memory, of all of its processes.
    Memory(u64),
    /// Processes.
    Processes(u64),
    /// Files in its directory.
    Files(u64),
    /// Disk space: only the reserve is left.
    Disk,
}

/// Number of standard streams sent with a command: input, output, errors. Any further descriptors
/// must stay open as long as any process of the command lives.
pub(super) const DESCRIPTORS: usize = 3;
/// Longer messages are refused. The kernel would refuse such an environment, too.
const MESSAGE_BYTES_MAX: usize = 16 * 1024 * 1024;
const LENGTH_BYTES: usize = 4;
/// Buffer for the descriptors of one message, in bytes. It is larger than needed.
const CONTROL_BYTES: usize = 256;

/// Sends a request with its descriptors.
pub(super) fn send_request(
    mut socket: &UnixStream,
    request: &SupervisorRequest,
    descriptors: &[&OwnedFd],
) -> io::Result<()> {
    let bytes = encode(request)?;
    let (length, rest) = bytes.split_at(LENGTH_BYTES);
    let borrowed: Vec<_> = descriptors.iter().map(AsFd::as_fd).collect();
    let mut room = [MaybeUninit::uninit(); CONTROL_BYTES];
    let mut control = SendAncillaryBuffer::new(&mut room);
    if !borrowed.is_empty() && !control.push(SendAncillaryMessage::ScmRights(&borrowed)) {
        return Err(io::Error::other("no room for the descriptors of a request"));
    }
    let sent = sendmsg(socket, &[IoSlice::new(length)], &mut control, SEND_FLAGS)?;
    socket.write_all(&length[sent..])?;
    socket.write_all(rest)
}

/// Receives a request and its descriptors.
pub(super) fn receive_request(
    mut socket: &UnixStream,
) -> io::Result<(SupervisorRequest, Vec<OwnedFd>)> {
    let mut length = [0; LENGTH_BYTES];
    let mut room = [MaybeUninit::uninit(); CONTROL_BYTES];
    let mut control = RecvAncillaryBuffer::new(&mut room);
    let received = recvmsg(
        socket,
        &mut [IoSliceMut::new(&mut length)],
        &mut control,
        RECEIVE_FLAGS,
    )?;
    let mut descriptors = Vec::new();
    for message in control.drain() {
        if let RecvAncillaryMessage::ScmRights(received) = message {
            descriptors.extend(received);
        }
    }
    if RECEIVE_FLAGS.is_empty() {
        // This system cannot set close-on-exec while it receives descriptors.
        for descriptor in &descriptors {
            fcntl_setfd(descriptor, FdFlags::CLOEXEC)?;
        }
    }
    socket.read_exact(&mut length[received.bytes..])?;
    Ok((receive(socket, length)?, descriptors))
}

pub(super) fn send_report(mut socket: &UnixStream, report: &Report) -> io::Result<()> {
    socket.write_all(&encode(report)?)
}

/// Returns the report, if all of its bytes have arrived.
pub(super) fn report_in(bytes: &[u8]) -> Option<Report> {
    let (length, rest) = bytes.split_first_chunk::<LENGTH_BYTES>()?;
    let length = usize::try_from(u32::from_le_bytes(*length)).ok()?;
    binary::decode(rest.get(..length)?).ok()
}

/// Says, after a report, that the supervisor waits for another request.
pub(super) fn send_ready(mut socket: &UnixStream) -> io::Result<()> {
    socket.write_all(&[0])
}

/// Returns true if what [`send_ready`] sends has arrived behind the report.
pub(super) fn is_ready(bytes: &[u8]) -> bool {
    let parts = bytes.split_first_chunk::<LENGTH_BYTES>();
    parts.is_some_and(|(length, rest)| rest.len() as u64 > u32::from_le_bytes(*length).into())
}

fn encode(message: &impl Serialize) -> io::Result<Vec<u8>> {
    let body = postcard::to_vec(message).map_err(io::Error::other)?;
    let length = u32::try_from(body.len()).map_err(io::Error::other)?;
    if body.len() > MESSAGE_BYTES_MAX {
        return Err(io::Error::other(format!(
            "command and environment have {} bytes, the limit is {MESSAGE_BYTES_MAX}",
            body.len()
        )));
    }
    let mut bytes = length.to_le_bytes().to_vec();
    bytes.extend_from_slice(&body);
    Ok(bytes)
}

fn receive<T: DeserializeOwned>(
    mut socket: &UnixStream,
    length: [u8; LENGTH_BYTES],
) -> io::Result<T> {
    let length = usize::try_from(u32::from_le_bytes(length)).map_err(io::Error::other)?;
    if length > MESSAGE_BYTES_MAX {
        return Err(io::Error::other("a request is too long"));
    }
    let mut body = vec![0; length];
    socket.read_exact(&mut body)?;
    binary::decode(&body).map_err(io::Error::other)
}

pub(super) fn not_started(error: &io::Error) -> Report {
    Report::NotStarted {
        is_missing: matches!(
            error.kind(),
            io::ErrorKind::NotFound
                | io::ErrorKind::PermissionDenied
                | io::ErrorKind::NotADirectory
        ),
        detail: error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use std::io::PipeWriter;

    use super::*;

    #[test]
    fn request_arrives_with_descriptors_that_work() {
        let (ours, theirs) = UnixStream::pair().unwrap();
        let request = SupervisorRequest::Become(CommandSpec {
            words: vec![b"cat".to_vec(), vec![0xFF; 100_000]],
            environment: vec![(b"A".to_vec(), b"b".to_vec())],
            directory: b"/tmp".to_vec(),
            limits: Limits {
                open_files: Some(9),
                ..Limits::default()
            },
            confinement: Some(Confinement::default()),
            groups: Some("/sys".into()),
            guest: None,
        });
        let (mut reader, writer) = io::pipe().unwrap();
        let writer = OwnedFd::from(writer);
        let sent = request.clone();
        let sender = std::thread::spawn(move || {
            send_request(&ours, &sent, &[&writer, &writer, &writer]).unwrap();
        });
        let (received, mut descriptors) = receive_request(&theirs).unwrap();
        sender.join().unwrap();
        assert_eq!(received, request);
        assert_eq!(descriptors.len(), DESCRIPTORS);
        let mut writer = PipeWriter::from(descriptors.remove(1));
        writer.write_all(b"through").unwrap();
        drop((writer, descriptors));
        let mut text = String::new();
        reader.read_to_string(&mut text).unwrap();
        assert_eq!(text, "through");
    }

    #[test]
    fn report_is_read_once_all_of_it_is_there() {
        let report = Report::Ended {
            code: Some(3),
            signal: None,
            excess: Some(Excess::Disk),
        };
        let bytes = encode(&report).unwrap();
        for end in 0..bytes.len() {
            assert_eq!(report_in(&bytes[..end]), None, "{end}");
        }
        assert_eq!(report_in(&bytes), Some(report));
    }
}
