//! Faults that break a worker or a store by halves: heartbeats go on, and the work does not.

use std::fmt;

use serde_json::Value;
use vivat_testkit::dice::Dice;
use vivat_testkit::failpoints::Hang;
use vivat_testkit::mounts::Change;
use vivat_testkit::store_front::Refusing;

use crate::Node;
use crate::harness::StoppedQueries;
use crate::harness::network::CutOff;
use crate::jobs::Kind;
use crate::lanes::Work;
use crate::place::Place;
use crate::team::Typed;

/// Where a late worker sleeps: with a finished plan, before a commit, and amid one.
const SLEEPING_POINTS: [&str; 3] = ["plan-done", "commit-begin", "output-show"];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Partial {
    /// All writes to a worker's directory wait.
    FreezeDisk,
    /// A worker's query processes are stopped.
    StopQueryProcesses,
    /// A worker's shared folder is gone.
    LoseMount,
    /// The store refuses a worker's key.
    StaleKey,
    /// A worker reaches the masters, but no other worker.
    CutOffWorker,
    /// A worker's shared folder does not answer.
    HangMount,
    /// A worker's plans or commits stand still, and go on after others have done their work.
    WakeLate,
    /// A worker sees an empty folder where the inputs of loads are.
    EmptyMount,
    /// The store answers 503.
    BusyStore,
    /// The team's identity has expired.
    ExpireClient,
    /// The team was told one master, and that one is killed.
    KillKnownMaster,
}

impl Partial {
    /// All of them. If the workers take turns, each gets only one that overrules it.
    pub const ALL: [Self; 11] = [
        Self::FreezeDisk,
        Self::StopQueryProcesses,
        Self::LoseMount,
        Self::StaleKey,
        Self::CutOffWorker,
        Self::HangMount,
        Self::WakeLate,
        Self::EmptyMount,
        Self::BusyStore,
        Self::ExpireClient,
        Self::KillKnownMaster,
    ];

    /// Returns true if signals and failpoints are all that it needs.
    pub fn is_portable(self) -> bool {
        matches!(self, Self::StopQueryProcesses | Self::WakeLate)
    }

    /// Returns the kind of job that meets it.
    pub fn victim(self) -> Work {
        match self {
            Self::StopQueryProcesses | Self::EmptyMount => Work::Submitted(Kind::Load),
            Self::StaleKey | Self::BusyStore => Work::Submitted(Kind::Store),
            Self::FreezeDisk
            | Self::LoseMount
            | Self::CutOffWorker
            | Self::HangMount
            | Self::WakeLate => Work::Submitted(Kind::SharedFolder),
            Self::ExpireClient | Self::KillKnownMaster => Work::Typed(Typed::Query),
        }
    }

    /// Returns the causes for which the leader may blame the worker that has it.
    pub fn causes(self) -> &'static [&'static str] {
        match self {
            Self::FreezeDisk => &["disk", "stalled"],
            Self::StopQueryProcesses | Self::HangMount | Self::WakeLate => &["stalled"],
            Self::CutOffWorker => &["unreachable"],
            Self::LoseMount | Self::EmptyMount | Self::StaleKey => &["overruled"],
            Self::BusyStore | Self::ExpireClient | Self::KillKnownMaster => &[],
        }
    }

    /// Returns true if a worker's `health` in `node list` blames it for this fault.
    pub fn is_named_by(self, health: &Value) -> bool {
        let is_cause = |cause: &&str| health["cause"] == *cause;
        health["is_healthy"] == false && self.causes().iter().any(is_cause)
    }

    /// Begins a fault of a worker or of the store.
    pub fn begin(self, place: &mut impl Place, worker: usize, dice: &mut Dice) -> Box<dyn Damage> {
        if self == Self::StopQueryProcesses {
            return Box::new(StoppedQueries::start(place.pid(Node::Worker(worker))));
        }
        if self == Self::WakeLate {
            let point = dice.pick(&SLEEPING_POINTS).expect("there are some");
            return Box::new(place.worker_orders(worker).hang_at(point));
        }
        place.damage(self, worker)
    }
}

impl fmt::Display for Partial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::FreezeDisk => "freeze-disk",
            Self::LoseMount => "lose-mount",
            Self::StopQueryProcesses => "stop-query-processes",
            Self::CutOffWorker => "cut-off-worker",
            Self::StaleKey => "stale-key",
            Self::HangMount => "hang-mount",
            Self::WakeLate => "wake-late",
            Self::BusyStore => "busy-store",
            Self::EmptyMount => "empty-mount",
            Self::ExpireClient => "expire-client",
            Self::KillKnownMaster => "kill-known-master",
        })
    }
}

/// A fault that ends when it is dropped, so also after a panic.
pub trait Damage {
    /// Returns true if it has taken effect.
    fn has_struck(&self) -> bool;
}

/// The kernel has confirmed the mount or the freeze. The leader's verdict shows that it mattered.
impl Damage for Change {
    fn has_struck(&self) -> bool {
        true
    }
}

impl Damage for StoppedQueries {
    fn has_struck(&self) -> bool {
        Self::has_struck(self)
    }
}

impl Damage for CutOff {
    fn has_struck(&self) -> bool {
        Self::has_struck(self)
    }
}

impl Damage for Refusing {
    fn has_struck(&self) -> bool {
        self.requests() > 0
    }
}

impl Damage for Hang {
    fn has_struck(&self) -> bool {
        Self::has_struck(self)
    }
}
