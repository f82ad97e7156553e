//! Tells the new files of a load from loaded ones, and collects what its ledger will say.
//!
//! Advice that removes rows says which, because loaded files may have been deleted long ago.

use std::cell::OnceCell;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::{fs, io};

use vivat_engine::{
    EngineError, InputError, InputProblem, LoadSource, NewFiles, SourceReport, WholeFile,
};
use vivat_shared::attempt::InputOrigin;
use vivat_shared::cause::FailureCause;
use vivat_shared::details::{Details, GoneFiles, WaitingFiles};
use vivat_shared::job::is_url;
use vivat_shared::shown::{shown, thousands};

use super::cut_off::{self, End, TAIL_BYTES, checksum};
use super::ledger::{Chain, Ledger, LoadedFile, Marks, OVERWRITE, Source};
use super::places::{Reload, plain_url, real_place, source_key, text};

/// How much of its local inputs a plan reads for their checksums. That takes a few seconds.
const CHECKSUM_BYTES_MAX: u64 = 4 << 30;

/// The files of earlier loads, and those of this one.
#[derive(Debug, Default)]
pub struct LoadedFiles {
    /// The table, for messages.
    table: String,
    pub(super) chain: Chain,
    pub(super) counts: NewFiles,
    overwrites: bool,
    /// The job has `--merge-on`, so a file can be applied again without a condition.
    pub(super) merges: bool,
    reloads: Vec<Reload>,
    /// The source's key in the ledgers, and what the query's plan gets.
    source: Option<(String, LoadSource)>,
    learned: Option<Source>,
    /// The real paths of all files of the input.
    listed: HashSet<String>,
    /// The files that the job reads, by their real paths.
    read: BTreeMap<String, WholeFile>,
    /// What this load's ledger lists: those files, and loaded ones that have another time now.
    recorded: BTreeMap<String, LoadedFile>,
    /// How many new files a reload leaves for the next load.
    waiting: u64,
    /// The first file that stops the load, and why. The advice needs the whole listing.
    refused: Option<(String, String)>,
    /// The paths of the loaded files by their marks. Only a load with new files needs them.
    marked: OnceCell<HashMap<Marks, String>>,
    checksum_bytes: u64,
    /// The last folder of an input, and the same without links.
    folder: (PathBuf, PathBuf),
}

impl LoadedFiles {
    pub(super) fn new(table: &str, chain: Chain, overwrites: bool) -> Self {
        Self {
            table: table.to_owned(),
            chain,
            overwrites,
            ..Self::default()
        }
    }

    /// Begins with the input of `--only-new`, by its name and pattern, and those of `--reload`.
    pub fn open_source(
        &mut self,
        (name, pattern): (&str, &str),
        is_one_file: bool,
        reloads: &[String],
    ) {
        if self.source.is_some() {
            return;
        }
        let key = source_key(name, pattern, is_one_file);
        let source = LoadSource {
            name: name.to_owned(),
            columns: self.chain.source(&key).and_then(Source::columns),
            resumed: BTreeMap::new(),
        };
        self.source = Some((key, source));
        self.reloads = reloads.iter().map(|input| Reload::new(input)).collect();
    }

    pub(super) fn source(&self) -> Option<LoadSource> {
        let (_, mut source) = self.source.clone()?;
        let reloads_all = !self.reloads.is_empty()
            && self
                .chain
                .files()
                .all(|file| self.read.contains_key(&file.path));
        if self.overwrites || reloads_all {
            source.columns = None;
        }
        Some(source)
    }

    /// Returns true if an earlier load has read a file at or below this path or URL.
    pub fn has_loaded_below(&self, place: &str) -> bool {
        let mut paths = self.chain.files().map(|file| Path::new(&file.path));
        !self.overwrites
            && real_place(place).is_some_and(|place| paths.any(|path| path.starts_with(&place)))
    }

