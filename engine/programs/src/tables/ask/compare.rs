//! Compares values. Values of different kinds are converted by a rule of the manual, or refused.
//! Only texts are compared by their bytes.

use std::borrow::Cow;
use std::cmp::Ordering;

use super::kind::{
    NO_TIME, begins_with_month, doubt, infinity, is_code, is_doubtful, is_plain_time,
};
use super::time::{Moment, sorted_text, time_key};
use super::value::Value;
use crate::tables::table::number::Number;
use crate::tables::table::{Missing, no_number, truth_of, with_missing_remedy};

pub(super) const NO_TRUTH: &str = "is neither true nor false";

/// What a value stands for.
#[derive(Debug, Clone, Copy)]
enum Meaning {
    Missing,
    /// A word like `NA`: missing beside a number or a time, and a text beside a text.
    Word,
    Number(Number),
    Double(f64),
    Time(Moment),
    /// A time of day.
    Clock,
    /// A text that begins like a date but is none, like `2026-11`. Its bytes sort by time.
    Period,
    Doubtful,
    Text,
}

impl Meaning {
    #[inline]
    fn new(value: &Value<'_>, missing: &Missing) -> Self {
        match value {
            Value::Missing => Self::Missing,
            Value::Truth(truth) => Self::Number(Number::whole((*truth).into())),
            Value::Number(number) => Self::Number(*number),
            Value::Double(number) if number.is_nan() => Self::Missing,
            Value::Double(number) => Self::Double(*number),
            Value::Time(_, time) => Self::Time(*time),
            Value::Text(text) => Self::of_text(text, missing),
            Value::Field(text) => Self::of_text(text, missing),
        }
    }

    fn of_text(text: &[u8], missing: &Missing) -> Self {
        let text = text.trim_ascii();
        if missing.is_missing(text) {
            return Self::Word;
        }
        if !text.iter().any(u8::is_ascii_digit) {
            let truth = || truth_of(text).map(Self::Number);
            let number = infinity(text).map(Self::Double).or_else(truth);
            return number.unwrap_or(Self::Text);
        }
        if let Some(number) = Number::short(text) {
            Self::Number(number)
        } else if let Some(time) = Moment::written(text) {
            Self::Time(time)
        } else if let Some(number) = Number::parse(text) {
            Self::Number(number)
        } else if text.contains(&b':') && time_key(text).is_some() {
            // Syslog writes times without a year.
            Moment::read(text).map_or(Self::Clock, Self::Time)
        } else if is_doubtful(text) {
            Self::Doubtful
        } else if begins_with_month(text) {
            Self::Period
        } else {
            Self::Text
        }
    }
}

/// Returns whether a text is compared by its bytes with a text that is written in the expression.
/// `'1.10'` equals only itself, and `name < 'M'` holds for the name `1984`.
#[inline]
pub(super) fn is_as_written(
    literal: &[u8],
    text: &[u8],
    missing: &Missing,
    is_of_equality: bool,
) -> bool {
    if !is_of_equality {
        return matches!(
            Meaning::of_text(literal, missing),
            Meaning::Text | Meaning::Word
        );
    }
    // `'20261121'` and `'9:00'` may be times.
    let may_be_time = literal.len() >= "9:00".len() && literal[0].is_ascii_digit();
    !may_be_time
        || text.iter().all(u8::is_ascii_digit)
        || !matches!(
            Meaning::of_text(text, missing),
            Meaning::Time(_) | Meaning::Clock
        )
}

impl Value<'_> {
    /// Returns the order of two values, or `None` if one of them is missing.
    ///
    /// # Errors
    ///
    /// No rule converts one into the kind of the other. [`mismatch`] says why.
    pub(crate) fn compare(
        &self,
        other: &Self,
        missing: &Missing,
        is_of_equality: bool,
    ) -> Result<Option<Ordering>, ()> {
        use Meaning::{Clock, Double, Doubtful, Period, Text, Time, Word};
        let texts = self.as_text().zip(other.as_text());
        // Most dates need not be parsed. `missing` may name one, like 9999-12-31.
        if let Some((a, b)) = texts
            && a.len() == b.len()
            && is_plain_time(a)
            && is_plain_time(b)
            && !missing.is_named()
        {
            return Ok(Some(a.cmp(b)));
        }
        let bytes = || self.text().cmp(&other.text());
        let by_time = || sorted_text(&self.text()).cmp(&sorted_text(&other.text()));
        let is_truth = matches!(self, Self::Truth(_)) || matches!(other, Self::Truth(_));
        let has_code = || texts.is_some_and(|(a, b)| is_code(a) || is_code(b));
        let meanings = (Meaning::new(self, missing), Meaning::new(other, missing));
        Ok(Some(match meanings {
            (Meaning::Missing, _) | (_, Meaning::Missing) => return Ok(None),
            (Word | Text, Word | Text | Doubtful) | (Doubtful, Word | Text) => bytes(),
            (Word, _) | (_, Word) => return Ok(None),
            (Meaning::Number(_), Meaning::Number(_)) if is_of_equality && has_code() => bytes(),
            (Meaning::Number(a), Meaning::Number(b)) => a.compare(b),
            (Double(a), Double(b)) => return Ok(a.partial_cmp(&b)),
            (Double(a), Meaning::Number(b)) => double_order(a, b),
            (Meaning::Number(a), Double(b)) => double_order(b, a).reverse(),
            (Time(a), Time(b)) => time_order(a, b)?,
            (Time(a), Period | Meaning::Number(_)) | (Period | Meaning::Number(_), Time(a))
                if !a.has_year() =>
            {
                return Err(());
            }
            (Clock, Clock) | (Period, Time(_) | Period | Text) | (Time(_) | Text, Period) => {
                by_time()
            }
            (Time(_) | Period, Meaning::Number(_)) if is_year(other) => by_time(),
            (Meaning::Number(_), Time(_) | Period) if is_year(self) => by_time(),
            (Time(a), Meaning::Number(_) | Double(_)) => time_order(a, counted(other)?)?,
            (Meaning::Number(_) | Double(_), Time(b)) => time_order(counted(self)?, b)?,
            (Time(a), Clock) => clock_key(a).cmp(&time_key(&other.text())),
            (Clock, Time(b)) => time_key(&self.text()).cmp(&clock_key(b)),
            (Doubtful, Doubtful) if is_of_equality => bytes(),
            // A plain text differs from every number and every time.
            (Text, _) | (_, Text) if is_of_equality && !is_truth => Ordering::Less,
            (_, _) => return Err(()),
        }))
    }
}

