//! The graph of a query's stages.
//!
//! Each stage is a row, below all that it reads. Beside the rows, a line leads from each stage
//! to those that read it, as in a graph of commits. That fits a narrow page for any query.

use maud::{Html, html};
use vivat_shared::view::JobView;
use vivat_view::stages::{Stage, StageState};

use crate::frame::{state, text};

/// The distance between two lines.
const LANE: usize = 14;
/// If the lines need more than this width, they move closer together.
const WIDTH_MAX: usize = 84;
/// The distance of a stage's dot from the top of its row.
const DOT: usize = 27;

/// Shows a graph for each plan.
pub fn graphs(job: &JobView, stages: &[Stage]) -> Html {
    html! {
        @if !stages.is_empty() {
            h2 { "Stages" }
            @for plan in stages.chunk_by(|one, next| one.plan() == next.plan()) {
                @if plan.iter().all(|stage| stage.state == StageState::Discarded) {
                    details { summary { "A plan that was discarded" } (graph(job, plan)) }
                } @else { (graph(job, plan)) }
            }
            p.quiet { "Skew is the time of the slowest task, divided by that of the median one." }
        }
    }
}

/// The lines beside one stage, by their lanes.
#[derive(Debug, PartialEq, Eq)]
struct Lines {
    own: usize,
    /// They lead to its dot.
    read: Vec<usize>,
    /// They go on to later stages.
    passing: Vec<usize>,
    is_read_later: bool,
}

/// Gives each stage the first free lane, until its last reader. Takes what each stage reads.
fn lay_out(reads: &[&[u64]]) -> Vec<Lines> {
    // The stages whose lines are open, with their lanes.
    let mut open: Vec<(u64, usize)> = Vec::new();
    let mut rows = Vec::new();
    for (at, number) in (0..reads.len()).zip(1..) {
        let is_read_later = |stage: u64| reads[at + 1..].iter().any(|read| read.contains(&stage));
        let read = open
            .iter()
            .filter(|(stage, _)| reads[at].contains(stage))
            .map(|(_, lane)| *lane)
            .collect();
        open.retain(|(stage, _)| !reads[at].contains(stage) || is_read_later(*stage));

        let passing: Vec<usize> = open.iter().map(|(_, lane)| *lane).collect();
        let own = (0..passing.len())
            .find(|lane| !passing.contains(lane))
            .unwrap_or(passing.len());
        let is_read_later = is_read_later(number);
        if is_read_later {
            open.push((number, own));
        }
        rows.push(Lines {
            own,
            read,
            passing,
            is_read_later,
        });
    }
    rows
}

fn graph(job: &JobView, plan: &[Stage]) -> Html {
    let reads: Vec<&[u64]> = plan.iter().map(|stage| stage.reads.as_slice()).collect();
    let rows = lay_out(&reads);
    let last_lane = rows.iter().map(|lines| lines.own).max().unwrap_or(0);
    let x = |lane: usize| LANE / 2 + (lane * LANE).min(lane * WIDTH_MAX / last_lane.max(1));
    html! {
        ol.stages aria-label="Stages" {
            @for (stage, lines) in plan.iter().zip(&rows) {
                @let own = x(lines.own);
                li class=(stage.state) {
                    svg width=(x(last_lane) + LANE) aria-hidden="true" {
                        @for lane in &lines.passing {
                            line x1=(x(*lane)) x2=(x(*lane)) y2="100%" {}
                        }
                        @for lane in &lines.read { line x1=(x(*lane)) x2=(own) y2=(DOT) {} }
                        @if lines.is_read_later { line x1=(own) y1=(DOT) x2=(own) y2="100%" {} }
                        circle cx=(own) cy=(DOT) r="6" {}
                    }
                    (card(job, stage))
                }
            }
        }
    }
}

fn card(job: &JobView, stage: &Stage) -> Html {
    let reads: Vec<String> = stage.reads.iter().map(u64::to_string).collect();
    html! {
        div.card {
            div {
                strong {
                    @if stage.is_survey { "Survey" } @else { "Stage " (stage.number) }
                    @if job.programs.len() > 1 { " of step " (stage.step + 1) }
                }
                " " (state(&stage.state.to_string()))
                @if stage.is_skewed() { " " (state("skewed")) }
                @if !reads.is_empty() { span.quiet { " reads stage " (reads.join(", ")) } }
                ul { @for operator in &stage.operators { li { code { (text(operator)) } } } }
            }
            div {
                dl {
                    @for (label, figure) in stage.figures() {
                        div { dt { (label) } dd { (figure) } }
                    }
                }
                @if stage.state == StageState::Running {
                    progress aria-label="Tasks" max=(stage.tasks.max(1)) value=(stage.tasks_done) {}
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_of_a_stage_reaches_all_its_readers_and_no_other_dot() {
        let rows = lay_out(&[&[], &[], &[1, 2], &[1, 3]]);
        let lanes: Vec<_> = rows
            .iter()
            .map(|row| (row.own, row.read.clone(), row.passing.clone()))
            .collect();
        assert_eq!(
            lanes,
            [
                (0, vec![], vec![]),
                (1, vec![], vec![0]),
                (1, vec![0, 1], vec![0]),
                (0, vec![0, 1], vec![])
            ]
        );
        assert!(rows[2].is_read_later && !rows[3].is_read_later);
    }
}
