//! Says what keeps a worker that wants to go, drains it, and takes it from the list.
//!
//! `vivat_core::drain` answers. This module gives it what only the leader knows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use vivat_core::State;
use vivat_core::command::Command;
use vivat_core::drain::{self, Departures, Holdings, LeaderKnowledge};
use vivat_core::leaving::{self, LeaveRequest, LeaveStep};
use vivat_core::state::{Objection, Observed, Worker};
use vivat_shared::ids::{WorkerEpoch, WorkerId};

use super::{Leader, LeaderError};

/// A repeated request moves the deadline only by more than this. Otherwise each would be an entry.
const DEADLINE_SLACK_MS: u64 = 500;
/// Each look at the draining workers reads all their blocks.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);
/// The removal of a worker waits at least this long for calls of the other holders.
const REMOVAL_WAIT_MIN: Duration = Duration::from_secs(3);
const REMOVAL_LOOK_INTERVAL: Duration = Duration::from_millis(100);
/// A [`Hearing`] is used for a millisecond for each so many workers. Thousands may ask at once.
const WORKERS_PER_HEARING_MS: usize = 100;

/// The leader's soft state about the workers that want to go.
#[derive(Debug)]
pub(crate) struct DepartureTracker {
    began: Instant,
    watched_at: Mutex<Option<Instant>>,
    hearing: Mutex<Option<Arc<Hearing>>>,
    /// Take this lock after that of the state, never before.
    departures: Mutex<Departures>,
}

/// The result of a look at all sessions. An old one is safe, because a copy counts only after
/// a later call of its holder.
#[derive(Debug)]
struct Hearing {
    valid_until: Instant,
    silent: BTreeSet<WorkerId>,
    heard_at: BTreeMap<WorkerId, Instant>,
}

/// What the leader knows at one moment. It is collected first, because the sessions may not be
/// locked while the state is.
#[derive(Debug)]
pub(crate) struct Evidence {
    observed: Observed,
    hearing: Arc<Hearing>,
    uploads: BTreeMap<WorkerId, u64>,
}

impl DepartureTracker {
    pub(super) fn new() -> Self {
        Self {
            began: Instant::now(),
            watched_at: Mutex::default(),
            hearing: Mutex::default(),
            departures: Mutex::default(),
        }
    }

    /// Returns what keeps each of these workers.
    pub(crate) fn ask(
        &self,
        state: &State,
        workers: &BTreeSet<WorkerId>,
        evidence: &Evidence,
    ) -> BTreeMap<WorkerId, Holdings> {
        self.with(evidence, |departures, known| {
            departures.ask(state, workers, known)
        })
    }

    /// Makes a worker wait for new calls of the other holders.
    pub(crate) fn ask_anew(&self, worker: WorkerId) {
        self.departures.lock().ask_anew(worker);
    }

    fn in_ms(&self, time: Instant) -> u64 {
        let since = time.saturating_duration_since(self.began);
        u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
    }

    /// Returns true at most once per [`WATCH_INTERVAL`].
    fn take_turn(&self) -> bool {
        let mut watched_at = self.watched_at.lock();
        let is_due = watched_at.is_none_or(|at| at.elapsed() >= WATCH_INTERVAL);
        if is_due {
            *watched_at = Some(Instant::now());
        }
        is_due
    }

    fn ask_one(&self, state: &State, worker: WorkerId, evidence: &Evidence) -> Holdings {
        let mut all = self.ask(state, &BTreeSet::from([worker]), evidence);
        all.remove(&worker).unwrap_or_default()
    }

    fn with<T>(
        &self,
        evidence: &Evidence,
        work: impl FnOnce(&mut Departures, LeaderKnowledge<'_>) -> T,
    ) -> T {
        let in_ms = |time: Instant| self.in_ms(time);
        let known = LeaderKnowledge {
            observed: &evidence.observed,
            now_ms: in_ms(Instant::now()),
            heard_ms: &|worker| evidence.hearing.heard_at.get(&worker).copied().map(in_ms),
            uploads: &|worker| evidence.uploads.get(&worker).copied().unwrap_or(0),
        };
        work(&mut self.departures.lock(), known)
    }
}

impl Leader {
    /// Collects what the questions about departures need.
    pub(crate) fn evidence(&self) -> Evidence {
        let hearing = self.hearing();
        let silent = hearing.silent.clone();
        Evidence {
            observed: self.observed_limits().with(Objection::Silent, silent),
            hearing,
            uploads: self.uploads_by_worker(),
        }
    }

    fn hearing(&self) -> Arc<Hearing> {
        let now = Instant::now();
        let last = self.departures.hearing.lock().clone();
        if let Some(last) = last.filter(|last| now < last.valid_until) {
            return last;
        }
        let heard_at = self.sessions().heard_at();
        let life = Duration::from_millis((heard_at.len() / WORKERS_PER_HEARING_MS) as u64);
        let hearing = Arc::new(Hearing {
            valid_until: now + life,
            silent: self.silent_workers(),
            heard_at,
        });
        *self.departures.hearing.lock() = Some(Arc::clone(&hearing));
        hearing
    }

