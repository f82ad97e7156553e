//! A job: its specification and its progress.
//!
//! ```text
//!         +---------------- next step ---------------+
//!         v        +----- again: next round -----+   |
//!   plan --sealed--> work (maps and reduces) --> close --> commit --> Succeeded
//!     \____________________\______________________\___________\----> Failed
//!      \____________________\______________________\----> Cancelled (not while
//!                                                             a commit can go on)
//! ```
//!
//! A retry of a failed or cancelled job plans the unfinished round again.
//!
//! The plan of a step may append stages. Each is a round of work. A task of theirs may send the job
//! back to the plan.
//!
//! If a step has no close, the job goes from work directly to the next step or to the commit. If a
//! block of the round's output is lost, a close goes back to work. Only open rounds have task
//! tables. Earlier rounds leave their output, their broadcast and a line in the history.
//!
//! A thousand ended jobs must stay small, so only the last few that failed keep their tables.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use vivat_shared::attempt::{Counters, OutputIdentity, SkippedRecord};
use vivat_shared::cause::JobFailure;
use vivat_shared::identity::Name;
use vivat_shared::ids::{AttemptId, DatasetId, JobId, RoundId, TaskId, TaskKind, WorkerEpoch};
use vivat_shared::job::{
    HostIdentity, JobSpec, OutputLocation, StepInput, StepKind, StepSpec, Visibility,
};
use vivat_shared::logs::log_dataset;
use vivat_shared::stage::StageOutline;
use vivat_shared::view::{AttemptCounts, JobState, RoundView, TaskCounts};

use super::history::History;
use super::logs::Logs;
use super::notice::Notice;
use super::output::DatasetOutput;
use super::resume::{Resume, SumsBefore};
use super::reuse::Reuse;
use super::round::Round;
use super::stages::Stages;
use super::tasks::TaskTable;
use super::timeline::Span;
use super::times::RunTimes;

/// What an active job is doing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// Its plan is not sealed.
    Plan,
    /// Maps and reduces.
    Work,
    /// All reduces are done, and the close task decides whether another round follows.
    Close,
    /// All rounds are done, and the commit task makes the output visible.
    Commit,
}

/// How a job ended. Final (S3), unless somebody asks for a retry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobEnd {
    /// The output is visible.
    Succeeded,
    /// The output is not visible.
    Failed(Box<JobFailure>),
    /// A user cancelled the job.
    Cancelled,
}

/// The broadcast of the last closed round, which the next round's tasks read as extra input.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum StoredBroadcast {
    /// No broadcast.
    #[default]
    Nothing,
    /// A small broadcast, kept in the state.
    Inline(Arc<[u8]>),
    /// A larger broadcast, kept in an unnamed dataset that the job reads.
    Stored(DatasetId),
}

impl StoredBroadcast {
    /// Returns its dataset, if it has one.
    #[must_use]
    pub fn dataset(&self) -> Option<DatasetId> {
        match self {
            Self::Stored(dataset) => Some(*dataset),
            Self::Nothing | Self::Inline(_) => None,
        }
    }
}

