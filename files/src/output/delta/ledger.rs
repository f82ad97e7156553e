//! The ledgers, which list the inputs that loads and other writes have read.
//!
//! A plan writes a ledger under a random id, and its meaning never changes. The commit of the rows
//! also sets a transaction id to that number. So the table's log says which ledger counts, and rows
//! and inputs are recorded together or not at all.
//!
//! Release 0.4.0 reads these ledgers, and ignores the fields that it does not know. Its own lack
//! them, so each such field has a default.

use std::collections::{BTreeMap, HashMap};
use std::{io, mem};

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use vivat_engine::delta_log::{DeltaLog, TableFolder};

use super::conflict::Conflict;
use super::content::Content;
use super::history::History;
use super::written;

/// The application whose transaction id names the last ledger.
pub(super) const APPLICATION: &str = "vivat-loads";
pub(super) const FOLDER: &str = "_vivat/loads/";
const FORMAT_VERSION: u32 = 1;
/// A ledger absorbs the one before it, unless that lists this many times more files. So a chain of
/// a million files has fewer than ten ledgers.
const SIZE_FACTOR: usize = 10;
/// A chain grows to this length before any ledger is absorbed, so that fewer loads rewrite lists.
const SHORT_CHAIN: usize = 3;
/// A ledger forgets the sources that were not read for the longest time.
const SOURCES_MAX: usize = 256;
/// What all advice says of `--overwrite`.
pub(super) const OVERWRITE: &str = "--overwrite in the place of --append removes all rows, and \
    loads only the files that are there now";

/// An input as it was when it was loaded.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LoadedFile {
    /// Its URL, or its path without links.
    pub path: String,
    pub bytes: u64,
    /// Its entity tag, or the time of a local file.
    pub version: String,
    /// It tells a local file that was only touched from one that was edited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub crc32c: Option<u32>,
    /// The SQL condition that finds its rows, if the table has the names of files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub condition: Option<String>,
    /// What a small compressed file unpacks to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unpacked: Option<Content>,
    /// Where a later load has found it. That path has an entry of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moved_to: Option<String>,
    /// The hash of the query that has read it, if that was no load, and may have left out rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filter: Option<u64>,
    /// The table was overwritten since, from other files. An export among those may have kept the
    /// rows of this file.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_overwritten: bool,
}

impl LoadedFile {
    /// Returns true if the table may have all rows of the file, some, or none.
    pub(super) fn is_doubtful(&self) -> bool {
        self.filter.is_some() || self.is_overwritten
    }

    pub(super) fn has_same_contents(&self, other: &Self) -> bool {
        let has_same_checksum = self.crc32c.is_some() && self.crc32c == other.crc32c;
        self.bytes == other.bytes && (has_same_checksum || self.version == other.version)
    }
}

/// How the files of one source are read.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Source {
    /// Its name in the query, and its place.
    pub key: String,
    /// See [`vivat_engine::SourceReport`].
    pub types_hash: u64,
    /// Its columns, in hexadecimal.
    columns: String,
}

impl Source {
    pub(super) fn new(key: String, types_hash: u64, columns: &[u8]) -> Self {
        let digits = columns.iter().flat_map(|byte| [byte >> 4, byte & 15]);
        Self {
            key,
            types_hash,
            columns: digits
                .filter_map(|digit| char::from_digit(digit.into(), 16))
                .collect(),
        }
    }

    pub(super) fn columns(&self) -> Option<Vec<u8>> {
        self.columns
            .as_bytes()
            .chunks(2)
            .map(|pair| u8::from_str_radix(str::from_utf8(pair).ok()?, 16).ok())
            .collect()
    }
}