    /// Keeps the questions about draining workers up to date.
    pub(super) fn watch_departures(&self) {
        let has_no_question = self.departures.departures.lock().is_empty();
        if has_no_question && self.raft.read(drain::draining).is_empty()
            || !self.departures.take_turn()
        {
            return;
        }
        let evidence = self.evidence();
        self.raft.read(|state| {
            self.departures
                .with(&evidence, |departures, known| departures.tick(state, known));
        });
    }

    /// Proposes a worker's request to leave, if that would change something, and returns what keeps
    /// the worker. Its attempts end within `deadline_ms`, if there is one. `datasets` are on its
    /// disk. This sets `receives_upload` and `awaits_holders`.
    ///
    /// # Errors
    ///
    /// Returns a [`LeaderError`], also if the worker has left already.
    pub async fn leave_cluster(
        &self,
        mut request: LeaveRequest,
        deadline_ms: Option<u64>,
    ) -> Result<Holdings, LeaderError> {
        let worker = request.worker;
        self.note_request(worker)?;
        if let Some(deadline_ms) = deadline_ms {
            self.drain_within(worker, deadline_ms).await?;
        }

        let evidence = self.evidence();
        let (holdings, step) = self.raft.read(|state| {
            let holdings = self.departures.ask_one(state, worker.worker, &evidence);
            request.receives_upload = holdings.uploads > 0;
            // A request that should only drain may remove the worker by the time it is applied.
            request.awaits_holders = !holdings.may_go(request.may_drop);
            let known = state.worker(worker.worker);
            let step = known.map(|known| leaving::next_step(state, known, request));
            (holdings, step.unwrap_or(LeaveStep::Wait))
        });
        if step == LeaveStep::Wait {
            return Ok(holdings);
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
        Ok(holdings)
    }

    /// Drains a worker, so that its attempts end within `deadline_ms`. Returns what keeps it.
    /// `datasets` are on its disk.
    ///
    /// # Errors
    ///
    /// Returns a [`LeaderError`].
    pub async fn leave(
        &self,
        worker: WorkerEpoch,
        deadline_ms: u64,
    ) -> Result<Holdings, LeaderError> {
        self.note_request(worker)?;
        self.drain_within(worker, deadline_ms).await?;
        self.holdings(worker.worker).await
    }

    /// Returns what would be lost with a worker that is not connected. It waits a moment for the
    /// other holders of its blocks.
    pub(crate) async fn holdings_of_lost(&self, worker: WorkerId) -> Result<Holdings, LeaderError> {
        let deadline = Instant::now() + self.silence_allowed().max(REMOVAL_WAIT_MIN);
        loop {
            let holdings = self.holdings(worker).await?;
            let awaits_call = matches!(holdings.other_holder, Some((_, Objection::Silent)));
            if !awaits_call || Instant::now() >= deadline {
                return Ok(holdings);
            }
            tokio::time::sleep(REMOVAL_LOOK_INTERVAL).await;
        }
    }

    fn note_request(&self, worker: WorkerEpoch) -> Result<(), LeaderError> {
        self.hear(worker)?;
        let now_ms = self.departures.in_ms(Instant::now());
        let mut departures = self.departures.departures.lock();
        departures.note_request(worker.worker, now_ms);
        Ok(())
    }

    async fn holdings(&self, worker: WorkerId) -> Result<Holdings, LeaderError> {
        let evidence = self.evidence();
        // A deposed leader might let the worker go although it has got new work since.
        self.read_decided(|state, _| self.departures.ask_one(state, worker, &evidence))
            .await
    }

    async fn drain_within(&self, worker: WorkerEpoch, deadline_ms: u64) -> Result<(), LeaderError> {
        let by_ms = self.raft.age_ms(self.term).saturating_add(deadline_ms);
        let is_soon = |known: &Worker| {
            let known_ms = known.drained_by_age_ms;
            known_ms.is_some_and(|known_ms| known_ms <= by_ms.saturating_add(DEADLINE_SLACK_MS))
        };
        if self
            .raft
            .read(|state| state.worker(worker.worker).is_some_and(is_soon))
        {
            return Ok(());
        }
        let drain = Command::DrainWorker {
            worker: worker.worker,
            draining: true,
            deadline_ms: Some(deadline_ms),
        };
        self.propose_one(drain).await?;
        // A worker that was already asking to leave has now been told to stop.
        self.departures.ask_anew(worker.worker);
        tracing::info!(worker_id = %worker.worker, deadline_ms, "worker leaves");
        self.look_at_blocks();
        Ok(())
    }
}
