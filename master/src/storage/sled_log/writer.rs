//! The thread that writes to the database.
//!
//! It takes all waiting writes, applies them in the order of the calls, makes them durable
//! together, and then notifies the callers. On Linux, sled's `flush` is not an fsync but
//! `sync_file_range`, which ignores the drive's cache and the file's length. So the writer then
//! calls `sync_data` on a file handle of our own. After the first error nothing more is written,
//! and every waiting caller gets an error.
//!
//! sled relies on its flush in another way, too: it overwrites a segment of its file once newer
//! segments contain everything that was in it. The newer segments may not be on the disk until our
//! sync, so a power cut may leave only the overwritten segment. sled first writes one more whole
//! segment, so we sync before that much is written.

use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::Receiver;

use bytes::Bytes;
use sled::{Batch, Db, IVec, Tree};

use super::super::durable_file::point;
use super::super::{Done, Record, StorageError};
use super::progress::{Guard, Progress};
use super::recover::{Recovered, refused};
use super::{Shared, chunks, meta};

/// Maximum number of requests that share one fsync.
const GROUP_REQUESTS_MAX: usize = 512;
/// Maximum number of bytes that share one fsync, approximately.
const GROUP_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Maximum number of keys that are removed in one batch.
const REMOVE_KEYS_MAX: usize = 4_096;
/// Maximum number of bytes written or removed between two syncs. sled writes up to four times as
/// much, because it rewrites a page after some changes, and a segment has 512 KiB.
const UNSYNCED_BYTES_MAX: usize = 128 * 1024;
/// Tests raise this limit to show what is lost without it.
const UNSYNCED_BYTES_SET_BY_TESTS: &str = "VIVAT_LOG_UNSYNCED_BYTES";

/// What the callers ask the writer to do.
pub enum Request {
    /// Write records.
    Append {
        records: Vec<Record>,
        generation: u64,
        done: Done,
    },
    /// Remove the records from an index on.
    Truncate { from: u64 },
    /// Remove the records up to and including an index, after the mark is durable.
    Purge { upto: u64, mark: Bytes },
    /// Write the vote.
    Vote { vote: Bytes, done: Done },
    /// Write the hint about the last committed record. It is written after the records that it
    /// refers to, but is not worth an fsync of its own.
    Committed { committed: Bytes },
}

/// The state of the thread.
pub struct Writer {
    shared: Arc<Shared>,
    db: Db,
    log: Tree,
    meta: Tree,
    progress: Progress,
    guard: Guard,
    /// Our own handle to sled's data file.
    file: File,
    path: PathBuf,
    /// Bytes written or removed since the last sync.
    unsynced_bytes: usize,
    unsynced_bytes_max: usize,
}

/// Reports a panic of the thread at once. Otherwise the failure would go unnoticed until the next
/// write.
struct ReportPanic(Arc<Shared>);

impl Drop for ReportPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.fail(&Arc::new(StorageError::WriterPanicked));
        }
    }
}

/// What to do once a group of requests is durable.
#[derive(Default)]
struct After {
    dones: Vec<Done>,
    written: Option<(u64, u64)>,
    purge: Option<u64>,
    voted: bool,
}

impl Writer {
    /// Creates a writer for an open database.
    pub fn new(shared: Arc<Shared>, recovered: Recovered) -> Self {
        Self {
            shared,
            db: recovered.db,
            log: recovered.log,
            meta: recovered.meta,
            progress: recovered.progress,
            guard: recovered.guard,
            file: recovered.file,
            path: recovered.path,
            unsynced_bytes: 0,
            unsynced_bytes_max: vivat_failpoint::setting(
                UNSYNCED_BYTES_SET_BY_TESTS,
                UNSYNCED_BYTES_MAX,
            ),
        }
    }

    /// Runs until every sender is gone.
    pub fn run(mut self, requests: &Receiver<Request>) {
        let _report = ReportPanic(Arc::clone(&self.shared));
        while let Ok(first) = requests.recv() {
            let group = collect(first, requests);
            if let Err(failed) = self.write(group) {
                fail(&self.shared, failed.0, failed.1);
                break;
            }
        }
        // Callers that still wait, and later ones, must learn that their writes failed.
        while let Ok(request) = requests.recv() {
            if let Some(done) = request.done() {
                done(Err(Arc::new(StorageError::Failed)));
            }
        }
        if self.shared.failure.borrow().is_none() {
            self.finish();
        }
    }

    fn finish(&mut self) {
        let outcome = self.sync().and_then(|()| self.guard.save(&self.progress));
        if let Err(error) = outcome {
            fail(&self.shared, error, Vec::new());
        }
    }

