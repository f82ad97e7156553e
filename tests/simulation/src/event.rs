//! The events of a simulation, and the messages between masters, workers and clients.

use std::collections::{BTreeMap, BTreeSet};

use vivat_core::command::{DatasetSeal, HeldSegments, Rejection, WorkerInfo};
use vivat_core::health::Checks;
use vivat_core::leaving::LeaveRequest;
use vivat_core::placement::{CopyOrder, Handover};
use vivat_shared::attempt::{Assignment, FetchFailure, Outcome, PlanChunk, SegmentLocation};
use vivat_shared::dataset::{BlockSummary, DatasetSpec, ReplicatedBlock};
use vivat_shared::ids::{AttemptId, BlockId, DatasetId, JobId, WorkerEpoch, WorkerId};
use vivat_shared::job::JobSpec;
use vivat_shared::run_time::RunReport;
use vivat_shared::secrets::Announcement;
use vivat_shared::view::WorkerLimit;

use crate::raft::Append;

/// A master, by its position in the configuration.
pub type MasterAt = usize;
/// A machine that runs a worker.
pub type MachineAt = usize;
/// The index of a client's submission.
pub type SubmissionAt = usize;

/// Identifies a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct CallId(pub u64);

/// The sender of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Caller {
    /// A worker process.
    Worker {
        /// The machine on which it runs.
        machine: MachineAt,
        /// Distinguishes this process from earlier ones on the machine.
        life: u32,
    },
    /// The client that made this submission.
    Client(SubmissionAt),
    /// A client that uploads a dataset.
    Upload(usize),
    /// The operator who drains workers.
    Operator,
}

/// A call that waits for an answer.
#[derive(Debug, Clone, Copy)]
pub struct OpenCall {
    pub id: CallId,
    pub from: Caller,
}

/// A request to a master.
#[derive(Debug, Clone)]
pub enum Request {
    Register {
        info: WorkerInfo,
        crashed: Vec<AttemptId>,
    },
    Restore {
        worker: WorkerEpoch,
        held: Vec<HeldSegments>,
    },
    Heartbeat(Box<Heartbeat>),
    Announce {
        worker: WorkerEpoch,
        sequence: u64,
        secrets: Announcement,
    },
    Pull {
        worker: WorkerEpoch,
        held: Vec<AttemptId>,
        want: u32,
        control_free: bool,
    },
    Report {
        worker: WorkerEpoch,
        reports: Vec<(AttemptId, Outcome, RunReport)>,
    },
    AppendPlan {
        worker: WorkerEpoch,
        attempt: AttemptId,
        chunk: u32,
        content: PlanChunk,
    },
    Locate {
        worker: WorkerEpoch,
        reducer: AttemptId,
    },
    FetchFailure {
        worker: WorkerEpoch,
        failure: FetchFailure,
    },
    Submit {
        key: String,
        spec: Box<JobSpec>,
        has_request: bool,
    },
    Cancel {
        job: JobId,
    },
    Retry {
        key: String,
        job: JobId,
    },
    Status {
        job: JobId,
    },
    /// Asks to leave the list of workers.
    Leave {
        request: LeaveRequest,
        deadline_ms: Option<u64>,
    },
    /// Asks to be drained, and whether the worker may end.
    DrainSelf {
        worker: WorkerEpoch,
        deadline_ms: u64,
    },
    Drain {
        worker: WorkerId,
        draining: bool,
        deadline_ms: Option<u64>,
    },
    OpenDataset {
        key: String,
        spec: DatasetSpec,
    },
    PlaceBlock {
        dataset: DatasetId,
        avoid: BTreeSet<WorkerId>,
    },
    AppendBlock {
        dataset: DatasetId,
        first: u32,
        block: ReplicatedBlock,
    },
    SealDataset {
        dataset: DatasetId,
        seal: DatasetSeal,
    },
    RemoveDataset {
        name: String,
        dataset: DatasetId,
    },
    ReportBlocks {
        worker: WorkerEpoch,
        after: Option<BlockId>,
        blocks: Vec<BlockSummary>,
        last: bool,
    },
}

/// What a worker tells once a second.
#[derive(Debug, Clone)]
pub struct Heartbeat {
    pub worker: WorkerEpoch,
    pub held: Vec<AttemptId>,
    pub running: BTreeSet<AttemptId>,
    pub jobs: Vec<JobId>,
    pub checks: Checks,
    pub limit: Option<WorkerLimit>,
}

