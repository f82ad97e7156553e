//! Tells the new files of a load from loaded ones, and collects what its ledger will say.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::{fs, io};

use vivat_engine::{
    EngineError, InputError, InputProblem, LoadSource, NewFiles, SourceReport, WholeFile,
};
use vivat_shared::attempt::InputOrigin;
use vivat_shared::cause::FailureCause;
use vivat_shared::table_output::TableOutput;

use super::DeltaTable;
use super::cut_off::{self, End, TAIL_BYTES, checksum};
use super::history::{Gap, History};
use super::ledger::{Chain, Ledger, LoadedFile, Source};
use super::names::stem;
use super::places::{Reload, plain_url, real_place, source_key, source_place, table_place, text};
use super::recognize::paths_at;
use super::refusals::{Advisor, GoneFiles, Refusal, name_condition};

/// The files of earlier loads, and those of this one.
#[derive(Debug, Default)]
pub struct LoadedFiles {
    /// The table, for messages.
    table: String,
    /// The table's path or URL, and those that it has had before.
    pub(super) place: String,
    pub(super) earlier_places: Vec<String>,
    pub(super) chain: Chain,
    pub(super) counts: NewFiles,
    /// The ledger begins anew.
    pub(super) overwrites: bool,
    pub(super) output: TableOutput,
    /// See [`LoadedFile::filter`].
    pub(super) filter: Option<u64>,
    /// All rows of a job without `--only-new` come from the files that it records.
    pub(super) knows_inputs: bool,
    pub(super) reloads: Vec<Reload>,
    /// The source's [place](source_place), and what the query's plan gets.
    pub(super) source: Option<(String, LoadSource)>,
    learned: Option<Source>,
    /// The real paths of all files of the input, and of those that the ledger has as they are.
    listed: HashSet<String>,
    pub(super) unchanged: HashSet<String>,
    /// The files that the job reads, by their real paths.
    pub(super) read: BTreeMap<String, WholeFile>,
    /// What this job's ledger lists: those files, and loaded ones with another name or time now.
    pub(super) recorded: BTreeMap<String, LoadedFile>,
    /// The new path of each loaded file that has one.
    pub(super) moves: HashMap<String, String>,
    /// The ledger is worth a commit even without new files.
    pub(super) must_be_recorded: bool,
    /// The first changed file. Its advice needs the whole listing.
    pub(super) changed: Option<Refusal>,
    /// The files that `--yes` would load.
    pub(super) doubtful: Vec<Refusal>,
    /// The last folder of an input, and the same without links.
    folder: (PathBuf, PathBuf),
}

impl LoadedFiles {
    pub(super) fn new(table: &DeltaTable, chain: Chain) -> Self {
        let place = table_place(&table.place);
        let mut earlier_places = chain.history.places.clone();
        earlier_places.retain(|earlier| *earlier != place);
        Self {
            table: table.display.clone(),
            place,
            earlier_places,
            chain,
            overwrites: table.forgets_files(),
            output: table.output.clone(),
            ..Self::default()
        }
    }

    /// Begins with the input of `--only-new`, by its name and pattern.
    pub fn open_source(&mut self, (name, pattern): (&str, &str), is_one_file: bool) {
        if self.source.is_some() {
            return;
        }
        let source = LoadSource {
            name: name.to_owned(),
            ..LoadSource::default()
        };
        self.source = Some((source_place(pattern, is_one_file), source));
        let reloads = self.output.reload.iter();
        self.reloads = reloads.map(|input| Reload::new(input)).collect();
    }

    /// Returns a path, and what it was at each earlier place of the table.
    fn all_paths(&self, path: &str) -> Vec<String> {
        paths_at(&self.place, &self.earlier_places, path)
    }

