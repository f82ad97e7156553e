//! What went wrong in a job: its failure, the logs of its attempts, and its failed inputs.

use maud::{Html, html};
use vivat_shared::logs::LogEntry;
use vivat_shared::shown::{shown_lines, thousands};
use vivat_shared::timeline::AttemptEnd;
use vivat_shared::view::JobState;
use vivat_view::failed_inputs;
use vivat_view::job::JobError;

use super::{Facts, worker};
use crate::frame::{lines, text};

/// Maximum number of failed attempts, and of failed inputs, shown with the tail of their log.
const FAILURES_MAX: usize = 20;
/// Maximum number of links to logs.
const LINKS_MAX: usize = 100;

pub fn failure(error: &JobError<'_>) -> Html {
    html! {
        section.failure aria-label="Failure" {
            p { (text(&error.text)) }
            @if !error.output_tail.trim_end().is_empty() {
                (lines("End of the attempt's output", &shown_lines(error.output_tail)))
            }
            @if !error.hint.is_empty() { p { (text(&error.hint)) } }
        }
    }
}

pub fn logs(facts: &Facts) -> Html {
    let is_failure = |entry: &&LogEntry| entry.end != AttemptEnd::Accepted;
    let failures: Vec<&LogEntry> = facts.logs.iter().filter(is_failure).collect();
    html! {
        @if !facts.logs.is_empty() {
            h2 { "Logs" }
            @for entry in failures.iter().take(FAILURES_MAX) {
                details open[facts.job.state == JobState::Failed] {
                    summary {
                        (entry.attempt) " on " (worker(entry.worker, &facts.names)) ": "
                        (entry.end.word()) " " (text(&entry.problem))
                    }
                    (lines("End of the log", &shown_lines(&entry.tail)))
                }
            }
            details {
                summary { "Whole logs" }
                @let linked = if facts.is_served { LINKS_MAX } else { 0 };
                @for entry in facts.logs.iter().take(linked) {
                    a href={ "/attempts/" (entry.attempt) } { (entry.attempt.task.kind) "-"
                        (entry.attempt.task.index) "." (entry.attempt.number) } " "
                }
                @if facts.logs.len() > linked {
                    @if linked > 0 {
                        "and " (thousands((facts.logs.len() - linked) as u64)) " more: "
                    }
                    code { "vivat job logs " (facts.job.job_id) }
                }
            }
        }
    }
}

pub fn left_out(facts: &Facts) -> Html {
    html! {
        @if let Some(summary) = failed_inputs::summary(&facts.job) {
            section.warning aria-label="Failed inputs" {
                p { strong { (summary) } }
                @for failed in facts.failed.iter().take(FAILURES_MAX) {
                    details {
                        summary { (text(&failed.input)) ": " (text(&failed.cause)) }
                        (lines("End of the log", &shown_lines(&failed.log)))
                    }
                }
                p { code { "vivat job failures " (facts.job.job_id) } " lists all of them." }
            }
        }
    }
}
