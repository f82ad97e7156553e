//! Draws a timeline: a lane for each slot, a bar for each attempt that ran in it.
//!
//! Plain SVG, without scripts and fonts of its own. A bar begins when its attempt began to run, and
//! its tooltip describes the attempt. A thin strip below the slots of a worker shows when attempts
//! waited there. The time without a leader is shaded, and a line marks when the next one began:
//! attempts whose bars cross it continued.

pub mod axis;
mod legend;

use std::collections::{BTreeMap, BTreeSet};

use vivat_shared::activity::AttemptRun;
use vivat_shared::ids::WorkerId;
use vivat_shared::timeline::AttemptEnd;

use self::axis::{ABOVE, BELOW, MARGIN, Scale};
use self::legend::{DISCARDED_LOOK, colour, look};
use crate::timeline::{Attempts, DISCARDED};
use crate::worker_names::WorkerNames;

/// The width of a timeline in a file.
const WIDTH: u32 = 1_200;
const TITLE: u32 = 33;
/// The height of a worker's name above its lanes.
pub const NAME: u32 = 17;
const LANE: u32 = 16;
/// The height and the style of the strip that shows waiting attempts.
const STRIP: u32 = 3;
const WAITING: &str = "fill-opacity='0.3'";

/// Draws a timeline as a file.
pub fn file(title: &str, attempts: &Attempts, names: &WorkerNames) -> String {
    let title = escape(title);
    let mut body =
        format!("<text x='{MARGIN}%' y='20' font-size='15'>{title}: attempts by slot</text>\n");
    let top = legend::draw(&mut body, attempts, TITLE);
    let scale = Scale {
        end_ms: attempts.end_ms,
    };
    let height = draw(&mut body, &scale, attempts, names, top + ABOVE);
    begin(WIDTH, height, "Timeline", true) + &body + "</svg>\n"
}

/// Draws a timeline as a part of a page, in the page's width and colours.
pub fn in_page(attempts: &Attempts, names: &WorkerNames) -> String {
    // The axis ends at a mark. So the bars of a running job stay where they are for a while, and
    // browsers get only the new ones.
    let mut body = String::new();
    let height = draw(
        &mut body,
        &Scale::rounded(attempts.end_ms),
        attempts,
        names,
        ABOVE,
    );
    legend::html(attempts) + &stretched(height, &body)
}

/// Wraps the body of a timeline, so that it takes the width of its page.
pub fn stretched(height: u32, body: &str) -> String {
    format!(
        "<svg width='100%' height='{height}' font-size='11' fill='currentColor' role='img' \
         aria-label='Timeline'>\n{body}</svg>\n"
    )
}

/// Draws the lanes from `top` on, and returns the height of the whole drawing.
fn draw(
    text: &mut String,
    scale: &Scale,
    attempts: &Attempts,
    names: &WorkerNames,
    top: u32,
) -> u32 {
    let (mut bars, mut bottom) = (String::new(), top);
    for runs in attempts
        .runs
        .chunk_by(|one, next| one.span.worker == next.span.worker)
    {
        worker_name(&mut bars, runs[0].span.worker, names, bottom);
        bottom += NAME + draw_worker(&mut bars, scale, attempts, runs, bottom + NAME);
    }
    scale.draw_marks(text, top, bottom);
    scale.draw_leaders(text, &attempts.leaders, top, bottom);
    text.push_str(&bars);
    bottom + BELOW
}

/// Begins an SVG. Screen readers read the label.
pub fn begin(width: u32, height: u32, label: &str, alone: bool) -> String {
    let mut text = format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='{width}' height='{height}' \
         viewBox='0 0 {width} {height}' font-family='sans-serif' font-size='11' \
         fill='currentColor' role='img' aria-label='{label}'>\n"
    );
    if alone {
        line(&mut text, "<rect width='100%' height='100%' fill='white'/>");
    }
    text
}

/// Appends a line.
pub fn line(text: &mut String, content: &str) {
    text.push_str(content);
    text.push('\n');
}

