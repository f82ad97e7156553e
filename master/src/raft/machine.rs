//! openraft's state machine: the pure core behind a lock.
//!
//! `apply` holds the lock for a batch of entries, and never across an await. Readers see the state
//! between entries. Events go to subscribers in order, after the lock is released.

use std::cell::Cell;
use std::collections::VecDeque;
use std::io;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use openraft::entry::RaftEntry;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};
use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};
use tokio::sync::{broadcast, watch};
use tokio::time::Instant;
use vivat_core::command::Applied;
use vivat_core::{HashPoint, Level, State};
use vivat_failpoint::point;
use vivat_ground::Threads;

use super::api::{AppliedEvents, AppliedMembership};
use super::latency::LatencyRecord;
use super::replay::Replay;
use super::types::{
    ApplyReply, Entry, LogId, Snapshot, SnapshotMeta, StoredMembership, TypeConfig,
};
use super::{codec, membership};
use crate::storage::{SnapshotStore, StoredSnapshot};

/// Maximum number of entries that are applied while the lock is held.
const BATCH_ENTRIES_MAX: usize = 64;
/// How many entries a slow subscriber may lag behind. After that it must rebuild from the state.
const EVENT_BACKLOG: usize = 4_096;
/// Maximum number of hash points kept for comparison. Replicas can compare hashes only while their
/// points overlap.
const HASH_POINTS_MAX: usize = 64;

/// What the state machine and the handles share.
pub struct Shared {
    state: RwLock<State>,
    position: Mutex<Position>,
    hash_points: Mutex<VecDeque<HashPoint>>,
    events: broadcast::Sender<Arc<AppliedEvents>>,
    panicked: watch::Sender<bool>,
    /// The level of the state, for code that must not wait for the lock.
    level: AtomicU32,
    latency: LatencyRecord,
    replay: Replay,
}

/// How far Raft has applied its log.
#[derive(Debug, Clone, Default)]
struct Position {
    applied: Option<LogId>,
    membership: StoredMembership,
}

impl Shared {
    /// Creates the shared part of a new state machine.
    pub fn new() -> Self {
        Self {
            state: RwLock::new(State::new()),
            position: Mutex::default(),
            hash_points: Mutex::default(),
            events: broadcast::channel(EVENT_BACKLOG).0,
            panicked: watch::channel(false).0,
            level: AtomicU32::new(0),
            latency: LatencyRecord::default(),
            replay: Replay::default(),
        }
    }

    /// Returns the record of how long things took.
    pub fn latency(&self) -> &LatencyRecord {
        &self.latency
    }

    /// Returns the count of bytes that a restart would replay.
    pub fn replay(&self) -> &Replay {
        &self.replay
    }

    /// Returns the cluster's level in this replica's applied state.
    pub fn level(&self) -> Level {
        Level(self.level.load(Ordering::Acquire))
    }

    /// Returns a signal that `apply` has panicked. Raft itself notices only with the next entry,
    /// which may never come on an idle follower.
    pub fn panicked(&self) -> watch::Receiver<bool> {
        self.panicked.subscribe()
    }

    // A panic in `apply` stops the core and the process. Until then
    // readers may see the state as it was left.
    /// Locks the state against `apply` and returns it.
    ///
    /// # Panics
    ///
    /// With debug assertions, panics if this thread has already locked it. The second lock would
    /// wait for a writer, which waits for the first lock.
    pub fn state(&self) -> Locked<'_> {
        let here = std::ptr::from_ref(self).addr();
        let outer = if cfg!(debug_assertions) {
            LOCKED.replace(here)
        } else {
            0
        };
        assert!(outer != here, "this thread has locked the state already");
        Locked {
            state: self.state.read(),
            outer,
        }
    }

    fn state_mut(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write()
    }

    fn position(&self) -> MutexGuard<'_, Position> {
        self.position.lock()
    }

    /// Returns the membership that was applied last.
    pub fn membership(&self) -> Option<AppliedMembership> {
        membership::applied(&self.position().membership)
    }

    /// Copies the state and its position in the log, as they are between two entries.
    pub fn copy(&self) -> (State, SnapshotMeta) {
        let state = self.state();
        let position = self.position().clone();
        let meta = SnapshotMeta {
            last_log_id: position.applied,
            last_membership: position.membership,
        };
        (state.clone(), meta)
    }

    /// Returns the events of later entries.
    pub fn events(&self) -> broadcast::Receiver<Arc<AppliedEvents>> {
        self.events.subscribe()
    }

    /// Returns the recent hash points, by index.
    pub fn hash_points(&self) -> Vec<HashPoint> {
        let points = self.points();
        points.iter().copied().collect()
    }

    fn points(&self) -> MutexGuard<'_, VecDeque<HashPoint>> {
        self.hash_points.lock()
    }

    fn note_hash_point(&self, point: HashPoint) {
        let mut points = self.points();
        if point.index == 0 || points.back().is_some_and(|last| last.index >= point.index) {
            return;
        }
        if points.len() == HASH_POINTS_MAX {
            points.pop_front();
        }
        points.push_back(point);
    }
}

