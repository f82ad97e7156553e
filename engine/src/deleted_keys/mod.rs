//! What a Delta table remembers of the keys that merges have deleted.
//!
//! A deleted key is a hash and a record with its version. The keys are stored in *runs*, each
//! sorted by hash and cut into [files](KeyBatch). A merge adds one run, into which it may combine
//! earlier ones. A *list* names the runs, and a transaction id of the table names the list.
//!
//! The table engine makes the hashes and the records (`sql/src/merge/deleted`). The writer of the
//! output keeps the lists (`files/src/output/delta/deleted_keys`). This module has what they share.

mod batch;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use vivat_shared::attempt::InputFile;

pub use self::batch::{KeyBatch, PackedKeys};

/// The folder with the lists and the files, below the table.
pub const FOLDER: &str = "_vivat/deleted/";
/// Ends the name of a [`KeyFile`].
pub const FILE_SUFFIX: &str = ".keys";
/// The id of the list of a table that remembers nothing.
pub const NO_LIST: i64 = 0;

/// Returns the path of a [`KeyFile`] below the table.
#[must_use]
pub fn file_name(id: u64) -> String {
    format!("{FOLDER}{id}{FILE_SUFFIX}")
}

/// Returns the first 32 bits of a hash. They locate a key among the files, but do not identify it.
#[must_use]
pub fn place(hash: u128) -> u32 {
    (hash >> 96) as u32
}

/// Returns the first 64 bits of a hash, by which a commit looks for the keys of its rivals.
#[must_use]
pub fn short_hash(hash: u128) -> u64 {
    (hash >> 64) as u64
}

/// The deleted keys of one version of a table.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct KeyList {
    /// The number rises with each list. Of several records of a key, the last generation counts.
    pub generation: u64,
    /// The ids of the last lists from which this one has grown.
    pub ancestors: Vec<i64>,
    /// The oldest comes first.
    pub runs: Vec<Run>,
}

impl KeyList {
    /// Returns the files of all runs.
    pub fn files(&self) -> impl Iterator<Item = &KeyFile> {
        self.runs.iter().flat_map(|run| &run.files)
    }

    /// Takes the other files out, and the runs that become empty.
    pub fn retain_files(&mut self, keeps: impl Fn(&KeyFile) -> bool) {
        for run in &mut self.runs {
            run.files.retain(&keeps);
        }
        self.runs.retain(|run| !run.files.is_empty());
    }
}

/// Some deleted keys, in the order of their hashes.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Run {
    /// The names of the key's columns, sorted and in lower case.
    pub key: Vec<String>,
    /// When the first of its keys was deleted, in milliseconds since 1970.
    pub since_ms: i64,
    /// In the order of their hashes.
    pub files: Vec<KeyFile>,
}

/// One file of a [`Run`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct KeyFile {
    /// A random number.
    pub id: u64,
    /// The file's size.
    pub bytes: u64,
    /// The number of its keys.
    pub keys: u64,
    /// The [`place`] of its first key.
    pub first: u32,
    /// The [`place`] of its last key.
    pub last: u32,
}

/// The list that the plan of a merge has read.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct SeenList {
    /// The list's id, or [`NO_LIST`].
    pub id: i64,
    /// It lacks the files that have expired.
    pub list: KeyList,
    /// The list differs from the stored one: another tool has restored the table, or the user
    /// has agreed to do without lost files.
    pub is_amended: bool,
}

/// What the tasks of a merge need to look keys up.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct RememberedKeys {
    /// The table's list.
    pub seen: SeenList,
    /// Where its files are, by their ids.
    pub files: BTreeMap<u64, InputFile>,
}

/// What a merge tells its commit about deleted keys.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct KeyChange {
    /// The list with which it has compared its changes.
    pub seen: SeenList,
    /// The keys that it has deleted, with those of the `absorbed` files.
    pub run: Option<Run>,
    /// The ids of the files whose place that run takes.
    pub absorbed: Vec<u64>,
    /// The [`short_hash`] of each changed key that has no row, or `None` if there are too many. The
    /// merge loses to a rival that has deleted one of them.
    pub unmatched: Option<Vec<u64>>,
    /// The keys whose change is older than their delete.
    pub late_keys: u64,
}

impl KeyChange {
    /// Returns true if the table needs a new list.
    #[must_use]
    pub fn changes_list(&self) -> bool {
        self.run.is_some() || self.seen.is_amended
    }
}
