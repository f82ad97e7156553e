//! Measures critical latencies: how long snapshots take, and the gaps between the leader's messages
//! to a follower.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::types::Vote;

/// The longest durations since the process started.
#[derive(Debug)]
pub struct LatencyRecord {
    since: Instant,
    heard: Mutex<Option<(Vote, Instant)>>,
    silence_max_us: AtomicU64,
    snapshots: AtomicU64,
    copied_max_us: AtomicU64,
    written_max_us: AtomicU64,
}

/// The longest durations, in microseconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MaxLatencies {
    /// The longest time between two messages of one leader in one term.
    pub silence_us: u64,
    /// How many snapshots were written.
    pub snapshots: u64,
    /// The longest time to copy the state for a snapshot. No entry is applied meanwhile.
    pub snapshot_copied_us: u64,
    /// The longest time to encode a snapshot and write it to disk.
    pub snapshot_written_us: u64,
}

impl Default for LatencyRecord {
    fn default() -> Self {
        Self {
            since: Instant::now(),
            heard: Mutex::default(),
            silence_max_us: AtomicU64::default(),
            snapshots: AtomicU64::default(),
            copied_max_us: AtomicU64::default(),
            written_max_us: AtomicU64::default(),
        }
    }
}

impl LatencyRecord {
    /// Returns how long ago this replica heard from any leader, or how long ago it started if it
    /// heard from none.
    pub fn leaderless(&self) -> Duration {
        // No code panics while it holds this lock.
        let heard = *self.heard.lock();
        heard.map_or(self.since, |(_, at)| at).elapsed()
    }

    /// Records a message from the leader that this vote is for.
    pub fn heard(&self, vote: &Vote) {
        let now = Instant::now();
        // No code panics while it holds this lock.
        let mut heard = self.heard.lock();
        if let Some((before, at)) = *heard
            && before == *vote
        {
            let silence_us = micros(now.saturating_duration_since(at));
            self.silence_max_us.fetch_max(silence_us, Ordering::Relaxed);
        }
        *heard = Some((*vote, now));
    }

    /// Returns how long ago the leader that this vote is for sent its last message, or `None` if it
    /// has sent none yet.
    pub fn silence(&self, vote: &Vote) -> Option<Duration> {
        let heard = self.heard.lock();
        let (_, at) = heard.as_ref().filter(|(before, _)| before == vote)?;
        Some(at.elapsed())
    }

    /// Records how long it took to copy the state for a snapshot.
    pub fn copied(&self, took: Duration) {
        self.copied_max_us
            .fetch_max(micros(took), Ordering::Relaxed);
    }

    /// Records how long it took to write a snapshot.
    pub fn written(&self, took: Duration) {
        self.snapshots.fetch_add(1, Ordering::Relaxed);
        self.written_max_us
            .fetch_max(micros(took), Ordering::Relaxed);
    }

    /// Returns the longest durations so far.
    pub fn longest(&self) -> MaxLatencies {
        let get = |value: &AtomicU64| value.load(Ordering::Relaxed);
        MaxLatencies {
            silence_us: get(&self.silence_max_us),
            snapshots: get(&self.snapshots),
            snapshot_copied_us: get(&self.copied_max_us),
            snapshot_written_us: get(&self.written_max_us),
        }
    }
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}
