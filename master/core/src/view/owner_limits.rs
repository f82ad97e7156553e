//! Shows owners' limits with their use, and how the limit on slots holds a job back.

use std::collections::BTreeSet;

use vivat_shared::caller::Caller;
use vivat_shared::identity::Name;
use vivat_shared::ids::TaskId;
use vivat_shared::owner_limits::{LimitsView, OwnerUse};

use crate::scheduler::awaits_several_slots;
use crate::state::running_limit::{GrantBudget, owner_slots_held, owner_slots_max};
use crate::state::{Job, Lane, State};
use crate::stored;

/// How many of an owner's jobs are searched for one that waits for several slots. A list of jobs
/// repeats that search for each.
const JOBS_AHEAD_MAX: usize = 16;

/// Returns the default limits, and the limits and use of the caller. An admin gets those of all
/// owners who use something or have limits of their own.
#[must_use]
pub fn limits(state: &State, caller: &Caller) -> LimitsView {
    let limits = state.owner_limits();
    let bytes = stored::bytes_by_owner(state);
    let mut owners: BTreeSet<Option<Name>> = BTreeSet::new();
    if caller.is_admin() {
        owners.extend(limits.names().cloned().map(Some));
        owners.extend(state.owners.all().map(|(owner, _)| owner.clone()));
        owners.extend(bytes.keys().cloned());
    } else if let Some(name) = caller.owner() {
        owners.insert(Some(name.clone()));
    }

    let owners = owners.into_iter().map(|owner| OwnerUse {
        limits: limits.own(owner.as_ref()),
        slots_used: state.owners.usage(&owner).slots,
        disk_bytes_used: bytes.get(&owner).copied().unwrap_or(0),
        owner,
    });
    LimitsView {
        defaults: limits.defaults(),
        owners: owners.collect(),
    }
}

/// Returns true if the owner's limit holds back a task that the job's own limit allows.
pub(super) fn holds_back(state: &State, job: &Job, next: TaskId) -> bool {
    if next.kind.is_control() || owner_slots_max(state, job).is_none() {
        return false;
    }
    GrantBudget::new(state).tasks_left(job, next.kind) == 0 || is_behind_large_task(state, job)
}

/// Returns true if one task of a job needs more slots than its owner may have.
pub(super) fn never_fits(state: &State, job: &Job) -> bool {
    owner_slots_max(state, job).is_some_and(|limit| job.slots_per_task() > limit)
}

/// Says how much of its limit the job's owner uses, and why free slots do not help.
pub(super) fn explain(state: &State, job: &Job, next: TaskId) -> Vec<String> {
    let Some(limit) = owner_slots_max(state, job).filter(|_| !next.kind.is_control()) else {
        return Vec::new();
    };
    let owner = job
        .owner
        .as_ref()
        .map_or("jobs without an owner", Name::as_str);
    let (held, per_task) = (owner_slots_held(state, job), job.slots_per_task());
    let mut lines = vec![format!(
        "slots granted to {owner}: {held} of {limit} (cluster limit)"
    )];
    if per_task > 1 {
        lines.push(format!("each task takes {per_task} of them (--needs)"));
    }
    if never_fits(state, job) {
        lines.push("no task fits until an admin raises that limit".to_owned());
    } else if held < limit && is_behind_large_task(state, job) {
        lines.push("the rest is kept for another job's task that needs several".to_owned());
    }
    lines
}

fn is_behind_large_task(state: &State, job: &Job) -> bool {
    let budget = GrantBudget::new(state);
    state
        .owners
        .turns_in(&job.owner, Lane::Work)
        .take_while(|turn| turn.job != job.id)
        .take(JOBS_AHEAD_MAX)
        .filter_map(|turn| state.job(turn.job))
        .any(|ahead| awaits_several_slots(state, &budget, ahead))
}
