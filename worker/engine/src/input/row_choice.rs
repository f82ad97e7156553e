//! Chooses rows by the values of single columns, so that their other columns need not be read.
//!
//! The condition of a question is a list of parts that must all hold. It is tested from its
//! beginning as far as each part uses a single column. A row is left out only if the whole
//! condition would leave it out, too: after a part gives an error, the later parts are not tested.

use std::fmt;

use super::kind::ValueKind;

/// What a condition says about a row, as far as it was tested.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Answer {
    /// It holds.
    Yes,
    /// It depends on a missing value, so it cannot hold any more.
    Missing,
    /// It does not hold.
    No,
    /// Only the whole condition tells. This part of it may be an error.
    Unclear,
}

impl Answer {
    /// Returns what this answer and that of the next part say together. Both must hold, and the
    /// next part is not computed if this one does not hold or is an error.
    #[inline]
    pub(super) fn and(self, next: Self) -> Self {
        match self >= Self::No {
            true => self,
            false => self.max(next),
        }
    }

    /// Returns what the answer of all tests says: `Yes`, `No` or `Unclear`. `is_whole` says whether
    /// the condition has no other parts.
    #[inline]
    pub(super) fn at_end(self, is_whole: bool) -> Self {
        match (self, is_whole) {
            (Self::Missing, true) => Self::No,
            (Self::Yes | Self::Missing, false) => Self::Unclear,
            (Self::Yes | Self::No | Self::Unclear, _) => self,
        }
    }
}

/// A part of a condition that uses a single column.
pub trait ColumnTest {
    /// Returns the index of the column.
    fn column(&self) -> usize;

    /// Returns what the part says about a row with this field.
    fn answer(&self, field: &[u8]) -> Answer;

    /// Returns whether the part may hold for a column with values of this kind. `ends` are the
    /// least and the greatest of them, if these are known. Returns `None` if the part may be an
    /// error for one of them.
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
