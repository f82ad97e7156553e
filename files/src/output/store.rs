//! What the protocol needs from a directory or an object store.
//!
//! A *name* is the path of a file below the output. A *key* is the place of a staged file.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::fmt::Debug;
use std::io::{self, Write};
use std::path::Path;

use vivat_shared::attempt::OutputIdentity;
use vivat_shared::cause::FailureCause;
use vivat_shared::details::UndeletedFiles;
use vivat_shared::job::JobSpec;
use vivat_shared::query::PARTS_FORMAT;
use vivat_shared::stage::part_suffix;
use vivat_shared::table_output::TableOutput;
use vivat_shared::task_settings::writes_files;

use super::Abilities;
use super::manifest::Manifest;
use super::part::Part;
use super::tag::is_journal;
pub(super) use crate::results::folders_of;
use crate::results::{Journal, ResultFile, SUCCESS, is_marker};

/// How the files of a result get their names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Layout {
    /// Each task writes one numbered part, with this suffix.
    Parts(String),
    /// Each task writes any number of files, and names them.
    Files,
    /// Each task writes files with this suffix, in folders like `day=2026-01-31`.
    Partitions(String),
}

impl Layout {
    /// Returns the layout of a job's result.
    pub fn from_spec(spec: &JobSpec) -> Self {
        if TableOutput::from_spec(spec).is_some() {
            let format = spec
                .steps
                .last()
                .and_then(|step| step.parameters.get(PARTS_FORMAT));
            Self::Partitions(format!(".{}", format.map_or("csv", String::as_str)))
        } else if writes_files(spec) {
            Self::Files
        } else {
            Self::Parts(part_suffix(spec).to_owned())
        }
    }

    /// Returns true unless the files are numbered parts.
    pub fn has_named_files(&self) -> bool {
        !matches!(self, Self::Parts(_))
    }

    pub(super) fn suffix(&self) -> &str {
        match self {
            Self::Parts(suffix) | Self::Partitions(suffix) => suffix,
            Self::Files => "",
        }
    }
}

/// A file that is being staged.
pub trait StagedFile: Write {
    /// Sets its mode, if the store has modes.
    fn set_mode(&mut self, _mode: u32) {}

    /// Ends the file after its last byte, and returns its stamp.
    fn finish(self: Box<Self>) -> io::Result<Option<String>>;

    /// Does the same, but may go on in the background.
    fn start_finish(self: Box<Self>) -> io::Result<Finishing> {
        self.finish().map(Finishing::Done)
    }
}

/// Takes the part of a job whose result is published already.
impl StagedFile for io::Sink {
    fn finish(self: Box<Self>) -> io::Result<Option<String>> {
        Ok(None)
    }
}

/// The stamp of a staged file, now or later.
pub enum Finishing {
    /// The file is complete.
    Done(Option<String>),
    /// Calling this waits until it is.
    Sending(AwaitStamp),
}

pub(super) type AwaitStamp = Box<dyn FnOnce() -> io::Result<Option<String>>>;

/// What a listing says of a file.
#[derive(Debug, Clone)]
pub(super) struct Stat {
    pub bytes: u64,
    /// See [`ResultFile::stamp`].
    pub stamp: Option<String>,
    /// False for a link or a special file.
    pub is_regular: bool,
}

/// Files by their names or keys.
pub(super) type Listing = HashMap<String, Stat>;

/// What is at an output.
#[derive(Debug, Default)]
pub struct Contents {
    /// The manifest of the result.
    pub result: Option<Manifest>,
    /// Why no job can write here, whatever its flags.
    pub(super) obstacle: Option<String>,
    /// A commit has begun to publish, and has not swept yet.
    pub(super) is_interrupted: bool,
    /// The files below the output, by their names.
    pub(super) files: Listing,
    /// The folders below the output that have nothing in them, or were not entered.
    pub(super) bare_folders: Vec<String>,
    /// Staged files, by their keys.
    pub(super) staged: Listing,
    /// The tags of the jobs that have staged anything.
    pub(super) jobs: BTreeSet<String>,
    /// This job may have staged parts.
    pub(super) has_staging: bool,
    /// The directory's inode. Plans of release 0.3.0 and before take it for the identity.
    pub(super) inode: Option<OutputIdentity>,
}

