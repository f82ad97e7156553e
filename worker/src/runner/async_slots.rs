//! Slots as tokio tasks, for the worker of a simulation, which has no threads of its own.
//!
//! The task first sleeps for the simulated duration, or until it is told to stop. Then it does the
//! work synchronously. A plan cannot wait for the leader while it works, so its chunks are sent
//! when it is finished.

use std::sync::Arc;
use std::time::Duration;

use super::{Runner, panics};
use crate::held::{SlotKind, StartedAttempt};

impl Runner {
    /// Runs one attempt after the other until the worker ends.
    pub(crate) async fn run_slot_here(
        self: Arc<Self>,
        kind: SlotKind,
        cell: usize,
        pace: fn() -> Duration,
    ) {
        while let Some(taken) = self.attempts.taken(kind).await {
            self.mark(cell, Some(taken.grant.attempt));
            tokio::select! {
                () = tokio::time::sleep(pace()) => {}
                () = taken.grant.stopped.cancelled() => {}
            }
            self.run_here(taken, cell).await;
            self.mark(cell, None);
        }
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
