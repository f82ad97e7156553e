//! Draws a timeline: a lane for each slot, a bar for each attempt that ran in it.
//!
//! Plain SVG, without scripts and fonts of its own. A bar begins when its attempt began to run, and
//! its tooltip describes the attempt. A thin strip below the slots of a worker shows when attempts
//! waited there. A line through all lanes marks when another master began to lead: attempts whose
//! bars cross it continued.

use std::collections::{BTreeMap, BTreeSet};

use vivat_shared::activity::AttemptRun;
use vivat_shared::ids::{TaskKind, WorkerId};
use vivat_shared::timeline::{AttemptEnd, LeaderChange};

use crate::timeline::seconds;

/// The width of a timeline.
pub const WIDTH: u32 = 1_200;
const LEFT: u32 = 150;
const RIGHT: u32 = 20;
const TOP: u32 = 70;
const LANE: u32 = 16;
/// The height of the strip that shows waiting attempts.
const STRIP: u32 = 3;
const GAP: u32 = 8;
/// About how many marks the time axis has.
const MARKS: u32 = 10;
/// The difference in hue between one step and the next.
const STEP_HUE: u32 = 22;
/// Maximum length of a worker's name beside its lanes.
const NAME_LETTERS_MAX: usize = 20;

/// What is drawn.
#[derive(Debug)]
pub struct Drawing<'a> {
    /// The heading.
    pub title: &'a str,
    /// Sorted by worker.
    pub runs: &'a [AttemptRun],
    /// Masters that became leader meanwhile.
    pub leaders: &'a [LeaderChange],
    /// When the job ended, or now. Attempts that have not ended are drawn until then.
    pub end_ms: u32,
    /// Names of workers. A worker without one is shown by its id.
    pub names: &'a BTreeMap<WorkerId, String>,
    /// True for a separate file. A drawing that is part of a page takes the page's colours.
    pub alone: bool,
}