impl Contents {
    /// Returns the keys of all jobs' journals, in order.
    pub fn journals(&self) -> BTreeSet<&str> {
        let keys = self.staged.keys().map(String::as_str);
        keys.filter(|key| is_journal(key)).collect()
    }

    /// Returns true if there is a result with files.
    pub fn has_result_files(&self) -> bool {
        let mut names = self.result.iter().flat_map(Manifest::names);
        names.any(|name| self.files.contains_key(name))
    }

    /// Returns the names of the files that jobs have published or staged.
    pub(crate) fn written_names(&self) -> impl Iterator<Item = &str> {
        let unfinished = self.result.iter().flat_map(|result| &result.unfinished);
        let dropped = unfinished.flat_map(|unfinished| &unfinished.dropped);
        let published = self.result.iter().flat_map(Manifest::names);
        let undeleted = self
            .result
            .iter()
            .flat_map(|result| result.undeleted.keys());
        published.chain(
            dropped
                .chain(undeleted)
                .chain(self.staged.keys())
                .map(String::as_str),
        )
    }

    /// Returns true if there is a file or folder of this name.
    pub(crate) fn has_path(&self, path: &str) -> bool {
        self.names().any(|name| Path::new(name).starts_with(path))
    }

    /// Returns how many files a new result would replace, and their bytes.
    pub fn result_size(&self) -> (u64, u64) {
        let own = self.own_files();
        let bytes = own.iter().map(|name| self.files[*name].bytes).sum();
        (own.len() as u64, bytes)
    }

    /// Returns what a plan notes. An empty directory has an identity too, so that no older worker
    /// gets the commit.
    pub(super) fn identity(&self) -> Option<OutputIdentity> {
        match &self.result {
            Some(result) => Some(result.identity()),
            None => self.inode.as_ref().map(|_| OutputIdentity::from_hash(0)),
        }
    }

    /// Returns true if there is no result, or the one that a plan has noted.
    pub(super) fn is_as_planned(&self, replaces: Option<&OutputIdentity>) -> bool {
        match (&self.result, replaces) {
            (None, _) => true,
            (Some(_), None) => false,
            (Some(result), Some(noted)) if noted.is_hash() => result.identity() == *noted,
            // An older worker has made the plan.
            (Some(result), Some(noted)) => match &self.inode {
                Some(inode) => inode == noted,
                None => noted.device == u64::from(crc32c::crc32c(result.tag().as_bytes())),
            },
        }
    }

    pub(super) fn stat(&self, file: &ResultFile) -> Option<&Stat> {
        let found = match file.staged_at() {
            Some(key) => self.staged.get(key),
            None => self.files.get(&file.name),
        };
        found.filter(|stat| stat.is_regular)
    }

    /// Returns the names of all that is below the output, except staged files.
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.files
            .keys()
            .filter(|name| !self.staged.contains_key(*name))
            .chain(&self.bare_folders)
            .map(String::as_str)
    }

    /// Returns the folders that hold the results of other jobs.
    pub(super) fn nested_results(&self) -> HashSet<&str> {
        let mut markers: HashMap<&str, &str> = HashMap::new();
        for name in self.files.keys() {
            if let Some((folder, last)) = name.rsplit_once('/')
                && is_marker(last)
                && last != SUCCESS
            {
                markers.insert(name, folder);
            }
        }
        // A command may leave a result with such a name.
        for name in self.result.iter().flat_map(Manifest::names) {
            markers.remove(name);
        }
        markers.into_values().collect()
    }

    /// Returns the names of the files that belong to the result, with its markers.
    pub(super) fn own_files(&self) -> HashSet<&str> {
        let Some(result) = &self.result else {
            return HashSet::new();
        };
        let nested = self.nested_results();
        let markers = result.markers();
        // With another stamp, it is a file that the user has put there since.
        let undeleted = result.undeleted.iter().filter_map(|(name, stamp)| {
            (self.files.get(name)?.stamp.as_ref() == Some(stamp)).then_some(name.as_str())
        });
        result
            .names()
            .chain(undeleted)
            .filter(|name| !folders_of(name).any(|folder| nested.contains(folder)))
            .chain(markers.iter().map(String::as_str))
            .chain([SUCCESS])
            .filter_map(|name| Some(self.files.get_key_value(name)?.0.as_str()))
            .collect()
    }
}

