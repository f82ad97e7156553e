//! Compares two texts of `--newest-by` that may be dates or times as people write them.

use std::cmp::Ordering;

use chrono::Month;
use datafusion::common::{DataFusionError, Result, plan_datafusion_err};
use vivat_engine::scalar::{Moment, Notation, date_pattern, time_key};
use vivat_shared::shown::shown;

/// The positions of the year, the month and the day in the ways to write a date.
const DATE_ORDERS: [[usize; 3]; 3] = [[2, 1, 0], [2, 0, 1], [0, 1, 2]];

/// Returns `None` unless the texts are written dates or times. Fails if their order is a guess.
pub(super) fn compare_times(
    name: &str,
    day_order: Option<Notation>,
    texts: [&str; 2],
) -> Result<Option<Ordering>> {
    let read = |notation: Notation| {
        texts.map(|text| Moment::iso(notation.plain(text)?.as_bytes()).map(Moment::elapsed))
    };
    if let Some([Some(one), Some(other)]) = day_order.map(read) {
        return Ok(Some(one.cmp(&other)));
    }
    let readings = [Notation::DayFirst, Notation::MonthFirst].map(read);
    let orders = readings.map(|[one, other]| Some(one?.cmp(&other?)));
    match orders {
        [Some(order), None] | [None, Some(order)] => return Ok(Some(order)),
        [Some(order), Some(other)] if order == other => return Ok(Some(order)),
        [Some(_), Some(_)] | [None, None] => {}
    }

    let has_date = readings.as_flattened().iter().any(Option::is_some);
    if !has_date && let [Some(one), Some(other)] = texts.map(|text| time_key(text.as_bytes())) {
        return Ok(Some(one.cmp(&other)));
    }
    if let [Some(one), Some(other)] = texts.map(year_and_month) {
        return Ok(Some(one.cmp(&other)));
    }
    if texts.contains(&"") || is_order_of_texts_right(texts) {
        return Ok(None);
    }
    if let [Some(separator), Some(_)] = texts.map(month_and_two_digits) {
        return Err(refusal(name, texts, Some(&format!("%b{separator}%y"))));
    }
    match pattern(texts) {
        None if !has_date => Ok(None),
        pattern => Err(refusal(name, texts, pattern.as_deref())),
    }
}

/// Parses `Sep 2026`, `9/2026` and `2026-9`.
fn year_and_month(text: &str) -> Option<(u32, u32)> {
    let (first, second) = text.trim().split_once([' ', '/', '-'])?;
    let parse = |year: &str, month: &str| {
        let year = year.parse().ok().filter(|year| (1900..2200).contains(year));
        let named = || Some(month.parse::<Month>().ok()?.number_from_month());
        let month = month.parse().ok().or_else(named);
        year.zip(month.filter(|month| (1..=12).contains(month)))
    };
    parse(second, first).or_else(|| parse(first, second))
}

/// Returns the separator of a text like `Sep-26`, whose number may be a day or a year.
fn month_and_two_digits(text: &str) -> Option<&str> {
    let (month, number) = text.split_once([' ', '/', '-'])?;
    let fits = month.parse::<Month>().is_ok() && number.len() == 2 && number.parse::<u8>().is_ok();
    fits.then(|| &text[month.len()..=month.len()])
}

/// Returns true for `2026-01` and `2026-01-31`, and for `10.11.12` and `10.11.13` in any reading.
fn is_order_of_texts_right(texts: [&str; 2]) -> bool {
    let begins_with_year =
        |text: &&str| matches!(text.as_bytes(), [b'0'..=b'9', _, _, b'0'..=b'9', b'-', ..]);
    if texts.iter().all(begins_with_year) {
        return true;
    }
    let three_numbers = |text: &str| -> Option<[u32; 3]> {
        let numbers = text.split(['.', '/', '-']).map(|part| part.parse().ok());
        numbers.collect::<Option<Vec<u32>>>()?.try_into().ok()
    };
    let [Some(one), Some(other)] = texts.map(three_numbers) else {
        return false;
    };
    DATE_ORDERS.iter().all(|positions| {
        let [one, other] = [one, other].map(|parts| positions.map(|position| parts[position]));
        one.cmp(&other) == texts[0].cmp(texts[1])
    })
}

/// Returns a pattern of `strptime` for the texts. A version like `1.2.10` has none.
fn pattern(texts: [&str; 2]) -> Option<String> {
    let is_version =
        |text: &&str| matches!(text.as_bytes(), [_, b'.', ..] | [_, _, b'.', _, b'.', ..]);
    let dates = texts.into_iter().filter(|text| !is_version(text));
    // A pattern that begins with the month comes from a date that shows it.
    dates
        .filter_map(date_pattern)
        .max_by_key(|pattern| pattern.starts_with("%m"))
}

/// A plan has seen only a sample, unless this error makes it read all dates.
fn refusal(name: &str, texts: [&str; 2], pattern: Option<&str>) -> DataFusionError {
    let [name, one, other] = [name, texts[0], texts[1]].map(shown);
    let pattern = pattern.unwrap_or("PATTERN");
    let parsed = format!("strptime({name}, '{pattern}') as {name}");
    plan_datafusion_err!(
        "--newest-by: `{name}` has `{one}` and `{other}` for one key, and their order as dates is \
         not certain: select `{parsed}`, with the order of day and month that is right. If they \
         are no dates, select `'v' || {name} as {name}`. If the table has such values, first merge \
         `select * replace ({parsed}) from 'TABLE'` into it, without --newest-by and --only-new. \
         Nothing was committed"
    )
}
