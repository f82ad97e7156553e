//! Tells from its placeholders whether the next run of a job makes up for skipped times.
//!
//! `apply` reads the answer, so a change of these rules needs a new level.

use super::placeholders::{Piece, WindowEnd, named_ends, pieces, texts};
use crate::state::{Schedule, Schedules};

/// Which rows one run of a job deals with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Coverage {
    /// The job names no time, so each run does all the work.
    Everything,
    /// The job reads from `{previous}` on, however long ago that was.
    Window,
    /// The job takes its time for the name of one period, as in `sales-{due:%F}.csv`.
    OnePeriod,
}

/// Returns what the runs of a schedule cover. In doubt that is one period, because a needless gap
/// can be dismissed, while nobody notices a missing one.
pub(crate) fn coverage(schedule: &Schedule) -> Coverage {
    let job = &schedule.spec.job;
    let ends = named_ends(job, schedule.syntax());
    if ends.is_empty() {
        return Coverage::Everything;
    }

    let mut inputs = job.inputs_and_side_files();
    if inputs.any(|input| is_named_after_previous(&pieces(&input.path, schedule.syntax()))) {
        return Coverage::OnePeriod;
    }
    let has_both_ends = ends.contains(&WindowEnd::Previous) && ends.contains(&WindowEnd::Due);
    if has_both_ends || texts(job).any(|text| has_lower_bound(&pieces(&text, schedule.syntax()))) {
        Coverage::Window
    } else {
        Coverage::OnePeriod
    }
}

/// Returns true if a schedule or one of its followers names a time.
pub(crate) fn names_time(schedules: &Schedules, schedule: &Schedule) -> bool {
    schedules
        .with_followers(schedule)
        .into_iter()
        .any(|own| !named_ends(&own.spec.job, own.syntax()).is_empty())
}

/// Returns true for a path like `sales-{previous:%F}.csv`. A URL may ask for a range in its query.
fn is_named_after_previous(path: &[Piece<'_>]) -> bool {
    let is_query = |piece: &Piece<'_>| matches!(piece, Piece::Text(text) if text.contains('?'));
    let ends: Vec<WindowEnd> = path
        .iter()
        .take_while(|piece| !is_query(piece))
        .filter_map(Piece::end)
        .collect();
    ends.contains(&WindowEnd::Previous) && !ends.contains(&WindowEnd::Due)
}

/// Returns true if a text has `{previous}` as an instant, or compares with it as in
/// `day >= date '{previous:%F}'`.
fn has_lower_bound(text: &[Piece<'_>]) -> bool {
    text.array_windows().any(|pair| match pair {
        [
            Piece::Text(before),
            Piece::Placeholder {
                end: WindowEnd::Previous,
                format,
                ..
            },
        ] => format.is_none() || ends_with_greater(before),
        _ => false,
    })
}

/// Returns true if only quotes and one word, such as a type or a function, follow `>` or `>=`.
fn ends_with_greater(text: &str) -> bool {
    let operator = text
        .trim_end_matches(|last: char| last.is_whitespace() || "'\"(".contains(last))
        .trim_end_matches(|last: char| last.is_ascii_alphabetic() || last == '_')
        .trim_end();
    operator.ends_with(">=") || operator.ends_with('>') && !operator.ends_with("<>")
}
