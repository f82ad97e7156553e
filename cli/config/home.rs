//! Replaces `~` with the home directory where no shell has done so, as in `--out=~/a`.

use std::path::{Path, PathBuf};

/// Why a leading `~` is not replaced.
#[derive(Debug, thiserror::Error)]
pub enum HomeError {
    #[error("the home directory is not known: set HOME, or write the whole path")]
    Unknown,
    /// Releases up to 0.7.0 have written there. A table or a master would begin again, empty.
    #[error(
        "it is in a folder called `~` here, not in your home: write ./{}, or move it to {}",
        typed.display(),
        expanded.display()
    )]
    Stray { typed: PathBuf, expanded: PathBuf },
}

/// Replaces a leading `~` in a path that was typed in `directory`. `~$report.csv` stays.
///
/// # Errors
///
/// If there is no home directory, or the path exists only in a folder called `~`.
pub fn expand_home(typed: PathBuf, directory: &Path) -> Result<PathBuf, HomeError> {
    // `Path::strip_prefix` would drop a last slash, which shows that a name is a folder's.
    let Some(rest) = typed
        .to_str()
        .and_then(|text| text.strip_prefix('~'))
        .filter(|rest| rest.is_empty() || rest.starts_with('/'))
    else {
        return Ok(typed);
    };
    let home = std::env::home_dir().filter(|home| home.is_absolute());
    let expanded = home
        .ok_or(HomeError::Unknown)?
        .join(rest.trim_start_matches('/'));
    if directory.join(&typed).exists() && !expanded.exists() {
        return Err(HomeError::Stray { typed, expanded });
    }
    Ok(expanded)
}
