//! Makes sentences of what a job has done to its Delta table.

use vivat_shared::details::{AddedColumn, Details, TableCommit, TextKey};
use vivat_shared::view::{JobState, JobView};

use crate::details::Remark;
use crate::format::sql_line;
use crate::quantity::counted;

pub(crate) fn remarks(job: &JobView) -> Vec<Remark> {
    if job.state == JobState::Succeeded {
        merge_remarks(&job.details)
    } else {
        Vec::new()
    }
}

/// Returns a clause for each thing that a commit has changed or left alone.
pub(crate) fn changes(details: &Details) -> Vec<String> {
    let mut clauses = Vec::new();
    if let Some(commit) = details.get::<TableCommit>() {
        clauses.push(commit_text(commit));
        if commit.late_keys > 0 {
            let keys = counted(commit.late_keys, "key");
            clauses.push(format!(
                "left out the changes of {keys}, because the table has newer rows or deletes"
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
