//! Chooses which segments of draining workers are copied next, and to whom.

use std::collections::BTreeSet;

use vivat_shared::features::Feature;
use vivat_shared::ids::{AttemptId, TaskId, TaskKind, WorkerEpoch, WorkerId};
use vivat_shared::size_code::SizeCode;

use super::DiskView;
use crate::drain::is_draining;
use crate::level::Level;
use crate::scheduler::suits;
use crate::state::{Job, Round, State, Worker};

/// A handover ends with the map that brings it to this size. The log learns of it only as a whole,
/// so this much may be lost at a deadline.
const BYTES_MAX: u64 = 64 * 1024 * 1024;
/// Maximum number of maps in a handover. They are one command in the log.
const MAPS_MAX: usize = 256;

/// An order to copy segments: `to` fetches them from `from`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Handover {
    /// The draining worker that has them.
    pub from: WorkerEpoch,
    /// The worker that gets them.
    pub to: WorkerEpoch,
    /// Map attempts of one round; at least one.
    pub maps: Vec<AttemptId>,
    /// About how many bytes their segments have.
    pub bytes: u64,
}

impl Handover {
    /// Returns true if the leader should stop waiting for it, and choose again.
    #[must_use]
    pub fn is_futile(&self, state: &State, view: &DiskView) -> bool {
        view.is_bad_target(state, self.to.worker)
    }
}

/// Chooses at most one handover for each draining worker that is not `busy` with one. `turn` must
/// rise with every call: it spreads the segments.
#[must_use]
pub fn handovers(
    state: &State,
    view: &DiskView,
    busy: &BTreeSet<WorkerId>,
    turn: usize,
) -> Vec<Handover> {
    let is_giving = |worker: &&Worker| {
        is_draining(state, worker) && worker.has(Feature::Handover) && !busy.contains(&worker.id)
    };
    let giving = state.workers().filter(is_giving);
    let giving = giving.filter(|_| state.level() >= Level::V0_3);
    let next = |(from, turn): (&Worker, usize)| {
        let mut jobs = state.active.iter().filter_map(|job| state.job(*job));
        jobs.find_map(|job| of_job(state, view, job, from.current(), turn))
    };
    giving.zip(turn..).filter_map(next).collect()
}

fn of_job(
    state: &State,
    view: &DiskView,
    job: &Job,
    from: WorkerEpoch,
    turn: usize,
) -> Option<Handover> {
    let round = job.active()?.round();
    let (maps, bytes) = needed(round, from);
    let reduce = TaskId {
        kind: TaskKind::Reduce,
        ..maps.first()?.task
    };
    // A worker gets only data that it would get as a reducer, too.
    let takers = state.workers().filter(|worker| {
        view.reliance(state).may_get_data(worker).is_ok()
            && worker.has(Feature::Handover)
            && suits(state, worker, job, reduce)
    });
    let mut takers: Vec<&Worker> = takers.collect();
    let rank = |worker: &&Worker| view.failures.rank(from.worker, worker.id);
    let best = takers.iter().map(rank).min()?;
    takers.retain(|worker| rank(worker) == best);
    let to = takers.get(turn.checked_rem(takers.len())?)?.current();
    Some(Handover {
        from,
        to,
        maps,
        bytes,
    })
}

/// Returns the first maps whose segments are on a worker and still needed, and their bytes.
fn needed(round: &Round, holder: WorkerEpoch) -> (Vec<AttemptId>, u64) {
    let (mut maps, mut bytes) = (Vec::new(), 0);
    if !round.needs_segments() {
        return (maps, bytes);
    }
    let held = round.maps.held_by(holder).into_iter();
    for index in held.filter(|map| round.has_segments(*map)).take(MAPS_MAX) {
        let task = TaskId {
            round: round.id,
            kind: TaskKind::Map,
            index,
        };
        let accepted = round.maps.accepted(index);
        maps.extend(
            accepted
                .map(|it| it.number)
                .map(|number| AttemptId { task, number }),
        );
        let sizes = round.sizes_of(index).iter();
        bytes += sizes.map(|size| SizeCode(*size).bytes()).sum::<u64>();
        if bytes >= BYTES_MAX {
            break;
        }
    }
    (maps, bytes)
}
