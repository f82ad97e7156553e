//! One job: what was submitted, its progress, why it waits, how it used its workers, what failed,
//! and the beginning of its result.

mod failures;
mod stages;
mod steps;
mod tasks;

use std::sync::Arc;

use maud::{Html, html};
use serde_json::{Value, json};
use vivat_client::{Explanation, NodeView};
use vivat_shared::activity::JobSummary;
use vivat_shared::attempt::counters::{group_of, settled};
use vivat_shared::failed_inputs::FailedInput;
use vivat_shared::ids::{JobId, WorkerId};
use vivat_shared::job::JobSpec;
use vivat_shared::logs::LogEntry;
use vivat_shared::shown::{shown_lines, thousands};
use vivat_shared::view::{JobState, JobView, WaitReason};
use vivat_view::failure::Failure;
use vivat_view::job::Job;
use vivat_view::quantity::{ByteSize, TimeSpan, counted};
use vivat_view::stages::{is_staged, other_rounds};
use vivat_view::timeline::{Attempts, all_runs};
use vivat_view::worker_names::{self, WorkerNames};
use vivat_view::{curve, details, format, health, job_text};

use super::address::Address;
use super::cluster::span;
use super::frame::{heads, job_state, lines, table, text};
use super::result::{self, ResultPreview};
use super::site::Site;
use super::worker::health_warning;
use super::{Page, drawing};

/// Maximum number of partitions shown.
const PARTITIONS_MAX: usize = 32;
/// Maximum number of unhealthy workers shown.
const UNHEALTHY_MAX: usize = 8;
const SLOWEST_IN_JSON: usize = 10;

/// Everything that the page shows.
pub struct Facts {
    pub job: JobView,
    spec: Option<JobSpec>,
    explanation: Option<Explanation>,
    pub summary: Arc<JobSummary>,
    logs: Arc<Vec<LogEntry>>,
    /// Names of workers.
    pub names: WorkerNames,
    /// The workers with a health record that it has used. Empty if it has ended.
    unhealthy: Vec<NodeView>,
    /// All attempts, or the slowest if there are many.
    pub attempts: Attempts,
    result: Option<ResultPreview>,
    failed: Arc<Vec<FailedInput>>,
    drawing: String,
    /// False for a report file, which has no other pages to link to.
    pub is_served: bool,
}

impl Facts {
    /// Fetches the facts from the cluster.
    pub async fn fetch(site: &Site, id: JobId) -> Result<Self, Failure> {
        let client = site.client();
        let (job, spec) = client.get_submitted_job(id).await?;
        let waits = !job.state.is_final() && !job.reason.is_empty();
        let explanation = async {
            match waits {
                true => client.explain_job(id).await.map(Some),
                false => Ok(None),
            }
        };
        let (explanation, summary, nodes, logs) = tokio::join!(
            explanation,
            site.summary(id, job.state.is_final()),
            site.nodes(),
            site.logs(id),
        );
        let summary = summary?;
        let names = worker_names::from_nodes(&nodes);
        let attempts = attempts(site, id, &summary).await?;
        let drawing = drawing::timeline(&summary, &attempts, &names);
        let failed = site.failed_inputs(&job).await;
        let succeeded = job.state == JobState::Succeeded;
        let result = match succeeded {
            true => result::preview(client, &job, spec.as_ref()).await,
            false => None,
        };
        Ok(Self {
            logs: logs?,
            unhealthy: unhealthy_workers(&job, &summary, &nodes),
            failed,
            job,
            spec,
            explanation: explanation?,
            summary,
            names,
            result,
            attempts,
            drawing,
            is_served: true,
        })
    }
}

fn unhealthy_workers(job: &JobView, summary: &JobSummary, nodes: &[NodeView]) -> Vec<NodeView> {
    if job.state.is_final() {
        return Vec::new();
    }
    nodes
        .iter()
        .filter(|node| node.worker.health.is_some())
        .filter(|node| {
            let id = node.worker.worker_id;
            summary.workers.iter().any(|used| used.worker == id)
        })
        .take(UNHEALTHY_MAX)
        .cloned()
        .collect()
}

