//! Decimal numbers with all their digits: 25.07 is stored as 2507 hundredths and not as the nearest
//! double. They have up to 38 digits, as in databases; longer ones are rounded.

use std::cmp::Ordering;

use num_bigint::BigInt;
use serde::{Deserialize, Serialize};
pub(crate) use vivat_engine::scalar::whole;
use vivat_engine::scalar::{Numeral, short};

use super::write::shown;

/// Maximum number of digits of a number.
const DIGITS_MAX: u32 = 38;
/// Doubles hold whole numbers up to this one exactly, and powers of ten up to 10^22.
const DOUBLES_MAX: u128 = 1 << 53;
const DOUBLE_POWERS: [f64; 23] = [
    1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15, 1e16,
    1e17, 1e18, 1e19, 1e20, 1e21, 1e22,
];
const POWERS: [i128; 39] = {
    let mut powers = [1; 39];
    let mut power = 1;
    while power < powers.len() {
        powers[power] = powers[power - 1] * 10;
        power += 1;
    }
    powers
};

/// A decimal number: `digits` times ten to the power of `exponent`.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Number {
    pub(super) digits: i128,
    pub(super) exponent: i16,
}

#[inline]
pub(super) fn power_of_ten(power: u32) -> Option<i128> {
    POWERS.get(power as usize).copied()
}

/// Clamps an exponent to an `i16`. If it does not fit, the number is out of range anyway.
fn narrow(exponent: i32) -> i16 {
    let nearest = if exponent < 0 { i16::MIN } else { i16::MAX };
    i16::try_from(exponent).unwrap_or(nearest)
}

impl Number {
    /// A missing value. Like `NaN`, it makes every result that depends on it missing.
    pub(crate) const MISSING: Self = Self {
        digits: 0,
        exponent: i16::MIN,
    };
    pub(crate) const ONE: Self = Self::whole(1);

    pub(crate) const fn whole(number: i128) -> Self {
        Self {
            digits: number,
            exponent: 0,
        }
    }

    #[inline]
    pub(crate) fn is_missing(self) -> bool {
        self.exponent == i16::MIN
    }

    /// Parses digits with an optional decimal point, as most numbers are written.
    #[expect(clippy::inline_always, reason = "a call takes longer than the work")]
    #[inline(always)]
    pub(crate) fn short(text: &[u8]) -> Option<Self> {
        let Some((digits, places)) = short(text) else {
            return Self::long(text);
        };
        Some(Self {
            digits: digits.into(),
            exponent: -i16::from(places),
        })
    }

    /// Like [`Self::short`], for more digits than an `i64` holds.
    #[inline(never)]
    fn long(text: &[u8]) -> Option<Self> {
        let is_plain = |it: &Numeral<'_>| it.exponent.is_none() && text[0] != b'+';
        let number = Numeral::parse(text).filter(is_plain)?;
        let fits = text.len() <= DIGITS_MAX as usize;
        Some(Self {
            digits: number.units().filter(|_| fits)?,
            exponent: -i16::try_from(number.part.len()).ok()?,
        })
    }

