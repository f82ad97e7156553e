//! The limits that an admin sets on an owner's slots and stored bytes.

use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::identity::Name;

/// One limit, as an admin has set it. Its text is `default`, `none` or a number.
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

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("default"),
            Self::Lifted => f.write_str("none"),
            Self::Max(max) => write!(f, "{max}"),
        }
    }
}

impl FromStr for Limit {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "default" => Ok(Self::Default),
            "none" => Ok(Self::Lifted),
            number => number.parse().map(Self::Max),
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

/// An owner's limits, and what counts against them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct OwnerUse {
    /// `None` stands for everything without an owner.
    pub owner: Option<Name>,
    /// What was set for this owner in particular.
    pub limits: Limits,
    /// The slots that the owner's jobs hold.
    pub slots_used: u64,
    /// The bytes that the owner stores.
    pub disk_bytes_used: u64,
}

/// The limits that a caller may see.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LimitsView {
    /// The limits of owners who have none of their own.
    pub defaults: Limits,
    /// In the order of their names.
    pub owners: Vec<OwnerUse>,
}
