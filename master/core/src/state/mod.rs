//! The replicated state.
//!
//! Jobs and workers are behind `Arc`, and writing to one copies it if a clone of the state still
//! uses it. So cloning the state for a snapshot costs one pointer for each, and later commands
//! don't change the clone. The maps beside them are indexes, which can be derived from the jobs and
//! workers. `invariants` checks that they agree.

mod admission;
mod chain;
pub(crate) mod charges;
pub(crate) mod clock;
mod column;
pub(crate) mod credit;
mod dataset;
mod directory;
mod history;
mod idle;
pub mod job;
mod kept_keys;
mod kept_stages;
mod keys;
mod logs;
mod member_keys;
mod notice;
pub mod open_rounds;
mod opinions;
pub(crate) mod outages;
mod output;
mod owner_limits;
mod owners;
mod reliance;
mod repeats;
mod reported;
mod resume;
mod reuse;
mod round;
pub(crate) mod running_limit;
mod schedules;
pub(crate) mod secrets;
mod shares;
mod sizes;
mod stages;
mod store_wait;
mod tasks;
mod throughput;
pub(crate) mod timeline;
pub(crate) mod times;
mod value;
mod worker;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use vivat_shared::features::Feature;
use vivat_shared::ids::{
    AttemptId, ClusterId, DatasetId, Epoch, JobId, Seat, TaskKind, WorkerEpoch, WorkerId,
};
use vivat_shared::logs::job_of_log_dataset;
use vivat_shared::submission::Submission;

pub use admission::{Admission, Member, Token};
pub use credit::Credit;
pub use dataset::{BlockRow, BlockTable, Dataset, FileList, Lifetime, Sealed};
pub use directory::Directory;
pub use history::History;
pub use job::{Active, Ended, Job, JobEnd, Life, Phase, StoredBroadcast};
pub use kept_keys::{KeptKeys, KeyHash};
pub(crate) use kept_stages::{FinishedStage, KeptStages};
pub(crate) use keys::indexed_key;
pub use logs::{LogRow, Logs};
pub use member_keys::MemberKey;
pub use notice::{Notice, NoticeStage};
pub(crate) use opinions::{Claim, Opinion, Opinions, must_not_repeat, others_to_ask, runs_once};
pub use output::DatasetOutput;
pub use owner_limits::OwnerLimits;
pub(crate) use owners::turn_of;
pub use owners::{Lane, Owners, Turn, Usage};
pub use reliance::{Answer, HealthRecords, Objection, Observed, Occasion, Presence, Reliance};
pub(crate) use reliance::{OWN_DRAIN_DEADLINE_MS, Overruling};
pub use repeats::Repeats;
pub use reported::Reported;
pub use resume::{Resume, SumsBefore};
pub use reuse::{KeptTasks, Reuse};
pub use round::{Plan, PlanDraft, Round, Suspicion};
pub(crate) use schedules::{ActiveRun, JobOrigin, Memory, Outcome, QueuedRun, TimeRange};
pub use schedules::{PAUSED_BY_HAND, RunCounts, Schedule, Schedules, Syntax};
pub use shares::Shares;
pub use sizes::Shortage;
pub(crate) use sizes::{shortage_of, worker_size};
pub(crate) use stages::PlanRelease;
pub use stages::Stages;
pub use store_wait::{StoreGate, StoreWait};
pub use tasks::{AttemptLoss, Running, TaskState, TaskTable};
pub use throughput::Throughput;
pub use value::{Value, Values};
pub(crate) use value::{ValueWrite, charge};
pub use worker::Worker;

use crate::command::{Applied, LeaderRecord, Rejection, SeatChange};
use crate::level::Level;
use crate::limits::HASH_POINT_ENTRIES;

/// The chained hash at an index that is a multiple of [`HASH_POINT_ENTRIES`]. Replicas compare it
/// (S8).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct HashPoint {
    /// Log index; 0 before the first such point.
    pub index: u64,
    /// Hash over every reply and event up to it.
    pub hash: u64,
}

