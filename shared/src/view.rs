//! What people and scripts see of jobs and workers: the answers to read requests as domain types.
//! The field names are part of the JSON interface.

use serde::{Deserialize, Serialize};

use crate::attempt::{Counters, Metrics, SkippedRecord};
use crate::cause::{FailureCause, JobFailure};
use crate::compat;
use crate::details::Details;
use crate::health::Health;
use crate::identity::Name;
use crate::ids::{AttemptId, Epoch, JobId, WorkerId};
use crate::notify::NotifyState;
use crate::sharing::SharedWith;
use crate::stage::StageOutline;
use crate::submission::Submission;

/// The worker label that names its release. Workers of 0.1.0 don't have it.
pub const RELEASE_LABEL: &str = "vivat";
/// The label that has the host name of a worker's machine.
pub const HOST_NAME_LABEL: &str = "vivat.host";

/// A job's state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum JobState {
    /// No attempt was granted yet.
    Queued,
    /// At least one attempt was granted.
    Running,
    /// The output is visible. Final.
    Succeeded,
    /// Final. [`JobView::failure`] says why.
    Failed,
    /// Final.
    Cancelled,
}

impl JobState {
    /// All states.
    pub const ALL: [Self; 5] = [
        Self::Queued,
        Self::Running,
        Self::Succeeded,
        Self::Failed,
        Self::Cancelled,
    ];

    /// Returns true if the state never changes again.
    #[must_use]
    pub fn is_final(self) -> bool {
        match self {
            Self::Queued | Self::Running => false,
            Self::Succeeded | Self::Failed | Self::Cancelled => true,
        }
    }

    /// The word in tables and JSON.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::Queued => "queued",
            Self::Running => "running",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
        }
    }
}

/// Tasks of one kind in the current round.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct TaskCounts {
    /// All tasks.
    pub total: u32,
    /// Waiting for a worker.
    pub idle: u32,
    /// Granted to a worker.
    pub running: u32,
    /// Done.
    pub completed: u32,
}

/// Tasks of the current round that were granted to a worker and wait there, for a slot or for
/// segments. Workers get tasks in advance, so that their slots are never idle.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct WaitingOnWorkers {
    /// Map tasks.
    pub maps: u32,
    /// Reduce tasks.
    pub reduces: u32,
}

/// What running attempts have done so far, by their heartbeats. A job's counters get it only when
/// the attempts are accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RunningCounts {
    /// Records or rows read.
    pub records: u64,
    /// Inputs of a step without a shuffle that have succeeded.
    pub inputs_succeeded: u64,
    /// Those that have failed.
    pub inputs_failed: u64,
}

/// Numbers of attempts of the whole job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct AttemptCounts {
    /// Granted, without those that were handed back before they began.
    pub started: u64,
    /// Accepted.
    pub succeeded: u64,
    /// Returned an error.
    pub failed: u64,
    /// Vanished with their workers.
    pub lost: u64,
    /// Stopped by the cluster.
    pub killed: u64,
    /// Granted for a task that had already been completed once.
    pub reruns_of_completed: u64,
}

/// Why the next attempt of a job isn't running. A waiting job always has one of these reasons.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum WaitReason {
    /// No worker is registered and alive.
    NoWorkers,
    /// Workers are alive, but none can read the job's paths.
    NoWorkerSeesPaths,
    /// All workers that could run it are draining.
    AllDraining,
    /// Every slot is busy, and attempts of other jobs come first.
    SlotsBusy,
    /// The task failed on, or crashed, every worker that could run it.
    WorkersExcluded,
    /// The job's input is only on workers that were lost a moment ago.
    InputAway,
    /// The workers that could run it take no work at this time of the day.
    OutsideHours,
    /// No worker has what its tasks need.
    NoResources,
    /// The job has as many attempts as its own limit allows.
    RunningLimit,
    /// No worker has all of the job's secrets for its owner.
    NoSecrets,
    /// An object store or a web server does not serve it.
    StoreAway,
    /// All its attempts have stalled, and no other worker has taken them over.
    Stalled,
    /// The limit on the slots of the job's owner leaves no room for it.
    OwnerLimit,
    /// All workers that could run it have a release that would leak its data.
    WorkersTooOld,
}

