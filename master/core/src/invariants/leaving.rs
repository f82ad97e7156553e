//! S27: a worker that leaves takes no needed block, attempt or finished task with it.

use vivat_shared::health::HealthStatus;
use vivat_shared::ids::WorkerId;

use super::{Violation, ensure};
use crate::leaving::LeaveRequest;
use crate::state::{Job, Lifetime, Presence, State, Worker};

/// Compares the states just before and just after one `LeaveCluster` of a worker.
#[must_use]
pub fn check_leaving(before: &State, after: &State, request: LeaveRequest) -> Vec<Violation> {
    let worker = request.worker;
    let id = worker.worker;
    let (Some(known), None) = (before.worker(id), after.worker(id)) else {
        return Vec::new();
    };
    // This does not ask `Reliance`, or a mistake there would pass the check, too.
    let stays = |holder: &WorkerId| {
        let is_live = |holder: &Worker| holder.presence == Presence::registered(false);
        let status = after.health().get(*holder).map(|health| health.status);
        after.worker(*holder).is_some_and(is_live) && status != Some(HealthStatus::Unhealthy)
    };
    let is_safe = |holders: &[WorkerId]| !holders.contains(&id) || holders.iter().any(stays);
    let mut violations = Vec::from_iter(ensure(known.running.is_empty(), "S27", || {
        format!("{id} has left with attempts")
    }));

    for dataset in before.directory().iter() {
        let is_users = dataset.lifetime != Lifetime::Upload
            && dataset.sealed.as_ref().is_none_or(|sealed| sealed.named);
        let is_needed = is_users
            || !request.may_drop
            || dataset.readers.is_empty()
            || dataset
                .readers
                .iter()
                .any(|job| before.active.contains(job));
        let is_whole = after.directory().get(dataset.id).is_some()
            && dataset
                .blocks
                .rows()
                .iter()
                .all(|row| is_safe(&row.workers));
        violations.extend(ensure(is_whole || !is_needed, "S27", || {
            format!("{id} has left with a block of {}", dataset.id)
        }));
    }
    for active in before.jobs().filter_map(Job::active) {
        let round = active.round();
        let has_parts = active
            .round_outputs()
            .flat_map(|output| output.parts.values().flatten())
            .any(|block| !is_safe(&block.workers));
        let has_segments = round.needs_segments()
            && round
                .maps
                .held_by(worker)
                .into_iter()
                .any(|map| round.has_segments(map));
        violations.extend(ensure(!has_parts && !has_segments, "S27", || {
            format!("{id} has left with output of {}", round.id.job)
        }));
    }
    violations
}