/// If the decimal rounds to the double, the digits with which the double is written decide.
fn double_order(double: f64, number: Number) -> Ordering {
    match double.partial_cmp(&number.to_double()) {
        Some(order) if order.is_ne() => order,
        Some(_) | None => {
            let digits = Number::parse(&Value::Double(double).text());
            digits.map_or(Ordering::Equal, |digits| digits.compare(number))
        }
    }
}

/// A time without an offset counts as UTC, as in an order.
fn time_order(a: Moment, b: Moment) -> Result<Ordering, ()> {
    let is_alike = a.has_year() == b.has_year();
    is_alike.then(|| a.utc().cmp(&b.utc())).ok_or(())
}

fn is_year(value: &Value<'_>) -> bool {
    let text = value.as_text();
    text.is_some_and(|text| text.len() == 4 && text.iter().all(u8::is_ascii_digit))
}

/// Reads a number as a time, as `date` does.
fn counted(value: &Value<'_>) -> Result<Moment, ()> {
    Moment::read(&value.text()).ok_or(())
}

/// Returns the [`time_key`] of the time of day, as it was written.
fn clock_key(time: Moment) -> Option<String> {
    time_key(time.clock(None)?.time().to_string().as_bytes())
}

/// Returns which of two values that cannot be compared is at fault, and what is wrong with it.
#[cold]
pub(super) fn mismatch(values: [&Value<'_>; 2], missing: &Missing) -> (usize, Cow<'static, str>) {
    let meanings = values.map(|value| Meaning::new(value, missing));
    let blame = |meaning| match meaning {
        Meaning::Doubtful => 3,
        Meaning::Text => 2,
        Meaning::Time(time) if !time.has_year() => 2,
        Meaning::Number(_) | Meaning::Double(_) => 1,
        Meaning::Missing | Meaning::Word | Meaning::Time(_) | Meaning::Clock | Meaning::Period => 0,
    };
    let at = usize::from(blame(meanings[1]) > blame(meanings[0]));
    let text = values[at].text();
    let what = match (meanings[at], meanings[1 - at]) {
        (Meaning::Doubtful, _) => doubt(&text),
        (Meaning::Time(time), _) if !time.has_year() => {
            "has no year: compare it with a time like 'Nov 21 16:48:00'".into()
        }
        (_, _) if matches!(values[1 - at], Value::Truth(_)) => NO_TRUTH.into(),
        (_, Meaning::Number(_) | Meaning::Double(_)) => no_number(&text).into(),
        (Meaning::Number(_), _) => {
            "is not a date, but is compared with one; a date needs single quotes: '2026-11-21'"
                .into()
        }
        (_, _) => with_missing_remedy(NO_TIME, &text).into(),
    };
    (at, what)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn double_is_compared_with_the_digits_of_a_decimal_number() {
        for (double, text, expected) in [
            (0.3, "0.3", Ordering::Equal),
            (0.1 + 0.2, "0.3", Ordering::Greater),
            (0.3, "0.30000000000000000001", Ordering::Less),
            (2.5, "1e3", Ordering::Less),
            (f64::INFINITY, "1e90", Ordering::Greater),
        ] {
            let number = Number::parse(text.as_bytes()).expect("it is a number");
            let (double, number) = (Value::Double(double), Value::Number(number));
            let missing = Missing::from_list("");
            let order = double.compare(&number, &missing, false);
            assert_eq!(order, Ok(Some(expected)), "{text}");
            let order = number.compare(&double, &missing, false);
            assert_eq!(order, Ok(Some(expected.reverse())), "{text}");
        }
    }
}