impl WaitReason {
    /// All reasons.
    pub const ALL: [Self; 14] = [
        Self::NoWorkers,
        Self::NoWorkerSeesPaths,
        Self::AllDraining,
        Self::SlotsBusy,
        Self::WorkersExcluded,
        Self::InputAway,
        Self::OutsideHours,
        Self::NoResources,
        Self::RunningLimit,
        Self::NoSecrets,
        Self::StoreAway,
        Self::Stalled,
        Self::OwnerLimit,
        Self::WorkersTooOld,
    ];

    /// Returns the reason with this word; `None` if only a later release knows it.
    #[must_use]
    pub fn of_word(word: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|reason| reason.word() == word)
    }

    /// Returns what to do about it.
    #[must_use]
    pub fn hint(&self) -> &'static str {
        match self {
            Self::NoWorkers => {
                "start a worker; `vivat node list` shows which ones are lost, and why"
            }
            Self::NoWorkerSeesPaths => {
                "start a worker on the job's machine, or store the input with `vivat data put` and \
                 submit the job with vivat://NAME"
            }
            Self::AllDraining => {
                "`vivat node resume WORKER` puts a worker back into service, unless it is past its \
                 --leave-after; or start another one"
            }
            Self::SlotsBusy => "it begins as soon as a slot is free; more workers have more slots",
            Self::WorkersExcluded => {
                "the task failed on the workers that have a free slot, and waits for another one: \
                 `vivat job logs` shows why"
            }
            Self::InputAway => {
                "restart the workers that have the input: `vivat node list` shows the lost ones"
            }
            Self::NoResources => {
                "start a worker with enough --slots and --resources, or lower --needs"
            }
            Self::NoSecrets => {
                "a worker needs NAME.toml in its --secrets folder, with the job's owner among its \
                 `owners`; `vivat node show WORKER` lists the secrets that you may use"
            }
            Self::StoreAway => {
                "the job goes on by itself when the store answers, and fails after --outage-wait"
            }
            Self::Stalled => {
                "check the mounts, disk and links of the task's worker, or add another worker"
            }
            Self::RunningLimit => {
                "the next task begins when one ends; --max-running sets the limit"
            }
            Self::OwnerLimit => {
                "all jobs of an owner share its slots; `vivat cluster limit` shows the limit, and \
                 an admin can raise it"
            }
            Self::WorkersTooOld => {
                "upgrade a worker, because older ones cannot run this job safely; \
                 `vivat node list` shows their releases"
            }
            Self::OutsideHours => {
                "`vivat node show WORKER` shows the hours of a worker; or start one that works now"
            }
        }
    }

    /// Returns the upper-case word for `reason` fields.
    #[must_use]
    pub fn word(&self) -> &'static str {
        match self {
            Self::NoWorkers => "WAITING_FOR_WORKERS",
            Self::NoWorkerSeesPaths => "WAITING_FOR_WORKERS_ON_HOST",
            Self::AllDraining => "WAITING_FOR_WORKERS_ALL_DRAINING",
            Self::SlotsBusy => "WAITING_FOR_SLOTS",
            Self::WorkersExcluded => "WAITING_FOR_OTHER_WORKERS",
            Self::InputAway => "WAITING_FOR_INPUT",
            Self::OutsideHours => "WAITING_FOR_WORKING_HOURS",
            Self::NoResources => "WAITING_FOR_RESOURCES",
            Self::RunningLimit => "WAITING_FOR_OWN_TASKS",
            Self::OwnerLimit => "WAITING_FOR_OWNER_LIMIT",
            Self::NoSecrets => "WAITING_FOR_SECRETS",
            Self::StoreAway => "WAITING_FOR_STORE",
            Self::Stalled => "WAITING_FOR_STALLED_TASKS",
            Self::WorkersTooOld => "WAITING_FOR_UPGRADED_WORKERS",
        }
    }
}

