//! The parameters of programs, and their checks.
//!
//! Parameters are sent as text. The client that submits a job and the worker that runs it do the
//! same checks, so the user hears about an invalid parameter before anything starts.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use regex::bytes::Regex;
use vivat_shared::cause::FailureCause;

/// One parameter of a program.
#[derive(Debug, Clone, Copy)]
pub struct ParameterSpec {
    /// Its name, as in `-p NAME=VALUE`. A name that ends with `.*` matches every parameter with
    /// that prefix.
    pub name: &'static str,
    /// The values that it takes.
    pub kind: ParameterKind,
    /// The value if none is given. A parameter without a default is required.
    pub default: Option<&'static str>,
    /// A description in one line.
    pub help: &'static str,
}

impl ParameterSpec {
    /// Returns the parameter with this default.
    #[must_use]
    pub const fn or(mut self, default: &'static str) -> Self {
        self.default = Some(default);
        self
    }

    /// Returns the parameter without a default.
    #[must_use]
    pub const fn required(mut self) -> Self {
        self.default = None;
        self
    }

    /// Returns the parameter with this kind of value.
    #[must_use]
    pub const fn taking(mut self, kind: ParameterKind) -> Self {
        self.kind = kind;
        self
    }

    /// Returns whether this spec matches the name.
    pub fn is(&self, name: &str) -> bool {
        match self.name.strip_suffix('*') {
            Some(begin) => name.len() > begin.len() && name.starts_with(begin),
            None => name == self.name,
        }
    }

    /// Returns whether the name is a wildcard.
    pub fn is_many(&self) -> bool {
        self.name.ends_with('*')
    }
}

/// The values that a parameter takes.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum ParameterKind {
    /// Any text.
    Text,
    /// A whole number from `min` to `max`.
    Integer {
        /// The smallest value.
        min: i64,
        /// The largest value.
        max: i64,
    },
    /// A number from `min` to `max`; it may have a fraction.
    Number {
        /// The smallest value.
        min: f64,
        /// The largest value.
        max: f64,
    },
    /// `true` or `false`.
    Boolean,
    /// One of the listed words.
    Choice(&'static [&'static str]),
    /// A regular expression in the syntax of the `regex` crate.
    Regex,
    /// A file that every task reads in addition to the input; empty for none. The client submits it
    /// as a side file and replaces the value with that file's name.
    Path,
}

impl ParameterKind {
    /// Returns a description of the values for messages.
    #[must_use]
    pub fn describe(&self) -> String {
        match self {
            Self::Text => "text".to_owned(),
            Self::Integer { min, max } => format!("a whole number from {min} to {max}"),
            Self::Number { min, max } if *max == f64::MAX => format!("a number, {min} or more"),
            Self::Number { min, max } => format!("a number from {min} to {max}"),
            Self::Boolean => "true or false".to_owned(),
            Self::Choice(words) => words.join(" or "),
            Self::Regex => "a regular expression".to_owned(),
            Self::Path => "a file".to_owned(),
        }
    }

    /// Returns one word for tables: `text`, `integer`, `number`, `boolean`, `choice`, `regex`,
    /// `path`.
    #[must_use]
    pub fn word(&self) -> &'static str {
        match self {
            Self::Text => "text",
            Self::Integer { .. } => "integer",
            Self::Number { .. } => "number",
            Self::Boolean => "boolean",
            Self::Choice(_) => "choice",
            Self::Regex => "regex",
            Self::Path => "path",
        }
    }

    /// Checks a value, or says what the parameter takes.
    pub fn check(&self, value: &str) -> Result<(), String> {
        let fits = match self {
            Self::Text | Self::Path => true,
            Self::Integer { min, max } => value
                .parse::<i64>()
                .is_ok_and(|number| (*min..=*max).contains(&number)),
            Self::Number { min, max } => value
                .parse::<f64>()
                .is_ok_and(|number| (*min..=*max).contains(&number)),
            Self::Boolean => matches!(value, "true" | "false"),
            Self::Choice(words) => words.contains(&value),
            Self::Regex => {
                return Regex::new(value)
                    .map(drop)
                    .map_err(|error| format!("it takes a regular expression: {error}"));
            }
        };
        if fits {
            Ok(())
        } else {
            let shown: String = value.chars().take(SHOWN_CHARS_MAX).collect();
            Err(format!("it takes {}, not `{shown}`", self.describe()))
        }
    }
}

