//! A model of the replicated log that guarantees what Raft guarantees, and no more.
//!
//! Each term has one leader. Entries are committed in the order in which the leader
//! received them. When a leader is deposed, some of the newest entries in flight may be
//! lost. The model is worse than real Raft in one way: a proposal may also be lost,
//! arrive twice, or arrive so late that another leader's term has begun. The core must
//! refuse such a late proposal itself, whatever delivers it.

use std::collections::{BTreeMap, VecDeque};

use vivat_core::command::{Command, Proposal, SeatCommand};

use crate::event::{Event, LeaderTimer, MasterAt};
use crate::evidence::Fact;
use crate::world::World;

/// The leader that waits for an entry's reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Origin {
    pub master: MasterAt,
    /// Distinguishes this period of leadership from others on the same master.
    pub opening: u64,
    pub ticket: u64,
    /// The term in which it is leader.
    pub term: u64,
}

/// A proposal for the log.
#[derive(Debug, Clone)]
pub struct Append {
    pub origin: Origin,
    pub proposal: Proposal,
    /// Virtual time, which the masters do not know.
    pub sent_at_ms: u64,
}

/// A committed entry.
#[derive(Debug, Clone)]
pub struct Entry {
    /// `None` for an entry that Raft adds itself.
    pub append: Option<Append>,
}

/// The log and its current leader.
#[derive(Debug, Default)]
pub struct Raft {
    pub term: u64,
    pub leader: Option<MasterAt>,
    /// Committed entries. The first has index 1.
    pub log: Vec<Entry>,
    in_flight: VecDeque<(u64, Append)>,
    /// Entries of a deposed leader that the next one will commit.
    inherited: Vec<Append>,
    /// Until this time, no majority answers the leader.
    pub silent_until_ms: u64,
    /// Proposals of earlier terms are those of masters that a restore has replaced.
    first_term: u64,
}

impl Raft {
    /// Returns true if a majority would confirm that this master is the leader.
    pub fn confirms(&self, master: MasterAt, term: u64, now_ms: u64) -> bool {
        self.leader == Some(master) && self.term == term && now_ms >= self.silent_until_ms
    }
}

impl World {
    /// Handles a leader's proposal.
    pub fn propose(&mut self, origin: Origin, commands: Vec<Command>) {
        let append = Append {
            origin,
            sent_at_ms: self.env.now_ms,
            proposal: Proposal {
                proposed_at_ms: self.wall_clock_ms(origin.master),
                term: origin.term,
                age_ms: self.age_ms(origin.master, origin.term),
                commands,
                callers: BTreeMap::new(),
            },
        };
        let leads = self.raft.leader == Some(origin.master) && self.raft.term == origin.term;
        // The core must refuse expiries that come too late, so delay them more often.
        let expires = append
            .proposal
            .commands
            .iter()
            .any(|command| matches!(command, Command::ExpireWorker { .. }));
        let more = if expires && self.faulty { 150 } else { 0 };
        let bad = self.env.dice.chance(self.env.fault_rates.log + more);
        if !leads {
            self.propose_deposed(append, bad);
            return;
        }
        if !bad {
            self.take(append);
            return;
        }
        match self.env.dice.below(if expires { 8 } else { 4 }) {
            0 => {
                self.env.note(Fact::ProposalLost);
                self.env.say(|| format!("proposal lost: {append:?}"));
            }
            1 => {
                self.env.note(Fact::ProposalRepeated);
                self.stray(append.clone());
                self.take(append);
            }
            _ => {
                self.env.note(Fact::ProposalDelayed);
                self.stray(append);
            }
        }
    }

    /// Handles a proposal of a deposed leader. Raft refuses it, but sometimes it is delivered later
    /// anyway.
    fn propose_deposed(&mut self, append: Append, bad: bool) {
        if bad {
            self.stray(append);
            return;
        }
        let Origin {
            master,
            opening,
            ticket,
            ..
        } = append.origin;
        let delay_ms = self.env.dice.within(1..=20);
        let timer = LeaderTimer::Refused { ticket };
        self.leader_timer(delay_ms, master, opening, timer);
    }

    fn stray(&mut self, append: Append) {
        let delay_ms = self.env.dice.within(50..=9_000);
        self.env.after(delay_ms, Event::Stray(append));
    }

    /// Delivers a delayed proposal to the current leader.
    pub fn on_stray(&mut self, append: Append) {
        if append.origin.term < self.raft.first_term {
            return;
        }
        if self.raft.leader.is_none() {
            self.stray(append);
            return;
        }
        if append.origin.term != self.raft.term {
            self.env.note(Fact::ProposalOfDeposedCommitted);
            let expires = |command: &Command| matches!(command, Command::ExpireWorker { .. });
            if append.proposal.commands.iter().any(expires) {
                self.env.note(Fact::ExpiryOfDeposedCommitted);
            }
        }
        self.take(append);
    }