/// A completed round.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoundView {
    /// Its step, from 0.
    pub step: u16,
    /// Its number in the step, from 0.
    pub round: u32,
    /// Milliseconds that it took.
    pub elapsed_ms: u64,
    /// The figures that its close reported.
    pub metrics: Metrics,
}

/// The status line of a running attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttemptStatus {
    /// The attempt.
    pub attempt: AttemptId,
    /// The worker that runs it.
    pub worker: WorkerId,
    /// The line.
    pub text: String,
}

/// A job as `job show` prints it. Times are milliseconds since 1970, by the leaders' clocks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobView {
    /// The client that owns it; `None` if the cluster runs without certificates.
    pub owner: Option<Name>,
    /// The other clients that may see it; `None` if there are none, or if `for_others` hid them.
    pub shared_with: Option<SharedWith>,
    /// The job.
    pub job_id: JobId,
    /// The key under which it was submitted. No other job can have the same key.
    pub key: String,
    /// Its name.
    pub name: String,
    /// Program of each step.
    pub programs: Vec<String>,
    /// Its state.
    pub state: JobState,
    /// Why it waits, or one line that says why it failed; empty otherwise.
    pub reason: String,
    /// The failure with its typed cause.
    pub failure: Option<JobFailure>,
    /// When it was accepted.
    pub submitted_at_ms: u64,
    /// When its first attempt was granted.
    pub started_at_ms: Option<u64>,
    /// When it ended.
    pub finished_at_ms: Option<u64>,
    /// Current step, from 0.
    pub step: u16,
    /// Current round of the step, from 0.
    pub round: u32,
    /// The current phase: `plan`, `map`, `reduce`, `close` or `commit`; empty once the job has
    /// ended.
    pub phase: String,
    /// Map tasks of the round.
    pub map: TaskCounts,
    /// Reduce tasks of the round.
    pub reduce: TaskCounts,
    /// How many of the granted tasks wait on their workers, as far as this leader knows.
    pub waiting_on_workers: WaitingOnWorkers,
    /// Attempts of all rounds.
    pub attempts: AttemptCounts,
    /// Sums over accepted attempts.
    pub counters: Counters,
    /// Size of the input according to the plan; 0 before there is one.
    pub input_bytes: u64,
    /// Where the output is or will be, as the user wrote it.
    pub output: String,
    /// The output's location as an absolute path.
    pub output_path: String,
    /// Priority.
    pub priority: u8,
    /// The completed rounds in order; at most the last [`crate::limits::ROUNDS_SHOWN_MAX`].
    pub rounds: Vec<RoundView>,
    /// The first skipped records, at most [`crate::limits::SKIPPED_RECORDS_MAX`].
    pub skipped: Vec<SkippedRecord>,
    /// How often it was retried.
    pub retries: u32,
    /// Finished tasks that are kept for a retry.
    pub tasks_kept: u32,
    /// Finished tasks that its last retry went on with.
    pub tasks_reused: u32,
    /// True if its last retry began anew, because an input or a side file had changed.
    pub input_changed: bool,
    /// How often all reduces of a round began again, because a repeated map wrote other records.
    pub reduce_resets: u32,
    /// Blocks of its result that have too few copies now, if the result stays in a dataset.
    pub short_blocks: u32,
    /// The state of the notification of its end; `None` if none was requested.
    pub notify: Option<NotifyState>,
    /// Status lines that workers have reported to this leader for the job's attempts; at most
    /// [`crate::limits::STATUSES_SHOWN_MAX`].
    pub statuses: Vec<AttemptStatus>,
    /// A comment for people to read.
    pub comment: String,
    /// Where the input comes from, for people.
    pub source: String,
    /// What the user typed, or a reconstruction from the specification. In a list of jobs only
    /// `submitted_by` is set.
    pub submission: Submission,
    /// Its query or command; empty if it has none. A list of jobs has the beginning, in one line.
    #[serde(default)]
    pub statement: String,
    /// The stages of each step's latest plan. Empty in a list of jobs.
    #[serde(default)]
    pub stages: Vec<StageOutline>,
    /// The stage that runs or in which the job was stopped, with the figures of its finished tasks.
    #[serde(default)]
    pub current_stage: Option<RoundView>,
    /// What the running tasks of that stage have done, as far as this leader knows.
    #[serde(default)]
    pub running_counts: RunningCounts,
    /// What its attempts and its client have told. Some of it is also among the counters.
    #[serde(default)]
    pub details: Details,
}

