//! How the fields of [`Reading`](super::Reading) are written as parameters, by their types.

use std::fmt::Display;
use std::str::FromStr;

use super::{Decimal, Quote, Sign, TableFormat};

/// A field that travels with a job.
pub(super) trait Setting {
    /// Returns its value as text; `None` if it has its default.
    fn text(&self) -> Option<String>;

    /// Reads its value from text. The error says what was expected.
    fn set(&mut self, text: &str) -> Result<(), &'static str>;
}

/// The value of a setting that may be missing.
pub(super) trait Value: Display + FromStr {
    /// What a text must be, for messages.
    const EXPECTED: &'static str;
}

impl Value for String {
    const EXPECTED: &'static str = "a text";
}

impl Value for Sign {
    const EXPECTED: &'static str = "one character of ASCII, or `tab`";
}

impl Value for Quote {
    const EXPECTED: &'static str = "one character of ASCII, or `none`";
}

impl Value for Decimal {
    const EXPECTED: &'static str = "`point` or `comma`";
}

impl<V: Value> Setting for Option<V> {
    fn text(&self) -> Option<String> {
        self.as_ref().map(V::to_string)
    }

    fn set(&mut self, text: &str) -> Result<(), &'static str> {
        *self = Some(text.parse().map_err(|_| V::EXPECTED)?);
        Ok(())
    }
}

impl Setting for bool {
    fn text(&self) -> Option<String> {
        self.then(|| self.to_string())
    }

    fn set(&mut self, text: &str) -> Result<(), &'static str> {
        *self = text == "true";
        Ok(())
    }
}

impl Setting for u32 {
    fn text(&self) -> Option<String> {
        (*self > 0).then(|| self.to_string())
    }

    fn set(&mut self, text: &str) -> Result<(), &'static str> {
        *self = text.parse().map_err(|_| "a number")?;
        Ok(())
    }
}

impl Setting for TableFormat {
    fn text(&self) -> Option<String> {
        (*self != Self::Csv).then(|| self.name().to_owned())
    }

    fn set(&mut self, text: &str) -> Result<(), &'static str> {
        // `csv` says that an earlier step wrote a table, see `StepSpec::format`.
        let format = Self::named(text).or((text == Self::Csv.name()).then_some(Self::Csv));
        *self = format.ok_or("a format of tables that this release reads")?;
        Ok(())
    }
}
