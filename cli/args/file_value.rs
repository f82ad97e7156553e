//! Values in a job file. A key that has a flag is parsed like that flag.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, de};

/// The prefix of the error for a value of the right type that cannot be parsed. The key's name must
/// follow the prefix.
pub const UNPARSED: &str = "job file: ";

/// A text, a number or a boolean.
#[derive(Debug, Clone, Deserialize)]
#[serde(untagged)]
pub enum Scalar {
    /// `"32MiB"`
    Text(String),
    /// `4`
    Integer(i64),
    /// `0.5`
    Float(f64),
    /// `true`
    Boolean(bool),
}

impl fmt::Display for Scalar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => f.write_str(text),
            Self::Integer(number) => write!(f, "{number}"),
            Self::Float(number) => write!(f, "{number}"),
            Self::Boolean(truth) => write!(f, "{truth}"),
        }
    }
}

/// One text or a list of them.
#[derive(Debug, Clone, Deserialize)]
#[serde(untagged)]
pub enum OneOrMany {
    /// `"a.txt"`
    One(String),
    /// `["a.txt", "b.txt"]`
    Many(Vec<String>),
}

impl Default for OneOrMany {
    fn default() -> Self {
        Self::Many(Vec::new())
    }
}

impl OneOrMany {
    /// Returns the texts as a list.
    pub fn list(self) -> Vec<String> {
        match self {
            Self::One(one) => vec![one],
            Self::Many(many) => many,
        }
    }
}

/// Reads one text or a list of them, for a flag that may be repeated.
///
/// # Errors
///
/// If the value is neither. The error does not quote it.
pub fn list<'de, D: Deserializer<'de>>(value: D) -> Result<Vec<String>, D::Error> {
    OneOrMany::deserialize(value)
        .map(OneOrMany::list)
        .map_err(|_| {
            de::Error::custom(format_args!("{UNPARSED}it takes a text or a list of texts"))
        })
}

/// Reads a text as a `T`, for a field that is a `T` or an `Option<T>`.
///
/// # Errors
///
/// If the deserializer fails. A parse error begins with [`UNPARSED`].
pub fn text<'de, T, Field, D>(value: D) -> Result<Field, D::Error>
where
    T: FromStr,
    T::Err: fmt::Display,
    Field: From<T>,
    D: Deserializer<'de>,
{
    parsed::<T, _, _>(&String::deserialize(value)?)
}

/// Reads a [`Scalar`] as a `T`, for a quantity: `"32MiB"`, or a number without a unit.
///
/// # Errors
///
/// As for [`text`].
pub fn scalar<'de, T, Field, D>(value: D) -> Result<Field, D::Error>
where
    T: FromStr,
    T::Err: fmt::Display,
    Field: From<T>,
    D: Deserializer<'de>,
{
    parsed::<T, _, _>(&Scalar::deserialize(value)?.to_string())
}

fn parsed<T, Field, E>(text: &str) -> Result<Field, E>
where
    T: FromStr,
    T::Err: fmt::Display,
    Field: From<T>,
    E: de::Error,
{
    match text.parse::<T>() {
        Ok(value) => Ok(Field::from(value)),
        Err(error) => Err(E::custom(format_args!("{UNPARSED}{error}"))),
    }
}
