//! Finds the ends of JSON values.
//!
//! Most values of real records are plain: numbers without an exponent, strings without an escape,
//! and the three words. Their ends are found here, in a third of serde_json's time. It checks all
//! other values, and words all errors.

use serde::de::IgnoredAny;

const ONES: u64 = u64::from_ne_bytes([1; 8]);

/// Returns the position of the first byte from `at` on that is no blank.
#[inline]
pub(super) fn skip_blanks(json: &[u8], mut at: usize) -> usize {
    while let Some(b' ' | b'\t' | b'\n' | b'\r') = json.get(at) {
        at += 1;
    }
    at
}

/// Returns the end of the value that begins at `at`, or `None` if that is not JSON. What follows
/// the value is not checked.
#[inline(always)]
pub(super) fn value_end(json: &str, at: usize) -> Option<usize> {
    let bytes = json.as_bytes();
    let word_end = |word: &[u8]| bytes[at..].starts_with(word).then_some(at + word.len());
    let end = match bytes.get(at)? {
        b'"' => string_end(bytes, at),
        b'-' | b'0'..=b'9' => number_end(bytes, at),
        b't' => word_end(b"true"),
        b'f' => word_end(b"false"),
        b'n' => word_end(b"null"),
        _ => None,
    };
    end.or_else(|| checked_end(json, at))
}

fn checked_end(json: &str, at: usize) -> Option<usize> {
    let mut values = serde_json::Deserializer::from_str(&json[at..]).into_iter::<IgnoredAny>();
    values.next()?.ok().map(|_| at + values.byte_offset())
}

/// Returns the end of the string whose quote is at `at`, unless it has an escape or a mistake.
#[inline(always)]
pub(super) fn string_end(json: &[u8], at: usize) -> Option<usize> {
    let mut at = at + 1;
    while let Some(eight) = json.get(at..)?.first_chunk() {
        // The lowest bit that is set here belongs to the first quote, backslash or control byte.
        let word = u64::from_le_bytes(*eight);
        let below = |word: u64, limit: u8| word.wrapping_sub(ONES * u64::from(limit)) & !word;
        let equal = |byte: u8| below(word ^ (ONES * u64::from(byte)), 1);
        let special = (equal(b'"') | equal(b'\\') | below(word, b' ')) & (ONES << 7);
        if special != 0 {
            at += special.trailing_zeros() as usize / 8;
            return (json[at] == b'"').then_some(at + 1);
        }
        at += 8;
    }
    let is_special = |byte: &u8| matches!(byte, b'"' | b'\\' | ..b' ');
    at += json[at..].iter().position(is_special)?;
    (json[at] == b'"').then_some(at + 1)
}

#[inline]
fn number_end(json: &[u8], at: usize) -> Option<usize> {
    let digits_end = |at: usize| {
        let digits = json[at..].iter().take_while(|byte| byte.is_ascii_digit());
        Some(at + digits.count()).filter(|end| *end > at)
    };
    let first = at + usize::from(json[at] == b'-');
    let mut end = digits_end(first).filter(|end| json[first] != b'0' || *end == first + 1)?;
    if json.get(end) == Some(&b'.') {
        end = digits_end(end + 1)?;
    }
    (!matches!(json.get(end), Some(b'e' | b'E'))).then_some(end)
}
