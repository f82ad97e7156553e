//! Chooses workers for blocks and for segments that move, and compares the blocks that workers have
//! with the directory.
//!
//! These are pure functions of the state and of what the leader knows about the workers' disks.
//! This knowledge may be out of date. That does no harm: a worker without room refuses the block,
//! and `apply` checks every proposal. A worker that has not reported its room yet gets new blocks,
//! too: a new leader would otherwise give them too few copies (S22).

mod copies;
mod failures;
mod handover;
mod report;
mod shortages;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use vivat_shared::ids::WorkerId;

use crate::state::{Objection, Observed, Reliance, State, Worker};

pub use copies::{CopyBounds, CopyOrder, LARGE_COPY_WEIGHT, replication};
pub use failures::FailedTransfers;
pub use handover::{Handover, handovers};
pub use report::{Report, compare_report, is_listed};
pub use shortages::{Shortages, shortages};

/// What the leader knows about the workers' disks.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DiskView {
    /// Free bytes for blocks, for each worker that has reported them.
    pub free: BTreeMap<WorkerId, u64>,
    /// The workers that are full or silent. Only copies and handovers ask that.
    pub observed: Observed,
    /// The copies and handovers that have failed lately.
    pub failures: FailedTransfers,
}

impl DiskView {
    fn reliance<'a>(&'a self, state: &'a State) -> Reliance<'a> {
        Reliance::new(state, &self.observed)
    }

    /// Returns true if a copy or a handover to this worker should be given up.
    fn is_bad_target(&self, state: &State, target: WorkerId) -> bool {
        let known = state.worker(target);
        known.is_none_or(|known| self.reliance(state).may_get_data(known).is_err())
    }
}

/// A request for workers that can store blocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PlacementRequest<'a> {
    /// Number of pipelines.
    pub count: usize,
    /// Number of workers in each pipeline.
    pub replicas: usize,
    /// The largest size that a block can have.
    pub block_bytes: u64,
    /// Workers to leave out, because they did not answer.
    pub avoid: &'a BTreeSet<WorkerId>,
    /// The host whose worker comes first in each pipeline, if it has room.
    pub near_host: Option<&'a str>,
    /// A number that rises with every request, so that requests don't all start with the same
    /// workers.
    pub turn: u64,
}

/// A worker that may get blocks, and how many blocks this request has given it.
struct Candidate<'a> {
    worker: &'a Worker,
    /// `None` until it has reported to this leader.
    free: Option<u64>,
    blocks: u64,
    /// Its place in this request's order.
    order: usize,
}

impl Candidate<'_> {
    fn has_room(&self, block_bytes: u64) -> bool {
        let taken = (self.blocks + 1).checked_mul(block_bytes);
        taken.is_some_and(|taken| self.free.is_none_or(|free| taken <= free))
    }
}

/// Chooses up to `count` pipelines. A pipeline is shorter than wanted if too few workers have room.
/// There are fewer pipelines if no worker has room.
#[must_use]
pub fn place(state: &State, view: &DiskView, request: &PlacementRequest<'_>) -> Vec<Vec<WorkerId>> {
    let mut candidates = candidates(state, view, request);
    let mut pipelines = Vec::new();
    for _ in 0..request.count {
        let mut hops: Vec<usize> = Vec::new();
        while hops.len() < request.replicas {
            let Some(next) = next_hop(&candidates, &hops, request) else {
                break;
            };
            candidates[next].blocks += 1;
            hops.push(next);
        }
        if hops.is_empty() {
            break;
        }
        let worker = |at: usize| candidates[at].worker.id;
        pipelines.push(hops.into_iter().map(worker).collect());
    }
    pipelines
}

fn candidates<'a>(
    state: &'a State,
    view: &DiskView,
    request: &PlacementRequest<'_>,
) -> Vec<Candidate<'a>> {
    // The room says whether a full worker takes these blocks, and writers avoid a silent one.
    let objection = |worker: &Worker| state.reliance().may_get_data(worker).err();
    let mut candidates: Vec<Candidate<'a>> = state
        .workers()
        .filter(|worker| !objection(worker).is_some_and(Objection::is_final))
        .filter(|worker| !request.avoid.contains(&worker.id))
        .map(|worker| Candidate {
            worker,
            free: view.free.get(&worker.id).copied(),
            blocks: 0,
            order: 0,
        })
        .collect();
    let is_healthy = |candidate: &Candidate<'_>| objection(candidate.worker).is_none();
    if candidates.iter().any(is_healthy) {
        candidates.retain(is_healthy);
    }
    let count = candidates.len();
    let turn = request.turn.checked_rem(count as u64).unwrap_or(0);
    let turn = usize::try_from(turn).unwrap_or(0);
    for (at, candidate) in candidates.iter_mut().enumerate() {
        candidate.order = (at + count - turn) % count;
    }
    candidates
}

