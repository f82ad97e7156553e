//! Fetches the bytes that one attempt has announced, many at once and within a budget.
//!
//! Each announcement is a list of pieces. Reading a piece starts the requests for those after it.
//! Pieces stay until newer ones need their memory, so a footer or a header is fetched once. This
//! only saves time: a reader streams whatever is not here.

use std::collections::{HashMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use tokio_util::task::AbortOnDropHandle;
use vivat_engine::InputError;

use super::reader::Versioned;
use super::{ObjectStat, RemoteObject, Scheme, Waiting};

/// So many bytes take less time than another request. A smaller gap is read, and so is the rest of
/// a smaller object.
const CHEAP_BYTES: u64 = 256 << 10;
/// Stores limit the rate of each connection, so a long range is fetched in pieces.
const PIECE_BYTES_MAX: u64 = 2 << 20;
/// How far the requests of a list are ahead of its reader: in pieces, and as a part of the budget.
const PIECES_AHEAD: usize = 48;
const AHEAD_PART: u64 = 2;

/// Only the first reader gets an error. Later ones find it again by streaming.
type Fetch = Shared<BoxFuture<'static, Result<Bytes, Arc<Mutex<Option<InputError>>>>>>;

/// A read that is to come.
#[derive(Debug)]
pub struct Announced {
    /// It tells objects apart.
    pub url: String,
    /// The object.
    pub object: RemoteObject,
    /// The version that the plan has seen.
    pub planned: ObjectStat,
    /// The bytes.
    pub range: Range<u64>,
}

/// The announced bytes of one attempt.
#[derive(Debug)]
pub struct ReadAhead {
    waiting: Waiting,
    bytes_max: u64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// All lists, one after the other.
    pieces: Vec<Piece>,
    /// The positions of each object's pieces.
    of_objects: HashMap<String, Vec<usize>>,
    /// The pieces that have a fetch, the oldest first.
    held: VecDeque<usize>,
    held_bytes: u64,
}

#[derive(Debug)]
struct Piece {
    url: String,
    object: Arc<Versioned>,
    range: Range<u64>,
    /// The position of the first piece of its list.
    list: usize,
    fetch: Option<Fetch>,
}

impl Piece {
    fn bytes(&self) -> u64 {
        self.range.end - self.range.start
    }
}

impl ReadAhead {
    /// Begins without announcements. It will hold at most `bytes_max`.
    #[must_use]
    pub fn new(waiting: Waiting, bytes_max: u64) -> Self {
        Self {
            waiting,
            bytes_max: bytes_max.max(4 * CHEAP_BYTES),
            state: Mutex::default(),
        }
    }

    /// Notes a list of reads, and starts the first requests.
    pub fn announce(&self, reads: impl Iterator<Item = Announced>) {
        let piece_bytes = (self.bytes_max / 16).clamp(CHEAP_BYTES, PIECE_BYTES_MAX);
        let mut state = self.state.lock();
        let list = state.pieces.len();
        // A web server may not take ranges.
        for read in reads.filter(|read| read.object.scheme != Scheme::Web) {
            state.add(read, list, piece_bytes);
        }
        self.start_from(&mut state, list);
    }

    /// Waits for the bytes from an offset to the end of its piece. Returns `None` if they were not
    /// announced.
    pub(super) fn read(
        &self,
        url: &str,
        object: &Versioned,
        offset: u64,
    ) -> Result<Option<Bytes>, InputError> {
        let mut state = self.state.lock();
        let Some(position) = state.latest(url, |piece| {
            piece.range.contains(&offset) && piece.object.planned == object.planned
        }) else {
            return Ok(None);
        };
        let skipped = usize::try_from(offset - state.pieces[position].range.start).unwrap_or(0);
        let fetch = self.start(&mut state, position);
        self.start_from(&mut state, position);
        drop(state);

        match self.waiting.wait(fetch).map_err(|_| InputError::Stopped)? {
            Ok(bytes) => Ok(Some(bytes.slice(skipped..))),
            Err(error) => error.lock().take().map_or(Ok(None), Err),
        }
    }

    fn start_from(&self, state: &mut State, first: usize) {
        let mut ahead_bytes = 0;
        for position in (first..state.pieces.len()).take(PIECES_AHEAD) {
            let piece = &state.pieces[position];
            ahead_bytes += piece.bytes();
            if piece.list != state.pieces[first].list || ahead_bytes > self.bytes_max / AHEAD_PART {
                break;
            }
            drop(self.start(state, position));
        }
    }

    /// Returns the fetch of a piece. One of an earlier list may have its bytes already.
    fn start(&self, state: &mut State, position: usize) -> Fetch {
        let piece = &state.pieces[position];
        if let Some(fetch) = &piece.fetch {
            return fetch.clone();
        }
        let twin = state.latest(&piece.url, |other| {
            other.fetch.is_some()
                && other.range == piece.range
                && other.object.planned == piece.object.planned
        });
        let fetch = twin
            .and_then(|twin| state.pieces[twin].fetch.clone())
            .unwrap_or_else(|| self.spawn(piece));

        state.held_bytes += piece.bytes();
        state.held.push_back(position);
        state.pieces[position].fetch = Some(fetch.clone());
        while state.held_bytes > self.bytes_max
            && let Some(oldest) = state.held.pop_front()
        {
            state.held_bytes -= state.pieces[oldest].bytes();
            state.pieces[oldest].fetch = None;
        }
        fetch
    }

    fn spawn(&self, piece: &Piece) -> Fetch {
        let (object, range) = (piece.object.clone(), piece.range.clone());
        let task = self.waiting.spawn(async move { object.fetch(range).await });
        AbortOnDropHandle::new(task)
            .map(|ended| {
                ended
                    .unwrap_or(Err(InputError::Stopped))
                    .map_err(|error| Arc::new(Mutex::new(Some(error))))
            })
            .boxed()
            .shared()
    }
}

impl State {
    fn latest(&self, url: &str, is_wanted: impl Fn(&Piece) -> bool) -> Option<usize> {
        self.of_objects
            .get(url)?
            .iter()
            .copied()
            .rfind(|position| is_wanted(&self.pieces[*position]))
    }

    fn add(&mut self, read: Announced, list: usize, piece_bytes: u64) {
        let Announced {
            url,
            object,
            planned,
            mut range,
        } = read;
        if planned.bytes <= CHEAP_BYTES {
            range = 0..planned.bytes;
        }
        range.end = range.end.min(planned.bytes);
        if let Some(last) = self.pieces[list..].last_mut()
            && last.url == url
            && (last.range.start..=last.range.end + CHEAP_BYTES).contains(&range.start)
            && range.end <= last.range.start + piece_bytes
        {
            last.range.end = last.range.end.max(range.end);
            return;
        }

        let object = Arc::new(Versioned { object, planned });
        while !range.is_empty() {
            let end = range.end.min(range.start + piece_bytes);
            self.of_objects
                .entry(url.clone())
                .or_default()
                .push(self.pieces.len());
            self.pieces.push(Piece {
                url: url.clone(),
                object: object.clone(),
                range: range.start..end,
                list,
                fetch: None,
            });
            range.start = end;
        }
    }
}
