//! `vivat job list` and `vivat job show`: prints jobs.

use std::collections::BTreeSet;

use comfy_table::{Cell, Color};
use vivat_client::{JobPage, LeaderClient};
use vivat_shared::failed_inputs::lacks_inputs;
use vivat_shared::ids::JobId;
use vivat_shared::job_query::JobQuery;
use vivat_shared::shown::{shown_lines, thousands};
use vivat_shared::view::JobView;
use vivat_view::cluster::not_stored;
use vivat_view::failed_inputs;
use vivat_view::failure::Failure;
use vivat_view::job::Job;
use vivat_view::progress::{in_list, maps_and_reduces};
use vivat_view::quantity::TimeSpan;
use vivat_view::{compat, format, job_text};

use crate::app::App;
use crate::app::table::{Column, facts, number, or_dash, state, text};

const COLUMNS: &[Column<JobView>] = &[
    Column::Usual("JOB", |it| text(it.job_id)),
    Column::Usual("NAME", |it| text(&it.name)),
    Column::Usual("STATE", state_cell),
    Column::Usual("MAP", |it| text(&maps_and_reduces(it)[0])),
    Column::Usual("REDUCE", |it| text(&maps_and_reduces(it)[1])),
    Column::Usual("AGE", |it| text(format::age(it.submitted_at_ms))),
    Column::Usual("TOOK", |it| or_dash(format::took(it).map(TimeSpan))),
    Column::Usual("OWNER", |it| or_dash(it.owner.as_ref())),
    Column::Wide("PRIORITY", |it| number(it.priority)),
    Column::Wide("PROGRAM", |it| text(it.programs.join("+"))),
    Column::Wide("OUTPUT", |it| text(&it.output)),
    Column::Wide("REASON", |it| text(&it.reason)),
    Column::Usual("GRANTED", |it| text(format::granted_of(it))),
    Column::Usual("PROGRESS", |job| text(in_list(job))),
    Column::Usual("STATEMENT", |job| {
        text(format::statement(job, STATEMENT_BYTES))
    }),
];
const STATEMENT_BYTES: usize = 48;

fn state_cell(job: &JobView) -> Cell {
    let cell = state(job.state.word());
    if lacks_inputs(job.state, &job.details) {
        cell.fg(Color::Yellow)
    } else {
        cell
    }
}

/// Prints the jobs that match a query.
pub async fn list(app: &App, client: &LeaderClient, query: JobQuery) -> Result<(), Failure> {
    let page = find(client, query).await?;
    if app.print.is_json() {
        let names = format::names_in(client, &page.jobs).await;
        return app.json_list(page.jobs.iter().map(|job| Job::new(job, &names)));
    }
    let when_empty = match page.total {
        0 => "no jobs yet",
        _ => "no job matches",
    };
    app.table(&page.jobs, COLUMNS, when_empty)?;
    if let Some(jobs) = &page.unstored {
        app.footnote(&not_stored(jobs));
    }
    let (shown, matching) = (page.jobs.len() as u64, u64::from(page.matching));
    if (1..matching).contains(&shown) {
        let (shown, matching) = (thousands(shown), thousands(matching));
        app.footnote(&format!(
            "{shown} of {matching} jobs; --limit and --from show others"
        ));
    }
    Ok(())
}

/// Finds the jobs that match a query. Fetches further pages if they do not fit into one answer.
///
/// # Errors
///
/// If there is no leader, or it is too old.
pub async fn find(client: &LeaderClient, mut query: JobQuery) -> Result<JobPage, Failure> {
    let end = query.from.saturating_add(query.limit);
    let mut found = client.find_jobs(&query).await?;
    let mut known: BTreeSet<JobId> = found.jobs.iter().map(|job| job.job_id).collect();
    let mut count = found.jobs.len();
    loop {
        let next = u32::try_from(count).unwrap_or(u32::MAX);
        query.from = query.from.saturating_add(next);
        if count == 0 || query.from >= end.min(found.matching) {
            return Ok(found);
        }
        query.limit = end - query.from;
        let more = client.find_jobs(&query).await?;
        count = more.jobs.len();
        found.matching = more.matching;
        // New jobs shift the pages, so a job may appear on two of them.
        let new = more.jobs.into_iter();
        found
            .jobs
            .extend(new.filter(|job| known.insert(job.job_id)));
    }
}

/// Prints one job.
pub async fn show(app: &App, client: &LeaderClient, id: JobId) -> Result<(), Failure> {
    let (view, spec) = client.get_submitted_job(id).await?;
    if app.prints_toml {
        let spec = compat::known_spec(spec.as_ref(), "does not return specifications")?;
        return app.data(&job_text::job_file(spec, &view.submission));
    }
    let names = format::names_in(client, std::slice::from_ref(&view)).await;
    let mut job = Job::new(&view, &names);
    job.secrets = spec
        .as_ref()
        .map(vivat_shared::secrets::names)
        .unwrap_or_default();
    job.failed_inputs = failed_inputs::list_if_quick(client, &view).await;
    job.failed_inputs.truncate(failed_inputs::NAMED_MAX);
    let mut text = facts(job.facts(), 10);
    if let Some(failure) = &job.failure {
        text += &format!("\n\n{}", failure.text);
        let tail = failure.output_tail.trim_end();
        if !tail.is_empty() {
            text += &format!("\nthe end of the attempt's output:\n{tail}");
        }
        if !failure.hint.is_empty() {
            text += &format!("\nhint: {}", failure.hint);
        }
    }
    app.show(&job, id, &shown_lines(&text))
}
