//! What the leader remembers about its workers, and forgets when it closes.
//!
//! There is one record per worker: the end of its lease, the attempts that it last reported with
//! their progress, its waiting pull, and the orders for its next answer. All of it can be rebuilt
//! from the state and from what workers send next.
//!
//! This is plain data under one lock, without waiting, network access or a state machine. Time is
//! an argument. The loops around it wait for events; the methods here change the data.

mod room;
#[cfg(test)]
mod tests;
mod waiting;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;
use vivat_core::{AttemptLiveness, LastTurns, SpareSlot};
use vivat_shared::ids::{AttemptId, Epoch, JobId, TaskId, TaskKind, WorkerEpoch, WorkerId};
use vivat_shared::limits::{STATUS_BYTES_MAX, STATUSES_SHOWN_MAX};
use vivat_shared::view::{AttemptStatus, RunningCounts};

pub(super) use self::room::{Holder, Idle};
pub use self::waiting::Delivery;
pub(super) use self::waiting::{Orders, PullEnd};
use self::waiting::{Waiter, end};

/// A new leader extends every lease by this much for each known worker. All workers connect at
/// once, and a handshake takes about a millisecond of CPU time.
const CONNECTING: Duration = Duration::from_millis(2);

/// The progress of a running attempt, as its worker reports it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Progress {
    /// Bytes of input read.
    pub bytes_done: u64,
    /// Its records and inputs.
    pub counts: RunningCounts,
    /// The status text that the attempt reported, or empty.
    pub status: String,
}

struct Session {
    epoch: Epoch,
    begun_at: Instant,
    believed_until: Instant,
    heard_at: Option<Instant>,
    /// True while a proposed expiry is not answered.
    expiring: bool,
    held: BTreeSet<AttemptId>,
    /// The progress of attempts that run in a slot.
    progress: BTreeMap<AttemptId, AttemptLiveness>,
    /// The status texts of those attempts that have one.
    statuses: BTreeMap<AttemptId, String>,
    /// What its tasks of stages had done at the last heartbeat. Some may have ended since.
    counts: Vec<(AttemptId, RunningCounts)>,
    /// Grants that were proposed for this worker and not answered yet. They count against its
    /// `want`, so that the same room is not filled twice.
    granting: u32,
    granting_control: u32,
    orders: Orders,
    took_back_at: Option<Instant>,
    waiter: Option<Waiter>,
    /// The spare slot, if the last pull offered it.
    spare: Option<SpareSlot>,
    /// True once the worker has pulled. By then it has reported what its disk still holds.
    pulled: bool,
    /// True from a delivery of attempts until the worker's next pull.
    expected: bool,
}

impl Session {
    fn new(epoch: Epoch, now: Instant, lease: Duration) -> Self {
        Self {
            epoch,
            begun_at: now,
            believed_until: now + lease,
            heard_at: None,
            expiring: false,
            held: BTreeSet::new(),
            progress: BTreeMap::new(),
            statuses: BTreeMap::new(),
            counts: Vec::new(),
            granting: 0,
            granting_control: 0,
            orders: Orders::default(),
            took_back_at: None,
            waiter: None,
            spare: None,
            pulled: false,
            expected: false,
        }
    }
}

/// How much of each worker's lease was left when a leader closed.
pub(super) type LeasesLeft = BTreeMap<WorkerEpoch, Duration>;

/// The sessions of all workers.
pub(super) struct Sessions {
    lease: Duration,
    /// The cluster's age when this leader opened.
    opened_age_ms: u64,
    pub(super) last_turns: LastTurns,
    by_worker: BTreeMap<WorkerId, Session>,
    /// Reduces whose results were proposed and not answered yet.
    reporting: BTreeSet<TaskId>,
    pulls: u64,
    /// When leases were last checked. Time after that, for example while this process was
    /// suspended, is not held against any worker.
    looked_at: Option<Instant>,
    /// No lease runs out before this time. `None` if it must be recomputed. Leases are checked ten
    /// times a second, and this lets nearly every check skip the scan.
    valid_until: Option<Instant>,
}

