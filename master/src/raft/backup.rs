//! Backups of the masters' state, and clusters that start from one.
//!
//! A backup file has the format of a master's own snapshots: the state after one log entry, and the
//! id of that entry. It is made by a running leader, or from the directory of a stopped master. In
//! the second case the whole log is applied, including entries at its end that may never have been
//! committed. So the backup contains every acknowledged entry that this master has.
//!
//! A cluster that starts from a backup has one voter. Its node id is new, and its term is higher
//! than any that an earlier master can have reached. So no earlier master can vote or lead in it:
//! calls between masters name their target's node id, and the old ids are no longer in use.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};

use bytes::Bytes;
use openraft::entry::RaftEntry;
use vivat_core::State;
use vivat_core::command::{Proposal, SeatCommand};
use vivat_ground::WallClock;
use vivat_shared::ids::{ClusterId, NodeId, Seat};

use super::bootstrap::draw_node_id;
use super::codec::{decode, encode};
use super::handle::Handle;
use super::log::RaftLog;
use super::machine::{apply_entry, stored};
use super::types::{
    Entry, LogId, MemberNode, Membership, SnapshotMeta, StoredMembership, Vote, committed_leader,
};
use crate::disk::{Directory, Disk};
use crate::identity::{Identity, Stage};
use crate::storage::{LogStore, MetaKey, StorageError, StoredSnapshot, snapshot_file};

/// How many terms a restored cluster skips: far more than the number of elections possible since
/// the backup.
pub(crate) const TERMS_SKIPPED: u64 = 1_000_000;
/// Maximum number of entries that are read from a log at once.
const READ_ENTRIES: u64 = 1_024;

/// A backup and what it covers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Backup {
    /// The cluster that it belongs to.
    pub cluster_id: ClusterId,
    /// The last log entry that it covers.
    pub index: u64,
    /// The last of these entries that the master knew to be committed. A running leader knows this
    /// for all of them.
    pub committed: u64,
    /// The content of the file, in parts.
    pub parts: Vec<Bytes>,
}

/// A cluster that was started from a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Restored {
    /// The cluster's id, which is the same as before.
    pub cluster_id: ClusterId,
    /// The only voter.
    pub node_id: NodeId,
    /// The last log entry that the backup covers.
    pub index: u64,
}

/// The place of a backup in the history of its cluster. Each restore begins a new branch of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    /// The cluster.
    pub cluster_id: ClusterId,
    /// The last log entry that the backup covers.
    pub index: u64,
    /// How often the cluster had been restored.
    restores: u64,
    /// The last entry before the latest restore; 0 if unknown.
    restored_index: u64,
}

impl Position {
    /// Reads the position of a backup. Returns `None` for any other file. Blocks.
    ///
    /// # Errors
    ///
    /// Returns an error if the backup is damaged, or from a later release.
    pub fn from_file(path: &Path) -> Result<Option<Self>, BackupError> {
        if !snapshot_file::has_header(path) {
            return Ok(None);
        }
        let stored = snapshot_file::read(path).map_err(BackupError::storage(path))?;
        Self::from_stored(path, &stored).map(Some)
    }

    /// Reads the position of a backup that is to become the file `path`. Blocks.
    ///
    /// # Errors
    ///
    /// The same as [`Self::from_file`].
    pub fn from_content(path: &Path, content: Vec<u8>) -> Result<Self, BackupError> {
        let stored =
            snapshot_file::parse(path, 0, content.into()).map_err(BackupError::storage(path))?;
        Self::from_stored(path, &stored)
    }

    fn from_stored(path: &Path, stored: &StoredSnapshot) -> Result<Self, BackupError> {
        let (state, meta) = state_of(path, stored)?;
        let cluster_id = state.cluster().ok_or_else(|| BackupError::Nothing {
            path: path.to_owned(),
        })?;
        let term = meta.last_log_id.map_or(0, |last| last.leader_id.term);
        Ok(Self {
            cluster_id,
            index: state.applied_index(),
            restores: term / TERMS_SKIPPED,
            restored_index: state.restored_index(),
        })
    }

    /// Returns true if this backup has all entries that another one has.
    #[must_use]
    pub fn includes(&self, other: &Self) -> bool {
        let is_same_branch =
            other.restores == self.restores && other.restored_index == self.restored_index;
        let is_included = if is_same_branch {
            other.index <= self.index
        } else {
            other.restores + 1 == self.restores && other.index <= self.restored_index
        };
        self.cluster_id == other.cluster_id && is_included
    }
}