    fn take(&mut self, append: Append) {
        let slow = self.env.dice.chance(self.env.fault_rates.slowness);
        let latency_ms = self.env.dice.within(if slow { 50..=700 } else { 1..=12 });
        let after_last = self.raft.in_flight.back().map_or(0, |(due_ms, _)| *due_ms);
        let due_ms = (self.env.now_ms + latency_ms).max(after_last);
        self.raft.in_flight.push_back((due_ms, append));
        if self.faulty && self.env.dice.chance(10) {
            // The leader is deposed while the entry is in flight, or right after.
            let delay_ms = self.env.dice.below(latency_ms + 3);
            self.env.after(delay_ms, Event::Depose);
        }
        self.env.after(due_ms - self.env.now_ms, Event::Commit);
    }

    pub fn on_commit(&mut self) {
        if self.raft.leader.is_none() || self.env.now_ms < self.raft.silent_until_ms {
            // Entries in flight wait. Another `Commit` event follows when a majority
            // answers again.
            return;
        }
        while let Some((due_ms, _)) = self.raft.in_flight.front() {
            if *due_ms > self.env.now_ms {
                break;
            }
            if let Some((_, append)) = self.raft.in_flight.pop_front() {
                self.decide(Some(append));
            }
        }
    }

    /// Commits an entry. The oracle sees it first, then the replicas.
    fn decide(&mut self, append: Option<Append>) {
        for command in append.iter().flat_map(|append| &append.proposal.commands) {
            self.env.note_command(command);
        }
        self.raft.log.push(Entry { append });
        let index = self.raft.log.len() as u64;
        if let Some(entry) = self.raft.log.last() {
            self.oracle.decide(&mut self.env, index, entry);
        }
        for master in 0..self.masters.len() {
            self.apply_soon(master);
        }
    }

    /// Ends the leader's term, even if the leader does not know it yet. A random number
    /// of the entries in flight survives.
    pub fn end_term(&mut self) {
        if self.raft.leader.take().is_none() {
            return;
        }
        let in_flight = std::mem::take(&mut self.raft.in_flight);
        let kept = self.env.dice.index(in_flight.len() + 1);
        let cut = in_flight.len() - kept;
        self.raft
            .inherited
            .extend(in_flight.into_iter().take(kept).map(|(_, append)| append));
        if kept > 0 {
            self.env.note(Fact::EntriesKeptAtElection);
        }
        if cut > 0 {
            self.env.note(Fact::EntriesCutAtElection);
        }
        self.env
            .say(|| format!("term over; in flight: {kept} kept, {cut} cut"));
        let delay_ms = if self.faulty && self.env.dice.chance(150) {
            self.env.dice.within(1_500..=6_000)
        } else {
            self.env.dice.within(200..=900)
        };
        self.env.after(delay_ms, Event::Elect);
    }

    /// Cuts the log back to the oracle's state, which is that of a backup, and begins anew there.
    pub fn begin_anew(&mut self) {
        self.end_term();
        let time_ms = crate::master::true_time_ms(self.env.now_ms);
        self.raft.inherited.clear();
        self.raft.first_term = self.raft.term + 1;
        let state = self.oracle.state();
        let entries = usize::try_from(state.applied_index()).unwrap_or(usize::MAX);
        self.raft.log.truncate(entries);
        let append = Append {
            origin: Origin {
                master: 0,
                opening: 0,
                ticket: 0,
                term: state.term(),
            },
            proposal: Proposal {
                proposed_at_ms: state.now_ms(),
                term: state.term(),
                age_ms: state.age_ms(),
                commands: vec![SeatCommand::Restore { time_ms }.into()],
                callers: BTreeMap::new(),
            },
            sent_at_ms: self.env.now_ms,
        };
        self.decide(Some(append));
    }

    pub fn on_elect(&mut self) {
        if self.raft.leader.is_some() {
            return;
        }
        let up: Vec<MasterAt> = (0..self.masters.len())
            .filter(|at| self.is_up(*at))
            .collect();
        // Without a majority of masters there is no election.
        if up.len() * 2 <= self.masters.len() {
            self.env.after(200, Event::Elect);
            return;
        }
        let elected = up[self.env.dice.index(up.len())];
        self.raft.term += 1 + self.env.dice.below(2);
        self.raft.leader = Some(elected);
        self.raft.silent_until_ms = 0;
        let term = self.raft.term;
        self.env.say(|| format!("seat {elected} leads term {term}"));
        for append in std::mem::take(&mut self.raft.inherited) {
            self.decide(Some(append));
        }
        self.decide(None);
        self.open(elected, term);
    }
}
