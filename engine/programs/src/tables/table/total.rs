//! Exact sums of decimal numbers in any order. They are stored as whole numbers of tenths,
//! hundredths and so on. Results that are computed from them are rounded once.

use num_bigint::BigInt;
use serde::{Deserialize, Serialize};

use super::number::{Computed, Number, big_power, nearest, power_of_ten};

/// Large terms are split into pieces below this power of ten. An `i128` can hold the sum of 10^19
/// pieces.
const PIECE_POWER: i16 = 19;
const PIECE: i128 = 10_i128.pow(PIECE_POWER.unsigned_abs() as u32);
/// Enough digits to find the nearest double of a quotient.
const QUOTIENT_DIGITS: i32 = 40;
/// A quotient is exact if it has at most this many digits after the decimal point.
const PLACES: i32 = 9;
/// From here on, doubles cannot hold every whole number.
const DOUBLES_MAX: f64 = 9_007_199_254_740_992.0;

/// An exact sum.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Total {
    /// The sum in units of ten to the power of `exponent`.
    digits: i64,
    exponent: i16,
    /// The part that does not fit `digits`.
    others: Option<Box<Others>>,
}

/// Sums in units of several powers of ten.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
struct Others(Vec<(i16, i128)>);

impl Others {
    fn add(&mut self, mut digits: i128, mut exponent: i16) {
        while digits != 0 {
            let low = digits % PIECE;
            match self.0.iter_mut().find(|(other, _)| *other == exponent) {
                Some((_, sum)) => *sum += low,
                None => self.0.push((exponent, low)),
            }
            digits /= PIECE;
            exponent = exponent.saturating_add(PIECE_POWER);
        }
    }
}

impl Total {
    /// Returns the number of bytes on the heap.
    pub(crate) fn heap_bytes(&self) -> usize {
        let others = self.others.as_ref();
        others.map_or(0, |others| {
            size_of::<Others>() + others.0.capacity() * size_of::<(i16, i128)>()
        })
    }

    /// Adds a number.
    #[inline]
    pub(crate) fn add(&mut self, number: Number) {
        if self.exponent == number.exponent
            && let Ok(digits) = i64::try_from(number.digits)
            && let Some(sum) = self.digits.checked_add(digits)
        {
            self.digits = sum;
        } else {
            self.add_slowly(number);
        }
    }

    fn add_slowly(&mut self, number: Number) {
        let lowest = match self.digits {
            0 => number.exponent,
            _ => self.exponent.min(number.exponent),
        };
        let raised = |digits: i128, exponent: i16| match digits {
            0 => Some(0),
            _ => digits.checked_mul(power_of_ten(u32::from(exponent.abs_diff(lowest)))?),
        };
        let own = raised(i128::from(self.digits), self.exponent);
        let sum = own.zip(raised(number.digits, number.exponent));
        let sum = sum.and_then(|(a, b)| a.checked_add(b));
        match sum.and_then(|sum| i64::try_from(sum).ok()) {
            Some(sum) => (self.digits, self.exponent) = (sum, lowest),
            None => {
                let others = self.others.get_or_insert_default();
                others.add(number.digits, number.exponent);
            }
        }
    }

    /// Adds the product of two numbers.
    #[inline]
    pub(crate) fn add_product(&mut self, a: Number, b: Number) {
        let exponent = a.exponent.saturating_add(b.exponent);
        if let Some(digits) = a.digits.checked_mul(b.digits) {
            return self.add(Number { digits, exponent });
        }
        for (a, a_power) in [(a.digits % PIECE, 0), (a.digits / PIECE, PIECE_POWER)] {
            for (b, b_power) in [(b.digits % PIECE, 0), (b.digits / PIECE, PIECE_POWER)] {
                self.add(Number {
                    digits: a * b,
                    exponent: exponent.saturating_add(a_power + b_power),
                });
            }
        }
    }

    /// Adds another sum.
    pub(crate) fn merge(&mut self, other: &Self) {
        self.add(Number {
            digits: i128::from(other.digits),
            exponent: other.exponent,
        });
        for (exponent, digits) in other.others.iter().flat_map(|others| &others.0) {
            let others = self.others.get_or_insert_default();
            others.add(*digits, *exponent);
        }
    }

