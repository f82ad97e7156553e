//! Whether a worker is registered, drains, or is lost.

use serde::{Deserialize, Serialize};
use vivat_shared::view::WorkerState;

use super::Objection;
use crate::state::Worker;

/// The deadline of a drain that a worker has begun itself. It never passes. It tells this drain
/// from an admin's, which the worker may not end.
pub(crate) const OWN_DRAIN_DEADLINE_MS: u64 = u64::MAX;

/// Whether a worker's epoch is current, and whether it drains.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Presence(Standing);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
enum Standing {
    Registered {
        draining: bool,
    },
    Lost {
        reason: String,
        /// Its position in the order of losses.
        order: u64,
        /// The cluster's age when it was lost.
        age_ms: u64,
    },
}

impl Presence {
    pub(crate) fn registered(draining: bool) -> Self {
        Self(Standing::Registered { draining })
    }

    pub(crate) fn lost(reason: String, order: u64, age_ms: u64) -> Self {
        Self(Standing::Lost {
            reason,
            order,
            age_ms,
        })
    }
}

impl Worker {
    /// Returns true if its epoch is current. That is a matter of fencing, and promises nothing.
    #[must_use]
    pub fn is_registered(&self) -> bool {
        matches!(self.presence.0, Standing::Registered { .. })
    }

    /// Returns the cluster's age when it was lost; `None` if it is registered.
    #[must_use]
    pub fn lost_age_ms(&self) -> Option<u64> {
        match self.presence.0 {
            Standing::Registered { .. } => None,
            Standing::Lost { age_ms, .. } => Some(age_ms),
        }
    }

    /// Returns its position in the order of losses; `None` if it is registered.
    pub(crate) fn loss_order(&self) -> Option<u64> {
        match self.presence.0 {
            Standing::Registered { .. } => None,
            Standing::Lost { order, .. } => Some(order),
        }
    }

    /// Returns true if it drains, or collects, because it has asked for that itself.
    pub(crate) fn has_own_drain(&self) -> bool {
        self.is_registered() && self.drained_by_age_ms == Some(OWN_DRAIN_DEADLINE_MS)
    }

    /// Returns the state that users see, and why it was lost. A worker that collects asks for no
    /// tasks, so it is shown as draining.
    pub(crate) fn shown_state(&self) -> (WorkerState, &str) {
        match &self.presence.0 {
            Standing::Lost { reason, .. } => (WorkerState::Lost, reason),
            Standing::Registered { .. } if self.presence_state().is_some() => {
                (WorkerState::Draining, "")
            }
            Standing::Registered { .. } => (WorkerState::Live, ""),
        }
    }

    pub(super) fn presence_state(&self) -> Option<Objection> {
        match self.presence.0 {
            Standing::Lost { .. } => Some(Objection::Lost),
            Standing::Registered { draining: true } => Some(Objection::Draining),
            Standing::Registered { draining: false } => {
                self.has_own_drain().then_some(Objection::Collecting)
            }
        }
    }
}
