//! Reacts to events: orders workers to kill attempts, answers their waiting pulls, and wakes the
//! leader's loops.
//!
//! Events are lost when a leader dies, and a slow reader skips some. So nothing may depend on a
//! reaction: it only speeds up work that the next pull, tick or check of the state would do anyway.

use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::sync::broadcast;
use tokio::sync::broadcast::error::RecvError;
use vivat_core::command::Event;
use vivat_shared::ids::{AttemptId, TaskKind, WorkerEpoch};

use super::Leader;
use crate::raft::AppliedEvents;

/// Reacts to events until leadership closes.
pub(super) async fn run(leader: Arc<Leader>, mut events: broadcast::Receiver<Arc<AppliedEvents>>) {
    loop {
        let received = tokio::select! {
            received = events.recv() => received,
            () = leader.closed.cancelled() => return,
        };
        match received {
            Ok(applied) => leader.react(&applied.events),
            Err(RecvError::Lagged(skipped)) => {
                tracing::warn!(
                    term = leader.term,
                    skipped,
                    "events skipped; looking at the state"
                );
                leader.look_again();
            }
            Err(RecvError::Closed) => return,
        }
    }
}

impl Leader {
    fn react(&self, events: &[Event]) {
        let mut to_answer = BTreeSet::new();
        let mut schedule = false;
        for event in events {
            match *event {
                Event::AttemptGranted { worker, .. } => {
                    self.metrics.attempts_granted.inc();
                    to_answer.insert(worker);
                }
                Event::AttemptRevoked { attempt, worker } => {
                    self.metrics.attempts_revoked.inc();
                    self.sessions().order_kill(worker, attempt);
                    to_answer.insert(worker);
                    schedule = true;
                }
                Event::AttemptFinished {
                    attempt,
                    worker,
                    accepted,
                } => {
                    self.metrics.attempts_finished(accepted).inc();
                    if accepted {
                        self.note_accepted(attempt, worker);
                    }
                    schedule = true;
                }
                Event::WorkerRegistered { worker } => {
                    self.welcome(worker);
                    self.data.look_at_all();
                }
                Event::WorkerExpired { worker, .. } => {
                    self.metrics.workers_expired.inc();
                    self.let_go(worker);
                    schedule = true;
                }
                // A stopped worker isn't counted as expired, because expiries trigger an alert.
                Event::WorkerStopped { worker } => {
                    self.let_go(worker);
                    schedule = true;
                }
                Event::JobEnded { .. } => {
                    self.schedule_clock.wake.notify_one();
                    schedule = true;
                }
                Event::JobChanged { .. }
                | Event::JobRetried { .. }
                | Event::TasksReused { .. }
                | Event::TaskIdle { .. }
                | Event::SegmentsLocated { .. }
                | Event::SegmentsLost { .. } => schedule = true,
                Event::SegmentSuspected { .. } => self.wake_duties.notify_one(),
                Event::DatasetChanged { dataset } => self.data.look_at(dataset),
                Event::TermOpened { .. } => {}
            }
        }
        for worker in to_answer {
            self.answer_pull(worker);
        }
        if schedule {
            self.wake_scheduler.notify_one();
        }
    }

    /// Takes an accepted attempt as evidence about the health of workers.
    fn note_accepted(&self, attempt: AttemptId, worker: WorkerEpoch) {
        self.health.watch().note_accepted(attempt, worker);
        if attempt.task.kind == TaskKind::Plan {
            self.raft
                .read(|state| self.health.watch().note_plan(state, attempt, worker.worker));
        }
    }

    /// Ends the session of a worker that is gone, and looks for blocks that need another copy.
    fn let_go(&self, worker: WorkerEpoch) {
        self.sessions().finish(worker);
        self.data.look_at_all();
    }

    /// Catches up after skipped events. The state and the workers' next messages contain the same
    /// information.
    fn look_again(&self) {
        // Read the sessions first and the state second, so that a session that begins in between is
        // kept.
        let known = self.sessions().workers();
        let (live, gone) = self.raft.read(|state| {
            let gone = known
                .into_iter()
                .filter(|&worker| !super::is_current(state, worker))
                .collect::<Vec<_>>();
            (super::live_workers(state), gone)
        });
        self.sessions()
            .refresh(&live, &gone, tokio::time::Instant::now());
        self.data.look_at_all();
        self.wake_scheduler.notify_one();
        self.wake_duties.notify_one();
    }
}