/// Maximum number of characters of a refused value that a message quotes.
const SHOWN_CHARS_MAX: usize = 80;

/// The error about a parameter that a program refuses.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("parameter `{parameter}` of {program}: {detail}")]
pub struct ParameterError {
    /// The program.
    pub program: String,
    /// The parameter.
    pub parameter: String,
    /// What is wrong, and which values are allowed.
    pub detail: String,
}

impl ParameterError {
    /// Returns the cause that is reported to the master.
    #[must_use]
    pub fn cause(&self) -> FailureCause {
        FailureCause::InvalidParameter {
            program: self.program.clone(),
            parameter: self.parameter.clone(),
            detail: self.detail.clone(),
        }
    }
}

/// Checked parameters of one program, with the defaults filled in.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Parameters {
    pub(crate) program: &'static str,
    pub(crate) values: BTreeMap<String, String>,
}

impl Parameters {
    /// Returns the name of the program.
    #[must_use]
    pub fn program(&self) -> &'static str {
        self.program
    }

    /// Returns the text of a parameter, or an empty text if the program does not have it.
    #[must_use]
    pub fn text(&self, name: &str) -> &str {
        self.values.get(name).map_or("", String::as_str)
    }

    /// Returns whether the program has a parameter of that name.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        self.values.contains_key(name)
    }

    /// Returns whether a parameter has a value that is neither empty nor 0.
    #[must_use]
    pub fn is_asked(&self, name: &str) -> bool {
        !matches!(self.text(name), "" | "0")
    }

    /// Returns the same parameters with another value for one of them.
    #[must_use]
    pub fn with(&self, name: &str, value: &str) -> Self {
        let mut values = self.values.clone();
        values.insert(name.to_owned(), value.to_owned());
        Self {
            program: self.program,
            values,
        }
    }

    /// Returns whether a boolean parameter is true.
    #[must_use]
    pub fn is_true(&self, name: &str) -> bool {
        self.text(name) == "true"
    }

    /// Returns the value of a number parameter, or 0 if the program does not have it.
    #[must_use]
    pub fn number(&self, name: &str) -> f64 {
        self.text(name).parse().unwrap_or(0.0)
    }

    /// Returns the value of an integer parameter, or 0 if the program does not have it.
    #[must_use]
    pub fn integer(&self, name: &str) -> i64 {
        self.text(name).parse().unwrap_or(0)
    }

    /// Returns all parameters, in the form in which they are sent.
    #[must_use]
    pub fn to_map(&self) -> BTreeMap<String, String> {
        self.values.clone()
    }

    /// Makes an error about a value that passed the check of its kind but is invalid.
    #[must_use]
    pub fn error(&self, parameter: &str, detail: String) -> ParameterError {
        ParameterError {
            program: self.program.to_owned(),
            parameter: parameter.to_owned(),
            detail,
        }
    }
}

/// Describes a text that is empty by default.
#[must_use]
pub const fn text(name: &'static str, help: &'static str) -> ParameterSpec {
    ParameterSpec {
        name,
        kind: ParameterKind::Text,
        default: Some(""),
        help,
    }
}

/// Describes a switch that is off by default.
#[must_use]
pub const fn flag(name: &'static str, help: &'static str) -> ParameterSpec {
    text(name, help).taking(ParameterKind::Boolean).or("false")
}

/// Describes a whole number that must be given.
#[must_use]
pub const fn integer(
    name: &'static str,
    range: RangeInclusive<i64>,
    help: &'static str,
) -> ParameterSpec {
    let (min, max) = (*range.start(), *range.end());
    let kind = ParameterKind::Integer { min, max };
    text(name, help).taking(kind).required()
}
