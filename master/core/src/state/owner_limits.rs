//! The limits that admins have set on owners' slots and stored bytes.
//!
//! A limit belongs to a name, so it can be set before its owner joins. Everything without an owner
//! counts as one owner, who has the default.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use vivat_shared::identity::{JOBS_OWNER, Name};
use vivat_shared::owner_limits::{Limit, Limits};

/// The default limits, and those of single owners.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct OwnerLimits {
    defaults: Limits,
    /// An owner who follows the default in everything is not listed.
    named: BTreeMap<Name, Limits>,
}

impl OwnerLimits {
    /// Returns how many slots an owner's jobs may hold together; `None` if there is no limit.
    #[must_use]
    pub fn slots_max(&self, owner: Option<&Name>) -> Option<u64> {
        self.own(owner).slots.resolve(self.defaults.slots)
    }

    /// Returns how many bytes an owner may store; `None` if there is no limit.
    #[must_use]
    pub fn disk_bytes_max(&self, owner: Option<&Name>) -> Option<u64> {
        self.own(owner).disk.resolve(self.defaults.disk)
    }

    /// Returns the limits of owners who have none of their own.
    #[must_use]
    pub fn defaults(&self) -> Limits {
        self.defaults
    }

    /// Returns what was set for this owner in particular.
    #[must_use]
    pub fn own(&self, owner: Option<&Name>) -> Limits {
        let Some(name) = owner else {
            return Limits::default();
        };
        let mut limits = self.named.get(name).copied().unwrap_or_default();
        // The default must not stop the masters from storing the history of jobs.
        if limits.disk == Limit::Default && name.as_str() == JOBS_OWNER {
            limits.disk = Limit::Lifted;
        }
        limits
    }

    /// Returns the owners who have limits of their own.
    pub(crate) fn names(&self) -> impl ExactSizeIterator<Item = &Name> {
        self.named.keys()
    }

    pub(crate) fn set_defaults(&mut self, limits: Limits) {
        self.defaults = limits;
    }

    pub(crate) fn set_own(&mut self, owner: &Name, limits: Limits) {
        if limits == Limits::default() {
            self.named.remove(owner);
        } else {
            self.named.insert(owner.clone(), limits);
        }
    }
}
