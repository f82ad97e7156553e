//! The faults, their order, and what must hold after each.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use vivat_testkit::dice::Dice;

use crate::harness::QueryProcesses;
use crate::home::{Home, JOBS_AMID_A_FAULT, poll};
use crate::lanes::Lane;
use crate::pairs::Pair;
use crate::partial::Partial;
use crate::place::Place;
use crate::stalls::Stalls;
use crate::{MASTERS, Node, WORKERS, former_binary, nodes};

/// How long links are broken and masters are stopped, in milliseconds. This is longer
/// than an election and shorter than a worker's lease of ten seconds.
const HOLD_MS: (u64, u64) = (1_500, 4_000);
/// Longer than a worker's lease. A worker that is silent for this long is declared
/// lost.
const BEYOND_LEASE: Duration = Duration::from_millis(12_500);

/// How far a wall clock is set forward. It must be less than an hour: new certificates
/// are valid from one hour before they are issued, so machines whose clocks differ by
/// more don't accept each other's certificates.
const CLOCK_MINUTES: (u64, u64) = (10, 50);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// The leader is killed and started again.
    KillLeader,
    /// The leader is killed, and then the next leader too. For a while there is no
    /// majority.
    KillTwoLeaders,
    /// A worker is killed and started again.
    KillWorker,
    /// Every master is stopped and started again, one after the other.
    RollMasters,
    /// Every worker is stopped and started again, one after the other.
    RollWorkers,
    /// All workers but one are told to stop at once, hand over what they have, and start again.
    GiveNotice,
    /// The leader is paused, and then continues.
    PauseLeader,
    /// A worker is paused until it is declared lost, and then continues.
    PauseWorker,
    /// The leader has no network.
    UnplugLeader,
    /// The leader can reach only one worker.
    LeaveLeaderOneWorker,
    /// The other masters receive what the leader sends, but it receives nothing from
    /// them.
    DeafenLeader,
    /// The leader receives what the other masters send, but they receive nothing from
    /// it.
    MuteLeader,
    /// One packet of ten is lost between masters.
    LosePackets,
    /// A master's link is slow.
    SlowLinks,
    /// A master's disk is full.
    FillDisk,
    /// The leader's wall clock jumps.
    TurnClock,
    /// The leader is killed, and a worker as soon as there is a new one.
    KillWorkerAfterElection,
    /// The query processes of a worker are killed.
    KillQueryProcesses,
    /// The team's commands lose the first reply to each call.
    LoseReplies,
    /// Masters and workers are upgraded one after the other. The next time, the workers go back to
    /// the former release first; the masters no longer can.
    Upgrade,
    /// A worker is drained, killed as soon as it may go, and started again.
    DrainWorker,
    /// A worker works for a short time, leaves by itself, and is started again.
    WorkerLeaves,
    /// A worker or the store is half broken.
    Partial(Partial),
}

impl Fault {
    /// The faults that are not partial, and that the gate takes its own from.
    const WHOLE: [Self; 20] = [
        Self::KillLeader,
        Self::KillTwoLeaders,
        Self::KillWorker,
        Self::RollMasters,
        Self::RollWorkers,
        Self::GiveNotice,
        Self::PauseLeader,
        Self::PauseWorker,
        Self::UnplugLeader,
        Self::LeaveLeaderOneWorker,
        Self::DeafenLeader,
        Self::MuteLeader,
        Self::LosePackets,
        Self::SlowLinks,
        Self::FillDisk,
        Self::TurnClock,
        Self::KillWorkerAfterElection,
        Self::KillQueryProcesses,
        Self::LoseReplies,
        Self::Upgrade,
    ];

    /// Returns all faults.
    pub fn all() -> Vec<Self> {
        let departures = [Self::DrainWorker, Self::WorkerLeaves];
        let partial = Partial::ALL.map(Self::Partial);
        [&Self::WHOLE[..], &departures, &partial].concat()
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::KillLeader => "kill-leader",
            Self::KillTwoLeaders => "kill-two-leaders",
            Self::KillWorker => "kill-worker",
            Self::RollMasters => "roll-masters",
            Self::RollWorkers => "roll-workers",
            Self::GiveNotice => "give-notice",
            Self::PauseLeader => "pause-leader",
            Self::PauseWorker => "pause-worker",
            Self::UnplugLeader => "unplug-leader",
            Self::LeaveLeaderOneWorker => "leave-leader-one-worker",
            Self::DeafenLeader => "deafen-leader",
            Self::MuteLeader => "mute-leader",
            Self::LosePackets => "lose-packets",
            Self::SlowLinks => "slow-links",
            Self::FillDisk => "fill-disk",
            Self::TurnClock => "turn-clock",
            Self::KillWorkerAfterElection => "kill-worker-after-election",
            Self::KillQueryProcesses => "kill-query-processes",
            Self::LoseReplies => "lose-replies",
            Self::Upgrade => "upgrade",
            Self::DrainWorker => "drain-worker",
            Self::WorkerLeaves => "worker-leaves",
            Self::Partial(partial) => return fmt::Display::fmt(partial, f),
        })
    }
}

