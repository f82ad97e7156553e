//! The plan's part of a write: it inspects the table, tells new inputs from loaded ones, and notes
//! what the commit will depend on.

use std::cell::OnceCell;
use std::collections::{BTreeMap, HashMap};
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use vivat_engine::delta_log::{self, DeltaLog, TableFolder};
use vivat_engine::{NewFiles, Target};
use vivat_shared::attempt::{InputFile, InputOrigin};
use vivat_shared::cause::FailureCause;
use vivat_shared::details::{LoadStart, UnguardedTable};
use vivat_shared::job::is_url;
use vivat_shared::shown::shown;

use super::ledger::{self, Ledger, LoadedFile, Marks};
use super::writer::Writer;
use super::{DeltaTable, FirstPlan, IfExists, MARKER};
use crate::output::faults::point;

/// After this many ledgers, the next one lists all files again.
const CHAIN_MAX: usize = 32;
/// How much of its local inputs a plan reads for their checksums. That takes a few seconds.
const CHECKSUM_BYTES_MAX: u64 = 4 << 30;
/// How often later loads may delete the ledgers that a plan is reading.
const READS_MAX: u32 = 4;

/// A write that is being planned.
#[derive(Debug)]
pub struct Load {
    table: DeltaTable,
    target: Target,
    first_plan: FirstPlan,
    /// An earlier run of this job has committed.
    is_committed: bool,
    /// The ledgers that list the loaded files, the oldest first.
    chain: Vec<i64>,
    loaded: HashMap<String, LoadedFile>,
    /// What this load's ledger lists: new files, and loaded ones that have another time now.
    recorded: BTreeMap<String, LoadedFile>,
    counts: NewFiles,
    /// The paths of the loaded files by their marks. Only a load with new files needs them.
    marked: OnceCell<HashMap<Marks, String>>,
    checksum_bytes: u64,
    /// The last folder of an input, and the same without links.
    folder: (PathBuf, PathBuf),
}

/// What reading the ledgers has found.
enum Chain {
    Whole,
    /// The ledger with this id is not there.
    Broken(i64),
}

impl DeltaTable {
    /// Checks that the job may write the table, and reads its ledgers. It changes nothing.
    pub fn inspect(&self, is_retry: bool) -> Result<Load, FailureCause> {
        let failed = |error: io::Error| self.cause(&error);
        let mut log = delta_log::open(self.store.clone()).map_err(failed)?;
        let mut missing = 0;
        for _ in 0..READS_MAX {
            let mut load = self.inspect_log(log.as_mut(), is_retry)?;
            match load.read_ledgers(log.as_ref()).map_err(failed)? {
                Chain::Whole => return Ok(load),
                Chain::Broken(id) => missing = id,
            }
        }
        Err(failed(io::Error::other(format!(
            "{} is missing, which lists the loaded files: restore it, or load all files with \
             --overwrite",
            ledger::name(missing)
        ))))
    }

    fn inspect_log(&self, log: &mut dyn DeltaLog, is_retry: bool) -> Result<Load, FailureCause> {
        let failed = |error: io::Error| self.cause(&error);
        let version = log.refresh().map_err(|error| match error.kind() {
            io::ErrorKind::NotADirectory => self.conflict("it is a file, and a table is a folder"),
            _ => failed(error),
        })?;
        if version.is_none() {
            self.check_is_empty(log)?;
        }
        let commits = log.transaction(&self.application()).map_err(failed)?;
        let commits = commits.unwrap_or(0);
        let noted = self.first_plan().map_err(failed)?;
        let is_committed = noted.map_or(is_retry && commits > 0, |noted| commits > noted.commits);

        let definition = log.definition();
        if definition.is_some() && self.if_exists == IfExists::Refuse && !is_committed {
            return Err(self.exists_already());
        }
        if let Some(obstacle) = log.obstacle(self.needs()) {
            return Err(self.conflict(&obstacle));
        }
        Ok(Load {
            table: self.clone(),
            target: Target {
                definition,
                files: None,
            },
            first_plan: noted.unwrap_or(FirstPlan { version, commits }),
            is_committed,
            chain: Vec::new(),
            loaded: HashMap::new(),
            recorded: BTreeMap::new(),
            counts: NewFiles::default(),
            marked: OnceCell::new(),
            checksum_bytes: 0,
            folder: Default::default(),
        })
    }

    /// Refuses to create a table among other files, which a vacuum would delete.
    fn check_is_empty(&self, log: &mut dyn DeltaLog) -> Result<(), FailureCause> {
        let failed = |error: io::Error| self.cause(&error);
        let Some(name) = self.store.any_name().map_err(failed)? else {
            return Ok(());
        };
        // A rival may be creating the table. It writes the marker before any file.
        if self.store.stat(MARKER).map_err(failed)?.is_some()
            || log.refresh().map_err(failed)?.is_some()
        {
            return Ok(());
        }
        Err(self.conflict(&format!(
            "it has files (`{}`), but it is no Delta table",
            shown(&name)
        )))
    }
}

