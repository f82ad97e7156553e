//! Draws a figure of the last minutes. The drawing stretches to its place, so its labels are text.

use std::fmt::Write as _;

use maud::{Html, html};
use vivat_client::{Usage, UsageSample};

/// The width of the drawing in seconds.
const SECONDS: u32 = 300;

/// Draws values from 0 to `full`. `unit` follows the newest value.
pub fn figure(
    title: &str,
    usage: &Usage,
    full: u32,
    unit: &str,
    value: fn(&UsageSample) -> Option<u32>,
) -> Html {
    let point = |it: &UsageSample| Some((SECONDS.saturating_sub(it.seconds_ago), value(it)?));
    let points: Vec<(u32, u32)> = usage.samples.iter().filter_map(point).collect();
    let full = points.iter().map(|it| it.1).fold(full.max(1), u32::max);
    let mut line = String::new();
    for (x, value) in &points {
        let _infallible = write!(line, "{x},{} ", full - value);
    }
    html! {
        figure.card {
            figcaption {
                h2 { (title) }
                @match usage.samples.last().and_then(value) {
                    Some(value) => strong { (value) (unit) },
                    None => span.quiet { "not known" },
                }
            }
            svg.usage viewBox={ "0 0 " (SECONDS) " " (full) } preserveAspectRatio="none"
                role="img" aria-label={ (title) " in the last five minutes" } {
                @if let [(first, _), .., (last, _)] = points[..] {
                    polygon points={ (line) (last) "," (full) " " (first) "," (full) } {}
                    polyline points=(line) {}
                }
            }
            div.ends.quiet { span { "5 minutes ago" } span { "now" } }
        }
    }
}

/// Draws how many of the slots were busy.
pub fn slots(usage: &Usage, slots: u32) -> Html {
    figure("Busy slots", usage, slots, &format!(" of {slots}"), |it| {
        Some(it.busy_slots)
    })
}