/// Escapes a text for SVG.
pub fn escape(text: &str) -> String {
    let shown = vivat_shared::shown::shown(text);
    shown
        .replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('\'', "&#39;")
        .replace('"', "&quot;")
}

/// Draws the lanes of a worker, and returns their height.
fn draw_worker(
    bars: &mut String,
    scale: &Scale,
    attempts: &Attempts,
    runs: &[AttemptRun],
    top: u32,
) -> u32 {
    // Tasks that need no slot have a lane above the others.
    let ran = || runs.iter().filter(|run| run.ran_from_ms.is_some());
    let lanes: BTreeSet<Option<u32>> = ran().map(|run| run.slot).collect();
    let lanes: BTreeMap<Option<u32>, u32> = lanes.into_iter().zip(0..).collect();
    let slots = u32::try_from(lanes.len()).unwrap_or(u32::MAX).max(1) * LANE;
    for run in ran() {
        let lane = lanes.get(&run.slot).copied().unwrap_or(0);
        line(bars, &bar(scale, attempts, run, top + lane * LANE));
    }
    for (from_ms, until_ms) in waiting(runs, attempts.end_ms) {
        let (place, y) = (scale.between(from_ms, until_ms), top + slots);
        line(
            bars,
            &format!("<rect {place} y='{y}' height='{STRIP}' {WAITING}/>"),
        );
    }
    let lost = runs
        .iter()
        .filter(|run| run.span.end == Some(AttemptEnd::Lost));
    for at_ms in BTreeSet::from_iter(lost.filter_map(|run| run.span.ended_ms)) {
        line(bars, &scale.loss_of_worker(at_ms, top, slots));
    }
    slots + STRIP
}

/// Writes the name of a worker above its lanes. One without a name is shown by its id.
pub fn worker_name(text: &mut String, worker: WorkerId, names: &WorkerNames, top: u32) {
    let name = names
        .get(&worker)
        .map_or_else(|| worker.to_string(), |name| escape(name));
    let y = top + NAME - 4;
    line(
        text,
        &format!("<text x='{MARGIN}%' y='{y}'>{name}<title>{worker}</title></text>"),
    );
}

/// Returns the times at which some attempt waited, without overlaps.
fn waiting(runs: &[AttemptRun], end_ms: u32) -> Vec<(u32, u32)> {
    let mut waits: Vec<(u32, u32)> = runs
        .iter()
        .map(|run| (run.span.began_ms, run.span.began_ms + run.waited_ms(end_ms)))
        .filter(|(from_ms, until_ms)| from_ms < until_ms)
        .collect();
    waits.sort_unstable();
    let mut merged: Vec<(u32, u32)> = Vec::new();
    for (from_ms, until_ms) in waits {
        match merged.last_mut() {
            Some(last) if from_ms <= last.1 => last.1 = last.1.max(until_ms),
            _ => merged.push((from_ms, until_ms)),
        }
    }
    merged
}

fn bar(scale: &Scale, attempts: &Attempts, run: &AttemptRun, y: u32) -> String {
    let span = &run.span;
    let from_ms = run.ran_from_ms.unwrap_or(span.began_ms);
    let ended_ms = run.ran_until_ms(attempts.end_ms);
    let place = scale.between(from_ms, ended_ms);
    let height = LANE - 1;
    let round = span.attempt.task.round;
    let fill = colour(round.step, round.round, span.attempt.task.kind);
    let (look, end) = if attempts.discarded.contains(&span.attempt) {
        (DISCARDED_LOOK, DISCARDED)
    } else {
        (look(span.end), span.end.map_or("running", AttemptEnd::word))
    };
    let why = span
        .kill_reason
        .map_or_else(String::new, |reason| format!("; {}", reason.text()));
    let (attempt, waited_ms) = (span.attempt, run.waited_ms(attempts.end_ms));
    format!(
        "<rect {place} y='{y}' height='{height}' fill='{fill}' {look}>\
         <title>{attempt}: {end}, ran from {from_ms} to {ended_ms} ms, waited {waited_ms} ms\
         {why}</title></rect>"
    )
}

