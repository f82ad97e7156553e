//! Numbers as fractions of two integers, without rounding.

use num_bigint::BigInt;

/// Largest number of digits that is read or written.
const DIGITS_MAX: usize = 38;
/// Number of decimal places of a quotient.
const PLACES: u32 = 9;

#[derive(Debug, Clone)]
pub(crate) struct Fraction {
    above: BigInt,
    /// Greater than 0.
    below: BigInt,
}

fn ten_to(power: usize) -> BigInt {
    BigInt::from(10).pow(u32::try_from(power).unwrap_or(0))
}

impl Fraction {
    pub(crate) fn whole(number: usize) -> Self {
        Self::new(BigInt::from(number), BigInt::from(1))
    }

    fn new(above: BigInt, below: BigInt) -> Self {
        match below < BigInt::ZERO {
            true => Self {
                above: -above,
                below: -below,
            },
            false => Self { above, below },
        }
    }

    /// Parses a number like 25.07, -3 or 1.5e3.
    pub(crate) fn read(text: &str) -> Option<Self> {
        let (number, power) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let size = number.trim_start_matches(['+', '-']);
        let (whole, part) = size.split_once('.').unwrap_or((size, ""));
        let all = format!("{whole}{part}");
        let digits = all.trim_start_matches('0');
        let (kept, dropped) = digits.split_at(digits.len().min(DIGITS_MAX));
        let above = format!("0{kept}").parse::<BigInt>().ok()?;
        let above = above + i32::from(dropped.starts_with(['5', '6', '7', '8', '9']));
        let above = if number.starts_with('-') {
            -above
        } else {
            above
        };
        let power = power.parse::<i64>().ok()? + i64::try_from(dropped.len()).ok()?;
        let power = power - i64::try_from(part.len()).ok()?;
        let by = ten_to(usize::try_from(power.abs()).ok()?);
        Some(match power < 0 {
            true => Self::new(above, by),
            false => Self::new(above * by, BigInt::from(1)),
        })
    }

    pub(crate) fn plus(&self, other: &Self) -> Self {
        let (coarse, fine) = match self.below < other.below {
            true => (self, other),
            false => (other, self),
        };
        // If one denominator divides the other, use the larger one, which keeps the numbers short.
        if &fine.below % &coarse.below == BigInt::ZERO {
            let above = &coarse.above * (&fine.below / &coarse.below) + &fine.above;
            return Self::new(above, fine.below.clone());
        }
        let above = &self.above * &other.below + &other.above * &self.below;
        Self::new(above, &self.below * &other.below)
    }

    pub(crate) fn minus(&self, other: &Self) -> Self {
        self.plus(&Self::new(-&other.above, other.below.clone()))
    }

    pub(crate) fn times(&self, other: &Self) -> Self {
        Self::new(&self.above * &other.above, &self.below * &other.below)
    }

    /// Divides. Returns `None` if the other number is 0.
    pub(crate) fn by(&self, other: &Self) -> Option<Self> {
        let is_zero = other.above == BigInt::ZERO;
        (!is_zero).then(|| Self::new(&self.above * &other.below, &self.below * &other.above))
    }

    pub(crate) fn floor(&self) -> Self {
        let whole = &self.above / &self.below;
        let is_above = &whole * &self.below > self.above;
        Self::new(whole - i32::from(is_above), BigInt::from(1))
    }

    pub(crate) fn is_negative(&self) -> bool {
        self.above < BigInt::ZERO
    }

    pub(crate) fn compare(&self, other: &Self) -> std::cmp::Ordering {
        (&self.above * &other.below).cmp(&(&other.above * &self.below))
    }

    /// Returns the number times 10^places, if that is an integer.
    fn in_units(&self, places: usize) -> Option<BigInt> {
        let raised = &self.above * ten_to(places);
        let is_whole = &raised % &self.below == BigInt::ZERO;
        is_whole.then(|| raised / &self.below)
    }

    /// Returns the number of decimal places, if that is finite.
    pub(crate) fn places(&self) -> Option<usize> {
        const PLACES_MAX: usize = 250;
        self.in_units(PLACES_MAX)?;
        (0..=PLACES_MAX).find(|places| self.in_units(*places).is_some())
    }

    pub(crate) fn nearest(&self) -> f64 {
        // Uses far more digits than a double has. A 1 at the end means that digits were cut.
        let whole = &self.above * ten_to(300) / &self.below;
        let is_all = &whole * &self.below == &self.above * ten_to(300);
        let last = if is_all { 0 } else { 1 };
        format!("{whole}{last}e-301").parse().unwrap_or(f64::NAN)
    }

    /// Formats all digits, or the nearest double if there are too many.
    pub(crate) fn shown(&self) -> String {
        let as_double = super::shown(self.nearest());
        let is_double = Self::read(&as_double).is_some_and(|it| it.compare(self).is_eq());
        let units = self
            .places()
            .and_then(|places| Some((places, self.in_units(places)?)));
        let Some((places, units)) = units.filter(|_| !is_double) else {
            return as_double;
        };
        let digits = units.magnitude().to_string();
        if digits.trim_end_matches('0').len() > DIGITS_MAX {
            return as_double;
        }
        let sign = if self.is_negative() { "-" } else { "" };
        let digits = format!("{digits:0>width$}", width = places + 1);
        match digits.split_at(digits.len() - places) {
            (whole, "") => format!("{sign}{whole}"),
            (whole, part) => format!("{sign}{whole}.{part}"),
        }
    }

    /// Formats a quotient, which may have infinitely many digits. It is exact if it has at most
    /// [`PLACES`] decimal places. Otherwise it becomes the nearest double. Doubles of 2^53 or more
    /// have no decimal places, so such a quotient is rounded to [`PLACES`] places instead.
    pub(crate) fn quotient_shown(&self) -> String {
        if self.in_units(PLACES as usize).is_some() {
            return self.shown();
        }
        if self.nearest().abs() < 2_f64.powi(53) {
            return super::shown(self.nearest());
        }
        let unit = Self::new(BigInt::from(1), ten_to(PLACES as usize));
        let half = unit.times(&Self::new(BigInt::from(1), BigInt::from(2)));
        let size = if self.is_negative() {
            Self::whole(0).minus(self)
        } else {
            self.clone()
        };
        let units = size.plus(&half).by(&unit).map(|units| units.floor());
        let rounded = units.map_or_else(|| Self::whole(0), |units| units.times(&unit));
        match self.is_negative() {
            true => Self::whole(0).minus(&rounded).shown(),
            false => rounded.shown(),
        }
    }
}