/// The part of a job that exists until it ends.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Active {
    /// The current phase.
    pub phase: Phase,
    /// The current round.
    pub(super) round: Round,
    /// The commit task. Never granted if the output is a dataset.
    pub commit: TaskTable,
    /// The round's output so far, if it writes into a dataset.
    pub output: Option<DatasetOutput>,
    /// The dataset for a broadcast that is too large to be kept in the state. Reserved when the
    /// close begins, or the plan of stages.
    pub close_output: Option<DatasetId>,
    /// The broadcast that the round reads in addition to its input.
    pub handed_on: StoredBroadcast,
    /// The outputs of earlier steps that the current step or a later one reads, by step.
    pub kept: BTreeMap<u16, DatasetId>,
    /// The output of the last step's last round, which the commit copies to its destination.
    pub written: Option<DatasetId>,
    /// What the first plan found at the output's destination. The commit may replace only this.
    pub replaces: Option<OutputIdentity>,
    /// Granted attempts.
    pub running: u32,
    /// Attempts of the current round that ended without a result. Only the earliest are kept.
    pub(crate) mishaps: Vec<Span>,
    #[serde(skip)]
    pub(crate) run_times: RunTimes,
    /// The cluster's age at the last grant of a map to a worker that has the map's block. Before
    /// such a grant, the age when the maps began.
    pub local_age_ms: u64,
    /// The job's counters when the current round began.
    pub before: SumsBefore,
    /// Attempt numbers start above this value. It is greater than 0 after a retry.
    pub numbers_from: u16,
    /// A commit attempt with an unknown result, left from before a retry.
    pub unsettled: Option<AttemptId>,
    /// What the step's plan has appended. Snapshots have it in their list of added fields.
    #[serde(skip)]
    pub stages: Stages,
    /// What workers have seen differently. Snapshots have it in the same list, like the next two.
    #[serde(skip)]
    pub(crate) opinions: super::Opinions,
    /// Set while a store is away.
    #[serde(skip)]
    pub store_wait: Option<super::StoreWait>,
    /// The worker of the last grant, if others cannot read its data. So no other can run the job.
    #[serde(skip)]
    pub(crate) unreadable_runner: Option<vivat_shared::ids::WorkerId>,
}

/// What remains of a job that has ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ended {
    /// How it ended.
    pub end: JobEnd,
    /// When it ended, in milliseconds since 1970.
    pub at_ms: u64,
    /// Its last round.
    pub round: RoundId,
    /// Map tasks of that round.
    pub maps: TaskCounts,
    /// Reduce tasks of that round.
    pub reduces: TaskCounts,
    /// A commit attempt whose result is unknown. The output may then be visible even if the job did
    /// not succeed.
    pub unsettled_commit: Option<AttemptId>,
    /// What a retry starts from; `None` if the job succeeded.
    pub resume: Option<Box<Resume>>,
}

/// Whether a job has ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Life {
    /// It has not ended.
    Active(Box<Active>),
    /// It has ended, for good unless it is retried.
    Ended(Box<Ended>),
}

/// A job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    /// Its id.
    pub id: JobId,
    /// The idempotency key that it was submitted with.
    pub key: Arc<str>,
    /// Its owner; `None` in an unsecured cluster.
    pub owner: Option<Name>,
    /// Its specification. Never changes (S14).
    pub spec: Arc<JobSpec>,
    /// The specification's encoded size when the job was accepted.
    pub spec_bytes: u32,
    /// The datasets that its inputs name, in their order. Empty after it has ended.
    pub datasets: Vec<DatasetId>,
    /// The datasets that its side files name, in their order. Empty after it has ended.
    pub side_datasets: Vec<DatasetId>,
    /// The machine that its plain paths refer to.
    pub host: Option<HostIdentity>,
    /// When it was accepted, in milliseconds since 1970.
    pub submitted_at_ms: u64,
    /// The cluster's age when it was accepted. Times of its attempts count from here.
    pub submitted_age_ms: u64,
    /// When its first attempt was granted.
    pub started_at_ms: Option<u64>,
    /// Numbers of attempts over all rounds.
    pub counts: AttemptCounts,
    /// Sums of the counters of accepted attempts. Each task counts once.
    pub counters: Counters,
    /// Size of the input, from the first plan.
    pub input_bytes: u64,
    /// Finished rounds.
    pub history: History,
    /// Number of records that were skipped.
    pub skipped_records: u64,
    /// The first records that were skipped.
    pub skipped: Vec<SkippedRecord>,
    /// Attempts that failed or left a log.
    pub logs: Logs,
    /// How often it has ended.
    pub endings: u32,
    /// The notification about its last end, if the job asks for one.
    pub notice: Option<Notice>,
    /// How often it was retried.
    pub retries: u32,
    /// The key of the last retry.
    pub retry_key: Option<Arc<str>>,
    /// The cluster's age when it was accepted or last retried. Its time limit counts from here.
    pub begun_age_ms: u64,
    /// The highest attempt number of the finished rounds.
    pub numbers: u16,
    /// Whether it has ended.
    pub life: Life,
    /// How often all reduces of a round began again (S16). Snapshots have it in their list of added
    /// fields.
    #[serde(skip)]
    pub reduce_resets: u32,
    /// What it remembers for retries. Snapshots have it in their list of added fields.
    #[serde(skip)]
    pub reuse: Reuse,
    /// The stages of each step's latest plan. Snapshots have them in their list of added fields.
    #[serde(skip)]
    pub outline: Arc<[StageOutline]>,
    /// The stage in which it has failed or was cancelled. Snapshots have it in the same list.
    #[serde(skip)]
    pub stopped_stage: Option<RoundView>,
    /// The lifetime that its result gets, if that is a dataset.
    #[serde(skip)]
    pub result_lifetime: super::Lifetime,
    /// Its details. Snapshots have them in their list of added fields.
    #[serde(skip)]
    pub reported: super::Reported,
    /// What later plans of its current step can use. Snapshots have it in the same list.
    #[serde(skip)]
    pub(crate) kept_stages: super::KeptStages,
}

