//! Looks for two texts that a guessed type would make one value.
//!
//! It runs only for a key whose [form](crate::source::Form) leaves that open, when a merge creates
//! its table. It keeps two hashes of each value, and reads the key once for each million rows.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use vivat_engine::EngineError;
use vivat_engine::scalar::{Moment, Numeral, is_missing, time_of_day};

/// So many values take about 35 MB.
const VALUES_AT_ONCE: u64 = 1_000_000;
const PASSES_MAX: u64 = 16;
/// The search is for at most so many rows.
pub(super) const ROWS_MAX: u64 = VALUES_AT_ONCE * PASSES_MAX;

/// Passes all texts of a key to a function.
pub(super) type ReadTexts<'r> = &'r dyn Fn(&mut dyn FnMut(&str)) -> Result<(), EngineError>;

/// Returns two spellings of one value, if about `rows` texts have any.
pub(super) fn find(
    read: ReadTexts<'_>,
    rows: u64,
    is_float: bool,
) -> Result<Option<[String; 2]>, EngineError> {
    let passes = rows.div_ceil(VALUES_AT_ONCE).max(1);
    for pass in 0..passes {
        let mut spellings = HashMap::new();
        let mut later = None;
        read(&mut |text| {
            if let Some(value) = hash_of_value(text, is_float)
                && value % passes == pass
                && later.is_none()
                && *spellings.entry(value).or_insert(hash(text)) != hash(text)
            {
                later = Some((value, text.to_owned()));
            }
        })?;

        if let Some((value, later)) = later {
            let mut first = None;
            read(&mut |text| {
                if first.is_none() && hash_of_value(text, is_float) == Some(value) {
                    first = Some(text.to_owned());
                }
            })?;
            return Ok(Some([first.unwrap_or_default(), later]));
        }
    }
    Ok(None)
}

/// Returns `None` for a text that becomes null.
fn hash_of_value(text: &str, is_float: bool) -> Option<u64> {
    let text = text.trim_ascii();
    let bytes = text.as_bytes();
    if is_missing(text) {
        return None;
    }
    if is_float && let Ok(float) = text.parse::<f64>() {
        // Adding zero makes 0 of -0.
        return Some(hash((float + 0.0).to_bits()));
    }
    if let Some(number) = Numeral::parse(bytes) {
        let zeros = number
            .whole
            .iter()
            .take_while(|digit| **digit == b'0')
            .count();
        let places = number.part.iter().rposition(|digit| *digit != b'0');
        let whole = &number.whole[zeros..];
        let part = &number.part[..places.map_or(0, |last| last + 1)];
        let is_zero = whole.is_empty() && part.is_empty();
        return Some(hash((number.is_negative && !is_zero, whole, part)));
    }
    let time = Moment::iso(bytes)
        .map(Moment::elapsed)
        .or_else(|| time_of_day(bytes));
    Some(time.map_or_else(
        || hash(text.to_ascii_lowercase()),
        |time| hash(time.as_nanos()),
    ))
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
