//! The time axis of a timeline, and what is marked on it.
//!
//! Positions are percentages of the width. So a whole timeline fits any page, and its text keeps
//! its size.

use vivat_shared::timeline::LeaderChange;

use super::line;
use crate::timeline::describe_change;

/// The margin on each side, in percent.
pub(super) const MARGIN: f64 = 1.5;
/// The room above the lanes for the labels of leaders.
pub const ABOVE: u32 = 22;
/// The room below them for the labels of the axis.
pub const BELOW: u32 = 22;
/// How the time without a leader is shaded.
pub(super) const OUTAGE: &str = "fill='#d80' fill-opacity='0.22'";
/// About how many marks the axis has.
const MARKS: u32 = 10;
/// About how wide a label is on a narrow page, in percent.
const LABEL: f64 = 22.0;

/// Converts milliseconds to positions.
pub struct Scale {
    /// The time at the right edge.
    pub end_ms: u32,
}

impl Scale {
    /// Returns a scale that ends at a mark.
    pub(super) fn rounded(end_ms: u32) -> Self {
        Self {
            end_ms: end_ms
                .checked_next_multiple_of(between_marks_ms(end_ms))
                .unwrap_or(end_ms),
        }
    }

    /// Returns the position of a time, in percent.
    pub fn x(&self, at_ms: u32) -> f64 {
        let share = f64::from(at_ms.min(self.end_ms)) / f64::from(self.end_ms.max(1));
        MARGIN + share * (100.0 - 2.0 * MARGIN)
    }

    /// Returns the attributes that place a rectangle. A gap keeps neighbours apart.
    pub fn between(&self, from_ms: u32, until_ms: u32) -> String {
        const GAP: f64 = 0.1;
        let x = self.x(from_ms);
        let width = (self.x(until_ms) - x - GAP).max(GAP);
        format!("x='{x:.2}%' width='{width:.2}%'")
    }

    /// Returns the attributes that place a label beside a time, on the side that has room.
    fn beside(&self, at_ms: u32) -> String {
        let x = self.x(at_ms);
        let side = if x + LABEL < 100.0 {
            "dx='4'"
        } else {
            "dx='-4' text-anchor='end'"
        };
        format!("x='{x:.2}%' {side}")
    }

    /// Draws the marks. A narrow page hides every second label, by its class.
    pub fn draw_marks(&self, text: &mut String, top: u32, bottom: u32) {
        let times_ms = (0..=self.end_ms).step_by(between_marks_ms(self.end_ms) as usize);
        for (at_ms, class) in times_ms.zip(["major", "minor"].into_iter().cycle()) {
            let (x, seconds, below) = (self.x(at_ms), f64::from(at_ms) / 1_000.0, bottom + 14);
            let anchor = match x {
                ..5.0 => "start",
                95.0.. => "end",
                _ => "middle",
            };
            line(
                text,
                &format!(
                    "<line x1='{x:.2}%' y1='{top}' x2='{x:.2}%' y2='{bottom}' \
                     stroke='currentColor' stroke-opacity='0.15'/><text class='{class}' \
                     x='{x:.2}%' y='{below}' text-anchor='{anchor}'>{seconds} s</text>"
                ),
            );
        }
    }

    /// Shades the times without a leader, and marks when each leader began.
    pub fn draw_leaders(&self, text: &mut String, changes: &[LeaderChange], top: u32, bottom: u32) {
        let (from, above) = (top - 18, top - 6);
        for (number, change) in changes.iter().enumerate() {
            let (x, seat, title) = (self.x(change.at_ms), change.seat.0, describe_change(change));
            if change.outage_ms > 0 {
                let (place, height) = (
                    self.between(change.outage().start, change.at_ms),
                    bottom - from,
                );
                line(
                    text,
                    &format!(
                        "<rect class='outage' {place} y='{from}' height='{height}' {OUTAGE}>\
                         <title>{title}</title></rect>"
                    ),
                );
            }
            line(
                text,
                &format!(
                    "<line x1='{x:.2}%' y1='{from}' x2='{x:.2}%' y2='{bottom}' stroke='#d80' \
                     stroke-dasharray='4 3'><title>{title}</title></line>"
                ),
            );
            // Of labels that would overlap, the last one stays.
            if changes
                .get(number + 1)
                .is_none_or(|next| self.x(next.at_ms) - x > LABEL)
            {
                let place = self.beside(change.at_ms);
                line(
                    text,
                    &format!(
                        "<text {place} y='{above}'>seat {seat} leads<title>{title}</title></text>"
                    ),
                );
            }
        }
    }

    /// Marks when the worker of some lanes was given up.
    pub fn loss_of_worker(&self, at_ms: u32, top: u32, height: u32) -> String {
        let (x, place, y) = (self.x(at_ms), self.beside(at_ms), top + height / 2 + 4);
        format!(
            "<rect x='{x:.2}%' y='{top}' width='2' height='{height}' fill='#e5484d'/>\
             <text {place} y='{y}'>worker lost</text>"
        )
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
    use super::*;

    #[test]
    fn marks_stand_at_round_numbers() {
        assert_eq!(
            [1, 2, 3, 6, 11, 250, 1_001].map(nice),
            [1, 2, 5, 10, 20, 500, 2_000]
        );
    }
}
