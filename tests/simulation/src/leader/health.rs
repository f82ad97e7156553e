//! Judges workers and rescues attempts, modelled after `vivat_master::leader::health`.

use vivat_core::command::Command;
use vivat_core::state::{Objection, Observed};
use vivat_core::{LivenessView, view};
use vivat_shared::health::HealthStatus;
use vivat_shared::view::WorkerLimit;

use super::{Leader, Purpose};
use crate::event::MasterAt;
use crate::evidence::Fact;
use crate::truth;
use crate::world::World;

/// A worker is silent if it has sent nothing for this long.
const SILENCE_MS: u64 = 3_000;

impl Leader {
    /// Returns all that this leader knows about its workers.
    pub fn liveness(&self) -> LivenessView {
        LivenessView {
            observed: self.observed_limits(),
            still: self.watch.still(),
            readers: self.watch.readers(),
            ..self.sessions.liveness()
        }
    }

    fn observed_limits(&self) -> Observed {
        Observed::default()
            .with(
                Objection::Resting,
                self.sessions.held_by(WorkerLimit::Hours),
            )
            .with(
                Objection::Full,
                self.sessions.held_by(WorkerLimit::FullDisk),
            )
    }

    /// Returns the workers that are outside their hours, full or silent.
    pub(super) fn observed(&self, now_ms: u64) -> Observed {
        let silent = self
            .sessions
            .silent_since(now_ms.saturating_sub(SILENCE_MS));
        self.observed_limits().with(Objection::Silent, silent)
    }
}

/// Proposes the verdicts that have changed.
pub(super) fn judge(world: &mut World, at: MasterAt, age_ms: u64) {
    let now_ms = world.wall_clock_ms(at);
    let master = &mut world.masters[at];
    let Some(leader) = master.leader.as_mut().filter(|leader| !leader.is_judging) else {
        return;
    };
    let term = leader.term;
    let changes = leader.watch.judge(&master.state, age_ms, now_ms);
    if changes.is_empty() {
        return;
    }
    leader.is_judging = true;

    let mut commands = Vec::new();
    for (worker, health) in changes {
        match health.as_ref().map(|health| health.status) {
            Some(HealthStatus::Unhealthy) => {
                world.env.note(Fact::WorkerMarked);
                truth::check_mark(
                    world,
                    worker.worker,
                    health.as_ref().map(|health| health.cause),
                );
            }
            Some(HealthStatus::OnTrial) => world.env.note(Fact::WorkerOnTrial),
            Some(HealthStatus::Impaired) | None => {}
        }
        commands.push(Command::SetHealth {
            term,
            worker,
            health,
        });
    }
    world.submit(at, Purpose::Health, commands);
}

/// Backs stalled attempts up, and notes which attempts the workers should abandon.
pub(super) fn rescue(world: &mut World, at: MasterAt, age_ms: u64) {
    let master = &mut world.masters[at];
    let Some(leader) = master.leader.as_mut() else {
        return;
    };
    let rescues = vivat_core::rescues(&master.state, &leader.liveness());
    leader.abandon = rescues.abandon;
    let recalls = leader
        .watch
        .recall(&master.state, &rescues.recall, leader.term, age_ms);
    if !rescues.backups.is_empty() && !leader.grants_in_flight {
        world.env.note(Fact::StallBackedUp);
        truth::check_rescues(world, at, &rescues.backups);
        world.propose_grants(at, rescues.backups);
    }
    if !recalls.is_empty() {
        world.env.note(Fact::AttemptsRecalled);
        world.submit(at, Purpose::Unawaited, recalls);
    }
}

/// Starts a machine if all are broken for good, and the demand asks for one.
pub(super) fn follow_demand(world: &mut World, at: MasterAt, age_ms: u64) {
    let master = &world.masters[at];
    let Some(leader) = &master.leader else {
        return;
    };
    if world.faulty || truth::has_sound_machine(world) {
        return;
    }
    let demand = view::slot_demand(&master.state, &leader.liveness(), age_ms, &[], &[]);
    if demand.iter().any(|row| row.slots_wanted > row.slots_live) {
        world.env.note(Fact::MachineAdded);
        world.add_machine();
    }
}
