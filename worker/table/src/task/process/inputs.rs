//! Lets a query process read its inputs, and count its spills, through the worker.
//!
//! Each open input has a socket, and a thread of the worker that answers on it. The process reads
//! a local file by itself, with the descriptor that the worker has opened.

use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::ops::Range;
use std::os::unix::net::UnixStream;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use vivat_engine::{FileRanges, InputError, InputOpener, InputReader, LocalFiles, SpillSpace};
use vivat_shared::attempt::InputFile;

use super::wire::{receive, receive_descriptor, send, send_descriptor};
use crate::stored::SampledFile;

/// The worker's buffer for each socket.
const READ_BYTES_MAX: usize = 1 << 20;
/// Each socket keeps a thread and a buffer in the worker.
const IDLE_SOCKETS_MAX: usize = 8;

#[derive(Debug, Serialize, Deserialize)]
enum Request {
    Open(SampledFile),
    /// Its answer is the descriptor of the open local file. The worker then closes its own.
    TakeFile,
    /// It gets no answer.
    Expect(Range<u64>),
    /// The bytes follow the answer.
    Read {
        offset: u64,
        bytes_max: usize,
    },
    Check,
    /// It gets no answer.
    Close,
    Spilled(u64),
    Announce(Vec<(InputFile, Range<u64>)>),
    /// The bytes follow the answer.
    Gather(Vec<FileRanges>),
}

/// A number of bytes, or the text of an error.
type Answer = Result<Option<u64>, String>;

/// The worker's end.
pub(super) struct Server {
    pub(super) opener: Option<Arc<dyn InputOpener + Send>>,
    pub(super) spills: Option<Arc<dyn SpillSpace>>,
    /// The errors that the process has got, by their text.
    pub(super) errors: Mutex<HashMap<String, InputError>>,
}

impl Server {
    /// Answers until the process closes the socket.
    pub(super) fn serve(&self, mut socket: &UnixStream) -> io::Result<()> {
        let mut reader: Option<Box<dyn InputReader>> = None;
        let mut buffer = Vec::new();
        loop {
            let (mut filled, mut gathered) = (0, Vec::new());
            let answer = match (receive(socket)?, &mut reader, &self.opener) {
                (Request::Open(file), reader, Some(opener)) => opener
                    .open(&file.into())
                    .map(|opened| reader.insert(opened).length()),
                (Request::TakeFile, reader, _) => {
                    let opened = reader.take();
                    let file = opened.as_ref().and_then(|opened| opened.local_file());
                    send_descriptor(socket, file.ok_or(io::ErrorKind::InvalidInput)?)?;
                    continue;
                }
                (Request::Expect(range), Some(reader), _) => {
                    reader.expect(range);
                    continue;
                }
                (Request::Read { offset, bytes_max }, Some(reader), _) => {
                    let wanted = bytes_max.min(READ_BYTES_MAX);
                    buffer.resize(buffer.len().max(wanted), 0);
                    reader
                        .read_at(&mut buffer[..wanted], offset)
                        .inspect(|bytes| filled = *bytes)
                        .map(|bytes| Some(bytes as u64))
                }
                (Request::Check, Some(reader), _) => reader.check().map(|()| None),
                (Request::Close, reader, _) => {
                    *reader = None;
                    continue;
                }
                (Request::Announce(reads), _, opener) => {
                    let mut reads = reads.iter().map(|(file, range)| (file, range.clone()));
                    opener.iter().for_each(|opener| opener.announce(&mut reads));
                    Ok(None)
                }
                (Request::Gather(reads), _, Some(opener)) => opener.gather(&reads).map(|bytes| {
                    gathered = bytes;
                    Some(gathered.len() as u64)
                }),
                (Request::Spilled(bytes), ..) => {
                    Ok(self.spills.as_ref().and_then(|spills| spills.resize(bytes)))
                }
                (
                    Request::Open(_)
                    | Request::Expect(_)
                    | Request::Read { .. }
                    | Request::Check
                    | Request::Gather(_),
                    ..,
                ) => {
                    return Err(io::ErrorKind::InvalidInput.into());
                }
            };
            let answer: Answer = answer.map_err(|error| self.keep(error));
            send(socket, &answer)?;
            socket.write_all(&buffer[..filled])?;
            socket.write_all(&gathered)?;
        }
    }

