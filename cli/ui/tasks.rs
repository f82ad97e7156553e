//! The table of a job's attempts. Its order and the part that is shown are in the address.

use maud::{Markup, html};
use vivat_shared::activity::AttemptRun;

use super::address::Address;
use super::drawing::is_summed_up;
use super::frame::{state, table, text};
use super::job::{Facts, running, worker};
use super::part::{Pagination, from};
use crate::timeline::{result, seconds};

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
pub fn attempts(facts: &Facts, address: Option<&Address>) -> Markup {
    let shown = &facts.attempts;
    let order = address.and_then(|it| it.get("sort")).unwrap_or("ran");
    let ascends = address.is_some_and(|it| it.get("ascending").is_some());
    let mut runs: Vec<&AttemptRun> = shown.runs.iter().collect();
    runs.sort_by_key(|run| run.span.attempt);
    runs.sort_by_key(|run| match order {
        "attempt" => (0, ""),
        "result" => (0, result(run)),
        "input" => (0, shown.input(run)),
        "worker" => (run.span.worker.0, ""),
        "granted" => (run.span.began_ms, ""),
        "waited" => (run.waited_ms(shown.end_ms), ""),
        _ => (run.ran_ms(shown.end_ms), ""),
    });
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
    let rows = html! { @for run in &runs[part.shown.clone()] { (row(facts, run)) } };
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

fn row(facts: &Facts, run: &AttemptRun) -> Markup {
    let (span, shown) = (&run.span, &facts.attempts);
    let page = facts.is_served.then(|| format!("/workers/{}", span.worker));
    html! {
        tr {
            th scope="row" {
                @if span.end.is_none() { (running(facts, span.attempt)) } @else { (span.attempt) }
            }
            td.number { (shown.ran(run)) }
            td { (state(result(run))) }
            td { (text(shown.input(run))) }
            td { a href=[page] { (worker(span.worker, &facts.names)) } }
            td.number { (seconds(span.began_ms)) }
            td.number { (seconds(run.waited_ms(shown.end_ms))) }
        }
    }
}
