//! The page with an attempt's standard error. It works while the attempt runs, and afterwards even
//! if the worker is gone.

use axum::http::header;
use axum::response::{IntoResponse, Response};
use maud::html;
use serde_json::json;
use vivat_client::data::Workers;
use vivat_client::json::timestamp;
use vivat_shared::ids::{AttemptId, WorkerId};
use vivat_shared::limits::LOGS_OF_OTHERS_MAX;
use vivat_shared::logs::LogEntry;
use vivat_shared::shown::{shown_lines, thousands};
use vivat_view::failure::{Failure, exit};
use vivat_view::logs;
use vivat_view::timeline::seconds;
use vivat_view::worker_names::{self, WorkerNames};

use super::Page;
use super::frame::{lines, state, text};
use super::site::Site;

/// How much of the end of a log the page shows.
const SHOWN_BYTES_MAX: usize = 64 * 1024;
/// Maximum number of attempts to search for the requested one.
const HELD_MAX: u32 = 10_000;

/// Makes the page.
pub async fn page(site: &Site, attempt: AttemptId) -> Result<Page, Failure> {
    let task = format!("{}-{}", attempt.task.kind, attempt.task.index);
    let job = attempt.job();
    let command = format!(
        "vivat job logs {job} --task {task} --attempt {}",
        attempt.number
    );
    let Some(entry) = find(site, attempt).await? else {
        return match Running::find(site, attempt).await {
            Ok(found) => Ok(running(found, attempt, command)),
            Err(failure) if failure.exit == exit::NOT_FOUND => {
                without_log(site, attempt).await?.ok_or(failure)
            }
            Err(failure) => Err(failure),
        };
    };
    let (content, problem) = read(site, &entry).await?;
    let from = content.floor_char_boundary(content.len().saturating_sub(SHOWN_BYTES_MAX));
    let names = worker_names::from_nodes(&site.nodes().await);
    Ok(Page {
        title: attempt.to_string(),
        command,
        body: html! {
            h1 { (attempt) }
            p {
                (state(entry.end.word())) " on " (super::job::worker(entry.worker, &names)) " at "
                (timestamp(entry.at_ms)) ". " (text(&entry.problem))
            }
            p {
                a href={ "/jobs/" (job) } { (job) } " · "
                a href={ "/attempts/" (attempt) "?download=log" } {
                    "Download all " (thousands(content.len() as u64)) " bytes"
                }
            }
            @if let Some(problem) = &problem { p.warning { "Only the tail: " (text(problem)) } }
            @if entry.truncated { p { "The middle of this log was too long to be kept." } }
            @if from > 0 { p { "The end of it:" } }
            (lines("Log", &shown_lines(&content[from..])))
        },
        is_live: false,
        json: Box::new(move || json!(logs::Log::stored(&entry, (content, problem), &names))),
    })
}

/// Returns the log as a file: the whole log, or its end while the attempt runs.
pub async fn download(site: &Site, attempt: AttemptId) -> Result<Response, Failure> {
    let content = match find(site, attempt).await? {
        Some(entry) => read(site, &entry).await?.0,
        None => Running::find(site, attempt).await?.log.unwrap_or_default(),
    };
    let name = format!("attachment; filename=\"{attempt}.log\"");
    let headers = [
        (header::CONTENT_TYPE, "text/plain; charset=utf-8".to_owned()),
        (header::CONTENT_DISPOSITION, name),
    ];
    Ok((headers, content).into_response())
}

async fn find(site: &Site, attempt: AttemptId) -> Result<Option<LogEntry>, Failure> {
    let job = attempt.job();
    // Check the cache first, because the page polls while the attempt runs.
    let known = site.logs(job).await?;
    if !known.iter().any(|entry| entry.attempt == attempt) {
        return Ok(None);
    }
    // The cached entry may be stale: the log's blocks may have moved to other workers.
    let entries = site.client().list_logs(job).await?;
    Ok(entries.into_iter().find(|entry| entry.attempt == attempt))
}

async fn read(site: &Site, entry: &LogEntry) -> Result<(String, Option<String>), Failure> {
    let client = site.client();
    let workers = Workers::of(client).await?;
    Ok(logs::text(client, &workers, entry, false).await)
}

