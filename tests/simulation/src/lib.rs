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
mod strikes;
mod truth;
mod upload;
mod worker;
mod world;

pub use evidence::{Evidence, Fact};
pub use oracle::Violation;
pub use strikes::{Pairs, Strikes};
pub use world::Run;
use world::World;

/// Runs a seed.
#[must_use]
pub fn run(seed: u64, traced: bool) -> Run {
    World::run(seed, Strikes::default(), traced)
}

/// Runs a seed with only some of its faults, which have the numbers that [`shrink`] gives them.
#[must_use]
pub fn run_only(seed: u64, numbers: &[usize], traced: bool) -> Run {
    World::run(seed, run(seed, false).strikes.only(numbers), traced)
}

/// Leaves out faults of a seed for as long as its run stays of interest. Returns the last such run,
/// from which no single fault can be taken.
#[must_use]
pub fn shrink(seed: u64, is_of_interest: impl Fn(&Run) -> bool) -> Run {
    let mut best = run(seed, false);
    let mut length = best.strikes.numbers().len();
    while length > 0 {
        let numbers = best.strikes.numbers();
        let without = |left_out: &[usize]| {
            let mut kept = numbers.clone();
            kept.retain(|number| !left_out.contains(number));
            World::run(seed, best.strikes.only(&kept), false)
        };
        let smaller = numbers.chunks(length).map(without).find(&is_of_interest);
        match smaller {
            Some(smaller) => best = smaller,
            None => length /= 2,
        }
    }
    best
}

/// Describes a failure: the seed, what is wrong, and the command that shrinks it.
#[must_use]
pub fn describe(seed: u64, violation: &Violation) -> String {
    format!(
        "seed={seed} {}: {}\n  target/debug/vivat-simulation shrink {seed}",
        violation.id, violation.detail
    )
}