/// The record of one load.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Ledger {
    /// The tag of its job, for people.
    pub job: String,
    /// The ledgers that its plan has read, the oldest first. The last is its parent.
    pub earlier: Vec<i64>,
    /// It also lists the files and sources of the last so many of those.
    pub absorbed: usize,
    /// It lists all files, so that later loads need none of the earlier ledgers.
    pub is_complete: bool,
    /// Those of its own load come first.
    pub files: Vec<LoadedFile>,
    /// The source that was read last comes first.
    pub sources: Vec<Source>,
    /// Every overwrite draws another number. Release 0.4.0 writes none.
    pub chain_id: Option<u64>,
    /// `None` if it cannot be put on top of another ledger than its parent.
    pub basis: Option<Basis>,
    /// The job was no load, so it has skipped no file and cannot lose to another ledger.
    pub is_of_write: bool,
    pub history: History,
}

/// What a load has relied on. It loses to a rival that changes any of it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Basis {
    /// How many of the ledger's files and sources are those of its own load.
    files: usize,
    sources: usize,
    /// What the earlier ledgers said of them.
    known_files: Vec<LoadedFile>,
    known_types_hash: Option<u64>,
}

/// The ledgers that together list the loaded files.
#[derive(Debug, Default)]
pub(super) struct Chain {
    /// The oldest comes first. Their files have moved into `files`.
    ledgers: Vec<(i64, Ledger)>,
    /// Each file by its path, with the position of the last ledger that lists it.
    files: BTreeMap<String, (usize, LoadedFile)>,
    /// What the next ledger will say of the table.
    pub history: History,
    /// The table's last ledger, if that does not list the files of this chain, as after another
    /// tool's restore.
    pub undone: Option<i64>,
    /// Only the id of its last ledger is known.
    pub is_unread: bool,
}

impl Chain {
    /// Reads the chain that ends with this ledger.
    pub(super) fn read(folder: &dyn TableFolder, last: i64) -> io::Result<Self> {
        let read = |id| {
            let ledger = Ledger::read(folder, id)?;
            Ok((
                id,
                ledger.ok_or_else(|| lost(id, io::ErrorKind::NotFound, "missing"))?,
            ))
        };
        let newest = read(last)?;
        let history = newest.1.history.clone();
        let needed = newest.1.needed().iter().copied();
        let mut ledgers = needed.map(read).collect::<io::Result<Vec<_>>>()?;
        ledgers.push(newest);

        let mut files = BTreeMap::new();
        for (position, (_, ledger)) in ledgers.iter_mut().enumerate() {
            for file in mem::take(&mut ledger.files) {
                files.insert(file.path.clone(), (position, file));
            }
        }
        Ok(Self {
            ledgers,
            files,
            history,
            ..Self::default()
        })
    }

    /// Returns a chain of which only the last id is known. That is enough to replace it.
    pub(super) fn unread(last: i64) -> Self {
        Self {
            ledgers: vec![(last, Ledger::default())],
            is_unread: true,
            ..Self::default()
        }
    }

    /// Returns the chain of a table without a ledger, whose rows may be those of any file.
    pub(super) fn unknown() -> Self {
        Self {
            history: History::unknown(),
            ..Self::default()
        }
    }

