//! Reads a remote file for the engine: a task reads ahead, and the engine's thread waits for it.
//!
//! The task streams one range. If the stream breaks or is short, it resumes at the same byte, and
//! gives up after several tries in a row without progress. Every answer must have the version that
//! the plan saw, so the engine gets bytes of one version, even if the object is replaced meanwhile.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures_util::StreamExt;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinHandle;
use vivat_engine::{InputError, InputProblem, InputReader};
use vivat_shared::delta::IMMUTABLE;

use super::ahead::ReadAhead;
use super::error::RemoteError;
use super::location::Scheme;
use super::object::{ObjectStat, Part, Pieces, RemoteObject};
use super::tries::Tries;
use super::waiting::Waiting;

/// Bytes that may wait in memory for the engine.
const READ_AHEAD_BYTES: usize = 4 * 1024 * 1024;
/// Number of bytes to request when a record continues after the expected range.
const READ_ON_BYTES: u64 = 1024 * 1024;
/// Number of tries in a row without progress before the input counts as unreachable. With their
/// pauses they take about ten seconds, and twenty more for each call that hangs.
const TRIES_MAX: u32 = 8;
/// Minimum bytes for a try to count as progress, so that a very slow server leads to an error.
const PROGRESS_BYTES: u64 = 64 * 1024;
const PAUSE_MAX: Duration = Duration::from_secs(3);

/// An open remote file.
#[derive(Debug)]
pub struct RemoteFile {
    object: Arc<Versioned>,
    waiting: Waiting,
    expected: Range<u64>,
    flow: Option<Flow>,
    /// What its attempt has fetched ahead, and its URL there.
    ahead: Option<(Arc<ReadAhead>, String)>,
}

/// An object that must still have the version that the plan saw.
#[derive(Debug)]
pub(super) struct Versioned {
    pub(super) object: RemoteObject,
    pub(super) planned: ObjectStat,
}

/// A range that is being streamed.
#[derive(Debug)]
struct Flow {
    /// Offset of the first byte that has not been returned.
    position: u64,
    end: u64,
    pieces: mpsc::UnboundedReceiver<Result<Piece, InputError>>,
    rest: Bytes,
    task: JoinHandle<()>,
}

/// Bytes, with their permit from the read-ahead budget.
type Piece = (Bytes, OwnedSemaphorePermit);

impl Drop for Flow {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl RemoteFile {
    /// Creates a reader of the version that the plan has seen.
    pub fn new(object: RemoteObject, planned: ObjectStat, waiting: Waiting) -> Self {
        Self {
            expected: 0..planned.bytes,
            object: Arc::new(Versioned { object, planned }),
            waiting,
            flow: None,
            ahead: None,
        }
    }

    /// Takes the bytes from `ahead` where that has them.
    #[must_use]
    pub fn with_read_ahead(mut self, ahead: Arc<ReadAhead>, url: &str) -> Self {
        self.ahead = Some((ahead, url.to_owned()));
        self
    }

    /// Starts to stream at this offset.
    fn begin(&self, offset: u64) -> Flow {
        let bytes = self.object.planned.bytes;
        let end = if self.expected.contains(&offset) {
            self.expected.end
        } else {
            offset.saturating_add(READ_ON_BYTES)
        };
        let end = end.min(bytes);
        let (tell, pieces) = mpsc::unbounded_channel();
        let (object, stopped) = (self.object.clone(), self.waiting.stopped.clone());
        let task = self.waiting.spawn(async move {
            tokio::select! {
                ended = stream(&object, offset..end, &tell) => if let Err(error) = ended {
                    // Sending fails if the reader is gone.
                    let _unheard = tell.send(Err(error));
                },
                () = stopped.cancelled() => {
                    let _unheard = tell.send(Err(InputError::Stopped));
                }
            }
        });
        Flow {
            position: offset,
            end,
            pieces,
            rest: Bytes::new(),
            task,
        }
    }
}

impl InputReader for RemoteFile {
    fn length(&self) -> Option<u64> {
        Some(self.object.planned.bytes)
    }

    /// There is nothing to do: each answer is checked when it arrives.
    fn check(&mut self) -> Result<(), InputError> {
        Ok(())
    }

    fn expect(&mut self, range: Range<u64>) {
        self.expected = range;
    }