#[cfg(test)]
mod tests {
    use vivat_shared::activity::runs;
    use vivat_shared::ids::Seat;
    use vivat_shared::timeline::{AttemptSpan, LeaderChange};

    use super::*;

    fn span(attempt: &str, worker: u32, began_ms: u32, ended_ms: Option<u32>) -> AttemptSpan {
        AttemptSpan {
            time: Default::default(),
            attempt: attempt.parse().expect("an attempt's id"),
            worker: WorkerId(worker),
            began_ms,
            ended_ms,
            end: ended_ms.map(|_| AttemptEnd::Accepted),
            kill_reason: None,
        }
    }

    fn draw(spans: &[AttemptSpan], leaders: &[LeaderChange]) -> String {
        let attempts = Attempts {
            runs: runs(spans, &BTreeMap::new()),
            leaders: leaders.to_vec(),
            end_ms: 100,
            ..Attempts::default()
        };
        file(
            "job-1",
            &attempts,
            &BTreeMap::from([(WorkerId(2), "a<b>'s".to_owned())]),
        )
    }

    #[test]
    fn attempts_that_were_granted_together_lie_in_one_lane_behind_one_another() {
        let spans = [
            span("job-1.0.0.map-0.1", 1, 0, Some(10)),
            span("job-1.0.0.map-1.1", 1, 0, Some(20)),
            span("job-1.0.0.map-2.1", 1, 10, None),
        ];
        let drawing = draw(&spans, &[]);
        for expected in [
            "map-0.1: accepted, ran from 0 to 10 ms, waited 0 ms",
            "map-1.1: accepted, ran from 10 to 20 ms, waited 10 ms",
            "map-2.1: running, ran from 20 to 100 ms, waited 10 ms",
        ] {
            assert!(drawing.contains(expected), "no {expected} in {drawing}");
        }
        let bars = drawing.lines().filter(|line| line.contains(".map-"));
        let lanes: BTreeSet<_> = bars
            .filter_map(|bar| bar.split(' ').find(|word| word.starts_with("y=")))
            .collect();
        assert_eq!(lanes.len(), 1, "{drawing}");
    }

    #[test]
    fn drawing_names_every_worker_and_every_attempt_and_is_closed() {
        let mut failed = span("job-1.1.1.reduce-0.1", 2, 5, Some(9));
        failed.end = Some(AttemptEnd::Failed);
        let change = LeaderChange {
            at_ms: 5,
            term: 7,
            seat: Seat(2),
            outage_ms: 4,
        };
        let spans = [span("job-1.0.0.map-0.1", 1, 0, Some(10)), failed];
        let drawing = draw(&spans, &[change]);
        for expected in [
            ">worker-1<",
            ">a&lt;b&gt;&#39;s<",
            "job-1.1.1.reduce-0.1: failed, ran from 5 to 9 ms",
            ">step 2 task of every second stage<",
            ">failed<",
            ">no leader<",
            ">seat 2 leads<",
            "from 0.005 s on (term 7), after 0.004 s without a leader",
        ] {
            assert!(drawing.contains(expected), "no {expected} in {drawing}");
        }
        assert!(drawing.ends_with("</svg>\n"));
        let (open, closed) = (
            drawing.matches("<text").count(),
            drawing.matches("</text").count(),
        );
        assert_eq!(open, closed);
    }

    #[test]
    fn bars_of_a_running_job_stay_in_place_on_a_page_until_the_next_mark() {
        let spans = [span("job-1.0.0.map-0.1", 1, 0, Some(50))];
        let bar_at = |end_ms: u32| {
            let attempts = Attempts {
                runs: runs(&spans, &BTreeMap::new()),
                end_ms,
                ..Attempts::default()
            };
            let drawing = in_page(&attempts, &BTreeMap::new());
            let bar = drawing.lines().find(|line| line.contains("map-0.1"));
            bar.expect("it is drawn").to_owned()
        };
        assert_eq!(bar_at(101), bar_at(120));
        assert_ne!(bar_at(120), bar_at(121));
    }

    #[test]
    fn drawing_of_nothing_is_a_drawing() {
        assert!(draw(&[], &[]).contains("attempts by slot"));
    }
}
