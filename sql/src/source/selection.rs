//! Names some columns of a table.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// Some columns of a table. Letter case does not count.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Selection {
    All,
    /// Their names in lower case.
    Named(BTreeSet<String>),
}

impl Selection {
    pub(crate) fn from_names<'n>(names: impl IntoIterator<Item = &'n String>) -> Self {
        Self::Named(names.into_iter().map(|name| name.to_lowercase()).collect())
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        match self {
            Self::All => true,
            Self::Named(names) => names.contains(&name.to_lowercase()),
        }
    }

    pub(super) fn includes(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::All, _) => true,
            (Self::Named(_), Self::All) => false,
            (Self::Named(own), Self::Named(other)) => own.is_superset(other),
        }
    }
}