impl Sessions {
    /// Creates an empty set of sessions. `lease` is the length of a lease. The leader knows no
    /// progress of attempts from before the cluster age `opened_age_ms`.
    pub(super) fn new(lease: Duration, opened_age_ms: u64) -> Self {
        Self {
            lease,
            opened_age_ms,
            last_turns: LastTurns::default(),
            by_worker: BTreeMap::new(),
            reporting: BTreeSet::new(),
            pulls: 0,
            looked_at: None,
            valid_until: None,
        }
    }

    /// Returns how much of each lease was left when leases were last checked.
    pub(super) fn leases_left(&self) -> LeasesLeft {
        let Some(looked_at) = self.looked_at else {
            return LeasesLeft::new();
        };
        let left = |(&worker, session): (&WorkerId, &Session)| {
            let epoch = session.epoch;
            let left = session.believed_until.saturating_duration_since(looked_at);
            (WorkerEpoch { worker, epoch }, left)
        };
        self.by_worker.iter().map(left).collect()
    }

    /// Resumes leases with the time that was left when this leader closed earlier in the same term.
    /// Otherwise a leader that closes and opens every second would never expire a dead worker.
    pub(super) fn resume_leases(&mut self, left: &LeasesLeft, now: Instant) {
        self.valid_until = None;
        for (&worker, &left) in left {
            if let Some(session) = self.session_mut(worker) {
                session.believed_until = session.believed_until.min(now + left);
            }
        }
    }

    /// Starts the sessions that a new leader begins with. Their leases are a little longer if there
    /// are many, so that the last one to connect is not declared lost.
    pub(super) fn begin_all(&mut self, live: &[WorkerEpoch], now: Instant) {
        for &worker in live {
            self.begin(worker, now);
        }
        let count = u32::try_from(live.len()).unwrap_or(u32::MAX);
        self.extend_leases(CONNECTING.saturating_mul(count));
    }

    /// Starts a session with a fresh lease, unless this epoch or a later one has a session already.
    /// Ends the waiting pull of an older epoch.
    pub(super) fn begin(&mut self, worker: WorkerEpoch, now: Instant) {
        if let Some(session) = self.by_worker.get(&worker.worker)
            && session.epoch >= worker.epoch
        {
            return;
        }
        let session = Session::new(worker.epoch, now, self.lease);
        if let Some(former) = self.by_worker.insert(worker.worker, session) {
            end(former.waiter, PullEnd::StaleEpoch);
        }
    }

    /// Ends the session of a worker's epoch that is over.
    pub(super) fn finish(&mut self, worker: WorkerEpoch) {
        if self.session(worker).is_some()
            && let Some(session) = self.by_worker.remove(&worker.worker)
        {
            end(session.waiter, PullEnd::StaleEpoch);
        }
    }

    /// Returns the workers that have a session, with its epoch.
    pub(super) fn workers(&self) -> Vec<WorkerEpoch> {
        self.by_worker
            .iter()
            .map(|(&worker, session)| WorkerEpoch {
                worker,
                epoch: session.epoch,
            })
            .collect()
    }

    /// Catches up after skipped events: ends the sessions of workers that are gone, starts those of
    /// live workers, and ends all waiting pulls, so that all workers say again what they hold.
    pub(super) fn refresh(&mut self, live: &[WorkerEpoch], gone: &[WorkerEpoch], now: Instant) {
        for &worker in gone {
            self.finish(worker);
        }
        for &worker in live {
            self.begin(worker, now);
        }
        self.supersede_all();
    }

    /// Renews a worker's lease. Returns false if this epoch has no session.
    pub(super) fn hear(&mut self, worker: WorkerEpoch, now: Instant) -> bool {
        let lease = self.lease;
        match self.session_mut(worker) {
            Some(session) => {
                session.believed_until = session.believed_until.max(now + lease);
                session.heard_at = Some(now);
                true
            }
            None => false,
        }
    }

    /// Extends an idle worker's lease to at least `until`, so that it can skip heartbeats. Returns
    /// false if attempts are on their way to the worker, which its heartbeat could not know.
    pub(super) fn believe_until(&mut self, worker: WorkerEpoch, until: Instant) -> bool {
        match self.session_mut(worker) {
            Some(session) if !session.expected => {
                session.believed_until = session.believed_until.max(until);
                true
            }
            Some(_) | None => false,
        }
    }

