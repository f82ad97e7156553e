//! What a task may know about itself.
//!
//! Everything here except the [`Attempt`] is the same for every attempt at a task. So a program
//! that uses it gives the same output on every worker and in every attempt.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use vivat_shared::passed_over::PassedOver;

use crate::attempt::Attempt;
use crate::counter::{Counter, CounterSet, Tally};
use crate::csv::CsvHeader;
use crate::error::ProgramError;

/// Local copies of the files that were submitted with a job, by name.
///
/// ```
/// use vivat_mapreduce::SideFiles;
///
/// let files: SideFiles = [("weights".to_owned(), "/tmp/w".into())].into_iter().collect();
/// assert_eq!(files.get("weights").unwrap().to_str(), Some("/tmp/w"));
/// assert!(files.get("biases").is_none());
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SideFiles {
    paths: BTreeMap<String, PathBuf>,
}

/// No side files.
pub const NO_SIDE_FILES: &SideFiles = &SideFiles {
    paths: BTreeMap::new(),
};

impl SideFiles {
    /// Returns the path of the local copy of a file.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Path> {
        self.paths.get(name).map(PathBuf::as_path)
    }

    /// Returns all files, ordered by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Path)> {
        let paths = self.paths.iter();
        paths.map(|(name, path)| (name.as_str(), path.as_path()))
    }
}

impl FromIterator<(String, PathBuf)> for SideFiles {
    fn from_iter<I: IntoIterator<Item = (String, PathBuf)>>(files: I) -> Self {
        Self {
            paths: files.into_iter().collect(),
        }
    }
}

/// What a map task knows about itself.
#[derive(Debug)]
pub struct MapContext<'t> {
    /// The input file as the user wrote it.
    pub display: &'t str,
    /// The columns of the file, if its format is CSV.
    pub header: Option<&'t CsvHeader>,
    /// Index of the file among the round's files.
    pub file_index: u32,
    /// Size of the file in bytes.
    pub file_bytes: u64,
    /// First byte of the split in the file.
    pub split_offset: u64,
    /// Length of the split in bytes.
    pub split_bytes: u64,
    /// Number of the split, from 0. Splits are numbered file by file, and in order within a file.
    pub split: u32,
    /// Number of splits in the round.
    pub splits: u32,
    /// Partitions of the round, at least 1.
    pub partitions: u32,
    /// The step's parameters.
    pub parameters: &'t BTreeMap<String, String>,
    /// The broadcast of the last closed round, or empty.
    pub broadcast: &'t [u8],
    /// Files that were submitted with the job.
    pub side_files: &'t SideFiles,
    /// Counters of the task.
    pub counters: &'t CounterSet,
    /// The attempt at the task.
    pub attempt: Attempt<'t>,
}

impl MapContext<'_> {
    /// Returns true if the mapper gets several files, one after another. The context then describes
    /// the first file, and `split_bytes` covers all files.
    #[must_use]
    pub fn joins_files(&self) -> bool {
        self.split_bytes > self.file_bytes
    }

    /// Returns the tally for records that are skipped for `reason`. Users are told how many there
    /// were and where the first one is. Keep the handle.
    #[must_use]
    pub fn passed_over(&self, reason: PassedOver) -> Tally {
        self.counters.tally(reason)
    }

    /// Returns the counter of that name. Keep the handle: adding to it is cheap.
    ///
    /// # Errors
    ///
    /// Returns an error if the name is too long or there are too many counters.
    pub fn counter(&self, name: &str) -> Result<Counter, ProgramError> {
        self.counters.counter(name).map_err(ProgramError::counter)
    }

    /// Returns the path of the local copy of a file that was submitted with the job.
    #[must_use]
    pub fn side_file(&self, name: &str) -> Option<&Path> {
        self.side_files.get(name)
    }
}

/// What a reduce task knows about itself.
#[derive(Debug)]
pub struct ReduceContext<'t> {
    /// The partition, from 0.
    pub partition: u32,
    /// Partitions of the round, at least 1.
    pub partitions: u32,
    /// The step's parameters.
    pub parameters: &'t BTreeMap<String, String>,
    /// The broadcast of the last closed round, or empty.
    pub broadcast: &'t [u8],
    /// Files that were submitted with the job.
    pub side_files: &'t SideFiles,
    /// Counters of the task.
    pub counters: &'t CounterSet,
    /// The attempt at the task.
    pub attempt: Attempt<'t>,
}

impl ReduceContext<'_> {
    /// Returns the counter of that name. Keep the handle: adding to it is cheap.
    ///
    /// # Errors
    ///
    /// Returns an error if the name is too long or there are too many counters.
    pub fn counter(&self, name: &str) -> Result<Counter, ProgramError> {
        self.counters.counter(name).map_err(ProgramError::counter)
    }

    /// Returns the path of the local copy of a file that was submitted with the job.
    #[must_use]
    pub fn side_file(&self, name: &str) -> Option<&Path> {
        self.side_files.get(name)
    }
}
