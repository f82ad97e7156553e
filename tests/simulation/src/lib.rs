//! Simulates the control plane under faults, in virtual time.
//!
//! The simulation runs the real core (`apply`, the scheduler, the duties and the
//! views). The masters, workers, clients, log and network around it are models. Two
//! runs of the same seed are identical to the byte, because all random numbers come
//! from one generator and everything happens through an event from one queue. At first,
//! faults are injected. Then they end, although some machines may stay broken for good, and
//! every job must end too.
//!
//! The models imitate the soft state of `vivat_master::leader` and `vivat_worker`. So
//! this simulation cannot find bugs in those crates; their own tests and the tests of
//! whole clusters can.

mod client;
mod environment;
mod event;
mod evidence;
mod faults;
mod jobs;
mod leader;
mod master;
mod oracle;
mod prng;
mod raft;
mod recipe;
mod restore;
mod stages;
mod truth;
mod upload;
mod worker;
mod world;

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

pub use evidence::{Evidence, Fact};
pub use oracle::Violation;
pub use world::Run;

/// Runs a seed. A panic in the core counts as a violation.
#[must_use]
pub fn run(seed: u64, traced: bool) -> Run {
    let result = catch_unwind(AssertUnwindSafe(|| world::World::run(seed, traced)));
    result.unwrap_or_else(|panic| {
        let message = panic
            .downcast_ref::<String>()
            .cloned()
            .or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()))
            .unwrap_or_default();
        Run {
            violation: Some(Violation::new("panic", message)),
            evidence: Evidence::default(),
            commands: BTreeSet::new(),
            trace: String::new(),
            entries: 0,
            took_ms: 0,
        }
    })
}

/// Describes a failure: the seed, what is wrong, and the command that replays it.
#[must_use]
pub fn describe(seed: u64, violation: &Violation) -> String {
    format!(
        "seed={seed} {}: {}\n  target/debug/vivat-simulation replay {seed}",
        violation.id, violation.detail
    )
}