impl Load {
    fn read_ledgers(&mut self, log: &dyn DeltaLog) -> io::Result<Chain> {
        let Some(last) = log.transaction(ledger::APPLICATION)? else {
            return Ok(Chain::Whole);
        };
        self.chain = vec![last];
        if !self.table.reads_only_new || self.table.if_exists == IfExists::Overwrite {
            return Ok(Chain::Whole);
        }
        let folder: &dyn TableFolder = self.table.store.as_ref();
        let Some(newest) = Ledger::read(folder, last)? else {
            return Ok(Chain::Broken(last));
        };
        let mut files = Vec::new();
        if !newest.is_complete {
            for &id in &newest.earlier {
                let Some(ledger) = Ledger::read(folder, id)? else {
                    return Ok(Chain::Broken(id));
                };
                files.extend(ledger.files);
            }
            self.chain.splice(..0, newest.earlier);
        }
        let files = files.into_iter().chain(newest.files);
        self.loaded = files.map(|file| (file.path.clone(), file)).collect();
        Ok(Chain::Whole)
    }

    /// Returns true if no load has read this file, and this one has not met it under another name.
    ///
    /// # Errors
    ///
    /// The file was loaded, and has changed since.
    pub fn is_new(&mut self, file: &InputFile) -> Result<bool, FailureCause> {
        let mut now = self.describe(file)?;
        let is_met = self.recorded.contains_key(&now.path);
        let known = self.recorded.get(&now.path);
        let Some(before) = known.or_else(|| self.loaded.get(&now.path)) else {
            return Ok(true);
        };
        self.counts.loaded += u64::from(!is_met);
        if (before.bytes, &before.version) == (now.bytes, &now.version) {
            return Ok(false);
        }

        if before.bytes == now.bytes && before.crc32c.is_some() {
            now.crc32c = Some(checksum(file)?);
            if now.crc32c == before.crc32c {
                self.recorded.insert(now.path.clone(), now);
                return Ok(false);
            }
        }
        let change = if before.bytes == now.bytes {
            String::new()
        } else {
            format!(" from {} to {} bytes", before.bytes, now.bytes)
        };
        Err(FailureCause::InvalidInput {
            path: file.display.clone(),
            detail: format!(
                "it has changed{change} since it was loaded into {}, and the table has its old \
                 rows: move it out of the input and put only its new rows into a new file, or \
                 load all files again with --overwrite in the place of --append",
                self.table.display
            ),
        })
    }

    /// Notes that the job reads a new file.
    ///
    /// # Errors
    ///
    /// It is a loaded file that has moved.
    pub fn add(&mut self, file: &InputFile) -> Result<(), FailureCause> {
        let mut loaded = self.describe(file)?;
        if !is_url(&file.path) && self.checksum_bytes + file.bytes <= CHECKSUM_BYTES_MAX {
            self.checksum_bytes += file.bytes;
            loaded.crc32c = Some(checksum(file)?);
        }
        let marked = self.marked.get_or_init(|| {
            let files = self.loaded.values();
            files
                .filter_map(|file| Some((file.marks()?, file.path.clone())))
                .collect()
        });
        if let Some(old) = loaded.marks().and_then(|marks| marked.get(&marks)) {
            return Err(FailureCause::InvalidInput {
                path: file.display.clone(),
                detail: format!(
                    "it has the time and the checksum of {}, whose rows are in {}: if it has \
                     moved, take it out of the input, or load all files again with --overwrite; \
                     if it is another file, touch it",
                    shown(old),
                    self.table.display
                ),
            });
        }
        self.recorded.insert(loaded.path.clone(), loaded);
        self.counts.new += 1;
        Ok(())
    }

    /// Returns true if it adds files to a table that exists, but that no load has written.
    pub fn is_first_of_old_table(&self) -> bool {
        let appends = self.table.if_exists != IfExists::Overwrite && self.counts.new > 0;
        appends && self.target.definition.is_some() && self.chain.is_empty()
    }

    /// Returns true if an earlier load has read a file at or below this path or URL.
    pub fn has_loaded_below(&self, place: &str) -> bool {
        let place = if is_url(place) {
            Some(plain_url(place))
        } else {
            fs::canonicalize(place).ok().map(|path| text(&path))
        };
        let is_below = |place: String| {
            let mut paths = self.loaded.keys();
            paths.any(|path| Path::new(path).starts_with(&place))
        };
        place.is_some_and(is_below)
    }

    fn describe(&mut self, file: &InputFile) -> Result<LoadedFile, FailureCause> {
        let (path, version) = match &file.origin {
            InputOrigin::FileSystem { modified_ns } => {
                let path = self.real_path(Path::new(&file.path));
                let path = path.map_err(|error| unreadable(file, &error))?;
                (path, modified_ns.to_string())
            }
            // Some stores leave the quotes out of their listings.
            InputOrigin::Remote { version } => {
                (plain_url(&file.path), version.trim_matches('"').to_owned())
            }
            InputOrigin::Dataset { .. } => {
                return Err(FailureCause::InvalidInput {
                    path: file.display.clone(),
                    detail: "--only-new takes files and objects, not a dataset".to_owned(),
                });
            }
        };
        Ok(LoadedFile {
            path,
            bytes: file.bytes,
            version,
            crc32c: None,
        })
    }

