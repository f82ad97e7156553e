//! Computes expressions for the rows of a table.
//!
//! Missing values are treated as in SQL: what depends on one is missing, except that `false and
//! null` is false and `true or null` is true. Numbers are exact decimals. If the result of an
//! expression may have no exact decimal form, as with `a / 3`, the whole expression is computed
//! with doubles.

use std::borrow::Cow;

use vivat_mapreduce::{CsvFields, ProgramError};

use super::function::Function;
use super::node::{Node, Relation, Sign};
use super::parse::Name;
use super::time::is_ambiguous;
use super::value::Value;
use crate::table::number::Number;
use crate::table::{Missing, no_number};

/// The fields of a row.
pub(crate) trait Fields<'r>: Copy {
    /// Returns a field by its index.
    fn field(self, index: usize) -> &'r [u8];
}

impl<'r> Fields<'r> for CsvFields<'r> {
    #[inline]
    fn field(self, index: usize) -> &'r [u8] {
        self.get(index)
    }
}

impl<'r> Fields<'r> for &'r [Cow<'r, [u8]>] {
    fn field(self, index: usize) -> &'r [u8] {
        self.get(index).map_or(&[], |field| field)
    }
}

/// One row, and what is needed to look up an expression's columns in it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Row<'r, F> {
    pub(super) fields: F,
    /// The index of the field for each of the expression's names.
    pub(super) places: &'r [usize],
    pub(super) names: &'r [Name],
    pub(super) missing: &'r Missing,
}

type Result<T> = std::result::Result<T, ProgramError>;

