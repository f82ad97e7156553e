//! Computes the diff between two versions of a page, so that browsers receive only what changed.
//!
//! A change is a JSON list of steps. Each step has new text, followed by a range to copy from the
//! old page: `[["<tr>…</tr>", 120, 4096]]`. The new page is the concatenation of all steps.

use std::collections::BTreeMap;
use std::mem;
use std::ops::Range;

use serde_json::{Value, json};

/// Pages are split after each of these strings. The newline is for drawings.
const ENDS: [&str; 6] = ["</form>", "<tbody>", "</tr>", "</dd>", "</p>", "\n"];

/// New text, followed by a range to copy from the old page.
type Step = (String, Range<usize>);

/// Returns the change from one page to another. Positions count in UTF-16, as in browsers.
pub fn change(old: &str, new: &str) -> String {
    let mut end = 0;
    let old = pieces(old).into_iter().map(|piece| {
        let start = end;
        end += piece.encode_utf16().count();
        (piece, start..end)
    });
    let old: Vec<(&str, Range<usize>)> = old.collect();
    let places: BTreeMap<&str, usize> = (0..)
        .zip(&old)
        .map(|(at, (piece, _))| (*piece, at))
        .collect();
    let mut steps: Vec<Step> = Vec::new();
    let mut step = Step::default();
    let mut next = 0;
    for piece in pieces(new) {
        // A piece may occur several times. Prefer the occurrence that extends the current range.
        let is_next = old.get(next).is_some_and(|(known, _)| *known == piece);
        let place = match is_next {
            true => Some(next),
            false => places.get(piece).copied(),
        };
        let Some(place) = place else {
            if !step.1.is_empty() {
                steps.push(mem::take(&mut step));
            }
            step.0.push_str(piece);
            next += 1;
            continue;
        };
        let range = &old[place].1;
        if step.1.is_empty() {
            step.1 = range.clone();
        } else if step.1.end == range.start {
            step.1.end = range.end;
        } else {
            steps.push(mem::replace(&mut step, (String::new(), range.clone())));
        }
        next = place + 1;
    }
    steps.push(step);
    let steps = steps.into_iter();
    let steps: Value = steps
        .map(|(new, old)| json!([new, old.start, old.end]))
        .collect();
    steps.to_string()
}

/// Cuts a page into pieces, each of which is sent as a whole.
fn pieces(page: &str) -> Vec<&str> {
    let mut pieces = vec![page];
    for end in ENDS {
        let shorter = pieces.into_iter().flat_map(|it| it.split_inclusive(end));
        pieces = shorter.collect();
    }
    pieces
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Applies a change the way `live.js` does.
    fn apply(old: &str, change: &str) -> String {
        let old: Vec<u16> = old.encode_utf16().collect();
        let steps: Vec<(String, usize, usize)> = serde_json::from_str(change).unwrap();
        let steps = steps.into_iter();
        let texts = steps.map(|(new, from, to)| new + &String::from_utf16(&old[from..to]).unwrap());
        texts.collect()
    }

    /// Returns a page with a row for each job.
    fn page(jobs: &[(u32, &str)]) -> String {
        let rows = jobs.iter();
        let rows = rows.map(|(job, state)| format!("<tr><td>job-{job}</td><td>{state}</td></tr>"));
        let rows: String = rows.collect();
        format!("<h1>Jöbs 🦀</h1><table><tbody>{rows}</tbody></table><p>the end</p>")
    }

    #[test]
    fn only_new_rows_are_sent() {
        let old = page(&[(3, "running"), (2, "failed"), (1, "done")]);
        for (new, sent, not_sent) in [
            (
                page(&[(3, "done"), (2, "failed"), (1, "done")]),
                "job-3",
                "job-2",
            ),
            (
                page(&[(4, "queued"), (3, "running"), (2, "failed")]),
                "job-4",
                "job-2",
            ),
            (page(&[(1, "done"), (2, "failed")]), "", "job-2"),
            (old.clone(), "", "job"),
        ] {
            let change = change(&old, &new);
            assert_eq!(apply(&old, &change), new, "{change}");
            assert!(
                change.contains(sent) && !change.contains(not_sent),
                "{change}"
            );
        }
    }

    #[test]
    fn any_page_can_follow_any_other() {
        let pages = [
            "",
            "\n",
            "a",
            "<p>a</p><p>a</p>\n<p>b</p>",
            "<p>b</p><p>a</p><p>a</p>ä\n\n",
        ];
        for old in pages {
            for new in pages {
                assert_eq!(apply(old, &change(old, new)), new, "{old:?} to {new:?}");
            }
        }
    }
}
