//! Finds what the cluster still needs from a worker. When nothing is left, the worker can be
//! stopped.

use std::collections::{BTreeMap, BTreeSet};

use vivat_shared::ids::{WorkerEpoch, WorkerId};

use crate::query::lasting_holders;
use crate::state::{Active, Dataset, Job, State, Worker};

/// What the cluster still needs from a worker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Left {
    /// Attempts granted to it.
    pub attempts: u32,
    /// Blocks with no copy on another worker that is registered and not draining.
    pub blocks: u64,
    /// Map tasks whose segments are on it and are needed by unfinished reduces.
    pub segments: u64,
}

impl Left {
    /// Returns true if nothing is left.
    #[must_use]
    pub fn is_nothing(&self) -> bool {
        *self == Self::default()
    }
}

/// Counts what is left on a worker. The cost grows with the map tasks, and with the blocks of every
/// dataset that has a block on the worker.
#[must_use]
pub fn left(state: &State, worker: WorkerEpoch) -> Left {
    let attempts = state.worker(worker.worker).map_or(0, |known| known.held());
    Left {
        attempts,
        blocks: blocks(state, worker.worker),
        segments: segments(state, worker),
    }
}

/// Counts what is left on each of these workers, as [`left`] does for one. This costs little more
/// than counting for one worker.
#[must_use]
pub fn left_on(state: &State, workers: &BTreeSet<WorkerId>) -> BTreeMap<WorkerId, Left> {
    let known = workers.iter().filter_map(|worker| state.worker(*worker));
    let attempts = known.map(|worker| {
        let left = Left {
            attempts: worker.held(),
            ..Left::default()
        };
        (worker.id, left)
    });
    let mut all: BTreeMap<WorkerId, Left> = attempts.collect();
    if !all.is_empty() {
        count_blocks(state, workers, &mut all);
        count_segments(state, &mut all);
    }
    all
}

fn count_blocks(state: &State, workers: &BTreeSet<WorkerId>, all: &mut BTreeMap<WorkerId, Left>) {
    let staying = state.workers().filter(|worker| worker.accepts_work());
    // Sorted, because `workers()` iterates in id order.
    let staying: Vec<WorkerId> = staying.map(|worker| worker.id).collect();
    let mut count = |holders: &[WorkerId]| {
        let stays = |holder: &&WorkerId| staying.binary_search(holder).is_ok();
        let mut lasting = holders.iter().filter(stays);
        let first = lasting.next();
        if lasting.any(|other| Some(other) != first) {
            return;
        }
        let mut add = |worker: &WorkerId| {
            if let Some(left) = all.get_mut(worker) {
                left.blocks += 1;
            }
        };
        match first {
            Some(worker) => add(worker),
            // If all holders are draining or lost, each may have the last copy.
            None => holders
                .iter()
                .collect::<BTreeSet<_>>()
                .into_iter()
                .for_each(add),
        }
    };
    let is_held = |dataset: &&Dataset| {
        let mut workers = workers.iter();
        workers.any(|worker| dataset.blocks.is_held_by(*worker))
    };
    let datasets = state.directory().iter().filter(is_held);
    for row in datasets.flat_map(|dataset| dataset.blocks.rows()) {
        count(&row.workers);
    }
    let active = state.jobs().filter_map(Job::active);
    let outputs = active.filter_map(|active| active.output.as_ref());
    for block in outputs.flat_map(|output| output.parts.values().flatten()) {
        count(&block.workers);
    }
}

fn count_segments(state: &State, all: &mut BTreeMap<WorkerId, Left>) {
    let rounds = state.jobs().filter_map(Job::active).map(Active::round);
    for round in rounds.filter(|round| round.needs_segments()) {
        for (holder, maps) in round.maps.count_held(|map| round.has_segments(map)) {
            let is_current = |worker: &Worker| worker.current() == holder;
            if state.worker(holder.worker).is_some_and(is_current)
                && let Some(left) = all.get_mut(&holder.worker)
            {
                left.segments += maps;
            }
        }
    }
}

/// Returns true if a worker is draining and nothing on it is still needed, so it may be stopped.
#[must_use]
pub fn may_go(state: &State, worker: WorkerEpoch) -> bool {
    let known = state.worker(worker.worker);
    known.is_some_and(Worker::is_draining) && left(state, worker).is_nothing()
}

/// Returns true if a worker is among the holders of a block, and none of the others stays.
pub(crate) fn has_last_copy(state: &State, worker: WorkerId, holders: &[WorkerId]) -> bool {
    holders.contains(&worker)
        && holders
            .iter()
            .all(|holder| *holder == worker || lasting_holders(state, &[*holder]) == 0)
}

fn blocks(state: &State, worker: WorkerId) -> u64 {
    let only = |holders: &[WorkerId]| has_last_copy(state, worker, holders);
    let in_datasets = state
        .directory()
        .iter()
        .filter(|dataset| dataset.blocks.is_held_by(worker))
        .flat_map(|dataset| dataset.blocks.rows())
        .filter(|row| only(&row.workers))
        .count();
    let in_outputs = state
        .jobs()
        .filter_map(Job::active)
        .filter_map(|active| active.output.as_ref())
        .flat_map(|output| output.parts.values().flatten())
        .filter(|block| only(&block.workers))
        .count();
    (in_datasets + in_outputs) as u64
}

fn segments(state: &State, worker: WorkerEpoch) -> u64 {
    state
        .jobs()
        .filter_map(Job::active)
        .map(Active::round)
        .filter(|round| round.needs_segments())
        .map(|round| {
            let held = round.maps.held_by(worker).into_iter();
            held.filter(|&map| round.has_segments(map)).count() as u64
        })
        .sum()
}
