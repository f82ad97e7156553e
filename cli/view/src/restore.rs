//! Makes sentences of what a restore has done, or would do.

use vivat_shared::details::{PlannedRestore, Restored};
use vivat_shared::shown::thousands;
use vivat_shared::view::{JobState, JobView};

use crate::quantity::counted;

/// Returns `None` unless the job is a restore that has succeeded.
pub fn report(job: &JobView) -> Option<Restored> {
    if job.state != JobState::Succeeded {
        return None;
    }
    job.details
        .get()
        .or_else(|| Some(job.details.get::<PlannedRestore>()?.restored))
}

/// Returns a few words for the line that ends the job.
pub fn summary(restored: &Restored) -> String {
    if restored.dry_run || !restored.changes_table {
        return "changed nothing".to_owned();
    }
    format!("restored version {}", restored.restored_version)
}

/// Says what becomes of the rows, the columns and the loaded files.
pub fn describe(restored: &Restored) -> String {
    let earlier = restored.restored_version;
    if !restored.changes_table {
        return format!("the table is as it was in version {earlier}, so it gets no new version");
    }
    let subject = match restored.version {
        Some(version) => format!("version {version} restores"),
        None if restored.dry_run => "it would restore".to_owned(),
        None => "the job has restored".to_owned(),
    };

    let mut changes = Vec::new();
    if let Some((rows, before)) = restored.rows.zip(restored.previous_rows) {
        changes.push(format!(
            "{} instead of {}",
            counted(rows, "row"),
            thousands(before)
        ));
    }
    changes.push(format!(
        "{} back and {} removed",
        counted(restored.added_files, "data file"),
        thousands(restored.removed_files)
    ));
    if restored.changes_columns {
        changes.push("the earlier columns".to_owned());
    }

    let mut clauses = vec![format!(
        "{subject} version {earlier}: {}",
        changes.join(", ")
    )];
    for (count, noun, state) in [
        (restored.new_inputs, "loaded file", "new again"),
        (restored.loaded_inputs, "file", "loaded again"),
        (
            restored.changed_inputs,
            "file",
            "loaded with earlier contents",
        ),
    ] {
        if count > 0 {
            let verb = if count == 1 { "counts" } else { "count" };
            clauses.push(format!("{} {verb} as {state}", counted(count, noun)));
        }
    }
    if restored.lacks_ledger {
        clauses.push("files that were loaded since still count as loaded".to_owned());
    }
    clauses.join("; ")
}