/// An attempt that has not ended.
struct Running {
    worker: WorkerId,
    names: WorkerNames,
    /// The status that the attempt last reported.
    status: Option<String>,
    /// The tail of its log; `None` if its worker cannot provide it.
    log: Option<String>,
}

impl Running {
    /// Asks the leader and the attempt's worker.
    ///
    /// # Errors
    ///
    /// Exit 3 if the attempt has ended. In that case it left no log, because the caller has already
    /// looked for one.
    async fn find(site: &Site, attempt: AttemptId) -> Result<Self, Failure> {
        let (client, id) = (site.client(), attempt.job());
        let job = client.get_job(id).await?;
        let (held, _) = client.attempts_at(id, u32::MAX, HELD_MAX).await?;
        let mut held = held.into_iter().filter(|span| span.end.is_none());
        let span = held.find(|span| span.attempt == attempt);
        let span = span.ok_or_else(|| {
            Failure::not_found(format!(
                "{attempt} does not run, and has no log: it wrote none, or none was kept"
            ))
        })?;
        let nodes = site.nodes().await;
        let workers = Workers::of(client).await?;
        let log = match logs::RunningLogs::open(client, &workers, id, &nodes).await {
            Some(logs) => logs.end(&span).await,
            None => None,
        };
        let mut statuses = job.statuses.into_iter();
        let status = statuses.find(|status| status.attempt == attempt);
        Ok(Self {
            worker: span.worker,
            names: worker_names::from_nodes(&nodes),
            status: status.map(|status| status.text),
            log,
        })
    }
}

/// Shows an attempt that has ended without a log; `None` if its job's page does not list it.
async fn without_log(site: &Site, attempt: AttemptId) -> Result<Option<Page>, Failure> {
    let job = attempt.job();
    let has_ended = site.client().get_job(job).await?.state.is_final();
    let summary = site.summary(job, has_ended).await?;
    let attempts = super::job::attempts(site, job, &summary).await?;
    let Some(run) = attempts.runs.iter().find(|run| run.span.attempt == attempt) else {
        return Ok(None);
    };
    let row = attempts.row(run, &worker_names::from_nodes(&site.nodes().await));
    Ok(Some(Page {
        title: attempt.to_string(),
        command: format!("vivat job timeline {job}"),
        body: html! {
            h1 { (attempt) }
            p {
                (state(row.word())) " on " (text(&row.worker_label)) ". It waited "
                (seconds(row.waited_ms)) " and ran " (row.ran()) "."
                @if let Some(why) = row.why { " It was killed: " (why) "." }
                @if let Some(input) = &row.input { " It read " (text(input)) "." }
            }
            p { a href={ "/jobs/" (job) } { (job) } }
            p {
                "It has no log. A log is kept if an attempt writes to its standard error and ends "
                "by itself, for the first " (LOGS_OF_OTHERS_MAX) " such attempts of a job. "
                "Workers whose disks are full keep none."
            }
        },
        // Its log may arrive with its report.
        is_live: !has_ended,
        json: Box::new(move || json!(row)),
    }))
}

/// Shows what an attempt has written so far.
fn running(running: Running, attempt: AttemptId, command: String) -> Page {
    let job = attempt.job();
    let so_far = running.log.as_deref().unwrap_or_default();
    Page {
        title: attempt.to_string(),
        command,
        body: html! {
            h1 { (attempt) }
            p {
                "It has not ended. It is on "
                (super::job::worker(running.worker, &running.names)) "."
            }
            p {
                a href={ "/jobs/" (job) } { (job) } " · "
                a href={ "/attempts/" (attempt) "?download=log" } { "Download the end of its log" }
            }
            @if let Some(status) = &running.status { p { "It says: " (text(status)) } }
            @if so_far.is_empty() { p { "No log output is available yet." } }
            @else { (lines("Log so far", &shown_lines(so_far))) }
        },
        is_live: true,
        json: Box::new(move || {
            json!({
                "attempt": attempt.to_string(),
                "worker_id": running.worker.to_string(),
                "worker_name": running.names.get(&running.worker),
                "status": running.status,
                "text": running.log,
            })
        }),
    }
}