    /// Returns the chain after forgetting its files. `last` is the table's last ledger.
    pub(super) fn without_files(self, last: i64) -> Self {
        Self {
            files: BTreeMap::new(),
            undone: Some(last),
            ..self
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ledgers.is_empty()
    }

    /// Returns true if a release up to 0.7.0 has listed its files, without the table's place.
    pub(super) fn is_unplaced(&self) -> bool {
        self.history.places.is_empty() && !self.files.is_empty()
    }

    /// Returns true if such a release has left it without files.
    pub(super) fn is_blank(&self) -> bool {
        self.history.places.is_empty() && self.files.is_empty()
    }

    /// Returns the last ledger, without its files.
    pub(super) fn newest(&self) -> Option<&Ledger> {
        self.ledgers.last().map(|(_, ledger)| ledger)
    }

    pub(super) fn file(&self, path: &str) -> Option<&LoadedFile> {
        self.files.get(path).map(|(_, file)| file)
    }

    pub(super) fn files(&self) -> impl Iterator<Item = &LoadedFile> {
        self.files.values().map(|(_, file)| file)
    }

    pub(super) fn source(&self, key: &str) -> Option<&Source> {
        self.ledgers
            .iter()
            .rev()
            .flat_map(|(_, ledger)| &ledger.sources)
            .find(|source| source.key == key)
    }

    fn types_hash(&self, source: Option<&Source>) -> Option<u64> {
        Some(self.source(&source?.key)?.types_hash)
    }

    fn ids(&self) -> Vec<i64> {
        self.ledgers.iter().map(|(id, _)| *id).collect()
    }

    /// Returns the first ledger of the chain that replaces this one.
    pub(super) fn replace(self, files: Vec<LoadedFile>, source: Option<Source>) -> Ledger {
        Ledger {
            earlier: self.undone.map_or_else(|| self.ids(), |last| vec![last]),
            history: self.history,
            is_complete: true,
            files,
            sources: Vec::from_iter(source),
            chain_id: Some(rand::random()),
            ..Ledger::default()
        }
    }

    /// Returns the first ledger of a new chain with these files and sources, to follow `parent`.
    /// A running load loses to it, because that load has skipped the files of the parent.
    pub(super) fn restore(self, parent: Option<i64>) -> Ledger {
        Ledger {
            earlier: Vec::from_iter(parent),
            is_complete: true,
            files: self.files.into_values().map(|(_, file)| file).collect(),
            sources: newest_sources(None, self.ledgers),
            history: self.history,
            chain_id: Some(rand::random()),
            ..Ledger::default()
        }
    }

    /// Returns the next ledger of the chain.
    pub(super) fn append(mut self, mut files: Vec<LoadedFile>, source: Option<Source>) -> Ledger {
        let earlier = self.ids();
        let chain_id = self.newest().and_then(|ledger| ledger.chain_id);
        let basis = Basis {
            files: files.len(),
            sources: source.is_some().into(),
            known_types_hash: self.types_hash(source.as_ref()),
            known_files: files
                .iter()
                .filter_map(|file| Some(self.files.remove(&file.path)?.1))
                .collect(),
        };

        if let Some(last) = self.undone {
            let mut ledger = self.restore(Some(last));
            ledger.files.splice(..0, files);
            if let Some(source) = source {
                ledger.sources.retain(|older| older.key != source.key);
                ledger.sources.insert(0, source);
            }
            ledger.basis = Some(basis);
            return ledger;
        }

        let mut lists = vec![Vec::new(); self.ledgers.len()];
        for (position, file) in self.files.into_values() {
            lists[position].push(file);
        }
        if lists.len() >= SHORT_CHAIN {
            while let Some(list) =
                lists.pop_if(|list| list.len() < SIZE_FACTOR * files.len().max(1))
            {
                files.extend(list);
            }
        }

        let sources = newest_sources(source, self.ledgers.split_off(lists.len()));
        Ledger {
            absorbed: earlier.len() - lists.len(),
            earlier,
            is_complete: lists.is_empty(),
            files,
            sources,
            chain_id: chain_id.or(Some(0)),
            basis: Some(basis),
            history: self.history,
            ..Ledger::default()
        }
    }
}

/// Returns a load's own source, and then the newest entry of each other one in these ledgers.
fn newest_sources(own: Option<Source>, ledgers: Vec<(i64, Ledger)>) -> Vec<Source> {
    let mut sources = Vec::from_iter(own);
    for older in ledgers
        .into_iter()
        .rev()
        .flat_map(|(_, ledger)| ledger.sources)
    {
        if sources.len() < SOURCES_MAX && sources.iter().all(|newer| newer.key != older.key) {
            sources.push(older);
        }
    }
    sources
}

fn lost(id: i64, kind: io::ErrorKind, how: &str) -> io::Error {
    let name = name(id);
    let text = format!("{name} is {how}: restore it, because it lists loaded files; {OVERWRITE}");
    io::Error::new(kind, text)
}

/// Returns true if the error is that of a ledger which is missing or damaged.
pub(super) fn is_lost(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::NotFound | io::ErrorKind::InvalidData
    )
}

