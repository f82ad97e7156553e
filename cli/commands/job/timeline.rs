//! `vivat job timeline`: which worker ran which attempt, when, and which ones were slow.

use std::path::{Path, PathBuf};

use vivat_client::LeaderClient;
use vivat_shared::activity::AttemptRun;
use vivat_shared::ids::JobId;
use vivat_view::failure::Failure;
use vivat_view::timeline::{Attempt, Attempts, all_runs, describe_change, seconds};
use vivat_view::worker_names::{self, WorkerNames};
use vivat_view::{chart, reasons};

use crate::app::App;
use crate::app::table::{Column, number, text};

const COLUMNS: &[Column<Attempt>] = &[
    Column::Id(|it| text(it.id)),
    Column::Usual("TASK", |it| text(it.id.task)),
    Column::Usual("ATTEMPT", |it| number(it.id.number)),
    Column::Usual("WORKER", |it| text(&it.worker_label)),
    Column::Usual("START", |it| number(seconds(it.start_ms))),
    Column::Usual("WAITED", |it| number(seconds(it.waited_ms))),
    Column::Usual("RAN", |it| number(it.ran())),
    Column::Usual("END", |it| {
        number(it.end_ms.map_or_else(String::new, seconds))
    }),
    Column::Usual("RESULT", |it| text(it.word())),
    Column::Usual("INPUT", |it| text(it.input.as_deref().unwrap_or_default())),
    Column::Usual("REASON", |row| text(row.why.unwrap_or_default())),
];

/// Prints the timeline, or draws it into a file. With `slowest`, prints only that many attempts.
pub async fn timeline(
    app: &App,
    client: &LeaderClient,
    job: JobId,
    svg: Option<PathBuf>,
    slowest: Option<u32>,
) -> Result<(), Failure> {
    if let Some(count) = slowest {
        let summary = client.summarize_job(job, 1, count).await?;
        let names = worker_names::fetch(client).await;
        return print(app, &Attempts::slowest(&summary), &names);
    }
    let nodes = client.list_workers().await?;
    let names = worker_names::from_nodes(&nodes);
    let mut shown = all_runs(client, job, &nodes).await?;
    if let Some(path) = svg {
        return draw(app, job, &shown, &names, &path);
    }
    let order = |run: &AttemptRun| (run.span.began_ms, run.span.attempt);
    shown.runs.sort_by_key(order);
    print(app, &shown, &names)?;
    if !app.print.is_json() {
        for change in shown.leaders {
            app.note(&describe_change(&change));
        }
        for plan in reasons::replans(&client.get_job(job).await?) {
            app.note(&format!("replanned {}", plan.text));
        }
    }
    Ok(())
}

fn draw(
    app: &App,
    job: JobId,
    shown: &Attempts,
    names: &WorkerNames,
    path: &Path,
) -> Result<(), Failure> {
    let drawing = chart::file(&job.to_string(), shown, names);
    std::fs::write(path, drawing).map_err(|error| Failure::file("write", path, &error))?;
    let (count, path) = (shown.runs.len(), path.display());
    app.note(&format!("{count} attempts drawn into {path}"));
    Ok(())
}

/// Prints attempts in the given order.
fn print(app: &App, shown: &Attempts, names: &WorkerNames) -> Result<(), Failure> {
    let rows = Vec::from_iter(shown.runs.iter().map(|run| shown.row(run, names)));
    let when_empty = "no attempt has started yet, or the job is too old for a timeline";
    app.list(&rows, |it| it, COLUMNS, when_empty)
}
