//! Pagination of long lists. The `from` parameter of the address says where the shown part begins.

use std::ops::Range;

use maud::{Html, html};
use vivat_shared::shown::thousands;
use vivat_view::failure::Failure;

use super::address::Address;

/// Returns the position at which the shown part of a list begins.
pub fn from(address: &Address) -> Result<u32, Failure> {
    let from = address.get("from").map_or(Ok(0), str::parse::<u32>);
    from.map_err(|error| Failure::usage(format!("from: {error}")))
}

/// A part of a long list.
pub struct Pagination {
    pub shown: Range<usize>,
    /// Length of the whole list.
    pub all: usize,
    /// Maximum number of entries in a part.
    pub step: usize,
    pub what: &'static str,
}

impl Pagination {
    /// Says which part this is, with links to the parts before and after it. Returns nothing if the
    /// whole list is shown.
    pub fn links(&self, address: &Address) -> Html {
        let (shown, all) = (&self.shown, self.all);
        let before = shown.start.saturating_sub(self.step);
        // The browser stays at a list whose heading has this id.
        let link = |from: usize| {
            let from = if from == 0 {
                String::new()
            } else {
                from.to_string()
            };
            format!("{}#{}", address.with(&[("from", &from)]), self.what)
        };
        html! {
            @if shown.len() < all {
                nav.pages aria-label="Parts of the list" {
                    @if shown.start > 0 { a rel="prev" href=(link(before)) { "← Before" } " " }
                    @if shown.is_empty() { "None of " (thousands(all as u64)) " " (self.what) "." }
                    @else {
                        (thousands(shown.start as u64 + 1)) "–" (thousands(shown.end as u64))
                        " of " (thousands(all as u64))
                    }
                    @if shown.end < all && !shown.is_empty() {
                        " " a rel="next" href=(link(shown.end)) { "Next →" }
                    }
                }
            }
        }
    }
}
