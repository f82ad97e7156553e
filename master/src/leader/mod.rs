//! What a master does only while it leads.
//!
//! Leadership opens in order: commit a barrier in the new term, rebuild the soft state from the
//! replicated state alone, give every known worker a fresh lease, and only then open the services.
//! It closes in one step. While it is open there is one [`Leader`], which owns all soft state:
//! sessions of workers, leases, waiting pulls, the queue of proposals. It is dropped as a whole,
//! and the next leader, here or elsewhere, needs nothing from it.
//!
//! Architecture invariant: this module never decides a fact about a job, a task, an attempt or a
//! worker. Its loops read the state, propose commands that carry the leader's term, and act on the
//! events that `apply` returned. So a leader that is wrong or late may waste a proposal, but cannot
//! break a rule.
//!
//! A follower waits for the leader's lease before it asks for votes. If the leader's process is
//! known to be gone, it skips the random wait that follows. The barrier is `OpenTerm`: after it,
//! the proposals of earlier leaders are refused. Once the services are open, workers say what they
//! hold. Missing grants are delivered again, and unknown attempts are killed. A worker that has not
//! reported its disk yet counts as having room, and its first pull says if the disk is full.
//! Leadership closes when the term or the leader changes, or a majority is silent for too long.

mod ahead;
mod alarm;
pub(crate) mod data;
pub(crate) mod demand;
mod duties;
pub mod error;
pub mod gate;
pub(crate) mod health;
mod leaving;
mod level;
mod lifecycle;
mod liveness;
mod probe;
mod proposer;
mod pulls;
mod reactions;
mod reports;
pub(crate) mod schedules;
mod scheduling;
mod searches;
mod seats;
mod secrets;
mod segments;
mod sessions;
mod stored_jobs;
mod submit;
mod summaries;
mod take_back;
mod usage;
mod watch;
mod worker_calls;
mod worker_queues;
mod yielding;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use vivat_core::command::{Command, Reply};
use vivat_core::duties::Retention;
use vivat_core::state::{Objection, Observed, Occasion, Reliance};
use vivat_core::{JobFiles, LivenessView, State};
use vivat_identity::Authority;
use vivat_shared::caller::Caller;
use vivat_shared::ids::{AttemptId, JobId, WorkerEpoch, WorkerId};
use vivat_shared::view::{AttemptStatus, WorkerLimit};

use self::alarm::Alarm;
use self::proposer::{Proposer, Share};
use self::searches::Searches;
use self::sessions::Sessions;
use self::stored_jobs::Storing;
use self::summaries::Summaries;
use crate::metrics::Metrics;
use crate::raft;
use crate::raft::backup::Backup;

pub use error::LeaderError;
pub use gate::Gate;
pub(crate) use lifecycle::Lifecycle;
pub use pulls::PullRequest;
pub use reports::Verdict;
pub use seats::SeatError;
pub use segments::SegmentsUpdate;
pub use sessions::{Delivery, Progress};
pub use stored_jobs::UnstoredJobs;
pub(crate) use summaries::SummaryKey;
pub use watch::JobUpdate;

/// Maximum number of streams of segment locations that a leader serves at once.
const SEGMENT_STREAMS_MAX: usize = 16_384;
/// Maximum number of streams of job views that a leader serves at once.
const JOB_STREAMS_MAX: usize = 1_024;
/// Maximum number of no-op entries in flight. This is far below Raft's limit, so that they cannot
/// block the reports of workers.
const NOOPS_MAX: usize = 8;
/// Maximum number of concurrent backups. Each holds the whole encoded state in memory.
const BACKUPS_MAX: usize = 1;
/// How long a read may wait for the confirmation that this replica still leads.
const READ_DEADLINE: Duration = Duration::from_secs(3);

/// Settings of a leader's soft state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderSettings {
    /// How long a worker that sends nothing is still considered alive.
    pub lease: Duration,
    /// How often workers are asked to send heartbeats.
    pub heartbeat: Duration,
    /// Services close when the last acknowledgement of a quorum is older than this.
    pub quorum_silence_max: Duration,
    /// How long ended jobs are kept.
    pub retention: Retention,
    /// True if ended jobs are stored in a dataset before they are forgotten.
    pub stores_jobs: bool,
}

impl Default for LeaderSettings {
    fn default() -> Self {
        Self {
            lease: Duration::from_secs(10),
            heartbeat: Duration::from_secs(1),
            quorum_silence_max: Duration::from_millis(600),
            retention: Retention::default(),
            stores_jobs: false,
        }
    }
}

