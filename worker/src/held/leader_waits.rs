//! Keeps an outage out of the time that an attempt ran.
//!
//! An attempt asks the leader where its input is, and where to store its output and its log.
//! Without a leader it waits in its slot. A timeline has one bar for it, so waits at its beginning
//! count as time in the queue, and those at its end are cut off. One in the middle of its work
//! stays in the bar.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use vivat_engine::activity;
use vivat_shared::health::Wait;
use vivat_shared::run_time::RunTime;

/// A shorter call is not noted.
const NOTICEABLE: Duration = Duration::from_millis(500);
const WAITS_MAX: usize = 64;
/// A wait is at an end of its attempt if it is this many times as long as the work beyond it.
const END_RATIO: u32 = 4;

/// How the calls of one attempt to the leader have gone.
#[derive(Debug, Default)]
pub(crate) struct LeaderWaits {
    /// The long ones, in order.
    long: Mutex<Vec<Range<Instant>>>,
    has_failed: AtomicBool,
}

impl LeaderWaits {
    /// Notes whether a call that is repeated without a limit has failed. Heartbeats tell that to
    /// the leader, which ends the wait.
    pub(crate) fn set_failed(&self, has_failed: bool) {
        self.has_failed.store(has_failed, Ordering::Relaxed);
    }

    pub(super) fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::Relaxed)
    }

    /// Awaits a call to the leader, and notes it if it takes long.
    pub(crate) async fn watch<T>(&self, call: impl Future<Output = T>) -> T {
        let began = Instant::now();
        let _waiting = activity::wait(Wait::Leader);
        let answer = call.await;

        let mut waits = self.long.lock();
        // Several threads of an attempt may wait at once.
        let began = waits.last().map_or(began, |last| last.end.max(began));
        if began.elapsed() >= NOTICEABLE && waits.len() < WAITS_MAX {
            waits.push(began..Instant::now());
        }
        answer
    }

    /// Returns the times of an attempt that has waited so long for its slot.
    pub(super) fn run_time(&self, waited: Duration, in_slot: Range<Instant>) -> RunTime {
        let (mut waits, mut ran) = (self.long.lock(), in_slot.clone());
        while let Some(wait) = waits.pop_if(|wait| {
            let (before, after) = (wait.start - ran.start, ran.end - wait.end);
            let is_at_beginning = before < after.min(NOTICEABLE);
            after * END_RATIO < wait.end - wait.start && !is_at_beginning
        }) {
            ran.end -= wait.end - wait.start;
        }
        for wait in waits.iter() {
            if (wait.start - ran.start) * END_RATIO < wait.end - wait.start {
                ran.start += wait.end - wait.start;
            }
        }
        RunTime::new(waited + (ran.start - in_slot.start), ran.end - ran.start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_wait_in_the_middle_counts_as_running() {
        let start = Instant::now();
        let span = |ms: Range<u64>| {
            start + Duration::from_millis(ms.start)..start + Duration::from_millis(ms.end)
        };
        let waits = [10..1_010, 2_000..3_000, 4_000..14_000, 14_010..24_010].map(span);
        let waits = LeaderWaits {
            long: Mutex::new(waits.into()),
            ..LeaderWaits::default()
        };
        let time = waits.run_time(Duration::from_millis(5), span(0..24_020));
        assert_eq!(time, RunTime::from_ms(1_005, 3_020));
    }
}
