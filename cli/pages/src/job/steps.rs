//! A job's steps: their queries and commands, their picture, and the quartiles of their durations.

use maud::{Html, html};
use vivat_shared::activity::{Durations, JobSummary};
use vivat_shared::details::waiting_reduces;
use vivat_shared::job::{JobSpec, StepInput};
use vivat_shared::shown::{shown_lines, thousands};
use vivat_shared::view::{JobState, JobView, TaskCounts};
use vivat_view::job_text::is_temporary_result;
use vivat_view::progress::{Position, WHOLE};
use vivat_view::quantity::ByteSize;
use vivat_view::{format, stages};

use crate::cluster::span;
use crate::frame::{heads, job_state, state, table, text};

const COLUMNS: [&str; 7] = [
    "Phase",
    ">Accepted",
    ">Shortest",
    ">25 %",
    ">Median",
    ">75 %",
    ">Longest",
];

/// Shows the query or command of each step, as it was typed.
pub fn statement(job: &JobView) -> Html {
    html! {
        @if !job.statement.is_empty() {
            pre.lines tabindex="0" role="group" aria-label="Query or command" {
                (shown_lines(job.statement.replace("\r\n", "\n").trim_end()))
            }
        }
    }
}

/// Shows the way from the input through the steps to the output.
pub fn picture(job: &JobView, spec: Option<&JobSpec>) -> Html {
    html! {
        ol.steps aria-label="Steps" {
            li.card { strong { "Input" } p.quiet { (ByteSize(job.input_bytes)) } }
            @for (number, program) in (0..).zip(&job.programs) {
                li.card.step { (step(job, spec, number, program)) }
            }
            li.card {
                strong { "Output" }
                p.quiet {
                    @if is_temporary_result(&job.output_path) { "to the command that ran the job" }
                    @else { (text(&job.output)) }
                }
            }
        }
    }
}

fn step(job: &JobView, spec: Option<&JobSpec>, number: u16, program: &str) -> Html {
    let badge = match number.cmp(&job.step) {
        std::cmp::Ordering::Less => state(JobState::Succeeded.word()),
        std::cmp::Ordering::Equal => job_state(job),
        std::cmp::Ordering::Greater => state("not started"),
    };
    let input = spec
        .and_then(|it| it.steps.get(usize::from(number)))
        .map(|it| it.input);
    let rounds = job.rounds.iter().filter(|it| it.step == number);
    html! {
        div.ends { strong { (number + 1) ". " (text(program)) } (badge) }
        @match input {
            Some(StepInput::Job) if number > 0 => p.quiet { "reads the input" },
            Some(StepInput::Step(it)) if it + 1 < number => p.quiet { "reads step " (it + 1) },
            _ => {},
        }
        @if number == job.step {
            @if let Some(position) = Position::new(job) {
                p.ends.quiet { span { (position.text) } span { (format::granted_of(job)) } }
                progress aria-label="Progress" max=(WHOLE) value=(position.done) {}
            } @else {
                (bar("Maps", job.map, job.waiting_on_workers.maps))
                (bar(reduces(job, number), stages::tasks(job), waiting_reduces(job)))
            }
        } @else if let took_ms @ 1.. = rounds.map(|it| it.elapsed_ms).sum::<u64>() {
            p.quiet { "took " (span(took_ms)) }
        }
    }
}

/// The tasks of stages are reduces only to masters.
fn reduces(job: &JobView, step: u16) -> &'static str {
    if job.stages.iter().any(|stage| stage.step == step)
        || (step == job.step && stages::is_staged(job))
    {
        "Tasks"
    } else {
        "Reduces"
    }
}

fn bar(name: &str, counts: TaskCounts, waiting: u32) -> Html {
    let (done, all) = (
        thousands(counts.completed.into()),
        thousands(counts.total.into()),
    );
    html! {
        @if counts.total > 0 {
            p.ends.quiet {
                span { (name) ": " (done) " of " (all) }
                span { (format::granted(counts.running, waiting)) }
            }
            progress aria-label=(name) max=(counts.total) value=(counts.completed) {}
        }
    }
}

/// Shows how long the accepted attempts of each step ran.
pub fn durations(job: &JobView, summary: &JobSummary) -> Html {
    let name = |it: &Durations| match it.are_maps {
        true => "Maps",
        false => reduces(job, u16::try_from(it.step).unwrap_or(u16::MAX)),
    };
    let rows = html! {
        @for it in &summary.durations {
            tr {
                th scope="row" {
                    (name(it)) @if job.programs.len() > 1 { " of step " (it.step + 1) }
                }
                td.number { (thousands(it.attempts.into())) }
                @for ms in &it.quartiles_ms { td.number { (span((*ms).into())) } }
            }
        }
    };
    html! {
        @if !summary.durations.is_empty() {
            h2 { "Durations" }
            (table("Durations", &heads(&COLUMNS), &rows))
        }
    }
}