thread_local! {
    /// The address of the state that this thread locked last and has not released, or 0.
    static LOCKED: Cell<usize> = const { Cell::new(0) };
}

/// A read lock on the state. No entry is applied until it is dropped.
pub struct Locked<'a> {
    state: RwLockReadGuard<'a, State>,
    /// What the thread had locked before.
    outer: usize,
}

impl Deref for Locked<'_> {
    type Target = State;

    fn deref(&self) -> &State {
        &self.state
    }
}

impl Drop for Locked<'_> {
    fn drop(&mut self) {
        if cfg!(debug_assertions) {
            LOCKED.set(self.outer);
        }
    }
}

/// Reports a panic when it is dropped during one.
struct ReportPanic<'a>(&'a Shared);

impl Drop for ReportPanic<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.panicked.send_replace(true);
        }
    }
}

/// The state machine. See the module.
pub struct Machine {
    shared: Arc<Shared>,
    snapshots: Arc<dyn SnapshotStore>,
    threads: Threads,
}

impl Machine {
    /// Creates a state machine that stores its snapshots in `snapshots`.
    pub fn new(shared: Arc<Shared>, snapshots: Arc<dyn SnapshotStore>, threads: Threads) -> Self {
        Self {
            shared,
            snapshots,
            threads,
        }
    }

    fn apply_batch(&self, batch: Vec<EntryResponder<TypeConfig>>) -> Result<(), io::Error> {
        let _report = ReportPanic(&self.shared);
        point("apply-begin")?;
        let mut happened = Vec::new();
        let mut state = self.shared.state_mut();
        for (entry, responder) in batch {
            let index = entry.log_id.index;
            let applied = apply_entry(&mut state, &entry)?;
            if let EntryPayload::Normal(payload) = &entry.payload {
                self.shared.replay.add(payload.0.len() as u64);
            }
            self.shared.note_hash_point(state.hash_point());
            {
                let mut position = self.shared.position();
                position.applied = Some(entry.log_id);
                if let Some(membership) = entry.get_membership() {
                    position.membership = StoredMembership::new(Some(entry.log_id), membership);
                }
            }
            if let Some(responder) = responder {
                responder.send(ApplyReply {
                    replies: applied.replies,
                });
            }
            if !applied.events.is_empty() {
                happened.push(AppliedEvents {
                    index,
                    events: applied.events,
                });
            }
        }
        self.shared.level.store(state.level().0, Ordering::Release);
        drop(state);
        for events in happened {
            // Sending fails on followers, which have no subscribers.
            let _ = self.shared.events.send(Arc::new(events));
        }
        point("apply-done")
    }
}

pub(super) fn apply_entry(state: &mut State, entry: &Entry) -> Result<Applied, io::Error> {
    let index = entry.log_id.index;
    match &entry.payload {
        EntryPayload::Normal(payload) => {
            // An entry that cannot be decoded is an error. It must not be skipped, because other
            // replicas apply it.
            let proposal = payload.decode().map_err(|error| {
                io::Error::new(
                    io::ErrorKind::InvalidData,
                    format!("entry {index}: {error}"),
                )
            })?;
            Ok(vivat_core::apply(state, index, &proposal))
        }
        EntryPayload::Blank | EntryPayload::Membership(_) => {
            // openraft counts entries from 0, which is always the first membership. In the core, 0
            // is the state before the first entry.
            if index > 0 {
                state.note_index(index);
            }
            Ok(Applied::default())
        }
    }
}

