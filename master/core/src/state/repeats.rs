//! What a round remembers for the case that a map runs again and writes other records (S16).

use serde::{Deserialize, Serialize};
use vivat_shared::attempt::{Counters, MapDigest};
use vivat_shared::compat::Figures;

use super::Job;

/// In the place of a checksum that no worker has reported.
const MISSING: u64 = 0;

/// What a round remembers. It stays empty below `Level::V0_3`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Repeats {
    /// The checksum of each map's last accepted attempt. The list ends with the last map that has
    /// one, so deterministic programs need no memory for it.
    checksums: Vec<u64>,
    /// What the reduces have added to the job's counters.
    pub(crate) reduce_counters: Counters,
    /// True once a repeated map has written other records.
    pub(crate) maps_vary: bool,
}

impl Repeats {
    /// Returns the checksum of a map's last accepted attempt, if it has one.
    pub(crate) fn checksum(&self, map: u32) -> Option<u64> {
        let checksum = self.checksums.get(map as usize).copied();
        checksum.filter(|checksum| *checksum != MISSING)
    }

    /// Records the digest of a map's accepted attempt. Returns true if an attempt before it is
    /// known to have written the same records.
    pub(crate) fn record(&mut self, map: u32, digest: MapDigest) -> bool {
        let (is_same, checksum) = match digest {
            MapDigest::Unknown => (false, MISSING),
            MapDigest::Deterministic => (true, MISSING),
            MapDigest::Checksum(checksum) => {
                // A map without records may have the checksum 0.
                let checksum = if checksum == MISSING {
                    !MISSING
                } else {
                    checksum
                };
                (self.checksum(map) == Some(checksum), checksum)
            }
        };
        let map = map as usize;
        if checksum != MISSING && map >= self.checksums.len() {
            self.checksums.resize(map + 1, MISSING);
        }
        if let Some(kept) = self.checksums.get_mut(map) {
            *kept = checksum;
        }
        is_same
    }

    /// Estimates its memory in bytes.
    pub(crate) fn memory_bytes(&self) -> u64 {
        (self.checksums.capacity() * size_of::<u64>()) as u64
    }
}

impl Job {
    /// Subtracts what the reduces of its round have counted. Their next attempts count again.
    pub(crate) fn take_back_reduce_counters(&mut self) {
        let Some(active) = self.active_mut() else {
            return;
        };
        let round = active.round_mut();
        round.reduces.count_again();
        let counted = std::mem::take(&mut round.repeats.reduce_counters);
        for (name, count) in &counted {
            if let Some(sum) = self.counters.get_mut(name) {
                *sum = sum.saturating_sub(*count);
            }
        }
        let skipped = Figures(&counted).records_skipped();
        self.skipped_records = self.skipped_records.saturating_sub(skipped);
        self.reported.discard_reduces();
    }
}
