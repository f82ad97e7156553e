//! Keeps an owner's small tasks from starving one that needs several slots.
//!
//! At the owner's limit, slots become free one at a time. If a job whose turn it is needs more than
//! are free, the owner's later jobs must leave them alone.

use vivat_shared::ids::{TaskId, TaskKind};

use super::suits;
use crate::state::running_limit::{GrantBudget, owner_slots_max};
use crate::state::{Job, Occasion, State};

/// Returns true if a job's next task needs several slots, and could start once enough of its
/// owner's attempts have ended.
pub(crate) fn awaits_several_slots(state: &State, budget: &GrantBudget<'_>, job: &Job) -> bool {
    let (Some(limit), Some(active)) = (owner_slots_max(state, job), job.active()) else {
        return false;
    };
    if !(2..=limit).contains(&job.slots_per_task()) {
        return false;
    }

    let round = active.round_to_grant();
    let (kind, table) = if round.maps.all_completed() {
        (TaskKind::Reduce, &round.reduces)
    } else {
        (TaskKind::Map, &round.maps)
    };
    let task = TaskId {
        round: round.id,
        kind,
        index: 0,
    };
    let wanted = table.counts().idle.min(job.grants_left(kind));
    wanted > budget.chosen(job, kind)
        && budget.tasks_left(job, kind) == 0
        && state
            .reliance()
            .runners(Occasion::LastResort)
            .any(|worker| suits(state, worker, job, task))
}
