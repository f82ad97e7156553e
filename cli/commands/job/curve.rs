//! `vivat job curve`: shows the metrics of a job's rounds, as a table or as a drawing.

use std::path::{Path, PathBuf};

use vivat_shared::view::JobView;
use vivat_view::curve::{names, svg};
use vivat_view::failure::Failure;
use vivat_view::progress::Round;

use crate::app::App;
use crate::app::ended_job::rounds_table;
use crate::args::Print;

/// Prints or draws the metrics.
pub fn curve(app: &App, job: &JobView, svg: Option<PathBuf>) -> Result<(), Failure> {
    if let Some(path) = svg {
        return draw(app, job, &path);
    }
    match app.print {
        Print::Json | Print::Ndjson => app.json_list(job.rounds.iter().map(Round::new)),
        Print::Name => app.lines(names(&job.rounds)),
        Print::Table | Print::Wide => rounds_table(app, job),
    }
}

fn draw(app: &App, job: &JobView, path: &Path) -> Result<(), Failure> {
    let drawing = svg(&job.job_id.to_string(), &job.rounds, true);
    std::fs::write(path, drawing).map_err(|error| Failure::file("write", path, &error))?;
    let (count, path) = (job.rounds.len(), path.display());
    app.note(&format!("{count} rounds drawn into {path}"));
    Ok(())
}