    /// Returns true if the job must read this file, and [`add`](Self::add) it.
    pub fn is_new(&mut self, whole: &WholeFile) -> Result<bool, EngineError> {
        let now = self.describe(whole)?;
        if !self.listed.insert(now.path.clone()) {
            return Ok(false);
        }
        if !self.reloads.is_empty() {
            return self.is_reloaded(whole, &now.path);
        }
        let Some(before) = self.chain.file(&now.path).filter(|_| !self.overwrites) else {
            // An empty file waits for a later load, because its writer may only have begun.
            return Ok(!whole.is_empty());
        };
        // Only a downloaded file has its checksum already. Its version proves nothing.
        let is_same = match (before.crc32c, now.crc32c) {
            (Some(loaded), Some(downloaded)) => loaded == downloaded,
            _ => before.version == now.version,
        };
        if before.bytes == now.bytes && is_same {
            self.counts.loaded += 1;
            return Ok(false);
        }

        if let Some(crc32c) = before.crc32c {
            if before.bytes == now.bytes && checksum(whole, now.bytes)? == crc32c {
                let touched = LoadedFile {
                    version: now.version,
                    ..before.clone()
                };
                self.recorded.insert(now.path, touched);
                self.counts.loaded += 1;
                return Ok(false);
            }
            if let Some(offset) = cut_off::resume_at(whole, before.bytes, crc32c)?
                && let Some((_, source)) = &mut self.source
            {
                source.resumed.insert(whole.file.path.clone(), offset);
                return Ok(true);
            }
        }
        let refusal = (whole.file.display.clone(), self.changed(whole, before));
        self.refused.get_or_insert(refusal);
        Ok(false)
    }

    /// A reload reads no other files, because their rows would not match its condition.
    fn is_reloaded(&mut self, whole: &WholeFile, path: &str) -> Result<bool, EngineError> {
        let mut is_named = false;
        for reload in self
            .reloads
            .iter_mut()
            .filter(|reload| reload.matches(path))
        {
            (reload.has_matched, is_named) = (true, true);
        }
        if is_named && whole.is_empty() {
            return Err(invalid(
                whole,
                "it is empty, so --reload only removes rows: complete it, or use `delete from`",
            ));
        }
        if !is_named && self.chain.file(path).is_some() {
            self.counts.loaded += 1;
        } else if !is_named {
            self.waiting += 1;
        }
        Ok(is_named)
    }

    /// Says what to do about a loaded file that has changed.
    fn changed(&self, whole: &WholeFile, before: &LoadedFile) -> String {
        let change = if before.bytes == whole.file.bytes {
            String::new()
        } else {
            format!(" from {} to {} bytes", before.bytes, whole.file.bytes)
        };
        if self.merges {
            return format!(
                "it has changed{change} since it was loaded into {}: to leave the table as it is, \
                 move it out of the input; to merge all its rows again, add `--reload {}` once; \
                 without --newest-by, they then replace those of later files",
                self.table,
                shell_word(&whole.file.display),
            );
        }
        let (condition, removed) = match &before.condition {
            Some(condition) => (
                shell_word(&for_both_names(condition, whole)),
                "only this file's old rows",
            ),
            None => (
                "CONDITION".to_owned(),
                "all rows that match, so add --reload for each other file with such rows",
            ),
        };
        format!(
            "it has changed{change} since it was loaded into {}: to keep its old rows, move it out \
             of the input; to replace them, load once with `--reload {} --replace-where \
             {condition}` in the place of --append, which removes {removed}",
            self.table,
            shell_word(&whole.file.display),
        )
    }

    /// Notes that the job reads a file.
    pub fn add(&mut self, whole: WholeFile) -> Result<(), EngineError> {
        let mut now = self.describe(&whole)?;
        if !is_url(&now.path) && self.checksum_bytes + now.bytes <= CHECKSUM_BYTES_MAX {
            self.checksum_bytes += now.bytes;
            now.crc32c = Some(checksum(&whole, now.bytes)?);
        }

        if !self.overwrites
            && self.reloads.is_empty()
            && !is_url(&now.path)
            && let Some(old) = self.moved_from(&now)
        {
            let problem = format!(
                "it has the time and the checksum of {}, whose rows are in {}: if it has moved, \
                 take it out of the input; if it is another file, touch it",
                shown(old),
                self.table
            );
            self.refused
                .get_or_insert((whole.file.display.clone(), problem));
        }
        self.read.insert(now.path.clone(), whole);
        self.recorded.insert(now.path.clone(), now);
        self.counts.new += 1;
        Ok(())
    }

