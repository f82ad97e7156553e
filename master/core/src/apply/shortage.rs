//! Decides what helps a task that lacks memory or disk, before its job fails.
//!
//! | It lacks | and | Then |
//! |---|---|---|
//! | memory | a leaner plan exists, but much larger workers have many slots | it moves there |
//! | memory | a leaner plan exists | the query is planned again |
//! | memory | there is no leaner plan, and a worker has more | it moves there |
//! | disk | its job would fail, and a worker has more | it moves there |
//! | disk | its job would fail, and queries are running stages early | they begin again, in order |

use vivat_shared::cause::FailureCause;
use vivat_shared::details::{Details, MemoryShortage};
use vivat_shared::ids::{JobId, TaskId, WorkerId};
use vivat_shared::settings::HOURS_LABEL;

use super::effects::is_out_of_order;
use crate::level::Level;
use crate::scheduler::larger_workers;
use crate::state::{Job, Occasion, Shortage, State, Worker, shortage_of, worker_size};

/// Tasks move to larger workers instead of a leaner plan if those have this part of all slots.
/// Otherwise a few workers would run the whole query.
const LARGE_SLOTS_DIVISOR: u64 = 4;

/// Returns what a failed attempt has lacked.
pub(super) fn shortage(state: &State, cause: &FailureCause, told: &Details) -> Option<Shortage> {
    if state.level < Level::V0_8 {
        return None;
    }
    if matches!(cause, FailureCause::DiskFull { .. }) {
        return Some(Shortage::Disk);
    }
    let memory: MemoryShortage = told.get()?;
    Some(if memory.is_of_command {
        Shortage::CommandMemory
    } else {
        Shortage::SlotMemory
    })
}

/// Returns true if a worker that could run a task has more than all on which it has lacked that.
pub(super) fn has_larger_worker(
    state: &State,
    task: TaskId,
    worker: WorkerId,
    kind: Shortage,
) -> bool {
    let Some(job) = state.job(task.round.job) else {
        return false;
    };
    let own_bytes = worker_size(state, worker, kind);
    let lacked_bytes = match shortage_of(state, job, task) {
        Some((earlier, bytes)) if earlier == kind => own_bytes.max(bytes),
        Some(_) | None => own_bytes,
    };
    let mut larger = larger_workers(state, job, task, kind, lacked_bytes);
    larger.next().is_some()
}

/// Returns true if a task that has asked for a leaner plan should move to a larger worker instead.
pub(super) fn prefers_larger_worker(state: &State, task: TaskId, worker: WorkerId) -> bool {
    let Some(job) = state.job(task.round.job) else {
        return false;
    };
    // The task has moved once, and that has not helped.
    if shortage_of(state, job, task).is_some() {
        return false;
    }
    let kind = Shortage::SlotMemory;
    let lacked_bytes = worker_size(state, worker, kind);
    // A worker with hours might keep the task waiting for a day.
    let is_large = |other: &&Worker| {
        other.size(kind) / 2 >= lacked_bytes.max(1) && !other.info.labels.contains_key(HOURS_LABEL)
    };
    let slots = |worker: &Worker| u64::from(worker.info.slots);
    let large_slots: u64 = larger_workers(state, job, task, kind, lacked_bytes)
        .filter(is_large)
        .map(slots)
        .sum();
    let all_slots: u64 = state.reliance().runners(Occasion::Later).map(slots).sum();
    state.level >= Level::V0_8 && large_slots > 0 && large_slots * LARGE_SLOTS_DIVISOR >= all_slots
}

/// Returns the queries whose early stages may have taken the room that a task has lacked. Those of
/// other jobs count only if the task writes blocks: else the folder of its output may be full.
pub(super) fn early_queries(state: &State, task: TaskId) -> Vec<JobId> {
    let active = state.job(task.round.job).and_then(Job::active);
    let open = active.and_then(|active| active.open_round(task.round));
    let writes_blocks = open.is_some_and(|open| open.output.is_some());
    let jobs = state.active.iter().filter_map(|id| state.job(*id));
    jobs.filter(|job| (writes_blocks || job.id == task.round.job) && is_out_of_order(job))
        .map(|job| job.id)
        .collect()
}
