//! A leader's soft state, modelled after `vivat_master::leader`: leases, waiting pulls,
//! orders for workers, and proposals without an answer.
//!
//! Leadership opens with a barrier in the leader's term, using only the replicated
//! state and fresh leases. It closes in one step. Only the transport of messages and
//! the clock differ from the original.

pub mod admin;
mod ahead;
mod data;
mod health;
mod leaving;
pub mod pipeline;
mod reuse;
mod serve;
mod sessions;
mod slot_limit;
mod work;

use std::collections::{BTreeMap, BTreeSet};

use vivat_core::command::{Command, Grant};
use vivat_core::drain::Departures;
use vivat_core::health::Watch;
use vivat_shared::ids::{AttemptId, BlockId, WorkerEpoch};

use crate::event::{Event, LeaderTimer, MasterAt, Message, OpenCall, Response};
use crate::evidence::Fact;
use crate::raft::Origin;
use crate::world::World;
use sessions::Sessions;

/// How long a worker's lease lasts after its last message.
pub const LEASE_MS: u64 = 10_000;
/// Divides all times of health, so that workers are marked and return within a run.
pub const HEALTH_SPEED: u64 = 10;
/// Maximum time that a pull waits.
const PULL_WAIT_MS: u64 = 10_000;
/// Time between two checks of leases, scheduler and duties.
const TICK_MS: u64 = 250;
/// If a tick is later than this, leases are extended by the delay.
const LATE_MIN_MS: u64 = 1_000;
/// After this time without an answer, the outcome of a proposal counts as unknown.
const PROPOSAL_DEADLINE_MS: u64 = 2_000;
/// Maximum number of entries in flight.
const IN_FLIGHT_MAX: usize = 4;
/// Maximum number of grants in one proposal.
const GRANTS_MAX: usize = 1_024;
/// Minimum time between two requests that a worker hand attempts back.
const TAKE_BACK_PAUSE_MS: u64 = 1_500;

/// Time between two searches for slow attempts.
const BACKUP_PERIOD_MS: u64 = 1_000;

/// Why commands were proposed, and who waits for the answer.
#[derive(Debug, Clone)]
enum Purpose {
    Barrier,
    Grants(Vec<Grant>),
    /// The grant of a plan attempt that is in the same entry as the job's submission.
    Ahead(Grant),
    Expire(WorkerEpoch),
    Judge(AttemptId, WorkerEpoch),
    Housekeeping,
    Health,
    /// Nothing follows its reply. If it is lost, the next tick proposes it again.
    Unawaited,
    Copy(BlockId),
    Answer {
        call: OpenCall,
        to_what: Question,
    },
}

/// The kind of request that waits for an answer from the log.
#[derive(Debug, Clone)]
enum Question {
    Register,
    Report {
        worker: WorkerEpoch,
        attempts: Vec<AttemptId>,
    },
    Blocks {
        worker: WorkerEpoch,
        remove: Vec<BlockId>,
    },
    /// A request that is answered with success or a refusal.
    Plain,
}

/// The leader's state between opening and closing.
#[derive(Debug)]
pub struct Leader {
    pub term: u64,
    /// Distinguishes this period of leadership from all others.
    pub opening: u64,
    /// When it opened. `None` until the barrier is applied.
    open_since_ms: Option<u64>,
    ticked_at_ms: u64,
    sessions: Sessions,
    queue: Vec<(Purpose, Vec<Command>)>,
    flush_due: bool,
    /// For each proposed entry, by ticket: the purposes of its commands, and how many
    /// commands each has.
    pending: BTreeMap<u64, Vec<(Purpose, usize)>>,
    tickets: u64,
    grants_in_flight: bool,
    looked_for_stragglers_ms: u64,
    probing: BTreeSet<(AttemptId, WorkerEpoch)>,
    duties_in_flight: bool,
    data: data::DatasetTracker,
    departures: Departures,
    watch: Watch,
    is_judging: bool,
    /// The orders for the next heartbeats.
    abandon: BTreeMap<WorkerEpoch, Vec<AttemptId>>,
}

impl World {
    /// Starts to open leadership on a master.
    pub fn open(&mut self, at: MasterAt, term: u64) {
        if self.raft.leader != Some(at) || self.raft.term != term {
            return;
        }
        if let Some(delay_ms) = self.frozen_for_ms(at) {
            let open = Event::Open { master: at, term };
            self.env.after(delay_ms, open);
            return;
        }
        self.openings += 1;
        let leader = Leader {
            term,
            opening: self.openings,
            open_since_ms: None,
            ticked_at_ms: self.env.now_ms,
            sessions: Sessions::default(),
            queue: Vec::new(),
            flush_due: false,
            pending: BTreeMap::new(),
            tickets: 0,
            grants_in_flight: false,
            looked_for_stragglers_ms: 0,
            probing: BTreeSet::new(),
            duties_in_flight: false,
            data: data::DatasetTracker::default(),
            departures: Departures::default(),
            watch: Watch::new(HEALTH_SPEED),
            is_judging: false,
            abandon: BTreeMap::new(),
        };
        self.close(at);
        self.masters[at].leader = Some(leader);
        let barrier = self.barrier(at, term);
        self.submit(at, Purpose::Barrier, barrier);
    }

    /// Returns true if a master believes that it leads, and serves requests.
    fn is_open(&self, at: MasterAt) -> bool {
        let leader = self.masters[at].leader.as_ref();
        leader.is_some_and(|leader| leader.open_since_ms.is_some())
    }

