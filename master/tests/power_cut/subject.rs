//! The stores under test: the real one, three with a bug, and the single files beside the log,
//! which keep only their newest value.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use vivat_core::Level;
use vivat_master::identity::{Identity, Stage};
use vivat_master::storage::durable_file::create_directory;
use vivat_master::storage::{
    Done, LogStore, MetaKey, Record, SledLog, SnapshotFiles, StorageError, StoredSnapshot,
};
use vivat_shared::ids::{ClusterId, NodeId, Seat};
use vivat_shared::shown::with_sources;

use super::state::State;
use super::writer::{pattern, write_of};

/// More than one page, so that a cut may leave half of the file.
const SNAPSHOT_BYTES: usize = 30_000;

/// A kind of store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// The product's log.
    Real,
    /// The product's log with appends so large that they span several segments of the database, and
    /// with so many purges that segments are overwritten again and again.
    Bulk,
    /// The same without a limit on what is written between two syncs.
    Unlimited,
    /// The product's log, but it never goes back to the copy from before a recovery.
    NoRollback,
    /// The product's log, but it acknowledges writes before they are on the disk.
    Hasty,
    /// A log that mistakes the flush of its database for an fsync.
    TrustsFlush,
    /// A log that repeats a failed sync.
    RetriesSync,
    /// The product's snapshots. A vote is stored as the index of a snapshot.
    Snapshots,
    /// The product's identity. A vote is stored as its node id.
    Identity,
}

impl Kind {
    /// Returns true if it writes more at once than a segment of its database holds.
    pub fn is_bulky(self) -> bool {
        match self {
            Self::Bulk | Self::Unlimited => true,
            Self::Real
            | Self::NoRollback
            | Self::Hasty
            | Self::TrustsFlush
            | Self::RetriesSync
            | Self::Snapshots
            | Self::Identity => false,
        }
    }

    /// Returns its name for the writer's environment variable.
    pub fn word(self) -> &'static str {
        match self {
            Self::Real => "real",
            Self::Bulk => "bulk",
            Self::Unlimited => "unlimited",
            Self::NoRollback => "no-rollback",
            Self::Hasty => "hasty",
            Self::TrustsFlush => "trusts-flush",
            Self::RetriesSync => "retries-sync",
            Self::Snapshots => "snapshots",
            Self::Identity => "identity",
        }
    }

    /// Returns true if it stores only a vote.
    pub fn only_votes(self) -> bool {
        match self {
            Self::Real
            | Self::Bulk
            | Self::Unlimited
            | Self::NoRollback
            | Self::Hasty
            | Self::TrustsFlush
            | Self::RetriesSync => false,
            Self::Snapshots | Self::Identity => true,
        }
    }

    /// Returns the kind with this name.
    pub fn of(word: &str) -> Option<Self> {
        let all = [
            Self::Real,
            Self::Bulk,
            Self::Unlimited,
            Self::NoRollback,
            Self::Hasty,
            Self::TrustsFlush,
            Self::RetriesSync,
            Self::Snapshots,
            Self::Identity,
        ];
        all.into_iter().find(|kind| kind.word() == word)
    }

    /// Opens the store.
    pub fn open(self, directory: &Path) -> Result<Box<dyn Subject>, String> {
        let real = || SledLog::open(directory).map_err(|error| with_sources(&error));
        Ok(match self {
            Self::Real | Self::Bulk | Self::Unlimited => Box::new(real()?),
            Self::NoRollback => {
                std::fs::remove_file(directory.join("guard.tmp")).ok();
                Box::new(real()?)
            }
            Self::Hasty => Box::new(Hasty(real()?)),
            Self::TrustsFlush | Self::RetriesSync => {
                let opened = Homemade::open(directory, self == Self::RetriesSync);
                Box::new(opened.map_err(|error| error.to_string())?)
            }
            Self::Snapshots => {
                let files = SnapshotFiles::open(directory);
                Box::new(Single(files.map_err(|error| with_sources(&error))?))
            }
            Self::Identity => {
                create_directory(directory).map_err(|error| with_sources(&error))?;
                Box::new(Single(IdentityFile(directory.to_owned())))
            }
        })
    }
}

