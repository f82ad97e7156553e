//! Records the health of workers, and moves attempts that do not get on.
//!
//! `vivat_core::health` judges, and `vivat_core::rescues` chooses. This loop gives them what the
//! heartbeats have said, and proposes what they return.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use vivat_core::command::Command;
use vivat_core::health::{Checks, Watch, peers};
use vivat_core::{LivenessView, Rescues};
use vivat_shared::health::{Health, SPEED_SET_BY_TESTS};
use vivat_shared::ids::{AttemptId, JobId, WorkerEpoch};
use vivat_shared::limits::STATUSES_SHOWN_MAX;
use vivat_shared::view::AttemptStatus;

use super::Leader;

/// How often workers are judged. Their heartbeats come no more often.
const TICK: Duration = Duration::from_millis(500);

/// Maximum number of records that one pass changes. The next pass takes the rest.
const CHANGES_MAX: usize = 256;

/// The leader's soft state about partial failures.
#[derive(Debug)]
pub(crate) struct HealthTracker {
    watch: Mutex<Watch>,
    /// The orders for the next heartbeats. Each pass replaces them.
    abandon: Mutex<BTreeMap<WorkerEpoch, Vec<AttemptId>>>,
    /// The attempts that no pull may get. Each pass replaces them.
    withheld: Mutex<BTreeSet<AttemptId>>,
}

/// The part of a heartbeat's answer that is about health.
#[derive(Debug)]
pub(crate) struct HealthAnswer {
    /// The workers that the caller should check, with their addresses.
    pub(crate) peers: Vec<(WorkerEpoch, String)>,
    pub(crate) abandon: Vec<AttemptId>,
    pub(crate) health: Option<Health>,
}

impl HealthTracker {
    pub(super) fn new() -> Self {
        let speed = vivat_failpoint::setting(SPEED_SET_BY_TESTS, 1);
        Self {
            watch: Mutex::new(Watch::new(speed as u64)),
            abandon: Mutex::default(),
            withheld: Mutex::default(),
        }
    }

    /// Returns the evidence. Take this lock after that of the state, never before.
    pub(super) fn watch(&self) -> MutexGuard<'_, Watch> {
        self.watch.lock()
    }

    /// Leaves out the attempts that are about to be recalled.
    pub(super) fn deliverable(&self, mut missing: Vec<AttemptId>) -> Vec<AttemptId> {
        let withheld = self.withheld.lock();
        missing.retain(|attempt| !withheld.contains(attempt));
        missing
    }

    /// Adds the stalled attempts and the last readers to a view.
    pub(super) fn complete(&self, liveness: LivenessView) -> LivenessView {
        let watch = self.watch();
        LivenessView {
            still: watch.still(),
            readers: watch.readers(),
            ..liveness
        }
    }

    /// Returns a job's status lines, with those of its stalled attempts first.
    pub(super) fn with_stalls(
        &self,
        job: JobId,
        mut statuses: Vec<AttemptStatus>,
    ) -> Vec<AttemptStatus> {
        let still = self.watch().still();
        let mut all = Vec::new();
        for (attempt, worker, stillness) in still.stalled_in(job).take(STATUSES_SHOWN_MAX) {
            let mut text = stillness.describe();
            if let Some(at) = statuses.iter().position(|own| own.attempt == attempt) {
                text = format!("{} ({text})", statuses.remove(at).text);
            }
            all.push(AttemptStatus {
                attempt,
                worker: worker.worker,
                text,
            });
        }
        all.extend(statuses);
        all.truncate(STATUSES_SHOWN_MAX);
        all
    }
}

/// Records the checks of a heartbeat, and returns what its answer should say.
pub(crate) fn exchange(leader: &Leader, worker: WorkerEpoch, checks: Checks) -> HealthAnswer {
    let age_ms = leader.raft.age_ms(leader.term);
    leader.health.watch().note_heartbeat(worker, checks, age_ms);
    let abandon = leader.health.abandon.lock().remove(&worker);
    leader.raft.read(|state| HealthAnswer {
        peers: peers(state, worker.worker)
            .map(|peer| (peer.current(), peer.info.address.clone()))
            .collect(),
        // A deposed leader does not know what its successor has decided.
        abandon: abandon
            .filter(|_| leader.is_confirmed())
            .unwrap_or_default(),
        health: state.health().get(worker.worker).cloned(),
    })
}

/// Judges workers and rescues attempts until leadership closes.
pub(super) async fn run(leader: Arc<Leader>) {
    loop {
        tokio::select! {
            () = leader.closed.cancelled() => return,
            () = tokio::time::sleep(TICK) => {}
        }
        record_health(&leader).await;
        rescue(&leader).await;
    }
}

async fn record_health(leader: &Leader) {
    let term = leader.term;
    let age_ms = leader.raft.age_ms(term);
    let now_ms = leader.raft.environment().clock.now_ms();
    let changes = leader
        .raft
        .read(|state| leader.health.watch().judge(state, age_ms, now_ms));
    if changes.is_empty() {
        return;
    }

    let mut commands = Vec::new();
    for (worker, health) in changes.into_iter().take(CHANGES_MAX) {
        match &health {
            Some(health) => tracing::warn!(
                worker_id = %worker.worker,
                status = health.status.word(),
                reason = health.reason,
                "the health of a worker has changed"
            ),
            None => tracing::info!(worker_id = %worker.worker, "a worker is healthy again"),
        }
        commands.push(Command::SetHealth {
            term,
            worker,
            health,
        });
    }
    if let Err(error) = leader.propose(commands).await {
        tracing::debug!(term, error = %error, "health not recorded");
    }
    leader.look_at_blocks();
    leader.wake_scheduler.notify_one();
}

async fn rescue(leader: &Leader) {
    if !leader.raft.read(vivat_core::may_need_rescues) && leader.health.watch().still().is_empty() {
        leader.health.abandon.lock().clear();
        leader.health.withheld.lock().clear();
        return;
    }

    let attempts = leader.sessions().liveness_of_attempts();
    let liveness = leader.with_limits(attempts);
    let Rescues {
        backups,
        abandon,
        recall,
    } = leader
        .raft
        .read(|state| vivat_core::rescues(state, &liveness));
    *leader.health.abandon.lock() = abandon;
    recall_attempts(leader, &recall).await;
    if backups.is_empty() {
        return;
    }
    for backup in &backups {
        tracing::warn!(
            task_id = %backup.task,
            worker_id = %backup.worker.worker,
            term = leader.term,
            "backing a stalled attempt up"
        );
    }
    leader.metrics.backups.inc_by(backups.len() as u64);
    // A backup that is refused or lost is chosen again in the next pass.
    let _granted = leader.grant(backups).await;
}

async fn recall_attempts(leader: &Leader, wanted: &BTreeMap<WorkerEpoch, Vec<AttemptId>>) {
    let term = leader.term;
    let age_ms = leader.raft.age_ms(term);
    let commands = leader.raft.read(|state| {
        let mut watch = leader.health.watch();
        let commands = watch.recall(state, wanted, term, age_ms);
        *leader.health.withheld.lock() = watch.withheld();
        commands
    });
    if commands.is_empty() {
        return;
    }
    tracing::warn!(
        workers = commands.len(),
        term,
        "recalling attempts whose messages are lost"
    );
    // A recall that is refused or lost is chosen again in the next pass.
    if let Err(error) = leader.propose(commands).await {
        tracing::debug!(term, error = %error, "attempts not recalled");
    }
}