impl RaftStateMachine<TypeConfig> for Machine {
    type SnapshotData = Bytes;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let position = self.shared.position().clone();
        Ok((position.applied, position.membership))
    }

    async fn apply<S>(&mut self, entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let mut batches = entries.ready_chunks(BATCH_ENTRIES_MAX);
        while let Some(batch) = batches.next().await {
            let batch: Vec<_> = batch.into_iter().collect::<Result<_, _>>()?;
            self.apply_batch(batch)?;
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        // No entry is applied in the meantime, because this runs in the same task as `apply`.
        let began = Instant::now();
        let (state, meta) = self.shared.copy();
        self.shared.latency().copied(began.elapsed());
        Builder {
            state: Some(state),
            meta,
            covered: self.shared.replay.applied(),
            shared: Arc::clone(&self.shared),
            snapshots: Arc::clone(&self.snapshots),
            threads: self.threads,
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        content: Bytes,
    ) -> Result<(), io::Error> {
        let content_bytes = content.len() as u64;
        let stored = stored(meta, content);
        let snapshots = Arc::clone(&self.snapshots);
        let work = move || -> Result<State, io::Error> {
            let state = vivat_core::snapshot::decode(&stored.content)
                .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
            point("install-begin")?;
            // openraft also restores from our own file at each start. Do not write that file again.
            let have = snapshots.newest_index().map_err(io::Error::other)?;
            if have.is_none_or(|have| have < stored.index) {
                snapshots.save(&stored).map_err(io::Error::other)?;
                tracing::info!(index = stored.index, "snapshot of another master installed");
            }
            point("install-saved")?;
            Ok(state)
        };
        let state = self.threads.run(work).await??;
        // Change state and position under one lock. Otherwise a backup could combine an old state
        // with a newer position.
        let mut current = self.shared.state_mut();
        *self.shared.position() = Position {
            applied: meta.last_log_id,
            membership: meta.last_membership.clone(),
        };
        self.shared.points().clear();
        self.shared.note_hash_point(state.hash_point());
        self.shared.level.store(state.level().0, Ordering::Release);
        *current = state;
        let replay = &self.shared.replay;
        replay.saved(replay.applied(), content_bytes);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        let snapshots = Arc::clone(&self.snapshots);
        let newest = self.threads.run(move || snapshots.newest()).await?;
        let newest = newest.map_err(io::Error::other)?;
        newest.map(snapshot).transpose()
    }
}

/// Writes one snapshot of a copied state.
pub struct Builder {
    /// `None` once the snapshot is built.
    state: Option<State>,
    meta: SnapshotMeta,
    /// The bytes applied when the state was copied; see [`Replay::applied`].
    covered: u64,
    shared: Arc<Shared>,
    snapshots: Arc<dyn SnapshotStore>,
    threads: Threads,
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = Bytes;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        let meta = self.meta.clone();
        let state = self.state.take();
        let state = state.ok_or_else(|| io::Error::other("the snapshot is built already"))?;
        let snapshots = Arc::clone(&self.snapshots);
        let (of_file, shared, covered) = (meta.clone(), Arc::clone(&self.shared), self.covered);
        let work = move || -> Result<Bytes, io::Error> {
            point("build-begin")?;
            let began = Instant::now();
            // The state has grown a little since the last snapshot. Leave room for that, because
            // growing the buffer would briefly double its memory.
            let last_bytes = shared.replay.snapshot_bytes();
            let expected_bytes = usize::try_from(last_bytes + last_bytes / 2).unwrap_or(0);
            let content = vivat_core::snapshot::encode_in(&state, expected_bytes);
            // Free the copy before the slow part. While it exists, everything that `apply` changes
            // is in memory twice.
            drop(state);
            let stored = stored(&of_file, content.into());
            snapshots.save(&stored).map_err(io::Error::other)?;
            let (took, bytes) = (began.elapsed(), stored.content.len());
            shared.replay.saved(covered, bytes as u64);
            shared.latency().written(took);
            tracing::debug!(index = stored.index, bytes, ?took, "snapshot written");
            point("build-saved")?;
            Ok(stored.content)
        };
        let content = self.threads.run(work).await??;
        Ok(Snapshot {
            meta,
            snapshot: content,
        })
    }
}

pub(super) fn stored(meta: &SnapshotMeta, content: Bytes) -> StoredSnapshot {
    StoredSnapshot {
        index: meta.last_log_id.map_or(0, |last| last.index),
        meta: codec::encode(meta),
        content,
    }
}

fn snapshot(stored: StoredSnapshot) -> Result<Snapshot, io::Error> {
    Ok(Snapshot {
        meta: codec::decode(&stored.meta)?,
        snapshot: stored.content,
    })
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicBool;
    use std::thread;

    use super::super::types::committed_leader;
    use super::*;
    use crate::storage::StorageError;

    const SNAPSHOTS: u64 = 20_000;

    /// A snapshot store that always has a newer snapshot, so that nothing is written.
    struct Ahead;

    impl SnapshotStore for Ahead {
        fn save(&self, _snapshot: &StoredSnapshot) -> Result<(), StorageError> {
            Err(StorageError::Failed)
        }

        fn newest(&self) -> Result<Option<StoredSnapshot>, StorageError> {
            Ok(Some(StoredSnapshot {
                index: u64::MAX,
                meta: Bytes::new(),
                content: Bytes::new(),
            }))
        }
    }

    #[tokio::test]
    async fn backup_has_a_state_and_its_own_position_while_snapshots_are_installed() {
        let shared = Arc::new(Shared::new());
        let ended = Arc::new(AtomicBool::new(false));
        let (looked_at, until) = (Arc::clone(&shared), Arc::clone(&ended));
        let looking = thread::spawn(move || {
            let mut looks = 0_u64;
            while !until.load(Ordering::Acquire) {
                let (state, meta) = looked_at.copy();
                let position = meta.last_log_id.map_or(0, |last| last.index);
                assert_eq!(state.applied_index(), position);
                looks += 1;
            }
            looks
        });
        let mut machine = Machine::new(shared, Arc::new(Ahead), Threads::Callers(None));
        let mut state = State::new();
        for index in 1..=SNAPSHOTS {
            state.note_index(index);
            let meta = SnapshotMeta {
                last_log_id: Some(LogId::new(committed_leader(1), index)),
                last_membership: StoredMembership::default(),
            };
            let content = vivat_core::snapshot::encode(&state).into();
            machine.install_snapshot(&meta, content).await.unwrap();
        }
        ended.store(true, Ordering::Release);
        assert!(looking.join().unwrap() > 0);
    }
}
