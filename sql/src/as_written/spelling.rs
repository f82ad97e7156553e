//! Tells how a table spells the numbers and times within a key like `shop || '/' || code`.
//!
//! A merge that creates its table keeps them as they are written. Other writes print their guessed
//! values, and so did merges before release 0.7.0. A merge that spelled them in the other way would
//! add each row of the table again. So commits record their way, and a merge follows the history.

use std::collections::BTreeMap;
use std::iter::once;

use serde_json::Value;
use vivat_engine::{CancelFlag, EngineError, WholeInput};
use vivat_shared::details::ColumnSpelling;

use crate::delta::read::{commit_infos, commits};
use crate::delta::write::{PRINTED_COLUMNS, READS_TABLE, restored_version};

/// Only the first such merge reads more than a few commits, because it records the answer.
const COMMITS_MAX: usize = 1_000;
const COMMITS_AT_ONCE: usize = 32;
/// The releases that wrote Delta tables, and recorded nothing.
const PRINTING_ENGINES: [&str; 3] = ["Vivat/0.4.", "Vivat/0.5.", "Vivat/0.6."];

/// The ways of the columns that a job has met.
pub(super) struct Spellings<'a> {
    /// The log of the table, if the job merges into one that exists.
    log: Option<WholeInput>,
    cancel: &'a CancelFlag,
    are_printed: BTreeMap<String, bool>,
}

impl<'a> Spellings<'a> {
    pub(super) fn new(log: Option<WholeInput>, cancel: &'a CancelFlag) -> Self {
        Self {
            log,
            cancel,
            are_printed: BTreeMap::new(),
        }
    }

    /// Returns true if a merge must print the guessed values within this key.
    pub(super) fn is_printed(&mut self, key: &str) -> Result<bool, EngineError> {
        if let Some(known) = self.are_printed.get(key) {
            return Ok(*known);
        }
        let found = match &self.log {
            Some(log) => has_printed(log, key, self.cancel)?,
            None => false,
        };
        self.are_printed.insert(key.to_owned(), found);
        Ok(found)
    }

    /// Notes that a job which is no merge prints guessed values into this column.
    pub(super) fn note_printed(&mut self, column: &str) {
        self.are_printed.insert(column.to_owned(), true);
    }

    pub(super) fn details(&self) -> impl Iterator<Item = ColumnSpelling> {
        let known = self.are_printed.clone().into_iter();
        known.map(|(name, is_printed)| ColumnSpelling { name, is_printed })
    }
}

/// The last merge with a record decides. Without one, any job that has printed the column does.
fn has_printed(log: &WholeInput, key: &str, cancel: &CancelFlag) -> Result<bool, EngineError> {
    let mut commits = commits(log)?;
    commits.truncate(COMMITS_MAX);
    let (newest, older) = commits.split_at(commits.len().min(1));

    let mut was_printed = false;
    let mut restored = u64::MAX;
    for batch in once(newest).chain(older.chunks(COMMITS_AT_ONCE)) {
        for ((version, _), info) in batch.iter().zip(commit_infos(batch, cancel)?) {
            // A restore has undone the commits after its version.
            if *version > restored {
                continue;
            }
            restored = restored_version(&info).unwrap_or(restored);
            match info[PRINTED_COLUMNS][key].as_bool() {
                // Only merges record that they have not printed.
                Some(false) => return Ok(false),
                Some(true) if info["operation"] == "MERGE" => return Ok(true),
                Some(true) => was_printed = true,
                None => was_printed |= is_of_printing_engine(&info),
            }
            if replaces_all_rows(&info) {
                return Ok(was_printed);
            }
        }
    }
    Ok(was_printed)
}

fn is_of_printing_engine(info: &Value) -> bool {
    let engine = info["engineInfo"].as_str().unwrap_or_default();
    let adds_rows = info["operation"] == "WRITE" || info["operation"] == "MERGE";
    adds_rows && PRINTING_ENGINES.iter().any(|name| engine.starts_with(name))
}

fn replaces_all_rows(info: &Value) -> bool {
    let parameters = &info["operationParameters"];
    parameters["mode"] == "Overwrite"
        && parameters["predicate"].is_null()
        && info[READS_TABLE] != true
}