impl<'r, F: Fields<'r>> Row<'r, F> {
    /// Returns the value of an expression.
    pub(crate) fn value(&self, node: &'r Node) -> Result<Value<'r>> {
        Ok(match node {
            Node::Column(column) => match self.field(*column) {
                field if field.trim_ascii().is_empty() => Value::Missing,
                field => Value::Field(field),
            },
            Node::Number(number) => Value::Number(*number),
            Node::Text(text) => Value::Text(Cow::Borrowed(text)),
            Node::Time(text, time) => Value::Time(text, *time),
            Node::Truth(truth) => Value::Truth(*truth),
            Node::Missing | Node::Zone(_) | Node::Unit(_) => Value::Missing,
            Node::Joined(a, b) => {
                let (a, b) = (self.value(a)?.into_text(), self.value(b)?.into_text());
                match a.zip(b) {
                    Some((a, b)) => Value::Text(Cow::Owned([a, b].concat())),
                    None => Value::Missing,
                }
            }
            Node::Negative(_) | Node::Sum(..) => self.figure(node)?,
            Node::Call(function, arguments) => self.call(*function, arguments, node)?,
            Node::Not(_)
            | Node::And(..)
            | Node::Or(..)
            | Node::Compare(..)
            | Node::In(..)
            | Node::IsMissing(_)
            | Node::Matches(..) => self.truth(node)?.map_or(Value::Missing, Value::Truth),
        })
    }

    #[inline]
    fn field(&self, column: usize) -> &'r [u8] {
        self.fields.field(self.places[column])
    }

    /// Returns whether a condition holds, or `None` if that depends on a missing value.
    #[inline]
    pub(crate) fn truth(&self, node: &'r Node) -> Result<Option<bool>> {
        match node {
            Node::Compare(relation, a, b) => self.compare(*relation, a, b),
            Node::And(a, b) => match self.truth(a)? {
                Some(false) => Ok(Some(false)),
                a => Ok(match (a, self.truth(b)?) {
                    (_, Some(false)) => Some(false),
                    (Some(_), Some(_)) => Some(true),
                    (_, _) => None,
                }),
            },
            Node::Or(a, b) => match self.truth(a)? {
                Some(true) => Ok(Some(true)),
                a => Ok(match (a, self.truth(b)?) {
                    (_, Some(true)) => Some(true),
                    (Some(_), Some(_)) => Some(false),
                    (_, _) => None,
                }),
            },
            Node::Not(a) => Ok(self.truth(a)?.map(|truth| !truth)),
            Node::In(a, others) => self.is_in(a, others),
            Node::IsMissing(a) => Ok(Some(match self.value(a)? {
                Value::Missing => true,
                Value::Field(text) => self.missing.is_missing(text),
                _ => false,
            })),
            Node::Matches(a, pattern) => {
                let text = self.value(a)?.into_text();
                Ok(text.map(|text| pattern.is_match(&text)))
            }
            _ => self.truth_of(node),
        }
    }

    /// Converts a value that is not a condition to true or false.
    fn truth_of(&self, node: &'r Node) -> Result<Option<bool>> {
        let value = self.value(node)?;
        match &value {
            Value::Missing => Ok(None),
            Value::Truth(truth) => Ok(Some(*truth)),
            Value::Field(text) if self.missing.is_missing(text) => Ok(None),
            value => {
                let text = value.text();
                match text.trim_ascii() {
                    text if text.eq_ignore_ascii_case(b"true") => Ok(Some(true)),
                    text if text.eq_ignore_ascii_case(b"false") => Ok(Some(false)),
                    b"1" => Ok(Some(true)),
                    b"0" => Ok(Some(false)),
                    _ => Err(self.refused(node, value, "is neither true nor false")),
                }
            }
        }
    }

    #[inline]
    fn compare(&self, relation: Relation, a: &'r Node, b: &'r Node) -> Result<Option<bool>> {
        // Most conditions compare a column with a constant.
        if let (Node::Column(column), Node::Number(number)) = (a, b)
            && !self.missing.has_numbers()
            && let Some(found) = Number::short(self.field(*column))
        {
            return Ok(Some(relation.holds(found.compare(*number))));
        }
        let (left, right) = (self.value(a)?, self.value(b)?);
        let order = left.compare(&right, self.missing, relation.is_of_equality());
        match order {
            Ok(order) => Ok(order.map(|order| relation.holds(order))),
            Err(()) => Err(self.no_order([(a, &left), (b, &right)])),
        }
    }

    /// Returns an error that explains why two values cannot be compared.
    #[cold]
    fn no_order(&self, [a, b]: [(&Node, &Value<'_>); 2]) -> ProgramError {
        for (node, value) in [a, b] {
            if is_ambiguous(&value.text()) {
                let what = "may begin with the day or with the month: compare \
                            strptime(COLUMN, '%m/%d/%Y')";
                return self.refused(node, value, what);
            }
        }
        let (node, value) = match a.1.number(self.missing) {
            Err(()) => a,
            Ok(_) => b,
        };
        self.no_number(node, value)
    }

    fn is_in(&self, node: &'r Node, others: &'r [Node]) -> Result<Option<bool>> {
        let value = self.value(node)?;
        let mut found = Some(false);
        for other in others {
            match value.compare(&self.value(other)?, self.missing, true) {
                Ok(Some(order)) if order.is_eq() => return Ok(Some(true)),
                Ok(None) => found = None,
                Ok(Some(_)) | Err(()) => {}
            }
        }
        Ok(found)
    }

    /// Computes a numeric expression: exactly if possible, otherwise with doubles.
    fn figure(&self, node: &'r Node) -> Result<Value<'r>> {
        Ok(match node.is_exact() {
            true => self.exact(node)?.map_or(Value::Missing, Value::Number),
            false => match self.double(node)? {
                number if number.is_finite() => Value::Double(number),
                _ => Value::Missing,
            },
        })
    }

    /// Returns the value of an expression as a decimal number.
    pub(super) fn exact(&self, node: &'r Node) -> Result<Option<Number>> {
        match node {
            Node::Negative(a) => Ok(self.exact(a)?.map(Number::negative)),
            Node::Sum(sign, a, b) => {
                let Some((a, b)) = self.exact(a)?.zip(self.exact(b)?) else {
                    return Ok(None);
                };
                Ok(match sign {
                    Sign::Plus => Some(a.plus(b)),
                    Sign::Minus => Some(a.plus(b.negative())),
                    Sign::Times => Some(a.times(b)),
                    Sign::Divided => b.inverse().map(|inverse| a.times(inverse)),
                    Sign::Rest => a.rest(b),
                    Sign::Power => b
                        .small_power()
                        .map(|power| (0..power).fold(Number::ONE, |all, _| all.times(a))),
                })
            }
            _ => {
                let value = self.value(node)?;
                let number = value.number(self.missing);
                number.map_err(|()| self.no_number(node, &value))
            }
        }
    }

    /// Returns the nearest double, or `NaN` if the value is missing.
    pub(super) fn double(&self, node: &'r Node) -> Result<f64> {
        match node {
            Node::Negative(a) => Ok(-self.double(a)?),
            Node::Sum(sign, a, b) => {
                let (a, b) = (self.double(a)?, self.double(b)?);
                Ok(match sign {
                    Sign::Plus => a + b,
                    Sign::Minus => a - b,
                    Sign::Times => a * b,
                    Sign::Divided | Sign::Rest if b == 0.0 => f64::NAN,
                    Sign::Divided => a / b,
                    Sign::Rest => a % b,
                    // 1 to the power of a missing number is missing, too.
                    Sign::Power if b.is_nan() => b,
                    Sign::Power => a.powf(b),
                })
            }
            Node::Call(function, arguments) if !node.is_exact() => {
                self.double_call(*function, arguments, node)
            }
            _ => Ok(self.exact(node)?.map_or(f64::NAN, Number::to_double)),
        }
    }

    fn double_call(&self, function: Function, all: &'r [Node], node: &'r Node) -> Result<f64> {
        let number = || self.double(&all[0]);
        Ok(match function {
            Function::Sqrt => number()?.sqrt(),
            Function::Abs => number()?.abs(),
            Function::Floor => number()?.floor(),
            Function::Ceil => number()?.ceil(),
            Function::Round => {
                let places = self.places(all.get(1))?;
                let power = 10_f64.powi(places.into());
                (number()? * power).round() / power
            }
            _ => match self.call(function, all, node)? {
                Value::Double(number) => number,
                value => match value.number(self.missing) {
                    Ok(number) => number.map_or(f64::NAN, Number::to_double),
                    Err(()) => return Err(self.no_number(node, &value)),
                },
            },
        })
    }

    /// Evaluates an argument that counts digits or characters. Returns 0 if there is none.
    pub(super) fn places(&self, node: Option<&'r Node>) -> Result<i16> {
        let Some(node) = node else {
            return Ok(0);
        };
        let number = self.exact(node)?.and_then(Number::to_small);
        number.ok_or_else(|| ProgramError::new("a function takes a small whole number there"))
    }

    #[cold]
    fn no_number(&self, node: &Node, value: &Value<'_>) -> ProgramError {
        self.refused(node, value, &no_number(&value.text()))
    }

    /// Makes an error about a value that does not fit, and names its column.
    #[cold]
    pub(super) fn refused(&self, node: &Node, value: &Value<'_>, what: &str) -> ProgramError {
        /// The most characters of a value that a message quotes.
        const SHOWN_CHARS_MAX: usize = 80;
        let text = value.text();
        let text = String::from_utf8_lossy(&text);
        let text: String = text.chars().take(SHOWN_CHARS_MAX).collect();
        ProgramError::new(match node {
            Node::Column(column) => {
                format!("column `{}`: `{text}` {what}", self.names[*column].text)
            }
            _ => format!("`{text}` {what}"),
        })
    }
}
