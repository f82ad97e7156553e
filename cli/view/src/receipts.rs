//! Makes the receipts of a job: a line each for what it has loaded, committed and logged.
//!
//! A receipt confirms what the user asked for. Unlike a [remark](crate::remarks), it asks nothing
//! of them, so it is a part of the job's summary and no warning in Python.

use serde::Serialize;
use vivat_shared::details::{LoadFiles, LoggedLines, TemporaryLogs, Vacuumed};
use vivat_shared::shown::shown;
use vivat_shared::table_output::new_files;
use vivat_shared::view::{JobState, JobView};

use crate::quantity::counted;
use crate::{commits, details, restore};

/// One line about what a job has done.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Receipt {
    /// A word for scripts, and the line's label in `job show`.
    pub kind: &'static str,
    /// The line for people.
    pub text: String,
}

/// Returns all receipts of a job.
pub fn all(job: &JobView) -> Vec<Receipt> {
    [
        ("load", load(job)),
        ("commit", commit(job)),
        ("logs", logs(job)),
    ]
    .into_iter()
    .filter_map(|(kind, text)| {
        let text = shown(&text?).into_owned();
        Some(Receipt { kind, text })
    })
    .collect()
}

/// Returns the receipt of a commit that has removed rows, or of a restore. `--quiet` does not hide
/// it, because it has the command that undoes a mistake.
pub fn removal(job: &JobView) -> Option<String> {
    if commits::undo_command(job).is_none() && restore::report(job).is_none() {
        return None;
    }
    commit(job).map(|text| shown(&text).into_owned())
}

/// Says what `--only-new` has found.
fn load(job: &JobView) -> Option<String> {
    let LoadFiles { new, loaded } = job.details.get()?;
    let mut text = new_files(new, loaded);
    if details::lacks_first_rows(job) {
        text += "; there are no rows yet, so a later load will create the table";
    }
    Some(text)
}

/// Says how the job has changed its Delta table, and how to undo that.
fn commit(job: &JobView) -> Option<String> {
    if job.state != JobState::Succeeded {
        return None;
    }
    let mut clauses = commits::changes(&job.details);
    if let Some(restored) = restore::report(job)
        && !restored.dry_run
    {
        clauses.push(restore::describe(&restored));
    }
    if let Some(Vacuumed {
        added_version: Some(version),
        ..
    }) = job.details.get()
    {
        clauses.push(format!(
            "added the empty version {version}, so that the log no longer shows what the version \
             before it has removed"
        ));
    }
    clauses.extend(commits::undo_command(job).map(|line| format!("to undo it: {line}")));
    (!clauses.is_empty()).then(|| clauses.join("; "))
}

/// Says where to read what tasks have printed, unless the command has shown it.
fn logs(job: &JobView) -> Option<String> {
    let LoggedLines { count } = job.details.get()?;
    let advice = match job.details.get() {
        None => format!("see `vivat job logs {}`", job.job_id),
        Some(TemporaryLogs { are_hidden: true }) => "a run without -o json shows it".to_owned(),
        Some(TemporaryLogs { are_hidden: false }) => return None,
    };
    let lines = counted(count, "line");
    Some(format!("tasks printed {lines} to standard error: {advice}"))
}