    fn write(&mut self, group: Vec<Request>) -> Result<(), (StorageError, Vec<Done>)> {
        let mut after = After::default();
        let committed_only = group
            .iter()
            .all(|request| matches!(request, Request::Committed { .. }));
        let mut outcome = self.write_requests(group, &mut after);
        if !committed_only {
            outcome = outcome
                .and_then(|()| self.sync())
                .and_then(|()| self.guard.note(&self.progress));
        }
        if after.voted {
            outcome = outcome
                .and_then(|()| point("vote-synced"))
                .and_then(|()| self.guard.save(&self.progress));
        }
        if !after.dones.is_empty() {
            outcome = outcome.and_then(|()| point("acknowledge-begin"));
        }
        if let Err(error) = outcome {
            return Err((error, after.dones));
        }
        if let Some((next, generation)) = after.written {
            self.shared.index().written(next, generation);
        }
        let mut rest = Ok(());
        if !after.dones.is_empty() {
            after.dones.into_iter().for_each(|done| done(Ok(())));
            rest = point("acknowledge-done");
        }
        // No caller waits for the remaining work.
        if let Some(upto) = after.purge {
            rest = rest.and_then(|()| self.purge(upto));
        }
        if !committed_only && self.guard.is_due() {
            rest = rest.and_then(|()| self.guard.save(&self.progress));
        }
        rest.map_err(|error| (error, Vec::new()))
    }

    /// Applies a group of requests in order. Every callback of the group is in `after` afterwards,
    /// even after an error.
    fn write_requests(
        &mut self,
        group: Vec<Request>,
        after: &mut After,
    ) -> Result<(), StorageError> {
        let mut outcome = Ok(());
        let mut batch = Batch::default();
        let mut appended = false;
        for request in group {
            if !matches!(request, Request::Append { .. }) {
                let former = std::mem::take(&mut batch);
                outcome = outcome.and_then(|()| self.apply(former));
            }
            match request {
                Request::Append {
                    records,
                    generation,
                    done,
                } => {
                    after.dones.push(done);
                    appended = true;
                    for record in &records {
                        if self.unsynced_bytes + record.bytes.len() > self.unsynced_bytes_max {
                            let former = std::mem::take(&mut batch);
                            outcome = outcome.and_then(|()| self.apply(former));
                            outcome = outcome.and_then(|()| self.sync());
                        }
                        self.unsynced_bytes += record.bytes.len();
                        for (key, value) in chunks::cut(record) {
                            batch.insert(&key, value);
                        }
                        self.progress.next = record.index + 1;
                        after.written = Some((record.index + 1, generation));
                    }
                }
                Request::Truncate { from } => {
                    after.written = None;
                    self.progress.next = self.progress.next.min(from);
                    outcome = outcome.and_then(|()| self.truncate(from));
                }
                Request::Purge { upto, mark } => {
                    after.purge = after.purge.max(Some(upto));
                    self.progress.purged_next = upto + 1;
                    self.progress.next = self.progress.next.max(upto + 1);
                    outcome = outcome.and_then(|()| self.mark_purged(upto, &mark));
                }
                Request::Vote { vote, done } => {
                    after.dones.push(done);
                    after.voted = true;
                    self.progress.vote_checksum = Progress::checksum(&vote);
                    outcome = outcome.and_then(|()| self.keep_vote(&vote));
                }
                Request::Committed { committed } => {
                    outcome = outcome.and_then(|()| self.keep_committed(&committed));
                }
            }
        }
        if appended {
            outcome = outcome.and_then(|()| self.append(batch));
        }
        outcome
    }

    /// Writes the last records of a group. Earlier ones are already written.
    fn append(&mut self, batch: Batch) -> Result<(), StorageError> {
        point("append-begin")?;
        self.apply(batch)?;
        point("append-written")?;
        self.note(None)?;
        point("append-noted")
    }

    fn keep_vote(&mut self, vote: &[u8]) -> Result<(), StorageError> {
        point("vote-begin")?;
        self.note(Some((meta::VOTE, meta::encode(vote))))?;
        point("vote-written")
    }

    fn mark_purged(&mut self, upto: u64, mark: &[u8]) -> Result<(), StorageError> {
        point("purge-begin")?;
        self.note(Some((meta::PURGED, meta::encode_purged(upto, mark))))?;
        point("purge-marked")
    }

    fn keep_committed(&mut self, committed: &[u8]) -> Result<(), StorageError> {
        point("committed-begin")?;
        self.insert(meta::COMMITTED, meta::encode(committed))?;
        point("committed-written")
    }