    /// Returns true if a master may answer a linearizable read (S10): it is the confirmed leader,
    /// and has applied the whole log.
    fn has_decided(&self, at: MasterAt) -> bool {
        let is_behind = self.masters[at].state.applied_index() < self.raft.log.len() as u64;
        self.is_confirmed(at) && !is_behind
    }

    /// Returns the cluster's age as a leader sees it.
    fn leader_age_ms(&mut self, at: MasterAt) -> u64 {
        let leader = self.masters[at].leader.as_ref();
        self.age_ms(at, leader.map_or(0, |leader| leader.term))
    }

    /// Drops the leader's soft state, and tells waiting callers that this master is not
    /// the leader.
    pub fn close(&mut self, at: MasterAt) {
        let Some(mut leader) = self.masters[at].leader.take() else {
            return;
        };
        self.env
            .say(|| format!("seat {at}: leadership of term {} closed", leader.term));
        for call in leader.sessions.take_all_waiting() {
            self.answer(call, Response::NotLeader { hint: None });
        }
    }

    /// Makes a master that was frozen or disconnected learn about the new term soon.
    pub fn learn_that_it_is_over(&mut self, at: MasterAt) {
        let Some(leader) = &self.masters[at].leader else {
            return;
        };
        let (term, opening) = (leader.term, leader.opening);
        if self.raft.leader == Some(at) && self.raft.term == term {
            return;
        }
        let delay_ms = self.env.dice.within(0..=600);
        self.leader_timer(delay_ms, at, opening, LeaderTimer::Closed);
    }

    /// Disconnects the leader from the other masters.
    pub fn depose(&mut self) {
        let Some(at) = self.raft.leader else {
            return;
        };
        self.env.note(Fact::LeaderDeposed);
        self.env.say(|| format!("seat {at} is cut off"));
        self.end_term();
        self.learn_that_it_is_over(at);
    }

    /// Lets no majority answer for a while. The leader closes and later opens again in
    /// the same term.
    pub fn silence_quorum(&mut self, for_ms: u64) {
        let Some(at) = self.raft.leader else {
            return;
        };
        self.env.note(Fact::LeaderSilenced);
        self.env
            .say(|| format!("no majority answers seat {at} for {for_ms}"));
        self.raft.silent_until_ms = self.env.now_ms + for_ms;
        if let Some(leader) = &self.masters[at].leader {
            let opening = leader.opening;
            self.leader_timer(for_ms.min(600), at, opening, LeaderTimer::Closed);
        }
        self.env.after(for_ms, Event::Commit);
        let term = self.raft.term;
        let open = Event::Open { master: at, term };
        self.env.after(for_ms.max(650) + 5, open);
    }

    pub fn leader_timer(&mut self, delay_ms: u64, at: MasterAt, opening: u64, timer: LeaderTimer) {
        let event = Event::Leader {
            master: at,
            opening,
            timer,
        };
        self.env.after(delay_ms, event);
    }

    pub fn answer(&mut self, call: OpenCall, body: Response) {
        let (call, to) = (call.id, call.from);
        self.env.send(Message::Response { call, to, body });
    }

    pub fn on_leader_timer(&mut self, at: MasterAt, opening: u64, timer: LeaderTimer) {
        let current = self.masters[at].leader.as_ref();
        if current.is_none_or(|leader| leader.opening != opening) {
            return;
        }
        if let Some(delay_ms) = self.frozen_for_ms(at) {
            self.leader_timer(delay_ms, at, opening, timer);
            return;
        }
        match timer {
            LeaderTimer::Tick => self.tick(at),
            LeaderTimer::Flush => self.flush(at),
            LeaderTimer::Overdue { ticket } | LeaderTimer::Refused { ticket } => {
                self.proposal_failed(at, ticket);
            }
            LeaderTimer::PullEnds { worker, number } => self.pull_ends(at, worker, number),
            LeaderTimer::Probed {
                map,
                holder,
                healthy,
            } => self.probed(at, map, holder, healthy),
            LeaderTimer::Copied { order, worker } => self.copied(at, order, worker),
            LeaderTimer::HandedOver(order) => self.handed_over(at, order),
            LeaderTimer::Closed => self.close(at),
        }
    }

    /// Adds commands to the leader's queue.
    fn submit(&mut self, at: MasterAt, purpose: Purpose, commands: Vec<Command>) {
        let Some(leader) = self.masters[at].leader.as_mut() else {
            return;
        };
        leader.queue.push((purpose, commands));
        if !leader.flush_due {
            leader.flush_due = true;
            let opening = leader.opening;
            let delay_ms = self.env.dice.below(3);
            self.leader_timer(delay_ms, at, opening, LeaderTimer::Flush);
        }
    }

    fn flush(&mut self, at: MasterAt) {
        let Some(leader) = self.masters[at].leader.as_mut() else {
            return;
        };
        leader.flush_due = false;
        if leader.queue.is_empty() || leader.pending.len() >= IN_FLIGHT_MAX {
            return;
        }
        leader.tickets += 1;
        let mut parts = Vec::new();
        let mut batch = Vec::new();
        for (purpose, commands) in leader.queue.drain(..) {
            parts.push((purpose, commands.len()));
            batch.extend(commands);
        }
        let ticket = leader.tickets;
        leader.pending.insert(ticket, parts);
        let (opening, term) = (leader.opening, leader.term);
        let overdue = LeaderTimer::Overdue { ticket };
        self.leader_timer(PROPOSAL_DEADLINE_MS, at, opening, overdue);
        let origin = Origin {
            master: at,
            opening,
            ticket,
            term,
        };
        self.propose(origin, batch);
    }
}
