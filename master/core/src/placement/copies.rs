//! Finds blocks with too few replicas, and chooses the source and target of each copy.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use vivat_shared::dataset::BlockSummary;
use vivat_shared::ids::{BlockId, WorkerId};

use super::{DiskView, FailedTransfers};
use crate::level::Level;
use crate::query::{blocks_of_output, output_blocks};
use crate::state::{Answer, BlockRow, Dataset, Objection, State, Worker};

/// For each number of holders, up to this many candidate blocks are kept per copy order. Spare
/// candidates are needed because all targets for a block may be busy.
const CANDIDATES_PER_ORDER: usize = 8;
/// The table that finds a worker by its id has at least this many buckets for each worker.
const BUCKETS_PER_WORKER: usize = 4;

/// An order to copy a block: `to` fetches it from `from`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CopyOrder {
    /// The block to copy.
    pub block: BlockSummary,
    /// The worker that has it.
    pub from: WorkerId,
    /// The worker that gets it.
    pub to: WorkerId,
    /// True if only draining workers have the block.
    pub is_urgent: bool,
}

impl CopyOrder {
    /// Returns true if the leader should stop waiting for it, and choose again.
    #[must_use]
    pub fn is_futile(&self, state: &State, view: &DiskView) -> bool {
        let is_readable = |holder: &WorkerId| view.reliance(state).is_readable(*holder).is_ok();
        if view.is_bad_target(state, self.to) {
            return true;
        }
        !is_readable(&self.from) && holders(state, self.block.id).iter().any(is_readable)
    }
}

/// Returns the holders of a block, in a dataset or in an unfinished output.
fn holders(state: &State, block: BlockId) -> &[WorkerId] {
    let Some(dataset) = state.directory().get(block.dataset) else {
        let mut blocks = blocks_of_output(state, block.dataset);
        let found = blocks.find(|known| known.summary.id == block);
        return found.map_or(&[], |known| &known.workers);
    };
    let position = dataset.blocks.position(block.index);
    let row = position.and_then(|position| dataset.blocks.rows().get(position as usize));
    row.map_or(&[], |row| &row.workers)
}

/// How much may be copied at once, with the copies that are running. A copy weighs one for each MiB
/// that it has begun, and [`LARGE_COPY_WEIGHT`] at most. The last copy may exceed a bound, so that
/// small ones cannot keep a large one waiting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CopyBounds {
    /// The number of all copies, whatever their size. The leader has a call open for each.
    pub copies_max: usize,
    /// The weight of the copies from one worker.
    pub weight_from_one_max: usize,
    /// The weight of the copies to one worker.
    pub weight_to_one_max: usize,
}

/// The weight of a copy that is limited by bandwidth, and not by round trips.
pub const LARGE_COPY_WEIGHT: usize = 8;

fn weight(block: BlockSummary) -> usize {
    let mebibytes = usize::try_from(block.bytes.div_ceil(1 << 20)).unwrap_or(usize::MAX);
    mebibytes.clamp(1, LARGE_COPY_WEIGHT)
}

/// A worker that can send or receive blocks.
struct End<'a> {
    worker: &'a Worker,
    lasts: Answer,
    readable: Answer,
    /// The room for copies; 0 if it may get none.
    free: u64,
    incoming: usize,
    outgoing: usize,
}

impl End<'_> {
    fn has_room(&self, bytes: u64) -> bool {
        self.free >= bytes.max(1)
    }
}

/// The registered workers that others reach.
struct Ends<'a> {
    /// In the order of their ids. Ids are no indexes: they grow with each worker that comes.
    all: Vec<End<'a>>,
    /// A hash table of positions in `all`, by the low bits of the id. Each holder of each block is
    /// looked up, so a binary search is used only after a collision.
    buckets: Vec<Option<(WorkerId, usize)>>,
    /// Free bytes of the workers that can get a block, in ascending order.
    room: Vec<u64>,
    failures: FailedTransfers,
}

struct Candidate<'a> {
    block: BlockSummary,
    holders: &'a [WorkerId],
}

