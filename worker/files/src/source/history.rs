//! Recognizes tables that keep their history. Their folders also hold rows that were changed or
//! removed, so reading all files would give a wrong answer. Steps that read the log of a Delta
//! table never come here.

use std::collections::BTreeSet;

use vivat_shared::attempt::InputFile;
use vivat_shared::cause::FailureCause;
use vivat_shared::job::InputPattern;

use super::list::above_glob;

const DELTA_ADVICE: &str = "name its whole folder, like 'lake/sales/', in `vivat sql`, in Python's \
    `table`, or for group-by, join and sort with --format parquet; other programs need a copy, \
    which `vivat sql` writes with --output";

/// Refuses the folder of a Delta or Iceberg table. `files` are those that the pattern names, and
/// `exists` says whether there is a folder at a path or URL.
///
/// # Errors
///
/// Returns a cause that names the table's format.
pub fn refuse(
    pattern: &InputPattern,
    files: &[InputFile],
    exists: &dyn Fn(&str) -> bool,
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
        Err(refusal(pattern, "an Iceberg", "export it as plain Parquet"))
    } else if has("/_delta_log/")
        || pattern.dataset().is_none() && exists(&format!("{folder}/_delta_log"))
        || local_folders(folder, files).any(|below| exists(&format!("{below}/_delta_log")))
    {
        Err(delta_refusal(pattern))
    } else {
        Ok(())
    }
}

/// Says that a pattern names the files of a Delta table.
#[must_use]
pub fn delta_refusal(pattern: &InputPattern) -> FailureCause {
    refusal(pattern, "a Delta", DELTA_ADVICE)
}

fn refusal(pattern: &InputPattern, format: &str, advice: &str) -> FailureCause {
    FailureCause::InvalidInput {
        path: pattern.display.clone(),
        detail: format!("it is {format} table, whose files also hold removed rows: {advice}"),
    }
}

/// Returns the folders between `top` and the local files. A store's listing has seen their logs.
fn local_folders<'f>(top: &str, files: &'f [InputFile]) -> impl Iterator<Item = &'f str> {
    let mut folders = BTreeSet::new();
    for file in files.iter().filter(|file| file.origin.is_local()) {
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
