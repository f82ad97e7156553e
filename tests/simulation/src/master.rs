//! Masters as processes. Each has a replica that applies entries at its own speed and
//! an unreliable wall clock. The leader also has soft state.

use vivat_core::{AgeClock, State, apply, snapshot};

use crate::event::{Event, MasterAt};
use crate::evidence::Fact;
use crate::leader::Leader;
use crate::oracle::Violation;
use crate::world::World;

/// What correct wall clocks show when a run begins, in milliseconds since 1970.
const EPOCH_MS: i64 = 1_700_000_000_000;

/// The state of a master's process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    Up,
    /// Stopped, as by SIGSTOP.
    Frozen {
        until_ms: u64,
    },
    Down,
}

#[derive(Debug)]
pub struct Master {
    pub state: State,
    pub condition: Condition,
    /// Error of its wall clock.
    pub clock_off_ms: i64,
    /// Computes the cluster's age from the master's monotonic clock.
    age: AgeClock,
    pub leader: Option<Leader>,
    /// The snapshot from which it would restart.
    snapshot: Option<Vec<u8>>,
    /// True if an `Apply` event is scheduled.
    applies: bool,
}

impl Default for Master {
    fn default() -> Self {
        Self {
            state: State::new(),
            condition: Condition::Up,
            clock_off_ms: 0,
            age: AgeClock::default(),
            leader: None,
            snapshot: None,
            applies: false,
        }
    }
}

impl Master {
    /// Creates a master whose disk has only the state of a backup.
    pub fn from_backup(state: &State) -> Self {
        Self {
            state: state.clone(),
            snapshot: Some(snapshot::encode(state)),
            ..Self::default()
        }
    }
}

/// Returns what a correct wall clock shows at a time of the run.
pub fn true_time_ms(now_ms: u64) -> u64 {
    now_ms.saturating_add_signed(EPOCH_MS)
}

impl World {
    pub fn is_up(&self, at: MasterAt) -> bool {
        self.masters[at].condition == Condition::Up
    }

    /// Returns how long the events of a frozen process must wait, or `None` if it is
    /// not frozen.
    pub fn frozen_for_ms(&self, at: MasterAt) -> Option<u64> {
        match self.masters[at].condition {
            Condition::Up | Condition::Down => None,
            // At least 1 ms, because an event without a delay would repeat in a busy
            // loop.
            Condition::Frozen { until_ms } => Some(until_ms.saturating_sub(self.env.now_ms).max(1)),
        }
    }

    /// Returns what a master's wall clock shows, in milliseconds since 1970.
    pub fn wall_clock_ms(&self, at: MasterAt) -> u64 {
        true_time_ms(self.env.now_ms).saturating_add_signed(self.masters[at].clock_off_ms)
    }

    /// Returns the cluster's age according to a master's monotonic clock, as a leader
    /// in this term sees it.
    pub fn age_ms(&mut self, at: MasterAt, term: u64) -> u64 {
        let monotonic_ms = self.env.now_ms;
        let Master { state, age, .. } = &mut self.masters[at];
        age.read(term, state.age_ms(), monotonic_ms)
    }

    /// Schedules a replica to apply committed entries: soon if it is the leader, later
    /// if not.
    pub fn apply_soon(&mut self, at: MasterAt) {
        if self.masters[at].applies || self.masters[at].condition == Condition::Down {
            return;
        }
        self.masters[at].applies = true;
        let lags = self.faulty && self.env.dice.chance(20);
        let delay_ms = if lags {
            self.env.note(Fact::ReplicaLagged);
            self.env.dice.within(500..=4_000)
        } else if self.raft.leader == Some(at) {
            self.env.dice.within(0..=2)
        } else {
            self.env.dice.within(1..=200)
        };
        self.env.after(delay_ms, Event::Apply { master: at });
    }

    pub fn on_apply(&mut self, at: MasterAt) {
        self.masters[at].applies = false;
        if self.masters[at].condition == Condition::Down {
            return;
        }
        if let Some(delay_ms) = self.frozen_for_ms(at) {
            self.masters[at].applies = true;
            self.env.after(delay_ms, Event::Apply { master: at });
            return;
        }
        loop {
            let index = self.masters[at].state.applied_index() + 1;
            // Log indexes start at 1, positions at 0.
            let Some(entry) = usize::try_from(index - 1)
                .ok()
                .and_then(|position| self.raft.log.get(position))
            else {
                break;
            };
            let state = &mut self.masters[at].state;
            let Some(append) = &entry.append else {
                state.note_index(index);
                self.oracle.compare(index, at, &self.masters[at].state);
                continue;
            };
            let applied = apply(state, index, &append.proposal);
            let origin = append.origin;
            self.oracle.compare(index, at, &self.masters[at].state);
            self.on_applied(at, origin, applied);
        }
    }

