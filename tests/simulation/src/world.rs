//! Runs one simulation of masters, workers and clients, from its first event to its
//! last.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

use vivat_core::Level;
use vivat_core::limits::RETURN_WAIT_MS;
use vivat_shared::ids::WorkerId;

use crate::client::{Operator, Submission};
use crate::environment::Environment;
use crate::event::{Caller, Event, Message, OpenCall};
use crate::evidence::{Evidence, Fact};
use crate::jobs;
use crate::leader::pipeline::{self, Pipeline};
use crate::master::Master;
use crate::oracle::{Disks, Oracle, Violation};
use crate::raft::Raft;
use crate::recipe::{Feature, Recipe};
use crate::strikes::Strikes;
use crate::truth::{self, Waits};
use crate::upload::Upload;
use crate::worker::{Machine, Outside, Size, is_too_large};

/// Number of masters.
const MASTERS: usize = 3;
/// How long faults are injected.
const FAULTS_MS: std::ops::RangeInclusive<u64> = 20_000..=40_000;
/// After the faults, every job must end within this time. It is several times as long
/// as a lease, the probes of silent workers and a few repeated tasks take. It also
/// covers the longest time that a job may wait for blocks on a machine that comes back
/// without them, for a store, and for the trial of a worker that has had relapses.
const HEALING_MS: u64 = 220_000 + RETURN_WAIT_MS;
/// A cluster that meets its broken workers again and again gets this much more. Each trial behind a
/// narrow link holds a task for half a minute, and under a limit of one slot all stalls add up.
const SLOW_HEALING_MS: u64 = 1_500_000;
/// How long after the last job's end workers may still hold attempts.
const SETTLING_MS: u64 = 8_000;
/// Time between two comparisons of the disks with the directory.
const LOOK_MS: u64 = 200;
/// Maximum number of events in a run. More would mean a busy loop.
const EVENTS_MAX: u64 = 400_000;

/// The result of a run.
#[derive(Debug)]
pub struct Run {
    /// The first violation that was found.
    pub violation: Option<Violation>,
    /// Counts of what happened.
    pub evidence: Evidence,
    /// The names of the commands that its log has had.
    pub commands: BTreeSet<String>,
    /// The faults that were injected.
    pub strikes: Strikes,
    /// Everything that happened, one line each, if the run was traced.
    pub trace: String,
    /// Entries in the log.
    pub entries: u64,
    /// Duration in virtual time.
    pub took_ms: u64,
}

/// The state of a simulation.
#[derive(Debug)]
pub struct World {
    pub env: Environment,
    pub raft: Raft,
    pub masters: Vec<Master>,
    pub machines: Vec<Machine>,
    pub submissions: Vec<Submission>,
    pub uploads: Vec<Upload>,
    pub operator: Operator,
    pub oracle: Oracle,
    /// The level that all masters of this run can read.
    pub level: Level,
    pub recipe: Recipe,
    pub strikes: Strikes,
    pub outside: Outside,
    pub pipeline: Pipeline,
    /// The oracle at the time of a backup. It has the state.
    pub backup: Option<Oracle>,
    pub waits: Waits,
    /// True while faults are injected.
    pub faulty: bool,
    pub healed_at_ms: u64,
    pub openings: u64,
    pub calls: u64,
    pub wiped: u32,
    /// When the last job was submitted, which happens after all others have ended.
    last_at_ms: Option<u64>,
    /// When every job had ended.
    ended_at_ms: Option<u64>,
    /// When disks and directory are compared next.
    looks_at_ms: u64,
}

