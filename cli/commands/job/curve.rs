//! `vivat job curve`: shows the metrics of a job's rounds, as a table or as a drawing.

use std::path::{Path, PathBuf};

use vivat_shared::shown::shown;
use vivat_shared::view::JobView;
use vivat_view::curve::{names, readable, svg};
use vivat_view::failure::Failure;
use vivat_view::progress::Round;
use vivat_view::quantity::TimeSpan;

use crate::app::App;
use crate::app::table::{TextTable, number, text};
use crate::args::Print;

/// Prints or draws the metrics.
pub fn curve(app: &App, job: &JobView, svg: Option<PathBuf>) -> Result<(), Failure> {
    if let Some(path) = svg {
        return draw(app, job, &path);
    }
    match app.print {
        Print::Json | Print::Ndjson => app.json_list(job.rounds.iter().map(Round::new)),
        Print::Name => app.lines(names(&job.rounds)),
        Print::Table | Print::Wide => table(app, job),
    }
}

/// Prints the rounds with their metrics.
///
/// # Errors
///
/// If standard output cannot be written.
pub fn table(app: &App, job: &JobView) -> Result<(), Failure> {
    let names = names(&job.rounds);
    let heads: Vec<String> = ["STEP", "ROUND", "TOOK"]
        .into_iter()
        .map(str::to_owned)
        .chain(names.iter().map(|name| shown(name).to_uppercase()))
        .collect();
    let heads: Vec<&str> = heads.iter().map(String::as_str).collect();
    let mut sheet = TextTable::new(app, &heads);
    for round in &job.rounds {
        let took = TimeSpan::from_ms(round.elapsed_ms);
        let metric = |name: &&str| {
            let metric = round.metrics.get(*name);
            number(metric.map_or_else(|| "-".to_owned(), |it| readable(it.value())))
        };
        let front = [number(round.step), number(round.round), text(took)];
        sheet.row(front.into_iter().chain(names.iter().map(metric)));
    }
    sheet.print(app, "no round is over yet")
}

fn draw(app: &App, job: &JobView, path: &Path) -> Result<(), Failure> {
    let drawing = svg(&job.job_id.to_string(), &job.rounds, true);
    std::fs::write(path, drawing).map_err(|error| Failure::file("write", path, &error))?;
    let (count, path) = (job.rounds.len(), path.display());
    app.note(&format!("{count} rounds drawn into {path}"));
    Ok(())
}
