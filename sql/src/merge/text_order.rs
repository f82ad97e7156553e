//! Compares two texts of `--newest-by` by what they stand for.
//!
//! A table may store `9/30/2026` or `"10"` as it is written, so that is decided for each pair.

use std::cmp::Ordering;

use datafusion::common::{DataFusionError, Result, plan_datafusion_err};
use vivat_engine::scalar::{Moment, Notation, Numeral};
use vivat_shared::shown::shown;

use super::newest::NewestColumn;
use super::written_times::compare_times;

/// A shorter text like `12e3` is more likely a number, unless it begins with a zero.
const HEX_DIGITS_MIN: usize = 8;

/// Fails if their order would be a guess.
pub(super) fn compare_texts(column: &NewestColumn, texts: [&str; 2]) -> Result<Ordering> {
    let name = column.field.name();
    if texts.iter().all(|text| are_digits(text)) {
        // Times like `20260131` and `202601301200` differ only in their precision.
        if texts.iter().all(|text| begins_with_date(text)) {
            return Ok(texts[0].cmp(texts[1]));
        }
        return Ok(compare_digits(texts));
    }
    if are_hex_of_one_width(texts) {
        let [one, other] = texts.map(str::to_ascii_uppercase);
        return Ok(one.cmp(&other));
    }
    if let [Some(one), Some(other)] = texts.map(|text| Moment::iso(text.as_bytes())) {
        return Ok(one.elapsed().cmp(&other.elapsed()));
    }
    if let Some(order) = compare_times(name, column.day_order, texts)? {
        return Ok(order);
    }
    if let Some(order) = compare_numbers(texts) {
        return Ok(order);
    }

    let orders = [Notation::DecimalPoint, Notation::DecimalComma].map(|notation| {
        let [one, other] = texts.map(|text| notation.plain(text));
        compare_numbers([&one?, &other?])
    });
    match orders {
        [Some(one), Some(other)] if one != other => Err(refusal(name, texts)),
        [Some(order), _] | [None, Some(order)] if order.is_ne() => Ok(order),
        _ => compare_parts(texts).ok_or_else(|| refusal(name, texts)),
    }
}

fn are_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns true for counters like SQL Server's `00000000000007E9`, whose `E` is no exponent.
fn are_hex_of_one_width(texts: [&str; 2]) -> bool {
    texts[0].len() == texts[1].len()
        && texts.iter().all(|text| {
            (text.len() >= HEX_DIGITS_MIN || text.starts_with('0'))
                && text.bytes().all(|byte| byte.is_ascii_hexdigit())
        })
}

fn begins_with_date(digits: &str) -> bool {
    let [year, month, day] = [0..4, 4..6, 6..8].map(|part| digits.get(part).unwrap_or_default());
    ("1970".."2100").contains(&year)
        && ("01"..="12").contains(&month)
        && ("01"..="31").contains(&day)
}

/// Compares whole numbers of any length and base.
fn compare_digits(texts: [&str; 2]) -> Ordering {
    let [one, other] = texts.map(|text| text.trim_start_matches('0'));
    one.len().cmp(&other.len()).then_with(|| one.cmp(other))
}

/// Returns `None` unless both are plain numbers. It loses no digit of those without an exponent.
fn compare_numbers(texts: [&str; 2]) -> Option<Ordering> {
    let texts = texts.map(str::trim);
    let [one, other] = texts.map(|text| Numeral::parse(text.as_bytes()));
    let (one, other) = one.zip(other)?;
    let [one_float, other_float] = texts.map(|text| text.parse::<f64>().ok());
    let rounded = one_float?.partial_cmp(&other_float?)?;
    if rounded.is_ne() || one.exponent.or(other.exponent).is_some() {
        return Some(rounded);
    }

    let [one_size, other_size] = texts.map(|text| {
        let unsigned = text.trim_start_matches(['+', '-']);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        (whole, fraction.trim_end_matches('0'))
    });
    let sizes = compare_digits([one_size.0, other_size.0]).then(one_size.1.cmp(other_size.1));
    Some(if one.is_negative {
        sizes.reverse()
    } else {
        sizes
    })
}