#[derive(Serialize, Deserialize)]
struct Stored<'j> {
    format_version: u32,
    #[serde(borrow)]
    ledger: &'j RawValue,
    crc32c: u32,
}

pub(super) fn name(id: i64) -> String {
    format!("{FOLDER}{id}.json")
}

impl Ledger {
    /// Writes it under a new id, and returns that.
    pub(super) fn write(&self, folder: &dyn TableFolder) -> io::Result<i64> {
        let id = rand::random_range(1..i64::MAX);
        // Only an earlier try of this request can have taken a random name.
        folder.put_new(&name(id), &self.encode()?).map(|_| id)
    }

    fn encode(&self) -> io::Result<Vec<u8>> {
        let ledger = serde_json::value::to_raw_value(self)?;
        Ok(serde_json::to_vec(&Stored {
            format_version: FORMAT_VERSION,
            crc32c: crc32c::crc32c(ledger.get().as_bytes()),
            ledger: &ledger,
        })?)
    }

    /// Returns its bytes without the example values that releases up to 0.7.0 stored, or `None` if
    /// it has none. Loads read both forms alike, so one may replace the other at any time.
    pub(super) fn without_examples(mut self, log: &dyn DeltaLog) -> io::Result<Option<Vec<u8>>> {
        let mut had_any = false;
        for source in &mut self.sources {
            if let Some(columns) = log.without_examples(&source.columns().unwrap_or_default())? {
                *source = Source::new(mem::take(&mut source.key), source.types_hash, &columns);
                had_any = true;
            }
        }
        had_any.then(|| self.encode()).transpose()
    }

    /// Returns `None` if there is no such ledger.
    pub(super) fn read(folder: &dyn TableFolder, id: i64) -> io::Result<Option<Self>> {
        let Some(json) = folder.get(&name(id))? else {
            return Ok(None);
        };
        let refused = |problem: &str| io::Error::other(format!("{} {problem}", name(id)));
        let damaged = || lost(id, io::ErrorKind::InvalidData, "damaged");
        let stored: Stored<'_> = serde_json::from_slice(&json).map_err(|_| damaged())?;
        if stored.format_version > FORMAT_VERSION {
            return Err(refused("has a newer format: use a newer vivat"));
        }
        if stored.crc32c != crc32c::crc32c(stored.ledger.get().as_bytes()) {
            return Err(damaged());
        }
        let ledger = serde_json::from_str(stored.ledger.get());
        ledger.map(Some).map_err(|_| damaged())
    }

    /// Returns the ledgers that list the files which this one does not.
    pub(super) fn needed(&self) -> &[i64] {
        if self.is_complete {
            return &[];
        }
        &self.earlier[..self.earlier.len().saturating_sub(self.absorbed)]
    }

    /// Returns the same load on top of a rival's ledger, or why it has lost to that rival.
    pub(super) fn rebased(
        &self,
        folder: &dyn TableFolder,
        last: i64,
    ) -> io::Result<Result<Self, Conflict>> {
        let mut chain = Chain::read(folder, last)?;
        chain.history.join(&self.history);
        if self.is_of_write
            && let Some(basis) = &self.basis
        {
            let files = self.files.iter().take(basis.files).cloned();
            return Ok(Ok(Self {
                job: self.job.clone(),
                ..written::append(chain, files)
            }));
        }
        let is_same_chain = chain
            .newest()
            .is_some_and(|rival| rival.chain_id == self.chain_id);
        let Some(basis) = self.basis.as_ref().filter(|_| is_same_chain) else {
            return Ok(Err(Conflict::Load));
        };

        let files: Vec<_> = self.files.iter().take(basis.files).cloned().collect();
        let known: HashMap<_, _> = basis
            .known_files
            .iter()
            .map(|file| (&file.path, file))
            .collect();
        if files
            .iter()
            .any(|file| chain.file(&file.path) != known.get(&file.path).copied())
        {
            return Ok(Err(Conflict::Load));
        }
        let source = self.sources.first().filter(|_| basis.sources > 0);
        let fitting = [
            basis.known_types_hash,
            source.map(|source| source.types_hash),
        ];
        if !fitting.contains(&chain.types_hash(source)) {
            return Ok(Err(Conflict::SourceTypes));
        }
        Ok(Ok(Self {
            job: self.job.clone(),
            ..chain.append(files, source.cloned())
        }))
    }