impl World {
    fn new(seed: u64, strikes: Strikes, traced: bool) -> Self {
        let mut env = Environment::new(seed, traced);
        // Clusters stay at older levels during an upgrade.
        let level = match seed % 8 {
            0 => Level(0),
            1 => Level(1),
            _ => Level::NEWEST,
        };
        let recipe = Recipe::draw(&mut env.dice, level);
        env.say(|| format!("{recipe:?}"));
        let mut world = Self {
            env,
            raft: Raft::default(),
            masters: (0..MASTERS).map(|_| Master::default()).collect(),
            machines: Vec::new(),
            submissions: Vec::new(),
            uploads: Vec::new(),
            operator: Operator::default(),
            oracle: Oracle::default(),
            level,
            recipe,
            strikes,
            outside: Outside::default(),
            pipeline: Pipeline::default(),
            backup: None,
            waits: Waits::default(),
            faulty: true,
            healed_at_ms: 0,
            openings: 0,
            calls: 0,
            wiped: 0,
            last_at_ms: None,
            ended_at_ms: None,
            looks_at_ms: 0,
        };
        let machines = if world.recipe.has(Feature::OneMachine) {
            1
        } else {
            world.env.dice.within(2..=4)
        };
        for _ in 0..machines {
            world.add_machine();
        }
        let faults_ms = world.env.dice.within(FAULTS_MS);
        for number in 0..world.env.dice.index(6) + 3 {
            let mut spec = jobs::draw(&mut world.env.dice, number, world.level);
            jobs::add_features(&mut world.env.dice, &world.recipe, &mut spec);
            let delay_ms = world.env.dice.below(faults_ms * 9 / 10);
            world.add_submission(spec, delay_ms);
        }
        for number in 0..world.env.dice.index(3) + 1 {
            let latest_ms = if number == 0 {
                5_000
            } else {
                faults_ms * 9 / 10
            };
            let delay_ms = world.env.dice.below(latest_ms);
            world.add_upload(delay_ms);
        }
        world.env.fault_rates = world.draw_fault_rates();
        world.env.after(0, Event::Elect);
        world.env.after(1_000, Event::Fault);
        world.env.after(faults_ms, Event::Heal);
        world
    }

    /// Starts a worker on a new machine.
    pub fn add_machine(&mut self) {
        let slots = u32::try_from(self.env.dice.within(1..=2)).unwrap_or(1);
        let at = self.machines.len();
        let is_small = self.recipe.has(Feature::Sizes) && self.env.dice.chance(600);
        let size = if is_small { Size::Small } else { Size::Large };
        self.machines.push(Machine::new(at, slots, size));
        self.start_machine(at);
    }

