//! Runs real masters, workers and clients on a simulated network, in virtual time.
//!
//! There are three masters with the real openraft, storage adapter, services and
//! leader, two or three workers with their real session, slots and shuffle, and
//! clients with the real channel that follows the leader. Each runs on a host of
//! turmoil, a network simulator. The seed decides how connections break, and disks lose
//! data that was not synced. At first, faults are injected. Then all faults end, every
//! job must end, and what clients saw must be linearizable. Some seeds break only one
//! worker, by halves. There every job must succeed while the fault lasts.
//!
//! Each run is a process of its own, so no state of an earlier run is left. `main.rs`
//! describes how random numbers and clocks are controlled.

mod client;
mod disk;
mod evidence;
mod faults;
mod hosts;
mod jobs;
mod links;
mod network;
mod observer;
mod partial;
mod random_keys;
mod schedules;
mod staged;
mod town;
mod world;

use std::hash::{DefaultHasher, Hasher};

pub use disk::Honesty;
pub use evidence::{Evidence, Fact};
pub use world::{Report, parse, report, run};

/// A property that does not hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The invariant's id in ARCHITECTURE.md, or a few words.
    pub id: String,
    /// What was found.
    pub detail: String,
}

/// The result of a run.
#[derive(Debug, Clone)]
pub struct Run {
    /// The first violation that was found.
    pub violation: Option<Violation>,
    /// Counts of what happened.
    pub evidence: Evidence,
    /// What happened, in order, as text for people.
    pub trace: String,
}

impl Run {
    /// Returns a hash that differs if two runs differ.
    #[must_use]
    pub fn trace_hash(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        hasher.write(self.trace.as_bytes());
        hasher.finish()
    }
}

/// Describes a failure: the seed, what is wrong, and the command that replays it.
#[must_use]
pub fn describe(seed: u64, violation: &Violation) -> String {
    format!(
        "seed={seed} {}: {}\n  target/debug/simulate replay {seed}",
        violation.id, violation.detail
    )
}
