//! Counts the tasks that lack only a free slot. Autoscalers use this number to add workers.

use std::collections::{BTreeMap, BTreeSet};

use vivat_shared::job::HostIdentity;

use crate::state::{Active, Job, Phase, State, Worker};

/// Returns how many maps and reduces could run now if there were more slots, whether they are
/// granted or not. A job doesn't count if its paths are on a machine without a registered worker.
/// Control tasks don't need a slot. The cost grows with the numbers of jobs and workers, not with
/// that of tasks.
#[must_use]
pub fn tasks_waiting(state: &State) -> u64 {
    let registered = || state.workers().filter(|worker| worker.is_registered());
    let hosts: BTreeSet<&HostIdentity> = registered().map(|worker| &worker.info.host).collect();
    let is_seen = |job: &&Job| job.host.as_ref().is_none_or(|host| hosts.contains(host));
    let mut slots_left = BTreeMap::new();
    let mut ready = 0_u64;
    for job in state.jobs().filter(is_seen) {
        let mut tasks = allowed_tasks(job);
        if let Some(limit) = state.owner_limits().slots_max(job.owner.as_ref()) {
            let left = slots_left.entry(&job.owner).or_insert(limit);
            tasks = tasks.min(*left / job.slots_per_task());
            *left -= tasks * job.slots_per_task();
        }
        ready += tasks;
    }
    // Attempts beyond a worker's slots queue on that worker. Control tasks and reduces that only
    // fetch count as if they had slots, so the result may be a little too low.
    let in_slots = |worker: &Worker| u64::from(worker.held().min(worker.info.slots));
    ready.saturating_sub(registered().map(in_slots).sum())
}

/// Returns how many of its ready tasks a job's own limit allows.
fn allowed_tasks(job: &Job) -> u64 {
    let ready = job.active().map_or(0, ready_tasks);
    job.running_max()
        .map_or(ready, |limit| ready.min(limit.get().into()))
}

/// Returns how many tasks of a job run or need nothing but a slot. A reduce needs the segments of
/// all maps.
fn ready_tasks(active: &Active) -> u64 {
    match active.phase {
        Phase::Plan | Phase::Close | Phase::Commit => 0,
        Phase::Work => {
            let maps = &active.round().maps;
            let counts = if maps.all_completed() {
                active.reduce_counts()
            } else {
                maps.counts()
            };
            u64::from(counts.idle) + u64::from(counts.running)
        }
    }
}