/// Chooses the faults: all of them in random order, then again. Between two other
/// faults, the leader is killed.
pub struct Deck {
    dice: Dice,
    kinds: Vec<Fault>,
    left: Vec<Fault>,
    dealt: BTreeMap<Fault, u32>,
    kill_next: bool,
    /// The faults that take the places of the next kills of the leader, the first one last.
    instead: Vec<Fault>,
}

impl Deck {
    /// If `partial` names faults, these replace the first kills, and no other partial ones occur.
    pub fn new(dice: Dice, only: Option<Fault>, partial: &[Fault]) -> Self {
        let kinds = match only {
            Some(fault) => vec![fault],
            None if partial.is_empty() => Fault::all(),
            None => Fault::WHOLE.to_vec(),
        };
        Self {
            dice,
            kinds,
            left: Vec::from_iter(former_binary().map(|_| Fault::Upgrade)),
            dealt: BTreeMap::new(),
            kill_next: false,
            instead: partial.iter().rev().copied().collect(),
        }
    }

    /// Returns the next fault and a random generator for its details.
    pub fn deal(&mut self) -> (Fault, Dice) {
        let dice = self.dice.split();
        let is_between = self.kill_next && self.kinds.len() > 1;
        let fault = if is_between {
            self.instead.pop().unwrap_or(Fault::KillLeader)
        } else {
            if self.left.is_empty() {
                self.left.clone_from(&self.kinds);
            }
            let last = self.left.len().saturating_sub(1) as u64;
            let index = usize::try_from(self.dice.up_to(last)).expect("few faults");
            self.left.swap_remove(index)
        };
        self.kill_next = !is_between && fault != Fault::KillLeader;
        *self.dealt.entry(fault).or_default() += 1;
        (fault, dice)
    }

    /// Removes a fault that is not possible here.
    pub fn remove(&mut self, fault: Fault, reason: &str) {
        vivat_testkit::skip(format!("{fault}: {reason}"));
        self.dealt.remove(&fault);
        self.kinds.retain(|kind| *kind != fault);
        assert!(
            !self.kinds.is_empty(),
            "{fault} is not possible here: {reason}"
        );
    }

    /// Returns true if each possible fault was chosen.
    pub fn has_dealt_all(&self) -> bool {
        self.kinds.iter().all(|kind| self.dealt.contains_key(kind))
    }
}

impl fmt::Display for Deck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let dealt = self.dealt.iter();
        let dealt: Vec<String> = dealt
            .map(|(fault, count)| format!("{count} {fault}"))
            .collect();
        f.write_str(&dealt.join(", "))
    }
}

/// One fault, from its start until the cluster has recovered.
pub struct Round<'a, P> {
    pub place: &'a mut P,
    pub home: &'a Home,
    pub stalls: &'a mut Stalls,
    pub dice: Dice,
    /// The worker that is half broken meanwhile. The fault hits another one.
    pub broken: Option<usize>,
}

