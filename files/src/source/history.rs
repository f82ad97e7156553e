//! Recognizes tables that keep their history. Their folders also hold rows that were changed or
//! removed, so reading all files would give a wrong answer. Steps that read the log of a Delta
//! table never come here.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use vivat_shared::attempt::InputFile;
use vivat_shared::cause::FailureCause;
use vivat_shared::delta::LOG;
use vivat_shared::job::InputPattern;

use super::delta::{is_local_table, uncommitted};
use crate::pattern::above_glob;
use crate::remote::Location;
use crate::results::MANIFEST;

const DELTA_ADVICE: &str = "name its whole folder, like 'lake/sales/', in `vivat sql`, in Python's \
    `table`, or for group-by, join and sort with --format parquet; other programs need a copy, \
    which `vivat sql` writes with --output";

const ICEBERG_ADVICE: &str = "export it as plain Parquet";
/// So many names of a folder `metadata` show whether it is Iceberg's.
pub(super) const METADATA_NAMES_MAX: usize = 100;

/// Vivat writes this file into a table before any rows.
const MARKER: &str = "_vivat/marker";

/// Whether a folder is a Delta table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FolderKind {
    /// It is none.
    Plain,
    /// Its first write has begun, but has not committed.
    Uncommitted,
    /// It has a log.
    Table,
}

impl FolderKind {
    /// Looks at a local folder.
    #[must_use]
    pub fn from_path(folder: &Path) -> Self {
        if is_local_table(folder) {
            Self::Table
        } else if folder.join(MARKER).exists() && !folder.join(MANIFEST).exists() {
            Self::Uncommitted
        } else {
            Self::Plain
        }
    }
}

/// The logs of Delta tables that the listing of a store has met.
#[derive(Debug, Default)]
pub struct SeenLogs {
    /// The key below which it has seen all objects.
    listed: Option<PathBuf>,
    /// The keys of the tables.
    tables: BTreeSet<PathBuf>,
    /// The keys of the folders with a [`MARKER`], unless a plain result has taken their place.
    marked: BTreeSet<PathBuf>,
}

impl SeenLogs {
    pub(super) fn new<'k>(directory: &str, keys: impl Iterator<Item = &'k String> + Clone) -> Self {
        let folders_with = |name: &str| -> BTreeSet<PathBuf> {
            keys.clone()
                .filter_map(|key| key.strip_suffix(name))
                .map(PathBuf::from)
                .collect()
        };
        let marked = &folders_with(MARKER) - &folders_with(MANIFEST);
        let tables = keys.filter_map(|key| match key.split_once(LOG) {
            Some((table, _)) => Some(table),
            None => key.starts_with(&LOG[1..]).then_some(""),
        });
        Self {
            listed: Some(directory.into()),
            tables: tables.map(PathBuf::from).collect(),
            marked,
        }
    }

    pub(super) fn has_log(&self, url: &str) -> bool {
        self.kind(url) == Some(FolderKind::Table)
    }

    /// Returns what the folder at a URL is, or `None` if the listing has not covered it.
    #[must_use]
    pub fn kind(&self, url: &str) -> Option<FolderKind> {
        let location = Location::parse(url).ok()?;
        let key = Path::new(&location.key);
        let kind = if self.tables.contains(key) {
            FolderKind::Table
        } else if self.marked.contains(key) {
            FolderKind::Uncommitted
        } else {
            FolderKind::Plain
        };
        key.starts_with(self.listed.as_ref()?).then_some(kind)
    }
}

/// Refuses the folder of a Delta or Iceberg table. `files` are those that the pattern names, and
/// `kind_of` looks at the folder at a path or URL. `is_iceberg` looks at a folder `metadata`.
///
/// # Errors
///
/// Returns a cause that names the table's format, or the error of a function.
pub fn refuse(
    pattern: &InputPattern,
    files: &[InputFile],
    kind_of: &dyn Fn(&str) -> Result<FolderKind, FailureCause>,
    is_iceberg: &dyn Fn(&str) -> Result<bool, FailureCause>,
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
        return Err(refusal(pattern, "an Iceberg", ICEBERG_ADVICE));
    }
    if has(LOG) {
        return Err(refusal(pattern, "a Delta", DELTA_ADVICE));
    }
    if pattern.dataset().is_some() {
        return Ok(());
    }
    for table in files
        .iter()
        .filter_map(iceberg_table)
        .collect::<BTreeSet<_>>()
    {
        if is_iceberg(&format!("{table}/metadata"))? {
            return Err(refusal(pattern, "an Iceberg", ICEBERG_ADVICE));
        }
    }
    for folder in folders(folder, files) {
        match kind_of(folder)? {
            FolderKind::Plain => {}
            FolderKind::Uncommitted => return Err(uncommitted(pattern)),
            FolderKind::Table => return Err(refusal(pattern, "a Delta", DELTA_ADVICE)),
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
    refuse(
        pattern,
        files,
        &|folder| Ok(FolderKind::from_path(Path::new(folder))),
        &|folder| Ok(is_local_iceberg_metadata(Path::new(folder))),
    )
}

/// Returns the folder of the Iceberg table that a file would be in: `t` for `t/data/a.parquet`.
fn iceberg_table(file: &InputFile) -> Option<&str> {
    let (table, _) = file.path.strip_suffix(".parquet")?.rsplit_once("/data/")?;
    // Many folders are called `data`. In a store, only a name with a UUID is worth a request.
    let name = file.path.rsplit('/').next()?;
    let has_uuid = name.starts_with("00000-") || name.matches('-').count() >= 4;
    let is_likely = has_uuid && !name.starts_with("part-");
    (file.origin.is_local() || is_likely).then_some(table)
}

/// Returns true if a local folder has the metadata of an Iceberg table.
#[must_use]
pub fn is_local_iceberg_metadata(folder: &Path) -> bool {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries
        .take(METADATA_NAMES_MAX)
        .any(|entry| is_iceberg_name(&entry.file_name().to_string_lossy()))
}

/// Returns true for the name of a version, like `v3.metadata.json`, or of a manifest.
pub(super) fn is_iceberg_name(name: &str) -> bool {
    let number = name.split(['-', '.']).next().unwrap_or_default();
    let is_numbered = number.trim_start_matches('v').parse::<u64>().is_ok();
    is_numbered && name.contains(".metadata.json") || name.ends_with("-m0.avro")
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
