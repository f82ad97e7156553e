//! What workers and masters must know of Delta tables without reading one.
//!
//! The listing of a Delta table has the files of its log, after an entry for the log's folder.
//! Only the plan of a query reads that log, and finds the data files in it.

use crate::attempt::{InputFile, InputOrigin};

/// What the path of a log's folder adds to that of its table. No file has a slash at its end.
pub const LOG: &str = "/_delta_log/";
/// The version of an object that a log names. Nobody has looked at it, but it never changes. It may
/// be longer than its [`InputFile::bytes`].
pub const IMMUTABLE: &str = "vivat:immutable";

/// Returns the first entry of the listing of the table in a folder.
#[must_use]
pub fn log_entry(path: &str, display: &str, origin: InputOrigin) -> InputFile {
    InputFile {
        path: format!("{}{LOG}", path.trim_end_matches('/')),
        display: format!("{}{LOG}", display.trim_end_matches('/')),
        bytes: 0,
        origin,
        header: Vec::new(),
        sample: None,
    }
}

/// Returns the table's folder as the user would write it, if the file is a [`log_entry`].
#[must_use]
pub fn table_name(file: &InputFile) -> Option<&str> {
    file.display
        .strip_suffix(LOG)
        .filter(|_| file.path.ends_with(LOG))
}

/// Returns the path of a version's commit, below the table.
#[must_use]
pub fn commit_name(version: u64) -> String {
    format!("_delta_log/{version:020}.json")
}

/// Returns the version of a commit, a checkpoint or a checksum, by its path below the table.
#[must_use]
pub fn log_version(name: &str) -> Option<u64> {
    const DIGITS: usize = 20;
    let (number, rest) = name.strip_prefix("_delta_log/")?.split_once('.')?;
    let (_, suffix) = name.rsplit_once('.')?;
    let is_log = ["crc", "json", "parquet"].contains(&suffix) && !rest.contains('/');
    (is_log && number.len() == DIGITS).then(|| number.parse().ok())?
}

/// Returns the version, if this is the [name of a commit](commit_name).
#[must_use]
pub fn commit_version(name: &str) -> Option<u64> {
    log_version(name).filter(|version| commit_name(*version) == name)
}
