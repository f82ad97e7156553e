//! The limits that an admin sets on an owner's slots and stored bytes.

use serde::{Deserialize, Serialize};

use crate::identity::Name;

/// One limit, as an admin has set it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Limit {
    /// The cluster's default applies.
    #[default]
    Default,
    /// No limit applies, whatever the default is.
    Lifted,
    /// At most this many slots or bytes.
    Max(u64),
}

impl Limit {
    /// Returns the maximum that applies under this default, or `None` if there is no limit.
    #[must_use]
    pub fn resolve(self, default: Self) -> Option<u64> {
        match (self, default) {
            (Self::Max(max), _) | (Self::Default, Self::Max(max)) => Some(max),
            (Self::Lifted, _) | (Self::Default, Self::Default | Self::Lifted) => None,
        }
    }
}

/// The limits of one owner, or the cluster's default.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Limits {
    /// On the slots of all jobs together.
    pub slots: Limit,
    /// On stored bytes.
    pub disk: Limit,
}

/// A change of limits. Making it twice changes nothing more.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LimitChange {
    /// Whose limits change; `None` for the cluster's default.
    pub owner: Option<Name>,
    /// The new limit on slots; `None` keeps the present one.
    pub slots: Option<Limit>,
    /// The new limit on stored bytes; `None` keeps the present one.
    pub disk: Option<Limit>,
}
