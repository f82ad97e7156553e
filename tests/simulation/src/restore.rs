//! Saves a backup of the masters, and restores it later. Tables outlive that.
//!
//! The oracle's record goes back with the state. All machines restart, so that no attempt of the
//! forgotten time is left. The same backup may be restored twice.

use crate::evidence::Fact;
use crate::master::Master;
use crate::oracle::Oracle;
use crate::world::World;

/// More restores would leave no time for jobs.
const RESTORES_MAX: u64 = 2;

/// Saves a backup, unless there is one, or no job to be in it.
pub fn back_up(world: &mut World) {
    if world.backup.is_none() && world.oracle.state().last_job() > 0 {
        world.backup = Some(world.oracle.clone());
    }
}

/// Saves the backup, or restores it.
pub fn back_up_or_restore(world: &mut World) {
    let may_restore = world.env.evidence.count(Fact::BackupRestored) < RESTORES_MAX;
    match world.backup.clone() {
        None => back_up(world),
        // Jobs need some time to end in between.
        Some(backup) if may_restore && world.env.dice.chance(400) => restore(world, backup),
        Some(_) => {}
    }
}

fn restore(world: &mut World, backup: Oracle) {
    world.env.note(Fact::BackupRestored);
    world.oracle = backup;
    let last_job = world.oracle.state().last_job();
    for master in &mut world.masters {
        *master = Master::from_backup(world.oracle.state());
    }
    world.begin_anew();

    world.kill_all_machines(100..=3_000);
    for at in 0..world.machines.len() {
        world.machines[at].worker = world.worker_on(at);
    }
    world.operator.awaited.clear();
    world.outside.interrupted.clear();
    world.restart_clients(last_job);
    world.restart_uploads();
}
