//! Lists the files that a job without `--only-new` has written into a table, so that no later load
//! adds their rows again.
//!
//! Such a job never fails for the ledger's sake. Where it cannot name its files, the first load
//! asks.

use vivat_engine::WholeFile;
use xxhash_rust::xxh3::xxh3_64;

use super::DeltaTable;
use super::content::Budget;
use super::history::{Gap, History};
use super::ledger::{Chain, Ledger, LoadedFile};
use super::loaded::LoadedFiles;
use super::places::table_place;

/// A query with one of these words may leave rows of its files out. If the word is only a name or a
/// text, a load asks once too often.
const FILTER_WORDS: [&str; 12] = [
    "where",
    "having",
    "qualify",
    "limit",
    "offset",
    "fetch",
    "top",
    "join",
    "except",
    "intersect",
    "sample",
    "tablesample",
];
/// What the names of the copies begin with that clients make of pipes, frames and flows.
const TEMPORARY_PREFIXES: [&str; 3] = ["/vivat-stdin-", "/vivat-tables-", "/vivat-result-"];

/// Returns the next ledger. A file that a load has read keeps its entry, unless the write has read
/// all of a newer version.
pub(super) fn append(chain: Chain, files: impl Iterator<Item = LoadedFile>) -> Ledger {
    let files = files.filter(|file| adds_to(&chain, file)).collect();
    Ledger {
        is_of_write: true,
        ..chain.append(files, None)
    }
}

fn adds_to(chain: &Chain, file: &LoadedFile) -> bool {
    match chain.file(&file.path) {
        None => true,
        Some(known) if known.is_doubtful() => known != file,
        Some(known) => file.filter.is_none() && !known.has_same_contents(file),
    }
}

/// Returns the ledger of an overwrite from other inputs that leaves no rows.
pub(super) fn empty_ledger(table: &DeltaTable, last: Option<i64>) -> Ledger {
    let mut chain = last.map_or_else(Chain::default, Chain::unread);
    chain.history.add_place(&table_place(&table.place));
    chain.history.lacks_loads = true;
    Ledger {
        job: table.owner.tag(),
        is_of_write: true,
        ..chain.replace(Vec::new(), None)
    }
}

impl LoadedFiles {
    /// Takes the text of the job's query.
    pub fn set_query(&mut self, query: &str) {
        let query = query.trim();
        let may_filter = query
            .split(|letter: char| !letter.is_alphanumeric() && letter != '_')
            .any(|word| {
                FILTER_WORDS
                    .iter()
                    .any(|own| own.eq_ignore_ascii_case(word))
            });
        self.filter = may_filter.then(|| xxh3_64(query.as_bytes()));
    }

    /// Takes all files of a job without `--only-new`. The rows of another Delta table may be those
    /// of any files.
    pub fn record_written(
        &mut self,
        files: impl Iterator<Item = WholeFile>,
        reads_other_table: bool,
    ) {
        let mut budget = Budget::FOR_WRITE;
        self.knows_inputs = !reads_other_table;
        for whole in files.filter(|whole| whole.file.bytes > 0) {
            let path = &whole.file.path;
            let is_temporary = TEMPORARY_PREFIXES.iter().any(|name| path.contains(name));
            match self.describe(&whole) {
                Ok(mut file) if !is_temporary => {
                    file.filter = self.filter;
                    if !self.overwrites && !adds_to(&self.chain, &file) {
                        continue;
                    }
                    // Size and time are enough. The task that reads the file reports its errors.
                    budget.measure(&whole, &mut file).ok();
                    self.recorded.insert(file.path.clone(), file);
                }
                Ok(_) | Err(_) => self.knows_inputs = false,
            }
        }
    }

    /// Returns true if the ledger of a job without `--only-new` would say something new.
    pub(super) fn records_write(&self, is_new_table: bool) -> bool {
        let has_files = !self.recorded.is_empty();
        if self.overwrites || is_new_table {
            // A table without a ledger has unknown rows already.
            return has_files || self.knows_inputs || !self.chain.is_empty();
        }
        let History {
            gap, lacks_loads, ..
        } = self.chain.history;
        let opens_gap = !self.knows_inputs && lacks_loads && gap.is_none();
        !self.chain.is_unread && (has_files || opens_gap || self.must_be_recorded)
    }

    pub(super) fn into_ledger_of_write(mut self, is_new_table: bool) -> Ledger {
        if self.overwrites || is_new_table {
            self.chain.history.gap = None;
            self.chain.history.lacks_loads = true;
        }
        // Only a load can find out where the table was when an older release listed its files.
        let is_unplaced = !self.overwrites && self.chain.is_unplaced();
        let history = &mut self.chain.history;
        if !is_unplaced {
            history.add_place(&self.place);
        }
        if !self.knows_inputs && history.lacks_loads {
            history.gap.get_or_insert(Gap::UnknownRows);
        }

        if !self.overwrites {
            return append(self.chain, self.recorded.into_values());
        }
        let mut files = self.overwritten_files();
        files.extend(self.recorded.into_values());
        Ledger {
            is_of_write: true,
            ..self.chain.replace(files, None)
        }
    }

    /// Returns the earlier files whose rows may survive an overwrite that has not read them.
    ///
    /// A file that the ledger does not know may be an export of the table. An overwrite from known
    /// files leaves only the doubts that an earlier one has raised.
    fn overwritten_files(&self) -> Vec<LoadedFile> {
        if self.recorded.is_empty() {
            return Vec::new();
        }
        let reads_unknown_file = self.recorded.values().any(|file| {
            let known = self.chain.file(&file.path);
            known.is_none_or(|known| !known.has_same_contents(file))
        });
        self.chain
            .files()
            .filter(|file| reads_unknown_file || file.is_overwritten)
            .filter(|file| !self.recorded.contains_key(&file.path))
            .map(|file| LoadedFile {
                is_overwritten: true,
                ..file.clone()
            })
            .collect()
    }
}
