//! Workers: machines with a disk, on which one process runs at a time.
//!
//! The process does what `vivat_worker` does: it registers, reports the segments that
//! are still on its disk, pulls and runs attempts, repeats reports until they are
//! answered, sends heartbeats, and fetches segments from other machines. A machine may
//! lose its process or its disk, stall, or report false errors.

mod attempts;
mod blocks;
mod calls;
mod fetch;
mod health;
pub mod leaving;
mod links;
mod outside;
mod room;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use vivat_core::command::WorkerInfo;
use vivat_shared::attempt::{Assignment, Outcome};
use vivat_shared::dataset::BlockSummary;
use vivat_shared::ids::{AttemptId, BlockId, JobId, WorkerEpoch, WorkerId};
use vivat_shared::job::{HostIdentity, JobSpec};
use vivat_shared::run_time::RunReport;
use vivat_shared::size_code::SizeCode;

pub use self::health::{MachineFaults, Mount};
pub use self::leaving::{Departure, Leaving};
pub use self::links::{Direction, NarrowLink, is_too_large};
pub use self::outside::Outside;
pub use self::room::{SPILL, STAGE_OUTPUT, Size};
use crate::event::{CallId, Caller, Event, MachineAt, MasterAt, Message, Request, WorkerTimer};
use crate::evidence::Fact;
use crate::leader::LEASE_MS;
use crate::world::World;

/// Time between two heartbeats.
const BEAT_MS: u64 = 1_000;
/// Timeout of every call except a pull.
const CALL_TIMEOUT_MS: u64 = 1_500;
/// Must be longer than a leader lets a pull wait.
const PULL_TIMEOUT_MS: u64 = 12_000;
/// How many waiting attempts a worker takes per slot.
const PREFETCH: usize = 2;

/// The phase of an attempt.
#[derive(Debug, Clone)]
pub(crate) enum Phase {
    /// Fetching segments.
    Fetching,
    /// Waiting for a slot.
    Ready,
    /// Running in a slot.
    Running { run: u64 },
    /// Sending the chunks of a plan to the leader.
    Sending { chunk: u32 },
    /// Finished, and waiting for an answer to its report.
    Finished(Outcome),
}

/// An attempt that was granted to this process.
#[derive(Debug, Clone)]
pub(crate) struct Held {
    assignment: Assignment,
    spec: JobSpec,
    /// How often its job had been retried.
    retries: u32,
    phase: Phase,
    /// What its report has beside the outcome.
    run: RunReport,
    still_since_ms: Option<u64>,
    has_begun_command: bool,
    /// True if its process stands still until the attempt ends.
    is_stopped: bool,
    /// True if its last call to the leader has failed.
    has_call_failed: bool,
    /// For a reduce: the map tasks whose segments were fetched.
    gathered: BTreeMap<u32, u16>,
    /// For a reduce: by map task and attempt, how many fetches failed and when the last
    /// complaint was sent.
    failed_fetches: BTreeMap<(u32, u16), (u32, u64)>,
}

/// The purpose of a pending call.
#[derive(Debug, Clone)]
enum Pending {
    Register,
    Restore,
    Beat,
    Pull { want: u32, control_free: bool },
    Report,
    Blocks { next: Option<BlockId> },
    Chunk(AttemptId),
    Locate(AttemptId),
    Complain,
    Leave,
    Announce { lacks_secret: bool },
}

/// A worker process.
#[derive(Debug)]
pub(crate) struct Process {
    pub(crate) epoch: Option<WorkerEpoch>,
    /// Attempts that were running when the previous process died.
    crashed: Vec<AttemptId>,
    /// True once the segments on the disk were reported under this epoch.
    restored: bool,
    /// The last block that was reported.
    reported_to: Option<BlockId>,
    held: BTreeMap<AttemptId, Held>,
    ready: VecDeque<AttemptId>,
    control_ready: VecDeque<AttemptId>,
    calls: BTreeMap<CallId, Pending>,
    /// The master that the process believes to be the leader.
    target: MasterAt,
    runs: u64,
    /// The workers that it calls, and since when that fails.
    peers: BTreeMap<WorkerEpoch, Option<u64>>,
    /// What a leader last confirmed about its secret under this epoch.
    announced_lack: Option<bool>,
}

#[derive(Debug)]
pub(crate) struct Machine {
    pub uid: String,
    pub slots: u32,
    pub size: Size,
    /// Segments, by map attempt.
    pub disk: BTreeMap<AttemptId, Vec<SizeCode>>,
    /// Blocks of datasets.
    pub blocks: BTreeMap<BlockId, BlockSummary>,
    /// Running attempts, as recorded on the disk.
    marks: BTreeSet<AttemptId>,
    /// The worker id that belongs to the machine's uid.
    pub worker: Option<WorkerId>,
    pub process: Option<Process>,
    pub life: u32,
    /// Until this time the process is stopped.
    stalled_until_ms: u64,
    /// True if it reports failed fetches that did not fail.
    pub lies: bool,
    /// True if its attempts fail.
    pub sick: bool,
    /// Set while it asks to leave the cluster.
    pub leaving: Option<Departure>,
    /// The wish that the operator has last ended with `node resume`.
    pub resumed: Option<Departure>,
    /// When it last got SIGTERM.
    terminated_ms: u64,
    pub faults: MachineFaults,
    /// True if it has ever had a fault for which its worker may be marked.
    pub was_broken: bool,
    pub has_missed_mount: bool,
    /// True if it has ever been full or outside its hours. The leader may still believe that.
    pub had_limit: bool,
    /// When a leader last got a message from it.
    pub heard_ms: u64,
    /// Its copies of web files, by job and retries.
    pub downloads: BTreeSet<(JobId, u32)>,
    /// Machines that it cannot fetch from.
    pub cut_from: BTreeSet<MachineAt>,
}