/// Chooses the next worker of a pipeline. Hosts without a replica come first, then workers with
/// much free space. Workers with at least half of the largest free space count as equal, because
/// otherwise the largest disk would get every block. Equal workers take turns.
fn next_hop(
    candidates: &[Candidate<'_>],
    hops: &[usize],
    request: &PlacementRequest<'_>,
) -> Option<usize> {
    let hosts: Vec<_> = hops.iter().map(|&hop| host(&candidates[hop])).collect();
    let most = candidates
        .iter()
        .filter_map(|candidate| candidate.free)
        .max()
        .unwrap_or(0);
    (0..candidates.len())
        .filter(|at| !hops.contains(at) && candidates[*at].has_room(request.block_bytes))
        .min_by_key(|&at| {
            let candidate = &candidates[at];
            let is_near = hops.is_empty() && request.near_host == Some(host(candidate));
            let is_small = candidate.free.is_some_and(|free| free < most / 2);
            (
                hosts.contains(&host(candidate)),
                Reverse(is_near),
                is_small,
                candidate.blocks,
                candidate.order,
            )
        })
}

fn host<'a>(candidate: &Candidate<'a>) -> &'a str {
    candidate.worker.info.host.0.as_str()
}

#[cfg(test)]
pub(crate) mod fixture;

#[cfg(test)]
mod tests {
    use super::fixture::{view, world};
    use super::*;

    fn request(avoid: &BTreeSet<WorkerId>, count: usize, turn: u64) -> PlacementRequest<'_> {
        PlacementRequest {
            count,
            replicas: 2,
            block_bytes: 10,
            avoid,
            near_host: None,
            turn,
        }
    }

    fn numbers(pipelines: &[Vec<WorkerId>]) -> Vec<Vec<u32>> {
        let number = |hops: &Vec<WorkerId>| hops.iter().map(|hop| hop.0).collect();
        pipelines.iter().map(number).collect()
    }

    #[test]
    fn replicas_go_to_different_hosts_while_there_are_some() {
        let state = world(&["a", "a", "b"]);
        let view = view(&[1_000, 1_000, 1_000]);
        let none = BTreeSet::new();
        for turn in 0..6 {
            for hops in place(&state, &view, &request(&none, 4, turn)) {
                assert!(hops.contains(&WorkerId(3)) && hops.len() == 2, "{hops:?}");
            }
        }
        let three = PlacementRequest {
            replicas: 3,
            ..request(&none, 1, 0)
        };
        let hops = place(&state, &view, &three).concat();
        assert_eq!(hops.len(), 3, "{hops:?}");
        let third: BTreeSet<WorkerId> = hops.into_iter().collect();
        assert_eq!(third.len(), 3);
    }

    #[test]
    fn load_spreads_over_workers_within_a_wish_and_from_one_to_the_next() {
        let state = world(&["a", "b", "c", "d"]);
        let view = view(&[1_000; 4]);
        let none = BTreeSet::new();
        let mut counts = BTreeMap::new();
        for turn in 0..4 {
            let pipelines = place(&state, &view, &request(&none, 1, turn));
            *counts.entry(pipelines[0][0]).or_insert(0) += 1;
        }
        assert_eq!(counts.len(), 4, "each comes first once: {counts:?}");
        let hops = place(&state, &view, &request(&none, 6, 0)).concat();
        for worker in 1..=4 {
            let given = hops.iter().filter(|hop| hop.0 == worker).count();
            assert_eq!(given, 3, "{hops:?}");
        }
    }

    #[test]
    fn new_leader_gives_blocks_all_copies_before_workers_have_reported() {
        let state = world(&["a", "b", "c"]);
        let none = BTreeSet::new();
        for reported in [&[][..], &[1_000], &[9]] {
            let pipelines = place(&state, &view(reported), &request(&none, 3, 0));
            let lengths: Vec<usize> = pipelines.iter().map(Vec::len).collect();
            assert_eq!(lengths, [2, 2, 2], "{reported:?}");
        }
    }

    #[test]
    fn worker_without_room_or_that_did_not_answer_gets_nothing() {
        let state = world(&["a", "b", "c", "d"]);
        let view = view(&[1_000, 9, 0, 25]);
        let none = BTreeSet::new();
        // The fourth worker has room for two blocks, and the first for all.
        let pipelines = place(&state, &view, &request(&none, 3, 0));
        assert_eq!(numbers(&pipelines), [vec![1, 4], vec![1, 4], vec![1]]);
        let silent = BTreeSet::from([WorkerId(1), WorkerId(4)]);
        assert!(place(&state, &view, &request(&silent, 1, 0)).is_empty());
    }

    #[test]
    fn near_worker_comes_first_and_the_next_is_on_another_host() {
        let state = world(&["a", "b", "b", "c"]);
        let view = view(&[1_000; 4]);
        let none = BTreeSet::new();
        for turn in 0..8 {
            let near = PlacementRequest {
                near_host: Some("b"),
                ..request(&none, 1, turn)
            };
            let hops = place(&state, &view, &near).concat();
            assert!([2, 3].contains(&hops[0].0), "{hops:?}");
            assert!([1, 4].contains(&hops[1].0), "{hops:?}");
        }
    }

    #[test]
    fn nearly_full_disk_comes_after_the_others() {
        let state = world(&["a", "b", "c"]);
        let view = view(&[100, 1_000, 900]);
        let none = BTreeSet::new();
        for turn in 0..3 {
            let hops = place(&state, &view, &request(&none, 1, turn)).concat();
            assert!(!hops.contains(&WorkerId(1)), "{hops:?}");
        }
        // But a second replica there is better than none.
        let silent = BTreeSet::from([WorkerId(2)]);
        assert_eq!(place(&state, &view, &request(&silent, 1, 0))[0].len(), 2);
    }
}
