//! Finds where a path leads, also if its end does not exist yet.

use std::fs;
use std::path::{Component, Path, PathBuf};

/// Resolves all links in a path, as far as the path exists. Returns `None` if the part that does
/// not exist contains `..`.
pub(crate) fn followed(path: &Path) -> Option<PathBuf> {
    path.ancestors().find_map(|above| {
        let real = fs::canonicalize(above).ok()?;
        let rest = path.strip_prefix(above).ok()?;
        let goes_up = rest.components().any(|part| part == Component::ParentDir);
        // `join` with an empty path would append a slash, which is invalid after a file name.
        Some((!goes_up).then(|| real.iter().chain(rest).collect()))
    })?
}
