//! Finds a file that a command has written where it will be deleted.
//!
//! The working directory is also `HOME` and `TMPDIR`, so caches and temporary files do not count.
//! The Python module has the same rule in `reports.py`.

use std::fs;
use std::path::{Path, PathBuf};

use vivat_mapreduce::CounterSet;
use vivat_shared::details::LeftFile;

use crate::mask::Mask;
use crate::stderr::short_name;

/// How the names of caches and temporary files begin.
const SCRATCH_PREFIXES: [&str; 7] = [
    ".",
    "tmp",
    "__pycache__",
    "pymp-",
    "hsperfdata_",
    "torchinductor_",
    "node-compile-cache",
];
/// A remark is not worth a longer search.
const ENTRIES_MAX: usize = 1_000;

/// Returns the path of such a file below `top`. It skips the paths for which `is_expected` is true,
/// and follows no links.
pub(crate) fn find(top: &Path, is_expected: impl Fn(&Path) -> bool) -> Option<PathBuf> {
    let (mut folders, mut entries_left) = (vec![PathBuf::new()], ENTRIES_MAX);
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(top.join(&folder))
            .into_iter()
            .flatten()
            .flatten()
        {
            entries_left = entries_left.checked_sub(1)?;
            let name = entry.file_name();
            let path = folder.join(&name);
            let is_scratch = SCRATCH_PREFIXES
                .iter()
                .any(|prefix| name.as_encoded_bytes().starts_with(prefix.as_bytes()));
            if is_scratch || is_expected(&path) {
                continue;
            }
            match entry.file_type() {
                Ok(kind) if kind.is_file() => return Some(path),
                Ok(kind) if kind.is_dir() => folders.push(path),
                Ok(_) | Err(_) => {}
            }
        }
    }
    None
}

/// Adds such a file of a command to its task's report.
pub(crate) fn tell(path: &[u8], counters: &CounterSet, mask: &Mask) {
    counters.tell(&LeftFile {
        path: short_name(path, mask),
        is_from_function: false,
    });
}