    pub fn take_snapshot(&mut self, at: MasterAt) {
        if self.masters[at].condition == Condition::Down {
            return;
        }
        self.env.note(Fact::SnapshotTaken);
        let state = &self.masters[at].state;
        self.oracle.compare_whole(at, state);
        self.masters[at].snapshot = Some(snapshot::encode(state));
        let index = self.masters[at].state.applied_index();
        self.env.say(|| format!("seat {at}: snapshot at {index}"));
    }

    /// Replaces the state of a replica that fell behind with another replica's
    /// snapshot.
    pub fn install_snapshot(&mut self, from: MasterAt, to: MasterAt) {
        let ahead =
            self.masters[from].state.applied_index() > self.masters[to].state.applied_index();
        let follows = self.masters[to].leader.is_none() && self.is_up(to);
        if !ahead || !follows || self.masters[from].condition == Condition::Down {
            return;
        }
        self.take_snapshot(from);
        let bytes = self.masters[from].snapshot.clone();
        self.masters[to].snapshot = bytes;
        self.restore_replica(to);
        self.env.note(Fact::SnapshotInstalled);
        self.apply_soon(to);
    }

    fn restore_replica(&mut self, at: MasterAt) {
        let decoded = self.masters[at].snapshot.as_deref().map(snapshot::decode);
        self.masters[at].state = match decoded {
            None => State::new(),
            Some(Ok(state)) => {
                self.env.note(Fact::ReplicaRestored);
                state
            }
            Some(Err(error)) => {
                self.oracle
                    .report(Violation::new("S8", format!("seat {at}: {error}")));
                return;
            }
        };
        let index = self.masters[at].state.applied_index();
        self.env.say(|| format!("seat {at}: state of {index}"));
        if index > 0 {
            self.oracle.compare(index, at, &self.masters[at].state);
        }
    }

    /// Kills a master as `kill -9` does. It loses its memory but keeps its disk.
    pub fn kill_master(&mut self, at: MasterAt, return_ms: u64) {
        if self.masters[at].condition == Condition::Down {
            return;
        }
        self.env.say(|| format!("seat {at} killed"));
        self.masters[at].leader = None;
        self.masters[at].age = AgeClock::default();
        self.masters[at].condition = Condition::Down;
        if self.raft.leader == Some(at) {
            self.env.note(Fact::LeaderKilled);
            if self.oracle.is_some_round_closing() {
                self.env.note(Fact::LeaderDiedInClose);
            }
            self.end_term();
        } else {
            self.env.note(Fact::ReplicaKilled);
        }
        self.env
            .after(return_ms, Event::MasterReturns { master: at });
    }

    pub fn freeze_master(&mut self, at: MasterAt, for_ms: u64) {
        if !self.is_up(at) {
            return;
        }
        self.env.say(|| format!("seat {at} frozen for {for_ms}"));
        self.masters[at].condition = Condition::Frozen {
            until_ms: self.env.now_ms + for_ms,
        };
        // A short freeze ends before the other masters notice it.
        if self.raft.leader == Some(at) {
            self.env.note(Fact::LeaderFrozen);
            if for_ms > 500 && self.env.dice.chance(800) {
                self.end_term();
            }
        }
        self.env.after(for_ms, Event::MasterReturns { master: at });
    }

    pub fn on_master_returns(&mut self, at: MasterAt) {
        match self.masters[at].condition {
            Condition::Up => return,
            Condition::Frozen { until_ms } if until_ms > self.env.now_ms => return,
            Condition::Frozen { .. } => {
                self.masters[at].condition = Condition::Up;
                self.learn_that_it_is_over(at);
            }
            Condition::Down => {
                self.masters[at].condition = Condition::Up;
                self.restore_replica(at);
            }
        }
        self.env.say(|| format!("seat {at} is back"));
        self.apply_soon(at);
    }
}
