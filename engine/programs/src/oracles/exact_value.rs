//! Arithmetic for oracles, with doubles and with fractions side by side.

use super::fraction::Fraction;

/// A number as a double, and also as an exact fraction until something is rounded.
#[derive(Debug, Clone)]
pub(crate) struct ExactValue {
    /// `NaN` if it is missing.
    pub(crate) double: f64,
    pub(crate) exact: Option<Fraction>,
    /// True for constants in the expression. Division and powers are exact only with these.
    is_constant: bool,
}

impl ExactValue {
    /// Parses a number. The result is missing if the text is not a number.
    pub(crate) fn read(text: &str) -> Self {
        Self {
            double: text.parse().unwrap_or(f64::NAN),
            exact: Fraction::read(text),
            is_constant: false,
        }
    }

    /// Parses a number that is written in an expression.
    pub(crate) fn constant(text: &str) -> Self {
        Self {
            is_constant: true,
            ..Self::read(text)
        }
    }

    /// Returns the remainder of a division, or `None` for a division by 0.
    pub(crate) fn rest(self, other: &Self) -> Option<Self> {
        if other.double == 0.0 {
            return None;
        }
        let exact = self.exact.as_ref().zip(other.exact.as_ref());
        let exact = exact.and_then(|(a, b)| {
            let size = |it: &Fraction| match it.is_negative() {
                true => Fraction::whole(0).minus(it),
                false => it.clone(),
            };
            let times = size(a).by(&size(b))?.floor();
            let rest = size(a).minus(&times.times(&size(b)));
            Some(match a.is_negative() {
                true => Fraction::whole(0).minus(&rest),
                false => rest,
            })
        });
        let double = self.double % other.double;
        Some(self.with(other, double, exact))
    }

    pub(crate) fn rounded(double: f64) -> Self {
        Self {
            double,
            exact: None,
            is_constant: false,
        }
    }

    fn map(self, double: impl Fn(f64) -> f64, exact: impl Fn(Fraction) -> Fraction) -> Self {
        Self {
            double: double(self.double),
            exact: self.exact.map(exact),
            is_constant: self.is_constant,
        }
    }

    fn with(self, other: &Self, double: f64, exact: Option<Fraction>) -> Self {
        Self {
            double,
            exact,
            is_constant: self.is_constant && other.is_constant,
        }
    }

    pub(crate) fn add(self, other: &Self) -> Self {
        let exact = self.exact.as_ref().zip(other.exact.as_ref());
        let exact = exact.map(|(a, b)| a.plus(b));
        let double = self.double + other.double;
        self.with(other, double, exact)
    }

    pub(crate) fn multiply(self, other: &Self) -> Self {
        let exact = self.exact.as_ref().zip(other.exact.as_ref());
        let exact = exact.map(|(a, b)| a.times(b));
        let double = self.double * other.double;
        self.with(other, double, exact)
    }

    pub(crate) fn divide(self, other: &Self) -> Self {
        let divisor = other.exact.as_ref().filter(|_| other.is_constant);
        let inverse = divisor.and_then(|it| Fraction::whole(1).by(it));
        let inverse = inverse.filter(|it| it.places().is_some());
        let exact = self.exact.as_ref().zip(inverse);
        let exact = exact.map(|(a, b)| a.times(&b));
        let double = match other.double == 0.0 {
            true => f64::NAN,
            false => self.double / other.double,
        };
        self.with(other, double, exact)
    }

    pub(crate) fn raise(self, other: &Self) -> Self {
        let times = (0..=16_u8).find(|times| other.double == f64::from(*times));
        let times = times.filter(|_| other.is_constant);
        let power =
            |a: &Fraction, times| (0..times).fold(Fraction::whole(1), |power, _| power.times(a));
        let exact = self.exact.as_ref().zip(times);
        let exact = exact.map(|(a, times)| power(a, times));
        // 1 to the power of a missing number is missing, too. `powf` would return 1.
        let double = match other.double.is_nan() {
            true => f64::NAN,
            false => self.double.powf(other.double),
        };
        self.with(other, double, exact)
    }

    /// Compares the fractions, or else the doubles, which may be infinite.
    pub(crate) fn compare(&self, other: &Self) -> std::cmp::Ordering {
        match self.exact.as_ref().zip(other.exact.as_ref()) {
            Some((a, b)) => a.compare(b),
            None => (self.double + 0.0).total_cmp(&(other.double + 0.0)),
        }
    }

    pub(crate) fn abs(self) -> Self {
        match self.double < 0.0 {
            true => self.negative(),
            false => self,
        }
    }

    pub(crate) fn floor(self) -> Self {
        self.map(f64::floor, |a| a.floor())
    }

    pub(crate) fn round(self) -> Self {
        self.map(f64::round, |a| nearest_whole(&a))
    }

    pub(crate) fn negative(self) -> Self {
        self.map(|a| -a, |a| Fraction::whole(0).minus(&a))
    }
}

/// Rounds to the nearest integer, with ties away from zero.
fn nearest_whole(a: &Fraction) -> Fraction {
    let half = Fraction::read("0.5").unwrap_or_else(|| Fraction::whole(0));
    let zero = Fraction::whole(0);
    match a.is_negative() {
        true => zero.minus(&zero.minus(a).plus(&half).floor()),
        false => a.plus(&half).floor(),
    }
}
