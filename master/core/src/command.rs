//! The commands that are proposed to the log, the replies to them, and the events that they cause.
//!
//! One log entry carries a batch: the commands that arrived while the previous entry was being
//! written to disk. Replies are in the order of the commands.

mod added;
mod admission;
mod batch;
mod data;
pub mod encoding;
mod event;
mod leaving;
mod schedules;
mod seats;
mod sharing;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use vivat_shared::attempt::{FetchFailure, Outcome, PlanChunk};
use vivat_shared::details::Details;
use vivat_shared::health::Health;
use vivat_shared::identity::Identity;
use vivat_shared::ids::{
    AttemptId, ClusterId, DatasetId, Epoch, JobId, NodeId, Seat, TaskId, WorkerEpoch, WorkerId,
};
use vivat_shared::job::{HostIdentity, JobSpec, SpecError};
use vivat_shared::joining::{JoinRefusal, TokenId};
use vivat_shared::owner_limits::LimitChange;
use vivat_shared::run_time::RunReport;
use vivat_shared::secrets::Announcement;
use vivat_shared::size_code::SizeCode;
use vivat_shared::submission::Submission;

use crate::level::Level;

pub use admission::{AdmissionCommand, JoinProof, Party, Verifier};
pub use batch::Batch;
pub use data::{DataCommand, DatasetSeal};
pub use event::Event;
pub use leaving::{LeaveMode, LeaveRequest};
pub use schedules::{Advance, Due, DueRange, FilledJob, ScheduleCommand};
pub use seats::{Joining, SeatChange, SeatCommand};
pub use sharing::ShareCommand;

/// One log entry's content.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    /// The leader's wall clock when it proposed this, in milliseconds since 1970. Only for display.
    pub proposed_at_ms: u64,
    /// The term in which it was proposed.
    pub term: u64,
    /// The cluster's age at that time, see [`crate::age`]. Ignored unless `term` is the state's
    /// term, because a deposed leader counted from a different starting point.
    pub age_ms: u64,
    /// Applied in order.
    pub commands: Vec<Command>,
    /// Who asked for the command at each position. The cluster's own commands and those of callers
    /// in an unsecured cluster are not listed, because they need no permission.
    pub callers: BTreeMap<u32, Identity>,
}

/// What one entry did.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Applied {
    /// One for each command, in the same order.
    pub replies: Vec<Reply>,
    /// What changed, in order. Only the leader acts on events.
    pub events: Vec<Event>,
}

/// How to reach the leader. This is part of the term's first command, so every replica that has
/// applied the command can redirect clients.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderRecord {
    /// The leader's Raft node id.
    pub node_id: NodeId,
    /// The leader's seat.
    pub seat: Seat,
    /// Address of the client and worker services, `HOST:PORT`.
    pub client_address: String,
}

/// What a worker reports about itself when it registers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerInfo {
    /// Generated once and kept on the worker's disk, so it survives restarts.
    pub uid: String,
    /// Where it serves segments, `HOST:PORT`.
    pub address: String,
    /// Process id.
    pub pid: u32,
    /// How many attempts it runs at once.
    pub slots: u32,
    /// The machine whose file paths it sees.
    pub host: HostIdentity,
    /// `key=value` labels.
    pub labels: BTreeMap<String, String>,
}

/// The segments of one map attempt that survived a worker's restart undamaged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldSegments {
    /// The map attempt.
    pub attempt: AttemptId,
    /// Size of each partition's segment.
    pub segments: Vec<SizeCode>,
}