    /// Returns the path under which this very file was loaded.
    fn moved_from(&self, file: &LoadedFile) -> Option<&String> {
        let marks = file.marks()?;
        let marked = self.marked.get_or_init(|| {
            self.chain
                .files()
                .filter_map(|file| Some((file.marks()?, file.path.clone())))
                .collect()
        });
        marked.get(&marks)
    }

    /// Ends the listing, and returns what the user must know.
    ///
    /// # Errors
    ///
    /// A loaded file has changed or moved, or `--reload` names no file.
    pub fn check_listing(&mut self) -> Result<Details, FailureCause> {
        if let Some(reload) = self.reloads.iter().find(|reload| !reload.has_matched) {
            return Err(FailureCause::InvalidInput {
                path: reload.input.clone(),
                detail: "--reload matches no file of the input of --only-new; to remove the rows \
                         of a file that is gone, use `delete from`"
                    .to_owned(),
            });
        }
        if let Some((path, problem)) = self.refused.take() {
            // An overwrite would replace the table with its changes.
            if self.merges {
                return Err(FailureCause::InvalidInput {
                    path,
                    detail: problem,
                });
            }
            let detail = match self.gone(|path| self.listed.contains(path)) {
                None => format!("{problem}; {OVERWRITE}"),
                Some(GoneFiles { count, first }) => format!(
                    "{problem}; an overwrite would lose the rows of the loaded files that are gone \
                     from the input ({}, like {})",
                    thousands(count),
                    shown(&first)
                ),
            };
            return Err(FailureCause::InvalidInput { path, detail });
        }

        let mut details = Details::default();
        if self.overwrites && self.counts.new > 0 {
            details.extend(self.gone(|path| self.read.contains_key(path)));
        }
        if self.waiting > 0 {
            details.add(&WaitingFiles {
                count: self.waiting,
            });
        }
        Ok(details)
    }

    /// Counts the loaded files that are not there, also under another name.
    fn gone(&self, is_there: impl Fn(&str) -> bool) -> Option<GoneFiles> {
        let recorded = self.recorded.values();
        let moved: HashSet<_> = recorded.filter_map(|file| self.moved_from(file)).collect();
        let mut gone = self
            .chain
            .files()
            .filter(|file| !is_there(&file.path) && !moved.contains(&file.path));
        Some(GoneFiles {
            first: gone.next()?.path.clone(),
            count: 1 + gone.count() as u64,
        })
    }

    /// Takes what the query's plan has found in the files.
    pub fn learn(&mut self, report: &SourceReport) -> Result<(), EngineError> {
        let Some((key, source)) = &self.source else {
            return Ok(());
        };
        self.learned = Some(Source::new(key.clone(), report.types_hash, &report.columns));

        for (path, file) in &mut self.recorded {
            let Some((whole, column)) = self.read.get(path).zip(report.filename_column.as_ref())
            else {
                continue;
            };
            let condition = name_condition(column, whole);
            let earlier = self
                .chain
                .file(path)
                .and_then(|before| before.condition.as_ref());
            let finds_all =
                !source.resumed.contains_key(&whole.file.path) || earlier == Some(&condition);
            file.condition = finds_all.then_some(condition);
        }

        match report.cut_off_files {
            Some(0) => Ok(()),
            count if !self.reloads.is_empty() => self.refuse_cut_off(count.is_some()),
            Some(_) | None => self.add_checksums_of_cut_off(),
        }
    }

    /// With `is_certain`, the plan has met such a file. It may be a compressed one.
    fn refuse_cut_off(&self, is_certain: bool) -> Result<(), EngineError> {
        const PROBLEM: &str =
            "is cut off within a record, so --reload would lose rows: complete it";
        if let Some(whole) = cut_off_among(self.read.values())?.first() {
            return Err(invalid(whole, &format!("it {PROBLEM}")));
        }
        match self.read.values().next().filter(|_| is_certain) {
            Some(whole) => Err(invalid(whole, &format!("it or a later file {PROBLEM}"))),
            None => Ok(()),
        }
    }