    fn keep(&self, error: InputError) -> String {
        let text = error.to_string();
        self.errors.lock().insert(text.clone(), error);
        text
    }
}

/// The process's end, for one attempt.
#[derive(Clone, derive_more::Debug)]
pub(super) struct Client {
    #[debug(skip)]
    pub(super) connect: Arc<dyn Fn() -> io::Result<UnixStream> + Send + Sync>,
    pub(super) idle: Arc<Mutex<Vec<Arc<UnixStream>>>>,
}

impl Client {
    fn connection(&self) -> Result<Connection, InputError> {
        let idle = self.idle.lock().pop();
        let socket = idle
            .map_or_else(|| (self.connect)().map(Arc::new), Ok)
            .map_err(InputError::Io)?;
        Ok(Connection {
            socket,
            client: self.clone(),
            length: None,
            is_open: false,
        })
    }
}

impl InputOpener for Client {
    fn announce(&self, reads: &mut dyn Iterator<Item = (&InputFile, Range<u64>)>) {
        let remote: Vec<_> = reads
            .filter(|(file, _)| file.origin.is_remote())
            .map(|(file, range)| (file.clone(), range))
            .collect();
        if !remote.is_empty()
            && let Ok(connection) = self.connection()
        {
            let _reads_fail_too = connection.ask(&Request::Announce(remote));
        }
    }

    fn gather(&self, reads: &[FileRanges]) -> Result<Vec<u8>, InputError> {
        let connection = self.connection()?;
        let length = connection.ask(&Request::Gather(reads.to_vec()))?;
        let mut bytes = vec![
            0;
            length
                .and_then(|length| length.try_into().ok())
                .unwrap_or(0)
        ];
        let filled = connection.socket.as_ref().read_exact(&mut bytes);
        filled.map(|()| bytes).map_err(InputError::Io)
    }

    fn open(&self, file: &InputFile) -> Result<Box<dyn InputReader>, InputError> {
        let mut connection = self.connection()?;
        connection.length = connection.ask(&Request::Open(file.into()))?;
        if file.origin.is_local() {
            let open = send(&connection.socket, &Request::TakeFile)
                .and_then(|()| receive_descriptor(&connection.socket))
                .map_err(InputError::Io)?;
            return LocalFiles::reader(open.into(), file);
        }
        connection.is_open = true;
        Ok(Box::new(connection))
    }
}

impl SpillSpace for Client {
    fn resize(&self, bytes: u64) -> Option<u64> {
        self.connection().ok()?.ask(&Request::Spilled(bytes)).ok()?
    }
}

#[derive(Debug)]
struct Connection {
    socket: Arc<UnixStream>,
    client: Client,
    length: Option<u64>,
    /// The worker has a reader for it, which may be fetching ahead.
    is_open: bool,
}

impl Connection {
    fn ask(&self, request: &Request) -> Result<Option<u64>, InputError> {
        send(&self.socket, request)
            .and_then(|()| receive::<Answer>(&self.socket))
            .map_err(InputError::Io)?
            .map_err(|detail| InputError::Unreachable { detail })
    }
}

impl InputReader for Connection {
    fn length(&self) -> Option<u64> {
        self.length
    }

    fn check(&mut self) -> Result<(), InputError> {
        self.ask(&Request::Check).map(drop)
    }

    fn expect(&mut self, range: Range<u64>) {
        let _the_next_read_fails_too = send(&self.socket, &Request::Expect(range));
    }

    fn read_at(&mut self, buffer: &mut [u8], offset: u64) -> Result<usize, InputError> {
        let bytes = self.ask(&Request::Read {
            offset,
            bytes_max: buffer.len(),
        })?;
        let bytes = bytes
            .and_then(|bytes| usize::try_from(bytes).ok())
            .unwrap_or(0);
        self.socket
            .as_ref()
            .read_exact(&mut buffer[..bytes])
            .map_err(InputError::Io)?;
        Ok(bytes)
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        let is_usable = !self.is_open || send(&self.socket, &Request::Close).is_ok();
        let mut idle = self.client.idle.lock();
        if is_usable && idle.len() < IDLE_SOCKETS_MAX {
            idle.push(self.socket.clone());
        }
    }
}
