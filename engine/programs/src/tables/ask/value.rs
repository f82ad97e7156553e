//! The values that expressions compute with.

use std::borrow::Cow;

use super::time::Moment;
use crate::tables::table::number::Number;
use crate::tables::table::write::shown;
use crate::tables::table::{Missing, truth_of};

/// A value. Fields have no type: they become numbers or times where these are needed.
#[derive(Debug, Clone)]
pub(crate) enum Value<'v> {
    Missing,
    Truth(bool),
    Number(Number),
    Double(f64),
    /// A constant, computed or stored text. It is missing only where a number or a date is needed.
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

    /// Returns whether the value is missing, or a field with one of the words for that.
    #[inline]
    pub(crate) fn is_missing(&self, missing: &Missing) -> bool {
        match self {
            Self::Missing => true,
            Self::Field(text) => missing.is_missing(text),
            Self::Double(number) => number.is_nan(),
            Self::Truth(_) | Self::Number(_) | Self::Text(_) | Self::Time(..) => false,
        }
    }

    /// Returns the value as an exact number, parsing it if it is text.
    pub(crate) fn number(&self, missing: &Missing) -> Result<Option<Number>, ()> {
        match self {
            Self::Missing => Ok(None),
            Self::Truth(truth) => Ok(Some(Number::whole((*truth).into()))),
            Self::Number(number) => Ok(Some(*number)),
            Self::Double(number) if number.is_nan() => Ok(None),
            Self::Double(number) => Number::parse(shown(*number).as_bytes()).map(Some).ok_or(()),
            Self::Text(text) => number_of(text, missing),
            Self::Field(text) => number_of(text, missing),
            Self::Time(..) => Err(()),
        }
    }

    /// Returns the bytes of a value that is a text, and `None` for a typed one.
    #[inline]
    pub(super) fn as_text(&self) -> Option<&[u8]> {
        match self {
            Self::Text(text) => Some(text),
            Self::Field(text) | Self::Time(text, _) => Some(text),
            Self::Missing | Self::Truth(_) | Self::Number(_) | Self::Double(_) => None,
        }
    }

    /// Returns whether the value is missing where a number or a date is needed.
    pub(super) fn lacks_number(&self, missing: &Missing) -> bool {
        self.is_missing(missing) || self.as_text().is_some_and(|text| missing.is_missing(text))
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
    let text = text.trim_ascii();
    let number = Number::parse(text).or_else(|| truth_of(text)).ok_or(())?;
    let size = number.to_double().abs();
    let is_usual = size == 0.0 || (1e-100..=1e100).contains(&size);
    is_usual.then_some(Some(number)).ok_or(())
}