    /// Parses digits with an optional decimal point, sign and exponent.
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let number = Numeral::parse(text)?;
        let power = i32::try_from(number.exponent.unwrap_or(0)).ok()?;
        let places = i32::try_from(number.part.len()).ok()?;
        let size = BigInt::parse_bytes(&[number.whole, number.part].concat(), 10)?;
        let digits = if number.is_negative { -size } else { size };
        Some(Self::rounded(digits, power.saturating_sub(places)))
    }

    /// Returns the nearest number with 38 digits.
    pub(crate) fn rounded(digits: BigInt, exponent: i32) -> Self {
        let is_negative = digits < BigInt::ZERO;
        let size = digits.magnitude().to_string();
        let dropped = size.len().saturating_sub(DIGITS_MAX as usize);
        let kept = &size[..size.len() - dropped];
        let next = size.as_bytes().get(kept.len());
        let up = i128::from(next.is_some_and(|next| *next >= b'5'));
        let kept = kept.parse::<i128>().unwrap_or(0) + up;
        let dropped = i32::try_from(dropped).unwrap_or(i32::MAX);
        Self {
            digits: if is_negative { -kept } else { kept },
            exponent: if kept == 0 {
                0
            } else {
                narrow(exponent.saturating_add(dropped))
            },
        }
    }

    #[inline]
    fn big(self) -> (BigInt, i32) {
        (BigInt::from(self.digits), i32::from(self.exponent))
    }

    /// Returns the nearest double.
    #[inline]
    pub(crate) fn to_double(self) -> f64 {
        if self.is_missing() {
            return f64::NAN;
        }
        let power = DOUBLE_POWERS.get(usize::from(self.exponent.unsigned_abs()));
        let Some(power) = power.filter(|_| self.digits.unsigned_abs() <= DOUBLES_MAX) else {
            return nearest(&self.digits, i32::from(self.exponent));
        };
        #[expect(clippy::cast_precision_loss, reason = "it has 53 bits")]
        let digits = self.digits as f64;
        // Both operands are exact, so the result is rounded only once.
        match self.exponent < 0 {
            true => digits / power,
            false => digits * power,
        }
    }

    pub(crate) fn compare(self, other: Self) -> Ordering {
        let signs = (self.digits.signum(), other.digits.signum());
        if self.exponent == other.exponent || signs.0 != signs.1 || signs.0 == 0 {
            return self.digits.cmp(&other.digits);
        }
        // Compare the number of digits before the decimal point. Among negative numbers, more
        // digits mean a smaller number.
        let places = |it: Self| {
            let digits = it.digits.unsigned_abs().checked_ilog10().unwrap_or(0);
            i64::from(digits) + i64::from(it.exponent)
        };
        let by_size = places(self).cmp(&places(other));
        if by_size.is_ne() {
            return if self.digits < 0 {
                by_size.reverse()
            } else {
                by_size
            };
        }
        // Both numbers have the same length now, so they can be raised to the same exponent without
        // an overflow.
        let raised = |it: Self, lowest: i16| {
            let power = u32::from(it.exponent.abs_diff(lowest));
            it.digits * power_of_ten(power).unwrap_or(1)
        };
        let lowest = self.exponent.min(other.exponent);
        raised(self, lowest).cmp(&raised(other, lowest))
    }

    pub(crate) fn negative(self) -> Self {
        Self {
            digits: -self.digits,
            ..self
        }
    }

    pub(crate) fn size(self) -> Self {
        Self {
            digits: self.digits.abs(),
            ..self
        }
    }

    pub(crate) fn plus(self, other: Self) -> Self {
        if self.exponent == other.exponent
            && let Some(digits) = self.digits.checked_add(other.digits)
            && digits.unsigned_abs() < 10_u128.pow(DIGITS_MAX)
        {
            return Self { digits, ..self };
        }
        let ((a, a_exponent), (b, b_exponent)) = (self.big(), other.big());
        let lowest = a_exponent.min(b_exponent);
        let raised = |it: BigInt, exponent: i32| it * big_power(exponent - lowest);
        Self::rounded(raised(a, a_exponent) + raised(b, b_exponent), lowest)
    }

    pub(crate) fn times(self, other: Self) -> Self {
        let exponent = i32::from(self.exponent) + i32::from(other.exponent);
        match self.digits.checked_mul(other.digits) {
            Some(digits) if digits.unsigned_abs() < 10_u128.pow(DIGITS_MAX) => Self {
                digits,
                exponent: narrow(exponent),
            },
            _ => Self::rounded(self.big().0 * other.big().0, exponent),
        }
    }

    /// Rounds down to a whole number.
    pub(crate) fn floor(self) -> Self {
        let Some(places) = self.exponent.checked_neg().filter(|places| *places > 0) else {
            return self;
        };
        match power_of_ten(u32::from(places.unsigned_abs())) {
            Some(one) => Self::whole(self.digits.div_euclid(one)),
            None => Self::whole(if self.digits < 0 { -1 } else { 0 }),
        }
    }

    /// Returns the nearest whole number. A tie goes to the one farther from 0.
    pub(crate) fn round(self) -> Self {
        let half = Self {
            digits: 5,
            exponent: -1,
        };
        let size = self.size().plus(half).floor();
        match self.digits < 0 {
            true => size.negative(),
            false => size,
        }
    }

    /// Moves the decimal point to the right.
    pub(crate) fn shifted(self, places: i16) -> Self {
        let exponent = narrow(i32::from(self.exponent) + i32::from(places));
        Self { exponent, ..self }
    }

    /// Returns the remainder of a division, with the sign of the dividend. Returns `None` for a
    /// division by 0.
    pub(crate) fn rest(self, divisor: Self) -> Option<Self> {
        if divisor.digits == 0 {
            return None;
        }
        if self.exponent == divisor.exponent {
            let digits = self.digits % divisor.digits;
            return Some(Self { digits, ..self });
        }
        let ((a, a_exponent), (b, b_exponent)) = (self.big(), divisor.big());
        let lowest = a_exponent.min(b_exponent);
        let (a, b) = (
            a * big_power(a_exponent - lowest),
            b * big_power(b_exponent - lowest),
        );
        Some(Self::rounded(a % b, lowest))
    }

    /// Returns the number as an exponent, if it is small enough to compute the power by
    /// multiplication.
    pub(crate) fn small_power(self) -> Option<u32> {
        const POWER_MAX: u32 = 16;
        let power = u32::try_from(self.floor().digits).ok()?;
        let is_whole = self.compare(Self::whole(power.into())).is_eq();
        (is_whole && power <= POWER_MAX).then_some(power)
    }

    /// Returns the number rounded down, if it fits an `i16`: a count of digits or characters.
    pub(crate) fn to_small(self) -> Option<i16> {
        let whole = self.floor();
        let power = power_of_ten(u32::try_from(whole.exponent).ok()?)?;
        i16::try_from(whole.digits.checked_mul(power)?).ok()
    }

    /// Returns 1 divided by the number, if that is a finite decimal number.
    pub(crate) fn inverse(self) -> Option<Self> {
        // Only products of 2s and 5s divide a power of ten. This runs for each row, so it computes
        // that power directly instead of searching for it.
        let size = self.digits.unsigned_abs();
        if size == 0 {
            return None;
        }
        let twos = size.trailing_zeros();
        let (mut rest, mut fives) = (size >> twos, 0);
        while rest.is_multiple_of(5) {
            rest /= 5;
            fives += 1;
        }
        let power = twos.max(fives);
        let above = power_of_ten(power).filter(|_| rest == 1)?;
        let exponent = narrow(-i32::try_from(power).ok()? - i32::from(self.exponent));
        Some(Self {
            digits: above / self.digits,
            exponent,
        })
    }

    /// Returns all digits of the number. Very large and very small numbers are written with an
    /// exponent, like doubles, if that loses no digits.
    pub(crate) fn text(self) -> String {
        let (mut digits, mut exponent) = (self.digits, i32::from(self.exponent));
        if digits == 0 {
            return "0".to_owned();
        }
        while digits % 10 == 0 {
            digits /= 10;
            exponent += 1;
        }
        let sign = if digits < 0 { "-" } else { "" };
        let digits = digits.unsigned_abs().to_string();
        let length = i32::try_from(digits.len()).unwrap_or(i32::MAX);
        let places = length + exponent;
        if !(-6..=21).contains(&places) {
            let double = shown(self.to_double());
            let same = Self::parse(double.as_bytes());
            if same.is_some_and(|same| same.compare(self).is_eq()) {
                return double;
            }
        }
        let zeros = |count: i32| "0".repeat(usize::try_from(count).unwrap_or(0));
        match places {
            ..=0 => format!("{sign}0.{}{digits}", zeros(-places)),
            _ if exponent >= 0 => format!("{sign}{digits}{}", zeros(exponent)),
            _ => {
                let (whole, part) = digits.split_at(usize::try_from(places).unwrap_or(0));
                format!("{sign}{whole}.{part}")
            }
        }
    }
}

