//! `vivat job timeline`: which worker ran which attempt, when, and which ones were slow.

use std::path::{Path, PathBuf};

use serde_json::Value;
use vivat_client::LeaderClient;
use vivat_shared::activity::AttemptRun;
use vivat_shared::ids::JobId;

use crate::app::App;
use crate::args::Print;
use crate::chart::{self, Drawing};
use crate::failure::Failure;
use crate::table::{TextTable, number, text};
use crate::timeline::{Attempts, all_runs, result, row, seconds};
use crate::worker_names::{self, WorkerNames, label};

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
            let (at, seat, term) = (seconds(change.at_ms), change.seat.0, change.term);
            app.note(&format!("seat {seat} led from {at} on (term {term})"));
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
    let drawing = chart::svg(&Drawing {
        title: &job.to_string(),
        runs: &shown.runs,
        leaders: &shown.leaders,
        end_ms: shown.end_ms,
        names,
        alone: true,
    });
    std::fs::write(path, drawing).map_err(|error| Failure::file("write", path, &error))?;
    let (count, path) = (shown.runs.len(), path.display());
    app.note(&format!("{count} attempts drawn into {path}"));
    Ok(())
}

/// Prints attempts in the given order.
fn print(app: &App, shown: &Attempts, names: &WorkerNames) -> Result<(), Failure> {
    match app.print {
        Print::Json | Print::Ndjson => {
            let rows: Vec<Value> = shown
                .runs
                .iter()
                .map(|run| row(run, shown, names))
                .collect();
            app.json_list(&rows)
        }
        Print::Name => {
            let names = shown
                .runs
                .iter()
                .map(|run| format!("{}\n", run.span.attempt));
            app.data(&names.collect::<String>())
        }
        Print::Table | Print::Wide => table(app, shown, names),
    }
}

fn table(app: &App, shown: &Attempts, names: &WorkerNames) -> Result<(), Failure> {
    let heads = [
        "TASK", "ATTEMPT", "WORKER", "START", "WAITED", "RAN", "END", "RESULT", "INPUT",
    ];
    let mut sheet = TextTable::new(app, &heads);
    for run in &shown.runs {
        let span = &run.span;
        sheet.row([
            text(span.attempt.task),
            number(span.attempt.number),
            text(label(span.worker, names)),
            number(seconds(span.began_ms)),
            number(seconds(run.waited_ms(shown.end_ms))),
            number(shown.ran(run)),
            number(span.ended_ms.map_or_else(String::new, seconds)),
            text(result(run)),
            text(shown.input(run)),
        ]);
    }
    sheet.print(
        app,
        "no attempt has started yet, or the job is too old for a timeline",
    )
}
