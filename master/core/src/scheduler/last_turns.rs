//! Remembers in which order owners got their last tasks.
//!
//! A small cluster may have fewer slots than owners. Without this order, the owners with the oldest
//! jobs would get every free slot and starve the others.

use std::collections::BTreeMap;

use vivat_shared::identity::Name;

use crate::command::Grant;
use crate::state::State;

/// When each owner with jobs last got a task, as a sequence number of grants. Only the leader knows
/// this, and a new leader starts from scratch.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LastTurns {
    of: BTreeMap<Option<Name>, u64>,
    count: u64,
}

impl LastTurns {
    /// Records grants.
    pub fn note(&mut self, state: &State, grants: &[Grant]) {
        for grant in grants {
            let Some(job) = state.job(grant.task.round.job) else {
                continue;
            };
            self.count += 1;
            match self.of.get_mut(&job.owner) {
                Some(last) => *last = self.count,
                None => {
                    self.of.insert(job.owner.clone(), self.count);
                }
            }
        }
        self.of
            .retain(|owner, _| state.owners.usage(owner).jobs > 0);
    }

    /// Returns the sequence number of an owner's last grant; 0 if there was none.
    pub(super) fn get(&self, owner: &Option<Name>) -> u64 {
        self.of.get(owner).copied().unwrap_or(0)
    }

    /// Returns the number of grants.
    pub(super) fn count(&self) -> u64 {
        self.count
    }
}
