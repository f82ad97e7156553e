//! Slots as tokio tasks, for the worker of a simulation, which has no threads of its own.
//!
//! The task first sleeps for the simulated duration, or until it is told to stop. Then it does the
//! work synchronously. A plan cannot wait for the leader while it works, so its chunks are sent
//! when it is finished.

use std::sync::Arc;
use std::time::Duration;

use tokio_util::task::TaskTracker;

use super::plan_chunks::send_chunk;
use super::{Slots, first_slots};
use crate::attempt::log::KeptLog;
use crate::attempt::slot::Slot;
use crate::held::{SlotKind, StartedAttempt};

/// Starts slots as tasks.
#[derive(Debug)]
pub(super) struct AsyncSlots {
    tasks: TaskTracker,
    pace: fn() -> Duration,
}

impl AsyncSlots {
    pub(super) fn spawn(&self, slots: &Arc<Slots>, kind: SlotKind, cell: usize) {
        self.tasks
            .spawn(slots.clone().run_async_slot(kind, cell, self.pace));
    }
}

impl Slots {
    /// Starts the slots as tasks. Those that replace them will be tasks too.
    pub(crate) fn start_async(self: &Arc<Self>, tasks: TaskTracker, pace: fn() -> Duration) {
        let async_slots = self.async_slots.get_or_init(|| AsyncSlots { tasks, pace });
        for (kind, cell) in first_slots(self.services.slot_count) {
            async_slots.spawn(self, kind, cell);
        }
    }

    /// Runs one attempt after the other until the worker ends.
    async fn run_async_slot(self: Arc<Self>, kind: SlotKind, cell: usize, pace: fn() -> Duration) {
        while let Some(started) = self.attempts.taken(kind).await {
            let attempt = started.grant.attempt;
            self.mark(cell, Some(attempt));
            tokio::select! {
                () = tokio::time::sleep(pace()) => {}
                () = started.grant.stopped.cancelled() => {}
            }
            // No order to stop ends this wait, as with a thread.
            self.services.dir.threads().disk_answers().await;
            self.run_async(started, &Slot::new(cell)).await;
            self.mark(cell, None);
            if self.ends_with(attempt) {
                break;
            }
        }
        self.free_cell(cell);
    }

    async fn run_async(&self, started: StartedAttempt, slot: &Slot) {
        let mut chunks = Vec::new();
        let log = KeptLog::begin(&self.services, &started, slot);
        let mut ended = self.work(&started, slot, &log, &mut |number, chunk, seal| {
            chunks.push((number, chunk, seal.cloned()));
            Ok(())
        });
        if let Ok(Ok(_)) = &ended {
            for (number, chunk, seal) in chunks {
                let sent = send_chunk(&self.services, &started.grant, number, chunk, seal.as_ref());
                if let Err(fault) = sent.await {
                    ended = Ok(Err(fault));
                    break;
                }
            }
        }
        self.end(started, slot, &log, ended);
    }
}
