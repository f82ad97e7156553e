//! `vivat data check`: compares the directory of datasets with the workers' disks.

use vivat_client::data::{Audit, DifferenceKind, Workers, audit};

use crate::app::App;
use crate::args::Print;
use crate::failure::{Failure, exit};
use crate::form::data as form;
use crate::quantity::ByteSize;
use crate::table::{TextTable, text};
use crate::worker_names::{self, WorkerNames, label};

/// Runs the command.
pub async fn check(app: &App, name: Option<&str>) -> Result<(), Failure> {
    let client = app.client()?;
    let workers = Workers::of(&client).await?;
    let audit = audit(&client, &workers, name).await?;
    print(app, &audit, &worker_names::fetch(&client).await)?;
    check_audit(&audit)
}

fn print(app: &App, audit: &Audit, names: &WorkerNames) -> Result<(), Failure> {
    if app.print.is_json() {
        return app.json(&form::audit(audit, names));
    }
    let mut sheet = TextTable::new(app, &["PROBLEM", "DATASET", "BLOCK", "WORKER", "MORE"]);
    for difference in &audit.differences {
        let shown = |value: Option<String>| text(value.unwrap_or_else(|| "-".to_owned()));
        sheet.row([
            text(difference.kind.word()),
            shown(difference.dataset.clone()),
            shown(difference.block.map(|block| block.to_string())),
            shown(difference.worker.map(|worker| label(worker, names))),
            text(worker_names::in_text(&difference.problem, names)),
        ]);
    }
    if app.print != Print::Name && !audit.differences.is_empty() {
        sheet.print(app, "")?;
    }
    app.note(&format!(
        "{} and {} compared, {} ({}) read",
        form::count(audit.datasets, "dataset"),
        form::count(audit.blocks, "block"),
        form::count_copies(audit.copies),
        ByteSize(audit.bytes)
    ));
    if !audit.forgotten.is_empty() {
        app.note(&format!(
            "{}: of datasets that are newer than the restored backup. `vivat data prune` removes \
             them",
            form::held_copies(&audit.forgotten, names)
        ));
    }
    Ok(())
}

fn check_audit(audit: &Audit) -> Result<(), Failure> {
    let (unasked, others): (Vec<_>, Vec<_>) = audit
        .differences
        .iter()
        .partition(|difference| difference.kind == DifferenceKind::Unreachable);
    if !others.is_empty() {
        let hint = if others.iter().any(|it| it.kind == DifferenceKind::Lost) {
            "lost blocks come back only with a worker that had them: `vivat node list`. Else put \
             their datasets again"
        } else if audit.forgotten.is_empty() {
            "the cluster drops, makes and reports copies by itself, if it has enough workers: \
             check again soon"
        } else {
            "`vivat data prune` removes blocks that are newer than the restored backup; the \
             cluster corrects the other differences by itself: check again soon"
        };
        return Err(Failure::new(
            "data-differs",
            exit::FAILED,
            format!(
                "directory and disks differ: {}",
                form::count(others.len() as u64, "difference")
            ),
        )
        .hint(hint));
    }
    if !unasked.is_empty() {
        return Err(Failure::new(
            "worker-silent",
            exit::TEMPORARY,
            "not all workers could be asked",
        )
        .hint("`vivat node list` shows who is there; check again"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use vivat_client::data::Difference;

    use super::*;

    #[test]
    fn only_differences_that_the_cluster_corrects_are_left_to_it() {
        let hint = |kinds: &[DifferenceKind]| {
            let difference = |kind: &DifferenceKind| Difference {
                kind: *kind,
                dataset: None,
                block: None,
                worker: None,
                problem: String::new(),
            };
            let audit = Audit {
                differences: kinds.iter().map(difference).collect(),
                ..Audit::default()
            };
            check_audit(&audit).unwrap_err().hint
        };
        assert!(hint(&[DifferenceKind::Short]).contains("by itself"));
        let lost = hint(&[DifferenceKind::Short, DifferenceKind::Lost]);
        assert!(lost.contains("put their datasets again"), "{lost}");
    }
}