/// A verified result, and what goes when it is published.
pub(super) struct Change<'c> {
    /// What was there when the commit began.
    pub before: &'c Contents,
    /// The new result. Its files and parts still say where they are staged.
    pub manifest: Manifest,
    /// The names that only the earlier result has.
    pub dropped: Vec<String>,
    /// The tags of the jobs that can no longer win.
    pub leftovers: BTreeSet<String>,
}

/// How a compare-and-swap has ended.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Swap {
    Won,
    /// Another result is there by now, and nothing was changed.
    Lost,
}

/// A place where the attempts of one job stage files.
pub(super) trait Staging: Debug + Send + Sync {
    /// Returns false if the store cannot hold a file of this name.
    fn allows(&self, name: &str) -> bool;

    /// Begins a staged file that will have this `name` in the result. A pending one is durable only
    /// after [`Self::write_journal`].
    fn create(&self, key: &str, name: &str) -> io::Result<Box<dyn StagedFile>>;

    /// Makes `files` durable, and then writes or replaces a journal.
    fn write_journal(&self, key: &str, json: &[u8], files: &[String]) -> io::Result<()>;

    /// Returns the bytes of a staged file, or `None` if it does not exist.
    fn read(&self, key: &str) -> io::Result<Option<Vec<u8>>>;

    /// Reads journals, several at once if the store is remote. One that is missing or damaged has
    /// no records.
    fn read_journals(&self, keys: &[String]) -> io::Result<Vec<Journal>> {
        keys.iter()
            .map(|key| Ok(Journal::decode(&self.read(key)?.unwrap_or_default())))
            .collect()
    }

    /// Tries to delete a staged file. What stays goes with the next commit.
    fn discard(&self, key: &str);

    fn cause(&self, error: &io::Error) -> FailureCause;
}

/// A directory or a prefix, as one job sees it.
pub(super) trait Store: Staging {
    /// Returns what is there, as far as it matters to a result with this layout.
    fn list(&self, layout: &Layout) -> io::Result<Contents>;

    /// Returns the manifest of the result that is there.
    fn result(&self, layout: &Layout) -> io::Result<Option<Manifest>> {
        Ok(self.list(layout)?.result)
    }

    /// Makes the place for the job's parts.
    fn begin(&self) -> io::Result<()>;

    /// Returns what the place can do, or an error if no commit would be safe there.
    fn abilities(&self) -> io::Result<Abilities> {
        Ok(Abilities::ALL)
    }

    fn part_key(&self, part: Part, suffix: &str) -> String;

    /// Reads a file, and returns its CRC-32C.
    fn checksum(&self, file: &ResultFile) -> io::Result<u32>;

    /// Returns false if two jobs that publish at the same moment may both succeed.
    fn detects_rivals(&self) -> bool {
        true
    }

    /// Returns what this job's commit has had to leave beside the result.
    fn undeleted(&self) -> Option<UndeletedFiles> {
        None
    }

    /// Deletes the job's staged parts.
    fn abandon(&self) -> io::Result<()>;

    /// Swaps the result if it is still the one of [`Change::before`], and then sweeps.
    fn publish(&self, change: Change<'_>) -> io::Result<Swap>;

    /// Does what is left of the last commit, whichever job began it. It can be repeated.
    fn finish(&self) -> io::Result<()>;
}
