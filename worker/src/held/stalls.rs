//! Keeps an outage out of the time that an attempt ran.
//!
//! An attempt asks the leader where its input is, and where to store its output and its log.
//! Without a leader it stalls in its slot. A timeline has one bar for it, so stalls at its
//! beginning count as waiting, and those at its end are cut off. One in the middle of its work
//! stays in the bar.

use std::ops::Range;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use vivat_shared::run_time::RunTime;

/// A shorter call is no stall.
const NOTICEABLE: Duration = Duration::from_millis(500);
const STALLS_MAX: usize = 64;
/// A stall is at an end of its attempt if it is this many times as long as the work beyond it.
const END_RATIO: u32 = 4;

/// The long calls of one attempt to the leader, in order.
#[derive(Debug, Default)]
pub(crate) struct Stalls(Mutex<Vec<Range<Instant>>>);

impl Stalls {
    /// Awaits a call to the leader, and notes it if it takes long.
    pub(crate) async fn watch<T>(&self, call: impl Future<Output = T>) -> T {
        let began = Instant::now();
        let answer = call.await;

        let mut stalls = self.0.lock();
        // Several threads of an attempt may wait at once.
        let began = stalls.last().map_or(began, |last| last.end.max(began));
        if began.elapsed() >= NOTICEABLE && stalls.len() < STALLS_MAX {
            stalls.push(began..Instant::now());
        }
        answer
    }

    /// Returns the times of an attempt that has waited so long for its slot.
    pub(super) fn run_time(&self, waited: Duration, in_slot: Range<Instant>) -> RunTime {
        let (mut stalls, mut ran) = (self.0.lock(), in_slot.clone());
        while let Some(stall) = stalls.pop_if(|stall| {
            let (before, after) = (stall.start - ran.start, ran.end - stall.end);
            let is_at_beginning = before < after.min(NOTICEABLE);
            after * END_RATIO < stall.end - stall.start && !is_at_beginning
        }) {
            ran.end -= stall.end - stall.start;
        }
        for stall in stalls.iter() {
            if (stall.start - ran.start) * END_RATIO < stall.end - stall.start {
                ran.start += stall.end - stall.start;
            }
        }
        RunTime::new(waited + (ran.start - in_slot.start), ran.end - ran.start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_stall_in_the_middle_counts_as_running() {
        let start = Instant::now();
        let span = |ms: Range<u64>| {
            start + Duration::from_millis(ms.start)..start + Duration::from_millis(ms.end)
        };
        let stalls = [10..1_010, 2_000..3_000, 4_000..14_000, 14_010..24_010].map(span);
        let time =
            Stalls(Mutex::new(stalls.into())).run_time(Duration::from_millis(5), span(0..24_020));
        assert_eq!(time, RunTime::from_ms(1_005, 3_020));
    }
}