impl Machine {
    pub(crate) fn new(at: MachineAt, slots: u32, size: Size) -> Self {
        Self {
            uid: format!("machine-{at}"),
            slots,
            size,
            disk: BTreeMap::new(),
            blocks: BTreeMap::new(),
            marks: BTreeSet::new(),
            worker: None,
            process: None,
            life: 0,
            stalled_until_ms: 0,
            lies: false,
            sick: false,
            leaving: None,
            resumed: None,
            terminated_ms: 0,
            faults: MachineFaults::default(),
            was_broken: false,
            has_missed_mount: false,
            had_limit: false,
            heard_ms: 0,
            downloads: BTreeSet::new(),
            cut_from: BTreeSet::new(),
        }
    }

    fn address(&self) -> String {
        format!("{}:2", self.uid)
    }

    /// Returns true if the process holds any attempts.
    pub(crate) fn is_busy(&self) -> bool {
        self.process
            .as_ref()
            .is_some_and(|process| !process.held.is_empty())
    }

    fn info(&self) -> WorkerInfo {
        let mut labels = self.size.labels(self.slots);
        vivat_shared::features::announce(&mut labels);
        WorkerInfo {
            uid: self.uid.clone(),
            address: self.address(),
            pid: self.life,
            slots: self.slots,
            host: HostIdentity("here".to_owned()),
            labels,
        }
    }

    /// Returns the jobs that have files on the disk.
    fn jobs(&self) -> Vec<JobId> {
        let jobs: BTreeSet<JobId> = self.disk.keys().map(AttemptId::job).collect();
        jobs.into_iter().collect()
    }
}

impl World {
    pub fn machine_of(&self, worker: WorkerId) -> Option<MachineAt> {
        self.machines
            .iter()
            .position(|machine| machine.worker == Some(worker))
    }

    /// Returns true if the machine's process would answer now.
    pub fn answers(&self, at: MachineAt) -> bool {
        let machine = &self.machines[at];
        machine.process.is_some() && machine.stalled_until_ms <= self.env.now_ms
    }

    /// Returns true if the machine would store a block now.
    pub fn stores(&self, at: MachineAt) -> bool {
        let faults = self.machines[at].faults;
        self.answers(at)
            && !faults.disk_hangs()
            && !faults.is_full
            && faults.passes(Direction::Inbound)
    }

    /// Returns true if the worker on one machine could read from the disk of another now.
    pub fn can_fetch(&self, at: MachineAt, from: MachineAt) -> bool {
        let reader = self.machines[at].faults;
        let holder = self.machines[from].faults;
        self.answers(from) && !holder.disk_hangs() && (at == from || holder.reaches(&reader))
    }

    /// Returns true if the worker's disk has the segments of a map attempt.
    pub fn has_segment(&self, holder: WorkerId, map: AttemptId) -> bool {
        self.machine_of(holder)
            .is_some_and(|at| self.machines[at].disk.contains_key(&map))
    }

    pub fn start_machine(&mut self, at: MachineAt) {
        let target = self.env.dice.index(self.masters.len());
        let machine = &mut self.machines[at];
        if machine.process.is_some() || machine.faults.is_gone {
            return;
        }
        machine
            .leaving
            .take_if(|departure| departure.is_terminated());
        machine.life += 1;
        machine.stalled_until_ms = 0;
        machine.process = Some(Process {
            epoch: None,
            crashed: std::mem::take(&mut machine.marks).into_iter().collect(),
            restored: false,
            reported_to: None,
            held: BTreeMap::new(),
            ready: VecDeque::new(),
            control_ready: VecDeque::new(),
            calls: BTreeMap::new(),
            target,
            runs: 0,
            peers: BTreeMap::new(),
            announced_lack: None,
        });
        self.env.say(|| format!("machine {at} starts"));
        self.worker_timer(0, at, WorkerTimer::Register);
        self.worker_timer(1, at, WorkerTimer::Beat);
    }

    /// Kills the process as `kill -9` does. The list of running attempts stays on the
    /// disk.
    pub fn kill_machine(&mut self, at: MachineAt, return_ms: u64) {
        let machine = &mut self.machines[at];
        if machine.process.take().is_none() {
            return;
        }
        self.env.note(Fact::WorkerKilled);
        self.env
            .say(|| format!("machine {at} dies, back in {return_ms}"));
        self.env
            .after(return_ms, Event::MachineReturns { machine: at });
    }

