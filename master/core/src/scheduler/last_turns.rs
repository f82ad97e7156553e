//! Remembers in which order owners got their last tasks.
//!
//! A small cluster has fewer places than owners. Without this order, those with the oldest jobs
//! would get every place that becomes free, and the others none.

use std::collections::BTreeMap;

use vivat_shared::identity::Name;

use crate::command::Grant;
use crate::state::State;

/// When each owner with jobs last got a task, by a count of grants. Only the leader knows this, and
/// a new leader starts from scratch.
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

    /// Returns the turn of an owner; 0 if there was none.
    pub(super) fn of(&self, owner: &Option<Name>) -> u64 {
        self.of.get(owner).copied().unwrap_or(0)
    }

    /// Returns the number of grants.
    pub(super) fn count(&self) -> u64 {
        self.count
    }
}
