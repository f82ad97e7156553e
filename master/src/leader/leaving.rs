//! Drains a worker that asks for it, because it is about to exit.

use vivat_core::command::Command;
use vivat_core::drain::{self, Left};
use vivat_core::state::Worker;
use vivat_shared::ids::WorkerEpoch;

use super::{Leader, LeaderError};

/// A repeated request moves the deadline only by more than this. Otherwise each would be an entry.
const DEADLINE_SLACK_MS: u64 = 500;

impl Leader {
    /// Drains a worker, so that its attempts end within `deadline_ms`. Returns what the cluster
    /// still needs from it.
    ///
    /// # Errors
    ///
    /// Returns a [`LeaderError`].
    pub async fn leave(&self, worker: WorkerEpoch, deadline_ms: u64) -> Result<Left, LeaderError> {
        self.hear(worker)?;
        let by_ms = self.raft.age_ms(self.term).saturating_add(deadline_ms);
        let is_soon = |known: &Worker| {
            let known_ms = known.drained_by_age_ms;
            known_ms.is_some_and(|known_ms| known_ms <= by_ms.saturating_add(DEADLINE_SLACK_MS))
        };
        if !self
            .raft
            .read(|it| it.worker(worker.worker).is_some_and(is_soon))
        {
            let drain = Command::DrainWorker {
                worker: worker.worker,
                draining: true,
                deadline_ms: Some(deadline_ms),
            };
            self.propose_one(drain).await?;
            tracing::info!(worker_id = %worker.worker, deadline_ms, "worker leaves");
            self.look_at_blocks();
        }
        // A deposed leader might let the worker go although it has got new work since.
        self.read_decided(|state, _| drain::left(state, worker))
            .await
    }
}