    /// Increments the write number, and stores it in one batch with the given value.
    fn note(&mut self, value: Option<(&str, Vec<u8>)>) -> Result<(), StorageError> {
        self.progress.number += 1;
        let mut batch = Batch::default();
        if let Some((key, value)) = value {
            batch.insert(key, value);
        }
        batch.insert(meta::PROGRESS, meta::encode(&self.progress.encode()));
        self.meta
            .apply_batch(batch)
            .map_err(refused("write a value"))
    }

    fn apply(&self, batch: Batch) -> Result<(), StorageError> {
        self.log
            .apply_batch(batch)
            .map_err(refused("write records"))
    }

    fn insert(&self, key: &str, value: Vec<u8>) -> Result<(), StorageError> {
        self.meta
            .insert(key, value)
            .map_err(refused("write a value"))?;
        Ok(())
    }

    fn sync(&mut self) -> Result<(), StorageError> {
        self.unsynced_bytes = 0;
        point("sync-begin")?;
        self.db.flush().map_err(refused("flush"))?;
        point("sync-flushed")?;
        self.file.sync_data().map_err(|source| StorageError::Io {
            action: "sync",
            path: self.path.clone(),
            source,
        })?;
        point("sync-done")
    }

    /// Removes records from the end of the log backwards, so that a crash leaves no gap.
    fn truncate(&mut self, from: u64) -> Result<(), StorageError> {
        point("truncate-begin")?;
        self.note(None)?;
        point("truncate-noted")?;
        loop {
            let range = self.log.range(chunks::key(from, 0)..);
            let (keys, bytes) = self.some_keys(range.rev())?;
            if keys.is_empty() {
                return point("truncate-done");
            }
            self.remove(keys, bytes)?;
            point("truncate-removing")?;
        }
    }

    fn purge(&mut self, upto: u64) -> Result<(), StorageError> {
        point("purge-synced")?;
        loop {
            let range = self.log.range(..=chunks::key(upto, u32::MAX));
            let (keys, bytes) = self.some_keys(range)?;
            if keys.is_empty() {
                return point("purge-done");
            }
            self.remove(keys, bytes)?;
            point("purge-removing")?;
        }
    }

    /// Returns the first keys of a range that can be removed in one batch, and how many bytes they
    /// hold.
    fn some_keys(
        &self,
        range: impl Iterator<Item = sled::Result<(IVec, IVec)>>,
    ) -> Result<(Vec<IVec>, usize), StorageError> {
        let (mut keys, mut bytes) = (Vec::new(), 0);
        for item in range.take(REMOVE_KEYS_MAX) {
            let (key, value) = item.map_err(refused("list records"))?;
            bytes += key.len() + value.len();
            keys.push(key);
            if bytes >= self.unsynced_bytes_max {
                break;
            }
        }
        Ok((keys, bytes))
    }

    fn remove(&mut self, keys: Vec<IVec>, bytes: usize) -> Result<(), StorageError> {
        if self.unsynced_bytes + bytes > self.unsynced_bytes_max {
            self.sync()?;
        }
        self.unsynced_bytes += bytes;
        let mut batch = Batch::default();
        for key in keys {
            batch.remove(key);
        }
        self.log
            .apply_batch(batch)
            .map_err(refused("remove records"))
    }
}

impl Request {
    fn done(self) -> Option<Done> {
        match self {
            Self::Append { done, .. } | Self::Vote { done, .. } => Some(done),
            Self::Truncate { .. } | Self::Purge { .. } | Self::Committed { .. } => None,
        }
    }

    fn bytes(&self) -> usize {
        match self {
            Self::Append { records, .. } => records.iter().map(|record| record.bytes.len()).sum(),
            Self::Vote { vote, .. } => vote.len(),
            Self::Committed { committed } => committed.len(),
            Self::Truncate { .. } | Self::Purge { .. } => 0,
        }
    }
}

fn collect(first: Request, requests: &Receiver<Request>) -> Vec<Request> {
    let mut bytes = first.bytes();
    let mut group = vec![first];
    while group.len() < GROUP_REQUESTS_MAX && bytes < GROUP_BYTES_MAX {
        match requests.try_recv() {
            Ok(request) => {
                bytes += request.bytes();
                group.push(request);
            }
            Err(_) => break,
        }
    }
    group
}

fn fail(shared: &Shared, error: StorageError, dones: Vec<Done>) {
    let error = Arc::new(error);
    tracing::error!(error = %error, "raft log failed");
    shared.fail(&error);
    for done in dones {
        done(Err(Arc::clone(&error)));
    }
}
