//! Tells from its placeholders whether the next run of a job makes up for skipped times.
//!
//! `apply` reads the answer, so a change of these rules needs a new level.

use vivat_shared::query::QUERY;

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

    let syntax = schedule.syntax();
    let has_input_named_after = |end| {
        job.inputs_and_side_files()
            .any(|input| is_named_after(end, &pieces(&input.path, syntax)))
    };
    if has_input_named_after(WindowEnd::Previous) {
        return Coverage::OnePeriod;
    }
    if texts(job).any(|text| has_lower_bound(&pieces(&text, syntax))) {
        return Coverage::Window;
    }

    let selects_previous = job
        .steps
        .iter()
        .filter_map(|step| step.parameters.get(QUERY))
        .any(|query| has_equality(&pieces(query, syntax)));
    let has_both_ends = ends.contains(&WindowEnd::Previous) && ends.contains(&WindowEnd::Due);
    if has_both_ends && !selects_previous && !has_input_named_after(WindowEnd::Due) {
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

/// Returns true for a path with only this end, like `sales-{previous:%F}.csv`. A URL may ask for a
/// range in its query.
fn is_named_after(end: WindowEnd, path: &[Piece<'_>]) -> bool {
    let is_query = |piece: &Piece<'_>| matches!(piece, Piece::Text(text) if text.contains('?'));
    let ends: Vec<WindowEnd> = path
        .iter()
        .take_while(|piece| !is_query(piece))
        .filter_map(Piece::end)
        .collect();
    !ends.is_empty() && ends.iter().all(|own| *own == end)
}

/// Returns true if a text has `{previous}` as an instant, or compares with it as in
/// `day >= date '{previous:%F}'`.
fn has_lower_bound(text: &[Piece<'_>]) -> bool {
    uses_of_previous(text)
        .any(|(before, format)| format.is_none() || matches!(last_operator(before), ">" | ">="))
}

/// Returns true if a query selects one period, as in `day = '{previous:%F}'`.
fn has_equality(query: &[Piece<'_>]) -> bool {
    uses_of_previous(query)
        .any(|(before, _)| before.ends_with('\'') && last_operator(before) == "=")
}

/// Returns the text before each `{previous}`, and its format.
fn uses_of_previous<'t>(text: &[Piece<'t>]) -> impl Iterator<Item = (&'t str, Option<&'t str>)> {
    text.array_windows().filter_map(|pair| match *pair {
        [
            Piece::Text(before),
            Piece::Placeholder {
                end: WindowEnd::Previous,
                format,
                ..
            },
        ] => Some((before, format)),
        _ => None,
    })
}

/// Returns the comparison after which a text has only quotes and one word, such as a type or a
/// function. It is empty if there is none.
fn last_operator(text: &str) -> &str {
    let text = text
        .trim_end_matches(|last: char| last.is_whitespace() || "'\"(".contains(last))
        .trim_end_matches(|last: char| last.is_ascii_alphabetic() || last == '_')
        .trim_end();
    &text[text.trim_end_matches(['<', '>', '=', '!']).len()..]
}
