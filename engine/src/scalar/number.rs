//! Reads decimal numbers: digits with at most one point, an optional sign and an optional exponent.
//!
//! [`Numeral`] is the grammar. The functions beside it are fast paths for its most common forms.

/// The longest text whose digits always fit an `i64`.
const SHORT_BYTES_MAX: usize = 18;

/// A number as it is written, with all its digits.
#[derive(Debug, Clone, Copy)]
pub struct Numeral<'t> {
    /// Whether it begins with a minus.
    pub is_negative: bool,
    /// The digits before the point.
    pub whole: &'t [u8],
    /// The digits after the point.
    pub part: &'t [u8],
    /// Whether it has a point.
    pub has_point: bool,
    /// The exponent. It is limited to half of the range, so that a number of digits can be added.
    pub exponent: Option<i64>,
}

impl<'t> Numeral<'t> {
    /// Parses a number. Words such as `nan` and `inf` are not numbers.
    #[inline]
    #[must_use]
    pub fn parse(text: &'t [u8]) -> Option<Self> {
        let (is_negative, text) = signed(text);
        let (whole, rest) = leading_digits(text);
        let fraction = rest.strip_prefix(b".");
        let (part, rest) = fraction.map_or((&[][..], rest), leading_digits);
        let exponent = match rest {
            [] => None,
            [b'e' | b'E', rest @ ..] => Some(exponent(rest)?),
            _ => return None,
        };
        (!whole.is_empty() || !part.is_empty()).then_some(Self {
            is_negative,
            whole,
            part,
            has_point: fraction.is_some(),
            exponent,
        })
    }

    /// Returns the number in units of its last place, without the exponent, if that fits.
    #[inline]
    #[must_use]
    pub fn units(&self) -> Option<i128> {
        let mut digits = self.whole.iter().chain(self.part);
        let size = digits.try_fold(0_i128, |size, digit| {
            size.checked_mul(10)?.checked_add((digit - b'0').into())
        })?;
        Some(if self.is_negative { -size } else { size })
    }
}

#[inline]
fn signed(text: &[u8]) -> (bool, &[u8]) {
    match text {
        [sign @ (b'-' | b'+'), rest @ ..] => (*sign == b'-', rest),
        _ => (false, text),
    }
}

/// Splits a text after the digits that it begins with.
#[inline]
pub(super) fn leading_digits(text: &[u8]) -> (&[u8], &[u8]) {
    let end = text.iter().position(|byte| !byte.is_ascii_digit());
    text.split_at(end.unwrap_or(text.len()))
}

fn exponent(text: &[u8]) -> Option<i64> {
    let (is_negative, text) = signed(text);
    let (digits @ [_, ..], []) = leading_digits(text) else {
        return None;
    };
    let size = digits.iter().fold(0_i64, |size, digit| {
        let size = size.saturating_mul(10);
        size.saturating_add((digit - b'0').into()).min(i64::MAX / 2)
    });
    Some(if is_negative { -size } else { size })
}

/// Parses a short number without a plus or an exponent, in one pass. Returns it in units of its
/// last place, and how many digits follow its point.
#[inline]
#[must_use]
pub fn short(text: &[u8]) -> Option<(i64, u8)> {
    if text.len() > SHORT_BYTES_MAX {
        return None;
    }
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    let (mut size, mut point) = (0, None);
    for (index, byte) in digits.iter().enumerate() {
        match byte {
            b'0'..=b'9' => size = size * 10 + i64::from(byte - b'0'),
            b'.' if point.is_none() => point = Some(index),
            _ => return None,
        }
    }
    let places = point.map_or(0, |point| digits.len() - point - 1);
    let units = if digits.len() < text.len() {
        -size
    } else {
        size
    };
    let has_digits = digits.len() > usize::from(point.is_some());
    has_digits.then(|| (units, u8::try_from(places).unwrap_or(0)))
}

/// Parses up to nine digits. The sum of 2^32 such numbers fits an `i64`. No digits count as 0.
#[inline]
#[must_use]
pub fn whole(text: &[u8]) -> Option<u32> {
    const DIGITS_MAX: usize = 9;
    if text.len() > DIGITS_MAX {
        return None;
    }
    text.iter().try_fold(0, |number, byte| {
        let is_digit = byte.is_ascii_digit();
        is_digit.then(|| number * 10 + u32::from(byte - b'0'))
    })
}

/// Returns the double that is nearest to a number.
#[inline]
#[must_use]
pub fn double(text: &str) -> Option<f64> {
    // Apart from words, the standard library has the grammar of `Numeral`.
    let is_word = signed(text.as_bytes()).1.first()?.is_ascii_alphabetic();
    text.parse().ok().filter(|_| !is_word)
}

/// Returns true for the words that stand for doubles which are not numbers, such as `-inf`.
#[must_use]
pub fn is_not_finite(text: &[u8]) -> bool {
    let is_it = |word: &str| signed(text).1.eq_ignore_ascii_case(word.as_bytes());
    ["nan", "inf", "infinity"].into_iter().any(is_it)
}