/// Returns all attempts of a job, or the slowest if there are many.
pub async fn attempts(site: &Site, id: JobId, summary: &JobSummary) -> Result<Attempts, Failure> {
    if drawing::is_summed_up(summary) {
        return Ok(Attempts::slowest(summary));
    }
    let mut attempts = all_runs(site.client(), id, &site.nodes().await).await?;
    attempts.end_ms = attempts.end_ms.max(summary.end_ms);
    Ok(attempts)
}

/// Makes the page.
pub async fn page(site: &Site, address: &Address, id: JobId) -> Result<Page, Failure> {
    let facts = Facts::fetch(site, id).await?;
    Ok(Page {
        title: title(&facts.job),
        command: format!("vivat job show {id}"),
        body: body(&facts, Some(address)),
        is_live: !facts.job.state.is_final(),
        json: Box::new(move || json(&facts)),
    })
}

pub fn title(job: &JobView) -> String {
    format!("{} {}", job.job_id, text(&job.name))
}

fn json(facts: &Facts) -> Value {
    let mut json = json!(Job::new(&facts.job, &facts.names));
    let summary = &facts.summary;
    let slowest = summary.slowest.iter().take(SLOWEST_IN_JSON);
    let slowest = slowest.map(|run| json!(facts.attempts.row(run, &facts.names)));
    json["slowest"] = slowest.collect();
    json["leaders"] = json!(summary.leaders);
    json["end_ms"] = json!(summary.end_ms);
    json["median_ms"] = json!(summary.median_ms);
    json["partition_bytes"] = json!(summary.partition_bytes);
    let why = facts.explanation.as_ref().map(|it| it.lines.as_slice());
    let workers = worker_names::mentioned(why.unwrap_or_default().iter().map(String::as_str));
    json["failed_inputs"] = json!(facts.failed);
    json["why"] = json!(why);
    json["why_workers"] = json!(worker_names::list(&workers, &facts.names));
    json["unhealthy_workers"] = json!(health::unhealthy(&facts.unhealthy));
    json
}

/// Returns the content that the page and the report file share.
pub fn body(facts: &Facts, address: Option<&Address>) -> Html {
    let job = &facts.job;
    let shown = Job::new(job, &facts.names);
    html! {
        h1 { span.id { (job.job_id) } " " (text(&job.name)) " " (job_state(job)) }
        (headline(job, facts.is_served))
        (steps::statement(job))
        @if let Some(why) = &facts.explanation { (waiting(why, &facts.names)) }
        @for node in &facts.unhealthy { (health_warning(node)) }
        @if let Some(error) = &shown.failure { (failures::failure(error)) }
        (failures::left_out(facts))
        (steps::picture(job, facts.spec.as_ref()))
        (progress(facts, &shown))
        (stages::graphs(job, &shown.stages))
        @if let Some(result) = &facts.result { (result.markup(job.job_id)) }
        (rounds(job))
        h2 { "Timeline" }
        (covered(facts))
        @if facts.summary.attempts > 0 {
            div.timeline { (Html::from_already_escaped(facts.drawing.clone())) }
        }
        @if facts.is_served {
            p { a href={ "/jobs/" (job.job_id) "/replay" } { "Replay: what ran where, and when" } }
        }
        (steps::durations(job, &facts.summary))
        (tasks::attempts(facts, &shown.stages, address))
        (failures::logs(facts))
        div.row {
            section { (submitted(facts)) (partitions(facts)) }
            section { (counters(job)) }
        }
    }
}

