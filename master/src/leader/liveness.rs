//! Expires workers whose leases run out.
//!
//! Only the monotonic clock counts. When a lease runs out, this loop proposes `ExpireWorker` with
//! the worker's epoch and the leader's term. That command is the only way to lose a worker; nothing
//! is freed here. If this loop itself runs late, the whole process may have been suspended while
//! its workers sent heartbeats, so every lease is extended by the delay.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, MissedTickBehavior};
use vivat_core::command::{Command, Rejection, Reply};
use vivat_shared::ids::{WorkerEpoch, WorkerId};

use super::error::LeaderError;
use super::{Leader, LeaderSettings};
use crate::config::HEARTBEATS_PER_LEASE_MIN;

/// How often leases are checked.
const TICK: Duration = Duration::from_millis(100);
/// Leases are extended if a tick is later than this.
const LATE_MIN: Duration = Duration::from_secs(1);
/// An idle worker skips one more heartbeat for every this many workers in the cluster.
const WORKERS_PER_BEAT: usize = 100;
/// Maximum number of intervals between two heartbeats. An idle worker also pulls after ten seconds.
const IDLE_BEATS_MAX: usize = 10;
/// A worker is silent if its heartbeat is this many intervals late.
const BEATS_LATE_MAX: u32 = 2;

/// Watches leases until leadership closes.
pub(super) async fn run(leader: Arc<Leader>) {
    let mut ticks = tokio::time::interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut last = Instant::now();
    loop {
        tokio::select! {
            () = leader.closed.cancelled() => return,
            _ = ticks.tick() => {}
        }
        let now = Instant::now();
        leader.check_leases(last, now);
        last = now;
    }
}

impl Leader {
    /// Returns how many heartbeat intervals an idle worker should wait before its next heartbeat.
    /// Extends its lease accordingly.
    pub(crate) fn let_rest(&self, worker: WorkerEpoch) -> u32 {
        let mut sessions = self.sessions();
        let beats = idle_beats(sessions.len());
        let until = Instant::now() + silence_max(self.settings, beats);
        match sessions.believe_until(worker, until) {
            true => beats,
            false => 1,
        }
    }

    /// Returns the workers whose heartbeat is overdue, although their lease may still run.
    pub(super) fn silent_workers(&self) -> BTreeSet<WorkerId> {
        let allowed = self.silence_allowed();
        self.sessions().silent_for(Instant::now(), allowed)
    }

    /// Returns the time within which every worker that works sends a heartbeat.
    pub(super) fn silence_allowed(&self) -> Duration {
        self.settings.heartbeat * (idle_beats(self.sessions().len()) + BEATS_LATE_MAX)
    }

    fn check_leases(self: &Arc<Self>, last: Instant, now: Instant) {
        let late = lateness(now.saturating_duration_since(last));
        let mut sessions = self.sessions();
        if let Some(late) = late {
            sessions.extend_leases(late);
            tracing::warn!(
                term = self.term,
                late_ms = late.as_millis(),
                "the leader's clock was late; leases extended"
            );
        }
        let expired = sessions.take_expired(now);
        drop(sessions);
        for worker in expired {
            let leader = Arc::clone(self);
            self.tasks.spawn(async move { leader.expire(worker).await });
        }
    }

    async fn expire(&self, worker: WorkerEpoch) {
        let lease_ms = self.settings.lease.as_millis();
        let command = Command::ExpireWorker {
            worker,
            term: self.term,
            reason: format!("no word from it for {lease_ms} ms"),
        };
        tracing::warn!(
            worker_id = %worker.worker,
            worker_epoch = worker.epoch.0,
            term = self.term,
            "lease of worker ran out"
        );
        match self.propose(vec![command]).await.as_deref() {
            Ok([Reply::Rejected(Rejection::StaleEpoch { .. } | Rejection::UnknownWorker(_))]) => {
                // The worker is lost already, or is back under a new epoch, which has a session of
                // its own.
                self.sessions().finish(worker);
            }
            // The event ends the session too, but the event loop may have skipped it.
            Ok([Reply::Done]) => self.sessions().finish(worker),
            Ok(_) => {}
            Err(LeaderError::NotLeader) => {}
            Err(error) => {
                tracing::warn!(worker_id = %worker.worker, error = %error, "expiry not committed");
                self.sessions().retry_expiry(worker);
            }
        }
    }
}

/// Returns how many heartbeat intervals may pass between two heartbeats of an idle worker.
///
/// In a small cluster it is one. In a large cluster, frequent heartbeats from idle workers would
/// only keep the leader busy. Workers with attempts always send a heartbeat after each interval.
fn idle_beats(workers: usize) -> u32 {
    let beats = (1 + workers / WORKERS_PER_BEAT).min(IDLE_BEATS_MAX);
    u32::try_from(beats).unwrap_or(1)
}

/// Returns the lease of a worker that sends a heartbeat every `beats` intervals. Like an ordinary
/// lease, it covers three heartbeats.
fn silence_max(settings: LeaderSettings, beats: u32) -> Duration {
    settings.heartbeat * (beats * HEARTBEATS_PER_LEASE_MIN + 1)
}

/// Returns how late a tick was, if leases must be extended for it.
fn lateness(since_last: Duration) -> Option<Duration> {
    let late = since_last.saturating_sub(TICK);
    (late > LATE_MIN).then_some(late)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_workers_of_a_large_cluster_send_fewer_heartbeats_and_are_believed_longer() {
        let settings = LeaderSettings::default();
        assert_eq!([1, 99, 100, 250, 10_000].map(idle_beats), [1, 1, 2, 3, 10]);
        // In a cluster of hundreds, an ordinary lease is long enough.
        assert!(silence_max(settings, idle_beats(250)) <= settings.lease);
        let between = settings.heartbeat * idle_beats(10_000);
        assert!(silence_max(settings, idle_beats(10_000)) > between * 3);
    }

    #[test]
    fn tick_late_by_over_a_second_counts_and_an_ordinary_one_does_not() {
        assert_eq!(lateness(TICK), None);
        assert_eq!(lateness(Duration::from_millis(1_050)), None);
        assert_eq!(
            lateness(Duration::from_millis(5_100)),
            Some(Duration::from_secs(5))
        );
    }
}