    /// Caps a worker's lease at the ordinary length, because it was sent attempts. A live worker
    /// pulls again as soon as it has them, and a dead one must not hold them up.
    pub(super) fn expect_word(&mut self, worker: WorkerEpoch, now: Instant) {
        let lease_end = now + self.lease;
        if let Some(session) = self.session_mut(worker) {
            session.believed_until = session.believed_until.min(lease_end);
            session.expected = true;
            self.valid_until = self.valid_until.map(|until| until.min(lease_end));
        }
    }

    /// Stores which attempts a worker says that it holds.
    pub(super) fn note_held(&mut self, worker: WorkerEpoch, held: &[AttemptId]) {
        if let Some(session) = self.session_mut(worker) {
            session.held = held.iter().copied().collect();
            let Session {
                held,
                progress,
                statuses,
                ..
            } = session;
            progress.retain(|attempt, _| held.contains(attempt));
            statuses.retain(|attempt, _| held.contains(attempt));
        }
    }

    /// Notes reduces whose results are about to be proposed. Returns all such reduces of their
    /// rounds.
    pub(super) fn reporting(&mut self, reduces: &[TaskId]) -> BTreeSet<TaskId> {
        self.reporting.extend(reduces);
        let rounds: BTreeSet<_> = reduces.iter().map(|task| task.round).collect();
        let all = self.reporting.iter().copied();
        all.filter(|task| rounds.contains(&task.round)).collect()
    }

    /// Forgets these reduces, because their proposal was answered.
    pub(super) fn reported(&mut self, reduces: &[TaskId]) {
        for task in reduces {
            self.reporting.remove(task);
        }
    }

    /// Removes attempts whose reports were answered.
    pub(super) fn note_reported(&mut self, worker: WorkerEpoch, attempts: &[AttemptId]) {
        if let Some(session) = self.session_mut(worker) {
            for attempt in attempts {
                session.held.remove(attempt);
                session.progress.remove(attempt);
                session.statuses.remove(attempt);
            }
        }
    }

    /// Stores the progress of a worker's running attempts, as of the cluster age `age_ms`.
    pub(super) fn note_progress(
        &mut self,
        worker: WorkerEpoch,
        progress: &BTreeMap<AttemptId, Progress>,
        age_ms: u64,
    ) {
        let Some(session) = self.session_mut(worker) else {
            return;
        };
        let with_status = progress.iter().filter(|(_, told)| !told.status.is_empty());
        session.statuses = with_status
            .map(|(attempt, told)| {
                let end = told.status.floor_char_boundary(STATUS_BYTES_MAX);
                (*attempt, told.status[..end].to_owned())
            })
            .collect();
        session.counts = progress
            .iter()
            .filter(|(attempt, _)| attempt.task.kind == TaskKind::Reduce)
            .map(|(attempt, told)| (*attempt, told.counts))
            .collect();
        let known = std::mem::take(&mut session.progress);
        session.progress = progress
            .iter()
            .map(|(attempt, progress)| {
                let bytes = progress.bytes_done;
                let first = AttemptLiveness::first(age_ms, bytes);
                let then = |known: &AttemptLiveness| known.then(age_ms, bytes);
                (*attempt, known.get(attempt).map_or(first, then))
            })
            .collect();
    }

    /// Returns the status texts of a job's running attempts.
    pub(super) fn statuses(&self, job: JobId) -> Vec<AttemptStatus> {
        let all = self.by_worker.iter().flat_map(|(worker, session)| {
            let statuses_of_worker = session.statuses.iter();
            statuses_of_worker.map(move |(attempt, text)| (*worker, *attempt, text))
        });
        let mut of_job: Vec<AttemptStatus> = all
            .filter(|(_, attempt, _)| attempt.job() == job)
            .map(|(worker, attempt, text)| AttemptStatus {
                attempt,
                worker,
                text: text.clone(),
            })
            .collect();
        of_job.sort_by_key(|status| status.attempt);
        of_job.truncate(STATUSES_SHOWN_MAX);
        of_job
    }

    /// Returns what the attempts of some jobs had done at their last heartbeats.
    pub(super) fn counts(&self, jobs: &BTreeSet<JobId>) -> Vec<(AttemptId, RunningCounts)> {
        self.by_worker
            .values()
            .flat_map(|session| &session.counts)
            .filter(|(attempt, _)| jobs.contains(&attempt.job()))
            .copied()
            .collect()
    }

