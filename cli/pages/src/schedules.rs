//! Schedules, with their next times and their last runs.

use std::sync::Arc;

use maud::{Html, html};
use serde_json::json;
use vivat_client::json::timestamp;
use vivat_shared::schedule::{Run, RunState, ScheduleReport, ScheduleView};
use vivat_shared::shown::shown_lines;
use vivat_view::failure::Failure;
use vivat_view::schedule::{self as view, Schedule, local_time};

use super::Page;
use super::address::{Address, encoded};
use super::frame::{heads, state, table, text};
use super::site::Site;
use crate::pagination::{Pagination, from};

/// Schedules on one page.
const SCHEDULES_MAX: usize = 200;
const NEXT_TIMES: u32 = 5;
const COLUMNS: [&str; 7] = [
    "Name",
    "Last runs",
    "State",
    "Gaps",
    "Next",
    "When",
    "Owner",
];
const RUN_COLUMNS: [&str; 4] = ["Due", "State", "Job", "Remark"];

/// Returns the address of a schedule's page.
pub fn link(name: &str) -> String {
    format!("/schedules/{}", encoded(name))
}

/// Makes the list of all schedules.
pub async fn page(site: &Site, address: &Address) -> Result<Page, Failure> {
    // Scripts get the current list.
    let schedules = if address.wants_json() {
        Arc::new(site.client().schedules().reports().await?)
    } else {
        site.schedules().await?
    };
    let from = from(address)? as usize;
    let until = schedules.len().min(from.saturating_add(SCHEDULES_MAX));
    let shown = schedules.get(from..until).unwrap_or(&[]);
    let part = Pagination {
        shown: from..until,
        all: schedules.len(),
        step: SCHEDULES_MAX,
        what: "schedules",
    };
    Ok(Page {
        title: "Schedules".to_owned(),
        command: "vivat schedule ls".to_owned(),
        body: html! {
            h1 #schedules { "Schedules" }
            @if schedules.is_empty() {
                p { "There are no schedules. " code { "vivat schedule put" } " makes one." }
            } @else {
                (part.links(address))
                (table("Schedules", &heads(&COLUMNS), &html! {
                    @for schedule in shown { (row(schedule)) }
                }))
                p.quiet { "The newest run is on the right. Each mark leads to its job." }
            }
        },
        is_live: true,
        json: Box::new(move || {
            schedules
                .iter()
                .map(|schedule| json!(Schedule::new(schedule)))
                .collect()
        }),
    })
}

fn row(schedule: &ScheduleReport) -> Html {
    html! {
        tr {
            th scope="row" { a href=(link(&schedule.name)) { (text(&schedule.name)) } }
            td.marks {
                @for run in &schedule.runs { (mark(schedule, run)) }
                @if schedule.runs.is_empty() { span.quiet { "none yet" } }
            }
            td { (state(view::state(schedule))) }
            td { @if !schedule.gaps.is_empty() { (view::gap_times(schedule)) } }
            td { @if let Some(due_ms) = schedule.next_due_ms { (time(schedule, due_ms)) } }
            td { (trigger(schedule)) }
            td { (text(&schedule.owner)) }
        }
    }
}

/// Returns the mark of a run. Its sign tells the state without its colour.
fn mark(schedule: &ScheduleView, run: &Run) -> Html {
    let sign = match run.state {
        RunState::Queued | RunState::Running => "•",
        RunState::Succeeded => "✓",
        RunState::Failed => "×",
        RunState::Refused => "!",
        RunState::Cancelled => "–",
        RunState::Skipped => "»",
    };
    let label = view::describe(schedule, run);
    let target = run
        .job
        .map_or_else(|| link(&schedule.name), |job| format!("/jobs/{job}"));
    html! {
        a class={ "mark " (run.state) } href=(target) title=(text(&label))
            aria-label=(text(&label)) { (sign) }
    }
}

fn time(schedule: &ScheduleView, at_ms: u64) -> Html {
    html! { time datetime=(timestamp(at_ms)) { (local_time(schedule, at_ms).replace('T', " ")) } }
}

fn trigger(schedule: &ScheduleView) -> Html {
    html! { code { (text(&view::trigger(schedule))) } " " span.quiet { (text(&schedule.zone)) } }
}

/// Makes the page of one schedule.
pub async fn schedule(site: &Site, name: &str) -> Result<Page, Failure> {
    let (schedule, times) = site
        .client()
        .schedules()
        .report(name, None, NEXT_TIMES)
        .await?;
    let mut problems = view::problems(&schedule);
    if problems.is_empty() {
        problems.extend(view::reason(&schedule).map(str::to_owned));
    }
    let body = html! {
        h1 { (text(name)) " " (state(view::state(&schedule))) }
        @for line in problems.iter().chain(&schedule.warnings) { p.warning { (text(line)) } }
        dl {
            dt { "Job" } dd { code.lines { (shown_lines(&schedule.line)) } }
            dt { "When" } dd { (trigger(&schedule)) }
            @if !schedule.owner.is_empty() { dt { "Owner" } dd { (text(&schedule.owner)) } }
            @if !schedule.gaps.is_empty() {
                dt { "Gaps" } dd {
                    @for gap in &schedule.gaps {
                        div { (text(&view::describe_gap(&schedule, gap))) }
                    }
                }
            }
            @if !times.is_empty() {
                dt { "Next" } dd { @for due_ms in &times { div { (time(&schedule, *due_ms)) } } }
            }
        }
        h2 { "Last runs" }
        @if schedule.runs.is_empty() { p { "It has not run yet." } } @else {
            (table("Last runs", &heads(&RUN_COLUMNS), &html! {
                @for run in schedule.runs.iter().rev() {
                    tr {
                        th scope="row" { (time(&schedule, run.due_ms)) }
                        td { (state(&run.state.to_string())) }
                        td { @if let Some(job) = run.job { a href={ "/jobs/" (job) } { (job) } } }
                        td.prose { (text(&view::remark(&schedule, run))) }
                    }
                }
            }))
        }
    };
    Ok(Page {
        title: name.to_owned(),
        command: format!("vivat schedule show {name}"),
        body,
        is_live: true,
        json: Box::new(move || {
            let mut json = json!(Schedule::new(&schedule));
            json["next_times"] = times.iter().copied().map(timestamp).collect();
            json
        }),
    })
}