/// Compares the first words that differ, in texts like `1.2.10`, `2026-W9` and `0/FFFFFF`. Returns
/// `None` if they may or may not be numbers, and that matters.
fn compare_parts(texts: [&str; 2]) -> Option<Ordering> {
    let as_texts = texts[0].cmp(texts[1]);
    let [one, other] = texts.map(|text| text.split(|sign: char| !sign.is_alphanumeric()));
    let Some(words) = one.zip(other).find(|(one, other)| one != other) else {
        return Some(as_texts);
    };
    let words: [&str; 2] = words.into();
    // Ids of a fixed width, in any base, have the order of their texts.
    if words[0].len() == words[1].len() {
        return Some(as_texts);
    }

    let before = &texts[0][..words[0].as_ptr().addr() - texts[0].as_ptr().addr()];
    let digits = words.map(|word| word.strip_prefix("0x").unwrap_or(word));
    let are_hex = digits
        .iter()
        .all(|word| word.bytes().all(|byte| byte.is_ascii_hexdigit()));
    let numbers = if are_hex {
        digits
    } else {
        first_numbers(words)
    };
    if numbers.contains(&"") {
        return Some(as_texts);
    }
    let as_numbers = compare_digits(numbers).then(as_texts);

    // Behind the only point, digits may be a fraction. In a time, they are one.
    let follows_point = before
        .strip_suffix('.')
        .is_some_and(|start| start.ends_with(|last: char| last.is_ascii_digit()));
    if follows_point && before.contains(':') {
        return Some(as_texts);
    }
    let may_be_fraction = follows_point && texts[0].matches('.').count() == 1;
    let may_be_words = !texts.concat().contains(|sign: char| sign.is_ascii_digit());
    (as_numbers == as_texts || !(may_be_fraction || may_be_words)).then_some(as_numbers)
}

/// Returns the digits at the place where two words begin to differ: `9` and `10` of `rc9` and
/// `rc10`. They are empty where a word has none.
fn first_numbers(words: [&str; 2]) -> [&str; 2] {
    let pairs = words[0].chars().zip(words[1].chars());
    let common: String = pairs
        .take_while(|(one, other)| one == other)
        .map(|(letter, _)| letter)
        .collect();
    let start = common
        .trim_end_matches(|sign: char| sign.is_ascii_digit())
        .len();
    words.map(|word| {
        let rest = &word[start..];
        &rest[..rest.bytes().take_while(u8::is_ascii_digit).count()]
    })
}

fn refusal(name: &str, texts: [&str; 2]) -> DataFusionError {
    let [name, one, other] = [name, texts[0], texts[1]].map(shown);
    plan_datafusion_err!(
        "--newest-by: `{name}` has `{one}` and `{other}` for one key, and it is not certain which \
         is newer: select a number or a time that has the right order, under a new name, and give \
         that to --newest-by, with --add-columns. Nothing was committed"
    )
}

#[cfg(test)]
mod tests {
    use datafusion::arrow::datatypes::{DataType, Field};

    use super::*;

    fn compare(texts: [&str; 2]) -> Option<Ordering> {
        let column = NewestColumn {
            field: Field::new("v", DataType::Utf8, true).into(),
            day_order: None,
        };
        compare_texts(&column, texts).ok()
    }

    #[test]
    fn numbers_within_texts_count_by_value_and_ids_of_one_width_by_text() {
        for [older, newer] in [
            ["9", "10"],
            ["009", "10"],
            ["-10", "-9"],
            ["9.5", "10.25"],
            ["1767261600.25", "1767261600.5"],
            ["1767261600.0000000001", "1767261600.000000001"],
            ["999999999999999999999999", "1000000000000000000000000"],
            ["202601301200", "20260131"],
            ["9,5", "10,25"],
            ["1.2.9", "1.2.10"],
            ["v9", "v10"],
            ["2026-W9", "2026-W10"],
            ["0/FFFFFF", "0/1000000"],
            ["0/FFFFFFFF", "1/0"],
            ["0xff", "0x100"],
            ["00000000000007E9", "0000000000000800"],
            ["0799", "07E1"],
            ["9e2", "1e3"],
            ["bin.999999", "bin.1000000"],
            ["1767261600000-9", "1767261600000-10"],
            ["Mon 10:00:00.25 CET", "Mon 10:00:00.5 CET"],
            ["01HZ10ZZZZ", "01HZ9KAAAA"],
            ["alpha", "beta"],
        ] {
            assert_eq!(compare([older, newer]), Some(Ordering::Less), "{older}");
            assert_eq!(compare([newer, older]), Some(Ordering::Greater), "{older}");
        }
    }

    #[test]
    fn texts_that_have_two_orders_are_refused() {
        for texts in [["1,234", "999"], ["v1.9", "v1.10"], ["be", "add"]] {
            assert_eq!(compare(texts), None, "{texts:?}");
        }
    }
}