/// A master's answer.
#[derive(Debug, Clone)]
pub enum Response {
    NotLeader {
        hint: Option<MasterAt>,
    },
    /// The worker's epoch has been replaced.
    Stale,
    /// The request may or may not have taken effect (S5).
    Unknown,
    Refused(Rejection),
    Done,
    Registered(WorkerEpoch),
    Beat {
        kill: Vec<AttemptId>,
        ended: Vec<JobId>,
        abandon: Vec<AttemptId>,
        peers: Vec<WorkerEpoch>,
    },
    /// The cluster needs nothing more from a worker that drains itself.
    MayGo,
    Delivery(Delivery),
    Verdicts(Vec<(AttemptId, bool)>),
    Located {
        maps: u32,
        locations: Vec<SegmentLocation>,
    },
    Job {
        job: JobId,
    },
    View,
    Dataset {
        dataset: DatasetId,
        sealed: bool,
    },
    /// The workers that will store a block, in the order in which it is passed on.
    Place(Vec<WorkerId>),
    /// Blocks that the worker must delete.
    BlockOrders(Vec<BlockId>),
}

/// The answer to a pull.
#[derive(Debug, Clone, Default)]
pub struct Delivery {
    pub assignments: Vec<Assignment>,
    /// The jobs of those, and how often each has been retried.
    pub specs: BTreeMap<JobId, (JobSpec, u32)>,
    pub kill: Vec<AttemptId>,
    pub take_back: Vec<AttemptId>,
}

impl Delivery {
    /// Returns true if the answer has no content.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.assignments.is_empty() && self.kill.is_empty() && self.take_back.is_empty()
    }
}

/// A message on the network.
#[derive(Debug, Clone)]
pub enum Message {
    Request {
        call: CallId,
        from: Caller,
        master: MasterAt,
        body: Request,
    },
    Response {
        call: CallId,
        to: Caller,
        body: Response,
    },
}

#[derive(Debug, Clone)]
pub enum LeaderTimer {
    /// Checks leases, runs the scheduler and the duties.
    Tick,
    /// Proposes the queued commands.
    Flush,
    /// The answer to a proposal is overdue.
    Overdue { ticket: u64 },
    /// Raft refused a proposal.
    Refused { ticket: u64 },
    /// A waiting pull is answered without work.
    PullEnds { worker: WorkerEpoch, number: u64 },
    /// The holder of a segment answered a probe, or the probe timed out.
    Probed {
        map: AttemptId,
        holder: WorkerEpoch,
        healthy: bool,
    },
    /// The copy of a block may be complete.
    Copied {
        order: CopyOrder,
        worker: WorkerEpoch,
    },
    /// The copy of some segments may be complete.
    HandedOver(Handover),
    /// Raft reports that this master is no longer leader, or that no majority answers.
    Closed,
}

#[derive(Debug, Clone)]
pub enum WorkerTimer {
    /// Starts to register.
    Register,
    Restore,
    Beat,
    Pull,
    Report,
    ReportBlocks,
    /// A call timed out.
    Timeout {
        call: CallId,
    },
    /// An attempt has finished its work.
    AttemptDone {
        attempt: AttemptId,
        run: u64,
    },
    /// Sends the next chunk of a plan.
    Chunk {
        attempt: AttemptId,
    },
    /// Looks for segments again.
    Fetch {
        attempt: AttemptId,
    },
}

/// Timers of a client that submits a job.
#[derive(Debug, Clone, Copy)]
pub enum ClientTimer {
    Submit,
    Cancel,
    Retry,
    Status,
    Timeout { call: CallId },
}

/// Timers of a client that uploads a dataset.
#[derive(Debug, Clone, Copy)]
pub enum UploadTimer {
    Next,
    Timeout { call: CallId },
}

/// An event of the simulation.
#[derive(Debug, Clone)]
pub enum Event {
    Message(Box<Message>),
    /// A leader's timer. `opening` says in which period of leadership it was set.
    Leader {
        master: MasterAt,
        opening: u64,
        timer: LeaderTimer,
    },
    /// The oldest proposed entries may be committed.
    Commit,
    /// A delayed proposal arrives.
    Stray(Append),
    Elect,
    /// The leader loses its connection to the other masters.
    Depose,
    /// The leader of a term opens, perhaps again after no majority answered.
    Open {
        master: MasterAt,
        term: u64,
    },
    /// A replica applies committed entries.
    Apply {
        master: MasterAt,
    },
    MasterReturns {
        master: MasterAt,
    },
    Worker {
        machine: MachineAt,
        life: u32,
        timer: WorkerTimer,
    },
    MachineReturns {
        machine: MachineAt,
    },
    Client {
        submission: SubmissionAt,
        timer: ClientTimer,
    },
    Upload {
        upload: usize,
        timer: UploadTimer,
    },
    OperatorTimeout {
        call: CallId,
    },
    Fault,
    Heal,
}
