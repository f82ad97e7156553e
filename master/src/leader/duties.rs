//! Work that the leader must do, derived from the state each time.
//!
//! No duty is remembered, so a new leader finds the same ones. Only the probes in progress are
//! kept, so that no segment is probed twice at once.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use vivat_core::command::Command;
use vivat_core::duties;
use vivat_core::limits::KEPT_TASKS_FOR_MS;
use vivat_shared::ids::{AttemptId, WorkerEpoch};

use super::Leader;
use super::probe::{self, Finding};

/// How often duties are computed. Events wake the loop earlier.
const TICK: Duration = Duration::from_millis(500);
/// How often the session of a holder that does not answer is looked at.
const WORD_TICK: Duration = Duration::from_millis(100);
/// Maximum number of concurrent probes.
const PROBES_MAX: usize = 64;
/// Maximum number of jobs that one pass ends or forgets. The next pass takes the rest.
const JOBS_MAX: usize = 256;
/// Tests shorten the time for which ended jobs keep their tasks.
const KEPT_SET_BY_TESTS: &str = "VIVAT_KEPT_TASKS_MS";

type Suspect = (AttemptId, WorkerEpoch);

/// Suspects that are being probed.
type Probing = Arc<Mutex<BTreeSet<Suspect>>>;

/// Does the leader's duties until leadership closes.
pub(super) async fn run(leader: Arc<Leader>) {
    let probing = Probing::default();
    let usual_ms = usize::try_from(KEPT_TASKS_FOR_MS).unwrap_or(usize::MAX);
    let kept_for_ms = vivat_failpoint::setting(KEPT_SET_BY_TESTS, usual_ms) as u64;
    loop {
        let age_ms = leader.raft.age_ms(leader.term);
        let now_ms = leader.raft.environment().clock.now_ms();
        let (due, forget, unkept) = leader.raft.read(|state| {
            let forget = leader.forgettable(state, now_ms);
            let unkept = duties::kept_too_long(state, kept_for_ms, now_ms);
            (duties::due(state, age_ms), forget, unkept)
        });
        leader.report_lost(&forget);
        for suspect in due.suspects {
            leader.investigate(&probing, suspect);
        }
        leader.empty_draining();
        leader.withhold_from_stores(age_ms);
        let jobs = (due
            .timed_out
            .into_iter()
            .map(|job| Command::TimeOutJob { job }))
        .chain(forget.into_iter().map(|job| Command::ForgetJob { job }))
        .chain(unkept.into_iter().map(|job| Command::DropKeptTasks { job }))
        .chain(due.revoke.into_iter().map(|worker| {
            let term = leader.term;
            Command::RevokeAttempts { worker, term }
        }))
        .chain(
            due.give_up
                .into_iter()
                .map(|job| Command::GiveUpNotice { job }),
        )
        .take(JOBS_MAX)
        .collect::<Vec<_>>();
        let committed = match jobs.is_empty() {
            false => leader.propose(jobs).await.map(drop),
            true if due.is_age_behind => leader.commit_nothing().await.map(drop),
            true => Ok(()),
        };
        if let Err(error) = committed {
            tracing::debug!(term = leader.term, error = %error, "duties not committed");
        }
        tokio::select! {
            () = leader.closed.cancelled() => return,
            _ = tokio::time::timeout(TICK, leader.wake_duties.notified()) => {}
        }
    }
}

impl Leader {
    fn investigate(self: &Arc<Self>, probing: &Probing, suspect: Suspect) {
        {
            let mut now = probing.lock();
            if now.len() >= PROBES_MAX || !now.insert(suspect) {
                return;
            }
        }
        let leader = Arc::clone(self);
        let probing = Arc::clone(probing);
        self.tasks.spawn(async move {
            tokio::select! {
                () = leader.closed.cancelled() => {}
                () = leader.judge_segment(suspect) => {}
            }
            probing.lock().remove(&suspect);
        });
    }

    /// Returns `None` if the holder's epoch has ended. Its segments are recorded as lost then.
    async fn probe(&self, map: AttemptId, holder: WorkerEpoch) -> Option<Finding> {
        let address = self.raft.read(|state| super::address_of(state, holder))?;
        let transport = &self.raft.environment().transport;
        Some(probe::segments(transport, &address, holder, map).await)
    }

    /// Waits until a worker calls again or its epoch ends. Its lease bounds the wait.
    async fn await_word(&self, worker: WorkerEpoch) {
        let since = Instant::now();
        while self.raft.read(|state| super::is_current(state, worker))
            && !self.sessions().has_heard(worker, since)
        {
            tokio::time::sleep(WORD_TICK).await;
        }
    }

    async fn judge_segment(&self, (map, holder): Suspect) {
        let Some(mut finding) = self.probe(map, holder).await else {
            return;
        };
        // A silent holder may be restarting, with its segments on its disk. Its lease decides that.
        // Only a holder that still calls the leader, and yet does not answer, has to be replaced.
        if finding == Finding::Unreachable {
            tracing::info!(attempt = %map, worker_id = %holder.worker, "holder does not answer");
            self.await_word(holder).await;
            let Some(again) = self.probe(map, holder).await else {
                return;
            };
            finding = again;
        }
        let healthy = match &finding {
            Finding::Healthy => true,
            Finding::Damaged { .. } | Finding::Unreachable => false,
        };
        tracing::info!(
            attempt = %map,
            worker_id = %holder.worker,
            healthy,
            finding = ?finding,
            "probed a suspected segment"
        );
        let command = Command::JudgeSegment {
            term: self.term,
            map,
            holder,
            healthy,
        };
        if let Err(error) = self.propose_one(command).await {
            tracing::debug!(attempt = %map, error = %error, "cannot record the probe result");
        }
    }
}