/// The replicated state.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct State {
    pub(crate) applied_index: u64,
    pub(crate) now_ms: u64,
    pub(crate) age_ms: u64,
    pub(crate) term: u64,
    pub(crate) cluster: Option<ClusterId>,
    pub(crate) leader: Option<LeaderRecord>,
    pub(crate) chain: u64,
    hash_point: HashPoint,
    /// The highest ids used so far. Ids are never used twice.
    pub(crate) last_job: u64,
    pub(crate) last_worker: u32,
    pub(crate) last_epoch: u64,
    pub(crate) last_loss: u64,
    pub(crate) jobs: BTreeMap<JobId, Arc<Job>>,
    pub(crate) workers: BTreeMap<WorkerId, Arc<Worker>>,
    pub(crate) directory: Directory,
    pub(crate) values: Values,
    pub(crate) timeline: timeline::Timeline,
    pub(crate) admission: Admission,
    /// The planned changes of seats.
    pub(crate) seats: BTreeMap<Seat, SeatChange>,
    // Indexes.
    pub(crate) keys: BTreeMap<Arc<str>, JobId>,
    pub(crate) active: BTreeSet<JobId>,
    pub(crate) ended: VecDeque<JobId>,
    pub(crate) owners: Owners,
    pub(crate) timeouts: BTreeSet<(u64, JobId)>,
    pub(crate) suspected: BTreeSet<JobId>,
    /// Jobs with a pending notification.
    pub(crate) owed: BTreeSet<JobId>,
    pub(crate) uids: BTreeMap<Arc<str>, WorkerId>,
    pub(crate) lost: BTreeMap<u64, WorkerId>,
    /// Bytes of all jobs' specifications.
    pub(crate) spec_bytes: u64,
    /// What masters may write. This struct's derived encoding is snapshot format 8, which lacks
    /// this field and those after it; see [`crate::snapshot`].
    #[serde(skip)]
    pub(crate) level: Level,
    /// What users typed for their jobs, if the client reported it.
    #[serde(skip)]
    pub(crate) submissions: BTreeMap<JobId, Arc<Submission>>,
    /// Lost workers that had been drained, so nothing was lost with them.
    #[serde(skip)]
    pub(crate) stopped: BTreeSet<WorkerId>,
    /// The shares of datasets and jobs.
    #[serde(skip)]
    pub(crate) shares: Shares,
    /// What is wrong with registered workers.
    #[serde(skip)]
    pub(crate) health: HealthRecords,
    /// When a cluster of an earlier release got level 5, in milliseconds since 1970; otherwise 0.
    #[serde(skip)]
    pub(crate) upgraded_at_ms: u64,
    /// The last entry of the backup that was restored last; 0 if none was, or below level 7.
    #[serde(skip)]
    pub(crate) restored_index: u64,
    #[serde(skip)]
    pub(crate) kept_keys: KeptKeys,
    #[serde(skip)]
    pub(crate) schedules: Schedules,
    #[serde(skip)]
    pub(crate) owner_limits: OwnerLimits,
    /// Workers of 0.1.0. An index that is derived when a snapshot is read.
    #[serde(skip)]
    pub(crate) older_workers: BTreeSet<WorkerId>,
    /// Jobs written since the last entry, with their usage as `owners` has counted it. Empty
    /// between entries.
    #[serde(skip)]
    touched: BTreeMap<JobId, Usage>,
}

impl State {
    /// The state before the first entry.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the index of the last entry that was applied or noted.
    #[must_use]
    pub fn applied_index(&self) -> u64 {
        self.applied_index
    }

    /// Returns the leader's wall clock at the last entry, in milliseconds since 1970. It may go
    /// back.
    #[must_use]
    pub fn now_ms(&self) -> u64 {
        self.now_ms
    }

    /// Returns the cluster's age at the last entry, in milliseconds. It never goes back.
    #[must_use]
    pub fn age_ms(&self) -> u64 {
        self.age_ms
    }

    /// Returns the current leader's term.
    #[must_use]
    pub fn term(&self) -> u64 {
        self.term
    }

    /// Returns the cluster's id, once it has one.
    #[must_use]
    pub fn cluster(&self) -> Option<ClusterId> {
        self.cluster
    }

    /// Returns the leader that opened the term.
    #[must_use]
    pub fn leader(&self) -> Option<&LeaderRecord> {
        self.leader.as_ref()
    }

    /// Returns the level, which says what the masters may write.
    #[must_use]
    pub fn level(&self) -> Level {
        self.level
    }

