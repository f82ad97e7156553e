//! `vivat data check`: compares the directory of datasets with the workers' disks.

use serde::Serialize;
use vivat_client::data::{Audit, DifferenceKind, Workers, audit};
use vivat_view::data as form;
use vivat_view::failure::{Failure, exit};
use vivat_view::quantity::{ByteSize, counted};
use vivat_view::worker_names::{self, WorkerNames};

use crate::app::App;
use crate::app::table::{TextTable, or_dash, text};
use crate::args::Print;

/// Runs the command.
pub async fn check(app: &App, name: Option<&str>) -> Result<(), Failure> {
    let client = app.client()?;
    let workers = Workers::of(&client).await?;
    let audit = audit(&client, &workers, name).await?;
    print(app, &audit, &worker_names::fetch(&client).await)?;
    check_audit(&audit)
}

fn print(app: &App, audit: &Audit, names: &WorkerNames) -> Result<(), Failure> {
    let differences = audit.differences.iter().map(|it| Problem {
        kind: it.kind.word(),
        dataset: it.dataset.clone(),
        block: it.block.map(|block| block.to_string()),
        worker: it.worker.map(|worker| worker.to_string()),
        worker_name: it.worker.and_then(|worker| names.get(&worker).cloned()),
        problem: it.problem.clone(),
    });
    if app.print.is_json() {
        return app.json(&Report {
            datasets: audit.datasets,
            blocks: audit.blocks,
            copies: audit.copies,
            bytes: audit.bytes,
            differences: differences.collect(),
            forgotten: form::forgotten(&audit.forgotten, names),
        });
    }
    let mut sheet = TextTable::new(app, &["PROBLEM", "DATASET", "BLOCK", "WORKER", "MORE"]);
    for it in differences {
        let named = |text: String| worker_names::in_text(&text, names);
        sheet.row([
            text(it.kind),
            or_dash(it.dataset),
            or_dash(it.block),
            or_dash(it.worker.map(named)),
            text(named(it.problem)),
        ]);
    }
    if app.print != Print::Name && !audit.differences.is_empty() {
        sheet.print_all(app)?;
    }
    app.note(&format!(
        "{} and {} compared, {} ({}) read",
        counted(audit.datasets, "dataset"),
        counted(audit.blocks, "block"),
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
                counted(others.len() as u64, "difference")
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

#[derive(Serialize)]
struct Report {
    datasets: u64,
    blocks: u64,
    copies: u64,
    bytes: u64,
    differences: Vec<Problem>,
    forgotten: Vec<form::Forgotten>,
}

#[derive(Serialize)]
struct Problem {
    kind: &'static str,
    dataset: Option<String>,
    block: Option<String>,
    worker: Option<String>,
    worker_name: Option<String>,
    problem: String,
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