/// Some of the candidates that have equally many lasting holders. Each source has its own share, so
/// that the blocks of one cannot keep the others idle.
struct Sample<'a> {
    candidates: Vec<Candidate<'a>>,
    /// The weight of each source's candidates, by its position.
    weights: Vec<usize>,
    bounds: CopyBounds,
}

impl<'a> Sample<'a> {
    fn new(ends: &Ends<'_>, bounds: CopyBounds) -> Self {
        Self {
            candidates: Vec::new(),
            weights: vec![0; ends.all.len()],
            bounds,
        }
    }

    /// Returns the position of a holder whose share has room for another block.
    fn source(&self, ends: &Ends<'_>, holders: &[WorkerId]) -> Option<usize> {
        if self.candidates.len() / CANDIDATES_PER_ORDER >= self.bounds.copies_max {
            return None;
        }
        ends.sources(holders, self.bounds)
            .filter_map(|end| ends.position(end.worker.id))
            .find(|position| {
                self.weights[*position] / CANDIDATES_PER_ORDER < self.bounds.weight_from_one_max
            })
    }

    fn add(&mut self, source: usize, candidate: Candidate<'a>) {
        self.weights[source] += weight(candidate.block);
        self.candidates.push(candidate);
    }
}

/// Chooses the next copies. A block needs a copy if it has a registered holder but too few lasting
/// holders. Blocks with the fewest lasting holders come first. Blocks
/// that are being copied are skipped. A block of an unfinished output is copied only if all its
/// holders are draining.
///
/// Looks at every block, which takes a few milliseconds for a million.
#[must_use]
pub fn replication(
    state: &State,
    view: &DiskView,
    under_way: &BTreeMap<BlockId, CopyOrder>,
    bounds: CopyBounds,
) -> Vec<CopyOrder> {
    if under_way.len() >= bounds.copies_max {
        return Vec::new();
    }
    let mut ends = Ends::new(state, view);
    for order in under_way.values() {
        ends.expect(order);
    }
    ends.room.sort_unstable();

    candidates(state, &ends, under_way, bounds)
        .filter_map(|candidate| ends.order(&candidate, bounds))
        .take(bounds.copies_max - under_way.len())
        .collect()
}

/// Returns a bounded sample of the blocks that need a copy, fewest lasting holders first.
fn candidates<'a>(
    state: &'a State,
    ends: &Ends<'_>,
    under_way: &BTreeMap<BlockId, CopyOrder>,
    bounds: CopyBounds,
) -> impl Iterator<Item = Candidate<'a>> + use<'a> {
    let is_open = |candidate: &Candidate<'_>| {
        ends.may_copy(candidate) && !under_way.contains_key(&candidate.block.id)
    };
    let mut urgent = Sample::new(ends, bounds);
    for candidate in of_outputs(state) {
        if ends.lasting(candidate.holders) == 0
            && let Some(source) = urgent.source(ends, candidate.holders)
            && is_open(&candidate)
        {
            urgent.add(source, candidate);
        }
    }

    let mut by_holders = vec![urgent];
    for dataset in state.directory().iter() {
        let wanted = usize::from(dataset.spec.replicas);
        by_holders.resize_with(by_holders.len().max(wanted), || Sample::new(ends, bounds));
        for (position, row) in (0..).zip(dataset.blocks.rows()) {
            let lasting = ends.lasting(&row.workers);
            if lasting < wanted
                && let Some(source) = by_holders[lasting].source(ends, &row.workers)
                && let Some(candidate) = candidate(dataset, position, row)
                && is_open(&candidate)
            {
                by_holders[lasting].add(source, candidate);
            }
        }
    }
    by_holders.into_iter().flat_map(|sample| sample.candidates)
}

fn candidate<'a>(dataset: &'a Dataset, position: u32, row: &'a BlockRow) -> Option<Candidate<'a>> {
    let block = dataset.blocks.summary(dataset.id, position)?;
    let holders = &row.workers;
    Some(Candidate { block, holders })
}

/// Returns the blocks that jobs have written into their unfinished outputs.
fn of_outputs(state: &State) -> impl Iterator<Item = Candidate<'_>> {
    let blocks = output_blocks(state).filter(move |_| state.level() >= Level::V0_3);
    blocks.map(|block| Candidate {
        block: block.summary,
        holders: &block.workers,
    })
}

