//! The cluster's age, measured by this process's monotonic clock. See [`vivat_core::age`].

use parking_lot::Mutex;
use tokio::time::Instant;
use vivat_core::AgeClock;

/// A clock that counts while this replica leads.
pub struct Age {
    started: Instant,
    clock: Mutex<AgeClock>,
}

impl Age {
    pub fn new() -> Self {
        Self {
            started: Instant::now(),
            clock: Mutex::default(),
        }
    }

    /// Returns the age now, for the leader of a term. `state_age_ms` is the age in its state.
    pub fn read(&self, term: u64, state_age_ms: u64) -> u64 {
        let monotonic_ms = self.started.elapsed().as_millis();
        let monotonic_ms = u64::try_from(monotonic_ms).unwrap_or(u64::MAX);
        // The clock is three numbers, which a panic cannot leave half written.
        let mut clock = self.clock.lock();
        clock.read(term, state_age_ms, monotonic_ms)
    }
}
