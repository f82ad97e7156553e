//! Runs random commands on three replicas, which are restarted from snapshots in between, and
//! checks the invariants. At the end all faults stop, and then every job must end (L1).

#![expect(
    clippy::unwrap_used,
    reason = "a model that cannot go on is a failed test"
)]

mod admission;
mod data;
mod drained;
mod events;
mod forecast;
mod outcomes;
mod owner_slots;
mod reuse;
mod world;

use std::collections::BTreeSet;

use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use vivat_core::Level;
use vivat_core::command::Command;
use world::{REPLICAS, World};

/// Sequences in a run, unless `VIVAT_SEQUENCES` is set.
const SEQUENCES: u32 = 120;
/// Sequences that together must reach every kind of event and every end of a job.
const REACHING_SEQUENCES: u32 = 500;
/// Steps of a sequence. Most of them are one command, some are several.
const STEPS: usize = 200;
/// The most restarts of replicas in a sequence.
const RESTARTS_MAX: usize = 6;
/// How often a failing sequence is tried again with fewer steps.
const SHRINKS_MAX: u32 = 20_000;

/// The kind of a step, and random numbers that choose its details.
type Step = (u8, [u16; 4]);

fn steps() -> impl Strategy<Value = Vec<Step>> {
    prop::collection::vec(any::<Step>(), STEPS)
}

/// Chooses restarts, each with the step before which it happens and the replica.
fn restarts() -> impl Strategy<Value = Vec<(usize, usize)>> {
    prop::collection::vec((0..STEPS, 0..REPLICAS), 0..RESTARTS_MAX)
}

fn sequences() -> u32 {
    std::env::var("VIVAT_SEQUENCES").map_or(SEQUENCES, |text| text.parse().unwrap())
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: sequences(),
        failure_persistence: None,
        max_shrink_iters: SHRINKS_MAX,
        ..ProptestConfig::default()
    })]

    #[test]
    fn no_sequence_of_commands_breaks_an_invariant_or_tells_replicas_apart(
        steps in steps(),
        restarts in restarts(),
        level in 0..=Level::NEWEST.0,
    ) {
        let mut world = World::new();
        let (term, to, needs) = (1, Level(level), String::new());
        world.one(Command::RaiseLevel { term, to, needs });
        for (at, (kind, dice)) in steps.into_iter().enumerate() {
            for (_, replica) in restarts.iter().filter(|(before, _)| *before == at) {
                world.restart_replica(*replica);
            }
            world.step(kind, dice);
        }
        world.heal();
    }
}

/// Checks that the model is not trivial: it must reach everything that can happen.
#[test]
fn random_sequences_reach_every_kind_of_event_and_every_end() {
    let wanted = BTreeSet::from([
        "attempt finished",
        "attempt granted",
        "attempt revoked",
        "backup granted",
        "backup race decided",
        "broadcast stored",
        "close foreseen",
        "commit foreseen",
        "dataset changed",
        "dataset gone",
        "dataset in use",
        "dataset sealed",
        "job cancelled",
        "job changed",
        "job failed",
        "job retried",
        "job succeeded",
        "joined",
        "joined again",
        "map completed again",
        "map restored",
        "not admitted",
        "not allowed",
        "output lost",
        "output visible",
        "plan foreseen",
        "planned again",
        "read dataset replaced",
        "round closed",
        "round repeated",
        "segment suspected",
        "segments located",
        "segments lost",
        "segments moved",
        "stage kept",
        "stage passed",
        "stage begun early",
        "stage finished early",
        "step passed",
        "survey finished",
        "task idle",
        "tasks reused",
        "term opened",
        "too late",
        "worker expired",
        "worker left",
        "worker registered",
    ]);
    let mut runner = TestRunner::deterministic();
    let mut seen = BTreeSet::new();
    for _ in 0..REACHING_SEQUENCES {
        let mut world = World::new();
        let (term, to, needs) = (1, Level::NEWEST, String::new());
        world.one(Command::RaiseLevel { term, to, needs });
        for (kind, dice) in steps().new_tree(&mut runner).unwrap().current() {
            world.step(kind, dice);
        }
        seen.append(&mut world.seen);
        if wanted.is_subset(&seen) {
            break;
        }
    }
    let missing: Vec<_> = wanted.difference(&seen).collect();
    assert!(missing.is_empty(), "never reached: {missing:?}");
}
