//! S26: no grant takes an owner beyond its limit on slots.
//!
//! An owner may be above a limit that was lowered, so this compares two states. It counts the
//! attempts in the workers' lists, and not in the index that `apply` goes by.

use std::collections::BTreeMap;

use vivat_shared::identity::Name;
use vivat_shared::ids::{JobId, TaskKind};

use super::{Violation, ensure};
use crate::state::State;

pub(super) fn check_step(before: &State, after: &State) -> Vec<Violation> {
    after
        .owners
        .all()
        .filter_map(|(owner, _)| check_owner(before, after, owner.as_ref()))
        .collect()
}

fn check_owner(before: &State, after: &State, owner: Option<&Name>) -> Option<Violation> {
    // If the entry changes the limit, its grants may be before or after that.
    let limit = before
        .owner_limits
        .slots_max(owner)?
        .max(after.owner_limits.slots_max(owner)?);
    let slots = count_slots(after, owner);
    ensure(
        slots <= limit || slots <= count_slots(before, owner),
        "S26",
        || format!("{owner:?} was granted {slots} slots of {limit}"),
    )
}

/// Counts the maps or the reduces of each job, whichever are more. Reduces wait while maps run.
fn count_slots(state: &State, owner: Option<&Name>) -> u64 {
    let mut attempts: BTreeMap<JobId, (u64, u64)> = BTreeMap::new();
    for attempt in state.workers().flat_map(|worker| &worker.running) {
        let (maps, reduces) = attempts.entry(attempt.job()).or_default();
        *maps += u64::from(attempt.task.kind == TaskKind::Map);
        *reduces += u64::from(attempt.task.kind == TaskKind::Reduce);
    }
    attempts
        .into_iter()
        .filter_map(|(id, (maps, reduces))| {
            let job = state.job(id).filter(|job| job.owner.as_ref() == owner)?;
            Some(maps.max(reduces) * job.slots_per_task())
        })
        .sum()
}
