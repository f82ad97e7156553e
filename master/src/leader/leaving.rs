//! Drains a worker that asks for it, because it is about to exit, and takes it from the list.

use tokio::time::Instant;
use vivat_core::command::Command;
use vivat_core::drain::{self, Left};
use vivat_core::leaving::{self, LeaveRequest, LeaveStep};
use vivat_core::state::Worker;
use vivat_shared::ids::WorkerEpoch;

use super::{Leader, LeaderError};

/// A repeated request moves the deadline only by more than this. Otherwise each would be an entry.
const DEADLINE_SLACK_MS: u64 = 500;

impl Leader {
    /// Proposes a worker's request to leave, if that would change something. Its attempts end
    /// within `deadline_ms`, if there is one. This sets `awaits_holders`.
    ///
    /// # Errors
    ///
    /// Returns a [`LeaderError`], also if the worker has left already.
    pub async fn leave_cluster(
        &self,
        mut request: LeaveRequest,
        deadline_ms: Option<u64>,
    ) -> Result<(), LeaderError> {
        let worker = request.worker;
        self.hear(worker)?;
        if let Some(deadline_ms) = deadline_ms {
            self.leave(worker, deadline_ms).await?;
        }

        let mut step = self.leave_step(request);
        let is_free = step == LeaveStep::Remove;
        let heard = self
            .sessions()
            .note_leaving(worker, is_free, Instant::now());
        // Also a request that should only drain may remove the worker by the time it is applied.
        request.awaits_holders = !is_free
            || self
                .raft
                .read(|state| leaving::awaits_holders(state, worker.worker, &heard));
        if is_free && request.awaits_holders {
            step = self.leave_step(request);
        }
        if step == LeaveStep::Wait {
            return Ok(());
        }

        // This comes first, so that the demand never sees the worker as neither live nor departed.
        if step == LeaveStep::Remove
            && let Some(known) = self.raft.read(|state| state.worker(worker.worker).cloned())
        {
            self.departed.note(known);
        }
        self.propose_one(Command::LeaveCluster(request)).await?;
        self.look_at_blocks();
        self.wake_scheduler.notify_one();
        if self
            .raft
            .read(|state| leaving::has_left(state, worker.worker))
        {
            self.data.forget_worker(worker.worker);
            tracing::info!(worker_id = %worker.worker, "worker has left");
        }
        Ok(())
    }

    fn leave_step(&self, request: LeaveRequest) -> LeaveStep {
        self.raft.read(|state| {
            state
                .worker(request.worker.worker)
                .map_or(LeaveStep::Wait, |known| {
                    leaving::next_step(state, known, request)
                })
        })
    }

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