/// One period of leadership, with all soft state of this replica.
pub struct Leader {
    term: u64,
    raft: raft::Handle,
    proposer: Proposer,
    sessions: Mutex<Sessions>,
    wake_scheduler: Notify,
    wake_duties: Notify,
    wake_seats: Notify,
    closed: CancellationToken,
    tasks: TaskTracker,
    settings: LeaderSettings,
    metrics: Arc<Metrics>,
    segment_streams: Arc<Semaphore>,
    job_streams: Arc<Semaphore>,
    noops: Arc<Semaphore>,
    backups: Arc<Semaphore>,
    data: data::DatasetTracker,
    health: health::HealthTracker,
    /// Signs tickets. `None` if connections are not secured.
    authority: Option<Arc<Authority>>,
    alarm: Alarm,
    searches: Searches,
    summaries: Arc<Summaries>,
    storing: Storing,
    pub(crate) usage: usage::UsageHistory,
    pub(crate) waiting_commands: demand::WaitingCommands,
    departed: demand::DepartedWorkers,
    pub(crate) departures: leaving::DepartureTracker,
    pub(crate) schedule_clock: schedules::ScheduleClock,
}

impl Leader {
    /// Returns the Raft term in which it leads.
    #[must_use]
    pub fn term(&self) -> u64 {
        self.term
    }

    /// Returns its settings.
    #[must_use]
    pub fn settings(&self) -> LeaderSettings {
        self.settings
    }

    /// Proposes commands and returns their replies, in order. A rejection is a reply, not an error.
    ///
    /// # Errors
    ///
    /// Returns any [`LeaderError`] except `Rejected`.
    pub async fn propose(&self, commands: Vec<Command>) -> Result<Vec<Reply>, LeaderError> {
        self.metrics.commands.inc_by(commands.len() as u64);
        let proposed = self
            .proposer
            .propose(&Caller::Local, commands, Share::Whole);
        proposed.await
    }

    /// Proposes one command on behalf of the cluster itself.
    ///
    /// # Errors
    ///
    /// Returns a [`LeaderError`], also if the command is rejected.
    pub async fn propose_one(&self, command: Command) -> Result<Reply, LeaderError> {
        only(self.propose(vec![command]).await?)
    }

    /// Proposes one command of a worker, whose name must be known.
    ///
    /// # Errors
    ///
    /// Returns a [`LeaderError`], also if the command is rejected.
    pub async fn propose_for_worker(
        &self,
        caller: &Caller,
        command: Command,
    ) -> Result<Reply, LeaderError> {
        self.metrics.commands.inc();
        let proposed = self.proposer.propose(caller, vec![command], Share::Whole);
        only(proposed.await?)
    }

    /// Proposes one command of a client. Clients may use only half of the queue, so that many
    /// submissions cannot block the reports of workers.
    ///
    /// # Errors
    ///
    /// Returns a [`LeaderError`], also if the command is rejected.
    pub async fn propose_for_client(
        &self,
        caller: &Caller,
        command: Command,
    ) -> Result<Reply, LeaderError> {
        self.metrics.commands.inc();
        let proposed = self.proposer.propose(caller, vec![command], Share::Half);
        only(proposed.await?)
    }

    /// Commits a no-op entry, to measure what a commit costs, or to bring the state's age up to
    /// date.
    ///
    /// # Errors
    ///
    /// Returns any [`LeaderError`] except `Rejected`.
    pub async fn commit_nothing(&self) -> Result<raft::Committed, LeaderError> {
        let permit =
            Arc::clone(&self.noops)
                .try_acquire_owned()
                .map_err(|_| LeaderError::Overloaded {
                    what: "entries without commands",
                })?;
        let (raft, term) = (self.raft.clone(), self.term);
        // Commit in a separate task, so that the permit stays taken if the caller gives up.
        let committing = self.tasks.spawn(async move {
            let _permit = permit;
            raft.propose(Some(term), Vec::new()).await
        });
        match committing.await {
            Ok(committed) => committed.map_err(|error| proposer::unproposed(&error)),
            Err(_ended) => Err(LeaderError::OutcomeUnknown),
        }
    }