impl Active {
    /// Returns the state at the beginning of a round. Its attempts are numbered after
    /// `numbers_from`.
    pub(crate) fn new(id: RoundId, spec: &JobSpec, age_ms: u64, numbers_from: u16) -> Self {
        let step = spec.steps.get(usize::from(id.step));
        let reducers = step.map_or(1, |step| step.reducers);
        Self {
            phase: Phase::Plan,
            round: Round::new(id, reducers, age_ms, numbers_from),
            commit: TaskTable::new(1, numbers_from),
            output: None,
            close_output: None,
            handed_on: StoredBroadcast::Nothing,
            kept: BTreeMap::new(),
            written: None,
            replaces: None,
            running: 0,
            mishaps: Vec::new(),
            run_times: RunTimes::default(),
            local_age_ms: 0,
            before: SumsBefore::default(),
            numbers_from,
            unsettled: None,
            stages: Stages::default(),
            opinions: super::Opinions::default(),
            store_wait: None,
            unreadable_runner: None,
        }
    }

    /// Returns the current round.
    #[must_use]
    pub fn round(&self) -> &Round {
        &self.round
    }

    pub(crate) fn round_mut(&mut self) -> &mut Round {
        &mut self.round
    }

    pub(crate) fn into_round(self) -> Round {
        self.round
    }

    /// Returns the job's intermediate datasets that it still reads. They are deleted with the job.
    pub(crate) fn owned(&self) -> impl Iterator<Item = DatasetId> {
        let others = self.written.into_iter().chain(self.handed_on.dataset());
        let others = others.chain(self.stages.owned());
        self.kept.values().copied().chain(others)
    }

    /// Returns the outputs that it writes into and that are not datasets yet.
    pub(crate) fn outputs(&self) -> impl Iterator<Item = DatasetId> {
        let outputs = self.round_outputs().map(|output| output.dataset);
        outputs.chain(self.close_output)
    }

    /// Returns the table that contains a task, if the task belongs to an open round.
    #[must_use]
    pub fn table(&self, task: TaskId) -> Option<&TaskTable> {
        let round = self.round();
        if task.round != round.id {
            let early = self.open_round(task.round)?.round;
            return (task.kind == TaskKind::Reduce).then_some(&early.reduces);
        }
        match task.kind {
            TaskKind::Plan => Some(&round.planning),
            TaskKind::Map => Some(&round.maps),
            TaskKind::Reduce => Some(&round.reduces),
            TaskKind::Close => Some(&round.close),
            TaskKind::Commit => Some(&self.commit),
            TaskKind::Notify => None,
        }
    }

    pub(crate) fn table_mut(&mut self, task: TaskId) -> Option<&mut TaskTable> {
        if task.round != self.round().id {
            let early = self.open_round_mut(task.round)?.round;
            return (task.kind == TaskKind::Reduce).then_some(&mut early.reduces);
        }
        match task.kind {
            TaskKind::Plan => Some(&mut self.round_mut().planning),
            TaskKind::Map => Some(&mut self.round_mut().maps),
            TaskKind::Reduce => Some(&mut self.round_mut().reduces),
            TaskKind::Close => Some(&mut self.round_mut().close),
            TaskKind::Commit => Some(&mut self.commit),
            TaskKind::Notify => None,
        }
    }