/// A store, with the operations that the writer needs.
pub trait Subject {
    fn write_records(&self, records: Vec<Record>, done: Done);
    fn write_vote(&self, vote: u64, done: Done);
    fn write_hint(&self, hint: u64);
    fn remove_after(&self, last: u64);
    fn remove_upto(&self, upto: u64);
    /// Returns what the store holds.
    ///
    /// # Errors
    ///
    /// Returns an error if the store holds data that was never written.
    fn found(&self) -> Result<State, String>;
    /// Returns true if the store has failed.
    fn has_failed(&self) -> bool {
        false
    }
}

fn bytes_of(number: u64) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

fn number_of(bytes: &[u8]) -> Result<u64, String> {
    let bytes = bytes
        .try_into()
        .map_err(|_| format!("no number: {bytes:?}"))?;
    Ok(u64::from_be_bytes(bytes))
}

impl Subject for SledLog {
    fn write_records(&self, records: Vec<Record>, done: Done) {
        self.append(records, done);
    }

    fn write_vote(&self, vote: u64, done: Done) {
        self.save_vote(bytes_of(vote), done);
    }

    fn write_hint(&self, hint: u64) {
        self.save_committed(bytes_of(hint));
    }

    fn remove_after(&self, last: u64) {
        self.truncate_after(Some(last));
    }

    fn remove_upto(&self, upto: u64) {
        self.purge(upto, bytes_of(upto));
    }

    fn found(&self) -> Result<State, String> {
        let number = |key| {
            let value = self.meta(key);
            value.map(|bytes| number_of(&bytes)).transpose()
        };
        let mut state = State {
            vote: number(MetaKey::Vote)?,
            purged: number(MetaKey::Purged)?,
            ..State::default()
        };
        number(MetaKey::Committed)?;
        let range = self.range();
        let records = self
            .read(range.clone())
            .map_err(|error| with_sources(&error))?;
        if !records.iter().map(|record| record.index).eq(range.clone()) {
            return Err(format!("the log says {range:?} and gives other records"));
        }
        for record in records {
            state.records.insert(record.index, write_of(&record)?);
        }
        Ok(state)
    }

    fn has_failed(&self) -> bool {
        self.failure().borrow().is_some()
    }
}

/// A store of a single value, which each vote replaces.
trait Newest {
    fn replace(&self, number: u64) -> Result<(), StorageError>;
    fn newest(&self) -> Result<Option<u64>, String>;
}

/// Lets the writer use such a store.
struct Single<T>(T);

impl<T: Newest> Subject for Single<T> {
    fn write_vote(&self, vote: u64, done: Done) {
        done(self.0.replace(vote).map_err(Arc::new));
    }

    fn found(&self) -> Result<State, String> {
        Ok(State {
            vote: self.0.newest()?,
            ..State::default()
        })
    }

    fn write_records(&self, _records: Vec<Record>, _done: Done) {}

    fn write_hint(&self, _hint: u64) {}

    fn remove_after(&self, _last: u64) {}

    fn remove_upto(&self, _upto: u64) {}
}

impl Newest for SnapshotFiles {
    fn replace(&self, number: u64) -> Result<(), StorageError> {
        self.save(&StoredSnapshot {
            index: number,
            meta: bytes_of(number),
            content: pattern(number, number, SNAPSHOT_BYTES).into(),
        })
    }

    fn newest(&self) -> Result<Option<u64>, String> {
        let newest = Self::newest(self).map_err(|error| with_sources(&error))?;
        let Some(newest) = newest else {
            return Ok(None);
        };
        let expected = pattern(newest.index, newest.index, SNAPSHOT_BYTES);
        let is_ours = newest.meta == bytes_of(newest.index) && newest.content == expected;
        is_ours
            .then_some(Some(newest.index))
            .ok_or_else(|| format!("snapshot {} is what nobody wrote", newest.index))
    }
}

struct IdentityFile(PathBuf);

impl Newest for IdentityFile {
    fn replace(&self, number: u64) -> Result<(), StorageError> {
        let identity = Identity {
            cluster_id: ClusterId(7),
            node_id: NodeId(number),
            seat: Seat(1),
            stage: Stage::Member,
            level: Level::default(),
        };
        identity.save(&self.0)
    }

