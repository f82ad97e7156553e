//! The Raft log on sled. No other module knows sled.
//!
//! sled 0.34 is a beta that its author no longer maintains, so we trust it with little. It stores
//! only the log, the vote and two marks. All of them have checksums of our own, and are read
//! completely at every start. If anything does not open or decode, the disk counts as lost and is
//! never repaired. Its flush is not enough (see `writer`), and neither is its recovery, which
//! mistakes a damaged byte for the end of the log and drops everything after it (see `progress`).
//! That recovery does not survive a power cut, either (see `rollback`).

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use sled::Tree;
use tokio::sync::watch;
use vivat_disk::FileLock;
use vivat_shared::threads::{self, Thread};

use self::chunks::Assembler;
use self::index::Index;
use self::writer::{Request, Writer};
use super::durable_file::{io, point};
use super::{Done, LogStore, MetaKey, Record, StorageError};

pub mod chunks;
mod index;
mod meta;
pub mod progress;
mod recover;
mod rollback;
mod writer;

/// Maximum number of writes that may wait. Raft's own limits are far lower.
const REQUESTS_MAX: usize = 8_192;

/// An error of sled.
#[derive(Debug, thiserror::Error)]
pub enum DatabaseError {
    /// sled returned an error.
    #[error(transparent)]
    Refused(sled::Error),
    /// sled panicked, as it does on some kinds of damage.
    #[error("the database panicked: {message}")]
    Panicked {
        /// The message of the panic.
        message: String,
    },
}

/// What callers and the writer share.
#[derive(Debug)]
pub struct Shared {
    index: Mutex<Index>,
    metas: Mutex<BTreeMap<MetaKey, Bytes>>,
    failure: watch::Sender<Option<Arc<StorageError>>>,
}

impl Shared {
    // The lock is held only for changes in memory, and a panic cannot leave one of them incomplete.
    fn index(&self) -> MutexGuard<'_, Index> {
        self.index.lock()
    }

    fn metas(&self) -> MutexGuard<'_, BTreeMap<MetaKey, Bytes>> {
        self.metas.lock()
    }

    /// Stops the store. Only the first error is kept, because later ones follow from it.
    fn fail(&self, error: &Arc<StorageError>) {
        self.failure.send_if_modified(|current| {
            let is_first = current.is_none();
            current.get_or_insert_with(|| Arc::clone(error));
            is_first
        });
    }
}

/// A Raft log on sled. See the module.
#[derive(Debug)]
pub struct SledLog {
    shared: Arc<Shared>,
    log: Tree,
    directory: PathBuf,
    /// Locked during each write, so that the disk gets writes in the order in which readers see
    /// them. Lock the index after this lock, never before it: the writer needs the index while a
    /// caller waits for room in the queue.
    requests: Mutex<Option<SyncSender<Request>>>,
    writer: Option<Thread<()>>,
    /// The lock of the directory, released when the database is closed.
    lock: Option<FileLock>,
}

impl SledLog {
    /// Opens a log, or creates one in an empty directory. Blocks while it reads the whole log.
    ///
    /// # Errors
    ///
    /// Returns an error with [`StorageError::is_damage`] if the disk is lost.
    pub fn open(directory: &Path) -> Result<Self, StorageError> {
        let (recovered, index, metas) = recover::recover(directory)?;
        let (failure, _) = watch::channel(None);
        let shared = Arc::new(Shared {
            index: Mutex::new(index),
            metas: Mutex::new(metas),
            failure,
        });
        let log = recovered.log.clone();
        let writer = Writer::new(Arc::clone(&shared), recovered);
        let (requests, waiting) = sync_channel(REQUESTS_MAX);
        let thread = threads::named("raft-log")
            .spawn(move || writer.run(&waiting))
            .map_err(io("start the writer of", directory))?;
        Ok(Self {
            shared,
            log,
            directory: directory.to_owned(),
            requests: Mutex::new(Some(requests)),
            writer: Some(thread),
            lock: None,
        })
    }

    /// Keeps the directory locked until the database is closed.
    #[must_use]
    pub fn holding(mut self, lock: FileLock) -> Self {
        self.lock = Some(lock);
        self
    }