    /// Does a linearizable read, which sees everything committed so far. After the call begins, a
    /// majority must confirm that this replica leads (S10).
    ///
    /// # Errors
    ///
    /// Returns [`LeaderError::NotLeader`] if it does not lead, or if no majority confirmed in time,
    /// and [`LeaderError::Overloaded`] if there are too many readers.
    pub async fn read_decided<T>(
        &self,
        read: impl FnOnce(&State, &LivenessView) -> T,
    ) -> Result<T, LeaderError> {
        let confirmed = tokio::time::timeout(READ_DEADLINE, self.raft.ensure_linearizable());
        match confirmed.await {
            Ok(Ok(_)) => {}
            Ok(Err(error @ raft::ProposeError::Overloaded { .. })) => {
                return Err(proposer::unproposed(&error));
            }
            Ok(Err(error)) => {
                tracing::debug!(term = self.term, error = %error, "read not confirmed");
                return Err(LeaderError::NotLeader);
            }
            Err(_elapsed) => return Err(LeaderError::NotLeader),
        }
        let liveness = self.liveness_for_views();
        Ok(self.raft.read(|state| read(state, &liveness)))
    }

    /// Returns the whole state, with everything that was acknowledged before the call. The caller
    /// must hold the permit while it reads the backup.
    ///
    /// # Errors
    ///
    /// The same as [`Self::read_decided`], and [`LeaderError::Overloaded`] while another backup
    /// exists.
    pub async fn back_up(&self) -> Result<(Backup, OwnedSemaphorePermit), LeaderError> {
        let permit = Arc::clone(&self.backups).try_acquire_owned();
        let permit = permit.map_err(|_| LeaderError::Overloaded {
            what: "another backup",
        })?;
        self.read_decided(|_, _| ()).await?;
        match self.raft.back_up().await {
            Ok(Some(backup)) => Ok((backup, permit)),
            // The state has no cluster id before the first barrier, and until then no master leads.
            Ok(None) => Err(LeaderError::NotLeader),
            Err(_) => Err(LeaderError::Stopped),
        }
    }

    /// Renews a worker's lease.
    ///
    /// # Errors
    ///
    /// Returns [`LeaderError::StaleEpoch`] if the worker must register again.
    pub fn hear(&self, worker: WorkerEpoch) -> Result<(), LeaderError> {
        let now = Instant::now();
        if self.sessions().hear(worker, now) {
            return Ok(());
        }
        // The worker may have registered a moment ago, and its event may still be on the way. The
        // state decides.
        if !self.raft.read(|state| is_current(state, worker)) {
            return Err(LeaderError::StaleEpoch { worker });
        }
        let mut sessions = self.sessions();
        sessions.begin(worker, now);
        sessions.hear(worker, now);
        Ok(())
    }

    /// Handles a heartbeat: renews the lease, stores the progress, and returns how the held
    /// attempts differ from the granted ones.
    ///
    /// # Errors
    ///
    /// Returns [`LeaderError::StaleEpoch`] or [`LeaderError::NotLeader`].
    pub fn heartbeat(
        &self,
        worker: WorkerEpoch,
        held: &[AttemptId],
        progress: &BTreeMap<AttemptId, Progress>,
    ) -> Result<vivat_core::Reconciliation, LeaderError> {
        self.hear(worker)?;
        let age_ms = self.raft.age_ms(self.term);
        {
            let mut sessions = self.sessions();
            sessions.note_held(worker, held);
            sessions.note_progress(worker, progress, age_ms);
        }
        let compared = self
            .raft
            .read(|state| vivat_core::reconcile(state, worker, held));
        self.check_kills(&compared.unknown)?;
        Ok(compared)
    }

    /// Returns the status texts of a job's running attempts.
    pub fn statuses(&self, job: JobId) -> Vec<AttemptStatus> {
        let statuses = self.sessions().statuses(job);
        self.health.with_stalls(job, statuses)
    }

    /// Returns true if a majority confirmed this leader so recently that no other master can lead.
    fn is_confirmed(&self) -> bool {
        self.raft
            .quorum_acked_ago()
            .is_some_and(|ago| ago <= self.settings.quorum_silence_max)
    }

    /// Returns an error if there are attempts to kill and this leader is not confirmed. A deposed
    /// leader does not know what its successor granted, and must not order anything killed.
    fn check_kills(&self, kill: &[AttemptId]) -> Result<(), LeaderError> {
        if kill.is_empty() || self.is_confirmed() {
            return Ok(());
        }
        Err(LeaderError::NotLeader)
    }

    /// Returns for each job whether it needs the files that workers have of it.
    #[must_use]
    pub fn job_files(&self, jobs: impl IntoIterator<Item = JobId>) -> Vec<(JobId, JobFiles)> {
        self.raft.read(|state| {
            let of = |job| (job, vivat_core::job_files(state, job));
            jobs.into_iter().map(of).collect()
        })
    }

    /// Starts the session of a worker that has just registered.
    pub fn welcome(&self, worker: WorkerEpoch) {
        self.sessions().begin(worker, Instant::now());
        self.wake_scheduler.notify_one();
    }