/// Describes the timeline in words, because screen readers cannot read the drawing.
fn covered(facts: &Facts) -> Html {
    let (job, summary) = (&facts.job, &facts.summary);
    let (known, all) = (u64::from(summary.attempts), job.attempts.started);
    let workers = summary.workers.len() as u64;
    let outage_ms: u64 = summary
        .leaders
        .iter()
        .map(|change| u64::from(change.outage_ms))
        .sum();
    html! {
        @if known > 0 {
            p {
                (thousands(known)) " attempts on " (counted(workers, "worker")) ", until "
                (span(summary.end_ms.into())) " after the submission."
                @if outage_ms > 0 { " There was no leader for " (span(outage_ms)) "." }
                @if drawing::is_summed_up(summary) {
                    " The curves sum up how busy the slots of each worker were."
                }
            }
        }
        // The summary of a running job may lag, so compare the counts only after the job has ended.
        @if job.state.is_final() && (known == 0 || drawing::is_summed_up(summary)) && known < all {
            p { "The times of " (thousands(all - known)) " older attempts are not kept." }
        }
    }
}

fn headline(job: &JobView, is_served: bool) -> Html {
    html! {
        p.quiet {
            "Submitted " (format::clock(job.submitted_at_ms))
            @if let Some(origin) = vivat_view::schedule::Origin::from_job(job) {
                @let link = is_served.then(|| crate::schedules::link(&origin.name));
                " by the schedule " a href=[link] { (text(&origin.name)) } ", due " (origin.due)
            } @else if !job.submission.submitted_by.is_empty() {
                " by " (text(&job.submission.submitted_by))
            }
            @if !job.phase.is_empty() && job.current_stage.is_none() { ", phase " (job.phase) }
            @if job.programs.len() > 1 { ", step " (job.step + 1) " of " (job.programs.len()) }
            @if !is_staged(job) && (job.round > 0 || job.rounds.len() > 1) {
                ", round " (job.round + 1)
            }
            @if let Some(pace) = vivat_view::progress::pace(job) { ", " (pace) }
            @if let Some(took) = format::took(job) { ", took " (TimeSpan(took)) }
        }
    }
}

fn progress(facts: &Facts, shown: &Job<'_>) -> Html {
    let job = &facts.job;
    html! {
        dl {
            dt { "Attempts" }
            dd {
                (thousands(job.attempts.started)) " started, "
                (thousands(job.attempts.failed)) " failed, "
                (thousands(job.attempts.lost)) " lost, "
                (thousands(job.attempts.reruns_of_completed)) " done again"
                @if job.reduce_resets > 0 {
                    "; " (format::WHY_RESET)
                }
                @if let Some(start) = format::retry_start(job) {
                    "; the last retry " (start)
                }
            }
            @for kills in &shown.kills { dt { "Killed" } dd { (kills.text) } }
            @for plan in &shown.replans { dt { "Replanned" } dd { (plan.text) } }
            @if let Some(time) = format::cpu_time(job) { dt { "Processor time" } dd { (time) } }
            @if !shown.receipts.is_empty() { dt { "Summary" } }
            @for receipt in &shown.receipts { dd { (receipt.text) } }
            @for status in &shown.statuses {
                dt { (tasks::link(facts, &shown.stages, status.attempt)) " on " (status.worker) }
                dd { (text(status.status)) }
            }
            @for remark in &shown.remarks {
                dt { "Remark" } dd { (remark.with_names(&facts.names)) }
            }
        }
    }
}

fn waiting(why: &Explanation, names: &WorkerNames) -> Html {
    html! {
        section.warning aria-label="Why it waits" {
            p { "It waits: " strong { (why.reason) } }
            ul { @for line in &why.lines { li { (text(&worker_names::in_text(line, names))) } } }
            @if let Some(reason) = WaitReason::of_word(&why.reason) { p { (reason.hint()) } }
        }
    }
}

