//! Measures how fast a worker runs maps, from the log alone.
//!
//! The log has the times at which maps were granted and accepted, and the sizes of their splits.
//! The score uses nothing else. So it is the same on every replica, survives a change of the
//! leader, and needs no command of its own. The score is a moving average of input bytes per second
//! per slot, measured while the worker had maps. The newest second has a weight of one quarter. A
//! byte costs more in some programs than in others, so scores only compare workers that ran the
//! same jobs.

use std::ops::Range;

use serde::{Deserialize, Serialize};

/// One observation covers this much time of a slot, in milliseconds.
const OBSERVATION_MS: u64 = 1_000;
/// The newest observation has a weight of `1 / WEIGHT`.
const WEIGHT: u64 = 4;

/// A worker's observed throughput.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Throughput {
    score: u64,
    /// Bytes and slot time of the current observation.
    bytes: u64,
    slot_ms: u64,
    /// The cluster's age up to which time has been counted.
    counted_to_ms: u64,
}

impl Throughput {
    /// Returns the input bytes per second per slot; 0 before the first observation.
    #[must_use]
    pub fn score(&self) -> u64 {
        self.score
    }

    /// Adds an accepted map. `ages_ms` are the ages at which it was granted and accepted, and
    /// `slots` is the number of slots that had work. Time that was counted for another map is not
    /// counted again.
    pub(crate) fn add(&mut self, bytes: u64, ages_ms: Range<u64>, slots: u32) {
        let from_ms = ages_ms.start.max(self.counted_to_ms);
        let took_ms = ages_ms.end.saturating_sub(from_ms);
        self.counted_to_ms = self.counted_to_ms.max(ages_ms.end);
        self.bytes = self.bytes.saturating_add(bytes);
        let slot_ms = took_ms.saturating_mul(u64::from(slots.max(1)));
        self.slot_ms = self.slot_ms.saturating_add(slot_ms);
        if self.slot_ms < OBSERVATION_MS {
            return;
        }
        let seen = self.bytes.saturating_mul(1_000) / self.slot_ms;
        self.score = if self.score == 0 {
            seen
        } else {
            let kept = self.score.saturating_mul(WEIGHT - 1);
            kept.saturating_add(seen) / WEIGHT
        };
        (self.bytes, self.slot_ms) = (0, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn score_is_bytes_per_second_of_a_slot_and_waiting_counts_once() {
        let mut throughput = Throughput::default();
        // The worker has two slots. All four maps were granted at once, so two had to wait.
        throughput.add(1_000, 5_000..5_400, 2);
        assert_eq!(throughput.score(), 0, "too little to tell");
        throughput.add(1_000, 5_000..5_500, 2);
        assert_eq!(throughput.score(), 2_000);
        throughput.add(1_000, 5_000..5_900, 2);
        throughput.add(1_000, 5_000..6_000, 2);
        assert_eq!(throughput.score(), 2_000);
    }

    #[test]
    fn newest_observation_weighs_a_quarter() {
        let mut throughput = Throughput::default();
        throughput.add(8_000, 0..1_000, 1);
        // Idle time between the maps doesn't lower the score.
        throughput.add(4_000, 9_000..10_000, 1);
        assert_eq!(throughput.score(), 7_000);
    }
}