    /// Returns how long ago this leader last heard from each worker.
    #[must_use]
    pub fn silences(&self) -> BTreeMap<WorkerId, Duration> {
        self.sessions().silences(Instant::now())
    }

    /// Returns the Raft handle, for work that needs no soft state.
    #[must_use]
    pub(crate) fn raft(&self) -> &raft::Handle {
        &self.raft
    }

    /// Returns the lengths of the leader's queues, for metrics.
    pub(crate) fn depths(&self) -> Depths {
        let sessions = self.sessions();
        Depths {
            proposals: self.proposer.depth(),
            pulls: sessions.waiting(),
            sessions: sessions.len(),
        }
    }

    /// Runs a loop without which this master cannot lead. Its early end raises the alarm.
    fn run_part(&self, part: impl Future<Output = ()> + Send + 'static) {
        self.tasks
            .spawn(self.alarm.watch(self.closed.clone(), part));
    }

    fn close(&self) {
        self.closed.cancel();
        self.sessions().supersede_all();
    }

    /// Returns the workers' liveness, which views use to explain why jobs wait.
    fn liveness_for_views(&self) -> LivenessView {
        let liveness = self.sessions().liveness();
        self.with_limits(liveness)
    }

    /// Adds what the sessions do not know to their view: full disks, hours and stalls.
    fn with_limits(&self, liveness: LivenessView) -> LivenessView {
        self.health.complete(LivenessView {
            observed: self.observed_limits(),
            ..liveness
        })
    }

    /// Returns the workers that are outside their hours, or full.
    fn observed_limits(&self) -> Observed {
        Observed::default()
            .with(Objection::Resting, self.held_by(WorkerLimit::Hours))
            .with(Objection::Full, self.held_by(WorkerLimit::FullDisk))
    }

    /// Returns those, and the silent ones. That costs a look at each session.
    fn observed(&self) -> Observed {
        let silent = self.silent_workers();
        self.observed_limits().with(Objection::Silent, silent)
    }

    /// Returns the workers that get work only from the scheduler, which knows when they must.
    fn passed_over(&self) -> BTreeSet<WorkerId> {
        let observed = self.observed_limits();
        // Asking about each worker would be too slow for every grant.
        let mut workers = self.held_by(WorkerLimit::FullDisk);
        self.raft.read(|state| {
            workers.extend(state.health().iter().map(|(worker, _)| worker));
            let reliance = Reliance::new(state, &observed);
            workers.retain(|worker| {
                let known = state.worker(*worker);
                known.is_some_and(|known| reliance.would_run(known, Occasion::Extra).is_err())
            });
        });
        workers
    }

    fn sessions(&self) -> MutexGuard<'_, Sessions> {
        // Sessions are plain data. A panic between two assignments leaves at worst a stale waiting
        // pull, which its own deadline ends.
        self.sessions.lock()
    }
}

/// How full a leader's queues are.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Depths {
    /// Requests that wait for a log entry.
    pub(crate) proposals: usize,
    /// Pulls that wait for work.
    pub(crate) pulls: usize,
    /// Workers with a session.
    pub(crate) sessions: usize,
}

/// Returns the only reply, or an error if the command was rejected.
fn only(mut replies: Vec<Reply>) -> Result<Reply, LeaderError> {
    match replies.pop() {
        Some(Reply::Rejected(rejection)) => Err(rejection.into()),
        Some(
            reply @ (Reply::Done
            | Reply::Job { .. }
            | Reply::Retried { .. }
            | Reply::Registered(_)
            | Reply::Dataset { .. }
            | Reply::Version(_)
            | Reply::Token(_)
            | Reply::Assigned(_)),
        ) => Ok(reply),
        None => Err(LeaderError::OutcomeUnknown),
    }
}

/// Returns true if the worker is registered at this epoch.
fn is_current(state: &State, worker: WorkerEpoch) -> bool {
    state.current_epoch(worker.worker) == Some(worker.epoch)
}

/// Returns every worker that is registered and not expired.
fn live_workers(state: &State) -> Vec<WorkerEpoch> {
    state
        .workers()
        .filter(|worker| worker.is_registered())
        .map(vivat_core::state::Worker::current)
        .collect()
}

/// Returns the address at which a worker serves segments, while it is registered at that epoch.
fn address_of(state: &State, worker: WorkerEpoch) -> Option<String> {
    state
        .worker(worker.worker)
        .filter(|known| known.is_registered() && known.epoch == worker.epoch)
        .map(|known| known.info.address.clone())
}