    /// Returns the whole sum in units of one power of ten.
    fn whole(&self) -> (BigInt, i32) {
        let others = self.others.iter().flat_map(|others| &others.0);
        let parts = others.map(|(exponent, digits)| (BigInt::from(*digits), i32::from(*exponent)));
        let parts = parts.chain([(BigInt::from(self.digits), i32::from(self.exponent))]);
        parts.fold((BigInt::ZERO, 0), add)
    }

    /// Returns the sum.
    pub(crate) fn sum(&self) -> Computed {
        if self.others.is_none() {
            return Computed::Exact(Number {
                digits: i128::from(self.digits),
                exponent: self.exponent,
            });
        }
        let (digits, exponent) = self.whole();
        exact(&digits, exponent).unwrap_or_else(|| Computed::Nearest(nearest(&digits, exponent)))
    }

    /// Returns the sum divided by another one, or `None` if that is 0.
    pub(crate) fn by(&self, other: &Self) -> Option<Computed> {
        let ((above, power), (below, less)) = (self.whole(), other.whole());
        (below != BigInt::ZERO).then(|| quotient(&above, &below, power - less))
    }

    /// Returns the sum divided by a count that is not 0.
    pub(crate) fn by_count(&self, count: u64) -> Computed {
        let quick = self.others.is_none().then(|| self.quickly_by(count));
        quick.flatten().unwrap_or_else(|| {
            let (above, exponent) = self.whole();
            quotient(&above, &BigInt::from(count), exponent)
        })
    }

    /// Computes the same result as [`quotient`] for small numbers.
    fn quickly_by(&self, count: u64) -> Option<Computed> {
        let exponent = i32::from(self.exponent);
        let raised = power_of_ten(u32::try_from(PLACES + exponent).ok()?)?;
        let (above, count) = (
            i128::from(self.digits).checked_mul(raised)?,
            i128::from(count),
        );
        if above % count == 0 {
            return Some(Computed::Exact(Number {
                digits: above / count,
                exponent: i16::try_from(-PLACES).ok()?,
            }));
        }
        let below = count.checked_mul(power_of_ten(u32::try_from(-exponent).ok()?)?)?;
        let is_double = |number: i128| number.unsigned_abs() < 1 << 53;
        #[expect(clippy::cast_precision_loss, reason = "both have 53 bits")]
        let quotient = || Computed::Nearest(self.digits as f64 / below as f64);
        (is_double(self.digits.into()) && is_double(below)).then(quotient)
    }
}

/// Adds two numbers, each in units of a power of ten.
fn add((a, a_power): (BigInt, i32), (b, b_power): (BigInt, i32)) -> (BigInt, i32) {
    let lowest = a_power.min(b_power);
    let sum = a * big_power(a_power - lowest) + b * big_power(b_power - lowest);
    (sum, lowest)
}

/// Returns the number if it has at most 38 digits.
fn exact(digits: &BigInt, exponent: i32) -> Option<Computed> {
    let text = digits.to_string();
    let short = text.trim_end_matches('0');
    let power = i32::try_from(text.len() - short.len()).ok()?;
    let fits = short.trim_start_matches('-').len() <= 38;
    let number = || Number::rounded(digits / big_power(power), exponent + power);
    fits.then(|| Computed::Exact(number()))
}

