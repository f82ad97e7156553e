//! Encodes decimal numbers of any length as bytes that sort like the numbers.
//!
//! A number is written as 0.DIGITS times a power of ten. Its encoding is the power together with
//! the sign, followed by the digits in pairs, without zeros at either end. So equal numbers have
//! equal bytes, however they were written.

use vivat_mapreduce::Component;

use super::Numeral;

/// A power of ten of this magnitude or more is stored in full after the first two bytes.
const POWER_MAX: i64 = 16_000;
/// The first two bytes of a positive number are the power plus this.
const POSITIVE: i64 = 0xC000;
const ZERO: [u8; 2] = [0x80, 0x00];
/// The encoding of text that is not a number. It sorts before every number.
const NONE: [u8; 2] = [0x00, 0x00];

/// Writes the sort key of a text, for descending order if `reverse` is set. Returns false if the
/// text is not a number. All such texts have the same key, which sorts before every number.
#[inline]
pub fn encode(text: &[u8], reverse: bool, out: &mut Vec<u8>) -> bool {
    out.clear();
    let number = Numeral::parse(text.trim_ascii());
    let is_negative = number.as_ref().is_some_and(|it| it.is_negative);
    match &number {
        None => out.extend_from_slice(&NONE),
        Some(number) => encode_size(number, out),
    }
    let is_signed = number.is_some() && *out != ZERO;
    if (is_signed && is_negative) != reverse {
        // After inversion, an encoding must sort before any shorter one that is its prefix. The
        // terminator ensures that.
        out.push(0);
        for byte in out {
            *byte = !*byte;
        }
    }
    number.is_some()
}

/// Writes the absolute value of a number.
#[inline]
fn encode_size(number: &Numeral<'_>, out: &mut Vec<u8>) {
    let Numeral { whole, part, .. } = number;
    let all = whole.len() + part.len();
    let digit = |at: usize| match at < whole.len() {
        true => whole[at] - b'0',
        false => part[at - whole.len()] - b'0',
    };
    let Some(first) = (0..all).find(|at| digit(*at) != 0) else {
        out.extend_from_slice(&ZERO);
        return;
    };
    let last = (first..all).rfind(|at| digit(*at) != 0).unwrap_or(first);
    let places = i64::try_from(whole.len()).unwrap_or(0) - i64::try_from(first).unwrap_or(0);
    let power = number.exponent.unwrap_or(0) + places;
    let near = power.clamp(-POWER_MAX, POWER_MAX);
    out.extend_from_slice(&(near + POSITIVE).to_be_bytes()[6..]);
    if near.abs() == POWER_MAX {
        i64::encode_component(power, out);
    }
    let mut at = first;
    while at <= last {
        let second = if at < last { digit(at + 1) } else { 0 };
        // No pair may be 0: that byte ends a number.
        out.push(digit(at) * 10 + second + 1);
        at += 2;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(text: &str, reverse: bool) -> Vec<u8> {
        let mut key = Vec::new();
        encode(text.as_bytes(), reverse, &mut key);
        key
    }

    #[test]
    fn numbers_sort_to_the_last_digit_both_ways() {
        let sorted = [
            "-1e18000",
            "-2e17000",
            "-1e400",
            "-9007199254740993",
            "-9007199254740992",
            "-12.5",
            "-12",
            "-0.01",
            "0",
            "2e-18000",
            "1e-17000",
            "1e-400",
            "0.099",
            "0.1",
            "0.10000000000000000001",
            "9",
            "10",
            "10.01",
            "11",
            "18446744073709551614",
            "18446744073709551615",
            "1e400",
            "2e17000",
            "1e18000",
        ];
        for pair in sorted.windows(2) {
            assert!(key(pair[0], false) < key(pair[1], false), "{pair:?}");
            assert!(key(pair[0], true) > key(pair[1], true), "{pair:?}");
            assert!(key("x", false) < key(pair[0], false), "{pair:?}");
            assert!(key("x", true) > key(pair[0], true), "{pair:?}");
        }
    }

    #[test]
    fn number_is_the_same_however_it_is_written() {
        for (one, other) in [
            ("-0", "0.000"),
            ("+1e3", " 1000.0 "),
            ("0.00125", "12.50E-4"),
            (".5", "00.50"),
            ("5.", "5"),
        ] {
            assert_eq!(key(one, false), key(other, false), "{one} {other}");
            assert_eq!(key(one, true), key(other, true), "{one} {other}");
        }
    }
}