    fn newest(&self) -> Result<Option<u64>, String> {
        let found = Identity::load(&self.0).map_err(|error| with_sources(&error))?;
        Ok(found.map(|identity| identity.node_id.0))
    }
}

/// A log that acknowledges every write at once, before it is on the disk.
struct Hasty(SledLog);

impl Subject for Hasty {
    fn write_records(&self, records: Vec<Record>, done: Done) {
        self.0.append(records, Box::new(drop));
        done(Ok(()));
    }

    fn write_vote(&self, vote: u64, done: Done) {
        self.0.write_vote(vote, Box::new(drop));
        done(Ok(()));
    }

    fn write_hint(&self, hint: u64) {
        self.0.write_hint(hint);
    }

    fn remove_after(&self, last: u64) {
        self.0.remove_after(last);
    }

    fn remove_upto(&self, upto: u64) {
        self.0.remove_upto(upto);
    }

    fn found(&self) -> Result<State, String> {
        self.0.found()
    }
}

/// A log on sled without our precautions.
struct Homemade {
    db: sled::Db,
    /// The file of the database, if it must be synced. Without it this store relies on sled's
    /// flush, as a reader of sled's documentation might.
    file: Option<File>,
}

const VOTE: &str = "vote";
const PURGED: &str = "purged";

impl Homemade {
    fn open(directory: &Path, syncs: bool) -> std::io::Result<Self> {
        std::fs::create_dir_all(directory)?;
        let db = sled::open(directory)?;
        db.flush()?;
        // Sync all directories, because this test is not about lost file names.
        for folder in directory.ancestors().take(2) {
            File::open(folder)?.sync_all()?;
        }
        let file = syncs
            .then(|| File::open(directory.join("db")))
            .transpose()?;
        Ok(Self { db, file })
    }

    fn log(&self) -> sled::Tree {
        self.db.open_tree("log").unwrap()
    }

    fn finish(&self, done: Done) {
        match self.db.flush() {
            Ok(_) => {
                // This is the bug: the second sync succeeds without writing what the first one
                // lost.
                while self
                    .file
                    .as_ref()
                    .is_some_and(|file| file.sync_data().is_err())
                {}
                done(Ok(()));
            }
            Err(error) => {
                eprintln!("{error}");
                done(Err(Arc::new(StorageError::Failed)));
            }
        }
    }

    fn remove(&self, keys: impl Fn(u64) -> bool) {
        let log = self.log();
        for key in log.iter().keys().filter_map(Result::ok) {
            if keys(number_of(&key).unwrap()) {
                log.remove(key).ok();
            }
        }
    }
}

impl Subject for Homemade {
    fn write_records(&self, records: Vec<Record>, done: Done) {
        let log = self.log();
        for record in records {
            log.insert(record.index.to_be_bytes(), &record.bytes[..])
                .ok();
        }
        self.finish(done);
    }

    fn write_vote(&self, vote: u64, done: Done) {
        self.db.insert(VOTE, &vote.to_be_bytes()).ok();
        self.finish(done);
    }

    fn write_hint(&self, _hint: u64) {}

    fn remove_after(&self, last: u64) {
        self.remove(|index| index > last);
    }

    fn remove_upto(&self, upto: u64) {
        self.db.insert(PURGED, &upto.to_be_bytes()).ok();
        self.remove(|index| index <= upto);
    }

    fn found(&self) -> Result<State, String> {
        let number = |key| match self.db.get(key) {
            Ok(Some(value)) => number_of(&value).map(Some),
            Ok(None) => Ok(None),
            Err(error) => Err(error.to_string()),
        };
        let mut state = State {
            vote: number(VOTE)?,
            purged: number(PURGED)?,
            ..State::default()
        };
        for item in self.log().iter() {
            let (key, value) = item.map_err(|error| error.to_string())?;
            let record = Record {
                index: number_of(&key)?,
                bytes: Bytes::copy_from_slice(&value),
            };
            state.records.insert(record.index, write_of(&record)?);
        }
        Ok(state)
    }
}

/// Returns the record of a write at an index, with this many bytes after its head.
pub fn record(index: u64, write: u64, bytes: usize) -> Record {
    Record {
        index,
        bytes: pattern(index, write, bytes).into(),
    }
}
