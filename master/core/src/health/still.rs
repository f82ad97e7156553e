//! The attempts that make no progress, as of their workers' last heartbeats.

use std::collections::{BTreeMap, BTreeSet};

use vivat_shared::health::{STALLED_AFTER_MS, Stillness, Wait};
use vivat_shared::ids::{AttemptId, JobId, WorkerEpoch, WorkerId};

use super::Seen;

/// An attempt is listed after this long without progress. On a worker that is known to be
/// unhealthy, that is enough to move it.
const STILL_AFTER_MS: u64 = 5_000;

/// The attempts that have been still for a few seconds, by job. Some may have ended since.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StillAttempts {
    stalled_after_ms: u64,
    jobs: BTreeMap<JobId, BTreeMap<AttemptId, (WorkerEpoch, Stillness)>>,
    stalling: BTreeSet<WorkerId>,
    blocked: BTreeSet<WorkerId>,
    slow_links: BTreeSet<WorkerId>,
}

impl StillAttempts {
    pub(super) fn new(workers: &BTreeMap<WorkerId, Seen>, speed: u64) -> Self {
        let mut still = Self {
            stalled_after_ms: STALLED_AFTER_MS / speed,
            ..Self::default()
        };
        for (&worker, seen) in workers {
            let epoch = seen.epoch;
            if seen.transits.has_waited(STILL_AFTER_MS) {
                still.slow_links.insert(worker);
            }
            // An attempt may be in both lists. Then its link is the cause.
            let running = seen.checks.attempts.iter().copied();
            for (attempt, stillness) in running.chain(seen.transits.overdue()) {
                if stillness.still_ms >= STILL_AFTER_MS / speed {
                    let of_job = still.jobs.entry(attempt.job()).or_default();
                    of_job.insert(attempt, (WorkerEpoch { worker, epoch }, stillness));
                }
            }
        }
        still.stalling = still
            .stalled()
            .filter(|(_, _, stillness)| stillness.blames_worker())
            .map(|(_, worker, _)| worker.worker)
            .collect();
        let makes_progress =
            |(_, stillness): &(AttemptId, Stillness)| stillness.still_ms < STILL_AFTER_MS / speed;
        let is_blocked = |worker: &WorkerId| {
            let seen = workers.get(worker);
            seen.is_some_and(|seen| !seen.checks.attempts.iter().any(makes_progress))
        };
        still.blocked = still.stalling.iter().copied().filter(is_blocked).collect();
        still
    }

    /// Returns true if a worker has a stalled attempt, and all its other attempts are still.
    pub(crate) fn is_blocked(&self, worker: WorkerId) -> bool {
        self.blocked.contains(&worker)
    }

    /// Returns true if a worker is to blame for a stalled attempt.
    pub(crate) fn has_stall(&self, worker: WorkerId) -> bool {
        self.stalling.contains(&worker)
    }

    /// Returns true if a message to or from a worker has been on its way for a few seconds.
    pub(crate) fn has_slow_link(&self, worker: WorkerId) -> bool {
        self.slow_links.contains(&worker)
    }

    /// Returns true if no attempt is still.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.jobs.is_empty()
    }

    /// Returns true if an attempt has been still for a few seconds, and waits for nothing.
    pub(crate) fn is_still(&self, attempt: AttemptId) -> bool {
        self.get(attempt)
            .is_some_and(|stillness| stillness.waits_for.is_none())
    }

    /// Returns true if an attempt's command has been silent for a few seconds.
    pub(crate) fn has_silent_command(&self, attempt: AttemptId) -> bool {
        self.get(attempt)
            .is_some_and(|stillness| stillness.waits_for == Some(Wait::Command))
    }

    /// Returns true if a message about an attempt has missed its deadline.
    pub(crate) fn is_in_transit(&self, attempt: AttemptId) -> bool {
        self.get(attempt)
            .is_some_and(|stillness| stillness.waits_for == Some(Wait::Link))
    }

    /// Returns how long an attempt may be still before it has stalled.
    pub(crate) fn stalled_after_ms(&self) -> u64 {
        self.stalled_after_ms
    }

    /// Returns true if an attempt has been still for so long that it has stalled.
    pub(crate) fn is_stalled(&self, attempt: AttemptId) -> bool {
        self.get(attempt)
            .is_some_and(|stillness| stillness.still_ms >= self.stalled_after_ms)
    }

    /// Returns all such attempts, whatever they wait for.
    pub(crate) fn stalled(&self) -> impl Iterator<Item = (AttemptId, WorkerEpoch, Stillness)> {
        self.jobs.keys().flat_map(|job| self.stalled_in(*job))
    }

    /// Returns those of one job.
    pub fn stalled_in(
        &self,
        job: JobId,
    ) -> impl Iterator<Item = (AttemptId, WorkerEpoch, Stillness)> {
        self.jobs
            .get(&job)
            .into_iter()
            .flatten()
            .filter(|(_, (_, stillness))| stillness.still_ms >= self.stalled_after_ms)
            .map(|(attempt, (worker, stillness))| (*attempt, *worker, *stillness))
    }

    fn get(&self, attempt: AttemptId) -> Option<Stillness> {
        let (_, stillness) = self.jobs.get(&attempt.job())?.get(&attempt)?;
        Some(*stillness)
    }
}