    /// Returns true if tasks of this kind may be granted in the current phase.
    #[must_use]
    pub fn wants(&self, kind: TaskKind) -> bool {
        match kind {
            TaskKind::Plan => self.phase == Phase::Plan,
            TaskKind::Map | TaskKind::Reduce => self.phase == Phase::Work,
            TaskKind::Close => self.phase == Phase::Close,
            TaskKind::Commit => self.phase == Phase::Commit,
            TaskKind::Notify => false,
        }
    }

    /// Returns true if this attempt is granted to this worker (S4).
    #[must_use]
    pub fn is_live(&self, attempt: AttemptId, worker: WorkerEpoch) -> bool {
        self.table(attempt.task)
            .is_some_and(|table| table.is_live(attempt.task.index, attempt.number, worker))
    }

    /// Returns the highest attempt number of the open rounds.
    pub(crate) fn highest_number(&self) -> u16 {
        let numbers = self.tables().map(|(.., table)| table.highest_granted());
        numbers.fold(0, u16::max)
    }

    /// Returns all granted attempts.
    #[must_use]
    pub fn live(&self) -> Vec<(AttemptId, WorkerEpoch)> {
        self.tables()
            .flat_map(|(round, kind, table)| {
                table.running().map(move |(index, running)| {
                    let task = TaskId { round, kind, index };
                    let number = running.number;
                    (AttemptId { task, number }, running.worker)
                })
            })
            .collect()
    }

    /// Returns true if a commit attempt was ever granted. It may have made the output visible, so
    /// the job can't simply be cancelled any more.
    #[must_use]
    pub fn is_committing(&self) -> bool {
        self.commit.was_granted(0)
    }

    /// Returns true if a task could be granted now.
    #[must_use]
    pub fn has_grantable(&self) -> bool {
        let round = self.round_to_grant();
        match self.phase {
            Phase::Plan => round.planning.next_idle(0).is_some(),
            Phase::Work => {
                round.maps.next_idle(0).is_some()
                    || (round.may_fetch() && round.reduces.next_idle(0).is_some())
            }
            Phase::Close => round.close.next_idle(0).is_some(),
            Phase::Commit => self.commit.next_idle(0).is_some(),
        }
    }
}

impl Job {
    /// Returns its state as users see it.
    #[must_use]
    pub fn state(&self) -> JobState {
        match &self.life {
            Life::Active(_) if self.started_at_ms.is_none() => JobState::Queued,
            Life::Active(_) => JobState::Running,
            Life::Ended(ended) => match ended.end {
                JobEnd::Succeeded => JobState::Succeeded,
                JobEnd::Failed(_) => JobState::Failed,
                JobEnd::Cancelled => JobState::Cancelled,
            },
        }
    }

    /// Returns the active part; `None` if the job has ended.
    #[must_use]
    pub fn active(&self) -> Option<&Active> {
        match &self.life {
            Life::Active(active) => Some(active),
            Life::Ended(_) => None,
        }
    }

    pub(crate) fn active_mut(&mut self) -> Option<&mut Active> {
        match &mut self.life {
            Life::Active(active) => Some(active),
            Life::Ended(_) => None,
        }
    }

    /// Returns the cluster's age at which its time limit is reached.
    #[must_use]
    pub fn deadline_age_ms(&self) -> Option<u64> {
        let timeout_ms = self.spec.timeout_ms?;
        Some(self.begun_age_ms.saturating_add(timeout_ms))
    }

    /// Returns the milliseconds from the job's submission to the cluster's age `age_ms`. Saturates
    /// at `u32::MAX` (49 days).
    #[must_use]
    pub fn since_submission_ms(&self, age_ms: u64) -> u32 {
        u32::try_from(age_ms.saturating_sub(self.submitted_age_ms)).unwrap_or(u32::MAX)
    }

