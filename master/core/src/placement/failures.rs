//! Remembers which copies and handovers have failed, so that the next one takes other ends.
//!
//! The leader cannot tell which end was at fault. So a failure counts against the pair, and against
//! each end. With a dead source and a dead target among two of each, at most three orders fail.

use std::collections::BTreeMap;

use vivat_shared::ids::{BlockId, WorkerId};

/// A pair's failures are forgotten after this long without another one: five minutes.
const MEMORY_MS: u64 = 300_000;
/// So many failed copies are remembered by their blocks. Beyond that, only their pairs count.
const COPIES_MAX: usize = 1_024;

/// The leader's soft state about transfers that have failed.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FailedTransfers {
    /// By source and target.
    pairs: BTreeMap<(WorkerId, WorkerId), Failures>,
    /// The same for the copies of each block. Two sources may each lack another block.
    copies: BTreeMap<(BlockId, WorkerId, WorkerId), Failures>,
    sources: BTreeMap<WorkerId, u64>,
    targets: BTreeMap<WorkerId, u64>,
    /// How many failures were noted.
    noted: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Failures {
    count: u64,
    last_age_ms: u64,
    /// The position of the last one among all failures, from 1.
    last_position: u64,
}

impl FailedTransfers {
    /// Records a failure.
    pub fn note(&mut self, from: WorkerId, to: WorkerId, age_ms: u64) {
        let failures = self.pairs.entry((from, to)).or_default();
        failures.count += 1;
        failures.last_age_ms = age_ms;
        self.noted += 1;
        failures.last_position = self.noted;
        *self.sources.entry(from).or_default() += 1;
        *self.targets.entry(to).or_default() += 1;
    }

    /// Records the failure of a block's copy.
    pub fn note_copy(&mut self, block: BlockId, from: WorkerId, to: WorkerId, age_ms: u64) {
        self.note(from, to, age_ms);
        if self.copies.len() >= COPIES_MAX {
            self.copies.clear();
        }
        self.copies
            .insert((block, from, to), self.pairs[&(from, to)]);
    }

    /// Forgets the failures that are long ago.
    pub fn forget_old(&mut self, age_ms: u64) {
        let is_recent = |failures: &Failures| age_ms < failures.last_age_ms + MEMORY_MS;
        self.pairs.retain(|_, failures| is_recent(failures));
        self.copies.retain(|_, failures| is_recent(failures));
        self.sources.clear();
        self.targets.clear();
        for (&(from, to), &Failures { count, .. }) in &self.pairs {
            *self.sources.entry(from).or_default() += count;
            *self.targets.entry(to).or_default() += count;
        }
    }

    /// Like [`Self::rank`], but the failures of this block's own copies count most.
    pub(super) fn rank_copy(
        &self,
        block: BlockId,
        from: WorkerId,
        to: WorkerId,
    ) -> (u64, (u64, u64)) {
        let own = self.copies.get(&(block, from, to));
        (
            own.map_or(0, |failures| failures.last_position),
            self.rank(from, to),
        )
    }

    /// Returns a key by which the most promising pair comes first: the one that has not failed for
    /// longest, and then the one whose ends have failed least.
    pub(super) fn rank(&self, from: WorkerId, to: WorkerId) -> (u64, u64) {
        let pair = self
            .pairs
            .get(&(from, to))
            .map_or(0, |failures| failures.last_position);
        let ends = [self.sources.get(&from), self.targets.get(&to)];
        (pair, ends.into_iter().flatten().sum())
    }
}
