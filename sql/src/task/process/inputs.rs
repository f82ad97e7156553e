//! Lets a query process read its inputs, and count its spills, through the worker.
//!
//! Each open input has a socket, and a thread of the worker that answers on it. The process reads
//! a local file by itself, with the descriptor that the worker has opened.

use std::collections::{HashMap, VecDeque};
use std::fs::File;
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
/// A scan opens a file for its footer and for each of its splits. So an attempt keeps this many.
const KEPT_FILES_MAX: usize = 8;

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
    connect: Arc<dyn Fn() -> io::Result<UnixStream> + Send + Sync>,
    idle: Arc<Mutex<Vec<Arc<UnixStream>>>>,
    /// The local files that the worker has opened last, the newest first.
    files: Arc<Mutex<VecDeque<(InputFile, File)>>>,
}

impl Client {
    pub(super) fn new(
        connect: impl Fn() -> io::Result<UnixStream> + Send + Sync + 'static,
    ) -> Self {
        Self {
            connect: Arc::new(connect),
            idle: Arc::default(),
            files: Arc::default(),
        }
    }

    /// Readers name their offsets, so they can share an open file.
    fn local_file(&self, file: &InputFile) -> Result<File, InputError> {
        if let Some((_, open)) = self.files.lock().iter().find(|(known, _)| known == file) {
            return open.try_clone().map_err(InputError::Io);
        }
        let connection = self.connection()?;
        connection.ask(&Request::Open(file.into()))?;
        let open = send(&connection.socket, &Request::TakeFile)
            .and_then(|()| receive_descriptor(&connection.socket))
            .map(File::from)
            .map_err(InputError::Io)?;

        let mut files = self.files.lock();
        files.push_front((file.clone(), open.try_clone().map_err(InputError::Io)?));
        files.truncate(KEPT_FILES_MAX);
        Ok(open)
    }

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
        if file.origin.is_local() {
            return LocalFiles::reader(self.local_file(file)?, file);
        }
        let mut connection = self.connection()?;
        connection.length = connection.ask(&Request::Open(file.into()))?;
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

#[cfg(test)]
mod tests {
    use vivat_shared::threads;

    use super::*;

    #[test]
    fn attempt_asks_the_worker_again_only_for_files_that_it_no_longer_keeps() {
        let client = Client::new(|| {
            let (socket, other_end) = UnixStream::pair()?;
            let server = Server {
                opener: Some(Arc::new(LocalFiles)),
                spills: None,
                errors: Mutex::default(),
            };
            threads::named("query-input").spawn(move || server.serve(&socket))?;
            Ok(other_end)
        });
        let dir = tempfile::tempdir().unwrap();
        let mut files = Vec::new();
        for number in 0..=KEPT_FILES_MAX {
            let path = dir.path().join(number.to_string());
            std::fs::write(&path, number.to_string()).unwrap();
            files.push(LocalFiles::describe(&path, "a").unwrap());
            client.open(&files[number]).unwrap();
            std::fs::remove_file(&path).unwrap();
        }

        assert!(client.open(&files[0]).is_err());
        let (mut reader, mut content) = (client.open(&files[1]).unwrap(), [0]);
        assert_eq!(reader.read_at(&mut content, 0).unwrap(), 1);
        assert_eq!(&content, b"1");
    }
}
