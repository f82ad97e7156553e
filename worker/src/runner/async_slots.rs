//! Slots as tokio tasks, for the worker of a simulation, which has no threads of its own.
//!
//! The task first sleeps for the simulated duration, or until it is told to stop. Then it does the
//! work synchronously. A plan cannot wait for the leader while it works, so its chunks are sent
//! when it is finished.

use std::sync::Arc;
use std::time::Duration;

use tokio_util::task::TaskTracker;

use super::{Runner, panics, slots};
use crate::held::{SlotKind, StartedAttempt};

/// Starts slots as tasks.
#[derive(Debug)]
pub(super) struct AsyncSlots {
    tasks: TaskTracker,
    pace: fn() -> Duration,
}

impl AsyncSlots {
    pub(super) fn spawn(&self, runner: &Arc<Runner>, kind: SlotKind, cell: usize) {
        self.tasks
            .spawn(runner.clone().run_slot_here(kind, cell, self.pace));
    }
}

impl Runner {
    /// Starts the slots as tasks. Those that replace them will be tasks too.
    pub(crate) fn start_here(
        self: &Arc<Self>,
        count: u32,
        tasks: TaskTracker,
        pace: fn() -> Duration,
    ) {
        let here = self.async_slots.get_or_init(|| AsyncSlots { tasks, pace });
        for (kind, cell) in slots(count) {
            here.spawn(self, kind, cell);
        }
    }

    /// Runs one attempt after the other until the worker ends.
    async fn run_slot_here(self: Arc<Self>, kind: SlotKind, cell: usize, pace: fn() -> Duration) {
        while let Some(taken) = self.attempts.taken(kind).await {
            let attempt = taken.grant.attempt;
            self.mark(cell, Some(attempt));
            tokio::select! {
                () = tokio::time::sleep(pace()) => {}
                () = taken.grant.stopped.cancelled() => {}
            }
            self.run_here(taken, cell).await;
            self.mark(cell, None);
            if self.ends_with(attempt) {
                break;
            }
        }
        self.free_cell(cell);
    }

    async fn run_here(&self, taken: StartedAttempt, cell: usize) {
        let mut chunks = Vec::new();
        let slot = self.slot(&taken, cell, Arc::default());
        let mut ended = panics::caught(|| {
            self.work(&taken, &slot, &mut |number, chunk, seal| {
                chunks.push((number, chunk, seal.cloned()));
                Ok(())
            })
        });
        if let Ok(Ok(_)) = &ended {
            for (number, chunk, seal) in chunks {
                let sent = self.send(&taken.grant, number, chunk, seal.as_ref());
                if let Err(fault) = sent.await {
                    ended = Ok(Err(fault));
                    break;
                }
            }
        }
        self.end(taken, &slot, ended);
    }
}
