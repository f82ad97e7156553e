//! Decides when a snapshot is due, based on how much a restart would replay.
//!
//! An entry may hold one command or hundreds. So the number of entries says little about how long a
//! restart takes, and this module counts the bytes of their proposals. A snapshot is due when they
//! reach a quarter of the last snapshot's size, but never before a fixed minimum.
//!
//! This bounds what snapshots cost. If the state grows by at most one byte for each byte of the
//! log, snapshots write at most five bytes for each byte of the log, however large the state is. At
//! that rate, three or four snapshots are taken while the state doubles. The rule uses no clock, so
//! it is deterministic in simulations.

use std::sync::atomic::{AtomicU64, Ordering};

/// A snapshot is due when the proposals reach the last snapshot's size divided by this.
const SNAPSHOT_BYTES_PER_BYTE: u64 = 4;

/// Counts the bytes that a restart would replay. Sizes are those of encoded proposals.
#[derive(Debug, Default)]
pub struct Replay {
    /// The bytes applied since this process started.
    applied: AtomicU64,
    /// How many of those bytes the newest snapshot on the disk covers.
    covered: AtomicU64,
    /// The size of that snapshot.
    snapshot_bytes: AtomicU64,
}

impl Replay {
    /// Counts a proposal that was applied.
    pub fn add(&self, bytes: u64) {
        self.applied.fetch_add(bytes, Ordering::AcqRel);
    }

    /// Returns the bytes that were applied since this process started.
    pub fn applied(&self) -> u64 {
        self.applied.load(Ordering::Acquire)
    }

    /// Records that a snapshot is on the disk. `covered` is what [`Self::applied`] returned when
    /// the state was copied for it.
    pub fn saved(&self, covered: u64, snapshot_bytes: u64) {
        self.snapshot_bytes.store(snapshot_bytes, Ordering::Release);
        // A snapshot from another master may have been installed while an older one was being
        // written.
        self.covered.fetch_max(covered, Ordering::AcqRel);
    }

    /// Returns the size of the last snapshot.
    pub fn snapshot_bytes(&self) -> u64 {
        self.snapshot_bytes.load(Ordering::Acquire)
    }

    /// Returns true if a restart would replay so much that another snapshot is worth its cost.
    pub fn is_due(&self, bytes_min: u64) -> bool {
        let covered = self.covered.load(Ordering::Acquire);
        let again = self.applied().saturating_sub(covered);
        again >= bytes_min.max(self.snapshot_bytes() / SNAPSHOT_BYTES_PER_BYTE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1024 * 1024;

    #[test]
    fn snapshot_is_due_after_a_quarter_of_the_last_one_but_not_before_the_minimum() {
        let replay = Replay::default();
        replay.add(4 * MIB - 1);
        assert!(!replay.is_due(4 * MIB));
        replay.add(1);
        assert!(replay.is_due(4 * MIB));
        // The snapshot lacks proposals that were applied while it was being written.
        let covered = replay.applied();
        replay.add(MIB);
        assert!(replay.is_due(4 * MIB));
        replay.saved(covered, 40 * MIB);
        replay.add(9 * MIB - 1);
        assert!(!replay.is_due(4 * MIB));
        replay.add(1);
        assert!(replay.is_due(4 * MIB));
    }

    #[test]
    fn snapshot_that_was_overtaken_by_an_installed_one_uncovers_nothing() {
        let replay = Replay::default();
        replay.add(MIB);
        let covered = replay.applied();
        replay.add(7 * MIB);
        replay.saved(replay.applied(), MIB);
        replay.saved(covered, MIB);
        assert!(!replay.is_due(4 * MIB));
    }

    #[test]
    fn snapshots_write_at_most_five_bytes_for_each_byte_of_the_log() {
        let replay = Replay::default();
        let (mut state_bytes, mut written_bytes) = (0, 0);
        let mut while_it_doubles = 0;
        while state_bytes < 256 * MIB {
            replay.add(MIB / 16);
            state_bytes += MIB / 16;
            if replay.is_due(4 * MIB) {
                replay.saved(replay.applied(), state_bytes);
                written_bytes += state_bytes;
                assert!(written_bytes <= replay.applied() * 5);
                while_it_doubles += u32::from((64 * MIB..128 * MIB).contains(&state_bytes));
            }
        }
        assert!((3..=4).contains(&while_it_doubles), "{while_it_doubles}");
    }
}
