//! The table of a job's attempts. Its order and the part that is shown are in the address.

use maud::{Html, html};
use vivat_shared::ids::{AttemptId, TaskKind};
use vivat_view::stages::Stage;
use vivat_view::timeline::{Attempt, seconds};

use super::Facts;
use crate::address::Address;
use crate::drawing::is_summed_up;
use crate::frame::{state, table, text};
use crate::pagination::{Pagination, from};

const ROWS_MAX: usize = 15;
/// The headings, and whether their columns have numbers.
const COLUMNS: [(&str, bool); 7] = [
    ("Attempt", false),
    ("Ran", true),
    ("Result", false),
    ("Input", false),
    ("Worker", false),
    ("Granted", true),
    ("Waited", true),
];

/// Shows the attempts, the slowest first unless the address says otherwise. A report has no
/// address.
pub fn attempts(facts: &Facts, stages: &[Stage], address: Option<&Address>) -> Html {
    let shown = &facts.attempts;
    let order = address.and_then(|it| it.get("sort")).unwrap_or("ran");
    let ascends = address.is_some_and(|it| it.get("ascending").is_some());
    let mut runs = Vec::from_iter(shown.runs.iter().map(|run| shown.row(run, &facts.names)));
    runs.sort_by_key(|run| run.id);
    match order {
        "attempt" => {}
        "result" => runs.sort_by_key(Attempt::word),
        "input" => runs.sort_by(|one, other| one.input.cmp(&other.input)),
        "worker" => runs.sort_by_key(|run| run.worker),
        "granted" => runs.sort_by_key(|run| run.start_ms),
        "waited" => runs.sort_by_key(|run| run.waited_ms),
        _ => runs.sort_by_key(|run| run.ran_ms),
    }
    if !ascends {
        runs.reverse();
    }
    let first = runs
        .len()
        .min(address.and_then(|it| from(it).ok()).unwrap_or(0) as usize);
    let part = Pagination {
        shown: first..runs.len().min(first + ROWS_MAX),
        all: runs.len(),
        step: ROWS_MAX,
        what: "attempts",
    };
    let head = |name: &str, is_number: bool| {
        let by = name.to_lowercase();
        let sorted = (by == order).then_some(if ascends { "ascending" } else { "descending" });
        let turned = if by == order && !ascends { "true" } else { "" };
        let link = address
            .map(|it| it.with(&[("sort", &by), ("ascending", turned), ("from", "")]) + "#attempts");
        html! { th.number[is_number] scope="col" aria-sort=[sorted] { a href=[link] { (name) } } }
    };
    let heads = html! { thead { tr { @for it in COLUMNS { (head(it.0, it.1)) } } } };
    let rows = html! { @for run in &runs[part.shown.clone()] { (row(facts, stages, run)) } };
    html! {
        @if !runs.is_empty() {
            h2 #attempts { "Tasks" }
            p.quiet {
                "~ marks an estimate."
                @if is_summed_up(&facts.summary) || address.is_none() {
                    " These are the slowest attempts: "
                    code { "vivat job timeline " (facts.job.job_id) } " lists all."
                }
            }
            (table("Tasks", &heads, &rows))
            @if let Some(address) = address { (part.links(address)) }
        }
    }
}

/// Names an attempt, with a link to its log. The task of a stage is a reduce only in its id.
pub fn link(facts: &Facts, stages: &[Stage], attempt: AttemptId) -> Html {
    let (job, task) = (&facts.job, attempt.task);
    let round = (task.round.step, task.round.round);
    let stage = stages
        .iter()
        .find(|stage| (stage.step, stage.round) == round);
    let outline = job
        .stages
        .iter()
        .find(|stage| (stage.step, stage.round) == round);
    let page = facts.is_served.then(|| format!("/attempts/{attempt}"));
    html! {
        a.id href=[page] title=(attempt) {
            @if task.kind == TaskKind::Reduce && (stage.is_some() || outline.is_some()) {
                @if job.programs.len() > 1 { "step " (task.round.step + 1) ", " }
                @if stage.is_some_and(|stage| stage.is_survey) { "survey, " }
                @else if let Some(stage) = stage { "stage " (stage.number) ", " }
                @else if outline.is_some_and(|stage| !stage.reads.is_empty()) { "storing, " }
                "task " (task.index)
                @if attempt.number > 1 { ", attempt " (attempt.number) }
            } @else { (attempt) }
        }
    }
}

fn row(facts: &Facts, stages: &[Stage], run: &Attempt) -> Html {
    let page = facts.is_served.then(|| format!("/workers/{}", run.worker));
    html! {
        tr {
            th scope="row" { (link(facts, stages, run.id)) }
            td.number { (run.ran()) }
            td { (state(run.word())) @if let Some(why) = run.why { " " (why) } }
            td { (text(run.input.as_deref().unwrap_or_default())) }
            td { a href=[page] { (text(&run.worker_label)) } }
            td.number { (seconds(run.start_ms)) }
            td.number { (seconds(run.waited_ms)) }
        }
    }
}
