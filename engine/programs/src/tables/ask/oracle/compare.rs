//! Compares two values by the rules of the manual.

use std::cmp::Ordering;
use std::io;

use super::super::kind::is_doubtful;
use super::value::{Answer, argument, utc_text};
use crate::tables::table::Missing;

/// Returns the order of two values. `is_literal` tells which are texts in the expression.
pub(super) fn compare(
    sides: &[Answer; 2],
    is_literal: [bool; 2],
    missing: &Missing,
    is_equality: bool,
) -> io::Result<Option<Ordering>> {
    if sides.iter().any(|it| matches!(it, Answer::Missing)) {
        return Ok(None);
    }
    let texts = sides.each_ref().map(Answer::text);
    let bytes = Some(texts[0].cmp(&texts[1]));
    let numbers = sides.each_ref().map(Answer::number);
    let times = texts.each_ref().map(|text| utc_text(text));
    let any = |test: &dyn Fn(usize) -> bool| test(0) || test(1);
    let is_text = |at: usize| matches!(sides[at], Answer::Text(_) | Answer::Field(_));
    let is_word = |at: usize| is_text(at) && missing.is_missing(texts[at].as_bytes());
    let is_other = |at: usize| is_word(at) || (numbers[at].is_none() && times[at].is_none());
    let is_odd = |at: usize| is_other(at) && is_doubtful(texts[at].as_bytes());
    let is_period = |at: usize| {
        let text = &texts[at];
        let has_year = text.get(..4).is_some_and(|it| it.parse::<u16>().is_ok());
        let has_month = is_other(at) && !is_odd(at) && text.get(4..5) == Some("-");
        is_text(at) && has_year && (text.len() == 4 || has_month)
    };
    let is_plain = |at: usize| is_other(at) && !is_odd(at) && !is_period(at);
    let is_written = |at: usize| match is_equality {
        true => is_literal[at] && times[1 - at].is_none(),
        false => is_literal[at] && is_plain(at),
    };
    let are_texts = is_text(0) && is_text(1);
    if (are_texts && any(&is_written)) || any(&|at| is_plain(at) && is_plain(1 - at)) {
        return Ok(bytes);
    }
    if any(&is_word) {
        return Ok(bytes.filter(|_| any(&is_odd)));
    }
    if let [Some(a), Some(b)] = &numbers {
        let is_code = |at: usize| texts[at].len() > 1 && texts[at].starts_with('0');
        let is_code = |at: usize| is_code(at) && !texts[at].starts_with("0.");
        return Ok(match is_equality && are_texts && any(&is_code) {
            true => bytes,
            false => Some(a.compare(b)),
        });
    }
    let is_clock = |at: usize| times[at].is_some() && argument(&texts[at]).is_none();
    let lacks_year = |at: usize| argument(&texts[at]).is_some_and(|it| it.0.year() == 0);
    let is_dated = |at: usize| !lacks_year(at) && !is_clock(at);
    let [a, b] = [0, 1].map(|at| match argument(&texts[at]) {
        Some((time, _)) if is_clock(1 - at) => utc_text(&time.time().to_string()),
        None if is_period(at) => Some(texts[at].clone()),
        Some(_) if lacks_year(at) && is_dated(1 - at) => None,
        Some((time, _)) if times[at].is_none() => utc_text(&time.to_string()),
        Some(_) | None => times[at].clone(),
    });
    if let Some((a, b)) = a.zip(b) {
        return Ok(Some(a.cmp(&b)));
    }
    let is_truth = |at: usize| matches!(sides[at], Answer::Truth(_));
    let are_others = is_other(0) && is_other(1);
    match is_equality {
        true if are_others || (any(&is_plain) && !any(&is_truth)) => Ok(bytes),
        false if are_others && any(&is_plain) => Ok(bytes),
        true | false => Err(io::Error::other(format!(
            "`{}` cannot be compared with `{}`",
            texts[0], texts[1]
        ))),
    }
}
