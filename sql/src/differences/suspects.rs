//! The differences that a query can meet. `dialect/syntax/suspects.rs` finds them in its text.

use std::collections::BTreeSet;

use vivat_shared::details::DialectRemark;

use super::kinds::Difference;

/// What the text of a query says about its differences from DuckDB.
#[derive(Debug, Clone, Default)]
pub(crate) struct Suspects {
    /// The differences that depend on types and values, so the query must be watched for them.
    pub(crate) possible: BTreeSet<Difference>,
    /// The differences that the text alone proves, like `^` for a power.
    pub(crate) certain: BTreeSet<Difference>,
}

impl Suspects {
    pub(super) fn contains(&self, difference: Difference) -> bool {
        self.possible.contains(&difference)
    }

    /// Returns the remarks on the differences that are certain, or that this thread has met.
    pub(crate) fn remarks(&self) -> impl Iterator<Item = DialectRemark> {
        self.possible
            .iter()
            .filter(|difference| difference.is_noted())
            .chain(&self.certain)
            .map(|difference| difference.remark())
    }
}
