//! The parts of a parsed expression.

use jiff::tz::TimeZone;
use regex::bytes::Regex;

use super::function::Function;
use super::time::{Moment, Unit};
use crate::tables::table::number::Number;

/// A part of an expression. A column is an index into the expression's list of names.
#[derive(Debug, Clone)]
pub enum Node {
    Column(usize),
    Number(Number),
    Text(Vec<u8>),
    /// A constant text in a comparison, and the time that it was parsed as.
    Time(Vec<u8>, Moment),
    Truth(bool),
    Missing,
    /// A constant argument of functions of time.
    Zone(TimeZone),
    Unit(Unit),
    Not(Box<Node>),
    And(Box<Node>, Box<Node>),
    Or(Box<Node>, Box<Node>),
    Negative(Box<Node>),
    Sum(Sign, Box<Node>, Box<Node>),
    /// The concatenation of two texts.
    Joined(Box<Node>, Box<Node>),
    Compare(Relation, Box<Node>, Box<Node>),
    /// True if the first value equals one of the others.
    In(Box<Node>, Vec<Node>),
    IsMissing(Box<Node>),
    Matches(Box<Node>, Regex),
    Call(Function, Vec<Node>),
}

/// An arithmetic operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sign {
    Plus,
    Minus,
    Times,
    Divided,
    /// The remainder of a division.
    Rest,
    Power,
}

impl Sign {
    /// Returns the result if it is a decimal number.
    #[inline]
    pub(super) fn apply(self, a: Number, b: Number) -> Option<Number> {
        match self {
            Self::Plus => Some(a.plus(b)),
            Self::Minus => Some(a.plus(b.negative())),
            Self::Times => Some(a.times(b)),
            Self::Divided => b.inverse().map(|inverse| a.times(inverse)),
            Self::Rest => a.rest(b),
            Self::Power => Some((0..b.small_power()?).fold(Number::ONE, |all, _| all.times(a))),
        }
    }
}

/// A comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Relation {
    Equal,
    Unequal,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

impl Relation {
    pub(crate) fn holds(self, order: std::cmp::Ordering) -> bool {
        match self {
            Self::Equal => order.is_eq(),
            Self::Unequal => order.is_ne(),
            Self::Less => order.is_lt(),
            Self::LessOrEqual => order.is_le(),
            Self::Greater => order.is_gt(),
            Self::GreaterOrEqual => order.is_ge(),
        }
    }

    /// Returns true if the relation asks only whether values are the same.
    pub(crate) fn is_of_equality(self) -> bool {
        matches!(self, Self::Equal | Self::Unequal)
    }
}

impl Node {
    /// Returns the parts of a condition that `and` joins.
    #[must_use]
    pub fn conjuncts(&self) -> Vec<&Self> {
        match self {
            Self::And(a, b) => [a.conjuncts(), b.conjuncts()].concat(),
            _ => vec![self],
        }
    }

    /// Returns the children of this node.
    pub(crate) fn parts_mut(&mut self) -> Vec<&mut Self> {
        match self {
            Self::Column(_)
            | Self::Number(_)
            | Self::Text(_)
            | Self::Time(..)
            | Self::Truth(_)
            | Self::Missing
            | Self::Zone(_)
            | Self::Unit(_) => Vec::new(),
            Self::Not(a) | Self::Negative(a) | Self::IsMissing(a) | Self::Matches(a, _) => vec![a],
            Self::And(a, b)
            | Self::Or(a, b)
            | Self::Sum(_, a, b)
            | Self::Joined(a, b)
            | Self::Compare(_, a, b) => vec![a, b],
            Self::In(a, others) => std::iter::once(&mut **a).chain(others).collect(),
            Self::Call(_, arguments) => arguments.iter_mut().collect(),
        }
    }

    /// Calls `change` with the index of each column.
    pub(crate) fn each_column(&mut self, change: &mut impl FnMut(&mut usize)) {
        if let Self::Column(column) = self {
            change(column);
        }
        for part in self.parts_mut() {
            part.each_column(change);
        }
    }

    /// Returns the value of a constant number.
    pub(crate) fn constant(&self) -> Option<Number> {
        match self {
            Self::Number(number) => Some(*number),
            Self::Negative(node) => node.constant().map(Number::negative),
            Self::Sum(sign, a, b) => sign.apply(a.constant()?, b.constant()?),
            _ => None,
        }
    }

    /// Returns true if decimal numbers always give a decimal result, so that doubles are not
    /// needed. This must not depend on the values of columns.
    #[must_use]
    pub fn is_exact(&self) -> bool {
        match self {
            Self::Negative(a) => a.is_exact(),
            Self::Sum(sign, a, b) => {
                let fits = match sign {
                    Sign::Plus | Sign::Minus | Sign::Times | Sign::Rest => true,
                    Sign::Divided => b.constant().and_then(Number::inverse).is_some(),
                    Sign::Power => b.constant().and_then(Number::small_power).is_some(),
                };
                fits && a.is_exact() && b.is_exact()
            }
            Self::Call(Function::Sqrt, _) => false,
            Self::Call(function, arguments) => match function.passes_numbers_on() {
                true => arguments.iter().all(Self::is_exact),
                false => true,
            },
            _ => true,
        }
    }
}
