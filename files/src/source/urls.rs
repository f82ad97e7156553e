//! Reads URLs for a client, like workers do, with the credentials of the client's environment.

use std::io::{self, Read};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use tokio::runtime::Handle;
use tokio_util::sync::{CancellationToken, DropGuard};
use vivat_engine::InputOpener;
use vivat_shared::attempt::InputFile;
use vivat_shared::cause::FailureCause;
use vivat_shared::job::{InputPattern, Visibility};
use vivat_shared::threads;

use super::remote::{RemoteOpener, list_remote};
use crate::remote::{Downloads, Stores, Waiting};

/// Size of one piece.
const PIECE_BYTES: usize = 512 * 1024;
/// Number of pieces that may wait to be read.
const PIECES_WAITING: usize = 4;

/// An object of a store, or the page at a URL.
#[derive(Debug, Clone)]
pub struct UrlFile {
    file: InputFile,
    stores: Arc<Stores>,
}

impl PartialEq for UrlFile {
    fn eq(&self, other: &Self) -> bool {
        self.file == other.file
    }
}

impl Eq for UrlFile {}

impl UrlFile {
    /// Lists the files of a URL: one, or those that match a glob, or all below a URL with a `/` at
    /// its end. Must be called within a runtime, on a thread that may block.
    ///
    /// # Errors
    ///
    /// Returns the cause with which a job would fail.
    pub fn list(url: &str, downloads: &Downloads) -> Result<Vec<Self>, FailureCause> {
        let stores = Arc::new(Stores::for_client().with_downloads(downloads.clone()));
        let pattern = InputPattern {
            path: url.to_owned(),
            display: url.to_owned(),
            visibility: Visibility::Everyone,
        };
        let waiting = waiting();
        let listing = Arc::clone(&stores);
        // A thread of the runtime cannot wait for the runtime's tasks.
        let listed =
            crate::remote::block_off_runtime(move || list_remote(&listing, &pattern, &waiting))?;
        let file = |file| Self {
            file,
            stores: Arc::clone(&stores),
        };
        Ok(listed
            .into_iter()
            .map(|planned| file(planned.file))
            .collect())
    }

    /// Returns the URL without credentials and queries.
    #[must_use]
    pub fn display(&self) -> &str {
        &self.file.display
    }

    /// Returns the size.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.file.bytes
    }

    /// Returns a reader of the version that was listed. Must be called within a runtime.
    ///
    /// # Errors
    ///
    /// Returns an error if no thread can be started.
    pub fn read(&self) -> io::Result<UrlReader> {
        let (sender, pieces) = sync_channel(PIECES_WAITING);
        let waiting = waiting();
        let stop = waiting.stopped.clone().drop_guard();
        let this = self.clone();
        threads::named("url").spawn(move || this.bring(waiting, &sender))?;
        Ok(UrlReader {
            pieces,
            piece: io::Cursor::new(Vec::new()),
            _stop: stop,
        })
    }

    fn bring(&self, waiting: Waiting, sender: &SyncSender<io::Result<Vec<u8>>>) {
        let opener = RemoteOpener {
            ahead: None,
            stores: &self.stores,
            waiting,
        };
        let bring = || -> Result<(), vivat_engine::InputError> {
            let mut reader = opener.open(&self.file)?;
            reader.expect(0..self.file.bytes);
            let mut offset = 0;
            while offset < self.file.bytes {
                let mut piece = vec![0; PIECE_BYTES];
                let count = reader.read_at(&mut piece, offset)?;
                piece.truncate(count);
                offset += count as u64;
                // Sending fails if the reader was dropped.
                if count == 0 || sender.send(Ok(piece)).is_err() {
                    return Ok(());
                }
            }
            reader.check()
        };
        if let Err(error) = bring() {
            let _gone = sender.send(Err(io::Error::other(error)));
        }
    }
}

/// The bytes of a [`UrlFile`].
#[derive(Debug)]
pub struct UrlReader {
    pieces: Receiver<io::Result<Vec<u8>>>,
    piece: io::Cursor<Vec<u8>>,
    /// Stops the thread when the reader is dropped.
    _stop: DropGuard,
}

impl Read for UrlReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let count = self.piece.read(buffer)?;
            if count > 0 || buffer.is_empty() {
                return Ok(count);
            }
            match self.pieces.recv() {
                Ok(piece) => self.piece = io::Cursor::new(piece?),
                Err(_ended) => return Ok(0),
            }
        }
    }
}

/// Returns a way to await requests outside any attempt.
pub fn waiting() -> Waiting {
    Waiting {
        runtime: Handle::current(),
        stopped: CancellationToken::new(),
        requests: Arc::default(),
    }
}