    /// Returns how many bytes the running map attempts of a job have read.
    pub(super) fn running_bytes(&self, job: JobId) -> u64 {
        self.by_worker
            .values()
            .flat_map(|session| &session.progress)
            .filter(|(attempt, _)| attempt.job() == job)
            // Saturate, because the numbers come from workers and may be wrong.
            .fold(0, |sum, (_, progress)| sum.saturating_add(progress.bytes))
    }

    /// Returns true if there are workers and none has sent anything for this long.
    pub(super) fn is_silent(&self, now: Instant, silence: Duration) -> bool {
        let quiet_since = |session: &Session| session.heard_at.unwrap_or(session.begun_at);
        !self.by_worker.is_empty()
            && self
                .by_worker
                .values()
                .all(|session| now.saturating_duration_since(quiet_since(session)) >= silence)
    }

    /// Returns true if a worker has sent anything after this time.
    pub(super) fn has_heard(&self, worker: WorkerEpoch, since: Instant) -> bool {
        let session = self.by_worker.get(&worker.worker);
        session.is_some_and(|session| session.heard_at > Some(since))
    }

    /// Returns the workers that have sent nothing for this long.
    pub(super) fn silent_for(&self, now: Instant, silence: Duration) -> BTreeSet<WorkerId> {
        let sessions = self.by_worker.iter();
        sessions
            .filter(|(_, session)| now >= session.heard_at.unwrap_or(session.begun_at) + silence)
            .map(|(worker, _)| *worker)
            .collect()
    }

    /// Returns when each worker last sent something.
    pub(super) fn heard_at(&self) -> BTreeMap<WorkerId, Instant> {
        let sessions = self.by_worker.iter();
        sessions
            .filter_map(|(worker, session)| Some((*worker, session.heard_at?)))
            .collect()
    }

    /// Returns how long ago each worker last sent something.
    pub(super) fn silences(&self, now: Instant) -> BTreeMap<WorkerId, Duration> {
        self.by_worker
            .iter()
            .filter_map(|(&worker, session)| {
                Some((worker, now.saturating_duration_since(session.heard_at?)))
            })
            .collect()
    }

    /// Extends every lease, because the leader's own clock was late or many workers connect.
    pub(super) fn extend_leases(&mut self, by: Duration) {
        for session in self.by_worker.values_mut() {
            session.believed_until += by;
        }
    }

    /// Returns the workers whose leases have run out. Each is returned once, until
    /// [`Sessions::retry_expiry`].
    pub(super) fn take_expired(&mut self, now: Instant) -> Vec<WorkerEpoch> {
        self.looked_at = Some(now);
        if self.valid_until.is_some_and(|until| now < until) {
            return Vec::new();
        }
        let mut expired = Vec::new();
        // No lease that begins or is renewed from now on runs out before this.
        let mut valid_until = now + self.lease;
        for (&worker, session) in &mut self.by_worker {
            if session.expiring {
                continue;
            }
            if session.believed_until > now {
                valid_until = valid_until.min(session.believed_until);
                continue;
            }
            session.expiring = true;
            expired.push(WorkerEpoch {
                worker,
                epoch: session.epoch,
            });
        }
        self.valid_until = Some(valid_until);
        expired
    }

    /// Makes a worker's expiry due again, because it was not committed. Does nothing if the lease
    /// was renewed.
    pub(super) fn retry_expiry(&mut self, worker: WorkerEpoch) {
        if let Some(session) = self.session_mut(worker) {
            session.expiring = false;
            self.valid_until = None;
        }
    }

    pub(super) fn waiting(&self) -> usize {
        self.by_worker
            .values()
            .filter(|session| session.waiter.is_some())
            .count()
    }

    pub(super) fn len(&self) -> usize {
        self.by_worker.len()
    }

    fn session(&self, worker: WorkerEpoch) -> Option<&Session> {
        self.by_worker
            .get(&worker.worker)
            .filter(|session| session.epoch == worker.epoch)
    }

    fn session_mut(&mut self, worker: WorkerEpoch) -> Option<&mut Session> {
        self.by_worker
            .get_mut(&worker.worker)
            .filter(|session| session.epoch == worker.epoch)
    }
}
