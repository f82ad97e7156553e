//! The colours of a timeline's bars, and the legend that explains them.

use std::collections::BTreeSet;

use vivat_shared::ids::TaskKind;
use vivat_shared::timeline::AttemptEnd;

use super::axis::OUTAGE;
use super::{WAITING, WIDTH, line};
use crate::timeline::{Attempts, DISCARDED, shuffles};

/// The difference in hue between one step and the next.
const STEP_HUE: u32 = 22;
const ROW: u32 = 18;
/// The style of an accepted attempt whose work was done again.
pub(super) const DISCARDED_LOOK: &str = "fill-opacity='0.15' stroke='#d80'";

/// Returns the style of a bar, which shows how the attempt ended.
pub(super) fn look(end: Option<AttemptEnd>) -> &'static str {
    match end {
        Some(AttemptEnd::Accepted) => "",
        None => "opacity='0.7'",
        Some(AttemptEnd::Failed) => "stroke='#c00' stroke-width='2'",
        Some(AttemptEnd::Killed) => "opacity='0.35'",
        Some(AttemptEnd::Lost) => "opacity='0.6' stroke='currentColor' stroke-dasharray='3 2'",
    }
}

/// Returns a colour. Its hue encodes the kind of task and the step; every second round is lighter.
pub(super) fn colour(step: u16, round: u32, kind: TaskKind) -> String {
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

/// Returns the style and the label of each entry.
fn entries(attempts: &Attempts) -> Vec<(String, String)> {
    let spans = || attempts.runs.iter().map(|run| &run.span);
    let shuffled: BTreeSet<u16> = shuffles(spans()).iter().map(|round| round.step).collect();
    let kinds: BTreeSet<(u16, TaskKind, bool)> = spans()
        .map(|span| span.attempt.task)
        .map(|task| {
            (
                task.round.step,
                task.kind,
                task.round.round % 2 == 1 && !task.kind.is_control(),
            )
        })
        .collect();
    let has_steps = kinds.iter().any(|(step, ..)| *step > 0);

    let mut entries = Vec::new();
    for (step, kind, is_second) in kinds {
        let is_stage = kind == TaskKind::Reduce && !shuffled.contains(&step);
        let (task, round) = if is_stage {
            ("task", "stage")
        } else {
            (kind.word(), "round")
        };
        let mut label = task.to_owned();
        if has_steps {
            label = format!("step {} {label}", step + 1);
        }
        if is_second {
            label += &format!(" of every second {round}");
        }
        entries.push((
            format!("fill='{}'", colour(step, is_second.into(), kind)),
            label,
        ));
    }
    let grey = |look: &str| format!("fill='hsl(0,0%,55%)' {look}");
    for end in [AttemptEnd::Failed, AttemptEnd::Killed, AttemptEnd::Lost] {
        if spans().any(|span| span.end == Some(end)) {
            entries.push((grey(look(Some(end))), end.word().to_owned()));
        }
    }
    if !attempts.discarded.is_empty() {
        entries.push((grey(DISCARDED_LOOK), format!("output {DISCARDED}")));
    }
    entries.push((WAITING.to_owned(), "some wait".to_owned()));
    if attempts.leaders.iter().any(|change| change.outage_ms > 0) {
        entries.push((OUTAGE.to_owned(), "no leader".to_owned()));
    }
    entries
}

/// Returns the legend for a page, which wraps it.
pub(super) fn html(attempts: &Attempts) -> String {
    let mut text = "<p class='legend quiet'>".to_owned();
    for (style, label) in entries(attempts) {
        line(
            &mut text,
            &format!(
                "<span><svg width='12' height='12' fill='currentColor' aria-hidden='true'>\
                 <rect x='1' y='1' width='10' height='10' {style}/></svg>{label}</span>"
            ),
        );
    }
    text + "</p>\n"
}

/// Draws the legend of a file from `top` on, and returns where it ends.
pub(super) fn draw(text: &mut String, attempts: &Attempts, top: u32) -> u32 {
    const LEFT: u32 = 18;
    let (mut x, mut y) = (LEFT, top);
    for (style, label) in entries(attempts) {
        let width = 30 + 7 * u32::try_from(label.len()).unwrap_or(0);
        if x + width > WIDTH {
            (x, y) = (LEFT, y + ROW);
        }
        line(
            text,
            &format!(
                "<rect x='{x}' y='{y}' width='10' height='10' {style}/>\
                 <text x='{x}' dx='14' y='{y}' dy='9'>{label}</text>"
            ),
        );
        x += width;
    }
    y + ROW
}
