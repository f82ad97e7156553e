//! Computes expressions for the rows of a table.
//!
//! Missing values are treated as in SQL: what depends on one is missing, except that `false and
//! null` is false and `true or null` is true. Numbers are exact decimals. If the result of an
//! expression may have no exact decimal form, as with `a / 3`, the whole expression is computed
//! with doubles.

use std::borrow::Cow;
use std::cmp::Ordering;

use vivat_mapreduce::{CsvFields, ProgramError};

use super::compare::{NO_TRUTH, is_as_written, mismatch};
use super::function::Function;
use super::node::{Node, Relation, Sign};
use super::parse::Name;
use super::value::Value;
use crate::tables::table::number::Number;
use crate::tables::table::{Missing, no_number};

/// The fields of a row.
pub(crate) trait Fields<'r>: Copy {
    /// Whether all arithmetic is done with doubles, even where it could be exact.
    const ROUNDS: bool = false;

    /// Returns a field by its index.
    fn field(self, index: usize) -> &'r [u8];

    /// Returns the number of items in a column, if it is stored as a list.
    fn items(self, _index: usize) -> Option<i64> {
        None
    }

    /// Returns the value of a column. The evaluator reads columns only through this, so rows with
    /// types can hand it numbers, truths and stored texts.
    #[inline]
    fn value(self, index: usize) -> Value<'r> {
        match self.field(index) {
            field if field.trim_ascii_start().is_empty() => Value::Missing,
            field => Value::Field(field),
        }
    }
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
            Node::Column(column) => self.column(*column),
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
    fn column(&self, column: usize) -> Value<'r> {
        self.fields.value(self.places[column])
    }

    /// Returns whether a condition holds, or `None` if that depends on a missing value.
    #[expect(clippy::inline_always, reason = "a call takes longer than the work")]
    #[inline(always)]
    pub(crate) fn truth(&self, node: &'r Node) -> Result<Option<bool>> {
        match self.simple_truth(node) {
            Some(truth) => Ok(Some(truth)),
            None => self.any_truth(node),
        }
    }

    /// The fast path: most conditions compare a field with a short number or a word.
    #[expect(clippy::inline_always, reason = "a call takes longer than the work")]
    #[inline(always)]
    fn simple_truth(&self, node: &'r Node) -> Option<bool> {
        let Node::Compare(relation, a, b) = node else {
            return None;
        };
        let Node::Column(column) = **a else {
            return None;
        };
        let Value::Field(text) = self.column(column) else {
            return None;
        };
        match &**b {
            Node::Number(number) if !self.missing.has_numbers() => {
                Some(relation.holds(Number::short(text)?.compare(*number)))
            }
            Node::Text(word)
                if relation.is_of_equality() && is_as_written(word, text, self.missing, true) =>
            {
                // These texts are so short that a call of `memcmp` would take longer.
                let is_equal = text.len() == word.len() && text.iter().eq(word);
                Some(is_equal == (*relation == Relation::Equal))
            }
            _ => None,
        }
    }

    fn any_truth(&self, node: &'r Node) -> Result<Option<bool>> {
        match node {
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
            _ => self.other_truth(node),
        }
    }

    /// Kept apart, so that `and` and `or` need only a small frame.
    #[inline(never)]
    fn other_truth(&self, node: &'r Node) -> Result<Option<bool>> {
        match node {
            Node::Compare(relation, a, b) => {
                let order = self.order((a, &self.value(a)?), b, relation.is_of_equality())?;
                Ok(order.map(|order| relation.holds(order)))
            }
            Node::Not(a) => Ok(self.truth(a)?.map(|truth| !truth)),
            Node::In(a, others) => self.is_in(a, others),
            Node::IsMissing(a) => Ok(Some(self.value(a)?.is_missing(self.missing))),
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
            Value::Truth(truth) => Ok(Some(*truth)),
            value => match value.number(self.missing) {
                Ok(None) => Ok(None),
                Ok(Some(number)) if number.compare(Number::ONE).is_eq() => Ok(Some(true)),
                Ok(Some(number)) if number.compare(Number::whole(0)).is_eq() => Ok(Some(false)),
                Ok(Some(_)) | Err(()) => Err(self.refused(node, value, NO_TRUTH)),
            },
        }
    }

    /// Returns the order of a value and an expression, or `None` if one of them is missing.
    fn order(
        &self,
        (a, left): (&'r Node, &Value<'r>),
        b: &'r Node,
        is_of_equality: bool,
    ) -> Result<Option<Ordering>> {
        let right = self.value(b)?;
        if let Some((one, other)) = left.as_text().zip(right.as_text()) {
            let is_written = |node: &Node, text| match node {
                Node::Text(literal) => is_as_written(literal, text, self.missing, is_of_equality),
                _ => false,
            };
            // Of two columns that are stored as texts, `1.10` equals only `1.10`.
            let are_stored = is_of_equality
                && matches!((a, b), (Node::Column(_), Node::Column(_)))
                && matches!((left, &right), (Value::Text(_), Value::Text(_)))
                && is_as_written(one, other, self.missing, true);
            if are_stored || is_written(b, one) || is_written(a, other) {
                return Ok(Some(one.cmp(other)));
            }
        }
        let order = left.compare(&right, self.missing, is_of_equality);
        order.map_err(|()| {
            let (at, what) = mismatch([left, &right], self.missing);
            self.refused([a, b][at], [left, &right][at], &what)
        })
    }

    fn is_in(&self, node: &'r Node, others: &'r [Node]) -> Result<Option<bool>> {
        let value = self.value(node)?;
        let mut found = Some(false);
        for other in others {
            match self.order((node, &value), other, true)? {
                Some(Ordering::Equal) => return Ok(Some(true)),
                Some(_) => {}
                None => found = None,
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
            Node::Number(number) => Ok(Some(*number)),
            Node::Sum(sign, a, b) => {
                let both = self.exact(a)?.zip(self.exact(b)?);
                Ok(both.and_then(|(a, b)| sign.apply(a, b)))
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
            Node::Call(function, arguments) if F::ROUNDS || !node.is_exact() => {
                self.double_call(*function, arguments, node)
            }
            Node::Column(column) => match self.column(*column) {
                Value::Double(number) => Ok(number),
                _ => Ok(self.exact(node)?.map_or(f64::NAN, Number::to_double)),
            },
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
                let power = places.map_or(f64::NAN, |places| 10_f64.powi(places.into()));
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

    /// Evaluates an argument that counts digits or characters. Returns 0 if there is none, and
    /// `None` if its value is missing.
    pub(super) fn places(&self, node: Option<&'r Node>) -> Result<Option<i16>> {
        let Some(node) = node else {
            return Ok(Some(0));
        };
        let large = || ProgramError::new("a function takes a small whole number there");
        let number = self.exact(node)?.map(|it| it.to_small().ok_or_else(large));
        number.transpose()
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
