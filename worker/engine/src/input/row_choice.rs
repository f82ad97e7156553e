//! Chooses rows by the values of single columns, so that their other columns need not be read.
//!
//! A condition is a list of parts that must all hold. The parts are tested in order, up to the
//! first one that does not use a single column. A row is left out only if the whole condition would
//! leave it out, too: after a part gives an error, the later parts are not tested.

use std::fmt;
use std::hint::select_unpredictable;

use super::kind::ValueKind;

/// The result of the parts of a condition that were tested so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Answer {
    /// It holds.
    Yes,
    /// It depends on a missing value, so it cannot hold any more.
    Missing,
    /// It does not hold.
    No,
    /// Only the whole condition can decide, because this part may be an error.
    Unclear,
}

impl Answer {
    /// Combines this answer with the answer of the next part. Both must hold. The next part is
    /// ignored if this one is `No` or `Unclear`.
    #[inline]
    pub(super) fn and(self, next: Self) -> Self {
        let is_open = (self as u8) < Self::No as u8;
        select_unpredictable(is_open & (next as u8 > self as u8), next, self)
    }

    /// Returns the final answer after all tests: `Yes`, `No` or `Unclear`. `is_whole` is true if
    /// the tests are the whole condition.
    #[inline]
    pub(super) fn at_end(self, is_whole: bool) -> Self {
        let last = if is_whole { Self::No } else { Self::Unclear };
        let is_open = (self == Self::Missing) | (self == Self::Yes) & !is_whole;
        select_unpredictable(is_open, last, self)
    }
}

/// A part of a condition that uses a single column.
pub trait ColumnTest {
    /// Returns the index of the column.
    fn column(&self) -> usize;

    /// Evaluates the part for a row with this field.
    fn answer(&self, field: &[u8]) -> Answer;

    /// Returns whether the part may hold for a column with values of this kind. `ends` are the
    /// column's minimum and maximum, if known. Returns `None` if the part may be an error for some
    /// value.
    fn may_hold(&self, kind: ValueKind, ends: Option<[&[u8]; 2]>) -> Option<bool> {
        let _ = (kind, ends);
        None
    }
}

/// The parts at the beginning of a condition that use a single column each.
#[derive(Default)]
pub struct RowChoice<'v> {
    /// The parts in order.
    pub tests: Vec<Box<dyn ColumnTest + 'v>>,
    /// Whether they are the whole condition.
    pub is_whole: bool,
}

impl RowChoice<'_> {
    /// Returns the choice for a program that sees all rows. The default chooses none in advance.
    #[must_use]
    pub fn all() -> Self {
        Self {
            tests: Vec::new(),
            is_whole: true,
        }
    }
}

impl fmt::Debug for RowChoice<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let columns = self.tests.iter().map(|test| test.column());
        f.debug_struct("RowChoice")
            .field("columns", &columns.collect::<Vec<_>>())
            .field("is_whole", &self.is_whole)
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use super::Answer::{Missing, No, Unclear, Yes};

    #[test]
    fn answers_of_parts_are_joined_as_the_whole_condition_does_it() {
        for (first, next, expected) in [
            (Yes, Yes, Yes),
            (Yes, Missing, Missing),
            (Yes, No, No),
            (Yes, Unclear, Unclear),
            (Missing, Yes, Missing),
            (Missing, No, No),
            (Missing, Unclear, Unclear),
            (No, Unclear, No),
            (Unclear, No, Unclear),
        ] {
            assert_eq!(first.and(next), expected, "{first:?} and {next:?}");
        }
        for (answer, whole, part) in [
            (Yes, Yes, Unclear),
            (Missing, No, Unclear),
            (No, No, No),
            (Unclear, Unclear, Unclear),
        ] {
            assert_eq!(answer.at_end(true), whole, "{answer:?}");
            assert_eq!(answer.at_end(false), part, "{answer:?}");
        }
    }
}