    fn read_at(&mut self, buffer: &mut [u8], offset: u64) -> Result<usize, InputError> {
        if Handle::try_current().is_ok() {
            // A thread that runs async tasks cannot wait for one.
            return Err(InputError::Io(std::io::ErrorKind::Unsupported.into()));
        }
        let goes_on = |flow: &Flow| flow.position == offset && offset < flow.end;
        if !self.flow.as_ref().is_some_and(goes_on)
            && let Some((ahead, url)) = &self.ahead
            && let Some(bytes) = ahead.read(url, &self.object, offset)?
        {
            let taken = bytes.len().min(buffer.len());
            buffer[..taken].copy_from_slice(&bytes[..taken]);
            return Ok(taken);
        }
        let mut flow = match self.flow.take() {
            Some(flow) if goes_on(&flow) => flow,
            Some(_) | None => self.begin(offset),
        };
        let mut filled = 0;
        while filled < buffer.len() && flow.position < flow.end {
            if flow.rest.is_empty() {
                let _waiting = self.waiting.requests.begin_wait();
                match flow.pieces.blocking_recv() {
                    Some(piece) => flow.rest = piece?.0,
                    None => return Err(InputError::Stopped),
                }
            }
            let taken = flow.rest.len().min(buffer.len() - filled);
            flow.rest.copy_to_slice(&mut buffer[filled..filled + taken]);
            filled += taken;
            flow.position += taken as u64;
        }
        self.flow = Some(flow);
        Ok(filled)
    }
}

/// Sends all bytes of a range, in order.
async fn stream(
    object: &Versioned,
    range: Range<u64>,
    tell: &mpsc::UnboundedSender<Result<Piece, InputError>>,
) -> Result<(), InputError> {
    let room = Arc::new(Semaphore::new(READ_AHEAD_BYTES));
    let mut tries = Tries::new(TRIES_MAX, PAUSE_MAX);
    let mut position = range.start;
    'requests: while position < range.end {
        let before = position;
        let detail = match tries.run(object.open(position..range.end)).await {
            Ok(mut pieces) => loop {
                match pieces.next().await {
                    Some(Ok(mut bytes)) => {
                        let left = usize::try_from(range.end - position).unwrap_or(usize::MAX);
                        bytes.truncate(left);
                        position += bytes.len() as u64;
                        for bytes in parts(bytes) {
                            tell_piece(bytes, &room, tell).await?;
                        }
                        if position == range.end {
                            return Ok(());
                        }
                    }
                    Some(Err(RemoteError::Temporary { detail })) => break detail,
                    Some(Err(error)) => return Err(error.into()),
                    // A server may send a shorter range than was requested.
                    None if position > before => {
                        tries.reset();
                        continue 'requests;
                    }
                    None => break "the server ended too early".to_owned(),
                }
            },
            Err(Open::Remote(RemoteError::Temporary { detail })) => detail,
            Err(Open::Remote(error)) => return Err(error.into()),
            Err(Open::Changed(problem)) => return Err(InputError::Problem(problem)),
        };
        if position - before >= PROGRESS_BYTES {
            tries.reset();
        }
        // If the object is shorter now, requesting a range past its end looks like a temporary
        // error.
        if tries.was_served()
            && let Ok(found) = object.object.look().await
            && let Err(Open::Changed(problem)) = object.checked(&found)
        {
            return Err(InputError::Problem(problem));
        }
        tracing::debug!(position, detail, "a read of a remote input has failed");
        if let Err(detail) = tries.pause(detail).await {
            return Err(InputError::Unreachable {
                detail: format!("{detail}, at byte {position}"),
            });
        }
    }
    Ok(())
}

/// Splits bytes into pieces that fit the memory for reading ahead.
fn parts(mut bytes: Bytes) -> impl Iterator<Item = Bytes> {
    std::iter::from_fn(move || {
        let part = bytes.split_to(bytes.len().min(READ_AHEAD_BYTES));
        (!part.is_empty()).then_some(part)
    })
}

async fn tell_piece(
    bytes: Bytes,
    room: &Arc<Semaphore>,
    tell: &mpsc::UnboundedSender<Result<Piece, InputError>>,
) -> Result<(), InputError> {
    let share = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
    let share = room.clone().acquire_many_owned(share).await;
    // The semaphore is never closed, so this error cannot occur.
    let share = share.map_err(|_closed| InputError::Stopped)?;
    tell.send(Ok((bytes, share)))
        .map_err(|_gone| InputError::Stopped)
}

/// Why no stream was opened.
enum Open {
    Remote(RemoteError),
    Changed(InputProblem),
}

impl Versioned {
    /// Reads a range into memory.
    pub(super) async fn fetch(&self, range: Range<u64>) -> Result<Bytes, InputError> {
        let mut all = Vec::with_capacity(usize::try_from(range.end - range.start).unwrap_or(0));
        let (tell, mut pieces) = mpsc::unbounded_channel();
        let send = async move { stream(self, range, &tell).await };
        let receive = async {
            while let Some(piece) = pieces.recv().await {
                all.extend_from_slice(&piece?.0);
            }
            Ok(())
        };
        tokio::try_join!(send, receive)?;
        Ok(all.into())
    }

    /// Opens a stream from the start of a range, if the object still has the version that the plan
    /// saw.
    async fn open(&self, range: Range<u64>) -> Result<Pieces, Open> {
        // A web server may send a whole file in chunks, without the size that a range has.
        let needs_range = self.object.scheme == Scheme::Web
            || range != (0..self.planned.bytes)
            || self.planned.version == IMMUTABLE;
        let part = self.object.get_part(needs_range.then_some(range)).await;
        let Part {
            bytes,
            version,
            pieces,
            ..
        } = part.map_err(Open::Remote)?;
        let bytes = bytes.unwrap_or(self.planned.bytes);
        self.checked(&ObjectStat { bytes, version })?;
        Ok(pieces)
    }

    fn checked(&self, found: &ObjectStat) -> Result<(), Open> {
        if self.planned.version == IMMUTABLE && found.bytes >= self.planned.bytes {
            return Ok(());
        }
        if found.bytes != self.planned.bytes {
            return Err(Open::Changed(InputProblem::SizeChanged {
                planned: self.planned.bytes,
                found: found.bytes,
            }));
        }
        if found.version != self.planned.version {
            return Err(Open::Changed(InputProblem::VersionChanged));
        }
        Ok(())
    }
}