    /// Resolves the links in a path. A loaded file needs no system call, but one for its folder.
    fn real_path(&mut self, path: &Path) -> io::Result<String> {
        if let Some((folder, name)) = path.parent().zip(path.file_name()) {
            if self.folder.0 != folder {
                self.folder = (folder.to_owned(), fs::canonicalize(folder)?);
            }
            let likely = text(&self.folder.1.join(name));
            if self.loaded.contains_key(&likely) {
                return Ok(likely);
            }
        }
        fs::canonicalize(path).map(|path| text(&path))
    }

    /// Returns what the query's plan must know.
    pub fn target(&self) -> Target {
        let files = if self.is_committed {
            Some(NewFiles::default())
        } else {
            self.table.reads_only_new.then_some(self.counts)
        };
        Target {
            files,
            ..self.target.clone()
        }
    }

    /// Writes down what the commit depends on. The commit gets the result, and with `None` it has
    /// nothing to do. `warn` is called if commits cannot exclude each other.
    pub fn begin(
        self,
        warn: impl FnOnce(UnguardedTable),
    ) -> Result<Option<LoadStart>, FailureCause> {
        if self.target().files.is_some_and(|files| files.new == 0) {
            return Ok(None);
        }
        let table = self.table.clone();
        let failed = |error: io::Error| table.cause(&error);
        let folder: &dyn TableFolder = table.store.as_ref();

        if let Some(name) = self.note_first_plan()?.unguarded_name() {
            warn(UnguardedTable {
                writer: name.to_owned(),
            });
        }
        let commits = self.first_plan.commits;
        let ledger = self.into_ledger().map(|ledger| ledger.write(folder));
        let ledger = ledger.transpose().map_err(failed)?;
        point("ledger-written").map_err(failed)?;
        let ledger_id = ledger.unwrap_or(0);
        Ok(Some(LoadStart { commits, ledger_id }))
    }

    /// Ends a plan that is a survey. An overwrite must notice the rows that come during it.
    pub fn postpone(self) -> Result<(), FailureCause> {
        match self.table.if_exists {
            IfExists::Overwrite => self.note_first_plan().map(drop),
            IfExists::Append | IfExists::Refuse => Ok(()),
        }
    }

    fn note_first_plan(&self) -> Result<Writer, FailureCause> {
        let table = &self.table;
        let failed = |error: io::Error| table.cause(&error);
        let folder: &dyn TableFolder = table.store.as_ref();
        let writer = table.claim(self.first_plan.version)?;
        folder.put_new(MARKER, &[]).map_err(failed)?;
        let note = serde_json::to_vec(&self.first_plan).map_err(|error| failed(error.into()))?;
        folder
            .put_new(&table.first_plan_name(), &note)
            .map_err(failed)?;
        Ok(writer)
    }

    /// Returns `None` if the commit leaves the list of loaded files as it is.
    fn into_ledger(mut self) -> Option<Ledger> {
        let overwrites = self.table.if_exists == IfExists::Overwrite;
        let forgets_files = overwrites && !self.chain.is_empty();
        if !self.table.reads_only_new && !forgets_files {
            return None;
        }
        let is_complete = overwrites || self.chain.is_empty() || self.chain.len() >= CHAIN_MAX;
        if is_complete {
            for (path, file) in self.loaded {
                self.recorded.entry(path).or_insert(file);
            }
        }
        Some(Ledger {
            job: self.table.owner.tag(),
            earlier: self.chain,
            is_complete,
            files: self.recorded.into_values().collect(),
        })
    }
}

fn text(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}

/// Returns a URL without empty parts, and without a query, which may be a signature.
fn plain_url(url: &str) -> String {
    let url = crate::remote::shown(url);
    let (scheme, rest) = url.split_once("://").unwrap_or_default();
    let parts: Vec<&str> = rest.split('/').filter(|part| !part.is_empty()).collect();
    format!("{scheme}://{}", parts.join("/"))
}

fn checksum(file: &InputFile) -> Result<u32, FailureCause> {
    const BUFFER_BYTES: usize = 128 << 10;
    let mut sum = crc32c::Crc32cWriter::new(io::sink());
    File::open(&file.path)
        .map(|open| io::BufReader::with_capacity(BUFFER_BYTES, open.take(file.bytes)))
        .and_then(|mut bytes| io::copy(&mut bytes, &mut sum))
        .map_err(|error| unreadable(file, &error))?;
    Ok(sum.crc32c())
}

fn unreadable(file: &InputFile, error: &io::Error) -> FailureCause {
    FailureCause::InputUnreadable {
        path: file.display.clone(),
        detail: error.to_string(),
    }
}
