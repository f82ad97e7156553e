//! Replaces `~` with the home directory where no shell has done so.

use std::path::PathBuf;

/// Returns what follows `~/`. `~$report.csv` is the name of a file.
pub fn below_home(typed: &str) -> Option<&str> {
    if typed == "~" {
        return Some("");
    }
    typed.strip_prefix("~/")
}

/// Replaces a leading `~` in the value of a flag. Shells leave it in `--out=~/a`.
pub fn expand_home(typed: PathBuf) -> PathBuf {
    match (typed.to_str().and_then(below_home), std::env::home_dir()) {
        (Some(rest), Some(home)) => home.join(rest.trim_start_matches('/')),
        _ => typed,
    }
}