    fn requests(&self) -> MutexGuard<'_, Option<SyncSender<Request>>> {
        self.requests.lock()
    }

    fn submit(&self, requests: &Option<SyncSender<Request>>, request: Request) {
        // The writer drains the channel until this end is dropped. So sending fails only if the
        // writer panicked, and the panic has been reported by then.
        if let Some(requests) = requests
            && requests.send(request).is_err()
        {
            self.shared.fail(&Arc::new(StorageError::Failed));
        }
    }

    /// Adds records to the index. Returns `None` if they would leave a gap.
    fn push(&self, records: &[Record]) -> Option<u64> {
        let mut index = self.shared.index();
        let all = records.iter().all(|record| index.push(record));
        all.then(|| index.generation())
    }

    fn read_disk(&self, range: Range<u64>) -> Result<Vec<Record>, StorageError> {
        let keys = chunks::key(range.start, 0)..chunks::key(range.end, 0);
        point("read-begin")?;
        let mut assembler = Assembler::default();
        let mut records = Vec::new();
        for item in self.log.range(keys) {
            let (key, value) = item.map_err(recover::refused("read records"))?;
            let record = assembler
                .push(&key, &value)
                .map_err(|problem| self.damaged(problem))?;
            records.extend(record);
        }
        assembler
            .finish()
            .map_err(|problem| self.damaged(problem))?;
        let found: Vec<u64> = records.iter().map(|record| record.index).collect();
        if found.iter().copied().ne(range.clone()) {
            return Err(self.damaged(format!("records {found:?} instead of {range:?}")));
        }
        Ok(records)
    }

    fn damaged(&self, problem: String) -> StorageError {
        recover::damaged(&self.directory, problem)
    }
}

impl LogStore for SledLog {
    fn append(&self, records: Vec<Record>, done: Done) {
        let requests = self.requests();
        let Some(generation) = self.push(&records) else {
            let error = Arc::new(self.damaged("an append would leave a hole".to_owned()));
            self.shared.fail(&error);
            done(Err(error));
            return;
        };
        let request = Request::Append {
            records,
            generation,
            done,
        };
        self.submit(&requests, request);
    }

    fn read_cached(&self, range: Range<u64>) -> Option<Vec<Record>> {
        let split = self.shared.index().split(range);
        split.disk.is_empty().then_some(split.tail)
    }

    fn read(&self, range: Range<u64>) -> Result<Vec<Record>, Arc<StorageError>> {
        loop {
            let split = self.shared.index().split(range.clone());
            if split.disk.is_empty() {
                return Ok(split.tail);
            }
            let outcome = self.read_disk(split.disk);
            if self.shared.index().split(0..0).stamp != split.stamp {
                // The log was purged or truncated during the read, so the records may not belong
                // together.
                continue;
            }
            let mut records = outcome.map_err(|error| {
                let error = Arc::new(error);
                self.shared.fail(&error);
                error
            })?;
            records.extend(split.tail);
            return Ok(records);
        }
    }

    fn range(&self) -> Range<u64> {
        self.shared.index().range()
    }

    fn truncate_after(&self, last: Option<u64>) {
        let from = last.map_or(0, |last| last + 1);
        let requests = self.requests();
        self.shared.index().truncate(from);
        self.submit(&requests, Request::Truncate { from });
    }

    fn purge(&self, upto: u64, mark: Bytes) {
        let requests = self.requests();
        self.shared.index().purge(upto);
        self.shared.metas().insert(MetaKey::Purged, mark.clone());
        self.submit(&requests, Request::Purge { upto, mark });
    }

    fn save_vote(&self, vote: Bytes, done: Done) {
        let requests = self.requests();
        self.shared.metas().insert(MetaKey::Vote, vote.clone());
        self.submit(&requests, Request::Vote { vote, done });
    }

    fn save_committed(&self, committed: Bytes) {
        let requests = self.requests();
        let key = MetaKey::Committed;
        self.shared.metas().insert(key, committed.clone());
        self.submit(&requests, Request::Committed { committed });
    }

    fn meta(&self, key: MetaKey) -> Option<Bytes> {
        self.shared.metas().get(&key).cloned()
    }

    fn keep_from(&self, entries_max: u64, bytes_max: u64, entries_min: u64) -> u64 {
        self.shared
            .index()
            .keep_from(entries_max, bytes_max, entries_min)
    }

    fn failure(&self) -> watch::Receiver<Option<Arc<StorageError>>> {
        self.shared.failure.subscribe()
    }
}

impl Drop for SledLog {
    fn drop(&mut self) {
        drop(self.requests().take());
        if let Some(writer) = self.writer.take()
            && writer.join().is_err()
        {
            tracing::error!("writer of the raft log panicked");
        }
    }
}