    /// Returns the ledger that was the last one when this load was planned.
    pub(super) fn parent(&self) -> Option<i64> {
        self.earlier.last().copied()
    }
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;
    use vivat_engine::delta_log::Entry;

    use super::*;

    #[derive(Debug, Default)]
    struct Folder(Mutex<HashMap<String, Vec<u8>>>);

    impl TableFolder for Folder {
        fn list(&self, _: &str, _: &str) -> io::Result<Vec<Entry>> {
            Err(io::ErrorKind::Unsupported.into())
        }

        fn stat(&self, _: &str) -> io::Result<Option<Entry>> {
            Err(io::ErrorKind::Unsupported.into())
        }

        fn get(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
            Ok(self.0.lock().get(name).cloned())
        }

        fn put_new(&self, name: &str, bytes: &[u8]) -> io::Result<bool> {
            Ok(self
                .0
                .lock()
                .insert(name.to_owned(), bytes.to_vec())
                .is_none())
        }

        fn put(&self, _: &str, _: &[u8]) -> io::Result<()> {
            Err(io::ErrorKind::Unsupported.into())
        }
    }

    fn load(chain: Chain, path: &str, (key, types_hash): (&str, u64)) -> Ledger {
        let file = LoadedFile {
            path: path.to_owned(),
            ..LoadedFile::default()
        };
        chain.append(
            vec![file],
            Some(Source::new(key.to_owned(), types_hash, &[1, 255])),
        )
    }

    #[test]
    fn chain_stays_short_and_keeps_all_files_and_sources() {
        let (folder, mut chain) = (Folder::default(), Chain::default());
        for number in 0..200 {
            let key = if number == 9 { "rare" } else { "hourly" };
            let id = load(chain, &number.to_string(), (key, 0))
                .write(&folder)
                .unwrap();
            chain = Chain::read(&folder, id).unwrap();
            assert_eq!(chain.files().count(), number + 1);
            assert!(chain.ledgers.len() <= 3);
        }
        assert_eq!(chain.source("rare").unwrap().columns(), Some(vec![1, 255]));
    }

    #[test]
    fn load_loses_only_to_the_same_files_other_types_or_a_new_chain() {
        let folder = Folder::default();
        let first = load(Chain::default(), "first", ("a", 1))
            .write(&folder)
            .unwrap();
        let chain = || Chain::read(&folder, first).unwrap();
        let own = load(chain(), "own", ("a", 1));
        for (rival, files) in [
            (load(chain(), "other", ("b", 2)), Some(3)),
            (load(chain(), "other", ("a", 1)), Some(3)),
            (load(chain(), "other", ("a", 2)), None),
            (load(chain(), "own", ("b", 2)), None),
            (
                chain().replace(Vec::new(), own.sources.first().cloned()),
                None,
            ),
        ] {
            let rebased = own.rebased(&folder, rival.write(&folder).unwrap()).unwrap();
            let listed = rebased.ok().map(|ledger| {
                let id = ledger.write(&folder).unwrap();
                Chain::read(&folder, id).unwrap().files().count()
            });
            assert_eq!(listed, files);
        }
    }
}