impl<'a> Ends<'a> {
    fn new(state: &'a State, view: &DiskView) -> Self {
        let reliance = view.reliance(state);
        let mut all = Vec::new();
        let mut room = Vec::new();
        for worker in state.workers() {
            let readable = reliance.is_readable(worker.id);
            if matches!(readable, Err(Objection::Lost | Objection::CutOff)) {
                continue;
            }
            let free = match reliance.may_get_data(worker) {
                Ok(()) => view.free.get(&worker.id).copied().unwrap_or(0),
                Err(_) => 0,
            };
            if free > 0 {
                room.push(free);
            }
            all.push(End {
                worker,
                lasts: reliance.copy_lasts(worker.id),
                readable,
                free,
                incoming: 0,
                outgoing: 0,
            });
        }

        let count = (all.len() * BUCKETS_PER_WORKER).next_power_of_two();
        let mut buckets = vec![None; count];
        for (position, end) in all.iter().enumerate() {
            buckets[end.worker.id.0 as usize & (count - 1)] = Some((end.worker.id, position));
        }
        Self {
            all,
            buckets,
            room,
            failures: view.failures.clone(),
        }
    }

    fn position(&self, worker: WorkerId) -> Option<usize> {
        let (found, position) = self.buckets[worker.0 as usize & (self.buckets.len() - 1)]?;
        if found == worker {
            return Some(position);
        }
        self.all
            .binary_search_by_key(&worker, |end| end.worker.id)
            .ok()
    }

