//! An admin who keeps changing the default limit on slots. All simulated jobs share it (S26).

use vivat_core::command::Command;
use vivat_core::view;
use vivat_shared::owner_limits::{Limit, LimitChange};
use vivat_shared::view::WaitReason;

use super::Purpose;
use crate::event::MasterAt;
use crate::evidence::Fact;
use crate::recipe::Feature;
use crate::world::World;

/// How often a tick changes the limit, per thousand.
const CHANGES: u64 = 100;

/// Sometimes proposes another limit.
pub(super) fn change(world: &mut World, at: MasterAt) {
    if !world.recipe.has(Feature::SlotLimit) {
        return;
    }
    let master = &world.masters[at];
    let state = &master.state;
    if state
        .jobs()
        .any(|job| view::reached_limit(state, job.id) == Some(WaitReason::OwnerLimit))
    {
        world.env.note(Fact::JobWaitedForOwnerLimit);
    }

    // The invariant cannot see a limit that one entry both sets and replaces.
    let mut queued = master.leader.iter().flat_map(|leader| &leader.queue);
    if queued.any(|(_, commands)| matches!(commands[..], [Command::SetLimits(_)])) {
        return;
    }
    // A limit stays after the faults, so that a deadlock under it is found (L1).
    let healed_slots = 1 + world.healed_at_ms % 2;
    let slots = if world.faulty && world.env.dice.chance(CHANGES) {
        world.env.dice.within(0..=4)
    } else if !world.faulty && state.owner_limits().slots_max(None) != Some(healed_slots) {
        healed_slots
    } else {
        return;
    };
    let change = LimitChange {
        owner: None,
        slots: Some(Limit::Max(slots)),
        disk: None,
    };
    world.submit(at, Purpose::Unawaited, vec![Command::SetLimits(change)]);
}