    /// Returns what the user typed for a job; `None` if the client didn't report it.
    #[must_use]
    pub fn submission(&self, job: JobId) -> Option<&Submission> {
        self.submissions.get(&job).map(Arc::as_ref)
    }

    /// Returns a job, even if it has ended.
    #[must_use]
    pub fn job(&self, job: JobId) -> Option<&Job> {
        self.jobs.get(&job).map(Arc::as_ref)
    }

    /// Returns all jobs in the order of their submission.
    pub fn jobs(&self) -> impl DoubleEndedIterator<Item = &Job> {
        self.jobs.values().map(Arc::as_ref)
    }

    /// Returns a worker, even if it is lost.
    #[must_use]
    pub fn worker(&self, worker: WorkerId) -> Option<&Worker> {
        self.workers.get(&worker).map(Arc::as_ref)
    }

    /// Returns all workers that are remembered.
    pub fn workers(&self) -> impl Iterator<Item = &Worker> {
        self.workers.values().map(Arc::as_ref)
    }

    /// Returns true if a worker is gone and was drained before, so that nothing was lost with it.
    #[must_use]
    pub fn has_stopped(&self, worker: WorkerId) -> bool {
        self.stopped.contains(&worker)
    }

    /// Returns what is wrong with registered workers.
    #[must_use]
    pub fn health(&self) -> &HealthRecords {
        &self.health
    }

    /// Returns the earliest expiry after which an admin's identity is still renewed, if any is.
    #[must_use]
    pub fn renews_admins_since_ms(&self) -> Option<u64> {
        (self.level >= Level::V0_6).then_some(self.upgraded_at_ms)
    }

    /// Returns the directory of datasets.
    #[must_use]
    pub fn directory(&self) -> &Directory {
        &self.directory
    }

    /// Returns the schedules.
    #[must_use]
    pub fn schedules(&self) -> &Schedules {
        &self.schedules
    }

    /// Returns the named values.
    #[must_use]
    pub fn values(&self) -> &Values {
        &self.values
    }

    /// Returns the tokens, the party and the members.
    #[must_use]
    pub fn admission(&self) -> &Admission {
        &self.admission
    }

    /// Returns the planned changes of the masters' seats. Seats that are not listed stay as they
    /// are.
    #[must_use]
    pub fn seats(&self) -> &BTreeMap<Seat, SeatChange> {
        &self.seats
    }

    /// Returns what each owner's jobs use.
    #[must_use]
    pub fn owners(&self) -> &Owners {
        &self.owners
    }

    /// Returns the limits on owners' slots and stored bytes.
    #[must_use]
    pub fn owner_limits(&self) -> &OwnerLimits {
        &self.owner_limits
    }

    /// Returns the number of the newest job. The next job gets the number after it.
    #[must_use]
    pub fn last_job(&self) -> u64 {
        self.last_job
    }

    /// Returns true if a dataset existed and will never exist again, so its blocks may be deleted
    /// (S15). A job's log dataset is not gone before the job is forgotten, even if it was never
    /// recorded.
    #[must_use]
    pub fn is_gone(&self, dataset: DatasetId) -> bool {
        match job_of_log_dataset(dataset) {
            Some(job) => job.0 <= self.last_job && !self.jobs.contains_key(&job),
            None => self.directory.is_gone(dataset),
        }
    }

    /// Returns true if running attempts may still write blocks of a dataset that is already
    /// recorded. This is true for the logs of a running job.
    #[must_use]
    pub fn still_grows(&self, dataset: DatasetId) -> bool {
        job_of_log_dataset(dataset).is_some_and(|job| self.active.contains(&job))
    }

    /// Returns true if a worker's epoch is current.
    #[must_use]
    pub fn is_registered(&self, worker: WorkerId) -> bool {
        self.worker(worker).is_some_and(Worker::is_registered)
    }

    /// Returns a worker's current epoch; `None` if it is lost or unknown.
    #[must_use]
    pub fn current_epoch(&self, worker: WorkerId) -> Option<Epoch> {
        self.worker(worker)
            .filter(|worker| worker.is_registered())
            .map(|worker| worker.epoch)
    }