impl JobView {
    /// Returns the cause of its failure, with what the details add to it.
    #[must_use]
    pub fn cause_of(&self, failure: &JobFailure) -> FailureCause {
        let FailureCause::OutputExists { path } = &failure.cause else {
            return failure.cause.clone();
        };
        let conflict = self.details.get();
        FailureCause::OutputConflict(conflict.unwrap_or_else(|| compat::conflict_from_text(path)))
    }

    /// Removes what only the owner should see: who the job is shared with, and the state of the
    /// notification, whose errors may contain a URL with a secret.
    #[must_use]
    pub fn for_others(self) -> Self {
        Self {
            shared_with: None,
            notify: None,
            ..self
        }
    }
}

/// A worker's state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum WorkerState {
    /// Registered, with a valid lease.
    Live,
    /// Registered, but gets no new attempts.
    Draining,
    /// Its lease expired.
    Lost,
    /// It was drained and then stopped, so nothing was lost.
    Stopped,
}

impl WorkerState {
    /// Returns true if the worker is connected, even if it gets no new attempts.
    #[must_use]
    pub fn is_connected(self) -> bool {
        match self {
            Self::Live | Self::Draining => true,
            Self::Lost | Self::Stopped => false,
        }
    }

    /// The word in tables and JSON.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::Live => "live",
            Self::Draining => "draining",
            Self::Lost => "lost",
            Self::Stopped => "stopped",
        }
    }
}

/// A limit that the worker's owner set and that currently slows the worker down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WorkerLimit {
    /// The worker is outside its working hours.
    Hours,
    /// There is no room for more blocks.
    Disk,
    /// Transfers are throttled.
    Bandwidth,
    /// Fetched segments go through files, because memory is limited.
    Memory,
    /// Attempts wait for a slot.
    Cores,
    /// The disk has no room, whatever the owner allows.
    FullDisk,
}

impl WorkerLimit {
    const ALL: [Self; 6] = [
        Self::FullDisk,
        Self::Hours,
        Self::Disk,
        Self::Bandwidth,
        Self::Memory,
        Self::Cores,
    ];

    /// The word in tables, in JSON and on the wire.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::Hours => "hours",
            Self::Disk => "disk",
            Self::FullDisk => "full-disk",
            Self::Bandwidth => "bandwidth",
            Self::Memory => "memory",
            Self::Cores => "cores",
        }
    }

    /// Returns the limit with this word, or `None` for any other word.
    #[must_use]
    pub fn read(word: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|limit| limit.word() == word)
    }
}

/// A worker as `node list` prints it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerView {
    /// The worker.
    pub worker_id: WorkerId,
    /// Its registration.
    pub epoch: Epoch,
    /// Its state.
    pub state: WorkerState,
    /// The address at which it serves segments.
    pub address: String,
    /// Process id on its machine.
    pub pid: u32,
    /// Number of slots.
    pub slots: u32,
    /// Number of slots taken by attempts granted to it.
    pub busy: u32,
    /// Milliseconds since its last heartbeat; `None` if this leader hasn't received one yet.
    pub last_heartbeat_ms: Option<u64>,
    /// Observed throughput score; 0 before the first.
    pub score: u64,
    /// `key=value` labels.
    pub labels: std::collections::BTreeMap<String, String>,
    /// Why it was lost or stopped; empty if it is connected.
    pub reason: String,
    /// What is wrong with it, although it is connected; `None` if nothing is known.
    #[serde(default)]
    pub health: Option<Health>,
}