    fn for_worker(&self, worker: WorkerId) -> Option<&End<'a>> {
        self.all.get(self.position(worker)?)
    }

    fn of_mut(&mut self, worker: WorkerId) -> Option<&mut End<'a>> {
        let position = self.position(worker)?;
        self.all.get_mut(position)
    }

    /// Accounts for a copy at both of its ends.
    fn expect(&mut self, order: &CopyOrder) {
        let CopyOrder {
            block, from, to, ..
        } = *order;
        let mut may_hang = false;
        if let Some(end) = self.of_mut(from) {
            end.outgoing += weight(block);
            may_hang = end.readable.is_err();
        }
        if let Some(end) = self.of_mut(to) {
            // A copy that hangs must not keep the others from its target.
            end.incoming += if may_hang { 0 } else { weight(block) };
            end.free = end.free.saturating_sub(block.bytes);
        }
    }

    /// Counts the copies that last. A late heartbeat is no reason to copy a block, unless another
    /// holder is about to go and cannot wait for the end of that lease.
    fn lasting(&self, holders: &[WorkerId]) -> usize {
        let (mut lasting, mut silent, mut is_urgent) = (0, 0, false);
        for end in holders.iter().filter_map(|id| self.for_worker(*id)) {
            match end.lasts {
                Ok(()) => lasting += 1,
                Err(Objection::Silent) => silent += 1,
                Err(objection) => is_urgent |= objection == Objection::Draining,
            }
        }
        if is_urgent { lasting } else { lasting + silent }
    }

    /// Returns the holders that may send another block. One whose data cannot be read is tried only
    /// if there is no other, and for one block at a time: such a copy may hang until its deadline.
    /// A holder that is only silent comes before one whose disk is known to fail.
    fn sources(&self, holders: &[WorkerId], bounds: CopyBounds) -> impl Iterator<Item = &End<'a>> {
        let ends = || holders.iter().filter_map(|id| self.for_worker(*id));
        let doubt = |end: &End<'_>| {
            (
                end.readable.is_err(),
                end.readable == Err(Objection::BadDisk),
            )
        };
        let least = ends().map(doubt).min();
        ends()
            .filter(move |end| Some(doubt(end)) == least)
            .filter(|end| end.readable.is_ok() || end.outgoing == 0)
            .filter(move |end| end.outgoing < bounds.weight_from_one_max)
    }

    /// Returns true if a worker has the block and another one has room for it.
    fn may_copy(&self, candidate: &Candidate<'_>) -> bool {
        let bytes = candidate.block.bytes;
        let holders = || {
            candidate
                .holders
                .iter()
                .filter_map(|id| self.for_worker(*id))
        };
        let roomy = self.room.len() - self.room.partition_point(|free| *free < bytes);
        let taken = holders().filter(|end| end.has_room(bytes));
        roomy > taken.count() && holders().next().is_some()
    }

    fn order(&mut self, candidate: &Candidate<'_>, bounds: CopyBounds) -> Option<CopyOrder> {
        let block = candidate.block;
        let hosts: BTreeSet<&str> = candidate
            .holders
            .iter()
            .filter_map(|id| self.for_worker(*id))
            .filter(|end| end.lasts.is_ok())
            .map(|end| end.worker.info.host.0.as_str())
            .collect();
        let targets = || {
            self.all
                .iter()
                .filter(|end| end.has_room(block.bytes))
                .filter(|end| end.incoming < bounds.weight_to_one_max)
                .filter(|end| !candidate.holders.contains(&end.worker.id))
        };
        let (from, to) = self
            .sources(candidate.holders, bounds)
            .flat_map(|from| targets().map(move |to| (from, to)))
            .min_by_key(|(from, to)| {
                // A worker that is about to go keeps asking, so it is the likeliest to be alive.
                let source = (from.outgoing, from.lasts.is_ok());
                let same_host = hosts.contains(to.worker.info.host.0.as_str());
                let target = (same_host, to.incoming, Reverse(to.free));
                let failures = self
                    .failures
                    .rank_copy(block.id, from.worker.id, to.worker.id);
                (failures, source, target)
            })
            .map(|(from, to)| (from.worker.id, to.worker.id))?;
        let is_urgent = self.lasting(candidate.holders) == 0;
        let order = CopyOrder {
            block,
            from,
            to,
            is_urgent,
        };
        self.expect(&order);
        Some(order)
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixture::{block, dataset, drain, expire, register, view, world};
    use super::*;

    const BOUNDS: CopyBounds = CopyBounds {
        copies_max: 10,
        weight_from_one_max: 10,
        weight_to_one_max: 10,
    };

    fn orders(state: &State, free: &[u64]) -> Vec<(u64, u32, u32)> {
        under_bounds(state, free, &BTreeMap::new(), BOUNDS)
    }

    fn under_bounds(
        state: &State,
        free: &[u64],
        under_way: &BTreeMap<BlockId, CopyOrder>,
        bounds: CopyBounds,
    ) -> Vec<(u64, u32, u32)> {
        replication(state, &view(free), under_way, bounds)
            .into_iter()
            .map(|order| (order.block.id.index, order.from.0, order.to.0))
            .collect()
    }

    #[test]
    fn block_with_the_fewest_lasting_holders_is_copied_first() {
        let mut state = world(&["a", "b", "c", "d"]);
        dataset(&mut state, "x", 3, &[&[1, 2, 4], &[1, 2], &[1, 4], &[2, 4]]);
        expire(&mut state, 4);
        assert_eq!(
            orders(&state, &[100; 4]),
            [(2, 1, 2), (3, 2, 1), (0, 1, 3), (1, 2, 3)]
        );
    }

    #[test]
    fn block_that_nobody_has_is_not_copied() {
        let mut state = world(&["a", "b"]);
        dataset(&mut state, "x", 2, &[&[1]]);
        expire(&mut state, 1);
        assert_eq!(orders(&state, &[100; 2]), []);
    }

    #[test]
    fn draining_holder_is_a_source_and_does_not_count() {
        let mut state = world(&["a", "b", "c"]);
        dataset(&mut state, "x", 1, &[&[1]]);
        assert_eq!(orders(&state, &[100; 3]), []);
        drain(&mut state, 1);
        drain(&mut state, 2);
        assert_eq!(orders(&state, &[100; 3]), [(0, 1, 3)]);
    }

    #[test]
    fn copy_goes_to_another_host_when_there_is_a_choice() {
        let mut state = world(&["a", "a", "b"]);
        dataset(&mut state, "x", 2, &[&[1]]);
        assert_eq!(orders(&state, &[100, 200, 100]), [(0, 1, 3)]);
        assert_eq!(orders(&state, &[100, 200, 9]), [(0, 1, 2)]);
        assert_eq!(orders(&state, &[100, 9]), []);
    }

    fn copy_to_2(block: BlockSummary) -> BTreeMap<BlockId, CopyOrder> {
        let order = CopyOrder {
            block,
            from: WorkerId(1),
            to: WorkerId(2),
            is_urgent: false,
        };
        BTreeMap::from([(block.id, order)])
    }

    #[test]
    fn small_copies_fill_the_room_that_a_large_one_leaves() {
        let mut state = world(&["a", "b"]);
        let x = dataset(&mut state, "x", 2, &[&[1][..]; 40]);
        let bounds = CopyBounds {
            copies_max: 64,
            weight_from_one_max: 64,
            weight_to_one_max: 16,
        };
        let beside = [10, 3 << 20, 64 << 20].map(|bytes| {
            let under_way = copy_to_2(BlockSummary {
                bytes,
                ..block(x, 0)
            });
            under_bounds(&state, &[u64::MAX; 2], &under_way, bounds).len()
        });
        assert_eq!(beside, [15, 13, 8]);
    }

    #[test]
    fn copies_under_way_are_not_ordered_again_and_count_towards_the_bounds() {
        let mut state = world(&["a", "b", "c"]);
        let x = dataset(&mut state, "x", 2, &[&[1], &[1], &[1], &[1], &[1]]);
        let under_way = copy_to_2(block(x, 0));
        let bounds = CopyBounds {
            copies_max: 4,
            weight_from_one_max: 4,
            weight_to_one_max: 2,
        };
        assert_eq!(
            under_bounds(&state, &[100; 3], &under_way, bounds),
            [(1, 1, 3), (2, 1, 2), (3, 1, 3)]
        );
        // The running copy takes the space that another block would need.
        assert_eq!(under_bounds(&state, &[100, 15, 0], &under_way, bounds), []);
    }

    #[test]
    fn every_source_sends_up_to_its_own_bound_however_many_blocks_another_has() {
        let mut state = world(&["a", "b", "c", "d"]);
        let holders = [[&[1][..]; 90], [&[2][..]; 90], [&[3][..]; 90]].concat();
        let x = dataset(&mut state, "x", 2, &holders);
        let bounds = CopyBounds {
            weight_from_one_max: 2,
            ..BOUNDS
        };
        let orders = under_bounds(&state, &[100; 4], &copy_to_2(block(x, 0)), bounds);
        let sources: Vec<u32> = orders.iter().map(|(_, from, _)| *from).collect();
        assert_eq!(sources, [1, 2, 2, 3, 3]);
    }

    #[test]
    fn large_copies_between_two_workers_do_not_delay_the_others() {
        let mut state = world(&["a", "b", "c", "d"]);
        let x = dataset(&mut state, "x", 2, &[&[1], &[1], &[1], &[3]]);
        let large = [0, 1].map(|index| BlockSummary {
            bytes: 64 << 20,
            ..block(x, index)
        });
        let under_way = large.into_iter().flat_map(copy_to_2).collect();
        assert_eq!(
            under_bounds(&state, &[u64::MAX; 4], &under_way, BOUNDS),
            [(3, 3, 1)]
        );
    }

    #[test]
    fn disk_is_not_filled_past_its_room() {
        let mut state = world(&["a", "b"]);
        dataset(&mut state, "x", 2, &[&[1], &[1], &[1]]);
        assert_eq!(orders(&state, &[0, 25]), [(0, 1, 2), (1, 1, 2)]);
    }

    #[test]
    fn billion_workers_that_have_left_cost_nothing() {
        let mut state = world(&["a", "b"]);
        state.last_worker = 1 << 30;
        register(&mut state, 3, "c");
        // It shares a bucket with the first worker.
        let late = state.last_worker;
        dataset(&mut state, "x", 2, &[&[1], &[late], &[1, late]]);
        assert_eq!(orders(&state, &[0, 100]), [(0, 1, 2), (1, late, 2)]);
        assert_eq!(Ends::new(&state, &view(&[])).buckets.len(), 16);
    }

    #[test]
    fn sources_share_the_work() {
        let mut state = world(&["a", "b", "c"]);
        dataset(&mut state, "x", 3, &[&[1, 2], &[1, 2]]);
        assert_eq!(orders(&state, &[100; 3]), [(0, 1, 3), (1, 2, 3)]);
    }
}
