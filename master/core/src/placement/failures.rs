//! Remembers which copies and handovers have failed, so that the next one takes other ends.
//!
//! The leader cannot tell which end was at fault. So a failure counts against the pair, and against
//! each end. With a dead source and a dead target among two of each, at most three orders fail.

use std::collections::BTreeMap;

use vivat_shared::ids::WorkerId;

/// A pair's failures are forgotten after this long without another one: five minutes.
const MEMORY_MS: u64 = 300_000;

/// The leader's soft state about transfers that have failed.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FailedTransfers {
    /// By source and target: how many have failed, and the cluster's age at the last one.
    pairs: BTreeMap<(WorkerId, WorkerId), (u64, u64)>,
    sources: BTreeMap<WorkerId, u64>,
    targets: BTreeMap<WorkerId, u64>,
}

impl FailedTransfers {
    /// Records a failure.
    pub fn note(&mut self, from: WorkerId, to: WorkerId, age_ms: u64) {
        let (count, last_ms) = self.pairs.entry((from, to)).or_default();
        *count += 1;
        *last_ms = age_ms;
        *self.sources.entry(from).or_default() += 1;
        *self.targets.entry(to).or_default() += 1;
    }

    /// Forgets the failures that are long ago.
    pub fn forget_old(&mut self, age_ms: u64) {
        self.pairs
            .retain(|_, (_, last_ms)| age_ms < *last_ms + MEMORY_MS);
        self.sources.clear();
        self.targets.clear();
        for (&(from, to), &(count, _)) in &self.pairs {
            *self.sources.entry(from).or_default() += count;
            *self.targets.entry(to).or_default() += count;
        }
    }

    /// Returns a key by which the most promising pair comes first.
    pub(super) fn rank(&self, from: WorkerId, to: WorkerId) -> (u64, u64) {
        let pair = self.pairs.get(&(from, to)).map_or(0, |(count, _)| *count);
        let ends = [self.sources.get(&from), self.targets.get(&to)];
        (pair, ends.into_iter().flatten().sum())
    }
}