    /// Returns true if only the commit can still end this job (S11). This is the case while a
    /// commit attempt is granted. It is also the case after that attempt was lost, if a worker can
    /// run another attempt to find out what the lost one did. If no worker can, or the store is
    /// away, the job may be cancelled or failed even though its output may be visible; otherwise it
    /// would never end.
    #[must_use]
    pub fn is_past_recall(&self, job: &Job) -> bool {
        job.active().is_some_and(|active| {
            let next = |worker: &Worker| self.may_grant_to(worker, job);
            let can_find_out = active.store_wait.is_none() && self.workers().any(next);
            active.is_committing() && (!active.commit.live(0).is_empty() || can_find_out)
        })
    }

    /// Returns true if a granted attempt is a reduce that only fetches segments, because some maps
    /// are not done. Such a reduce occupies no slot.
    pub(crate) fn only_fetches(&self, attempt: AttemptId) -> bool {
        attempt.task.kind == TaskKind::Reduce
            && self
                .job(attempt.job())
                .and_then(Job::active)
                .is_some_and(|active| !active.round().maps.all_completed())
    }

    /// Returns true if this attempt to report a job's end is granted to this worker now (S4).
    #[must_use]
    pub fn is_telling(&self, attempt: AttemptId, worker: WorkerEpoch) -> bool {
        let id = attempt.job();
        attempt.task.kind == TaskKind::Notify
            && self.check_worker(worker).is_ok()
            && self
                .job(id)
                .and_then(|job| job.notice.as_ref()?.live(id))
                .is_some_and(|live| live == (attempt, worker))
    }

    /// Records an entry without commands, such as a blank one or a change of the membership.
    pub fn note_index(&mut self, index: u64) {
        self.seal(index, &Applied::default());
    }

    /// Ends an entry: updates the indexes and extends the hash chain.
    pub(crate) fn seal(&mut self, index: u64, applied: &Applied) {
        assert!(
            index > self.applied_index,
            "S8: entry {index} after entry {}",
            self.applied_index
        );
        self.reindex();
        self.applied_index = index;
        self.chain = chain::link(self.level, self.chain, index, applied);
        if index.is_multiple_of(HASH_POINT_ENTRIES) {
            self.hash_point = HashPoint {
                index,
                hash: self.chain,
            };
        }
    }

    /// Returns the chained hash at the last multiple of [`HASH_POINT_ENTRIES`].
    #[must_use]
    pub fn hash_point(&self) -> HashPoint {
        self.hash_point
    }

    /// Returns how many bytes of memory a job's tasks take, without the plan's paths and names.
    #[must_use]
    pub fn task_memory_bytes(&self, job: JobId) -> u64 {
        let Some(active) = self.job(job).and_then(Job::active) else {
            return 0;
        };
        let round = active.round();
        let splits = round.plan.as_ref().map_or(0, |plan| {
            plan.splits.capacity() * size_of::<vivat_shared::attempt::SplitRange>()
        });
        let sizes = round.sizes.len();
        let tables = round.maps.memory_bytes() + round.reduces.memory_bytes();
        tables + round.repeats.memory_bytes() + (splits + sizes) as u64
    }

    /// Returns a job for writing. Its turn is computed again when the entry ends.
    pub(crate) fn job_mut(&mut self, id: JobId) -> Option<&mut Job> {
        let job = self.jobs.get_mut(&id)?;
        if let Entry::Vacant(untouched) = self.touched.entry(id) {
            untouched.insert(Usage::from_job(job));
            if let Some(turn) = turn_of(job) {
                self.owners.remove_turn(&job.owner, &turn);
            }
        }
        Some(Arc::make_mut(job))
    }

    /// Returns the active part of a job for writing.
    pub(crate) fn active_mut(&mut self, id: JobId) -> Option<&mut Active> {
        self.job_mut(id)?.active_mut()
    }

    pub(crate) fn insert_job(&mut self, job: Job) {
        let key = indexed_key(self.level, job.owner.as_ref(), &job.key);
        self.keys.insert(key, job.id);
        self.active.insert(job.id);
        self.spec_bytes += u64::from(job.spec_bytes);
        let usage = Usage::from_job(&job);
        self.owners.change(&job.owner, Usage::default(), usage);
        self.touched.insert(job.id, usage);
        if let Some(deadline_ms) = job.deadline_age_ms() {
            self.timeouts.insert((deadline_ms, job.id));
        }
        self.jobs.insert(job.id, Arc::new(job));
    }

