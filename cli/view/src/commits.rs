//! Makes sentences of what a job has done to its Delta table.

use vivat_shared::details::{AddedColumn, Details, StaleLedger, StaleReason, TableCommit, TextKey};
use vivat_shared::view::{JobState, JobView};

use crate::details::Remark;
use crate::format::sql_line;
use crate::quantity::counted;

pub(crate) fn remarks(job: &JobView) -> Vec<Remark> {
    let mut remarks = Vec::from_iter(stale_ledger(job));
    if job.state == JobState::Succeeded {
        remarks.extend(merge_remarks(&job.details));
    }
    remarks
}

/// Returns a clause for each thing that a commit has changed or left alone.
pub(crate) fn changes(details: &Details) -> Vec<String> {
    let mut clauses = Vec::new();
    if let Some(commit) = details.get::<TableCommit>() {
        clauses.push(commit_text(commit));
        if commit.late_keys > 0 {
            let keys = counted(commit.late_keys, "key");
            clauses.push(format!(
                "left out the changes of {keys}, because the table has newer rows"
            ));
        }
    }
    for AddedColumn { name, data_type } in details.all() {
        let data_type = sql_name(&data_type);
        clauses.push(format!("added the column `{name}` as {data_type}"));
    }
    clauses
}

/// Returns the command that undoes a restore, or a commit that has removed rows.
pub(crate) fn undo_command(job: &JobView) -> Option<String> {
    let before = match crate::restore::report(job) {
        Some(restored) if restored.dry_run || !restored.changes_table => return None,
        Some(restored) => restored.previous_version,
        None => {
            let commit: TableCommit = job.details.get()?;
            if commit.removed_rows == 0 {
                return None;
            }
            commit.version?.checked_sub(1)?
        }
    };
    let clause = format!(" to version {before}");
    Some(sql_line("restore", &job.output, &clause))
}

fn commit_text(commit: TableCommit) -> String {
    let Some(version) = commit.version else {
        return "there was nothing to change, so the table has no new version".to_owned();
    };
    if let Some(replaced) = commit.replaced_rows {
        return format!(
            "version {version} adds {}, replaces {replaced}, and removes {}",
            counted(commit.added_rows.saturating_sub(replaced), "row"),
            commit.removed_rows.saturating_sub(replaced),
        );
    }
    let [removed, added] =
        [commit.removed_rows, commit.added_rows].map(|rows| counted(rows, "row"));
    let [old, new] = [commit.removed_files, commit.added_files].map(|files| counted(files, "file"));
    match (commit.removed_rows, commit.added_rows) {
        (0, 0) => format!("version {version} has the same rows, and replaces {old} with {new}"),
        (_, 0) => format!("version {version} removes {removed}"),
        _ => format!("version {version} removes {removed}, and adds {added}"),
    }
}

/// Says how a merge has read its key.
fn merge_remarks(details: &Details) -> Vec<Remark> {
    let mut remarks = Vec::new();
    for TextKey {
        name,
        example,
        other,
    } in details.all()
    {
        let text = if other.is_empty() {
            format!(
                "the key has `{name}` as it is written, like `{example}`; rows in which the table \
                 spells it in another way are other rows"
            )
        } else {
            format!(
                "the key `{name}` is text, because `{example}` and `{other}` would otherwise be \
                 one value; if they are one key, cast it, and begin a new table"
            )
        };
        remarks.push(Remark::new("text-key", text));
    }
    remarks
}

/// Returns a type of Delta as a cast spells it.
fn sql_name(data_type: &str) -> &str {
    match data_type {
        "string" => "text",
        "byte" => "tinyint",
        "short" => "smallint",
        "long" => "bigint",
        "float" => "real",
        "timestamp" => "timestamptz",
        "timestamp_ntz" => "timestamp",
        same => same,
    }
}

/// Warns that loads may double rows or miss some. It is printed also under `--quiet`.
pub fn stale_ledger(job: &JobView) -> Option<Remark> {
    let stale: StaleLedger = job.details.get()?;
    let version = stale.version;
    let repair = "load once with --overwrite in the place of --append, which removes the rows of \
                  all files that are no longer in the input";
    let text = match stale.reason() {
        StaleReason::Overwrites => {
            "the table has kept its own rows, but --overwrite forgets which files were loaded: \
             move them out of the input, or the next load adds them again; `delete from` removes \
             rows and remembers the files"
                .to_owned()
        }
        StaleReason::Overwritten => format!(
            "version {version} overwrote the table from its own rows, and unlike `delete from` \
             that forgets which files were loaded: if their rows are there twice now, {repair}"
        ),
        StaleReason::Restored => format!(
            "version {version} is a RESTORE, and files whose rows it took back still count as \
             loaded: load them with --reload FILE --replace-where CONDITION --yes in the place of \
             --append, which removes the rows that match; or {repair}. With --merge-on, only add \
             --reload FILE"
        ),
    };
    Some(Remark::new("stale-ledger", text))
}