    /// Erases a machine's disk.
    pub fn wipe_machine(&mut self, at: MachineAt) {
        self.env.note(Fact::WorkerLostItsDisk);
        self.wiped += 1;
        let machine = &mut self.machines[at];
        machine.disk.clear();
        machine.blocks.clear();
        machine.downloads.clear();
        machine.marks.clear();
        // Half of the machines come back as another worker. The others keep their uid,
        // as if a volume had been restored empty.
        if self.env.dice.chance(500) {
            machine.uid = format!("machine-{at}-{}", self.wiped);
            machine.worker = None;
        }
    }

    /// Stops the process as SIGSTOP does.
    pub fn stall_machine(&mut self, at: MachineAt, for_ms: u64) {
        self.env.note(Fact::WorkerStalled);
        if for_ms > LEASE_MS {
            self.env.note(Fact::WorkerStalledPastLease);
        }
        self.env.say(|| format!("machine {at} stalls for {for_ms}"));
        let until_ms = self.env.now_ms + for_ms;
        let machine = &mut self.machines[at];
        machine.stalled_until_ms = machine.stalled_until_ms.max(until_ms);
    }

    /// Lets a stopped process continue, as SIGCONT does. Events that were already
    /// delayed still come at the original end of the pause.
    pub fn shorten_stall(&mut self, at: MachineAt) {
        self.machines[at].stalled_until_ms = 0;
    }

    /// Returns how long messages to a machine must wait, or `None` if its process is
    /// not stopped.
    pub fn machine_waits_ms(&self, at: MachineAt) -> Option<u64> {
        self.stalled_for_ms(at)
    }

    fn stalled_for_ms(&self, at: MachineAt) -> Option<u64> {
        let left_ms = self.machines[at]
            .stalled_until_ms
            .saturating_sub(self.env.now_ms);
        (left_ms > 0).then_some(left_ms)
    }

    fn worker_timer(&mut self, delay_ms: u64, at: MachineAt, timer: WorkerTimer) {
        let event = Event::Worker {
            machine: at,
            life: self.machines[at].life,
            timer,
        };
        self.env.after(delay_ms, event);
    }

    fn process_mut(&mut self, at: MachineAt) -> Option<&mut Process> {
        self.machines[at].process.as_mut()
    }

    fn held(&self, at: MachineAt, attempt: AttemptId) -> Option<&Held> {
        self.machines[at].process.as_ref()?.held.get(&attempt)
    }

    fn held_mut(&mut self, at: MachineAt, attempt: AttemptId) -> Option<&mut Held> {
        self.process_mut(at)?.held.get_mut(&attempt)
    }

    pub fn on_worker_timer(&mut self, at: MachineAt, life: u32, timer: WorkerTimer) {
        if self.machines[at].life != life || self.machines[at].process.is_none() {
            return;
        }
        if let Some(delay_ms) = self.stalled_for_ms(at) {
            self.worker_timer(delay_ms, at, timer);
            return;
        }
        match timer {
            WorkerTimer::Register => self.register(at),
            WorkerTimer::Restore => self.restore(at),
            WorkerTimer::Beat => {
                self.beat(at);
                self.worker_timer(BEAT_MS, at, WorkerTimer::Beat);
            }
            WorkerTimer::Pull => self.pull_work(at),
            WorkerTimer::Report => self.report(at),
            WorkerTimer::ReportBlocks => self.report_blocks(at),
            WorkerTimer::Timeout { call } => self.call_failed(at, call, None),
            WorkerTimer::AttemptDone { attempt, run } => self.attempt_done(at, attempt, run),
            WorkerTimer::Chunk { attempt } => self.send_chunk(at, attempt),
            WorkerTimer::Fetch { attempt } => self.look_for_segments(at, attempt),
        }
    }

    /// Calls the master that the process believes to be the leader.
    fn call(&mut self, at: MachineAt, pending: Pending, body: Request) {
        self.calls += 1;
        let call = CallId(self.calls);
        let life = self.machines[at].life;
        let timeout_ms = match pending {
            Pending::Pull { .. } => PULL_TIMEOUT_MS,
            Pending::Register
            | Pending::Restore
            | Pending::Beat
            | Pending::Report
            | Pending::Blocks { .. }
            | Pending::Chunk(_)
            | Pending::Locate(_)
            | Pending::Leave
            | Pending::Announce { .. }
            | Pending::Complain => CALL_TIMEOUT_MS,
        };
        let Some(process) = self.process_mut(at) else {
            return;
        };
        process.calls.insert(call, pending);
        let master = process.target;
        self.worker_timer(timeout_ms, at, WorkerTimer::Timeout { call });
        let from = Caller::Worker { machine: at, life };
        self.env.send(Message::Request {
            call,
            from,
            master,
            body,
        });
    }

    fn is_calling(&self, at: MachineAt, what: impl Fn(&Pending) -> bool) -> bool {
        let process = self.machines[at].process.as_ref();
        process.is_some_and(|process| process.calls.values().any(what))
    }
}