/// Why a backup was not made or not restored.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The disk failed or is damaged.
    #[error("cannot use {path}")]
    Storage {
        /// The file or directory.
        path: PathBuf,
        /// The damage that was found.
        #[source]
        source: StorageError,
    },
    /// The state is damaged, or in a format that this program cannot read.
    #[error("cannot read the state in {path}")]
    State {
        /// The file or directory.
        path: PathBuf,
        /// Why it cannot be read.
        #[source]
        source: vivat_core::SnapshotError,
    },
    /// A log entry, or a mark beside the log, cannot be decoded.
    #[error("the log in {path} cannot be read")]
    Log {
        /// The directory.
        path: PathBuf,
        /// Why it cannot be decoded.
        #[source]
        source: io::Error,
    },
    /// The disk never belonged to a cluster, or its cluster never had a leader.
    #[error("{path} holds no cluster data yet")]
    Nothing {
        /// The file or directory.
        path: PathBuf,
    },
    /// The directory must be empty except for the authority's file.
    #[error("{path} already has the data of a master")]
    NotEmpty {
        /// The directory.
        path: PathBuf,
    },
}

impl BackupError {
    fn storage(path: &Path) -> impl FnOnce(StorageError) -> Self {
        let path = path.to_owned();
        move |source| Self::Storage { path, source }
    }

    fn log(path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::Log { path, source }
    }
}

impl Handle {
    /// Copies the current state. For an up-to-date copy, the caller must first confirm that this
    /// replica leads.
    ///
    /// # Errors
    ///
    /// Returns an error if the process is ending. Returns `None` if there was no leader yet.
    pub async fn back_up(&self) -> Result<Option<Backup>, io::Error> {
        let (state, meta) = self.inner.shared.copy();
        let Some(cluster_id) = state.cluster() else {
            return Ok(None);
        };
        let threads = self.inner.environment.threads;
        let work = move || backup(cluster_id, &state, &meta, state.applied_index());
        threads.run(work).await.map(Some)
    }
}

fn backup(cluster_id: ClusterId, state: &State, meta: &SnapshotMeta, committed: u64) -> Backup {
    let stored = stored(meta, vivat_core::snapshot::encode(state).into());
    Backup {
        cluster_id,
        index: stored.index,
        committed,
        parts: snapshot_file::parts(&stored).to_vec(),
    }
}

/// Makes a backup from the directory of a stopped master. Blocks.
///
/// # Errors
///
/// Returns a [`BackupError`]. The directory stays as it is.
pub fn of_directory(path: &Path) -> Result<Backup, BackupError> {
    let nothing = || BackupError::Nothing {
        path: path.to_owned(),
    };
    if !path.is_dir() {
        return Err(nothing());
    }
    let disk = Directory::new(path.to_owned());
    disk.take().map_err(BackupError::storage(path))?;
    disk.identity()
        .map_err(BackupError::storage(path))?
        .ok_or_else(nothing)?;
    let snapshots = disk.snapshots().map_err(BackupError::storage(path))?;
    let newest = snapshots.newest().map_err(BackupError::storage(path))?;
    let log = disk.log().map_err(BackupError::storage(path))?;
    let begins = newest.as_ref().map(|snapshot| snapshot.index);
    let loss = RaftLog::new(Arc::clone(&log)).find_loss(begins);
    if let Some(problem) = loss.map_err(BackupError::log(path))? {
        return Err(BackupError::storage(path)(StorageError::Damaged {
            what: "the raft log",
            path: path.join("log"),
            problem,
        }));
    }
    let (mut state, mut meta) = match newest {
        Some(stored) => state_of(path, &stored)?,
        None => (State::new(), SnapshotMeta::default()),
    };
    replay(&*log, &mut state, &mut meta).map_err(BackupError::log(path))?;
    let committed = log.meta(MetaKey::Committed);
    let committed: Option<LogId> = committed
        .map(|bytes| decode(&bytes))
        .transpose()
        .map_err(BackupError::log(path))?;
    let committed = committed.map_or(0, |id| id.index);
    let cluster_id = state.cluster().ok_or_else(nothing)?;
    Ok(backup(
        cluster_id,
        &state,
        &meta,
        committed.max(begins.unwrap_or(0)),
    ))
}

