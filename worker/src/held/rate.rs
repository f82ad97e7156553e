//! Decides how much work to prefetch: about two seconds' worth, estimated from recent attempts.
//! That keeps slots busy while the masters elect a leader.

use std::time::Duration;

use vivat_shared::limits::prefetch_max;

/// Longer than the target for a failover and the poll that follows it.
const AHEAD: Duration = Duration::from_secs(2);
/// Attempts shorter than this are pulled and reported in batches. Even a full prefetch queue of
/// them runs out during an election, and one call each would cost more than the attempt itself.
const SHORT: Duration = Duration::from_millis(4);
/// Weight of the newest attempt in the average, as a fraction.
const NEWEST_WEIGHT: f64 = 0.2;

/// A moving average of the durations of attempts.
#[derive(Debug, Default)]
pub(super) struct Rate {
    average_s: Option<f64>,
}

impl Rate {
    pub(super) fn add(&mut self, took: Duration) {
        let took = took.as_secs_f64();
        self.average_s = Some(match self.average_s {
            Some(average) => average + NEWEST_WEIGHT * (took - average),
            None => took,
        });
    }

    /// Returns true if attempts are so short that they should be pulled and reported in batches.
    pub(super) fn is_short(&self) -> bool {
        self.average_s
            .is_some_and(|average| average < SHORT.as_secs_f64())
    }

    /// Returns how many attempts to hold for these slots, beyond the running ones.
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "it is between 1 and two million"
    )]
    pub(super) fn prefetch(&self, slots: u32) -> u32 {
        let per_slot = match self.average_s {
            Some(average) => (AHEAD.as_secs_f64() / average.max(1e-6)).max(1.0) as u32,
            None => 1,
        };
        per_slot.saturating_mul(slots).min(prefetch_max(slots))
    }
}