pub(super) fn big_power(power: i32) -> BigInt {
    BigInt::from(10).pow(u32::try_from(power).unwrap_or(0))
}

/// Returns the double that is nearest to `digits` times a power of ten.
pub(super) fn nearest(digits: &impl std::fmt::Display, exponent: i32) -> f64 {
    // The standard library rounds texts of any length correctly.
    format!("{digits}e{exponent}").parse().unwrap_or(f64::NAN)
}

/// A result: either exact or the nearest double.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Computed {
    Exact(Number),
    Nearest(f64),
}

impl Computed {
    pub(crate) fn text(self) -> String {
        match self {
            Self::Exact(number) => number.text(),
            Self::Nearest(number) => shown(number),
        }
    }

    pub(crate) fn to_double(self) -> f64 {
        match self {
            Self::Exact(number) => number.to_double(),
            Self::Nearest(number) => number,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_number_has_few_digits_and_nothing_else() {
        assert_eq!(whole(b"007"), Some(7));
        assert_eq!(whole(b"999999999"), Some(999_999_999));
        for text in [&b"1234567890"[..], b"-1", b"1.5", b" 1", b"1e3"] {
            assert_eq!(whole(text), None);
        }
    }

    fn number(text: &str) -> Number {
        let parsed = Number::parse(text.as_bytes()).expect("it is a number");
        if let Some(short) = Number::short(text.as_bytes()) {
            assert!(short.compare(parsed).is_eq(), "{text}");
        }
        parsed
    }

    #[test]
    fn numbers_are_written_as_doubles_are_wherever_these_are_exact() {
        for text in [
            "0",
            "1",
            "-25.07",
            "100",
            "0.1",
            "1e21",
            "100000000000000000000",
            "1e-8",
            "-1.5e-9",
            "0.0000001",
            "123456789012345",
            "1.2345e30",
        ] {
            assert_eq!(number(text).text(), text);
            let double: f64 = text.parse().expect("it is a double");
            assert_eq!(shown(double), text);
            assert_eq!(number(text).to_double().to_bits(), double.to_bits());
        }
        for (text, expected) in [
            ("9223372036854775806", "9223372036854775806"),
            ("+0.30", "0.3"),
            (
                "1234567890123456789012345e-30",
                "0.000001234567890123456789012345",
            ),
            ("18446744073709551615000", "18446744073709551615000"),
            ("99999999999999999999999999999999999999.5", "1e38"),
            ("-.5", "-0.5"),
        ] {
            assert_eq!(number(text).text(), expected);
        }
        for text in [
            "", ".", "-", "1.2.3", "--1", "1e", "e5", "0x1", "inf", "1,5",
        ] {
            assert!(Number::parse(text.as_bytes()).is_none(), "{text}");
            assert!(Number::short(text.as_bytes()).is_none(), "{text}");
        }
    }

    #[test]
    fn numbers_are_compared_to_the_last_digit() {
        let sorted = [
            "-1e90",
            "-9007199254740993",
            "-9007199254740992.5",
            "-2",
            "-0.5",
            "0",
            "1e-90",
            "0.30000000000000004",
            "2",
            "2.00000000000000000001",
            "19",
            "1e3",
            "1e90",
        ];
        for pair in sorted.windows(2) {
            let [a, b] = [number(pair[0]), number(pair[1])];
            assert!(a.compare(b).is_lt() && b.compare(a).is_gt(), "{pair:?}");
        }
        assert!(number("1e3").compare(number("1000.00")).is_eq());
        assert!(number("0.0").compare(number("0")).is_eq());
    }

    #[test]
    fn arithmetic_is_exact_as_long_as_38_digits_are_enough() {
        let [a, b] = [number("0.1"), number("3")];
        assert_eq!(a.times(b).text(), "0.3");
        assert_eq!(a.plus(b).text(), "3.1");
        assert_eq!(number("-2.5").floor().text(), "-3");
        for (text, expected) in [("2.9", Some(2)), ("-1.5", Some(-2)), ("1e3", Some(1_000))] {
            assert_eq!(number(text).to_small(), expected, "{text}");
        }
        assert!(number("4e4").to_small().is_none() && number("1e60").to_small().is_none());
        assert_eq!(
            number("8").inverse().map(Number::text).as_deref(),
            Some("0.125")
        );
        for (text, expected) in [
            ("-1.25", Some("-0.8")),
            ("400", Some("0.0025")),
            ("15", None),
            ("0", None),
        ] {
            let inverse = number(text).inverse().map(Number::text);
            assert_eq!(inverse.as_deref(), expected, "{text}");
        }
        assert!(b.inverse().is_none());
        let long = number("12345678901234567890123456789012345678");
        assert_eq!(
            long.times(number("100")).text(),
            format!("{}00", long.text())
        );
        assert_eq!(
            long.times(number("1.1")).digits,
            13_580_246_791_358_024_679_135_802_467_913_580_246
        );
    }
}