/// A state change. Add new variants at the end, because a variant's position is its encoding.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Begins a new leader's term. The first one also names the cluster.
    OpenTerm {
        /// Raft term.
        term: u64,
        /// The cluster.
        cluster: ClusterId,
        /// The leader.
        leader: LeaderRecord,
    },
    /// Accepts a job. The same key with the same specification gives the same job.
    SubmitJob {
        /// Idempotency key, made by the client.
        key: String,
        /// The job.
        spec: JobSpec,
    },
    /// Ends a job, unless its commit attempt was granted.
    CancelJob {
        /// The job.
        job: JobId,
    },
    /// Fails a job whose time limit has passed by the state's age; refused before that.
    TimeOutJob {
        /// The job.
        job: JobId,
    },
    /// Gives a worker a new epoch and expires its old one in the same step.
    RegisterWorker {
        /// What the worker reports about itself.
        info: WorkerInfo,
        /// Attempts that were running when its previous process died.
        crashed: Vec<AttemptId>,
    },
    /// Reports the segments that are still on the worker's disk. Sent after registration.
    RestoreSegments {
        /// The worker.
        worker: WorkerEpoch,
        /// The segments. Those that no running round needs are ignored.
        held: Vec<HeldSegments>,
    },
    /// Declares a worker lost. Every way of noticing a loss ends in this command.
    ExpireWorker {
        /// The worker.
        worker: WorkerEpoch,
        /// The term of the leader that noticed; refused in a later one.
        term: u64,
        /// Why it is declared lost.
        reason: String,
    },
    /// Sets or clears draining.
    DrainWorker {
        /// The worker.
        worker: WorkerId,
        /// True to drain, false to stop draining.
        draining: bool,
        /// Attempts that still run on the worker after this many milliseconds of the cluster's age
        /// are revoked. `None`: they may finish.
        deadline_ms: Option<u64>,
    },
    /// Revokes the attempts of a draining worker whose deadline has passed.
    RevokeAttempts {
        /// The worker.
        worker: WorkerEpoch,
        /// The term of the leader that proposes this; refused in a later one.
        term: u64,
    },
    /// Grants attempts; each grant is verified on its own.
    AssignAttempts {
        /// The term of the scheduler; refused in a later one.
        term: u64,
        /// The tasks and their workers, in order.
        grants: Vec<Grant>,
    },
    /// A piece of a plan. It belongs to its attempt until the plan is sealed.
    AppendPlan {
        /// The plan attempt.
        attempt: AttemptId,
        /// The worker that runs it.
        worker: WorkerEpoch,
        /// Position, from 0. Sending a chunk again changes nothing.
        chunk: u32,
        /// Files and splits.
        content: PlanChunk,
    },
    /// Reports how an attempt ended.
    FinishAttempt {
        /// The attempt.
        attempt: AttemptId,
        /// The worker that ran it.
        worker: WorkerEpoch,
        /// The outcome.
        outcome: Outcome,
        /// For the timeline.
        #[serde(skip)]
        run: RunReport,
    },
    /// Reports that a reduce can't fetch a segment. The segment becomes suspected.
    ReportFetchFailure {
        /// The worker that reports.
        worker: WorkerEpoch,
        /// The segment, its holder and the reduce attempt.
        failure: FetchFailure,
    },
    /// Reports the result of a probe: the leader asked a suspected segment's holder.
    JudgeSegment {
        /// The term of the leader that probed; refused in a later one.
        term: u64,
        /// The map attempt that wrote it.
        map: AttemptId,
        /// The worker that was probed.
        holder: WorkerEpoch,
        /// Whether the segment is there and undamaged.
        healthy: bool,
    },
    /// Removes an ended job from the state, and its key unless that outlives it.
    ForgetJob {
        /// The job; refused unless it ended.
        job: JobId,
    },
    /// Resumes a failed or cancelled job at its unfinished round. Sending the same key again
    /// changes nothing.
    RetryJob {
        /// Idempotency key, made by the client.
        key: String,
        /// The job.
        job: JobId,
    },
    /// Gives up the notification about a job's end; refused before its deadline.
    GiveUpNotice {
        /// The job.
        job: JobId,
    },
    /// Commands about datasets and values.
    Data(DataCommand),
    /// Commands about who may join and whose calls are refused.
    Admission(AdmissionCommand),
    /// Commands about the masters' seats.
    Seat(SeatCommand),
    /// Records what the user typed for a job that was submitted in the same entry. Since
    /// [`Level::V0_2`].
    DescribeJob {
        /// The key of the submission.
        key: String,
        /// What the user typed.
        submission: Submission,
        /// What the client has noticed. The log has it in its list of added fields.
        #[serde(skip)]
        details: Details,
    },
    /// Raises the cluster's level. Proposed after every master said that it can read that level.
    RaiseLevel {
        /// The term of the leader that asked the masters; refused in a later one.
        term: u64,
        /// The new level.
        to: Level,
        /// The first version of vivat that reads it. A program that is too old shows it to the
        /// user.
        needs: String,
    },
    /// Removes a worker that isn't connected, and frees its name. Only proposed from
    /// [`Level::V0_2`] on.
    RemoveWorker {
        /// The worker.
        worker: WorkerId,
        /// Whether to remove it even if it has the only copy of some blocks.
        with_blocks: bool,
    },
    /// Commands about who else may read datasets and jobs. Since [`Level::V0_2`].
    Share(ShareCommand),
    /// Forgets the finished tasks that a job keeps for a retry. Since [`Level::V0_3`].
    DropKeptTasks {
        /// The job.
        job: JobId,
    },
    /// Records that a worker has copied the segments of another one, and is their holder from now
    /// on. Since [`Level::V0_3`].
    MoveSegments {
        /// The worker that had them.
        from: WorkerEpoch,
        /// The worker that has copied them; refused if it is draining.
        to: WorkerEpoch,
        /// The map attempts. Those that `from` no longer holds are ignored.
        maps: Vec<AttemptId>,
    },
    /// Replaces the list of a worker's secrets. Since [`Level::V0_5`].
    AnnounceSecrets {
        /// The worker; its epoch must be current.
        worker: WorkerEpoch,
        /// Orders the announcements of one epoch. An older one is ignored.
        sequence: u64,
        /// Their names and owners.
        secrets: Announcement,
    },
    /// Records what is wrong with a worker. Every way of noticing that ends in this command. Since
    /// [`Level::V0_6`].
    SetHealth {
        /// The term of the leader that has judged it; refused in a later one.
        term: u64,
        /// The worker; its epoch must be current.
        worker: WorkerEpoch,
        /// `None` if it is healthy again.
        health: Option<Health>,
    },
    /// Like [`Self::SubmitJob`], but the same key with the same request gives the same job, even
    /// after a job that has succeeded is forgotten. Since [`Level::V0_6`].
    SubmitRequest {
        /// Idempotency key, chosen by the user.
        key: String,
        /// A hash of what the user asked for.
        request: Vec<u8>,
        /// The job.
        spec: JobSpec,
    },
    /// Commands about a schedule. Since [`Level::V0_6`].
    Schedule {
        /// Its name.
        name: String,
        /// The change.
        command: ScheduleCommand,
    },
    /// Changes the limits of an owner, or the default. Since [`Level::V0_6`].
    SetLimits(LimitChange),
    /// Drains or removes a worker that asks for it. Since [`Level::V0_6`].
    LeaveCluster(LeaveRequest),
    /// Takes back attempts whose grants or calls do not get through to a worker that still sends
    /// heartbeats. Since [`Level::V0_8`].
    RecallAttempts {
        /// The term of the leader that has waited for them; refused in a later one.
        term: u64,
        /// The worker; its epoch must be current.
        worker: WorkerEpoch,
        /// Those that are no longer granted to it are ignored.
        attempts: Vec<AttemptId>,
    },
}

