//! What is left on workers must be the same, whether they are looked at together or one by one.
//! A worker that leaves must take nothing with it that is needed.

use std::collections::BTreeSet;

use vivat_core::command::Command;
use vivat_core::leaving::{LeaveMode, LeaveRequest};
use vivat_core::{State, drain, invariants};
use vivat_shared::ids::WorkerId;

use super::world::World;

/// Compares the two ways of counting.
pub fn check(state: &State) {
    let ids: BTreeSet<WorkerId> = state.workers().map(|worker| worker.id).collect();
    let together = drain::logged_holdings_of(state, &ids);
    assert_eq!(together.len(), ids.len());
    for worker in state.workers() {
        let alone = drain::logged_holdings(state, worker.id);
        assert_eq!(together.get(&worker.id), Some(&alone), "{}", worker.id);
    }
}

/// Lets some worker ask to leave (S27).
pub fn leave(world: &mut World, dice: [u16; 4]) {
    let worker = world.some_worker(dice);
    let before = world.state().clone();
    let modes = [LeaveMode::Idle, LeaveMode::Final, LeaveMode::Stay];
    let request = LeaveRequest {
        worker,
        mode: modes[usize::from(dice[1] % 3)],
        may_drop: !dice[2].is_multiple_of(4),
        receives_upload: false,
        awaits_holders: false,
    };
    world.one(Command::LeaveCluster(request));
    let violations = invariants::check_leaving(&before, world.state(), request);
    assert!(violations.is_empty(), "{violations:#?}");
    if world.state().workers().count() < before.workers().count() {
        world.seen.insert("worker left");
    }
}
