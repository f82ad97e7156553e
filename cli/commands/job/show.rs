//! `vivat job list` and `vivat job show`: prints jobs.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::time::Duration;

use vivat_client::{JobPage, LeaderClient};
use vivat_shared::attempt::counters;
use vivat_shared::cause::JobFailure;
use vivat_shared::identity::Name;
use vivat_shared::ids::JobId;
use vivat_shared::job_query::JobQuery;
use vivat_shared::shown::{shown, shown_lines, thousands};
use vivat_shared::view::{AttemptCounts, JobState, JobView, RoundView, TaskCounts};

use crate::app::App;
use crate::args::Print;
use crate::cluster::not_stored;
use crate::failure::Failure;
use crate::form;
use crate::job_text;
use crate::passed_over;
use crate::quantity::{ByteSize, TimeSpan, counted};
use crate::stages;
use crate::table::{TextTable, number, state, text};
use crate::unrecognised;
use crate::worker_names::{WorkerNames, in_failure, label};

/// Prints the jobs that match a query.
pub async fn list(app: &App, client: &LeaderClient, query: JobQuery) -> Result<(), Failure> {
    let page = find(client, query).await?;
    if app.print.is_json() {
        return app.json_list(&form::jobs_of(client, &page.jobs).await);
    }
    print_list(app, &page)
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

fn print_list(app: &App, page: &JobPage) -> Result<(), Failure> {
    let jobs = page.jobs.as_slice();
    let wide = match app.print {
        Print::Name => {
            let names: String = jobs.iter().map(|job| format!("{}\n", job.job_id)).collect();
            return app.data(&names);
        }
        Print::Table | Print::Json | Print::Ndjson => false,
        Print::Wide => true,
    };
    let mut heads = vec![
        "JOB", "NAME", "STATE", "MAP", "REDUCE", "AGE", "TOOK", "OWNER",
    ];
    if wide {
        heads.extend(["PRIORITY", "PROGRAM", "OUTPUT", "REASON"]);
    }
    // This column comes last, so that the positions of the others stay the same for scripts.
    heads.push("GRANTED");
    let mut sheet = TextTable::new(app, &heads);
    for job in jobs {
        sheet.row(row(job, wide));
    }
    let when_empty = if page.total > 0 {
        "no job matches"
    } else {
        "no jobs yet"
    };
    sheet.print(app, when_empty)?;
    if let Some(jobs) = &page.unstored {
        app.note(&not_stored(jobs));
    }
    let (shown, matching) = (jobs.len() as u64, u64::from(page.matching));
    if (1..matching).contains(&shown) {
        let (shown, matching) = (thousands(shown), thousands(matching));
        app.note(&format!(
            "{shown} of {matching} jobs; --limit and --from show others"
        ));
    }
    Ok(())
}

fn row(job: &JobView, wide: bool) -> Vec<comfy_table::Cell> {
    let took = form::took(job).map_or_else(|| "-".to_owned(), |took| TimeSpan(took).to_string());
    let mut cells = vec![
        text(job.job_id),
        text(&job.name),
        state(job.state.word()),
        text(done(&job.map)),
        text(done(&job.reduce)),
        text(form::age(job.submitted_at_ms)),
        text(took),
        text(job.owner.as_ref().map_or("-", Name::as_str)),
    ];
    if wide {
        cells.extend([
            number(job.priority),
            text(job.programs.join("+")),
            text(&job.output),
            text(&job.reason),
        ]);
    }
    cells.push(text(form::granted_of(job)));
    cells
}

fn done(counts: &TaskCounts) -> String {
    format!("{}/{}", counts.completed, counts.total)
}

/// Prints one job.
pub async fn show(app: &App, client: &LeaderClient, id: JobId) -> Result<(), Failure> {
    let (job, spec) = client.get_submitted_job(id).await?;
    if app.prints_toml {
        let Some(spec) = spec else {
            return Err(Failure::conflict(
                "the leader runs release 0.1.0, which does not return specifications",
            )
            .hint("upgrade all masters, then try again"));
        };
        return app.data(&job_text::job_file(&spec, &job.submission));
    }
    match app.print {
        Print::Json | Print::Ndjson => app.json(&form::job_of(client, &job).await),
        Print::Name => app.data(&format!("{}\n", job.job_id)),
        Print::Table | Print::Wide => {
            let names = form::names_in(client, std::slice::from_ref(&job)).await;
            app.data(&describe(&job, &names))
        }
    }
}

fn describe(job: &JobView, names: &WorkerNames) -> String {
    let mut lines: Vec<(&str, String)> = vec![
        ("job", job.job_id.to_string()),
        ("name", shown(&job.name).into_owned()),
        ("program", job.programs.join(" + ")),
    ];
    lines.extend(owner(job));
    lines.extend(typed(job));
    lines.push(("state", standing(job)));
    if job.failure.is_none() && !job.reason.is_empty() {
        lines.push(("reason", shown(&job.reason).into_owned()));
    }
    lines.push(("submitted", submitted(job)));
    if let (Some(at), Some(took)) = (job.finished_at_ms, form::took(job)) {
        let finished = format!("{}, after {}", form::time(at), TimeSpan(took));
        lines.push(("finished", finished));
    }
    lines.push(("input", ByteSize(job.input_bytes).to_string()));
    let waiting = &job.waiting_on_workers;
    lines.push(("map", tasks(&job.map, waiting.maps)));
    lines.push(("reduce", tasks(&job.reduce, waiting.reduces)));
    let others = stages::other_rounds(job);
    lines.extend(
        others
            .last()
            .map(|last| ("rounds", rounds(others.len(), last))),
    );
    lines.extend(
        stages::rows(job)
            .into_iter()
            .map(|row| ("stage", stage(row))),
    );
    lines.push(("attempts", attempts(&job.attempts)));
    if job.reduce_resets > 0 {
        let resets = format!("{}: {}", job.reduce_resets, form::WHY_RESET);
        lines.push(("resets", resets));
    }
    if job.retries > 0 {
        let start = form::retry_start(job).map(|start| format!("; the last one {start}"));
        let retries = format!("{}{}", job.retries, start.unwrap_or_default());
        lines.push(("retries", retries));
    }
    if job.tasks_kept > 0 {
        let tasks = form::finished_tasks(job.tasks_kept);
        lines.push(("kept", format!("{tasks}, for `vivat job retry`")));
    }
    if let Some(notify) = &job.notify {
        lines.push(("notify", shown(&notify.to_string()).into_owned()));
    }
    lines.push(("output", shown(&job.output).into_owned()));
    let mut text = String::new();
    for (name, value) in lines {
        let _infallible = writeln!(text, "{name:<10}{value}");
    }
    for status in &job.statuses {
        let (attempt, worker) = (status.attempt, label(status.worker, names));
        let status_text = shown(&status.text);
        let _infallible = writeln!(text, "status    {attempt} on {worker}: {status_text}");
    }
    for remark in passed_over::remarks(job) {
        let _infallible = writeln!(text, "remark    {}", remark.text());
    }
    text.push_str(&skipped(job));
    if let Some(failure) = &job.failure {
        text.push_str(&why_failed(job, failure, names));
    }
    text
}

/// Says why a job failed, and what to do about it.
fn why_failed(job: &JobView, failure: &JobFailure, names: &WorkerNames) -> String {
    let described = in_failure(&failure.describe(job.job_id), failure.worker, names);
    let mut text = format!("\n{}\n", shown_lines(&described));
    let tail = shown_lines(failure.output_tail.trim_end());
    if !tail.is_empty() {
        let _infallible = writeln!(text, "the end of the attempt's output:\n{tail}");
    }
    let hint = unrecognised::hint(job, failure);
    let _infallible = writeln!(text, "hint: {}", shown_lines(&hint));
    text
}

/// Returns when the job was submitted, and by whom if that is known.
fn submitted(job: &JobView) -> String {
    let at_ms = job.submitted_at_ms;
    let text = format!("{} ({} ago)", form::time(at_ms), form::age(at_ms));
    match job.submission.submitted_by.as_str() {
        "" => text,
        by => format!("{text} by {}", shown(by)),
    }
}

/// Returns whose job it is, and with whom it is shared.
fn owner(job: &JobView) -> Vec<(&'static str, String)> {
    let owner = job.owner.as_ref().map(|owner| ("owner", owner.to_string()));
    let shared = job.shared_with.as_ref();
    let shared = shared.map(|with| ("shared", format!("with {with}")));
    owner.into_iter().chain(shared).collect()
}

/// Returns what the user typed: parameters of each step, inputs, and remarks for people.
fn typed(job: &JobView) -> Vec<(&'static str, String)> {
    let typed = &job.submission;
    let mut lines = Vec::new();
    for step in &typed.steps {
        let values = step.parameters.iter();
        let mut text = values.fold(String::new(), |text, (name, value)| {
            format!("{text} {}", quoted(&format!("{name}={value}")))
        });
        if typed.steps.len() > 1 {
            text = format!("{}:{text}", step.program);
        }
        if !step.parameters.is_empty() {
            lines.push(("params", shown(text.trim_start()).into_owned()));
        }
    }
    let inputs: Vec<String> = typed.inputs.iter().map(|input| quoted(input)).collect();
    let mut inputs = shown(&inputs.join(" ")).into_owned();
    if typed.more_inputs > 0 {
        let _infallible = write!(inputs, " and {} more", typed.more_inputs);
    }
    let remarks = [
        ("inputs", &inputs),
        ("comment", &job.comment),
        ("source", &job.source),
    ];
    let remarks = remarks.into_iter().filter(|(_, text)| !text.is_empty());
    lines.extend(remarks.map(|(name, text)| (name, shown(text).into_owned())));
    lines
}

fn attempts(counts: &AttemptCounts) -> String {
    format!(
        "{} started, {} succeeded, {} failed, {} lost, {} killed, {} done again",
        counts.started,
        counts.succeeded,
        counts.failed,
        counts.lost,
        counts.killed,
        counts.reruns_of_completed
    )
}

fn stage([stage, tasks, rows, bytes, time]: [String; 5]) -> String {
    format!("{stage}: tasks {tasks}, rows {rows}, {bytes}, {time}")
}

/// Quotes a text for a shell.
pub fn quoted(text: &str) -> String {
    shlex::try_quote(text).map_or_else(|_| text.to_owned(), |quoted| quoted.into_owned())
}

/// Lists the skipped records that the masters kept. More may have been skipped.
fn skipped(job: &JobView) -> String {
    let mut text = String::new();
    for record in passed_over::skipped(job) {
        let bytes = String::from_utf8_lossy(&record.bytes);
        let _infallible = writeln!(
            text,
            "skipped   {} at byte {}: {}: {}",
            shown(&record.display),
            record.offset,
            shown(&record.problem),
            shown(bytes.trim_end())
        );
    }
    text
}

/// Says how many rounds are over, and the metrics of the last one.
fn rounds(over: usize, last: &RoundView) -> String {
    let took = TimeSpan(Duration::from_millis(last.elapsed_ms));
    let mut text = format!(
        "{over} over; step {}, round {} took {took}",
        last.step + 1,
        last.round + 1
    );
    for (name, metric) in &last.metrics {
        let _infallible = write!(text, ", {} {}", shown(name), metric.value());
    }
    text
}

fn standing(job: &JobView) -> String {
    match job.state {
        JobState::Running if !job.phase.is_empty() => {
            format!(
                "running: {} (step {} of {}, round {})",
                job.phase,
                job.step + 1,
                job.programs.len(),
                job.round + 1
            )
        }
        JobState::Queued
        | JobState::Running
        | JobState::Succeeded
        | JobState::Failed
        | JobState::Cancelled => job.state.word().to_owned(),
    }
}

/// Describes tasks of one kind. `waiting` of them are queued on workers.
fn tasks(counts: &TaskCounts, waiting: u32) -> String {
    format!(
        "{} of {} done, {} running, {waiting} waiting on workers, {} not granted yet",
        counts.completed,
        counts.total,
        counts.running.saturating_sub(waiting),
        counts.idle
    )
}

/// Summarises a job that succeeded, in one line.
pub fn summary(job: &JobView) -> String {
    let took = TimeSpan(form::took(job).unwrap_or_default());
    let input = ByteSize(job.input_bytes);
    // The counts of tasks are those of the last step, which may not have read the input.
    let sum = |name| job.counters.get(name).copied().unwrap_or_default();
    let work = match job.step {
        0 if job.counters.contains_key(counters::INPUTS_REUSED) => {
            let [succeeded, reused, failed] = crate::failed_inputs::counts(job);
            let without = sum(counters::INPUTS_WITHOUT_RESULT);
            let more = [
                (reused, "reused"),
                (failed, "failed"),
                (without, "left no result in {out} or --stdout"),
            ];
            let more = more
                .iter()
                .filter(|it| it.0 > 0)
                .map(|(count, what)| format!(", {count} {what}"));
            format!(
                "{} done{}",
                counted(succeeded, "input"),
                more.collect::<String>()
            )
        }
        // A query has no maps, and reads its input itself.
        0 if stages::has_stages(job, 0) && job.map.total == 0 => {
            let rows = counted(sum(counters::REDUCE_OUTPUT_RECORDS), "row");
            format!("{rows} from {}", ByteSize(sum(counters::MAP_INPUT_BYTES)))
        }
        0 => {
            let maps = counted(job.map.total.into(), "map");
            let reduces = counted(job.reduce.total.into(), "reduce");
            format!("{maps} over {input}, {reduces}")
        }
        last => format!("{} steps over {input}", u32::from(last) + 1),
    };
    format!("{} succeeded in {took}: {work}", job.job_id)
}