    /// Removes an ended job and its key.
    pub(crate) fn remove_job(&mut self, id: JobId) {
        let Some(job) = self.jobs.remove(&id) else {
            return;
        };
        let key = indexed_key(self.level, job.owner.as_ref(), &job.key);
        if self.keys.get(&key) == Some(&id) {
            self.keys.remove(&key);
        } else {
            self.keys.remove(&job.key);
        }
        self.submissions.remove(&id);
        self.schedules.origins.remove(&id);
        self.shares.set_job(id, None);
        self.spec_bytes -= u64::from(job.spec_bytes);
        self.owed.remove(&id);
        if let Some(counted) = self.touched.remove(&id) {
            self.owners.change(&job.owner, counted, Usage::default());
        }
    }

    /// Adds a worker, or replaces the record of its previous registration.
    pub(crate) fn insert_worker(&mut self, worker: Worker) {
        if worker.has(Feature::Tickets) {
            self.older_workers.remove(&worker.id);
        } else {
            self.older_workers.insert(worker.id);
        }
        self.workers.insert(worker.id, Arc::new(worker));
    }

    /// Removes a worker that was lost.
    pub(crate) fn remove_worker(&mut self, id: WorkerId) -> Option<Arc<Worker>> {
        self.older_workers.remove(&id);
        self.workers.remove(&id)
    }

    /// Derives the index of older workers, which snapshots lack.
    pub(crate) fn index_workers(&mut self) {
        let older = self
            .workers()
            .filter(|worker| !worker.has(Feature::Tickets));
        self.older_workers = older.map(|worker| worker.id).collect();
    }

    pub(crate) fn worker_mut(&mut self, id: WorkerId) -> Option<&mut Worker> {
        self.workers.get_mut(&id).map(Arc::make_mut)
    }

    /// Removes an attempt from its worker's list.
    pub(crate) fn unlink(&mut self, attempt: AttemptId, worker: WorkerEpoch) {
        let Some(holder) = self.worker_mut(worker.worker) else {
            return;
        };
        if holder.epoch == worker.epoch {
            holder.running.remove(&attempt);
        }
    }

    fn reindex(&mut self) {
        for (id, counted) in std::mem::take(&mut self.touched) {
            let Some(job) = self.jobs.get(&id) else {
                continue;
            };
            self.owners
                .change(&job.owner, counted, Usage::from_job(job));
            if let Some(turn) = turn_of(job) {
                self.owners.add_turn(&job.owner, turn);
            }
            if job.notice.as_ref().is_some_and(Notice::is_owed) {
                self.owed.insert(id);
            } else {
                self.owed.remove(&id);
            }
            let suspects = job
                .active()
                .is_some_and(|active| !active.round().suspicions.is_empty());
            if suspects {
                self.suspected.insert(id);
            } else {
                self.suspected.remove(&id);
            }
        }
    }

    /// Refuses a command from the leader of another term. Otherwise a deposed leader could declare
    /// workers lost or grant attempts.
    pub(crate) fn check_term(&self, proposed: u64) -> Result<(), Rejection> {
        if proposed == self.term {
            return Ok(());
        }
        Err(Rejection::StaleTerm {
            proposed,
            current: self.term,
        })
    }

    /// Refuses a worker whose epoch is not current.
    pub(crate) fn check_worker(&self, worker: WorkerEpoch) -> Result<&Worker, Rejection> {
        let Some(known) = self.worker(worker.worker) else {
            return Err(Rejection::UnknownWorker(worker.worker));
        };
        if known.is_registered() && known.epoch == worker.epoch {
            return Ok(known);
        }
        Err(Rejection::StaleEpoch {
            worker,
            current: self.current_epoch(worker.worker),
        })
    }

    /// Refuses an attempt that is not granted to this worker now (S4).
    pub(crate) fn check_live(
        &self,
        attempt: AttemptId,
        worker: WorkerEpoch,
    ) -> Result<&Active, Rejection> {
        self.check_worker(worker)?;
        self.job(attempt.job())
            .and_then(Job::active)
            .filter(|active| active.is_live(attempt, worker))
            .ok_or(Rejection::StaleAttempt { attempt })
    }
}
