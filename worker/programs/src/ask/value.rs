//! The values that expressions compute with.

use std::borrow::Cow;
use std::cmp::Ordering;

use super::time::{Moment, is_ambiguous};
use crate::table::Missing;
use crate::table::number::Number;
use crate::table::write::shown;

/// A value. Fields have no type: they become numbers or times where these are needed.
#[derive(Debug, Clone)]
pub(crate) enum Value<'v> {
    Missing,
    Truth(bool),
    Number(Number),
    Double(f64),
    Text(Cow<'v, [u8]>),
    /// A constant text that is a time.
    Time(&'v [u8], Moment),
    /// A field that is not blank.
    Field(&'v [u8]),
}

impl<'v> Value<'v> {
    /// Returns the value as text, or `None` if it is missing.
    pub(crate) fn into_text(self) -> Option<Cow<'v, [u8]>> {
        match self {
            Self::Missing => None,
            Self::Text(text) => Some(text),
            Self::Field(text) | Self::Time(text, _) => Some(Cow::Borrowed(text)),
            other => Some(Cow::Owned(other.text().into_owned())),
        }
    }

    /// Returns the value as it is written to a table. A missing value is an empty field.
    pub(crate) fn text(&self) -> Cow<'_, [u8]> {
        match self {
            Self::Missing => Cow::Borrowed(b""),
            Self::Truth(true) => Cow::Borrowed(b"true"),
            Self::Truth(false) => Cow::Borrowed(b"false"),
            Self::Number(number) => Cow::Owned(number.text().into_bytes()),
            Self::Double(number) => Cow::Owned(shown(*number).into_bytes()),
            Self::Text(text) => Cow::Borrowed(text),
            Self::Field(text) | Self::Time(text, _) => Cow::Borrowed(text),
        }
    }

    /// Returns the value as an exact number, parsing it if it is text.
    pub(crate) fn number(&self, missing: &Missing) -> Result<Option<Number>, ()> {
        match self {
            Self::Missing => Ok(None),
            Self::Truth(truth) => Ok(Some(Number::whole((*truth).into()))),
            Self::Number(number) => Ok(Some(*number)),
            Self::Double(number) => Number::parse(shown(*number).as_bytes()).map(Some).ok_or(()),
            Self::Text(text) => number_of(text, missing),
            Self::Field(text) => number_of(text, missing),
            Self::Time(..) => Err(()),
        }
    }

    /// Returns the order of two values, or `None` if one of them is missing.
    ///
    /// # Errors
    ///
    /// Returns an error when ordering a text against a number, or a time against an ambiguous date
    /// like `3/4/2026`.
    pub(crate) fn compare(
        &self,
        other: &Self,
        missing: &Missing,
        is_of_equality: bool,
    ) -> Result<Option<Ordering>, ()> {
        if let Some(order) = self.clear_order(other) {
            return Ok(Some(order));
        }
        match (self, other) {
            (Self::Missing, _) | (_, Self::Missing) => Ok(None),
            (Self::Double(a), Self::Double(b)) => Ok(a.partial_cmp(b)),
            (Self::Truth(a), Self::Truth(b)) => Ok(Some(a.cmp(b))),
            (Self::Truth(truth), text) | (text, Self::Truth(truth)) if text.is_text() => {
                let word: &[u8] = if *truth { b"true" } else { b"false" };
                let order = text.text().to_ascii_lowercase().as_slice().cmp(word);
                Ok(Some(match self {
                    Self::Truth(_) => order.reverse(),
                    _ => order,
                }))
            }
            (a, b) if a.is_text() && b.is_text() => a.compare_texts(b, missing, is_of_equality),
            (a, b) => match (a.number(missing), b.number(missing)) {
                (Ok(a), Ok(b)) => Ok(a.zip(b).map(|(a, b)| a.compare(b))),
                // A text that is not a number differs from every number.
                _ if is_of_equality => Ok(Some(Ordering::Less)),
                _ => Err(()),
            },
        }
    }

    /// The fast path for comparing a double with a decimal number. Returns `None` if the decimal
    /// rounds to this double, because then the digits must decide. Also returns `None` for other
    /// types.
    fn clear_order(&self, other: &Self) -> Option<Ordering> {
        let order = match (self, other) {
            (Self::Double(a), Self::Number(b)) => a.partial_cmp(&b.to_double()),
            (Self::Number(a), Self::Double(b)) => a.to_double().partial_cmp(b),
            _ => None,
        };
        order.filter(|order| order.is_ne())
    }

    fn is_text(&self) -> bool {
        matches!(self, Self::Text(_) | Self::Time(..) | Self::Field(_))
    }

    /// Parses the value as a time.
    fn time(&self) -> Option<Moment> {
        match self {
            Self::Time(_, time) => Some(*time),
            value => Moment::written(&value.text()),
        }
    }

    /// Compares two texts: as numbers if both are numeric fields, as times if both are times, and
    /// otherwise as bytes.
    fn compare_texts(
        &self,
        other: &Self,
        missing: &Missing,
        is_of_equality: bool,
    ) -> Result<Option<Ordering>, ()> {
        let (a, b) = (self.text(), other.text());
        let numbers = match (self, other) {
            (Self::Field(a), Self::Field(b)) => {
                (Number::parse(a.trim_ascii()), Number::parse(b.trim_ascii()))
            }
            _ => (None, None),
        };
        let times = (self.time(), other.time());
        // `NA` is neither before nor after a number or a time.
        let is_missing = |it: &Self| matches!(it, Self::Field(text) if missing.is_missing(text));
        if ((numbers.0.is_some() || times.0.is_some()) && is_missing(other))
            || ((numbers.1.is_some() || times.1.is_some()) && is_missing(self))
        {
            return Ok(None);
        }
        if let (Some(a), Some(b)) = numbers {
            return Ok(Some(a.compare(b)));
        }
        match times {
            (Some(a), Some(b)) => Ok(Some(a.compare(b))),
            (Some(_), None) if !is_of_equality && is_ambiguous(&b) => Err(()),
            (None, Some(_)) if !is_of_equality && is_ambiguous(&a) => Err(()),
            _ => Ok(Some(a.cmp(&b))),
        }
    }
}

#[inline]
fn number_of(text: &[u8], missing: &Missing) -> Result<Option<Number>, ()> {
    if let Some(number) = Number::short(text)
        && !missing.has_numbers()
    {
        return Ok(Some(number));
    }
    if missing.is_missing(text) {
        return Ok(None);
    }
    let number = Number::parse(text.trim_ascii()).ok_or(())?;
    let size = number.to_double().abs();
    let is_usual = size == 0.0 || (1e-100..=1e100).contains(&size);
    is_usual.then_some(Some(number)).ok_or(())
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
        ] {
            let number = Number::parse(text.as_bytes()).expect("it is a number");
            let (double, number) = (Value::Double(double), Value::Number(number));
            let missing = Missing::of("");
            let order = double.compare(&number, &missing, false);
            assert_eq!(order, Ok(Some(expected)), "{text}");
            let order = number.compare(&double, &missing, false);
            assert_eq!(order, Ok(Some(expected.reverse())), "{text}");
        }
    }
}