fn submitted(facts: &Facts) -> Html {
    let job = &facts.job;
    html! {
        h2 { "What was submitted" }
        dl {
            @for step in &job.submission.steps {
                dt { "Program" } dd { (text(&step.program)) }
                @for (name, value) in &step.parameters {
                    dt { (text(name)) } dd { code.lines { (shown_lines(value)) } }
                }
            }
            dt { "Inputs" }
            dd {
                (text(&job.submission.inputs.join(", ")))
                @if job.submission.more_inputs > 0 {
                    " and " (thousands(job.submission.more_inputs.into())) " more"
                }
            }
            @if !job.comment.is_empty() { dt { "Comment" } dd { (text(&job.comment)) } }
            @if !job.source.is_empty() { dt { "Source" } dd { (text(&job.source)) } }
        }
        @if let Some(spec) = &facts.spec {
            p { (job_text::in_short(spec)) }
            @if let Some(line) = job_text::command_line(spec, &job.submission) {
                details {
                    summary { "As a command line" }
                    (lines("Command line", &shown_lines(&line)))
                }
            }
            details {
                summary { "As a job file" }
                (lines("Job file", &shown_lines(&job_text::job_file(spec, &job.submission))))
            }
        }
    }
}

/// Returns the name of a worker and its id.
pub fn worker(worker: WorkerId, names: &WorkerNames) -> Html {
    html! { (text(&worker_names::label(worker, names))) }
}

/// Shows the sizes of the partitions: what the maps wrote for each, or the parts of the result.
fn partitions(facts: &Facts) -> Html {
    let written = facts.summary.partition_bytes.iter().enumerate();
    let mut parts: Vec<(String, u64)> = written
        .map(|(place, bytes)| (format!("reduce-{place}"), *bytes))
        .collect();
    let mut what = "What the maps wrote for each reduce so far";
    if let Some(result) = &facts.result {
        parts.clone_from(&result.parts);
        what = "The parts of the result";
    }
    let largest = parts.iter().map(|(_, bytes)| *bytes).max().unwrap_or(0);
    // The sort is stable, so parts of one size stay in their order.
    parts.sort_by_key(|(_, bytes)| std::cmp::Reverse(*bytes));
    let shown = parts.len().min(PARTITIONS_MAX);
    html! {
        @if largest > 0 {
            h2 { "Partitions" }
            p {
                (what) ", the largest first"
                @if shown < parts.len() { ": " (shown) " of " (thousands(parts.len() as u64)) }
                "."
            }
            dl {
                @for (name, bytes) in &parts[..shown] {
                    dt { (text(name)) }
                    dd {
                        meter max=(largest) value=(bytes) aria-label={ "Size of " (text(name)) } {}
                        " " (ByteSize(*bytes))
                    }
                }
            }
        }
    }
}

fn rounds(job: &JobView) -> Html {
    let rounds = other_rounds(job);
    let has_metrics = rounds.iter().any(|round| !round.metrics.is_empty());
    html! {
        @if has_metrics {
            h2 { "Rounds" }
            div.wide tabindex="0" role="region" aria-label="Metrics by round" {
                (Html::from_already_escaped(curve::svg(&job.job_id.to_string(), &rounds, false)))
            }
            @if let Some(last) = rounds.iter().rfind(|round| !round.metrics.is_empty()) {
                p {
                    "Round " (last.round + 1) ":"
                    @for (name, metric) in &last.metrics {
                        " " (text(name)) " " (curve::readable(metric.value()))
                    }
                }
            }
        }
    }
}

fn counters(job: &JobView) -> Html {
    let rows = html! {
        @for (name, sum) in settled(&job.counters) {
            tr { th scope="row" { (text(&name)) } td.number { (counter(&name, sum)) } }
        }
    };
    html! {
        @if !job.counters.is_empty() {
            h2 { "Counters" }
            @if let Some(text) = details::dropped_counters(job) { p.warning { (text) } }
            (table("Counters", &heads(&["Counter", ">Sum"]), &rows))
        }
    }
}

/// Formats the sum of a counter, which may be negative.
fn counter(name: &str, sum: i128) -> String {
    match (u64::try_from(sum), name.rsplit('.').next()) {
        (Err(_), _) => sum.to_string(),
        (Ok(sum), Some("bytes")) => ByteSize(sum).to_string(),
        // A user's counter that ends like this may well count a country.
        (Ok(sum), Some("us")) if group_of(name).is_none() => span(sum / 1_000).to_string(),
        (Ok(sum), _) => thousands(sum),
    }
}