impl<P: Place> Round<'_, P> {
    /// Causes the fault, checks that it took effect, and ends it.
    pub fn run(&mut self, fault: Fault) {
        if fault.may_lose_workers() && self.broken.is_none() {
            // The other workers must take blocks and tasks.
            self.home.await_trusted();
        }
        let before = self.home.epochs();
        self.stalls.settle();
        let (leader, term) = self.home.leader();
        match fault {
            Fault::KillLeader => self.kill_leader(leader, term),
            Fault::KillTwoLeaders => self.kill_two_leaders(leader, term),
            Fault::KillWorker => {
                let worker = self.some_worker();
                self.place.kill(worker);
                self.place.start(worker);
                self.home.await_newcomer(&before);
            }
            Fault::RollMasters => self.roll(fault, (0..MASTERS).map(Node::Master)),
            Fault::RollWorkers => self.roll(fault, (0..WORKERS).map(Node::Worker)),
            Fault::GiveNotice => self.give_notice(),
            Fault::PauseLeader => {
                self.place.pause(Node::Master(leader));
                self.other_leader(leader, term);
                self.hold();
                self.place.resume(Node::Master(leader));
            }
            Fault::PauseWorker => {
                let worker = self.some_worker();
                self.place.pause(worker);
                thread::sleep(BEYOND_LEASE);
                self.place.resume(worker);
                self.home.await_newcomer(&before);
            }
            Fault::UnplugLeader => {
                self.place.unplug(Node::Master(leader));
                self.other_leader(leader, term);
                self.hold();
                self.place.plug(Node::Master(leader));
            }
            Fault::LeaveLeaderOneWorker => self.leave_one_worker(leader, term),
            Fault::DeafenLeader => self.cut_from_masters(leader, |leader, other| (other, leader)),
            Fault::MuteLeader => self.cut_from_masters(leader, |leader, other| (leader, other)),
            Fault::LosePackets => self.lose_packets(),
            Fault::SlowLinks => {
                let seat = self.dice.up_to(MASTERS as u64 - 1);
                let seat = usize::try_from(seat).expect("few seats");
                self.place.slow(Node::Master(seat));
                self.hold();
                self.place.heal();
            }
            Fault::FillDisk => self.place.fill_disk(),
            Fault::TurnClock => {
                let minutes = self.dice.between(CLOCK_MINUTES.0, CLOCK_MINUTES.1);
                self.place.turn_clock(leader, minutes);
            }
            Fault::KillWorkerAfterElection => self.kill_worker_after_election(leader, term),
            Fault::KillQueryProcesses => self.kill_query_processes(),
            Fault::LoseReplies => self.lose_replies(),
            Fault::Upgrade => self.upgrade(),
            Fault::DrainWorker => self.drain_worker(),
            Fault::WorkerLeaves => self.let_worker_leave(),
            Fault::Partial(partial) => self.break_by_halves(partial),
        }
        self.home.await_steady(WORKERS);
        let after = self.home.epochs();
        let kept = fault.may_lose_workers() || before == after;
        assert!(
            kept,
            "{fault}: workers were declared lost: {before:?}, now {after:?}"
        );
    }

    /// The leader is killed, too. One more lane runs jobs of the kind that meets the fault.
    fn break_by_halves(&mut self, first: Partial) {
        self.home.await_trusted();
        let lane = Lane::start(self.home, vec![first.victim()]);
        let pair = Pair {
            first,
            second: Fault::KillLeader,
            worker: self.some_worker_number(),
        };
        pair.cause(self, Duration::ZERO);
        lane.finish();
    }

    fn drain_worker(&mut self) {
        let (before, worker) = (self.home.epochs(), self.some_worker());
        let node = self.home.live_worker(worker);
        let id = node["worker_id"].as_str().expect("ids are text");
        self.home.insist(&["node", "drain", id, "--wait"]);
        self.place.kill(worker);
        self.home.assert_inputs_kept();
        self.place.start(worker);
        self.home.await_newcomer(&before);
        self.home.insist(&["node", "resume", id]);
    }

    fn let_worker_leave(&mut self) {
        let worker = self.some_worker();
        self.place.stop(&[worker]);
        self.place.run_until_it_leaves(worker);
        self.home.assert_inputs_kept();
        self.place.start(worker);
    }

    fn lose_packets(&mut self) {
        let masters = || (0..MASTERS).map(Node::Master);
        let ways = masters().flat_map(|from| masters().map(move |to| (from, to)));
        let ways: Vec<_> = ways.filter(|(from, to)| from != to).collect();
        self.place.lose(&ways, 10);
        self.hold();
        self.place.heal();
    }

    /// The worker stays away until jobs have ended without it.
    fn kill_worker_after_election(&mut self, leader: usize, term: u64) {
        let (before, worker) = (self.home.epochs(), self.some_worker());
        self.place.kill(Node::Master(leader));
        self.other_leader(leader, term);
        self.place.kill(worker);
        self.place.start(Node::Master(leader));
        self.home.await_jobs();
        self.place.start(worker);
        self.home.await_newcomer(&before);
    }

    fn kill_query_processes(&mut self) {
        let workers: Vec<u32> = (0..WORKERS)
            .map(|number| self.place.pid(Node::Worker(number)))
            .collect();
        // The processes are stopped, until an attempt waits for one of them.
        let catch = |worker: &u32| {
            let processes = QueryProcesses::find(*worker);
            processes.pause();
            (processes.exist() && QueryProcesses::is_awaited_by(*worker)).then_some(processes)
        };
        self.home.tally.costly_faults.fetch_add(1, Ordering::SeqCst);
        let processes = poll(
            "a busy query process",
            || workers.iter().find_map(catch),
            |_| true,
        );
        processes.signal(rustix::process::Signal::KILL);
        for worker in workers {
            QueryProcesses::find(worker).signal(rustix::process::Signal::CONT);
        }
        self.home.tally.costly_faults.fetch_add(1, Ordering::SeqCst);
    }

    fn lose_replies(&self) {
        let left = &self.home.tally.lossy_commands;
        left.store(JOBS_AMID_A_FAULT, Ordering::SeqCst);
        poll(
            "commands that lose replies",
            || Some(left.load(Ordering::SeqCst)),
            |left| *left == 0,
        );
    }

    fn upgrade(&mut self) {
        let is_first = self.home.tally.upgrades.fetch_add(1, Ordering::SeqCst) == 0;
        if is_first {
            for seat in 0..MASTERS {
                self.replace(Node::Master(seat), None);
            }
        } else {
            for number in 0..WORKERS {
                self.replace(Node::Worker(number), former_binary());
            }
        }
        for number in 0..WORKERS {
            self.replace(Node::Worker(number), None);
            let releases = if number + 1 < WORKERS { 2 } else { 1 };
            assert_eq!(self.home.releases().len(), releases);
        }
    }

    /// Restarts a node with another binary, and lets jobs run with it.
    fn replace(&mut self, node: Node, binary: Option<PathBuf>) {
        self.place.install(node, binary);
        self.roll(Fault::Upgrade, std::iter::once(node));
        self.home.await_jobs();
    }

    fn kill_two_leaders(&mut self, leader: usize, term: u64) {
        self.place.kill(Node::Master(leader));
        let next = self.other_leader(leader, term);
        self.place.kill(Node::Master(next));
        self.place.start(Node::Master(leader));
        self.place.start(Node::Master(next));
    }

    fn kill_leader(&mut self, leader: usize, term: u64) {
        let killed_at = Instant::now();
        self.place.kill(Node::Master(leader));
        self.stalls.note(Fault::KillLeader, killed_at);
        self.other_leader(leader, term);
        self.place.start(Node::Master(leader));
    }

    /// Restarts nodes as an upgrade does: the last one first, and each only when the
    /// cluster is healthy again.
    fn roll(&mut self, fault: Fault, nodes: impl DoubleEndedIterator<Item = Node>) {
        for node in nodes.rev() {
            let before = self.home.epochs();
            self.stalls.settle();
            let asked_at = Instant::now();
            self.place.stop(&[node]);
            self.place.start(node);
            if matches!(node, Node::Worker(_)) {
                self.home.await_newcomer(&before);
            }
            self.home.await_steady(WORKERS);
            self.stalls.note(fault, asked_at);
        }
    }

    /// Stops the workers that leave in good order. Nothing on them may be needed afterwards.
    fn give_notice(&mut self) {
        let leaving: Vec<Node> = nodes()
            .filter(|node| node.leaves_within().is_some())
            .collect();
        self.place.stop(&leaving);
        self.home.assert_handed_over(leaving.len());
        self.home.assert_inputs_kept();
        for node in leaving {
            self.place.start(node);
        }
    }

    /// Waits until another master leads in a later term, which proves that the old
    /// leader could not continue.
    fn other_leader(&self, old: usize, term: u64) -> usize {
        let (seat, _) = self
            .home
            .await_leader(|seat, now| seat != old && now > term);
        seat
    }

    fn leave_one_worker(&mut self, leader: usize, term: u64) {
        let (leader_node, kept) = (Node::Master(leader), self.some_worker());
        let inside = |node: Node| node == leader_node || node == kept;
        let ways = nodes().flat_map(|from| nodes().map(move |to| (from, to)));
        let ways: Vec<_> = ways
            .filter(|&(from, to)| inside(from) != inside(to))
            .collect();
        self.place.lose(&ways, 100);
        self.other_leader(leader, term);
        self.hold();
        self.place.heal();
    }

    /// Breaks one direction between the leader and the other masters. A leader that
    /// receives nothing cannot commit, and one whose messages are lost is replaced.
    /// Writes must continue in both cases.
    fn cut_from_masters(&mut self, leader: usize, way: fn(Node, Node) -> (Node, Node)) {
        let others = (0..MASTERS).filter(|seat| *seat != leader);
        let ways: Vec<_> = others
            .map(|other| way(Node::Master(leader), Node::Master(other)))
            .collect();
        let cut_at = Instant::now();
        self.place.lose(&ways, 100);
        self.stalls
            .await_flow(cut_at + Duration::from_millis(HOLD_MS.0));
        self.place.heal();
    }

    fn some_worker(&mut self) -> Node {
        Node::Worker(self.some_worker_number())
    }

    fn some_worker_number(&mut self) -> usize {
        let others: Vec<usize> = (0..WORKERS)
            .filter(|number| Some(*number) != self.broken)
            .collect();
        *self.dice.pick(&others).expect("at most one is broken")
    }

    /// Keeps the fault for a while.
    fn hold(&mut self) {
        let hold = self.dice.between(HOLD_MS.0, HOLD_MS.1);
        thread::sleep(Duration::from_millis(hold));
    }
}