/// Applies all entries of the log that follow the state.
fn replay(log: &dyn LogStore, state: &mut State, meta: &mut SnapshotMeta) -> io::Result<()> {
    let there = log.range();
    let mut next = meta.last_log_id.map_or(0, |last| last.index + 1);
    next = next.max(there.start);
    while next < there.end {
        let end = there.end.min(next + READ_ENTRIES);
        for record in log.read(next..end).map_err(io::Error::other)? {
            let entry: Entry = decode(&record.bytes)?;
            apply_entry(state, &entry)?;
            meta.last_log_id = Some(entry.log_id);
            if let Some(membership) = entry.get_membership() {
                meta.last_membership = StoredMembership::new(Some(entry.log_id), membership);
            }
        }
        next = end;
    }
    Ok(())
}

fn state_of(path: &Path, stored: &StoredSnapshot) -> Result<(State, SnapshotMeta), BackupError> {
    let state = vivat_core::snapshot::decode(&stored.content);
    let state = state.map_err(|source| BackupError::State {
        path: path.to_owned(),
        source,
    })?;
    let meta = decode(&stored.meta).map_err(BackupError::log(path))?;
    Ok((state, meta))
}

/// Turns an empty directory into the only master of a cluster that continues from a backup. Blocks.
///
/// # Errors
///
/// Returns a [`BackupError`]. Files that were written before the error must be deleted. A master
/// does not start from them.
pub fn restore(
    file: &Path,
    dir: &Path,
    seat: Seat,
    raft_address: &str,
) -> Result<Restored, BackupError> {
    let backup = snapshot_file::read(file).map_err(BackupError::storage(file))?;
    let (mut state, meta) = state_of(file, &backup)?;
    let cluster_id = state.cluster().ok_or_else(|| BackupError::Nothing {
        path: file.to_owned(),
    })?;
    let disk = Directory::new(dir.to_owned());
    disk.take().map_err(BackupError::storage(dir))?;
    if ["identity", "log", "snapshots"]
        .iter()
        .any(|name| dir.join(name).exists())
    {
        return Err(BackupError::NotEmpty {
            path: dir.to_owned(),
        });
    }
    let node_id = draw_node_id();
    let last = meta
        .last_log_id
        .map_or((0, 0), |last| (last.leader_id.term, last.index));
    let term = last.0.max(state.term()) + TERMS_SKIPPED;
    let index = last.1.max(state.applied_index());
    let log_id = LogId::new(committed_leader(term), index + 1);
    let begin_anew = first_entry(&state);
    vivat_core::apply(&mut state, log_id.index, &begin_anew);
    let node = MemberNode {
        seat: seat.0,
        raft_address: raft_address.to_owned(),
    };
    let membership = Membership::new(
        vec![BTreeSet::from([node_id.0])],
        BTreeMap::from([(node_id.0, node)]),
    );
    let membership = membership.expect("its only voter is its only node");
    let meta = SnapshotMeta {
        last_log_id: Some(log_id),
        last_membership: StoredMembership::new(Some(log_id), membership),
    };
    let stored = stored(&meta, vivat_core::snapshot::encode(&state).into());
    let saved = disk
        .snapshots()
        .and_then(|snapshots| snapshots.save(&stored));
    saved.map_err(BackupError::storage(dir))?;
    let log = disk.log().map_err(BackupError::storage(dir))?;
    save_vote(&*log, &Vote::new(term, node_id.0)).map_err(BackupError::log(dir))?;
    // Write the identity last, because a master does not start from a directory without it.
    let identity = Identity {
        cluster_id,
        node_id,
        seat,
        stage: Stage::Member,
        level: state.level(),
    };
    disk.save_identity(&identity)
        .map_err(BackupError::storage(dir))?;
    Ok(Restored {
        cluster_id,
        node_id,
        index,
    })
}

fn first_entry(state: &State) -> Proposal {
    let time_ms = WallClock::default().now_ms();
    Proposal {
        proposed_at_ms: state.now_ms(),
        term: state.term(),
        age_ms: state.age_ms(),
        commands: vec![SeatCommand::Restore { time_ms }.into()],
        callers: BTreeMap::new(),
    }
}

fn save_vote(log: &dyn LogStore, vote: &Vote) -> io::Result<()> {
    let (sender, receiver) = mpsc::channel();
    let done = move |outcome| {
        // Sending cannot fail, because this function waits for the result.
        let _ = sender.send(outcome);
    };
    log.save_vote(encode(vote), Box::new(done));
    let outcome = receiver.recv().map_err(io::Error::other)?;
    outcome.map_err(io::Error::other)
}