    /// Runs a seed to its end, or to the first violation. A panic in the core counts as one.
    pub fn run(seed: u64, strikes: Strikes, traced: bool) -> Run {
        let mut world = Self::new(seed, strikes, traced);
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| world.handle_all())) {
            let message = panic.downcast_ref::<String>().cloned();
            let message = message.or_else(|| panic.downcast_ref::<&str>().map(|&text| text.into()));
            let violation = Violation::new("panic", message.unwrap_or_default());
            world.oracle.report(violation);
        }
        let violation = world.oracle.violation().cloned();
        if let Some(violation) = &violation {
            world.env.say(|| format!("{violation:?}"));
        }
        Run {
            violation,
            evidence: world.env.evidence.clone(),
            commands: world.env.command_names(),
            strikes: world.strikes,
            entries: world.raft.log.len() as u64,
            took_ms: world.env.now_ms,
            trace: world.env.into_trace(),
        }
    }

    fn handle_all(&mut self) {
        let mut events = 0_u64;
        while self.oracle.violation().is_none() {
            events += 1;
            let Some(event) = self.env.next().filter(|_| events < EVENTS_MAX) else {
                self.oracle
                    .report(Violation::new("L1", "events without an end".to_owned()));
                break;
            };
            self.handle(event);
            if self.is_over() {
                break;
            }
        }
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Message(message) => self.on_message(*message),
            Event::Leader {
                master,
                opening,
                timer,
            } => self.on_leader_timer(master, opening, timer),
            Event::Commit => self.on_commit(),
            Event::Stray(append) => self.on_stray(append),
            Event::Elect => self.on_elect(),
            Event::Depose => self.depose(),
            Event::Open { master, term } => self.open(master, term),
            Event::Apply { master } => self.on_apply(master),
            Event::MasterReturns { master } => self.on_master_returns(master),
            Event::Worker {
                machine,
                life,
                timer,
            } => self.on_worker_timer(machine, life, timer),
            Event::MachineReturns { machine } => self.start_machine(machine),
            Event::Client { submission, timer } => self.on_client_timer(submission, timer),
            Event::Upload { upload, timer } => self.on_upload_timer(upload, timer),
            Event::OperatorTimeout { call } => self.on_operator_timeout(call),
            Event::Fault => self.on_fault(),
            Event::Heal => self.on_heal(),
        }
    }

    fn on_message(&mut self, message: Message) {
        // Messages to a stopped process wait until it continues.
        let wait_ms = match &message {
            Message::Request { master, .. } => self.frozen_for_ms(*master),
            Message::Response {
                to: Caller::Worker { machine, .. },
                ..
            } => self.machine_waits_ms(*machine),
            Message::Response {
                to: Caller::Client(_) | Caller::Upload(_) | Caller::Operator,
                ..
            } => None,
        };
        if let Some(wait_ms) = wait_ms {
            self.env.after(wait_ms, Event::Message(Box::new(message)));
            return;
        }
        if is_too_large(self, &message) {
            self.env.note(Fact::LargeMessageLost);
            self.env.say(|| format!("too large: {message:?}"));
            return;
        }
        self.env.say(|| format!("{message:?}"));
        match message {
            Message::Request {
                call,
                from,
                master,
                body,
            } => {
                if self.is_up(master) {
                    self.on_request(master, OpenCall { id: call, from }, body);
                }
            }
            Message::Response {
                call,
                to: Caller::Worker { machine, life },
                body,
            } => self.on_worker_response(machine, life, call, body),
            Message::Response {
                call,
                to: Caller::Client(submission),
                body,
            } => self.on_client_response(submission, call, body),
            Message::Response {
                call,
                to: Caller::Upload(upload),
                body,
            } => self.on_upload_response(upload, call, body),
            Message::Response {
                call,
                to: Caller::Operator,
                body,
            } => self.on_operator_response(call, &body),
        }
    }

    /// Returns the blocks on the machines that store and serve them.
    fn disks(&self) -> Disks {
        let machines = self.machines.iter();
        machines
            .filter(|machine| machine.faults.can_share_data())
            .map(|machine| (machine.worker, machine.blocks.clone()))
            .collect()
    }

    pub fn worker_on(&self, machine: usize) -> Option<WorkerId> {
        let uid = &self.machines[machine].uid;
        self.oracle.worker_of(uid)
    }

    /// Returns true if all jobs have ended and only the last checks remain.
    pub fn is_finishing(&self) -> bool {
        self.ended_at_ms.is_some()
    }

    /// Returns true if the run is over, and then makes the final checks.
    fn is_over(&mut self) -> bool {
        if self.faulty {
            return false;
        }
        let mut machines = self.machines.iter();
        let has_narrow_link = machines.any(|machine| machine.faults.narrow_link.is_some());
        let is_slow = has_narrow_link || self.recipe.has(Feature::SlotLimit);
        let healing_ms = HEALING_MS + u64::from(is_slow) * SLOW_HEALING_MS;
        if self.env.now_ms > self.healed_at_ms + healing_ms {
            let waiting = self.oracle.unfinished();
            let settled = self.submissions.iter().all(Submission::is_settled);
            let data = self.oracle.data_problem(&self.disks());
            let detail = format!("{waiting}; clients settled: {settled}; data: {data:?}");
            self.oracle.report(Violation::new("L1", detail));
            return true;
        }
        if self.operator.is_settled() {
            // A delayed drain may arrive after the request that ended it.
            for worker in self.oracle.draining() {
                self.drain(worker, false);
            }
        }
        if self.oracle.all_ended() && !truth::has_sound_machine(self) {
            // No job asks for a worker, but uploads and the last job need one.
            self.add_machine();
        }
        let settled = self.submissions.iter().all(Submission::is_settled)
            && self.uploads.iter().all(Upload::is_settled)
            && self.operator.is_settled()
            && self.oracle.all_ended();
        if !settled {
            return false;
        }
        if self.last_at_ms.is_none() {
            if !truth::are_sound_machines_back(self) {
                return false;
            }
            self.last_at_ms = Some(self.env.now_ms);
            self.submit_last();
            return false;
        }
        let ended_at_ms = *self.ended_at_ms.get_or_insert(self.env.now_ms);
        let holds = self.machines.iter().any(|machine| {
            // A report may repeat for as long as its link loses it.
            machine.is_busy() && machine.faults.narrow_link.is_none()
        });
        if holds && self.env.now_ms < ended_at_ms + SETTLING_MS {
            return false;
        }
        if holds {
            let detail = "a worker holds attempts of jobs that ended".to_owned();
            self.oracle
                .report(Violation::new("attempt accounting", detail));
        }
        if self.env.now_ms < self.looks_at_ms {
            return false;
        }
        self.looks_at_ms = self.env.now_ms + LOOK_MS;
        // If the data is still wrong when the healing time is over, the check above
        // reports it.
        if self.oracle.data_problem(&self.disks()).is_some() {
            return false;
        }
        let last = self.submissions.last().and_then(|last| last.job);
        self.oracle.finish(&mut self.env, last);
        pipeline::check_end(self);
        if self.env.evidence.count(Fact::JobSucceeded) == 0 {
            let detail = "not even the last job succeeded".to_owned();
            self.oracle.report(Violation::new("L1", detail));
        }
        true
    }
}