/// Draws a timeline as SVG.
pub fn svg(drawing: &Drawing<'_>) -> String {
    let end_ms = drawing.end_ms.max(1);
    // On a page the axis ends at a mark. So the bars of a running job stay where they are for a
    // while, and browsers get only the new ones.
    let at_mark = end_ms.checked_next_multiple_of(between_marks_ms(end_ms));
    let scale = Scale {
        end_ms: at_mark.filter(|_| !drawing.alone).unwrap_or(end_ms),
    };
    let mut bars = String::new();
    let mut top = TOP;
    let by_worker = |one: &AttemptRun, next: &AttemptRun| one.span.worker == next.span.worker;
    for runs in drawing.runs.chunk_by(by_worker) {
        top += draw_worker(&mut bars, &scale, drawing, runs, top) + GAP;
    }
    let height = top + 30;
    let mut text = begin(WIDTH, height, "Timeline", drawing.alone);
    let title = escape(drawing.title);
    line(
        &mut text,
        &format!("<text x='8' y='20' font-size='15'>{title}: attempts by slot</text>"),
    );
    legend(&mut text, drawing.runs);
    axis(&mut text, &scale, TOP, top);
    text.push_str(&bars);
    for change in drawing.leaders {
        line(&mut text, &change_of_leader(&scale, change, top));
    }
    line(&mut text, "</svg>");
    text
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

/// Converts milliseconds to coordinates.
pub struct Scale {
    /// The time at the right edge.
    pub end_ms: u32,
}

impl Scale {
    /// Returns the position of a time.
    pub fn x(&self, at_ms: u32) -> u32 {
        let room = u64::from(WIDTH - LEFT - RIGHT);
        let x = u64::from(at_ms.min(self.end_ms)) * room / u64::from(self.end_ms);
        LEFT + u32::try_from(x).unwrap_or(u32::MAX)
    }
}

/// Draws the lanes of a worker, and returns their height.
fn draw_worker(
    bars: &mut String,
    scale: &Scale,
    drawing: &Drawing<'_>,
    runs: &[AttemptRun],
    top: u32,
) -> u32 {
    // Tasks that need no slot have a lane above the others.
    let ran = || runs.iter().filter(|run| run.ran_from_ms.is_some());
    let lanes: BTreeSet<Option<u32>> = ran().map(|run| run.slot).collect();
    let lanes: BTreeMap<Option<u32>, u32> = lanes.into_iter().zip(0..).collect();
    let slots = u32::try_from(lanes.len()).unwrap_or(u32::MAX).max(1) * LANE;
    let worker = runs[0].span.worker;
    worker_name(bars, worker, drawing.names, top + slots / 2 + 4);
    for run in ran() {
        let lane = lanes.get(&run.slot).copied().unwrap_or(0);
        line(bars, &bar(scale, drawing, run, top + lane * LANE));
    }
    for (from_ms, until_ms) in waiting(runs, drawing.end_ms) {
        let (x, y) = (scale.x(from_ms), top + slots);
        let width = scale.x(until_ms).saturating_sub(x).max(1);
        line(
            bars,
            &format!("<rect x='{x}' y='{y}' width='{width}' height='{STRIP}' fill-opacity='0.3'/>"),
        );
    }
    let lost = runs
        .iter()
        .filter(|run| run.span.end == Some(AttemptEnd::Lost));
    for at_ms in BTreeSet::from_iter(lost.filter_map(|run| run.span.ended_ms)) {
        line(bars, &loss_of_worker(scale, at_ms, top, slots));
    }
    slots + STRIP
}

/// Marks when the worker of some lanes was given up.
pub fn loss_of_worker(scale: &Scale, at_ms: u32, top: u32, height: u32) -> String {
    let (x, y) = (scale.x(at_ms), top + height / 2 + 4);
    let (dx, anchor) = if x + 80 < WIDTH {
        (6, "start")
    } else {
        (-4, "end")
    };
    format!(
        "<rect x='{x}' y='{top}' width='2' height='{height}' fill='#e5484d'/>\
         <text x='{x}' y='{y}' dx='{dx}' text-anchor='{anchor}'>worker lost</text>"
    )
}

/// Writes the name of a worker beside its lanes.
pub fn worker_name(
    text: &mut String,
    worker: WorkerId,
    names: &BTreeMap<WorkerId, String>,
    y: u32,
) {
    let name = names.get(&worker).cloned();
    let name = name.unwrap_or_else(|| worker.to_string());
    let mut short: String = name.chars().take(NAME_LETTERS_MAX).collect();
    if short.len() < name.len() {
        short.push('…');
    }
    let (short, name) = (escape(&short), escape(&name));
    line(
        text,
        &format!("<text x='8' y='{y}'>{short}<title>{worker}, {name}</title></text>"),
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

/// Draws the mark for a new leader.
pub fn change_of_leader(scale: &Scale, change: &LeaderChange, bottom: u32) -> String {
    let x = scale.x(change.at_ms.min(scale.end_ms));
    let (top, above) = (TOP - 14, TOP - 17);
    let (seat, term) = (change.seat.0, change.term);
    format!(
        "<line x1='{x}' y1='{top}' x2='{x}' y2='{bottom}' stroke='#d80' stroke-dasharray='4 3'/>\
         <text x='{x}' y='{above}' text-anchor='middle'>seat {seat} leads\
         <title>from {} ms on, term {term}</title></text>",
        change.at_ms
    )
}

fn bar(scale: &Scale, drawing: &Drawing<'_>, run: &AttemptRun, y: u32) -> String {
    let span = &run.span;
    let from_ms = run.ran_from_ms.unwrap_or(span.began_ms);
    let ended_ms = run.ran_until_ms(drawing.end_ms);
    let x = scale.x(from_ms);
    // A gap keeps neighbours apart.
    let width = scale.x(ended_ms).saturating_sub(x + 1).max(1);
    let height = LANE - 1;
    let round = span.attempt.task.round;
    let fill = colour(round.step, round.round, span.attempt.task.kind);
    let look = look(span.end);
    let end = span.end.map_or("running", AttemptEnd::word);
    let (attempt, waited_ms) = (span.attempt, run.waited_ms(drawing.end_ms));
    format!(
        "<rect x='{x}' y='{y}' width='{width}' height='{height}' fill='{fill}' {look}>\
         <title>{attempt}: {end}, ran from {from_ms} to {ended_ms} ms, waited {waited_ms} ms\
         </title></rect>"
    )
}

/// Returns the style of a bar, which shows how the attempt ended.
fn look(end: Option<AttemptEnd>) -> &'static str {
    match end {
        Some(AttemptEnd::Accepted) => "",
        None => "opacity='0.7'",
        Some(AttemptEnd::Failed) => "stroke='#c00' stroke-width='2'",
        Some(AttemptEnd::Killed) => "opacity='0.35'",
        Some(AttemptEnd::Lost) => "opacity='0.6' stroke='currentColor' stroke-dasharray='3 2'",
    }
}

/// Returns a colour. Its hue encodes the kind of task and the step; every second round is lighter.
fn colour(step: u16, round: u32, kind: TaskKind) -> String {
    // All hues are between green and violet, because red means failure.
    let hue = match kind {
        TaskKind::Map => 212,
        TaskKind::Reduce => 160,
        TaskKind::Plan | TaskKind::Close | TaskKind::Commit | TaskKind::Notify => 270,
    };
    let hue = hue + u32::from(step % 2) * STEP_HUE;
    // Bars must stand out from a white page and from a dark one. Green and yellow look brighter.
    let light = match (hue, round.is_multiple_of(2)) {
        (30..=200, true) => 35,
        (30..=200, false) => 42,
        (_, true) => 50,
        (_, false) => 57,
    };
    format!("hsl({hue},60%,{light}%)")
}

fn legend(text: &mut String, runs: &[AttemptRun]) {
    let tasks = runs.iter().map(|run| run.span.attempt.task);
    let shown: BTreeSet<(u16, TaskKind)> = tasks.map(|it| (it.round.step, it.kind)).collect();
    let several = shown.iter().any(|(step, _)| *step > 0);
    let mut x = 8;
    for (step, kind) in shown {
        let label = if several {
            format!("step {step} {}", kind.word())
        } else {
            kind.word().to_owned()
        };
        legend_entry(text, &mut x, &colour(step, 0, kind), "", &label);
    }
    let ends: BTreeSet<&str> = runs
        .iter()
        .filter_map(|run| run.span.end.map(AttemptEnd::word))
        .collect();
    for end in [AttemptEnd::Failed, AttemptEnd::Killed, AttemptEnd::Lost] {
        if ends.contains(end.word()) {
            legend_entry(text, &mut x, "hsl(0,0%,55%)", look(Some(end)), end.word());
        }
    }
    legend_entry(
        text,
        &mut x,
        "currentColor",
        "fill-opacity='0.3'",
        "some wait",
    );
    if runs.iter().any(|run| run.span.attempt.task.round.round > 0) {
        let words = "every second round is lighter";
        line(text, &format!("<text x='{x}' y='42'>{words}</text>"));
    }
}

fn legend_entry(text: &mut String, x: &mut u32, fill: &str, look: &str, label: &str) {
    let place = *x + 14;
    line(
        text,
        &format!(
            "<rect x='{x}' y='33' width='10' height='10' fill='{fill}' {look}/>\
             <text x='{place}' y='42'>{label}</text>"
        ),
    );
    let letters = u32::try_from(label.len()).unwrap_or(0);
    *x += 30 + letters * 7;
}

/// Draws the marks of the time axis.
pub fn axis(text: &mut String, scale: &Scale, top: u32, bottom: u32) {
    let between_ms = between_marks_ms(scale.end_ms);
    let mut at_ms = 0;
    while at_ms <= scale.end_ms {
        let x = scale.x(at_ms);
        let label = if between_ms.is_multiple_of(1_000) {
            format!("{} s", at_ms / 1_000)
        } else {
            seconds(at_ms)
        };
        let (from, below) = (top.saturating_sub(10), bottom + 14);
        line(
            text,
            &format!(
                "<line x1='{x}' y1='{from}' x2='{x}' y2='{bottom}' stroke='currentColor' \
                 stroke-opacity='0.15'/>\
                 <text x='{x}' y='{below}' text-anchor='middle'>{label}</text>"
            ),
        );
        at_ms = at_ms.saturating_add(between_ms);
        if at_ms == u32::MAX {
            break;
        }
    }
}

/// Returns the time between two marks of an axis.
fn between_marks_ms(end_ms: u32) -> u32 {
    nice(end_ms.div_ceil(MARKS))
}

/// Rounds up to 1, 2 or 5 times a power of ten.
fn nice(number: u32) -> u32 {
    let mut power = 1_u32;
    loop {
        for factor in [1, 2, 5] {
            if let Some(found) = power.checked_mul(factor).filter(|it| *it >= number) {
                return found;
            }
        }
        match power.checked_mul(10) {
            Some(next) => power = next,
            None => return u32::MAX,
        }
    }
}

#[cfg(test)]
mod tests {
    use vivat_shared::activity::runs;
    use vivat_shared::ids::Seat;
    use vivat_shared::timeline::AttemptSpan;

    use super::*;

    fn span(attempt: &str, worker: u32, began_ms: u32, ended_ms: Option<u32>) -> AttemptSpan {
        AttemptSpan {
            time: Default::default(),
            attempt: attempt.parse().expect("an attempt's id"),
            worker: WorkerId(worker),
            began_ms,
            ended_ms,
            end: ended_ms.map(|_| AttemptEnd::Accepted),
        }
    }

    fn draw(spans: &[AttemptSpan], leaders: &[LeaderChange]) -> String {
        svg(&Drawing {
            title: "job-1",
            runs: &runs(spans, &BTreeMap::new()),
            leaders,
            end_ms: 100,
            names: &BTreeMap::from([(WorkerId(2), "a<b>'s".to_owned())]),
            alone: true,
        })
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
        let lane = format!("y='{TOP}' width");
        assert_eq!(drawing.matches(&lane).count(), 3, "{drawing}");
    }

    #[test]
    fn drawing_names_every_worker_and_every_attempt_and_is_closed() {
        let mut failed = span("job-1.1.1.reduce-0.1", 2, 5, Some(9));
        failed.end = Some(AttemptEnd::Failed);
        let change = LeaderChange {
            at_ms: 5,
            term: 7,
            seat: Seat(2),
        };
        let spans = [span("job-1.0.0.map-0.1", 1, 0, Some(10)), failed];
        let drawing = draw(&spans, &[change]);
        for expected in [
            ">worker-1<",
            ">a&lt;b&gt;&#39;s<",
            "job-1.1.1.reduce-0.1: failed, ran from 5 to 9 ms",
            ">step 1 reduce<",
            ">failed<",
            "every second round is lighter",
            ">seat 2 leads<",
            "from 5 ms on, term 7",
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
            let drawing = svg(&Drawing {
                title: "job-1",
                runs: &runs(&spans, &BTreeMap::new()),
                leaders: &[],
                end_ms,
                names: &BTreeMap::new(),
                alone: false,
            });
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

    #[test]
    fn marks_stand_at_round_numbers() {
        assert_eq!(
            [1, 2, 3, 6, 11, 250, 1_001].map(nice),
            [1, 2, 5, 10, 20, 500, 2_000]
        );
    }
}