    /// Returns the datasets that must not be deleted (S15): the input of a job that has not ended,
    /// its intermediate datasets, those kept for a retry, and its logs.
    pub(crate) fn reads(&self) -> BTreeSet<DatasetId> {
        let given = self.datasets.iter().chain(&self.side_datasets).copied();
        let owned = self.active().into_iter().flat_map(Active::owned);
        let kept = self.resume().into_iter().flat_map(Resume::owned);
        let logs = self.logs.stored.then(|| log_dataset(self.id));
        let uploads = self
            .resume()
            .into_iter()
            .flat_map(|resume| resume.uploads.iter().copied());
        given
            .chain(owned)
            .chain(kept)
            .chain(self.kept_stages.datasets())
            .chain(uploads)
            .chain(logs)
            .collect()
    }

    /// Returns what a retry would start from.
    #[must_use]
    pub fn resume(&self) -> Option<&Resume> {
        match &self.life {
            Life::Active(_) => None,
            Life::Ended(ended) => ended.resume.as_deref(),
        }
    }

    pub(crate) fn resume_mut(&mut self) -> Option<&mut Resume> {
        match &mut self.life {
            Life::Active(_) => None,
            Life::Ended(ended) => ended.resume.as_deref_mut(),
        }
    }

    /// Returns its current or last round.
    #[must_use]
    pub fn round_id(&self) -> RoundId {
        match &self.life {
            Life::Active(active) => active.round().id,
            Life::Ended(ended) => ended.round,
        }
    }

    /// Returns the sums over everything accepted so far.
    pub(crate) fn sums(&self) -> SumsBefore {
        SumsBefore {
            counters: self.counters.clone(),
            skipped_records: self.skipped_records,
        }
    }

    /// Returns true if some tasks of its current round read several files.
    #[must_use]
    pub fn combines_files(&self) -> bool {
        let plan = self
            .active()
            .and_then(|active| active.round().plan.as_ref());
        plan.is_some_and(|plan| plan.combines_files())
    }

    /// Returns the output of an earlier step that its current step reads; `None` if the step reads
    /// the job's input.
    #[must_use]
    pub fn step_read(&self) -> Option<DatasetId> {
        match self.current_step()?.input {
            StepInput::Job => None,
            StepInput::Step(read) => self.active()?.kept.get(&read).copied(),
        }
    }

    /// Returns the step of its current round.
    #[must_use]
    pub fn current_step(&self) -> Option<&StepSpec> {
        let step = self.active()?.round().id.step;
        self.spec.steps.get(usize::from(step))
    }

    /// Returns the kind of the step of its current round.
    #[must_use]
    pub fn current_kind(&self) -> Option<StepKind> {
        self.current_step().map(StepSpec::kind)
    }

    /// Returns true if a round belongs to a step with stages.
    #[must_use]
    pub fn has_stages(&self, round: RoundId) -> bool {
        let step = self.spec.steps.get(usize::from(round.step));
        step.is_some_and(StepSpec::has_stages)
    }
}

/// Returns the machines that a specification's plain paths refer to, each once.
pub(crate) fn hosts(spec: &JobSpec) -> Vec<&HostIdentity> {
    let output = match &spec.output {
        OutputLocation::Directory { visibility, .. } => Some(visibility),
        OutputLocation::Dataset { .. } | OutputLocation::Objects { .. } => None,
    };
    let mut hosts: Vec<&HostIdentity> = spec
        .inputs_and_side_files()
        .map(|input| &input.visibility)
        .chain(output)
        .filter_map(|visibility| match visibility {
            Visibility::Everyone => None,
            Visibility::Host(host) => Some(host),
        })
        .collect();
    hosts.sort();
    hosts.dedup();
    hosts
}

/// Returns true if the rounds of a step write into a dataset. In the last step, they only do so if
/// it has a close, which reads their output, or if the job's output is a dataset.
pub(crate) fn writes_dataset(spec: &JobSpec, step: usize) -> bool {
    let is_last = step + 1 >= spec.steps.len();
    let closes = spec.steps.get(step).is_some_and(|step| step.closes);
    !is_last || closes || matches!(spec.output, OutputLocation::Dataset { .. })
}