    pub(super) fn advisor(&self) -> Advisor<'_> {
        Advisor {
            table: &self.table,
            merges: self.output.merge.is_some(),
        }
    }

    pub(super) fn source(&self) -> Option<LoadSource> {
        let (place, mut source) = self.source.clone()?;
        let reloads_all = !self.reloads.is_empty()
            && self
                .chain
                .files()
                .all(|file| file.moved_to.is_some() || self.read.contains_key(&file.path));
        if !self.overwrites && !reloads_all {
            source.columns = self
                .all_paths(&place)
                .iter()
                .find_map(|place| self.chain.source(&source_key(&source.name, place)))
                .and_then(Source::columns);
        }
        Some(source)
    }

    /// Returns true if an earlier load has read a file at or below this path or URL.
    pub fn has_loaded_below(&self, place: &str) -> bool {
        let places = real_place(place).map_or_else(Vec::new, |place| self.all_paths(&place));
        let mut paths = self.chain.files().map(|file| Path::new(&file.path));
        !self.overwrites && paths.any(|path| places.iter().any(|place| path.starts_with(place)))
    }

    /// Returns true if this file may be new, and must be passed to [`select`](Self::select). It
    /// reads no file that the ledger has as it is.
    pub fn is_candidate(&mut self, whole: &WholeFile) -> Result<bool, EngineError> {
        let now = self.describe(whole)?;
        if !self.listed.insert(now.path.clone()) {
            return Ok(false);
        }
        if !self.reloads.is_empty() {
            return self.is_reloaded(whole, &now.path);
        }
        if self.overwrites {
            return Ok(!whole.is_empty());
        }
        let Some(before) = self.chain.file(&now.path) else {
            // An empty file waits for a later load, because its writer may only have begun.
            return Ok(!whole.is_empty());
        };
        // Only a downloaded file has its checksum already. Its version proves nothing.
        let is_same = match (before.crc32c, now.crc32c) {
            (Some(loaded), Some(downloaded)) => loaded == downloaded,
            _ => before.version == now.version,
        };
        if before.bytes == now.bytes && is_same && !before.is_doubtful() {
            self.counts.loaded += 1;
            self.unchanged.insert(now.path);
            return Ok(false);
        }
        Ok(true)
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
        }
        Ok(is_named)
    }

    /// Returns true if the user must decide on the [gap](Gap) of the ledger.
    pub(super) fn doubts_table(&self) -> bool {
        if self.overwrites || self.output.is_confirmed || !self.reloads.is_empty() {
            return false;
        }
        let has_new = self.counts.new > 0 || !self.doubtful.is_empty();
        match self.chain.history.gap {
            None => false,
            // A merge cannot double rows.
            Some(Gap::UnknownRows) => has_new && self.output.merge.is_none(),
            // Files that have left the input cannot be loaded again anyway.
            Some(Gap::Overwritten(_) | Gap::Restored(_)) => {
                let resumes = self
                    .source
                    .as_ref()
                    .is_some_and(|(_, source)| !source.resumed.is_empty());
                resumes || self.counts.loaded > 0 || !self.doubtful.is_empty()
            }
        }
    }

    /// Ends the listing, and refuses a load that could double or lose rows.
    pub(super) fn check_listing(&mut self) -> Result<(), FailureCause> {
        if let Some(reload) = self.reloads.iter().find(|reload| !reload.has_matched) {
            return Err(FailureCause::InvalidInput {
                path: reload.input.clone(),
                detail: "--reload matches no file of the input of --only-new; to remove the rows \
                         of a file that is gone, use `delete from`"
                    .to_owned(),
            });
        }
        let advisor = self.advisor();
        if let Some(changed) = &self.changed {
            return Err(advisor.refuse_file(changed, &[], self.gone()));
        }
        let gap = self.chain.history.gap;
        if let Some(gap) = gap
            && self.doubts_table()
        {
            return Err(advisor.refuse_gap(gap, &self.doubtful, self.gone()));
        }
        if let [first, others @ ..] = &self.doubtful[..] {
            return Err(advisor.refuse_file(first, others, self.gone()));
        }
        if self.overwrites
            && self.counts.new > 0
            && !self.output.is_confirmed
            && let Some(gone) = self.gone()
        {
            return Err(advisor.refuse_overwrite(&gone));
        }

        self.must_be_recorded |= gap.is_some() && self.output.is_confirmed && !self.overwrites;
        Ok(())
    }

    /// Counts the loaded files that an overwrite would not read, also under another name.
    fn gone(&self) -> Option<GoneFiles> {
        let present: HashSet<String> = self
            .listed
            .iter()
            .filter(|path| !self.overwrites || self.recorded.contains_key(*path))
            .flat_map(|path| self.all_paths(stem(path)))
            .collect();
        let displaced = self.displaced();
        let mut gone = self.chain.files().filter(|file| {
            let has_moved = file.moved_to.is_some() || self.moves.contains_key(&file.path);
            let is_absent = displaced.contains(&file.path) || !present.contains(stem(&file.path));
            is_absent && !has_moved && !file.is_overwritten
        });
        Some(GoneFiles {
            first: gone.next()?.path.clone(),
            count: 1 + gone.count() as u64,
        })
    }

    /// Returns the paths that have lost their loaded files to others, as the oldest log does in a
    /// rotation.
    fn displaced(&self) -> HashSet<&String> {
        self.moves
            .values()
            .filter(|path| !self.moves.contains_key(*path))
            .collect()
    }

    /// Takes what the query's plan has found in the files.
    pub fn learn(&mut self, report: &SourceReport) -> Result<(), EngineError> {
        let Some((place, source)) = &self.source else {
            return Ok(());
        };
        let key = source_key(&source.name, place);
        self.learned = Some(Source::new(key, report.types_hash, &report.columns));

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

    /// Returns the ledger of a load.
    pub(super) fn into_ledger(mut self) -> Ledger {
        let history = &mut self.chain.history;
        if self.overwrites {
            *history = History::default();
        } else if !self.moves.is_empty() {
            // This keeps a place that was only guessed.
            for place in self.earlier_places.iter().rev() {
                history.add_place(place);
            }
        }
        history.add_place(&self.place);
        history.lacks_loads = false;
        // A reload has not looked at the other files.
        let is_settled = self.output.is_confirmed && self.reloads.is_empty();
        if is_settled || self.output.merge.is_some() && history.gap == Some(Gap::UnknownRows) {
            history.gap = None;
        }

        if self.overwrites {
            let files = self.recorded.into_values().collect();
            return self.chain.replace(files, self.learned);
        }
        let mut files = self.former_entries();
        files.extend(self.recorded.into_values());
        self.chain.append(files, self.learned)
    }

    /// Returns what the ledger keeps of the paths that loaded files have left or lost.
    fn former_entries(&self) -> Vec<LoadedFile> {
        let mut files = Vec::new();
        for (old, new) in &self.moves {
            if let Some(file) = self.chain.file(old)
                && !self.recorded.contains_key(old)
            {
                files.push(LoadedFile {
                    moved_to: Some(new.clone()),
                    ..file.clone()
                });
            }
        }
        let displaced = self.displaced().into_iter();
        for file in displaced.filter_map(|path| self.chain.file(path)) {
            // The table still has its rows, which an overwrite would lose.
            if file.moved_to.is_none() {
                files.push(LoadedFile {
                    path: format!("{}#{}", file.path, file.version),
                    ..file.clone()
                });
            }
        }
        files
    }

    pub(super) fn describe(&mut self, whole: &WholeFile) -> Result<LoadedFile, EngineError> {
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

fn invalid(whole: &WholeFile, detail: &str) -> EngineError {
    let detail = detail.to_owned();
    whole.error(InputError::Problem(InputProblem::NoTable { detail }))
}