/// Assigns a task to a worker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The task. It must be idle, unless this is a backup.
    pub task: TaskId,
    /// The worker; its epoch must be current.
    pub worker: WorkerEpoch,
    /// Whether this is a second attempt beside a running one. The task must then have exactly one
    /// attempt. Before [`Level::V0_2`] that attempt must be on another worker.
    pub backup: bool,
}

/// The answer to one command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// Done.
    Done,
    /// The job that belongs to the key.
    Job {
        /// The job.
        job: JobId,
        /// Whether this command created it.
        created: bool,
    },
    /// The job continues with this step.
    Retried {
        /// From 0.
        step: u16,
    },
    /// The worker and its new epoch.
    Registered(WorkerEpoch),
    /// The dataset that belongs to the key.
    Dataset {
        /// The dataset.
        dataset: DatasetId,
        /// Whether it is sealed.
        sealed: bool,
        /// Number of blocks recorded.
        blocks: u32,
    },
    /// The value's new version.
    Version(u64),
    /// The token.
    Token(TokenId),
    /// One answer for each grant.
    Assigned(Vec<Result<AttemptId, Rejection>>),
    /// The command changed nothing.
    Rejected(Rejection),
}

/// Why a command, or one of its grants, changed nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Rejection {
    /// The leader that proposed it has been deposed.
    #[error("proposed in term {proposed}, but the current term is {current}")]
    StaleTerm {
        /// The command's term.
        proposed: u64,
        /// The state's term.
        current: u64,
    },
    /// The worker has registered again or was declared lost.
    #[error("{worker} is not current")]
    StaleEpoch {
        /// The worker and epoch that the command names.
        worker: WorkerEpoch,
        /// The worker's current epoch; `None` if it is lost.
        current: Option<Epoch>,
    },
    /// The attempt is not granted to that worker, or no longer (S4).
    #[error("attempt {attempt} is not granted to that worker")]
    StaleAttempt {
        /// The attempt that the command names.
        attempt: AttemptId,
    },
    /// No such job. It may have been forgotten.
    #[error("no such job: {0}")]
    UnknownJob(JobId),
    /// No such worker.
    #[error("no such worker: {0}")]
    UnknownWorker(WorkerId),
    /// The worker is not draining, or its deadline has not passed.
    #[error("{0} is not draining, or its deadline has not passed")]
    NotDrained(WorkerId),
    /// The job has ended.
    #[error("{0} has ended")]
    JobEnded(JobId),
    /// The job still runs.
    #[error("{0} has not ended")]
    JobNotEnded(JobId),
    /// The job can't continue.
    #[error("{job} cannot be retried: {problem}")]
    NotRetryable {
        /// The job.
        job: JobId,
        /// Why, and what to do.
        problem: String,
    },
    /// The job has no notification to give up, or its deadline has not passed.
    #[error("{0} has no notification to give up, or its time is not over")]
    NotDue(JobId),
    /// The job's commit attempt is granted, so the job can't be cancelled any more.
    #[error("{0} is committing its output: too late to cancel")]
    TooLate(JobId),
    /// The key belongs to a job with another specification.
    #[error("key `{key}` belongs to {job}, which has another specification")]
    KeyConflict {
        /// The key.
        key: String,
        /// The job that it belongs to.
        job: JobId,
    },
    /// The specification is invalid.
    #[error(transparent)]
    InvalidSpec(SpecError),
    /// The task is not idle, or its phase has not begun or is over.
    #[error("task {0} can't be granted now")]
    NotGrantable(TaskId),
    /// A piece of a plan is missing, differs from one sent before, or is too large.
    #[error("plan of {attempt}: {problem}")]
    InvalidPlan {
        /// The plan attempt.
        attempt: AttemptId,
        /// What is wrong.
        problem: String,
    },
    /// The state would exceed a limit.
    #[error("limit reached: {limit}")]
    Limit {
        /// The limit, with its number.
        limit: String,
    },
    /// Another dataset has this name.
    #[error("dataset `{name}` already exists")]
    DatasetExists {
        /// The name.
        name: String,
    },
    /// No such dataset. It may have been removed or abandoned.
    #[error("no such dataset: {0}")]
    UnknownDataset(DatasetId),
    /// No sealed dataset of that name.
    #[error("no such dataset: `{0}`")]
    UnknownDatasetName(String),
    /// A job reads the dataset.
    #[error("`{name}` is read by {job}")]
    DatasetInUse {
        /// Its name.
        name: String,
        /// One job that reads it.
        job: JobId,
    },
    /// The blocks or the seal do not match what is recorded.
    #[error("{dataset}: {problem}")]
    InvalidBlocks {
        /// The dataset.
        dataset: DatasetId,
        /// What is wrong.
        problem: String,
    },
    /// No such value.
    #[error("no such value: `{0}`")]
    UnknownValue(String),
    /// The value has another version than expected.
    #[error("`{name}` has version {version}")]
    VersionConflict {
        /// Its name.
        name: String,
        /// Its version; 0 if there is no such value.
        version: u64,
    },
    /// The object has another owner, or the caller was revoked.
    #[error("{problem}")]
    NotAllowed {
        /// Why.
        problem: String,
    },
    /// The caller may not join.
    #[error(transparent)]
    NotAdmitted(JoinRefusal),
    /// No such token. It may have been forgotten.
    #[error("no such token: {0}")]
    UnknownToken(TokenId),
    /// Somebody else has changed the seat since the caller looked at it.
    #[error("{0} is being changed by somebody else")]
    SeatChanged(Seat),
    /// The command names another cluster.
    #[error("this is cluster {current}")]
    OtherCluster {
        /// The state's cluster.
        current: ClusterId,
    },
    /// The worker can't be removed, because it is connected.
    #[error("{0} is connected: drain it and stop it first")]
    WorkerConnected(WorkerId),
    /// The worker can't be removed, because the blocks on its disk have no other copy.
    #[error("{worker} has the only copies of {blocks} blocks")]
    OnlyCopies {
        /// The worker.
        worker: WorkerId,
        /// How many blocks.
        blocks: u64,
    },
    /// The cluster's level does not allow this yet.
    #[error(
        "a master runs an older release: upgrade all masters to vivat {} or later, then try again",
        .0.needs()
    )]
    NeedsLevel(Level),
    /// No such schedule.
    #[error("no such schedule: `{0}`")]
    UnknownSchedule(String),
    /// The schedule has changed since the leader read it. The leader may try again.
    #[error("schedule `{0}` has just changed: try again")]
    ScheduleChanged(String),
    /// The state of a schedule does not allow this.
    #[error("schedule `{name}`: {problem}")]
    ScheduleConflict {
        /// Its name.
        name: String,
        /// Why, and what to do.
        problem: String,
    },
}

/// Returns the refusal for something that belongs to somebody else. It doesn't name the owner.
#[must_use]
pub fn not_yours(what: impl std::fmt::Display) -> Rejection {
    Rejection::NotAllowed {
        problem: format!("{what} belongs to somebody else"),
    }
}
