//! Random sequences under limits on owners' slots, which change while jobs run.

use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::TestRunner;
use vivat_core::command::Command;
use vivat_core::{Level, view};
use vivat_shared::owner_limits::{Limit, LimitChange};
use vivat_shared::view::WaitReason;

use super::world::World;
use super::{sequences, steps};

/// A limit changes once in this many steps.
const CHANGE_STEPS: usize = 20;

/// Sets a limit. It is never 0, so that all jobs must end under it (L1).
fn change_limit(world: &mut World, dice: [u16; 4]) {
    let limits = [
        Limit::Max(1),
        Limit::Max(1),
        Limit::Max(2),
        Limit::Max(3),
        Limit::Default,
    ];
    world.one(Command::SetLimits(LimitChange {
        owner: dice[0].is_multiple_of(4).then(|| "alice".parse().unwrap()),
        slots: Some(limits[usize::from(dice[1]) % limits.len()]),
        disk: None,
    }));
}

#[test]
fn no_sequence_takes_an_owner_beyond_its_slots_or_leaves_a_job_waiting() {
    let mut runner = TestRunner::deterministic();
    let mut was_reached = false;
    for _ in 0..(sequences() / 6).max(20) {
        let mut world = World::new();
        let (term, to, needs) = (1, Level::NEWEST, String::new());
        world.one(Command::RaiseLevel { term, to, needs });
        let sequence = steps().new_tree(&mut runner).unwrap().current();
        for (at, (kind, dice)) in sequence.into_iter().enumerate() {
            if at.is_multiple_of(CHANGE_STEPS) {
                change_limit(&mut world, dice);
                world.restart_replica(0);
            }
            world.step(kind, dice);
            let state = world.state();
            was_reached |= state
                .jobs()
                .any(|job| view::reached_limit(state, job.id) == Some(WaitReason::OwnerLimit));
        }
        world.heal();
    }
    assert!(was_reached, "no limit held a job back");
}
