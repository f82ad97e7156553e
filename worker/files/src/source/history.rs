//! Recognizes tables that keep their history. Their folders also hold rows that were changed or
//! removed, so reading all files would give a wrong answer. Steps that read the log of a Delta
//! table never come here.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use vivat_shared::attempt::InputFile;
use vivat_shared::cause::FailureCause;
use vivat_shared::delta::LOG;
use vivat_shared::job::InputPattern;

use super::delta::is_local_table;
use super::list::above_glob;
use crate::remote::Location;

const DELTA_ADVICE: &str = "name its whole folder, like 'lake/sales/', in `vivat sql`, in Python's \
    `table`, or for group-by, join and sort with --format parquet; other programs need a copy, \
    which `vivat sql` writes with --output";

/// The logs of Delta tables that the listing of a store has met.
#[derive(Debug, Default)]
pub struct SeenLogs {
    /// The key below which it has seen all objects.
    listed: Option<PathBuf>,
    /// The keys of the tables.
    tables: BTreeSet<PathBuf>,
}

impl SeenLogs {
    pub(super) fn new<'k>(directory: &str, keys: impl Iterator<Item = &'k String>) -> Self {
        let tables = keys.filter_map(|key| match key.split_once(LOG) {
            Some((table, _)) => Some(table),
            None => key.starts_with(&LOG[1..]).then_some(""),
        });
        Self {
            listed: Some(directory.into()),
            tables: tables.map(PathBuf::from).collect(),
        }
    }

    /// Returns whether the folder at a URL has a log, or `None` if the listing has not covered it.
    #[must_use]
    pub fn has_log(&self, url: &str) -> Option<bool> {
        let location = Location::parse(url).ok()?;
        let key = Path::new(&location.key);
        key.starts_with(self.listed.as_ref()?)
            .then(|| self.tables.contains(key))
    }
}

/// Refuses the folder of a Delta or Iceberg table. `files` are those that the pattern names, and
/// `has_log` says whether the folder at a path or URL has the log of a Delta table.
///
/// # Errors
///
/// Returns a cause that names the table's format, or the error of `has_log`.
pub fn refuse(
    pattern: &InputPattern,
    files: &[InputFile],
    has_log: &dyn Fn(&str) -> Result<bool, FailureCause>,
) -> Result<(), FailureCause> {
    // Who names one file wants that file.
    if matches!(files, [file] if file.path == pattern.path) {
        return Ok(());
    }
    let mut folder = above_glob(&pattern.path).trim_end_matches('/');
    while let Some((above, _)) = folder.rsplit_once('/').filter(|it| it.1.contains('=')) {
        folder = above;
    }
    let has = |text: &str| files.iter().any(|file| file.path.contains(text));
    if has(".metadata.json") && has("/metadata/") {
        return Err(refusal(pattern, "an Iceberg", "export it as plain Parquet"));
    }
    let names_log = has(LOG);
    for folder in folders(folder, files) {
        if names_log || pattern.dataset().is_none() && has_log(folder)? {
            return Err(refusal(pattern, "a Delta", DELTA_ADVICE));
        }
    }
    Ok(())
}

/// Does the same for the files of a client's own machine.
///
/// # Errors
///
/// The same.
pub fn refuse_local(pattern: &InputPattern, files: &[InputFile]) -> Result<(), FailureCause> {
    refuse(pattern, files, &|folder| {
        Ok(is_local_table(Path::new(folder)))
    })
}

fn refusal(pattern: &InputPattern, format: &str, advice: &str) -> FailureCause {
    FailureCause::InvalidInput {
        path: pattern.display.clone(),
        detail: format!("it is {format} table, whose files also hold removed rows: {advice}"),
    }
}

/// Returns `top`, and the folders between it and the files.
fn folders<'f>(top: &'f str, files: &'f [InputFile]) -> impl Iterator<Item = &'f str> {
    let mut folders = BTreeSet::from([top]);
    for file in files {
        let mut path = file.path.as_str();
        while let Some((above, _)) = path.rsplit_once('/')
            && above.len() > top.len()
            && folders.insert(above)
        {
            path = above;
        }
    }
    folders.into_iter()
}