/// Returns a quotient times a power of ten. It is exact if it has few digits, otherwise the nearest
/// double. If it is too large for doubles to hold every whole number, it is rounded to [`PLACES`]
/// digits after the decimal point.
fn quotient(above: &BigInt, below: &BigInt, exponent: i32) -> Computed {
    let power = PLACES + exponent;
    let (raised, by) = (above * big_power(power), below * big_power(-power));
    let (short, rest) = (&raised / &by, &raised % &by);
    if rest == BigInt::ZERO
        && let Some(number) = exact(&short, -PLACES)
    {
        return number;
    }
    let length = |number: &BigInt| i32::try_from(number.magnitude().to_string().len());
    let longer = length(below).unwrap_or(0) - length(above).unwrap_or(0);
    let power = (QUOTIENT_DIGITS + longer).max(0);
    let raised = above * big_power(power);
    // The remainder only breaks ties between two doubles, so a final digit 1 can stand in for it.
    let left_over = u8::from(&raised % below != BigInt::ZERO);
    let long = format!("{}{left_over}", &raised / below);
    let double = nearest(&long, exponent - power - 1);
    if double.abs() < DOUBLES_MAX {
        return Computed::Nearest(double);
    }
    let is_more = (rest * 2_u8).magnitude() >= by.magnitude();
    let away = BigInt::from(i8::from(is_more) * if double < 0.0 { -1 } else { 1 });
    exact(&(short + away), -PLACES).unwrap_or(Computed::Nearest(double))
}

/// Returns the variance of a sample of more than one number, given the sums of the numbers and of
/// their squares.
pub(crate) fn variance(count: u64, sum: &Total, squares: &Total) -> Computed {
    let (sum, power) = sum.whole();
    let (squares, squares_power) = squares.whole();
    let squared = (-(&sum * &sum), 2 * power);
    let (spread, exponent) = add((squares * count, squares_power), squared);
    quotient(&spread, &(BigInt::from(count) * (count - 1)), exponent)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbers(texts: &[&str]) -> Vec<Number> {
        let parse = |text: &&str| Number::parse(text.as_bytes()).expect("it is a number");
        texts.iter().map(parse).collect()
    }

    fn total(numbers: &[Number]) -> Total {
        let mut total = Total::default();
        for number in numbers {
            total.add(*number);
        }
        total
    }

    #[test]
    fn sums_are_exact_in_any_order_and_however_they_are_merged() {
        for (terms, sum, mean) in [
            (&["0.1", "0.2"][..], "0.3", "0.15"),
            (&["19.99", "5.08"], "25.07", "12.535"),
            (
                &["9223372036854775804", "2"],
                "9223372036854775806",
                "4611686018427387903",
            ),
            (
                &["18446744073709551615", "18446744073709551614"],
                "36893488147419103229",
                "18446744073709551614.5",
            ),
            (
                &["9007199254740993", "9007199254740993", "9007199254740994"],
                "27021597764222980",
                "9007199254740993.333333333",
            ),
            (&["1e100", "0.1", "-1e100", "0.2"], "0.3", "0.075"),
            (&["1", "0", "0"], "1", "0.3333333333333333"),
            (&["-0.5", "0.5"], "0", "0"),
            (&["1e100", "1e-100"], "1e100", "5e99"),
        ] {
            let numbers = numbers(terms);
            let backwards: Vec<Number> = numbers.iter().rev().copied().collect();
            let mut merged = total(&numbers[1..]);
            merged.merge(&total(&numbers[..1]));
            for total in [total(&numbers), total(&backwards), merged] {
                assert_eq!(total.sum().text(), sum, "{terms:?}");
                assert_eq!(total.by_count(terms.len() as u64).text(), mean, "{terms:?}");
            }
        }
    }

    #[test]
    fn products_and_variances_are_rounded_once() {
        for (terms, expected) in [
            (&["0.1", "0.2", "0.3"][..], "0.01"),
            (&["9007199254740992", "9007199254740993"], "0.5"),
            (&["12345678901234567890.5", "12345678901234567891.5"], "0.5"),
            (&["1", "2", "4"], "2.3333333333333335"),
        ] {
            let numbers = numbers(terms);
            let mut squares = Total::default();
            for number in &numbers {
                squares.add_product(*number, *number);
            }
            let variance = variance(terms.len() as u64, &total(&numbers), &squares);
            assert_eq!(variance.text(), expected, "{terms:?}");
        }
        let [cents, weights] = [numbers(&["0.3"]), numbers(&["-0.1"])];
        let quotient = total(&cents).by(&total(&weights)).expect("it is not 0");
        assert_eq!(quotient.text(), "-3");
        assert!(total(&cents).by(&Total::default()).is_none());
    }
}
