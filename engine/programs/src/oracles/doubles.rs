//! Doubles as integers of any length, so that their sums and products are not rounded.

use num_bigint::{BigInt, Sign};

/// Numbers are stored in units of 2^-1074, so every double is a whole number.
pub(crate) const UNIT_BITS: usize = 1074;

pub(crate) fn units(number: f64) -> BigInt {
    let bits = number.to_bits();
    let exponent = usize::try_from(bits >> 52 & 0x7FF).unwrap_or(0);
    let fraction = bits & ((1 << 52) - 1);
    let whole = if exponent == 0 {
        fraction
    } else {
        fraction | 1 << 52
    };
    let size = BigInt::from(whole) << exponent.saturating_sub(1);
    if bits >> 63 == 1 { -size } else { size }
}

/// Returns the double that is nearest to a fraction.
#[expect(
    clippy::cast_precision_loss,
    clippy::cast_possible_wrap,
    reason = "this is the rounding, and lengths are small"
)]
pub(crate) fn nearest(above: &BigInt, below: &BigInt) -> f64 {
    let is_negative = (above.sign() == Sign::Minus) != (below.sign() == Sign::Minus);
    let (above, below) = (above.magnitude().clone(), below.magnitude().clone());
    let shift = 70 + below.bits() as i64 - above.bits() as i64;
    let (above, below) = match shift >= 0 {
        true => (above << shift, below),
        false => (above, below << -shift),
    };
    let whole = &above / &below;
    let is_inexact = &whole * &below != above;
    let whole = whole.iter_u64_digits().rev();
    let whole = whole.fold(0, |sum, digit| sum << 64 | u128::from(digit));
    let mut number = (whole | u128::from(is_inexact)) as f64;
    for _ in 0..shift.abs() {
        number = if shift > 0 {
            number / 2.0
        } else {
            number * 2.0
        };
    }
    if is_negative { 0.0 - number } else { number }
}

/// Returns the double that is nearest to a sum of products, each of this many factors.
pub(crate) fn rounded(sum: &BigInt, factors: usize) -> f64 {
    nearest(sum, &(BigInt::from(1) << (factors * UNIT_BITS)))
}
