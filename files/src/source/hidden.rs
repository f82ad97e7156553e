//! Finds the names that an input folder leaves out for their `_`, so that users can be told.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use crate::results::is_marker;

/// How the names begin that Vivat, Hadoop, Spark, Delta and Python give to their own files.
const BOOKKEEPING: [&str; 11] = [
    "_pending",
    "_temporary",
    "_metadata",
    "_common_metadata",
    "_spark_metadata",
    "_delta_log",
    "_vivat",
    "_started_",
    "_committed_",
    "__pycache__",
    "__MACOSX",
];

/// Returns true if a name is left out of its folder, although it may be data.
pub(super) fn is_hidden(name: &str) -> bool {
    name.starts_with('_')
        && !is_marker(name)
        && !BOOKKEEPING.iter().any(|own| name.starts_with(own))
}

/// Returns the paths of such files and folders below a folder, sorted. It ignores what cannot be
/// read, and enters no folder after the deadline.
pub fn hidden_names(top: &Path, deadline: Instant) -> Vec<PathBuf> {
    // The log of a Delta table says which of its files are read.
    if super::delta::is_local_table(top) {
        return Vec::new();
    }
    let (mut found, mut folders) = (Vec::new(), vec![PathBuf::new()]);
    while Instant::now() < deadline
        && let Some(folder) = folders.pop()
    {
        for entry in fs::read_dir(top.join(&folder))
            .into_iter()
            .flatten()
            .flatten()
        {
            let name = entry.file_name();
            let text = name.to_string_lossy();
            if is_hidden(&text) {
                found.push(folder.join(name));
            } else if !text.starts_with(['_', '.'])
                && entry.file_type().is_ok_and(|kind| kind.is_dir())
            {
                folders.push(folder.join(name));
            }
        }
    }
    found.sort();
    found
}
