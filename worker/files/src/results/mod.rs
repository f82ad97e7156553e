//! Results whose files have names of their own, and the records of what each was made from.
//!
//! An attempt writes its files below [`PENDING`], and a journal with a record for each input. The
//! commit gives the files of accepted attempts their names, and joins their journals into the
//! manifest. Pending files outlive a job that has no result, so that `--reuse` finds them.
//!
//! In a dataset, an attempt's part holds its files and then its journal.

mod names;
mod recipe;

use std::collections::HashMap;
use std::io::Write;

use serde::{Deserialize, Serialize};
use vivat_shared::cause::FailureCause;
use vivat_shared::failed_inputs::FailedInput;
use vivat_shared::ids::{AttemptId, ClusterId, DatasetId, JobId};

pub use self::names::is_marker;
pub use self::names::{JOB_MARKER, MANIFEST, SUCCESS, check_distinct, is_allowed};
pub use self::recipe::Recipe;

/// What the keys of files and journals begin with until they are committed.
pub const PENDING: &str = "_pending/";

const JOURNAL_SUFFIX: &str = ".json";

/// What became of one input.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Record {
    /// Its position among the inputs.
    pub number: u32,
    /// As the user wrote it.
    pub input: String,
    /// Its path below the folder that the user named.
    pub name: String,
    /// The size of the input.
    pub bytes: u64,
    /// Its time, its version on a server, or its checksum in a dataset.
    pub version: String,
    /// The inode of a local file, and when that changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stamp: Option<String>,
    /// The hash of its bytes, if it has a stamp.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub xxh3: Option<String>,
    /// The command and side files that made the results.
    pub made_with: Recipe,
    /// Its results.
    pub files: Vec<ResultFile>,
    /// Why it has none, if it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<FailedInput>,
}

/// One result of an input.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ResultFile {
    /// The path below the output.
    pub name: String,
    /// The size.
    pub bytes: u64,
    /// The checksum.
    pub crc32c: u32,
    /// Where it is, unless it is in the result under its name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<Source>,
}

/// Where a result is before the commit.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Source {
    /// Under this key.
    Pending(String),
    /// At this offset of its attempt's part.
    Part(u64),
    /// At this offset of a dataset.
    Dataset(DatasetId, u64),
}

impl ResultFile {
    /// Returns its key in a store.
    pub fn key(&self) -> &str {
        match &self.at {
            Some(Source::Pending(key)) => key,
            Some(Source::Part(_) | Source::Dataset(..)) | None => &self.name,
        }
    }
}

/// The records in a journal or a manifest.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Journal {
    /// One record for each input.
    #[serde(default)]
    pub inputs: Vec<Record>,
}

impl Journal {
    /// Returns no records if the bytes are not a journal.
    pub fn decode(json: &[u8]) -> Self {
        serde_json::from_slice(json).unwrap_or_default()
    }

    /// Returns the bytes that are stored.
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("texts, numbers and lists always encode")
    }

    /// Returns the results of all inputs.
    pub fn files(&self) -> impl Iterator<Item = &ResultFile> {
        self.inputs.iter().flat_map(|record| &record.files)
    }

    /// Puts the records of several attempts in order, and checks the names of their files.
    pub fn settle(&mut self) -> Result<(), FailureCause> {
        self.inputs.sort_by_key(|record| record.number);
        check_distinct(self.inputs.iter().flat_map(|record| {
            record
                .files
                .iter()
                .map(|file| (file.name.as_str(), record.input.as_str()))
        }))
    }
}

/// Returns what the keys of a job's pending files begin with.
pub fn job_key(cluster: ClusterId, job: JobId) -> String {
    format!("{PENDING}{}-{job}.", &cluster.to_string()[..8])
}

/// Returns the folder of an attempt's files. Such keys sort by step, task and attempt.
pub fn attempt_key(cluster: ClusterId, AttemptId { task, number }: AttemptId) -> String {
    let job = job_key(cluster, task.round.job);
    format!("{job}{:02}.{:05}-{number:05}", task.round.step, task.index)
}

/// Returns the key of an attempt's journal.
pub fn journal_key(cluster: ClusterId, attempt: AttemptId) -> String {
    attempt_key(cluster, attempt) + JOURNAL_SUFFIX
}

/// Returns true for the key of a journal.
pub fn is_journal(key: &str) -> bool {
    key.starts_with(PENDING) && key.ends_with(JOURNAL_SUFFIX)
}

/// The size and time of a stored file.
#[derive(Debug, Clone, Copy)]
pub struct Stat {
    /// The size.
    pub bytes: u64,
    /// When it was last written.
    pub modified_ns: i128,
}

/// Files by their keys.
pub type Listing = HashMap<String, Stat>;

/// A directory or a prefix of an object store, with its pending files. Keys are relative to it.
pub trait ResultStore {
    /// Lists the pending files, and with `with_result` those of the result, too.
    fn list(&self, with_result: bool) -> Result<Listing, FailureCause>;

    /// Returns the bytes of a file, or none if it does not exist.
    fn read(&self, key: &str) -> Result<Vec<u8>, FailureCause>;

    /// Begins a pending file.
    fn create(&self, key: &str) -> Result<Box<dyn PendingFile>, FailureCause>;

    /// Makes `files` durable, and then writes or replaces a journal.
    fn write_journal(&self, key: &str, json: &[u8], files: &[String]) -> Result<(), FailureCause>;

    /// Deletes all pending files.
    fn clear_pending(&self) -> Result<(), FailureCause>;

    /// Converts the error of a pending file.
    fn write_cause(&self, error: &std::io::Error) -> FailureCause;
}

/// A file that is being written.
pub trait PendingFile: Write {
    /// Ends the file after its last byte.
    fn complete(self: Box<Self>) -> std::io::Result<()>;
}