    /// A later load can only go on in a file whose checksum it knows.
    fn add_checksums_of_cut_off(&mut self) -> Result<(), EngineError> {
        let unsummed = self.recorded.values().filter(|file| file.crc32c.is_none());
        for whole in cut_off_among(unsummed.filter_map(|file| self.read.get(&file.path)))? {
            let path = self.describe(&whole)?.path;
            if let Some(file) = self.recorded.get_mut(&path) {
                file.crc32c = Some(checksum(&whole, file.bytes)?);
            }
        }
        Ok(())
    }

    pub(super) fn into_ledger(self) -> Ledger {
        let files = self.recorded.into_values().collect();
        if self.overwrites {
            self.chain.replace(files, self.learned)
        } else {
            self.chain.append(files, self.learned)
        }
    }

    fn describe(&mut self, whole: &WholeFile) -> Result<LoadedFile, EngineError> {
        let file = &whole.file;
        let (path, version) = match &file.origin {
            InputOrigin::FileSystem { modified_ns } => {
                let path = self.real_path(Path::new(&file.path));
                let path = path.map_err(|error| whole.error(InputError::Io(error)))?;
                (path, modified_ns.to_string())
            }
            // Some stores leave the quotes out of their listings.
            InputOrigin::Remote { version } => {
                (plain_url(&file.path), version.trim_matches('"').to_owned())
            }
            InputOrigin::Dataset { .. } => {
                return Err(invalid(
                    whole,
                    "--only-new takes files and objects, not a dataset",
                ));
            }
        };
        Ok(LoadedFile {
            path,
            bytes: file.bytes,
            version,
            crc32c: file.sample.filter(|_| file.origin.is_remote()),
            ..LoadedFile::default()
        })
    }

    /// Resolves the links in a path. A loaded file needs no system call, but one for its folder.
    fn real_path(&mut self, path: &Path) -> io::Result<String> {
        if let Some((folder, name)) = path.parent().zip(path.file_name()) {
            if self.folder.0 != folder {
                self.folder = (folder.to_owned(), fs::canonicalize(folder)?);
            }
            let likely = text(&self.folder.1.join(name));
            if self.chain.file(&likely).is_some() {
                return Ok(likely);
            }
        }
        fs::canonicalize(path).map(|path| text(&path))
    }
}

/// Returns the files that end within a record of JSON.
fn cut_off_among<'f>(
    files: impl Iterator<Item = &'f WholeFile> + Clone,
) -> Result<Vec<WholeFile>, EngineError> {
    if let Some(first) = files.clone().next() {
        let mut tails = files.clone().map(|WholeFile { file, .. }| {
            (file, file.bytes.saturating_sub(TAIL_BYTES)..file.bytes)
        });
        first.opener.announce(&mut tails);
    }
    let mut found = Vec::new();
    for whole in files {
        if matches!(cut_off::end(whole, whole.file.bytes)?, End::CutOff(_)) {
            found.push(whole.clone());
        }
    }
    Ok(found)
}

fn name_condition(column: &str, whole: &WholeFile) -> String {
    format!("{column} = '{}'", whole.file.display.replace('\'', "''"))
}

/// Lets the condition for a file's old rows match its new ones, if the input spells it otherwise.
fn for_both_names(old: &str, whole: &WholeFile) -> String {
    let new = old
        .split_once(" = '")
        .map(|(column, _)| name_condition(column, whole));
    match new.filter(|new| new != old) {
        Some(new) => format!("{old} or {new}"),
        None => old.to_owned(),
    }
}

fn invalid(whole: &WholeFile, detail: &str) -> EngineError {
    let detail = detail.to_owned();
    whole.error(InputError::Problem(InputProblem::NoTable { detail }))
}

/// Quotes a text for a shell, as a person would.
fn shell_word(text: &str) -> String {
    if text
        .chars()
        .all(|letter| letter.is_alphanumeric() || "/._-:=".contains(letter))
    {
        text.to_owned()
    } else if text.contains(['"', '$', '`', '\\', '!']) {
        format!("'{}'", text.replace('\'', r"'\''"))
    } else {
        format!("\"{text}\"")
    }
}
